//! The life of names on one interface (pure): probed, announced, defended, given up (RFC 6762 8 to 10).
//!
//! It must never answer for a new name before the probes are over, and never say goodbye for a record that another
//! node goes on saying.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::time::Duration;

use hickory_proto::op::{MessageType, OpCode, ResponseCode};
use hickory_proto::rr::{Name, RecordType};

use super::answers::{Answers, Received};
use super::lookups::Lookups;
use super::packets::{self, PORT, Packet};
use super::records::{self, Record};
use super::wanted::{NameState, Role, WantedNames};

/// How many probes and announcements there are, and the time after each (8.1, 8.3).
const PROBES: (u8, Duration) = (3, Duration::from_millis(250));
const ANNOUNCEMENTS: (u8, Duration) = (2, Duration::from_secs(1));
/// Who loses against a probe at the same time begins again after this (8.2).
const DEFERENCE: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(super) struct Responder {
    names: BTreeMap<String, Own>,
    /// To which of them each name of a host or an instance belongs.
    unique: BTreeMap<Name, String>,
    peers: BTreeSet<IpAddr>,
    answers: Answers,
    lookups: Lookups,
    random: u64,
}

/// A name that this node says.
struct Own {
    records: BTreeSet<Record>,
    /// Probes and announcements that were sent, and when the next one is.
    step: u8,
    due: Option<Duration>,
    is_answered: bool,
    lost_to: Option<IpAddr>,
}

impl Responder {
    pub fn new(seed: u64) -> Self {
        Self { random: seed, ..Self::default() }
    }

    /// Returns the goodbyes.
    pub fn set(&mut self, wanted: &WantedNames, interface: &str, now: Duration) -> Vec<Packet> {
        let mut gone = self.answered();
        let mut before = std::mem::take(&mut self.names);
        let (due, mut tested) = (Some(now + self.jitter(250)), BTreeMap::new());
        for (name, host) in &wanted.hosts {
            let role = if host.interfaces.contains(interface) { &host.role } else { &Role::None };
            let records = records::of(name, host);
            records.iter().for_each(|record| _ = gone.remove(record));
            match role {
                Role::None => {}
                Role::Test(node) => _ = tested.insert(name.clone(), node.clone()),
                Role::Take | Role::Continue => {
                    let same = before.remove(name).filter(|own| own.records == records);
                    let is_answered = *role == Role::Continue;
                    let new = Own { records, step: 0, due, is_answered, lost_to: None };
                    self.names.insert(name.clone(), same.unwrap_or(new));
                }
            }
        }
        let unique = self
            .names
            .iter()
            .flat_map(|(name, own)| own.claimed().map(|it| (it.name.clone(), name.clone())));
        self.unique = unique.collect();
        self.peers.clone_from(&wanted.peers);
        self.lookups.set(tested, now);
        self.answers.set(self.answered());
        // Other machines may offer the same type of service.
        gone.retain(|record| record.name.iter().next() != Some(b"_services"));
        packets::goodbyes(&gone)
    }

    /// Returns the unicast answers; [`Responder::take_due`] has the others.
    pub fn receive(&mut self, received: &Received, now: Duration) -> Vec<Packet> {
        let Received { message, from, .. } = received;
        let head = &message.metadata;
        // 18.3, 18.11
        if head.op_code != OpCode::Query || head.response_code != ResponseCode::NoError {
            return Vec::new();
        }
        let is_stranger = !self.peers.contains(&from.ip());
        if head.message_type == MessageType::Query {
            if is_stranger {
                self.break_ties(received, now);
            } else if !message.authorities.is_empty() && self.is_own_probe(received) {
                return Vec::new();
            }
            let jitter = self.jitter(100);
            return self.answers.ask(received, now, jitter);
        }
        if from.port() == PORT {
            self.lookups.hear(message);
            if is_stranger {
                self.answers.overhear(message);
                self.find_conflicts(received, now);
            }
        }
        Vec::new()
    }

    /// What is to be multicast now.
    pub fn take_due(&mut self, now: Duration) -> Vec<Packet> {
        let (mut probed, mut announced) = (BTreeSet::new(), BTreeSet::new());
        for own in self.names.values_mut().filter(|own| own.due.is_some_and(|at| at <= now)) {
            own.step += 1;
            if own.is_probing() {
                probed.extend(own.claimed().cloned());
                own.due = Some(now + PROBES.1);
            } else {
                announced.extend(own.records.iter().filter(|it| !it.is(RecordType::NSEC)).cloned());
                own.is_answered = true;
                own.due = (own.step < PROBES.0 + ANNOUNCEMENTS.0).then_some(now + ANNOUNCEMENTS.1);
            }
        }
        if !announced.is_empty() {
            self.answers.set(self.answered());
            announced.into_iter().for_each(|record| self.answers.announce(record, now));
        }
        let all =
            [packets::probes(&probed), self.answers.take_due(now), self.lookups.take_due(now)];
        all.into_iter().flatten().collect()
    }

    pub fn next_deadline(&self) -> Option<Duration> {
        let names = self.names.values().filter_map(|own| own.due);
        names.chain(self.answers.next_deadline()).chain(self.lookups.next_deadline()).min()
    }

    pub fn states(&self) -> impl Iterator<Item = (String, NameState)> {
        let state = |own: &Own| match own.lost_to {
            Some(other) => NameState::Conflict(other),
            None if own.is_answered => NameState::Announced,
            None => NameState::Probing,
        };
        self.names
            .iter()
            .map(move |(name, own)| (name.clone(), state(own)))
            .chain(self.lookups.states())
    }

    fn answered(&self) -> BTreeSet<Record> {
        self.names
            .values()
            .filter(|own| own.is_answered)
            .flat_map(|own| &own.records)
            .cloned()
            .collect()
    }

    /// A node hears what it sends.
    fn is_own_probe(&self, probe: &Received) -> bool {
        probe.message.authorities.iter().all(|record| {
            let own = self.unique.get(&record.name).and_then(|name| self.names.get(name));
            own.is_some_and(|own| own.records.contains(&Record::of(record)))
        })
    }

    /// 8.2: of two that probe at once, the one with the later records goes on. Who has the name already defends it.
    fn break_ties(&mut self, probe: &Received, now: Duration) {
        let mut proposed = BTreeMap::<_, BTreeSet<_>>::new();
        for record in
            probe.message.authorities.iter().filter(|it| self.unique.contains_key(&it.name))
        {
            proposed.entry(&record.name).or_default().insert(Record::of(record));
        }
        for (name, theirs) in proposed {
            if let Some(own) = self.unique.get(name).and_then(|name| self.names.get_mut(name))
                && !own.is_answered
                && own.lost_to.is_none()
                && own.claimed().filter(|record| record.name == *name).lt(&theirs)
            {
                (own.step, own.due) = (0, Some(now + DEFERENCE));
            }
        }
    }

    /// 8.1 and 9: a name that is probed is lost, and one that is announced is probed again.
    fn find_conflicts(&mut self, response: &Received, now: Duration) {
        let (due, mut has_changed) = (Some(now + PROBES.1 + self.jitter(250)), false);
        for record in response.message.all_sections().filter(|record| record.ttl > 0) {
            let own = self.unique.get(&record.name).and_then(|name| self.names.get_mut(name));
            // What comes before the first probe may be old.
            let Some(own) = own.filter(|own| own.step > 0 && own.lost_to.is_none()) else {
                continue;
            };
            let theirs = Record::of(record);
            if theirs.is(RecordType::NSEC) || own.records.contains(&theirs) {
                continue;
            }
            if own.is_probing() {
                (own.lost_to, own.due) = (Some(response.from.ip()), None);
            } else if own.claimed().any(|it| (&it.name, it.kind) == (&theirs.name, theirs.kind)) {
                (own.step, own.due) = (0, due);
            } else {
                continue;
            }
            (own.is_answered, has_changed) = (false, true);
        }
        if has_changed {
            self.answers.set(self.answered());
        }
    }

    /// A random time below so many milliseconds.
    fn jitter(&mut self, most: u64) -> Duration {
        self.random = self.random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        Duration::from_millis((self.random >> 33) % most)
    }
}

impl Own {
    const fn is_probing(&self) -> bool {
        self.step <= PROBES.0
    }

    /// The records that nobody else may have.
    fn claimed(&self) -> impl Iterator<Item = &Record> {
        self.records.iter().filter(|record| !record.is_shared() && !record.is(RecordType::NSEC))
    }
}
