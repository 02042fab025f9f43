//! Sessions and claims decided by raft among the speakers themselves.
//!
//! # What is decided how
//!
//! Claims, sessions and records are log entries ([`command`], [`machine`]). Renewals are not: at
//! each heartbeat, a node sends `Renew` to the raft leader, which answers `Grant`, both in memory,
//! so that the steady state writes nothing to any disk. [`core`] is the whole protocol without a
//! clock, socket or file. The rest are edges: [`wal`] the disk, `peers` the network, `driver` the
//! task that performs what the core decides. With a [`Key`] the transport is authenticated and
//! encrypted (`peers::channel`). Without one it is plain TCP, and whoever reaches the port can take
//! part. The key proves that the other side is a speaker of this cluster, not which one: a speaker
//! that sends a false name is not defended against.
//!
//! # Why two nodes never announce one VIP
//!
//! A node announces a VIP while its applied state shows that it holds it and its *deadline* lies
//! ahead. A living session loses a claim only by its own release, and the releasing node stops
//! announcing the VIP before it asks. So it is enough that a session is revoked (or its end
//! applied) only after its node's deadline has passed. A deadline is compared with its owner's boot
//! clock alone. A wait is counted by the node that waits. Both allow for clocks that run at
//! different rates ([`crate::Timing`]). Let `T` be the leader that revokes, in raft term `t`.
//!
//! 1. *A leader's quorum lease.* At each heartbeat, a leader asks its quorum a question (a raft
//!    read by quorum with the time of asking as context). A follower that answers votes for nobody
//!    else, itself included, for `promise` from when it received the question. It counts by its own
//!    clock and not by raft's ticks, and a restart does not end the promise: a node that starts
//!    votes for nobody for as long. A leader that stops leading is silent at once, before its own
//!    vote can leave. So if a quorum answered a question asked at `s`, no other leader is elected
//!    before `s + promise`. The leader relies on `lease` = promise - margin.
//! 2. *A leader announces by that lease* and by nothing else. When it becomes leader, it drops what
//!    it was granted as a follower, before it sends anything as leader. When it hands leadership on
//!    (the one election that ignores promises, raft thesis 3.10), it is silent before it asks the
//!    other node to take over, and for the rest of its term. Hence when `T` is elected, every
//!    earlier leader has stopped announcing *as a leader*, unless `T` itself can decide nothing.
//! 3. *A grant* is given only by a leader whose `Lead` entry is applied and whose lease is valid at
//!    that moment, for an open session that it has not proposed to revoke. The deadline is `ttl` -
//!    margin from when the *renewal was sent*. If an earlier leader gave the grant, the renewal was
//!    sent before `T` was elected. If `T` gave it, the renewal was sent before `T` received it. A
//!    node takes a grant only from its present leader in its present term, for the session that it
//!    has applied as open. So at `ttl` + margin after both `T`'s election and the last renewal that
//!    `T` received, every grant has run out. Then `T` may revoke the session, and it grants that
//!    session nothing any more.
//! 4. *The previous leader, `P`*, is the node of the last `Lead` in `T`'s log. `T` need not wait
//!    for it. A leader that granted anything had its `Lead` decided, so it is in `T`'s log (raft's
//!    leader completeness), and one after `P`'s would be later in the log. So nobody granted `P`
//!    anything since it became leader and dropped what it had, and it has stopped announcing as a
//!    leader (2). If `P` has not renewed with `T` by the time a quorum confirmed `T`, it is revoked
//!    at once. (If `P`'s `Lead` was never decided, it never announced as a leader; the same holds.)
//! 5. *A revocation by an earlier leader* that is decided later is as valid as when it was written.
//!    A leader in between that granted anything had its `Lead` decided. Then the older entry is
//!    either before that `Lead`, so it was applied before the grant, or it is not in the log.
//! 6. *A restarted process* opens a session with a higher epoch, and claims move to it only if the
//!    older session is open: it is the same node with the same fence. The kernel may go on
//!    announcing by the deadline of the earlier process. Points 1 to 4 cover that deadline like any
//!    other, because they never assume that the process lives. A process can be stopped for any
//!    time between reading the clock and acting. Therefore every deadline counts from before the
//!    action, and every wait from after it.
//! 7. *A handover* ([`command::Command::HandOver`]) is a release and a claim in one entry. The
//!    holder stops announcing before it asks, as for any release. A claim may directly follow the
//!    revocation that makes it possible: if the revocation does not apply, neither does the claim.
//! 12. *A leader that is started again* asks its voters for their votes at once, in spite of their
//!     promises, while its kernel goes on announcing by the lease of the earlier process
//!     (`core::candidacy`). It does so only if its disk shows that it led in the last term it knew,
//!     `t`, and only for `t + 1`. If there is a leader of a later term, a quorum voted in `t + 1`
//!     or beyond, on its disks, and this node loses. If there is none, its process promised nobody
//!     anything since it was elected. Leaders before `t` had stopped announcing when it was
//!     elected. What is left are promises to this very node, and its new leadership keeps them:
//!     whoever is elected after it waits for them as always. These voters vote for nobody else.
//!     That they vote for this node breaks nothing that 2 to 4 rest on: grants of the earlier
//!     process were given before the new election, and the new leadership waits for them like any
//!     new leader.
//! 13. *A slow disk* delays elections and decisions, and nothing else. A vote, and an answer that
//!     accepts entries, leave once they are on disk (`core::disk`). An answer to a leader's
//!     question and a renewal need not wait: a restart does not end the promise (1), and a grant
//!     counts from when its renewal was sent (3). So the lease and the grants go on while a write
//!     takes a second. Whoever waits for votes waits longer, the longer writes and votes took
//!     lately, so that a vote is not too late. A node whose write takes ten seconds no longer
//!     answers, and others take its VIPs over.
//! 14. *A member that its leader cannot reach*, because its address has changed, can still send
//!     renewals. It receives no grant and is silent. So the leader accepts renewals only from
//!     members that answered it within a ttl, and revokes the session of the others (3).
//!
//! Terms of claims grow by one with each holder; a released claim stays in the state so that its
//! term is not forgotten. When there are too many, those that nobody wants are removed, and the
//! state keeps the highest of their terms: every key without a claim begins after it. `tests/model_raft` searches the points above exhaustively. Its head lists
//! which parts of them were left out on purpose and found, and what three nodes cannot show.
//!
//! # Why that holds while members come and go
//!
//! A member is a state directory, known to raft by an id of 64 random bits: a node that lost its
//! directory forgot its votes and promises, and comes back as another member. The log decides who
//! is a member ([`command::Command::Member`]), and `membership` decides what the leader changes,
//! one member at a time. Learners have sessions, claims and grants like any node; they only do not
//! vote. Points 3 to 6 never assume that a session's node votes. Points 1 and 2 are about voters
//! and need more:
//!
//! 8. *Quorums meet across changes.* Two configurations in a row differ in one voter, so their
//!    quorums have a node in common. A configuration takes effect where it is applied. The leader
//!    proposes the next one only after it has applied the last. So a node receives the next one
//!    together with the news that the last is decided, and writes both in one record. A process
//!    that starts first applies what its disk shows as decided. Hence a node that can still win by
//!    the configuration before the last lacks entries that a quorum of the last one stored, and one
//!    node of that quorum refuses it.
//! 9. *A quorum lease across changes.* A lease from a question asked at `s` rests on promises of a
//!    quorum of the configuration of that time. That quorum has a node in common with the quorums
//!    of the configurations right before and after, not with those further on. So the leader
//!    proposes another change of voters only after a quorum of the present ones answered a question
//!    that was asked after the last change took effect (`core::reconfiguration`): its lease then
//!    rests on that answer. Older configurations can elect nobody (8). A new voter has promised
//!    nothing, and does not need to: what counts is that the quorums have a node in common that did
//!    promise. A voter that is the only one left keeps its promise, too: the leader before it may be
//!    no voter any more, and still announce by that promise.
//! 10. *A node under its second id* (its disk was lost) becomes a member only once its session has
//!     ended. The leader sees to that by 3, and the state machine insists on it. So it takes
//!     nothing over while its kernel, or another machine of the same name, may announce by the old
//!     session's grant. If several members have one name, only the one that came last is granted
//!     anything or announces.
//! 11. *A removed member* learns of its removal from a leader whose `Lead` is applied, so it is
//!     certain. It forgets everything, and joins again under another id and with its next epoch. Until it
//!     learns of it, its vote does not count, and its grant runs out.
//!
//! # Why there are never two clusters
//!
//! A directory founds or joins a cluster once ([`image::Image`]), and this is on disk before the
//! node sends anything as a member. One node founds it alone, and all others join. It may do so once
//! more than half of the nodes let it, itself included: of all listed ones, or of the named voters.
//! They must all be new, and none may say that there is a cluster (`core::joining`).
//!
//! - *Two nodes at once.* A new node lets one node found, and keeps that on disk. Two majorities have
//!   a node in common, so only one founds. A node changes its mind only where nobody can have founded
//!   with its help: it let itself, and has not founded; or the node that it let has told it that it now
//!   lets another one. Each time the next one is earlier by name, so this ends.
//! - *The founder ends at any moment.* With its directory it goes on where it was. If it is gone for
//!   good before others vote, the only voter is lost, which ends any raft cluster: nobody can know
//!   whether it still answers for VIPs. If it had not founded yet, it is enough to delete its Node.
//!   Those that let it wait until their last answers to it no longer count, and then let another one.
//! - *The founder loses its directory.* Members tell it that there is a cluster. It could found a second
//!   one only with more than half of all nodes, all of them new, and cut off from every member. If the
//!   first cluster lives on without it, that one has two other voters. So this needs five nodes or more,
//!   half of which never ran.
//! - *Another node loses its directory* after it let the founder, and forgets that. It could let a second
//!   one found only while both are cut off from the founder and from all members. The first cluster then
//!   lives on only if the founder is still its only voter: for a moment at the first start, or as long as
//!   there are two members.
//! - *Directories that are lost beside a cluster that lives.* Two new nodes could be more than half of those
//!   that are listed. A node that heard from a member lately lets nobody found: whoever asks may be too slow
//!   to hear from one itself.
//! - *Lists that differ.* The list of nodes may change from one start to the next. At each heartbeat,
//!   leaders tell every listed node that is no member that there is a cluster. What is left needs a list
//!   without the old members, and no connection to any of them. Whoever plans that names the voters: they
//!   are part of the cluster's name, so nodes with other lists refuse each other's connections.
//!
//! 16. *What a lost cluster granted* may still be in force when another one is founded. So a new cluster
//!     gives out nothing before a ttl has passed, except if all listed nodes are members: each of them was
//!     silent before it joined.
//!
//! 17. *Voters that are lost for good* end a cluster, since nobody can know whether they still answer for
//!     VIPs. A person can know it, and have one node go on alone (`core::recovering`). It begins a new
//!     cluster in which nobody holds anything, and waits as any new one (16). Its raft id is new, so it
//!     counts for nothing in the old cluster, whose other members it tells that they were removed. So the
//!     old cluster could come back only by a majority of its voters that does without this node: the lost
//!     ones. Terms of claims and positions in the log begin further on than those can have come.
//!
//! 18. *Two nodes* ([`Voters::Witnessed`]) both vote, so without each other both are silent (1 to 3). One then goes
//!     on alone as in 17, with the network in the place of the person (`core::pair`): its gateway answers, and
//!     nobody answers for a VIP. It begins to ask a ttl after it last knew of a leader, so it need not wait as in
//!     16. The other node still counts two voters and cannot lead alone; when the two meet, it learns that it was
//!     removed. A node that starts as the only voter of two asks in the same way before it leads, unless the other
//!     one shows that it leads no cluster. This point rests on more than the others: that a node which answers for
//!     VIPs is heard on the network by a node which reaches the gateway. Where that fails there are two clusters,
//!     and one of them ends when they meet.
//!
//! # Why every node may be started with a timing of its own
//!
//! 15. Points 1 to 4 compare durations of different nodes: the lease of a leader with the promises of
//!     its voters, a grant with the wait of any later leader. So no node goes by its own flags. It goes by
//!     the timings that its log names ([`agreed_timing`]), and a cluster begins with that of its founder.
//!     A leader that was started with another one changes it in two steps, as voters are changed: first
//!     both timings are in force, then only the new one.
//!
//!     A node that knows of several timings relies on the shortest of each duration and waits for the
//!     longest. A change counts from when it is in the log, decided or not. So two nodes are safe beside
//!     each other if they know one timing in common. A node that knows only the old one and a node that
//!     knows only the new one would not be. They never run at the same time: the leader proposes the
//!     second step once every member has had the first one on its disk for so long that no lease and no
//!     grant by the old timing alone is left. A member that is switched off delays this step. A new member
//!     gets its vote only when it has the entry that made it a member, and with it the first step.
//!     `tests/model_timing.rs` searches all this.
//!
//!     Speakers of older versions go by their flags. The timing is changed only when every member knows
//!     better, and from then on older speakers cannot take part ([`version`]). As long as they can, and
//!     until the first leader of this version has written down what holds, all speakers must be started
//!     with the same timing.

pub mod agreed_timing;
pub(crate) mod codec;
pub mod command;
mod config;
mod convert;
pub mod core;
mod driver;
pub mod frame;
pub mod image;
mod key;
mod log_writer;
pub mod machine;
mod membership;
mod message_check;
mod peers;
pub(crate) mod store;
pub mod version;
pub mod wal;

use std::hash::{BuildHasher, RandomState};

use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;

pub use self::codec::CodecError;
pub use self::config::RaftConfig;
pub use self::core::Patience;
pub use self::key::{Key, KeyError};
pub use self::membership::Voters;

use self::core::{Batch, Core, CoreConfig, SPARE_CLAIMS};
use self::driver::Driver;
use self::log_writer::LogWriter;
use self::peers::Peers;
use self::version::Versions;
use self::wal::Wal;
use crate::clock::boot_now;
use crate::error::Error;
use crate::group::Group;
use crate::handle::Handle;
use crate::model::{Fence, MAX_CLUSTER_NAME};
use crate::refusals::Refusals;

/// Starts taking part in plain text: see [`start_with_key`].
///
/// # Errors
/// As [`start_with_key`].
pub fn start(
    config: RaftConfig,
    fence: Box<dyn Fence>,
) -> Result<(Handle, JoinHandle<Result<(), Error>>), Error> {
    start_with_key(config, None, fence)
}

/// Starts taking part, within a tokio runtime. Without a key, peers talk in plain text.
///
/// The deadline that an earlier process left in the kernel stays in force until this one knows
/// better. The task ends after [`Handle::close`] or once all handles are dropped, or with the
/// reason why it cannot go on.
///
/// # Errors
/// If the configuration is impossible, the log cannot be used, or the address is taken.
pub fn start_with_key(
    config: RaftConfig,
    key: Option<Key>,
    fence: Box<dyn Fence>,
) -> Result<(Handle, JoinHandle<Result<(), Error>>), Error> {
    let now = boot_now();
    let core_config = CoreConfig {
        node: config.node.clone(),
        nodes: config.nodes.keys().cloned().collect(),
        voters: config.voters.clone(),
        timing: config.timing,
        patience: config.patience,
        facts: config.facts.clone(),
        seed: random(),
        versions: Versions::OURS,
        spare_claims: SPARE_CLAIMS,
    };
    core_config.check()?;
    if config.cluster.len() > MAX_CLUSTER_NAME {
        return Err(Error::BadCluster { name: config.cluster });
    }
    let (mut wal, mut image) = Wal::open(&config.state_dir, &config.cluster, &config.node)?;
    // Each process has an epoch of its own, durable before anybody hears of it.
    image.epoch += 1;
    wal.append(&Batch { epoch: Some(image.epoch), ..Batch::default() })?;
    let core = Core::new(core_config, &image, now)?;
    let refusals = Refusals::default();
    let peers = Peers::start(&config, key.as_ref(), refusals.clone())?;
    if key.is_none() && config.nodes.len() > 1 {
        tracing::warn!("no key for the peers: they talk in plain text, and anybody may join in");
    }
    let (ask, requests) = mpsc::unbounded_channel();
    let (publish, view) = watch::channel(core.view().into());
    let (announce, deadline) = watch::channel(None);
    let first = Group {
        members: core.members(),
        founding: core.founding(),
        missing: None,
        timing: Some(core.timing()),
        unreached: peers.unreached.clone(),
    };
    let (group, told) = watch::channel(first);
    let handle = Handle::new(ask, view, deadline, refusals.clone()).with_group(told);
    let nodes = config.nodes;
    let run = async move {
        // Started here, it has the priority of the thread that runs raft: a vote waits for its write.
        let log = LogWriter::start(wal)?;
        let driver =
            Driver { core, log, peers, nodes, fence, requests, publish, announce, group, refusals };
        driver.run().await
    };
    Ok((handle, tokio::spawn(run)))
}

/// Random numbers of the system: raft ids are made of them, and must never come twice.
fn random() -> u64 {
    // Each of these is keyed by the system's random numbers
    // (std::collections::hash_map::RandomState).
    RandomState::new().hash_one(std::process::id())
}
