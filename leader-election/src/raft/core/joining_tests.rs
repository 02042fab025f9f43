//! How a node becomes a member, or stops being one: input in, exact actions out.
//!
//! Node `a` (or `b`) is under test; the others are played by hand.

use super::tests::{
    Node, at, config, follower, from, grant, id, image, kinds, names, newcomer, vote,
};
use super::*;
use crate::raft::agreed_timing::AgreedTiming;
use crate::raft::frame::JoinRequest;
use crate::raft::membership::Voters;
use crate::timing::Timing;

fn join_request(node: &str, founders: &[&str]) -> JoinRequest {
    JoinRequest { id: id(node), founders: names(founders) }
}

/// What a new node says that lets `founder` found the cluster, when `a` has asked.
fn answers(node: &str, founder: &str) -> Input {
    from(node, Frame::NotMember(id("a"), join_request(node, &[founder])))
}

fn asks(node: &str, founder: &str) -> Input {
    from(node, Frame::JoinRequest(join_request(node, &[founder])))
}

/// A new node among a, b and c.
fn new(node: &str) -> Node {
    let config = CoreConfig { node: node.into(), ..config(&["a", "b", "c"]) };
    Node::new(config, &Image { id: id(node), epoch: 1, ..Image::default() }, at(0))
}

/// Whom the node lets found, if these actions change it on its disk.
fn let_found(actions: &[Action]) -> Option<Option<NodeName>> {
    let mut rewrites = actions.iter().filter_map(|action| match action {
        Action::Rewrite(image) => Some(image.promised.clone().and_then(|it| it.first().cloned())),
        _ => None,
    });
    rewrites.next_back()
}

#[test]
fn a_node_founds_alone_once_more_than_half_let_it() {
    let mut core = newcomer();
    assert_eq!(let_found(&core.handle(Input::Tick, at(0))), Some(Some("a".into())));
    let asked = core.handle(Input::Tick, at(100));
    let to = |node: &str| Action::Send(node.into(), Frame::JoinRequest(join_request("a", &["a"])));
    assert_eq!(asked, [to("b"), to("c")]);
    // An answer to somebody else's question is none, and one for somebody else neither.
    core.handle(from("b", Frame::NotMember(id("a") + 1, join_request("b", &["a"]))), at(101));
    core.handle(answers("c", "b"), at(102));
    assert!(core.members().is_empty());
    let waits = core.founding().unwrap();
    assert_eq!((waits.founders, waits.waiting_for), (names(&["a", "b", "c"]), names(&["b"])));
    let actions = core.handle(answers("b", "a"), at(103));
    assert_eq!(core.members(), [("a".into(), true)].into());
    assert_eq!(core.founding(), None);
    let Some(Action::Rewrite(image)) = actions.iter().find(|it| matches!(it, Action::Rewrite(_)))
    else {
        panic!("{actions:?}")
    };
    assert_eq!(image.founders, [("a".into(), id("a"))].into());
    // The timing that it was started with is part of the state from the beginning.
    let snapshot = image.snapshot.as_ref().unwrap();
    let machine = Machine::decode(snapshot.index, &snapshot.data).unwrap();
    assert_eq!(machine.timing(), Some(AgreedTiming::settled(Timing::steady())));
}

#[test]
fn a_new_cluster_has_the_normal_timing_and_keeps_its_timing_unless_somebody_chooses_another() {
    let alone = |timing| CoreConfig { voters: Voters::Automatic, timing, ..config(&["a"]) };
    let blank = Image { id: id("a"), epoch: 1, ..Image::default() };
    let mut founder = Node::new(alone(None), &blank, at(0));
    let actions = founder.handle(Input::Tick, at(0));
    let founded = actions.iter().rev().find_map(|action| match action {
        Action::Rewrite(image) => Some(image.clone()),
        _ => None,
    });
    let founded = founded.unwrap();
    let normal = AgreedTiming::settled(Timing::normal());
    assert_eq!(founder.timing(), (normal, Timing::normal()));
    let next = |timing| Node::new(alone(timing), &founded, at(1000));
    assert_eq!(next(None).timing(), (normal, Timing::normal()));
    assert_eq!(next(Some(Timing::calm())).timing(), (normal, Timing::calm()));
    // Speakers of the first version wrote nothing down.
    let steady = AgreedTiming::settled(Timing::steady());
    let old = CoreConfig { timing: None, ..config(&["a", "b", "c"]) };
    assert_eq!(
        Node::new(old, &image(&["a", "b", "c"]), at(0)).timing(),
        (steady, Timing::steady())
    );
}

#[test]
fn a_node_that_learns_of_a_cluster_founds_none() {
    let mut core = newcomer();
    core.handle(Input::Tick, at(0));
    core.handle(from("c", Frame::ClusterExists), at(10));
    assert_eq!(core.handle(answers("b", "a"), at(11)), []);
    assert!(core.members().is_empty());
}

#[test]
fn a_node_lets_one_other_found_and_remembers_it_before_it_says_so() {
    let mut core = new("c");
    let actions = core.handle(asks("b", "b"), at(1));
    assert_eq!(let_found(&actions), Some(Some("b".into())));
    let answer = |to: &str| {
        let answer = Frame::NotMember(id(to), join_request("c", &["b"]));
        Action::Send(to.into(), answer)
    };
    assert!(matches!(actions[0], Action::Rewrite(_)));
    assert_eq!(actions.last(), Some(&answer("b")));
    // The first by name comes too late, until `b` itself leaves it to `a`.
    assert_eq!(core.handle(asks("a", "a"), at(2)), [answer("a")]);
    assert_eq!(let_found(&core.handle(asks("b", "a"), at(3))), Some(Some("a".into())));
    // What `b` said before arrives late, and changes nothing.
    assert_eq!(let_found(&core.handle(asks("b", "b"), at(4))), None);
}

#[test]
fn a_node_that_wants_to_found_leaves_it_to_an_earlier_name_only() {
    let mut core = new("b");
    assert_eq!(let_found(&core.handle(Input::Tick, at(0))), Some(Some("b".into())));
    assert_eq!(let_found(&core.handle(asks("c", "c"), at(1))), None);
    assert_eq!(let_found(&core.handle(asks("a", "a"), at(2))), Some(Some("a".into())));
    // Whoever let it found does not bring it back.
    core.handle(from("c", Frame::NotMember(id("b"), join_request("c", &["b"]))), at(3));
    assert!(core.members().is_empty());
}

#[test]
fn a_founder_that_never_came_back_and_is_deleted_is_forgotten_after_a_while() {
    let config = CoreConfig { voters: Voters::Automatic, ..config(&["a", "b", "c"]) };
    let config = CoreConfig { node: "c".into(), ..config };
    let mut core = Node::new(config, &Image { id: id("c"), epoch: 1, ..Image::default() }, at(0));
    core.handle(asks("a", "a"), at(1));
    core.handle(from("b", Frame::NotMember(id("c"), join_request("b", &["a"]))), at(900));
    assert_eq!(core.founding().unwrap().waiting_for, names(&["a"]));
    let address = ([127, 0, 0, 1], 7946).into();
    let listed = ["b", "c"].map(|node| (NodeName::from(node), address));
    core.handle(Request::Nodes(listed.into()), at(1000));
    assert_eq!(let_found(&core.handle(Input::Tick, at(6900))), None, "it may come back");
    assert_eq!(let_found(&core.handle(Input::Tick, at(7000))), Some(Some("c".into())));
}

#[test]
fn a_node_that_is_no_member_votes_for_nobody() {
    let mut core = newcomer();
    core.handle(Input::Tick, at(0));
    for ms in [400, 800, 1200] {
        assert!(!kinds(&core.handle(vote(RaftKind::Vote), at(ms))).contains(&"raft"));
    }
    assert_eq!(core.raft.raft.term, 0);
}

#[test]
fn a_removed_member_falls_silent_forgets_what_it_knew_and_takes_a_new_epoch() {
    let (mut core, seq) = follower();
    core.handle(from("b", grant(1, 1, seq)), at(12));
    assert_eq!(core.handle(from("b", Frame::Removed(id("a") + 1)), at(13)), []);
    let actions = core.handle(from("b", Frame::Removed(id("a"))), at(13));
    assert_eq!(actions[0], Action::SetDeadline(None));
    let Action::Rewrite(image) = &actions[1] else { panic!("{actions:?}") };
    assert_ne!(image.id, id("a"));
    assert_eq!(*image, Image { id: image.id, epoch: 2, ..Image::default() });
    assert_eq!(core.view().epoch, 2);
    assert!(core.members().is_empty());
}

/// The one that asks may be too slow to hear of the cluster before it has its answers.
#[test]
fn a_new_node_that_heard_from_a_member_lets_nobody_found_for_a_while() {
    let mut core = new("b");
    core.handle(Input::Tick, at(0));
    core.handle(from("c", Frame::ClusterExists), at(1));
    let answer = core.handle(asks("a", "a"), at(2));
    let nobody = Frame::NotMember(id("a"), join_request("b", &[]));
    assert_eq!(answer, [Action::Send("a".into(), nobody)]);
    // All other directories may have been emptied since.
    let later = core.handle(asks("a", "a"), at(6002));
    assert_eq!(let_found(&later), Some(Some("a".into())));
}
