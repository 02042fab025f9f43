use std::collections::BTreeMap;

use herald_announcer::PathFault;
use herald_announcer::exchange::Outcome;

use super::*;
use crate::allocator::RefusalReason;
use crate::desired::{self, Unused};
use crate::observed;
use crate::problem::{Level, Problem, Reason};
use crate::status::fixture::{backend, healthy, lease, service, troubled, vip};
use crate::status::{
    self, EndpointDetails, Ineligible, KernelRefusal, PathTest, PortDetails, Refusal, Report,
    ServiceDetails,
};

fn echo() -> ServiceDetails {
    ServiceDetails {
        name: "default/echo".into(),
        is_load_balancer: true,
        is_served: true,
        class: None,
        selector: [("app".to_owned(), "echo".to_owned())].into(),
        ports: vec![port("8080")],
        endpoints: vec![EndpointDetails { address: [10, 244, 1, 2].into(), ports: vec![80] }],
        source_ranges: vec![],
        is_local: false,
    }
}

fn port(target: &str) -> PortDetails {
    PortDetails {
        port: 80,
        target: target.into(),
        protocol: Some(observed::Protocol::Tcp),
        application: Some("http".into()),
    }
}

fn evidence<'a>(report: &'a Report, service: &'a ServiceDetails) -> Evidence<'a> {
    let (vip, tried, client_sees) = (None, &[][..], None);
    let (ways, cluster) = (Box::leak(Box::default()), Box::leak(Box::default()));
    Evidence {
        report,
        service,
        vip,
        tried,
        ways,
        cluster,
        client: None,
        client_sees,
        kernel_answers_for_ipvs: false,
    }
}

fn reasons(evidence: &Evidence<'_>) -> Vec<String> {
    diagnose(evidence).causes.into_iter().map(|cause| cause.reason).collect()
}

/// The healthy report, with this as the VIP of the Service.
fn report(vip: status::Vip) -> Report {
    Report { vips: vec![vip], ..healthy() }
}

fn held() -> status::Vip {
    status::Vip {
        backends: vec![backend(1, None)],
        ..vip("192.168.1.240", "default/echo", Some("n2"))
    }
}

#[test]
fn no_problem_is_said_only_if_every_request_of_the_test_client_was_answered() {
    let (report, service) = (report(held()), echo());
    let first_line = |way: Result<Way, String>| {
        let ways = BTreeMap::from([(held().address, way)]);
        let text = text(&diagnose(&Evidence { ways: &ways, ..evidence(&report, &service) }));
        text.lines().next().unwrap().to_owned()
    };
    let way = |resolved: &[&str], outcome| {
        let attempts = [Outcome::Answered, outcome].map(|it| (it, vec!["n1".to_owned()]));
        Ok(Way {
            from: [192, 168, 1, 250].into(),
            resolved: resolved.iter().map(ToString::to_string).collect(),
            ports: [((observed::Protocol::Tcp, 80), attempts.to_vec())].into(),
            names: BTreeMap::new(),
        })
    };
    assert_eq!(
        first_line(way(&["n2"], Outcome::Answered)),
        "default/echo: no problem: a test client got answers at TCP 192.168.1.240:80"
    );
    for (way, said) in [
        (Err("no address".to_owned()), "not shown to work: 192.168.1.240: no address"),
        (way(&[], Outcome::Answered), "(not_answered)"),
        (way(&["n1", "n2"], Outcome::Answered), "(address_in_use)"),
        (way(&["02:00:00:00:00:09"], Outcome::Answered), "(address_in_use)"),
        (way(&["n2"], Outcome::Accepted), "whether its program answers is not known"),
        (way(&["n2"], Outcome::Hanging), "(program_hangs)"),
        (way(&["n2"], Outcome::Misaddressed), "(replies_not_restored)"),
        (way(&["n2"], Outcome::Refused), "(target_port_closed)"),
        (way(&["n2"], Outcome::Rejected), "(pod_rejects)"),
        (way(&["n2"], Outcome::Silent), "(clients_kept_out)"),
    ] {
        let line = first_line(way);
        assert!(line.ends_with(said) && !line.contains("no problem"), "{line}");
    }
}

#[test]
fn a_cause_has_its_evidence_its_meaning_and_a_line_to_paste() {
    let excluded =
        |node: &str| Ineligible { node: node.into(), reason: desired::Ineligible::Excluded.into() };
    let vip =
        status::Vip { holder: None, ineligible: vec![excluded("n1"), excluded("n2")], ..held() };
    assert_eq!(
        text(&diagnose(&evidence(&report(vip), &echo()))),
        "default/echo: n1, n2 cannot hold 192.168.1.240 (node_excluded_by_label)\n      \
               The node has the label node.kubernetes.io/exclude-from-external-load-balancers.\n   \
            -> Remove the label if this node should hold VIPs.\n      \
               kubectl label node n1 n2 node.kubernetes.io/exclude-from-external-load-balancers-\n\
         \nChecked:\n  \
           1 of 1 endpoints get the traffic of 192.168.1.240\n"
    );
}

#[test]
fn services_that_get_no_address_say_why() {
    let none = Report { vips: vec![], services: vec![], ..healthy() };
    let of = |service: ServiceDetails| reasons(&evidence(&none, &service));
    assert_eq!(of(echo()), ["no_address_yet"]);
    assert_eq!(of(ServiceDetails { is_load_balancer: false, ..echo() }), ["not_a_load_balancer"]);
    assert_eq!(of(ServiceDetails { is_served: false, ..echo() }), ["other_load_balancer"]);
    let refused = status::Service {
        reason: Some(RefusalReason::PoolsExhausted.into()),
        message: Some("no free address in pool lan".into()),
        ..service("default/echo", &[])
    };
    let full = Report { services: vec![refused], ..none };
    assert_eq!(reasons(&evidence(&full, &echo())), ["pools_exhausted"]);
}

#[test]
fn who_else_has_a_service_is_named() {
    let none = Report { vips: vec![], services: vec![], problems: vec![], ..healthy() };
    let said = "keeps 192.168.1.200, which somebody else (allocator) has given it";
    let left = status::Service {
        reason: Some(RefusalReason::AddressOfOther.into()),
        message: Some(said.into()),
        ..service("default/echo", &["192.168.1.200"])
    };
    let found = diagnose(&evidence(&Report { services: vec![left], ..none.clone() }, &echo()));
    let [cause] = &found.causes[..] else { panic!("{found:?}") };
    assert_eq!((cause.reason.as_str(), cause.evidence.as_str()), ("address_of_other", said));
    // It has Herald's address, and Cilium answers for it.
    let problem = Problem {
        level: Level::Warning,
        object: None,
        location: None,
        reason: Reason::OtherLoadBalancer,
        message: "Cilium runs here and answers for the addresses of Services".into(),
    };
    let services = vec![service("default/echo", &["192.168.1.240"])];
    let answered = Report { services, problems: vec![problem.into()], ..none };
    assert_eq!(reasons(&evidence(&answered, &echo())), ["other_load_balancer"]);
}

#[test]
fn missing_endpoints_are_told_apart() {
    let report = report(status::Vip { backends: vec![], ..held() });
    let of = |service: ServiceDetails| reasons(&evidence(&report, &service));
    assert_eq!(of(ServiceDetails { endpoints: vec![], ..echo() }), ["no_pod_selected"]);
    let nothing = ServiceDetails { endpoints: vec![], selector: [].into(), ..echo() };
    assert_eq!(of(nothing), ["no_selector"]);
    let named = vec![port("http")];
    assert_eq!(of(ServiceDetails { ports: named, ..echo() }), ["target_port_unknown"]);
    assert_eq!(of(echo()), ["no_backend"]);
}

/// Then no node holds the VIP either, which is no reason of its own.
#[test]
fn pods_that_are_not_ready_are_the_only_cause() {
    let ineligible = ["n1", "n2"].map(|node| Ineligible {
        node: node.into(),
        reason: desired::Ineligible::NoReadyEndpoint.into(),
    });
    let vip = status::Vip {
        holder: None,
        ineligible: ineligible.into(),
        backends: vec![backend(1, Some(Unused::NotReady))],
        ..held()
    };
    assert_eq!(reasons(&evidence(&report(vip), &echo())), ["not_ready"]);
}

#[test]
fn endpoints_that_do_not_answer_are_causes() {
    let report = report(held());
    let of = |result| {
        let tried = [("10.244.1.2:8080".parse().unwrap(), result)];
        reasons(&Evidence { tried: &tried, ..evidence(&report, &echo()) })
    };
    assert_eq!(of(Outcome::Refused), ["target_port_closed"]);
    assert_eq!(of(Outcome::Silent), ["pod_silent"]);
    assert_eq!(
        endpoints_to_try(&report, &echo(), 4),
        [("10.244.1.2:8080".parse().unwrap(), words(&port("8080")))]
    );
}

#[test]
fn endpoints_of_all_nodes_are_tried() {
    let on = |node: &str, number: u8| status::Backend {
        address: [10, 244, 1, number].into(),
        node: Some(node.into()),
        ..backend(1, None)
    };
    let backends = vec![on("n1", 1), on("n1", 2), on("n1", 3), on("n2", 4), on("n3", 5)];
    let endpoint =
        |number| EndpointDetails { address: [10, 244, 1, number].into(), ports: vec![80] };
    let service = ServiceDetails { endpoints: (1..=5).map(endpoint).collect(), ..echo() };
    let report = report(status::Vip { backends, ..held() });
    let tried = |most| endpoints_to_try(&report, &service, most);
    assert_eq!(tried(64).len(), 5);
    let few: Vec<_> = tried(3).iter().map(|it| it.0.ip().to_string()).collect();
    assert_eq!(few, ["10.244.1.1", "10.244.1.4", "10.244.1.5"]);
}

/// The report still names the last holder, and who was answered then.
#[test]
fn a_node_that_is_cut_off_does_not_say_who_answers() {
    let mut report = report(held());
    report.election.deadline_ms = None;
    let found = diagnose(&evidence(&report, &echo()));
    assert!(found.checked.iter().all(|it| !it.contains("holds")), "{found:?}");
    assert_eq!(reasons(&evidence(&report, &echo())), ["no_session"]);
    report.election.leader = None;
    assert_eq!(reasons(&evidence(&report, &echo())), ["no_leader"]);
}

#[test]
fn endpoints_that_turned_not_ready_together_are_a_cause() {
    let report = report(status::Vip { kept: vec!["default/echo".into()], ..held() });
    assert_eq!(reasons(&evidence(&report, &echo())), ["all_not_ready_together"]);
}

#[test]
fn who_may_ask_is_told() {
    let service = ServiceDetails { source_ranges: vec!["10.0.0.0/8".into()], ..echo() };
    let notes = diagnose(&evidence(&report(held()), &service)).notes;
    assert_eq!(notes, ["only clients in 10.0.0.0/8 are let through (loadBalancerSourceRanges)"]);
}

#[test]
fn the_line_for_an_advertisement_names_the_kind_of_the_pool() {
    let vip = |pool: &str| status::Vip {
        pool: pool.into(),
        holder: None,
        ineligible: vec![Ineligible {
            node: "n1".into(),
            reason: desired::Ineligible::NoAdvertisement.into(),
        }],
        ..held()
    };
    let line = |pool: &str| {
        let found = diagnose(&evidence(&report(vip(pool)), &echo()));
        found.causes[0].command.clone().unwrap()
    };
    assert!(line("lan").contains(r#""kind":"L2Advertisement""#), "{}", line("lan"));
    let ciliums = line("cilium.io/lan");
    assert!(ciliums.contains(r#""kind":"CiliumL2AnnouncementPolicy""#), "{ciliums}");
    assert!(ciliums.contains(r#""name":"lan""#), "{ciliums}");
}

#[test]
fn another_machine_may_answer_the_client() {
    let mut report = report(held());
    let client_sees = "02:00:00:00:01:03".parse().ok();
    let service = echo();
    let asked = Evidence { client_sees, ..evidence(&report, &service) };
    assert_eq!(reasons(&asked), ["client_has_old_mac"]);
    report.datapath[0].mode = status::Mode::Off.into();
    let ipvs = Evidence { kernel_answers_for_ipvs: true, ..evidence(&report, &service) };
    assert_eq!(reasons(&ipvs), ["strict_arp_missing"]);
    report.vips[0].unanswered_by = vec!["n3".into()];
    assert_eq!(reasons(&evidence(&report, &service)), ["not_answered"]);
}

#[test]
fn the_holder_says_what_its_data_plane_loses() {
    let ours = status::Vip { holder: Some("n1".into()), ..held() };
    let mut report = report(ours);
    let test = |by: &str, fault: PathFault| PathTest {
        by: by.into(),
        address: [192, 168, 1, 11].into(),
        is_done: true,
        fault: Some(fault.into()),
    };
    report.datapath[0].tests =
        vec![test("n2", PathFault::RepliesRefused), test("n3", PathFault::Silent)];
    let message = "cannot write the map SOURCES".to_owned();
    report.refusal = Some(Refusal { reason: KernelRefusal::TableFull.into(), message });
    assert_eq!(reasons(&evidence(&report, &echo())), ["table_full", "replies_refused"]);
}

#[test]
fn a_silent_node_says_so_first() {
    let report = lease();
    let vips = vec![status::Vip { holder: None, ..held() }];
    let found = reasons(&evidence(&Report { vips, ..report }, &echo()));
    assert_eq!(found, ["back_end_unchecked"]);
    let troubled = troubled();
    let moved = ServiceDetails { name: "default/moved".into(), ..echo() };
    let found = reasons(&evidence(&troubled, &moved));
    assert_eq!(
        found,
        ["bad_address", "pool_not_for_service", "no_session", "not_in_subnet", "not_ready"]
    );
}
