//! Requests to the API server that wait to be sent (pure), in this order: this node's own session,
//! sessions of other nodes, claims, and last the claims that never had a holder. So a thousand
//! claims do not delay the renewal of a session, and new Services do not delay a failover.
//!
//! For each object there is at most one waiting write and one waiting read: the election gives a
//! write up before it asks for another one, so only the later write counts.

use std::collections::BTreeMap;
use std::time::Duration;

use herald_leader_election::lease::{ApiRequest, ObjectKey};
use herald_leader_election::{BootTime, NodeName};

/// The waiting requests of one node.
#[derive(Debug)]
pub struct Queue {
    me: NodeName,
    /// The time between renewals, after which the election has given a write up.
    renew: Duration,
    waiting: BTreeMap<Slot, (ApiRequest, BootTime)>,
}

/// The order of sending. Two requests with the same slot replace each other.
type Slot = (Rank, ObjectKey, Kind);

/// How urgent a request is; the first is the most urgent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rank {
    /// This node's own session: it is always sent at once.
    Own,
    /// A session of another node.
    Other,
    Claim,
    /// A claim whose Lease does not exist yet.
    New,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    Write,
    Read,
}

impl Queue {
    /// An empty queue; it drops requests that waited for too long.
    pub fn new(me: NodeName, renew: Duration) -> Self {
        Self { me, renew, waiting: BTreeMap::new() }
    }

    /// Adds a request.
    pub fn push(&mut self, request: ApiRequest, now: BootTime) {
        let (key, kind) = match &request {
            ApiRequest::Write(write) => (write.key.clone(), Kind::Write),
            ApiRequest::Read(_, key) => (key.clone(), Kind::Read),
        };
        for rank in [Rank::Claim, Rank::New] {
            self.waiting.remove(&(rank, key.clone(), kind));
        }
        self.waiting.insert((self.rank(&request), key, kind), (request, now));
    }

    /// The next request that is at least as urgent as `least`, with its rank.
    pub fn pop(&mut self, least: Rank, now: BootTime) -> Option<(Rank, ApiRequest)> {
        loop {
            let first = self.waiting.first_entry()?;
            let rank = first.key().0;
            if rank > least {
                return None;
            }
            let (request, since) = first.remove();
            let limit = match request {
                ApiRequest::Write(_) => self.renew,
                // With the time that it may take then, it is answered within twice the time between
                // renewals, or not at all.
                ApiRequest::Read(..) => self.renew * 2 / 3,
            };
            if now.since(since) < limit {
                return Some((rank, request));
            }
        }
    }

    fn rank(&self, request: &ApiRequest) -> Rank {
        let (key, is_new) = match request {
            ApiRequest::Write(write) => (&write.key, write.expected.is_none()),
            ApiRequest::Read(_, key) => (key, false),
        };
        match key {
            ObjectKey::Session(node) if *node == self.me => Rank::Own,
            ObjectKey::Session(_) => Rank::Other,
            ObjectKey::Claim(_) if is_new => Rank::New,
            ObjectKey::Claim(_) => Rank::Claim,
        }
    }
}

#[cfg(test)]
mod tests {
    use herald_leader_election::ClaimKey;
    use herald_leader_election::lease::{ClaimObject, Object, Version, Write};

    use super::*;

    fn at(milliseconds: u64) -> BootTime {
        BootTime(Duration::from_millis(milliseconds))
    }

    fn queue() -> Queue {
        Queue::new("n1".into(), Duration::from_millis(1500))
    }

    fn read(node: &str) -> ApiRequest {
        ApiRequest::Read(1, ObjectKey::Session(node.into()))
    }

    fn take(id: u64) -> ApiRequest {
        let object = Some(Object::Claim(ClaimObject { term: 1, ..ClaimObject::default() }));
        let key = ObjectKey::Claim(ClaimKey::Allocator);
        ApiRequest::Write(Write { id, key, expected: None, object })
    }

    fn pop(queue: &mut Queue, least: Rank, now: u64) -> Option<ApiRequest> {
        queue.pop(least, at(now)).map(|(_, request)| request)
    }

    /// Takes over a claim whose Lease exists.
    fn take_over(id: u64) -> ApiRequest {
        let ApiRequest::Write(write) = take(id) else { unreachable!() };
        ApiRequest::Write(Write { expected: Some(Version("1".into())), ..write })
    }

    #[test]
    fn claims_that_had_a_holder_go_before_new_ones() {
        let mut queue = queue();
        let ApiRequest::Write(write) = take(1) else { unreachable!() };
        let vip = ObjectKey::Claim(ClaimKey::Vip([192, 0, 2, 1].into()));
        let vip = ApiRequest::Write(Write { key: vip, ..write });
        queue.push(vip.clone(), at(0));
        queue.push(take_over(2), at(0));
        assert_eq!(queue.pop(Rank::Claim, at(1)), Some((Rank::Claim, take_over(2))));
        assert_eq!(queue.pop(Rank::Claim, at(1)), None, "the new one has a lower rank");
        assert_eq!(queue.pop(Rank::New, at(1)), Some((Rank::New, vip)));
    }

    #[test]
    fn a_takeover_replaces_the_creation_of_the_same_claim() {
        let mut queue = queue();
        queue.push(take(1), at(0));
        queue.push(take_over(2), at(0));
        assert_eq!(pop(&mut queue, Rank::New, 1), Some(take_over(2)));
        assert_eq!(pop(&mut queue, Rank::New, 1), None);
    }

    #[test]
    fn the_own_session_is_first_and_claims_are_last() {
        let mut queue = queue();
        for request in [take(1), read("n0"), read("n1")] {
            queue.push(request, at(0));
        }
        let order: Vec<_> = std::iter::from_fn(|| pop(&mut queue, Rank::New, 1)).collect();
        assert_eq!(order, [read("n1"), read("n0"), take(1)]);
    }

    #[test]
    fn only_the_own_session_is_sent_while_others_must_wait() {
        let mut queue = queue();
        queue.push(take(1), at(0));
        assert_eq!(pop(&mut queue, Rank::Own, 1), None);
        queue.push(read("n1"), at(0));
        assert_eq!(pop(&mut queue, Rank::Own, 1), Some(read("n1")));
        assert_eq!(pop(&mut queue, Rank::New, 1), Some(take(1)), "it still waits");
    }

    #[test]
    fn a_later_write_of_an_object_replaces_the_earlier_one() {
        let mut queue = queue();
        queue.push(take(1), at(0));
        queue.push(take(2), at(5));
        assert_eq!(pop(&mut queue, Rank::New, 6), Some(take(2)));
        assert_eq!(pop(&mut queue, Rank::New, 6), None);
    }

    #[test]
    fn a_request_that_waited_too_long_is_dropped() {
        for (request, limit) in [(take(1), 1500), (read("n1"), 1000)] {
            let mut queue = queue();
            queue.push(request.clone(), at(0));
            assert_eq!(pop(&mut queue, Rank::New, limit), None);
            queue.push(request.clone(), at(0));
            assert_eq!(pop(&mut queue, Rank::New, limit - 1), Some(request));
        }
    }
}
