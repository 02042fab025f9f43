//! What follows from the test client's packets (pure). Only this file may say that a port has answered.

use std::collections::BTreeSet;
use std::net::{IpAddr, SocketAddr};

use herald_announcer::exchange::Outcome;
use ipnetwork::IpNetwork;

use super::cluster::with_policies;
use super::{Cause, Diagnosis, Evidence, Way, paste};
use crate::names::NameReason;
use crate::observed::{Protocol, ServiceName};
use crate::status::reasons::{NodeReason, VipReason};
use crate::status::{DiagnosisReason, PortDetails, ServiceDetails, Vip, some};

/// Adds what the test client found at a VIP for which no cause is known yet.
pub(super) fn follow(evidence: &Evidence<'_>, vip: &Vip, diagnosis: &mut Diagnosis) {
    let (address, service) = (vip.address, evidence.service);
    let way = match evidence.ways.get(&address) {
        Some(Ok(way)) => way,
        Some(Err(why)) => return diagnosis.untried.push(format!("{address}: {why}")),
        None => return diagnosis.untried.push(format!("{address}: there was no test client")),
    };
    let from = way.from;
    let (reason, seen) = match &way.resolved[..] {
        [] => (
            VipReason::NotAnswered,
            format!("nobody answered a test client that asked for {address}"),
        ),
        [_, _, ..] => {
            (VipReason::AddressInUse, format!("{} all answer for {address}", some(&way.resolved)))
        }
        // Only MACs have colons.
        [one] if one.contains(':') => {
            (VipReason::AddressInUse, format!("{one}, which is no node, answers for {address}"))
        }
        [one] => {
            diagnosis
                .checked
                .push(format!("a test client at {from} asked for {address}, and {one} answered"));
            if !is_allowed(service, from) {
                return diagnosis
                    .untried
                    .push(format!("{address}: {}, and not {from}", who_may_ask(service)));
            }
            return service.ports.iter().for_each(|it| port(evidence, way, address, it, diagnosis));
        }
    };
    diagnosis.causes.push(Cause::new(reason, seen));
}

fn port(
    evidence: &Evidence<'_>,
    way: &Way,
    vip: IpAddr,
    port: &PortDetails,
    diagnosis: &mut Diagnosis,
) {
    let protocol = port.protocol.unwrap_or(Protocol::Tcp);
    let at =
        format!("{} {}", format!("{protocol:?}").to_uppercase(), SocketAddr::new(vip, port.port));
    let attempts = way.ports.get(&(protocol, port.port)).map_or(&[][..], Vec::as_slice);
    let Some(worst) = attempts.iter().map(|(outcome, _)| *outcome).min() else {
        return diagnosis.untried.push(format!("{at}: what to say there is not known"));
    };
    let such = || attempts.iter().filter(|(outcome, _)| *outcome == worst);
    let nodes: BTreeSet<_> = such().flat_map(|(_, by)| by).collect();
    let on = some(&Vec::from_iter(nodes));
    let part =
        format!("{} of {} requests from {} to {at}", such().count(), attempts.len(), way.from);
    let name = evidence.service.name.parse::<ServiceName>().unwrap_or_default();
    diagnosis.causes.push(match worst {
        Outcome::Answered => {
            let speaks = port.application.as_deref().unwrap_or_default();
            diagnosis.checked.push(format!("{part} ({speaks}) were answered, on {on}"));
            return diagnosis.answered.push(at);
        }
        Outcome::Accepted => {
            return diagnosis.untried.push(format!(
                "{at} accepts a test client's connections; whether its program answers is not known"
            ));
        }
        Outcome::Silent => with_policies(
            evidence,
            DiagnosisReason::ClientsKeptOut,
            format!("{part} got no answer"),
        ),
        Outcome::Rejected => with_policies(
            evidence,
            DiagnosisReason::PodRejects,
            format!("{part} were rejected on {on}"),
        ),
        Outcome::Refused => {
            Cause::new(DiagnosisReason::TargetPortClosed, format!("{part} were refused on {on}"))
                .paste(paste::edit(&name))
        }
        Outcome::Misaddressed => Cause::new(
            NodeReason::RepliesNotRestored,
            format!("{part} were answered from another address on {on}"),
        ),
        Outcome::Hanging => {
            let cause = Cause::new(
                DiagnosisReason::ProgramHangs,
                format!("{part} were accepted on {on}, and not answered"),
            );
            cause.paste(paste::pods(&name, &evidence.service.selector))
        }
    });
}

/// Whether the names of the Service's addresses can be looked up. The fault of another object's name is a note.
pub(super) fn names(evidence: &Evidence<'_>, diagnosis: &mut Diagnosis) {
    let own = format!("Service {}", evidence.service.name);
    for name in &evidence.report.names {
        let Some(first) = name.addresses.iter().find(|it| diagnosis.addresses.contains(it)) else {
            continue;
        };
        let way = evidence.ways.get(first).and_then(|way| way.as_ref().ok());
        let (wanted, detail) = (&name.wanted, &name.detail);
        let cause = match (&name.reason, way.and_then(|way| way.names.get(wanted)), evidence.client)
        {
            (Some(reason), ..) => Cause::new(
                reason,
                format!("clients cannot look up {wanted}: {detail}").trim_end_matches(": "),
            ),
            (_, Some(false), _) => {
                Cause::new(NameReason::Unheard, format!("a test client cannot look up {wanted}"))
            }
            (_, _, Some((client, false))) => Cause::new(
                NameReason::OtherNetwork,
                format!("{client} cannot look up {wanted} without a repeater"),
            ),
            (_, Some(true), _) => {
                diagnosis.checked.push(format!("a test client looked up {wanted}"));
                continue;
            }
            (_, None, _) => {
                diagnosis.untried.push(format!("looking up {wanted}"));
                continue;
            }
        };
        match name.object == own {
            true => diagnosis.causes.push(cause),
            false => diagnosis.notes.push(format!("{} ({})", cause.evidence, cause.reason)),
        }
    }
}

/// Whether the Service's loadBalancerSourceRanges let a client through.
pub(super) fn is_allowed(service: &ServiceDetails, client: IpAddr) -> bool {
    let mut networks = service.source_ranges.iter().filter_map(|it| it.parse::<IpNetwork>().ok());
    service.source_ranges.is_empty() || networks.any(|network| network.contains(client))
}

pub(super) fn who_may_ask(service: &ServiceDetails) -> String {
    format!(
        "only clients in {} are let through (loadBalancerSourceRanges)",
        service.source_ranges.join(", ")
    )
}
