//! The alerts and the dashboard of the Helm chart name metrics and labels that exist.

use std::collections::{BTreeMap, BTreeSet};

use regex::Regex;

use crate::source::yaml;

const ALERTS: &str = include_str!("../../manifests/chart/alerts.yaml");
const DASHBOARD: &str = include_str!("../../manifests/chart/dashboard.json");

/// What a speaker exports in four situations.
const EXPORTED: [&str; 4] = [
    include_str!("testdata/founding.txt"),
    include_str!("testdata/healthy.txt"),
    include_str!("testdata/lease.txt"),
    include_str!("testdata/troubled.txt"),
];

/// The words of PromQL that they use, and the label that Prometheus adds.
const LANGUAGE: [&str; 12] =
    ["max", "min", "sum", "count", "rate", "vector", "by", "and", "or", "unless", "on", "instance"];

/// The labels of each metric.
fn metrics() -> BTreeMap<&'static str, BTreeSet<&'static str>> {
    let label = Regex::new(r#"(\w+)=""#).unwrap();
    let mut metrics = BTreeMap::<_, BTreeSet<_>>::new();
    for line in EXPORTED.iter().flat_map(|text| text.lines()).filter(|it| !it.starts_with('#')) {
        let name = line.split(['{', ' ']).next().unwrap();
        let labels = label.captures_iter(line).map(|it| it.get(1).unwrap().as_str());
        metrics.entry(name).or_default().extend(labels);
    }
    metrics
}

/// The words of an expression that mean nothing.
fn unknown<'a>(expression: &'a str, metrics: &BTreeMap<&str, BTreeSet<&str>>) -> BTreeSet<&'a str> {
    let word = Regex::new(r#""[^"]*"|[a-z_][a-z0-9_]*"#).unwrap();
    let words = word.find_iter(expression).map(|it| it.as_str());
    let words: BTreeSet<_> = words.filter(|word| !word.starts_with('"')).collect();
    let labels: BTreeSet<_> =
        words.iter().filter_map(|word| metrics.get(word)).flatten().copied().collect();
    let is_known = |word: &&str| {
        metrics.contains_key(word) || labels.contains(word) || LANGUAGE.contains(word)
    };
    words.into_iter().filter(|word| !is_known(word)).collect()
}

#[test]
fn alerts_and_the_dashboard_ask_for_metrics_and_labels_that_exist() {
    let metrics = metrics();
    let alerts = yaml::documents(ALERTS.as_bytes()).unwrap()[0].to_json();
    let rules = alerts["groups"][0]["rules"].as_array().unwrap();
    assert!(rules.len() > 5, "{alerts}");
    for rule in rules {
        let expression = rule["expr"].as_str().unwrap();
        assert_eq!(unknown(expression, &metrics), BTreeSet::new(), "{expression}");
        assert!(rule["annotations"]["summary"].is_string(), "{rule}");
    }
    let dashboard: serde_json::Value = serde_json::from_str(DASHBOARD).unwrap();
    let panels = dashboard["panels"].as_array().unwrap();
    assert!(panels.len() > 10, "{dashboard}");
    for panel in panels {
        for target in panel["targets"].as_array().unwrap() {
            // Grafana puts a time there.
            let expression = target["expr"].as_str().unwrap().replace("[$__rate_interval]", "");
            assert_eq!(unknown(&expression, &metrics), BTreeSet::new(), "{expression}");
        }
    }
    let wrong = r#"max by (vipp) (herald_vip_holder{node="x"}) and herald_vips > 0"#;
    assert_eq!(unknown(wrong, &metrics), ["herald_vips", "vipp"].into());
}
