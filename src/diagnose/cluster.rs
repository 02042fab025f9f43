//! The objects in the cluster that may explain a cause (pure): NetworkPolicies, and pools that do not count.

use kube::ResourceExt;
use kube::core::{Selector, SelectorExt};

use super::{Cause, Evidence, paste};
use crate::observed::{Kind, ServiceName};
use crate::problem::{Level, Reason};
use crate::status::{DiagnosisReason, Problem, some};

/// A cause behind which a NetworkPolicy may be. Of the pods' labels only those are known that the Service selects.
pub(super) fn with_policies(
    evidence: &Evidence<'_>,
    reason: DiagnosisReason,
    mut seen: String,
) -> Cause {
    let name = evidence.service.name.parse::<ServiceName>().unwrap_or_default();
    let (labels, mut certain, mut possible) = (&evidence.service.selector, Vec::new(), Vec::new());
    let all = evidence.cluster.policies.iter();
    for policy in all.filter(|it| it.namespace().as_ref() == Some(&name.namespace)) {
        let spec = policy.spec.clone().unwrap_or_default();
        let whole = spec.pod_selector.unwrap_or_default();
        let mut known = whole.clone();
        known.match_labels.iter_mut().for_each(|all| all.retain(|key, _| labels.contains_key(key)));
        known
            .match_expressions
            .iter_mut()
            .for_each(|all| all.retain(|it| labels.contains_key(&it.key)));
        let found = if known == whole { &mut certain } else { &mut possible };
        if spec.policy_types.is_none_or(|types| types.iter().any(|it| it == "Ingress"))
            && Selector::try_from(known).is_ok_and(|selector| selector.matches(labels))
        {
            found.push(policy.name_any());
        }
    }
    for (names, verb) in [(certain, "selects"), (possible, "may select")] {
        if !names.is_empty() {
            seen += &format!("; NetworkPolicy {} {verb} the pods", some(&names));
        }
    }
    Cause::new(reason, seen).paste(paste::policies(&name))
}

/// Why a pool is missing that somebody has written.
pub(super) fn missing_pools(evidence: &Evidence<'_>) -> Vec<Cause> {
    let Evidence { report, cluster, .. } = evidence;
    let key = |problem: &Problem| problem.object.as_ref()?.key().cloned();
    let errors = report.problems.iter().filter(|it| it.level == Level::Error);
    let errors: Vec<_> =
        errors.filter(|it| key(it).is_some_and(|key| key.kind.is_pool())).collect();
    let is_read = |name: &String| {
        report.pools.iter().any(|pool| pool.name == *name)
            || errors.iter().any(|it| key(it).is_some_and(|key| key.name == *name))
    };
    let unread =
        cluster.pools.iter().filter(|(_, name)| !is_read(name)).map(|(namespace, name)| {
            Cause::new(
                DiagnosisReason::PoolInOtherNamespace,
                format!("the pool {name} is in the namespace {namespace}"),
            )
        });
    let causes = errors.iter().map(|it| Cause::new(&it.reason, in_words(it))).chain(unread);
    causes.map(|cause| cause.paste(paste::POOLS.to_owned())).collect()
}

/// What `herald status` knows about the Service's own object, the configuration and other load balancers.
pub(super) fn problems(evidence: &Evidence<'_>) -> Vec<String> {
    let is_meant = |problem: &&Problem| match problem.object.as_ref().and_then(|it| it.key()) {
        Some(key) if key.kind == Kind::Service => {
            format!("{}/{}", key.namespace, key.name) == evidence.service.name
        }
        _ => problem.reason == Reason::OtherLoadBalancer || problem.level == Level::Error,
    };
    evidence
        .report
        .problems
        .iter()
        .filter(is_meant)
        .map(|it| format!("{} ({})", in_words(it), it.reason))
        .collect()
}

fn in_words(problem: &Problem) -> String {
    let object = problem.object.as_ref().map(|object| format!("{object}: ")).unwrap_or_default();
    format!("{object}{}", problem.message)
}
