//! Which question gets which answer, and when (pure): RFC 6762 6 and 7.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use hickory_proto::op::{Message, Query};
use hickory_proto::rr::{DNSClass, Name, RecordType};

use super::packets::{self, PORT, Packet};
use super::records::Record;

/// A record is multicast once in this time at most, and in the second one to defend it (6).
const SPACING: [Duration; 2] = [Duration::from_secs(1), Duration::from_millis(250)];
/// Before a shared record is sent, and before the answer to a query that goes on in further packets (7.2).
const DELAYS: [Duration; 2] = [Duration::from_millis(20), Duration::from_millis(400)];
/// Questions of one query that are answered: a full frame has fewer different ones.
const MOST_QUESTIONS: usize = 128;

/// A message and how it came.
pub(super) struct Received {
    pub message: Message,
    pub from: SocketAddr,
    /// It was sent to this node's own address.
    pub is_direct: bool,
}

/// The records that are answered on one interface.
#[derive(Default)]
pub(super) struct Answers {
    by_name: BTreeMap<Name, BTreeSet<Record>>,
    /// When each is to be multicast, and who waits for it if that is only one.
    due: BTreeMap<Record, (Duration, Option<SocketAddr>)>,
    sent: BTreeMap<Record, Duration>,
}

impl Answers {
    pub fn set(&mut self, records: BTreeSet<Record>) {
        self.due.retain(|record, _| records.contains(record));
        self.sent.retain(|record, _| records.contains(record));
        self.by_name.clear();
        for record in records {
            self.by_name.entry(record.name.clone()).or_default().insert(record);
        }
    }

    /// Sends a record that nobody has asked for.
    pub fn announce(&mut self, record: Record, now: Duration) {
        self.schedule(record, None, now, SPACING[0]);
    }

    /// Returns the unicast answers. `jitter` is up to 100 ms.
    pub fn ask(&mut self, query: &Received, now: Duration, jitter: Duration) -> Vec<Packet> {
        let Received { message, from, is_direct } = query;
        let known = self.said(message, 2);
        self.due.retain(|record, (_, asker)| *asker != Some(*from) || !known.contains(record));
        let spacing = SPACING[usize::from(!message.authorities.is_empty())];
        let is_legacy = from.port() != PORT;
        let (mut unicast, mut asked) = (BTreeSet::new(), BTreeSet::new());
        let questions = message.queries.iter().take(MOST_QUESTIONS);
        for question in questions.filter(|it| asked.insert((&it.name, it.query_type))) {
            let is_unicast = is_legacy || *is_direct || question.mdns_unicast_response;
            for record in &self.matching(question) - &known {
                // 5.4: other caches need it now and then, too.
                let quarter = Duration::from_secs((record.ttl() / 4).into());
                let is_fresh = self.sent.get(&record).is_some_and(|at| now < *at + quarter);
                if is_unicast {
                    unicast.insert(record.clone());
                }
                if !(is_legacy || is_unicast && is_fresh) {
                    let delay = match (message.metadata.truncation, record.is_shared()) {
                        (false, false) => Duration::ZERO,
                        (goes_on, _) => DELAYS[usize::from(goes_on)] + jitter,
                    };
                    self.schedule(record, Some(*from), now + delay, spacing);
                }
            }
        }
        match is_legacy && !unicast.is_empty() {
            true => vec![packets::legacy(message, &unicast, *from)],
            false => packets::answers(&unicast, Some(*from), |record| self.useful(record)),
        }
    }

    /// 7.4: what another machine has just said need not be said again.
    pub fn overhear(&mut self, response: &Message) {
        for record in self.said(response, 1) {
            self.due.remove(&record);
        }
    }

    /// What is to be multicast now.
    pub fn take_due(&mut self, now: Duration) -> Vec<Packet> {
        let due = self.due.extract_if(.., |_, (at, _)| *at <= now);
        let due: BTreeSet<_> = due.map(|(record, _)| record).collect();
        self.sent.extend(due.iter().map(|record| (record.clone(), now)));
        packets::answers(&due, None, |record| self.useful(record))
    }

    pub fn next_deadline(&self) -> Option<Duration> {
        self.due.values().map(|(at, _)| *at).min()
    }

    fn schedule(
        &mut self,
        record: Record,
        asker: Option<SocketAddr>,
        at: Duration,
        spacing: Duration,
    ) {
        let at = self.sent.get(&record).map_or(at, |sent| at.max(*sent + spacing));
        let due = self.due.entry(record).or_insert((at, asker));
        *due = (due.0.min(at), due.1.filter(|_| due.1 == asker));
    }

    /// The answers in a message that have this part of their TTL left.
    fn said(&self, message: &Message, part: u32) -> BTreeSet<Record> {
        let ours = message.answers.iter().filter(|it| self.by_name.contains_key(&it.name));
        ours.filter_map(|it| Some(Record::of(it)).filter(|ours| it.ttl >= ours.ttl() / part))
            .collect()
    }

    fn matching(&self, question: &Query) -> BTreeSet<Record> {
        let is_internet = matches!(question.query_class, DNSClass::IN | DNSClass::ANY);
        let all = self.by_name.get(&question.name).filter(|_| is_internet).into_iter().flatten();
        let (none, some): (BTreeSet<_>, BTreeSet<_>) = all.partition(|it| it.is(RecordType::NSEC));
        let kind = question.query_type;
        let found: BTreeSet<_> =
            some.into_iter().filter(|it| kind == RecordType::ANY || it.is(kind)).collect();
        if found.is_empty() { none } else { found }.into_iter().cloned().collect()
    }

    fn useful(&self, record: &Record) -> BTreeSet<Record> {
        let next = |record: &Record| {
            self.by_name.get(record.leads_to()).into_iter().flatten().filter(|it| !it.is_shared())
        };
        next(record).flat_map(|it| next(it).chain([it])).cloned().collect()
    }
}
