//! `herald check` as its users meet it: whole manifests in, what is printed out.

use std::io::Write;
use std::process::{Command, ExitCode, Stdio};

use clap::Parser;
use herald::cli::check::{CheckArgs, run};

#[derive(Parser)]
struct Cli {
    #[command(flatten)]
    args: CheckArgs,
}

fn table(paths: &[&str]) -> (String, bool) {
    let args = ["check"].iter().chain(paths);
    let args = Cli::parse_from(args).args;
    let mut out = Vec::new();
    let success = run(&args, &mut out) == ExitCode::SUCCESS;
    (String::from_utf8_lossy(&out).into_owned(), success)
}

/// To accept a new output on purpose, write it to the file that is compared with.
#[test]
fn says_what_is_wrong_with_broken_manifests() {
    let (printed, success) = table(&["src/source/testdata/broken"]);
    assert!(!success);
    let expected = include_str!("../../../src/source/testdata/broken.expected");
    assert_eq!(printed, expected);
}

#[test]
fn accepts_the_manifests_that_people_have() {
    let (printed, success) = table(&["src/source/testdata/reference/metallb-kind.yaml"]);
    assert_eq!(printed, "1 file, 2 objects: 0 errors, 0 warnings\n");
    assert!(success);
    let (printed, success) = table(&["src/source/testdata/reference/cilium-homelab.yaml"]);
    assert_eq!(printed, "1 file, 2 objects: 0 errors, 0 warnings\n");
    assert!(success);
}

#[test]
fn serves_from_the_pools_of_cilium() {
    let (printed, success) = table(&[
        "src/source/testdata/reference/cilium-homelab.yaml",
        "src/source/testdata/reference/grafana-service.yaml",
    ]);
    let expected = "\
SERVICE          POOL               ADDRESSES
default/grafana  cilium.io/ip-pool  192.168.68.150

2 files, 3 objects: 0 errors, 0 warnings
";
    assert_eq!(printed, expected);
    assert!(success);
}

#[test]
fn shows_which_addresses_services_would_get() {
    let (printed, success) = table(&[
        "src/source/testdata/reference/metallb-homelab.yaml",
        "src/source/testdata/reference/grafana-service.yaml",
        "src/source/testdata/reference/k3s-service.yaml",
    ]);
    let expected = "\
SERVICE          POOL        ADDRESSES
default/grafana  first-pool  192.168.1.240
default/nginx    -           none: asks for 192.168.1.100, which is in no pool

3 files, 3 objects: 0 errors, 0 warnings
";
    assert_eq!(printed, expected);
    assert!(success);
}

#[test]
fn prints_json_for_programs() {
    let args = Cli::parse_from(["check", "--output=json", "src/source/testdata/broken"]).args;
    let mut out = Vec::new();
    run(&args, &mut out);
    let value: serde_json::Value = serde_json::from_slice(&out).unwrap();
    let reasons: Vec<_> =
        value["problems"].as_array().unwrap().iter().map(|problem| &problem["reason"]).collect();
    assert!(reasons.contains(&&serde_json::json!("range_reversed")), "{reasons:?}");
}

#[test]
fn tells_a_wrong_command_from_wrong_manifests() {
    let args = Cli::parse_from(["check", "no/such/file.yaml"]).args;
    assert_eq!(run(&args, &mut Vec::new()), ExitCode::from(2));
    assert!(Cli::try_parse_from(["check"]).is_err());
    let delete = ["check", "--delete", "IPAddressPool/first"];
    assert!(Cli::try_parse_from(delete).is_err(), "deleted from where?");
    assert!(Cli::try_parse_from(delete.into_iter().chain(["--against-cluster"])).is_ok());
}

/// What the program prints of its standard input, and whether it finds no error.
#[expect(clippy::unwrap_used, reason = "a part of tests")]
fn piped(name: &str, bytes: &[u8]) -> (String, bool) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_herald"));
    let mut child =
        command.args(["check", name]).stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
    child.stdin.take().unwrap().write_all(bytes).unwrap();
    let output = child.wait_with_output().unwrap();
    (String::from_utf8(output.stdout).unwrap(), output.status.success())
}

const WEB: &str = "\
apiVersion: metallb.io/v1beta1
kind: IPAddressPool
metadata: {name: lan}
spec: {addresses: [192.168.1.200-192.168.1.209]}
---
apiVersion: v1
kind: Service
metadata: {name: web, annotations: {metallb.io/address-pool: lan}}
spec: {type: LoadBalancer, ports: [{port: 80, targetPort: 8080}]}
";

#[test]
fn reads_a_pipe_and_what_windows_writes() {
    let windows = format!("\u{feff}{}", WEB.replace('\n', "\r\n"));
    let wide: Vec<u8> = windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for (name, bytes) in [("-", WEB.as_bytes()), ("/dev/stdin", windows.as_bytes()), ("-", &wide)] {
        let (printed, success) = piped(name, bytes);
        assert!(success && printed.contains("default/web  lan   192.168.1.200"), "{printed}");
    }
}

#[test]
fn names_what_people_mistype() {
    for (right, typed, words, is_accepted) in [
        ("address-pool:", "address-pools:", "expected metallb.io/address-pool\n", true),
        ("-192.168.1.209", "/28", "stands for 192.168.1.192 to 192.168.1.207", true),
        ("200-192", "200\u{2013}192", "U+2013", false),
        ("LoadBalancer", "Loadbalancer", "expected LoadBalancer", false),
        ("8080", "\"8080\"", "expected 8080 without", false),
    ] {
        let (printed, success) = piped("-", WEB.replace(right, typed).as_bytes());
        assert!(printed.contains(words) && success == is_accepted, "{typed}: {printed}");
    }
}

#[test]
fn translates_the_old_configuration_of_metallb() {
    let old = "{apiVersion: v1, kind: ConfigMap, metadata: {name: config}, data: {config: \
               'address-pools: [{name: lan, protocol: layer2, addresses: [10.0.0.8/29]}]'}}";
    let (printed, _) = piped("-", old.as_bytes());
    let (_, pools) = printed.lines().next().unwrap().split_once("`: ").unwrap();
    let service = WEB.split_once("---").unwrap().1;
    let (printed, _) = piped("-", format!("{pools}\n---{service}").as_bytes());
    assert!(
        printed.ends_with("10.0.0.8\n\n1 file, 3 objects: 0 errors, 0 warnings\n"),
        "{printed}"
    );
}
