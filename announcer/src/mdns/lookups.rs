//! Whether this node can look up a name that another node says (pure). One answer is enough for as long as that node
//! says it: a quiet network stays quiet.

use std::collections::BTreeMap;
use std::time::Duration;

use hickory_proto::op::Message;

use super::packets::{self, Packet};
use super::records;
use super::wanted::NameState;

/// Seconds before each question; the last value repeats. The first waits until announcements are over.
const PAUSES: [u64; 5] = [3, 1, 2, 4, 30];

#[derive(Default)]
pub(super) struct Lookups(BTreeMap<String, Lookup>);

struct Lookup {
    node: String,
    asked: usize,
    /// `None` once it was answered.
    due: Option<Duration>,
}

impl Lookups {
    /// The names, each with the node that says it.
    pub fn set(&mut self, wanted: BTreeMap<String, String>, now: Duration) {
        self.0.retain(|name, lookup| wanted.get(name) == Some(&lookup.node));
        for (name, node) in wanted {
            let due = Some(now + Duration::from_secs(PAUSES[0]));
            self.0.entry(name).or_insert(Lookup { node, asked: 0, due });
        }
    }

    pub fn hear(&mut self, response: &Message) {
        for (name, lookup) in self.0.iter_mut().filter(|(_, it)| it.due.is_some()) {
            let name = records::name(name);
            // An announcement would not show that questions get there.
            let is_answer = lookup.asked > 0;
            if is_answer && response.answers.iter().any(|it| Some(&it.name) == name.as_ref()) {
                lookup.due = None;
            }
        }
    }

    pub fn take_due(&mut self, now: Duration) -> Vec<Packet> {
        let due = self.0.iter_mut().filter(|(_, it)| it.due.is_some_and(|at| at <= now));
        let ask = |(name, lookup): (&String, &mut Lookup)| {
            lookup.asked = (lookup.asked + 1).min(PAUSES.len() - 1);
            lookup.due = Some(now + Duration::from_secs(PAUSES[lookup.asked]));
            packets::lookup(name)
        };
        due.map(ask).collect()
    }

    pub fn next_deadline(&self) -> Option<Duration> {
        self.0.values().filter_map(|lookup| lookup.due).min()
    }

    pub fn states(&self) -> impl Iterator<Item = (String, NameState)> {
        let unheard =
            self.0.iter().filter(|(_, it)| it.due.is_some() && it.asked == PAUSES.len() - 1);
        unheard.map(|(name, lookup)| (name.clone(), NameState::Unheard(lookup.node.clone())))
    }
}
