//! The last decision, and the next one where only endpoints have changed since (pure).
//!
//! Most changes of a cluster are of this kind. They alter where packets for some VIPs go, and seldom more:
//! then the next decision is the last one with other backends, whatever the number of Services.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;

use herald_announcer::Links;
use herald_leader_election::{NodeName, View};

use super::decision::{Decision, Planned};
use super::knowledge::{Database, Heard, Knowledge, Ports, Told};
use super::picture;
use crate::allocator;
use crate::desired;
use crate::facts::{Facts, Forwarding};
use crate::observed::{Endpoints, Observed, ServiceName};
use crate::shared::Shared;
use crate::tenancy;

/// The last decision.
#[derive(Debug)]
pub(super) struct Last {
    pub basis: Basis,
    pub endpoints: Shared<Endpoints>,
    pub facts: BTreeMap<NodeName, Facts>,
    /// Without what is planned.
    pub decision: Decision,
    pub planned: Option<Planned>,
}

/// Everything that a decision is based on, but for the endpoints and for whether it is reported.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Basis {
    me: NodeName,
    observed: Observed,
    view: Arc<View>,
    links: Links,
    gateways: BTreeSet<IpAddr>,
    interfaces: BTreeMap<String, Forwarding>,
    heard: Heard,
    told: Told,
    ports: Ports,
    allocator: allocator::Config,
    tenancy: tenancy::Config,
    database: Database,
    has_session: bool,
    leaving: bool,
}

impl Basis {
    pub fn of(known: &Knowledge<'_>) -> Self {
        let Knowledge {
            me,
            observed,
            view,
            links,
            gateways,
            interfaces,
            heard,
            told,
            ports,
            allocator,
            tenancy,
            database,
            is_reported: _,
            has_session,
            leaving,
        } = *known;
        Self {
            me: me.clone(),
            observed: Observed { endpoints: Shared::default(), ..observed.clone() },
            view: Arc::clone(view),
            links: links.clone(),
            gateways: gateways.clone(),
            interfaces: interfaces.clone(),
            heard: heard.clone(),
            told: told.clone(),
            ports: ports.clone(),
            allocator: allocator.clone(),
            tenancy: tenancy.clone(),
            database,
            has_session,
            leaving,
        }
    }
}

impl Last {
    /// The next decision, where nothing but endpoints has changed. `None` if they alter more than backends.
    pub fn with_endpoints(
        self,
        known: &Knowledge<'_>,
        vips: &mut desired::Memory,
        ports: &mut picture::Memory,
    ) -> Option<Self> {
        let (before, now) = (&self.endpoints, &known.observed.endpoints);
        let changed = changed(before, now);
        // Which nodes take Services at their own addresses depends on the pods that they have.
        if !self.decision.at_nodes.is_empty() {
            return None;
        }
        let current = &self.decision.current;
        let input = tenancy::Input {
            observed: known.observed,
            assignments: current,
            facts: &self.facts,
            config: known.tenancy,
        };
        let denials = self.decision.denials.with_endpoints(&input, before, &changed)?;
        let vips = vips.with_endpoints(known.observed, current, before, &changed)?;
        let mut next = Self { endpoints: now.clone(), ..self };
        next.planned = next.planned.filter(|_| !known.allocator.uses_nodes(known.observed));
        next.decision.denials = denials;
        if !vips.is_empty() {
            picture::replace(known, &vips, &mut next.decision.picture, ports);
            next.decision.vips.extend(vips);
        }
        Some(next)
    }
}

/// The Services whose endpoints are different.
fn changed(before: &Endpoints, now: &Endpoints) -> BTreeSet<ServiceName> {
    let (mut before, mut changed) = (before.iter().peekable(), BTreeSet::new());
    for (name, endpoints) in now {
        // Two equal names are almost always one value, which costs less to see than their order.
        if before.peek().is_some_and(|(known, _)| *known != name) {
            while let Some((gone, _)) = before.next_if(|(known, _)| *known < name) {
                changed.insert(gone.clone());
            }
        }
        let known = before.next_if(|(known, _)| *known == name);
        if known.is_none_or(|(_, known)| !Arc::ptr_eq(known, endpoints) && known != endpoints) {
            changed.insert(name.clone());
        }
    }
    changed.extend(before.map(|(gone, _)| gone.clone()));
    changed
}
