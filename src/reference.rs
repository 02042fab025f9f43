//! The test that writes `reference.md`.

use std::collections::{BTreeMap, BTreeSet};

use clap::{Arg, CommandFactory};

use crate::cli::Cli;
use crate::golden::assert_golden_section;
use crate::metrics::metric::Kind;
use crate::metrics::samples;
use crate::source::annotations;
use crate::status::fixture;

#[test]
fn golden_reference_has_all_annotations_commands_and_metrics() {
    let text = [annotations(), commands(), metrics()].concat();
    assert_golden_section("reference.md", "reference", &text);
}

fn annotations() -> String {
    let row = |(kind, names, meaning): &annotations::Annotation| {
        format!("| {} | `{}` | {meaning} |\n", kind.name(), names.join("`, `"))
    };
    let rows: String = annotations::ALL.iter().map(row).collect();
    format!(
        "\n## Annotations\n\nOf two names in a row the first counts, and the second is its older form. Requested \
         addresses add up, in the\norder of the rows.\n\n| On | Name | Meaning |\n|---|---|---|\n{rows}"
    )
}

fn commands() -> String {
    let mut text = "\n## Commands\n\nUnless a command says more, its exit code is 0 when it is done, 1 when it \
                    fails, and 2 when it is typed wrongly.\n"
        .to_owned();
    for command in Cli::command().get_subcommands() {
        let about = command.get_long_about().or(command.get_about()).unwrap();
        text += &format!("\n### herald {}\n\n{about}\n", command.get_name());
        let after = command.get_after_help().map(ToString::to_string).unwrap_or_default();
        text.extend(after.find("Exit ").map(|at| format!("\n{}\n", &after[at..])));
        let rows: String =
            command.get_arguments().filter(|it| !it.is_hide_set()).map(flag).collect();
        if !rows.is_empty() {
            text += &format!("\n| Argument | Default | Meaning |\n|---|---|---|\n{rows}");
        }
    }
    text
}

fn flag(flag: &Arg) -> String {
    let name =
        flag.get_long().map_or(flag.get_id().as_str().to_uppercase(), |it| format!("--{it}"));
    let defaults: Vec<_> =
        flag.get_default_values().iter().map(|it| it.to_string_lossy()).collect();
    let help = flag.get_long_help().or(flag.get_help()).unwrap().to_string();
    let mut help = format!("{}.", help.trim_end_matches('.'));
    for value in flag.get_possible_values() {
        help.extend(value.get_help().map(|words| format!(" `{}`: {words}.", value.get_name())));
    }
    help.extend(flag.get_env().map(|name| format!(" Or `{}` in the environment.", name.display())));
    let help = help.split_whitespace().collect::<Vec<_>>().join(" ").replace('|', "\\|");
    format!("| `{name}` | {} | {help} |\n", defaults.join(", "))
}

fn metrics() -> String {
    let mut all = BTreeMap::new();
    for metric in fixture::all().iter().flat_map(|(_, report)| samples::of(report)) {
        let total = if metric.kind == Kind::Counter { "_total" } else { "" };
        let (_, labels) =
            all.entry(format!("{}{total}", metric.name)).or_insert((metric.help, BTreeSet::new()));
        labels.extend(metric.samples.iter().flat_map(|it| &it.labels).map(|(name, _)| *name));
    }
    let row = |(name, (help, labels))| {
        format!("| `{name}` | {} | {help} |\n", Vec::<&str>::from_iter(labels).join(", "))
    };
    let rows: String = all.into_iter().map(row).collect();
    format!("\n## Metrics\n\n| Name | Labels | Meaning |\n|---|---|---|\n{rows}\n")
}
