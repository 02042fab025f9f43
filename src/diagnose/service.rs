//! The questions about one Service, in the order in which a client's first packet meets them.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};

use herald_announcer::PathFault;
use herald_ebpf::Protocol;

use super::backend::{self, causes_behind};
use super::{Cause, ClientSees, Diagnosis, Evidence, cluster, paste, way, words};
use crate::desired::{Ineligible, Uncertain};
use crate::label::Named;
use crate::observed::{self, ServiceName};
use crate::problem::Reason;
use crate::status::reasons::VipReason;
use crate::status::{
    DiagnosisReason, Mode, Report, ServiceDetails, Vip, circumstances, is_without_backend,
    node_issue,
};

/// Why clients do not reach the Service.
pub fn diagnose(evidence: &Evidence<'_>) -> Diagnosis {
    let Evidence { report, service, .. } = evidence;
    let vips = vips(evidence);
    let mut diagnosis = Diagnosis {
        service: service.name.clone(),
        addresses: vips.iter().map(|vip| vip.address).collect(),
        causes: Vec::new(),
        answered: Vec::new(),
        untried: Vec::new(),
        checked: Vec::new(),
        notes: circumstances(report),
        on_client: Vec::new(),
    };
    diagnosis.notes.extend(cluster::problems(evidence));
    diagnosis.notes.extend((!service.source_ranges.is_empty()).then(|| way::who_may_ask(service)));
    if service.is_local {
        diagnosis
            .notes
            .push("only pods on the holder get traffic (externalTrafficPolicy: Local)".to_owned());
    }
    // Then it knows only who held them last, and who was answered.
    if report.election.deadline_ms.is_none() && service.is_served {
        diagnosis.causes.extend(this_node(report));
        let unknown = report.election.unknown().unwrap_or_else(|| "unknown".to_owned());
        diagnosis
            .notes
            .push(format!("holder and answers are {unknown}; another node may know them"));
        return diagnosis;
    }
    diagnosis.causes.extend(why_no_address(evidence, &vips));
    for vip in &vips {
        match &vip.holder {
            None => diagnosis.causes.extend(why_no_holder(report, vip)),
            Some(holder) => held(evidence, vip, holder, &mut diagnosis),
        }
    }
    for vip in &vips {
        causes_behind(evidence, vip, &mut diagnosis);
    }
    if diagnosis.causes.is_empty() {
        vips.iter().for_each(|vip| way::follow(evidence, vip, &mut diagnosis));
    }
    vips.iter().for_each(|vip| backend::tried(evidence, vip, &mut diagnosis));
    if diagnosis.causes.is_empty() {
        diagnosis.causes.extend(at_client(evidence));
        way::names(evidence, &mut diagnosis);
    }
    // The same for another address or port.
    let mut told = BTreeSet::new();
    diagnosis.causes.retain(|cause| told.insert(cause.reason.clone()));
    if diagnosis.causes.is_empty() {
        let port = service.ports.iter().find(|port| port.protocol == Some(observed::Protocol::Tcp));
        let lines =
            vips.iter().flat_map(|vip| paste::on_client(vip.address, port.map(|it| it.port)));
        diagnosis.on_client.extend(lines);
    }
    diagnosis
}

/// What keeps the client away of which somebody has told.
fn at_client(evidence: &Evidence<'_>) -> Option<Cause> {
    let service = evidence.service;
    Some(match (evidence.client_sees, evidence.client) {
        (Some(ClientSees::NoRoute), _) => {
            Cause::new(DiagnosisReason::ClientHasNoRoute, "the client has no route to the address")
        }
        (Some(ClientSees::Incomplete), _) => Cause::new(
            DiagnosisReason::ClientGetsNoAnswer,
            "the client got no answer when it asked for the address",
        ),
        (_, Some((client, _))) if !way::is_allowed(service, client) => {
            let seen = format!("{}, and not {client}", way::who_may_ask(service));
            let name = service.name.parse::<ServiceName>().unwrap_or_default();
            Cause::new(DiagnosisReason::SourceNotAllowed, seen).paste(paste::edit(&name))
        }
        _ => return None,
    })
}

/// The endpoints of the Service to which a connection should be tried: so many on each VIP at most, of all nodes
/// in turn, each with what to say to it.
pub fn endpoints_to_try(
    report: &Report,
    service: &ServiceDetails,
    most: usize,
) -> Vec<(SocketAddr, Option<Vec<u8>>)> {
    let mut found = Vec::new();
    for vip in report.vips.iter().filter(|vip| is_of(vip, &service.name)) {
        let of_service = |address: IpAddr| service.endpoints.iter().any(|it| it.address == address);
        let tcp = vip.backends.iter().filter(|it| it.used && it.protocol == Protocol::Tcp);
        let mut on_node = BTreeMap::<_, usize>::new();
        let mut turns = Vec::new();
        for backend in tcp.filter(|it| of_service(it.address)) {
            let before = on_node.entry(&backend.node).or_default();
            let mut ports =
                service.ports.iter().filter(|it| it.protocol == Some(observed::Protocol::Tcp));
            let words = ports.find(|it| it.port == backend.service_port).and_then(words);
            turns.push((*before, (SocketAddr::new(backend.address, backend.port), words)));
            *before += 1;
        }
        turns.sort_unstable();
        found.extend(turns.into_iter().map(|(_, endpoint)| endpoint).take(most));
    }
    found.sort_unstable();
    found.dedup();
    found
}

fn vips<'a>(evidence: &Evidence<'a>) -> Vec<&'a Vip> {
    let Evidence { report, service, vip: only, .. } = evidence;
    let is_meant = |vip: &&Vip| match only {
        Some(only) => vip.address == *only,
        None => is_of(vip, &service.name),
    };
    report.vips.iter().filter(is_meant).collect()
}

fn is_of(vip: &Vip, service: &str) -> bool {
    vip.service.split(',').any(|name| name == service)
}

/// Why the Service has no address, or not the addresses that it wants.
fn why_no_address(evidence: &Evidence<'_>, vips: &[&Vip]) -> Vec<Cause> {
    let Evidence { report, service, .. } = evidence;
    let name = service.name.parse::<ServiceName>().unwrap_or_default();
    if !service.is_load_balancer {
        let evidence = format!("{} is not of type LoadBalancer", service.name);
        let cause = Cause::new(DiagnosisReason::NotALoadBalancer, evidence);
        return vec![cause.paste(paste::type_of(&name))];
    }
    if !service.is_served {
        let evidence = match &service.class {
            Some(class) => format!("{} has the loadBalancerClass {class}", service.name),
            None => format!("{} has no loadBalancerClass", service.name),
        };
        return vec![Cause::new(DiagnosisReason::OtherLoadBalancer, evidence)];
    }
    let reported = report.services.iter().find(|it| it.name == service.name);
    if let Some(reason) = reported.and_then(|it| it.reason.as_ref()) {
        let message = reported.and_then(|it| it.message.clone()).unwrap_or_default();
        let command = reason.known().map(|reason| paste::for_refusal(reason, &name));
        let is_about_pools = command.as_deref() == Some(paste::POOLS);
        let mut causes = if is_about_pools { cluster::missing_pools(evidence) } else { Vec::new() };
        causes.push(Cause::new(reason, message).paste(command));
        return causes;
    }
    if !vips.is_empty() {
        return Vec::new();
    }
    let causes = this_node(report);
    if !causes.is_empty() {
        return causes;
    }
    // Somebody else has it, or answers for the address that Herald has assigned.
    let others = report.problems.iter().filter(|it| it.reason == Reason::OtherLoadBalancer);
    let others: Vec<_> = others.map(|it| Cause::new(&it.reason, it.message.clone())).collect();
    if !others.is_empty() {
        return others;
    }
    vec![Cause::new(DiagnosisReason::NoAddressYet, format!("{} has no address", service.name))]
}

/// Why no node answers for a VIP.
fn why_no_holder(report: &Report, vip: &Vip) -> Vec<Cause> {
    let mut causes = this_node(report);
    causes.extend(conflict(vip));
    let is_for_endpoints = is_without_backend(vip);
    let mut nodes = BTreeMap::<&Named<_>, Vec<&str>>::new();
    for it in &vip.ineligible {
        // Why there are none is said with the endpoints.
        let lacks_endpoints = [Ineligible::NoReadyEndpoint, Ineligible::NoLocalEndpoint];
        if !(is_for_endpoints && lacks_endpoints.iter().any(|reason| it.reason == *reason)) {
            nodes.entry(&it.reason).or_default().push(&it.node);
        }
    }
    causes.extend(nodes.into_iter().map(|(reason, nodes)| {
        let evidence = format!("{} cannot hold {}", nodes.join(", "), vip.address);
        let command = reason.known().and_then(|it| paste::for_nodes(it, &nodes, &vip.pool));
        Cause::new(reason, evidence).paste(command)
    }));
    if causes.is_empty() && !is_for_endpoints {
        causes
            .push(Cause::new(VipReason::NoHolder, format!("no node answers for {}", vip.address)));
    }
    causes
}

/// Why this node announces nothing, or nobody can take a VIP.
fn this_node(report: &Report) -> Vec<Cause> {
    let cause = |(what, reason, detail): (String, _, String)| {
        let detail = if detail.is_empty() { what } else { format!("{what}: {detail}") };
        Cause::new(reason, detail)
    };
    node_issue(report).map(cause).into_iter().collect()
}

/// What this node does not forward, although it holds the VIP.
fn data_plane(report: &Report) -> Vec<Cause> {
    let refusal = report.refusal.iter().map(|it| Cause::new(&it.reason, it.message.clone()));
    let tests = report.datapath.iter().flat_map(|it| it.tests.iter().map(move |test| (it, test)));
    let lost = tests.filter_map(|(datapath, test)| {
        let fault = test.fault.as_ref()?;
        // The others say only that the test itself does not get through a firewall.
        let is_about_clients = fault.known().is_some_and(|fault| {
            matches!(
                fault,
                PathFault::NotForwarded | PathFault::RepliesRefused | PathFault::NotRestored
            )
        });
        let (interface, by) = (&datapath.interface, &test.by);
        let evidence =
            format!("packets that {by} sends through {} at {interface} get lost", report.node);
        is_about_clients.then(|| Cause::new(fault, evidence))
    });
    refusal.chain(lost).collect()
}

fn conflict(vip: &Vip) -> Option<Cause> {
    let address = vip.address;
    let evidence = match (&vip.conflict, &vip.holder) {
        (Some(it), _) => format!("{} at {} uses {address} too", it.mac, it.interface),
        (None, Some(holder)) if vip.in_use => {
            format!("a machine outside the cluster uses {address} too, as {holder} sees")
        }
        _ => return None,
    };
    Some(Cause::new(VipReason::AddressInUse, evidence))
}

/// Whether the holder of a VIP answers for it.
fn answers(vip: &Vip, holder: &str, diagnosis: &mut Diagnosis) {
    let Vip { address, asked_by, unanswered_by, .. } = vip;
    if unanswered_by.is_empty() {
        let asked = match asked_by.is_empty() {
            true => "no other node can test whether it answers".to_owned(),
            false => format!("it answers {}", asked_by.join(" and ")),
        };
        diagnosis.checked.push(format!("{holder} holds {address}; {asked}"));
    } else {
        let evidence = format!("{holder} does not answer {}", unanswered_by.join(" and "));
        diagnosis.causes.push(Cause::new(VipReason::NotAnswered, evidence));
    }
}

/// Whether clients get to the holder of a VIP.
fn held(evidence: &Evidence<'_>, vip: &Vip, holder: &str, diagnosis: &mut Diagnosis) {
    let Vip { address, holder_macs, .. } = vip;
    diagnosis.causes.extend(conflict(vip));
    if let Some(uncertain) = vip.uncertain.as_ref().filter(|it| **it == Uncertain::NotInSubnet) {
        let evidence = format!("{address} is in no network of the nodes");
        diagnosis.causes.push(Cause::new(uncertain, evidence));
    }
    if !vip.in_use {
        answers(vip, holder, diagnosis);
    }
    if *holder == evidence.report.node {
        diagnosis.causes.extend(data_plane(evidence.report));
    }
    if let Some(ClientSees::Mac(seen)) = evidence.client_sees.filter(|_| !holder_macs.is_empty()) {
        if holder_macs.iter().any(|mac| mac.eq_ignore_ascii_case(&seen.to_string())) {
            diagnosis
                .checked
                .push(format!("the client has {address} at {seen}, which is {holder}"));
        } else {
            let holders = holder_macs.join(" or ");
            let evidence =
                format!("the client has {address} at {seen}, and {holder} has {holders}");
            let cause = Cause::new(DiagnosisReason::ClientHasOldMac, evidence);
            diagnosis.causes.push(cause.paste(format!("ip neigh flush to {address}")));
        }
    }
    let is_off = evidence.report.datapath.iter().any(|it| it.mode == Mode::Off);
    if evidence.kernel_answers_for_ipvs && is_off && *holder != evidence.report.node {
        let node = &evidence.report.node;
        let evidence = format!("{node} answers for {address} too, which {holder} holds");
        let command = paste::KUBE_PROXY.to_owned();
        let cause = Cause::new(DiagnosisReason::StrictArpMissing, evidence).paste(command);
        diagnosis.causes.push(cause);
    }
}
