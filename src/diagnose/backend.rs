//! The questions about what is behind a VIP: endpoints, and the programs that should listen there.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use herald_announcer::exchange::Outcome;

use super::cluster::with_policies;
use super::{Cause, Diagnosis, Evidence, paste};
use crate::desired::Unused;
use crate::label::Named;
use crate::observed::ServiceName;
use crate::status::reasons::VipReason;
use crate::status::{Backend, DiagnosisReason, ServiceDetails, Vip, is_without_backend, some};

/// Adds why no traffic gets from the VIP to a program, or that it does.
pub(super) fn causes_behind(evidence: &Evidence<'_>, vip: &Vip, diagnosis: &mut Diagnosis) {
    if is_without_backend(vip) {
        diagnosis.causes.extend(why_no_backend(evidence.service, vip));
        return;
    }
    if !vip.proxied.is_empty() {
        let address = vip.address;
        diagnosis.checked.push(format!("Cilium's proxy takes the traffic of {address}"));
        return;
    }
    if vip.kept.contains(&evidence.service.name) {
        let evidence = format!("all endpoints of {} turned not ready together", vip.address);
        diagnosis.causes.push(Cause::new(VipReason::AllNotReadyTogether, evidence));
    }
    let used = vip.backends.iter().filter(|backend| backend.used).count();
    let all = vip.backends.len();
    diagnosis.checked.push(match used {
        0 => format!("kube-proxy takes the traffic of {}", vip.address),
        _ => format!("{used} of {all} endpoints get the traffic of {}", vip.address),
    });
}

fn why_no_backend(service: &ServiceDetails, vip: &Vip) -> Vec<Cause> {
    let name = service.name.parse::<ServiceName>().unwrap_or_default();
    let mut reasons = BTreeMap::<&Named<Unused>, Vec<&Backend>>::new();
    for backend in &vip.backends {
        if let Some(reason) = &backend.reason {
            reasons.entry(reason).or_default().push(backend);
        }
    }
    let unused = |(reason, backends): (&Named<Unused>, Vec<&Backend>)| {
        let pods: Vec<_> = backends.iter().map(|it| it.address.to_string()).collect();
        let evidence = format!("no traffic of {} goes to {}", vip.address, pods.join(", "));
        Cause::new(reason, evidence).paste(paste::pods(&name, &service.selector))
    };
    if !reasons.is_empty() {
        return reasons.into_iter().map(unused).collect();
    }
    let cause = if !service.endpoints.is_empty() {
        let is_unknown = |target: &str| target.parse::<u16>().is_err();
        let target = service.ports.iter().find(|port| is_unknown(&port.target));
        match target {
            Some(port) => {
                let evidence = format!("port {} leads to {:?}", port.port, port.target);
                Cause::new(DiagnosisReason::TargetPortUnknown, evidence).paste(paste::edit(&name))
            }
            None => {
                let evidence = format!("{} has endpoints for none of its ports", service.name);
                Cause::new(VipReason::NoBackend, evidence)
            }
        }
    } else if service.selector.is_empty() {
        let evidence = format!("{} has neither a selector nor endpoints", service.name);
        Cause::new(DiagnosisReason::NoSelector, evidence).paste(paste::edit(&name))
    } else {
        let labels = service.selector.iter().map(|(name, value)| format!("{name}={value}"));
        let labels = labels.collect::<Vec<_>>().join(", ");
        let evidence = format!("{} selects {labels}, and has no endpoint", service.name);
        Cause::new(DiagnosisReason::NoPodSelected, evidence).paste(paste::labels(&name))
    };
    vec![cause]
}

/// What the connections to the VIP's endpoints say. They come from this node, and name the pod where the test
/// client knows only that one fails.
pub(super) fn tried(evidence: &Evidence<'_>, vip: &Vip, diagnosis: &mut Diagnosis) {
    let name = evidence.service.name.parse::<ServiceName>().unwrap_or_default();
    let is_meant = |endpoint: &SocketAddr| {
        let is_it = |it: &Backend| (it.address, it.port) == (endpoint.ip(), endpoint.port());
        vip.backends.iter().any(is_it)
    };
    let of = |result| {
        let tried =
            evidence.tried.iter().filter(|(endpoint, it)| *it == result && is_meant(endpoint));
        let names: Vec<_> = tried.map(|(endpoint, _)| endpoint.to_string()).collect();
        (!names.is_empty()).then(|| some(&names))
    };
    diagnosis.checked.extend(of(Outcome::Answered).map(|it| format!("a program answers at {it}")));
    diagnosis
        .checked
        .extend(of(Outcome::Accepted).map(|it| format!("a program accepts connections at {it}")));
    let has =
        |reason: DiagnosisReason| diagnosis.causes.iter().any(|it| it.reason == reason.label());
    // To a socket an ICMP error is a refusal too.
    let refused = of(Outcome::Refused).filter(|_| !has(DiagnosisReason::PodRejects)).map(|pods| {
        Cause::new(DiagnosisReason::TargetPortClosed, format!("{pods} refused a connection"))
            .paste(paste::edit(&name))
    });
    let hanging = of(Outcome::Hanging).map(|pods| {
        let cause = Cause::new(
            DiagnosisReason::ProgramHangs,
            format!("{pods} accepted a connection, and did not answer"),
        );
        cause.paste(paste::pods(&name, &evidence.service.selector))
    });
    let mut silent =
        of(Outcome::Silent).map(|pods| format!("{pods} did not answer {}", evidence.report.node));
    // A policy may keep nodes out and let clients in.
    let is_harmless = has(DiagnosisReason::PodRejects)
        || diagnosis.causes.is_empty() && !diagnosis.answered.is_empty();
    diagnosis.notes.extend(silent.take_if(|_| is_harmless));
    let silent = silent.map(|seen| with_policies(evidence, DiagnosisReason::PodSilent, seen));
    for cause in [hanging, refused, silent].into_iter().flatten() {
        let explains = |it: &Cause| match cause.reason == DiagnosisReason::PodSilent.label() {
            true => it.reason == DiagnosisReason::ClientsKeptOut.label(),
            false => {
                it.reason == cause.reason || it.reason == VipReason::AllNotReadyTogether.label()
            }
        };
        let place = diagnosis.causes.iter().position(explains).unwrap_or(diagnosis.causes.len());
        let follow: Vec<_> = diagnosis.causes.extract_if(.., |it| explains(it)).collect();
        diagnosis.causes.insert(place, cause);
        diagnosis.notes.extend(follow.into_iter().map(|it| it.evidence));
    }
}
