//! Which nodes answer on the link. A node is asked for its own address, for which its kernel
//! answers, or for a VIP that it holds, for which Herald's programs there answer.
//!
//! If a speaker has crashed, its programs stay in the kernel, and the node still delivers packets
//! to its pods. If a node has no power, it does not. Only requests on the link can tell the
//! difference. Nor can a node know by itself whether the answers of its programs leave its network
//! card. This is pure: it decides when to ask, and what an answer or a missing answer means. It must
//! never treat a node as gone that answered one of the last [`Timing::probes`] requests.

#![forbid(unsafe_code)]

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use crate::question::{Answer, Hearers};
use crate::wire::MacAddr;

/// The state of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Liveness {
    /// It has not answered yet.
    Unknown,
    /// It answers.
    Alive,
    /// It does not answer any more.
    Gone,
}

/// How often a node is asked.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timing {
    /// A node is gone after so many requests without an answer. On a link that loses a fifth of all
    /// frames, four requests in a row get no answer once in sixty times.
    pub probes: u32,
    /// The time between two requests, while there is no answer.
    pub probe_interval: Duration,
    /// The time between two requests to a node that is gone.
    pub gone_interval: Duration,
}

impl Default for Timing {
    fn default() -> Self {
        Self {
            probes: 4,
            probe_interval: Duration::from_millis(100),
            gone_interval: Duration::from_secs(1),
        }
    }
}

/// Who is asked for an address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Target {
    /// The MAC that has the address; the broadcast address if any may.
    pub mac: MacAddr,
    /// Who hears the requests. For its own address a node is asked alone: it may just be booting.
    pub hearers: Hearers,
    /// The time until the first request.
    pub delay: Duration,
    /// The time from an answer to the next request.
    pub interval: Duration,
}

/// What happened.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Input {
    /// The addresses to ask for.
    Wanted(BTreeMap<IpAddr, Target>),
    /// A host has answered.
    Answered(Answer),
    /// Time has passed.
    Tick,
}

/// The checks of all nodes.
#[derive(Debug, Default)]
pub struct LivenessChecks {
    timing: Timing,
    nodes: BTreeMap<IpAddr, Node>,
    has_changed: bool,
}

#[derive(Debug)]
struct Node {
    target: Target,
    liveness: Liveness,
    /// Requests since the last answer.
    unanswered: u32,
    due: Duration,
}

impl LivenessChecks {
    /// No nodes yet.
    pub fn new(timing: Timing) -> Self {
        Self { timing, ..Self::default() }
    }

    /// Handles an input and returns the addresses to ask for now. `now` is the time since boot.
    pub fn handle(&mut self, input: Input, now: Duration) -> Vec<IpAddr> {
        match input {
            Input::Wanted(wanted) => self.set_wanted(&wanted, now),
            Input::Answered(answer) => self.receive(answer, now),
            Input::Tick => {}
        }
        let due = self.nodes.iter_mut().filter(|(_, node)| node.due <= now);
        let asked = due.map(|(address, node)| {
            self.has_changed |= node.ask(&self.timing, now);
            *address
        });
        asked.collect()
    }

    /// When the next [`Input::Tick`] is needed.
    pub fn next_deadline(&self) -> Option<Duration> {
        self.nodes.values().map(|node| node.due).min()
    }

    /// Who is asked for this address.
    pub fn target(&self, address: IpAddr) -> Option<Target> {
        self.nodes.get(&address).map(|node| node.target)
    }

    /// The state of every node.
    pub fn liveness(&self) -> BTreeMap<IpAddr, Liveness> {
        self.nodes.iter().map(|(address, node)| (*address, node.liveness)).collect()
    }

    /// Whether that has changed since the last call.
    #[must_use]
    pub fn take_changed(&mut self) -> bool {
        std::mem::take(&mut self.has_changed)
    }

    fn set_wanted(&mut self, wanted: &BTreeMap<IpAddr, Target>, now: Duration) {
        let before = self.nodes.len();
        let is_same = |node: &Node, target: &Target| node.target.mac == target.mac;
        self.nodes.retain(|address, node| wanted.get(address).is_some_and(|it| is_same(node, it)));
        self.has_changed |= self.nodes.len() != before;
        for (address, &target) in wanted {
            let node = self.nodes.entry(*address).or_insert_with(|| {
                self.has_changed = true;
                let due = now + target.delay;
                Node { target, liveness: Liveness::Unknown, unanswered: 0, due }
            });
            node.target = target;
        }
    }

    /// Only an answer with the right MAC counts, because another machine may have got the address
    /// of the node.
    fn receive(&mut self, answer: Answer, now: Duration) {
        let such = self.nodes.get_mut(&answer.address);
        let Some(node) =
            such.filter(|node| [answer.mac, MacAddr::BROADCAST].contains(&node.target.mac))
        else {
            return;
        };
        self.has_changed |= node.liveness != Liveness::Alive;
        node.liveness = Liveness::Alive;
        node.unanswered = 0;
        node.due = now + node.target.interval;
    }
}

impl Node {
    /// Counts a request. Returns true if the state of the node has changed.
    fn ask(&mut self, timing: &Timing, now: Duration) -> bool {
        let before = self.liveness;
        if self.unanswered >= timing.probes {
            self.liveness = Liveness::Gone;
        }
        self.unanswered = self.unanswered.saturating_add(1);
        let is_gone = self.liveness == Liveness::Gone;
        self.due = now + if is_gone { timing.gone_interval } else { timing.probe_interval };
        self.liveness != before
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MAC: MacAddr = MacAddr([2, 0, 0, 0, 1, 12]);

    fn address() -> IpAddr {
        "192.168.1.12".parse().unwrap()
    }

    fn ms(milliseconds: u64) -> Duration {
        Duration::from_millis(milliseconds)
    }

    fn target() -> Target {
        Target { mac: MAC, hearers: Hearers::Owner, delay: Duration::ZERO, interval: ms(400) }
    }

    fn answer(mac: MacAddr) -> Input {
        Input::Answered(Answer { address: address(), mac })
    }

    /// Checks of one node from time 0 on.
    fn started() -> LivenessChecks {
        let mut checks = LivenessChecks::new(Timing::default());
        assert_eq!(
            checks.handle(Input::Wanted([(address(), target())].into()), ms(0)),
            [address()]
        );
        assert!(checks.take_changed());
        checks
    }

    fn liveness(checks: &LivenessChecks) -> Liveness {
        checks.liveness()[&address()]
    }

    #[test]
    fn a_node_that_answers_none_of_four_requests_is_gone() {
        let mut checks = started();
        for time in [100, 200, 300] {
            assert_eq!(checks.handle(Input::Tick, ms(time - 1)), Vec::<IpAddr>::new());
            assert_eq!(checks.handle(Input::Tick, ms(time)), [address()]);
            assert_eq!(liveness(&checks), Liveness::Unknown, "at {time} ms");
        }
        assert!(!checks.take_changed());
        assert_eq!(checks.handle(Input::Tick, ms(400)), [address()], "it is still asked");
        assert_eq!(liveness(&checks), Liveness::Gone);
        assert!(checks.take_changed());
        assert_eq!(checks.next_deadline(), Some(ms(1400)));
    }

    #[test]
    fn a_node_that_answers_is_alive_until_it_stops() {
        let mut checks = started();
        assert_eq!(checks.handle(answer(MAC), ms(1)), Vec::<IpAddr>::new());
        assert_eq!(liveness(&checks), Liveness::Alive);
        assert!(checks.take_changed());
        // One lost request changes nothing.
        assert_eq!(checks.handle(Input::Tick, ms(401)), [address()]);
        assert_eq!(checks.handle(Input::Tick, ms(501)), [address()]);
        checks.handle(answer(MAC), ms(502));
        assert!(!checks.take_changed());
        for time in [902, 1002, 1102, 1202] {
            assert_eq!(checks.handle(Input::Tick, ms(time)), [address()]);
            assert_eq!(liveness(&checks), Liveness::Alive, "at {time} ms");
        }
        checks.handle(Input::Tick, ms(1302));
        assert_eq!(liveness(&checks), Liveness::Gone);
        checks.handle(answer(MAC), ms(5000));
        assert_eq!(liveness(&checks), Liveness::Alive, "it answers again, without its speaker");
    }

    #[test]
    fn only_the_node_itself_can_answer() {
        let mut checks = started();
        checks.handle(answer(MacAddr([2, 0, 0, 0, 1, 99])), ms(1));
        assert_eq!(liveness(&checks), Liveness::Unknown);
    }

    #[test]
    fn forgets_nodes_that_are_not_wanted_any_more() {
        let mut checks = started();
        checks.handle(answer(MAC), ms(1));
        assert!(checks.take_changed());
        checks.handle(Input::Wanted(BTreeMap::new()), ms(2));
        assert!(checks.take_changed());
        assert_eq!((checks.liveness().len(), checks.next_deadline()), (0, None));
        checks.handle(Input::Wanted([(address(), target())].into()), ms(3));
        assert_eq!(liveness(&checks), Liveness::Unknown);
    }

    #[test]
    fn the_first_request_can_wait() {
        let mut checks = LivenessChecks::new(Timing::default());
        let late = Target { delay: ms(300), ..target() };
        let wanted = Input::Wanted([(address(), late)].into());
        assert_eq!(checks.handle(wanted.clone(), ms(0)), Vec::<IpAddr>::new());
        assert_eq!(checks.handle(wanted, ms(200)), Vec::<IpAddr>::new());
        assert_eq!(checks.handle(Input::Tick, ms(300)), [address()], "the delay counts once");
    }
}
