//! The first lines of `herald status`: what is wrong, in the order in which somebody whose Services
//! are down needs it (pure).

use crate::allocator::AT_NODES;
use crate::observed::Subject;
use crate::problem::Level;
use crate::status::Service;
use crate::status::issues::{
    Issue, age_of_state, has_no_leader, is_without_backend, missing, some, unanswered,
};
use crate::status::report::{Election, Founding, Lease, Report, Vip};

/// What is wrong; or that nothing is, if everything could be checked.
pub(super) fn lines(report: &Report, issues: &[Issue]) -> Vec<String> {
    let mut lines: Vec<_> = this_node(report).into_iter().collect();
    let vips = |title: &str, is_meant: &dyn Fn(&Vip) -> bool| {
        let found = report.vips.iter().filter(|vip| is_meant(vip));
        counted(title, &found.map(|vip| vip.address).collect::<Vec<_>>(), report.vips.len())
    };
    if let Some(unknown) = report.election.unknown() {
        lines.push(format!("Who holds the VIPs, and who answers, is {unknown}"));
        return lines;
    }
    lines.extend(age_of_state(report).map(|age| format!("The API server does not answer: {age}")));
    lines.extend(vips("VIPs that no node answers for", &|vip| {
        vip.holder.is_none() && !is_without_backend(vip)
    }));
    lines.extend(vips("VIPs whose holder does not answer", &|vip| !vip.unanswered_by.is_empty()));
    lines.extend(vips("VIPs that another machine uses too", &|vip| vip.conflict.is_some()));
    lines.extend(vips("VIPs without an endpoint that gets traffic", &is_without_backend));
    let has_none = |service: &&Service| service.addresses.is_empty();
    let without: Vec<_> =
        report.services.iter().filter(has_none).map(|service| service.name.as_str()).collect();
    lines.extend(counted("Services without an address", &without, report.services.len()));
    let errors = report.problems.iter().filter(|problem| problem.level == Level::Error);
    let objects = errors
        .map(|problem| problem.object.as_ref().map_or("a file".to_owned(), Subject::to_string));
    let objects: Vec<_> = objects.collect();
    if !objects.is_empty() {
        lines.push(format!("Errors in the configuration: {} ({})", objects.len(), some(&objects)));
    }
    if !lines.is_empty() {
        return lines;
    }
    let issues = match issues.iter().filter(|issue| !issue.is_expected).count() {
        0 => "No issues".to_owned(),
        others => format!("Issues, listed below: {others}"),
    };
    let (services, vips) = (report.services.len(), report.vips.len());
    let is_tested = |vip: &Vip| !vip.asked_by.is_empty() || vip.pool == AT_NODES;
    let untested = report.vips.iter().filter(|vip| !is_tested(vip)).count();
    let untested = match untested {
        0 => String::new(),
        _ => format!(" No other node can test whether clients reach {untested} of them."),
    };
    vec![format!(
        "{issues}. Services with an address: {services} of {services}. VIPs with a holder: {vips} of {vips}.\
         {untested}"
    )]
}

fn counted(title: &str, found: &[impl ToString], all: usize) -> Option<String> {
    (!found.is_empty()).then(|| format!("{title}: {} of {all} ({})", found.len(), some(found)))
}

/// Why this node announces nothing, or soon will not.
fn this_node(report: &Report) -> Option<String> {
    let Report { node, election, .. } = report;
    let Election { deadline_ms, lease, founding, waits, .. } = election;
    if let Some(outage) = lease.as_ref().and_then(|lease| outage(node, lease, *deadline_ms)) {
        return Some(outage);
    }
    if let Some(waits) = waits {
        return Some(format!("{node} announces no VIP: {}", waits.message));
    }
    let tried = unanswered(election, |_| true).map(|it| format!(" ({it})")).unwrap_or_default();
    if let Some(founding) = founding {
        return Some(format!("{node} announces no VIP: {}{tried}", self::founding(founding)));
    }
    let missing = has_no_leader(election).then(|| missing(election));
    match (deadline_ms, missing) {
        (None, Some(missing)) => Some(format!(
            "{node} announces no VIP, as the speakers have no leader: {missing}. If they never come \
             back, run `herald recover`"
        )),
        (None, None) => Some(format!("{node} announces no VIP: it has no session{tried}")),
        (Some(_), missing) => missing.map(|missing| {
            format!("The speakers have no leader, so no VIP can get another holder: {missing}")
        }),
    }
}

/// An outage of the API server, if there is one; `deadline_ms` is how long this node may still
/// announce.
fn outage(node: &str, lease: &Lease, deadline_ms: Option<u64>) -> Option<String> {
    let since = seconds(lease.silent_ms?);
    let effect = match deadline_ms {
        Some(ms) => format!("{node} stops announcing its VIPs in {} s unless it does", seconds(ms)),
        None => format!("{node} announces no VIP until it does"),
    };
    let why = lease.silent_why.as_ref().map(|why| format!(" ({why})")).unwrap_or_default();
    Some(format!("The API server has not answered for {since} s{why}: {effect}"))
}

fn seconds(milliseconds: u64) -> String {
    format!("{}.{}", milliseconds / 1000, milliseconds % 1000 / 100)
}

fn founding(founding: &Founding) -> String {
    let seconds = founding.since_ms / 1000;
    if founding.cluster_exists {
        return format!(
            "the cluster has not taken it in for {seconds} s. The leader must reach this node, and \
             must see its Node"
        );
    }
    let (founders, missing) = (founding.founders.join(", "), founding.waiting_for.join(", "));
    if founding.waiting_for.len() * 2 < founding.founders.len() {
        return format!(
            "it has waited {seconds} s for {missing}, which was to form the cluster. Start the speaker \
             there, or delete its Node if it will never run again"
        );
    }
    format!(
        "it has waited {seconds} s for {missing}. More than half of {founders} must run to form a \
         cluster. Start the speakers there, or delete the Nodes of those that will never run"
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::status::issues::issues;
    use crate::status::{Unreached, fixture};

    #[test]
    fn an_outage_says_until_when() {
        let lease = |ms| Lease { silent_ms: ms, ..fixture::lease().election.lease.unwrap() };
        assert_eq!(outage("n1", &lease(None), Some(4000)), None);
        assert_eq!(
            outage("n1", &lease(Some(2140)), Some(1350)).unwrap(),
            "The API server has not answered for 2.1 s (no answer within 1s): n1 stops announcing \
             its VIPs in 1.3 s unless it does"
        );
        assert_eq!(
            outage("n1", &lease(Some(12_000)), None).unwrap(),
            "The API server has not answered for 12.0 s (no answer within 1s): n1 announces no VIP \
             until it does"
        );
    }

    #[test]
    fn says_which_node_is_waited_for_and_what_to_do() {
        let waiting = fixture::founding().election.founding.unwrap();
        assert_eq!(
            founding(&waiting),
            "it has waited 12 s for n2, n3. More than half of n1, n2, n3 must run to form a cluster. \
             Start the speakers there, or delete the Nodes of those that will never run"
        );
        let other = Founding { waiting_for: vec!["n1".into()], ..waiting.clone() };
        assert_eq!(
            founding(&other),
            "it has waited 12 s for n1, which was to form the cluster. Start the speaker there, or \
             delete its Node if it will never run again"
        );
        let outside = Founding { cluster_exists: true, ..waiting };
        assert_eq!(
            founding(&outside),
            "the cluster has not taken it in for 12 s. The leader must reach this node, and must see \
             its Node"
        );
    }

    #[test]
    fn says_that_nothing_is_wrong_only_if_this_node_could_know() {
        let first = |report: &Report| lines(report, &issues(report)).remove(0);
        let mut report = fixture::healthy();
        assert!(first(&report).starts_with("No issues. "), "{}", first(&report));
        report.election.leader = None;
        assert_eq!(
            first(&report),
            "The speakers have no leader, so no VIP can get another holder: more than half of n1, n2, \
             n3 must reach each other"
        );
        report.election.deadline_ms = None;
        let silent = |node, address: &str| Unreached { node, address: address.parse().unwrap() };
        report.election.unreached = vec![
            silent("n2".into(), "192.168.1.12:7950"),
            silent("n9".into(), "192.168.1.19:7950"),
        ];
        assert_eq!(
            first(&report),
            "n1 announces no VIP, as the speakers have no leader: no answer from n2 at TCP \
             192.168.1.12:7950, and more than half of n1, n2, n3 must reach each other. If they never \
             come back, run `herald recover`"
        );
        assert_eq!(issues(&report)[0].reason.label, "no_leader", "what to do is beside it");
        report.election.leader = Some("n2".into());
        assert_eq!(
            first(&report),
            "n1 announces no VIP: it has no session (no answers from n2 at TCP 192.168.1.12:7950 and \
             n9 at TCP 192.168.1.19:7950)"
        );
    }
}
