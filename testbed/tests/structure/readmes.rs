//! What the READMEs name exists: every link, every file, every command with its flags.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

use clap::{Args, CommandFactory, Parser};
use herald::cli::Cli;
use herald_testbed::{bench, cluster};

/// A piece of a README that is set as code.
#[derive(Debug, PartialEq)]
enum Code<'a> {
    /// A line of a block.
    Line(&'a str),
    /// Between backticks.
    Word(&'a str),
}

#[test]
fn every_readme_names_only_what_exists() {
    let repository = super::repository();
    let mut readmes = Vec::new();
    collect(&repository, &mut readmes);
    assert!(readmes.len() > 5, "found only {readmes:?}");
    let flags = known_flags();
    let mut wrong = Vec::new();
    for readme in readmes {
        let text = fs::read_to_string(&readme).unwrap();
        let found = links(&text)
            .into_iter()
            .filter(|link| !leads_somewhere(link, &readme))
            .map(str::to_owned)
            .chain(code(&text).into_iter().flat_map(|code| mistakes(&code, &readme, &flags)));
        let name = readme.strip_prefix(&repository).unwrap().display().to_string();
        wrong.extend(found.map(|it| format!("{name}: {it}")));
    }
    assert_eq!(wrong, Vec::<String>::new());
}

#[test]
fn what_does_not_exist_is_found() {
    let readme = super::repository().join("README.md");
    let text = "\
See [what](testbed/README.md#the-lab), [that](testbed/README.md#nowhere) and [this](gone.md).
Run `herald status` or `herald dance`, with `--lease-ttl` or `--lease-tll`; `src/lib.rs`, `src/x.rs`.

    herald drain n2 --help-me     # no such flag
    kubectl exec ds/herald -- herald move 192.0.2.1
    kubectl apply -k manifests/nothing
";
    let flags = known_flags();
    let links = links(text).into_iter().filter(|link| !leads_somewhere(link, &readme));
    assert_eq!(links.collect::<Vec<_>>(), ["testbed/README.md#nowhere", "gone.md"]);
    let code = code(text);
    let wrong: Vec<_> = code.iter().flat_map(|code| mistakes(code, &readme, &flags)).collect();
    assert_eq!(
        wrong,
        [
            "herald dance",
            "--lease-tll",
            "src/x.rs",
            "herald drain n2 --help-me",
            "herald move 192.0.2.1",
            "manifests/nothing",
        ]
    );
}

/// What a piece of code names and does not exist.
fn mistakes(code: &Code<'_>, readme: &Path, flags: &BTreeSet<String>) -> Vec<String> {
    let (Code::Line(text) | Code::Word(text)) = code;
    let text = text.split(" #").next().unwrap().trim();
    let words: Vec<_> = text.split_whitespace().collect();
    let mut wrong: Vec<_> = words
        .iter()
        .map(|word| word.trim_matches(|c: char| "\"'(),;:".contains(c)))
        .filter(|word| word.contains('/') && !is_there(word, readme))
        .map(str::to_owned)
        .collect();
    // Where a command of ours begins: `kubectl exec .. -- herald ..` has one too.
    let ours = words
        .iter()
        .position(|word| *word == "herald")
        .filter(|at| *at == 0 || words[at - 1] == "--");
    if let Some(at) = ours {
        let is_right = match (code, words.get(at + 1)) {
            (Code::Line(_), _) => Cli::try_parse_from(&words[at..]).is_ok(),
            (Code::Word(_), Some(name)) => Cli::command().find_subcommand(name).is_some(),
            (Code::Word(_), None) => true,
        };
        if !is_right {
            wrong.push(words[at..].join(" "));
        }
    } else if words
        .first()
        .is_some_and(|word| word.starts_with("--") || word.starts_with("testbed/"))
    {
        let named = words.iter().map(|word| word.split('=').next().unwrap());
        let unknown = named.filter(|word| word.starts_with("--") && !flags.contains(*word));
        wrong.extend(unknown.map(str::to_owned));
    }
    wrong
}

/// Whether a path names a file of the repository; or is none, since nothing has its first name.
fn is_there(path: &str, readme: &Path) -> bool {
    let places = [super::repository(), readme.parent().unwrap().to_owned()];
    let first = path.split('/').next().unwrap();
    let is_ours =
        !["", "target"].contains(&first) && places.iter().any(|it| it.join(first).exists());
    !is_ours || places.iter().any(|it| it.join(path).exists())
}

/// Whether a link leads to a file, and to a heading of it if it names one.
fn leads_somewhere(link: &str, readme: &Path) -> bool {
    let (path, heading) = link.split_once('#').unwrap_or((link, ""));
    let file = match path {
        "" => readme.to_owned(),
        path => readme.parent().unwrap().join(path),
    };
    let is_heading = |line: &str| line.starts_with('#') && anchor(line) == heading;
    match heading {
        "" => file.exists(),
        _ => fs::read_to_string(file).is_ok_and(|text| text.lines().any(is_heading)),
    }
}

/// What a heading is called in links: its letters, digits and hyphens, with hyphens for blanks.
fn anchor(heading: &str) -> String {
    let text = heading.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
    text.chars().filter(|c| c.is_alphanumeric() || *c == '-').collect()
}

/// The targets of `[..](target)`.
fn links(text: &str) -> Vec<&str> {
    let after = text.split("](").skip(1);
    after.filter_map(|rest| rest.split(')').next()).collect()
}

fn code(text: &str) -> Vec<Code<'_>> {
    let mut code = Vec::new();
    let mut is_fenced = false;
    for line in text.lines() {
        if line.starts_with("```") {
            is_fenced = !is_fenced;
        } else if is_fenced || line.starts_with("    ") {
            code.push(Code::Line(line));
        } else {
            code.extend(line.split('`').skip(1).step_by(2).map(Code::Word));
        }
    }
    code
}

/// The flags of all our commands: of `herald`, and of the testbed's, which are scripts in part.
fn known_flags() -> BTreeSet<String> {
    let mut flags = BTreeSet::new();
    let lab = bench::BenchArgs::augment_args(clap::Command::new("bench"));
    let cluster = cluster::ClusterArgs::augment_args(clap::Command::new("cluster"));
    for command in [Cli::command(), lab, cluster] {
        add_flags(&command, &mut flags);
    }
    for script in fs::read_dir(super::repository().join("testbed")).unwrap() {
        let text = fs::read_to_string(script.unwrap().path()).unwrap_or_default();
        let words = text.split(|c: char| !c.is_ascii_alphanumeric() && c != '-');
        flags.extend(words.filter(|word| word.starts_with("--")).map(str::to_owned));
    }
    flags
}

fn add_flags(command: &clap::Command, flags: &mut BTreeSet<String>) {
    for argument in command.get_arguments() {
        let names = argument.get_long_and_visible_aliases().unwrap_or_default();
        flags.extend(names.iter().map(|name| format!("--{name}")));
    }
    command.get_subcommands().for_each(|command| add_flags(command, flags));
}

fn collect(directory: &Path, readmes: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(directory).unwrap().map(Result::unwrap) {
        let name = entry.file_name();
        let name = name.to_string_lossy();
        if name.ends_with(".md") {
            readmes.push(entry.path());
        } else if !name.starts_with('.') && name != "target" && entry.file_type().unwrap().is_dir()
        {
            collect(&entry.path(), readmes);
        }
    }
}
