//! No files of a crate import each other in a circle. Each can then be read after the ones that it
//! needs, and moved without the rest.
//!
//! A file imports another if it uses a name that the other defines. Re-exports are followed to
//! where the name is defined, so a parent may declare its children and re-export their names. But
//! while a parent uses what its child defines, the child must not use what the parent defines.
//! Code that is only for tests does not count.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use std::fs;
use std::path::{Path, PathBuf};

use super::modules::{self, Module};

/// File to the files that it imports, with the names that it takes from them.
type Imports = BTreeMap<PathBuf, BTreeMap<PathBuf, BTreeSet<String>>>;

/// A path that is not resolved after so many steps is of another crate, like `use anyhow::anyhow`,
/// which seems to name itself.
const MOST_STEPS: usize = 12;

#[test]
fn no_files_import_each_other_in_a_circle() {
    let repository = super::repository();
    let mut found = String::new();
    for target in modules::targets(&repository).iter().filter(|target| !target.is_test) {
        let circles = circles(&imports(&modules::read(&target.root)));
        if !circles.is_empty() {
            let root = target.root.strip_prefix(&repository).unwrap().display();
            writeln!(found, "\n{} ({root}):\n{}", target.package, describe(&circles, &repository))
                .unwrap();
        }
    }
    assert!(found.is_empty(), "move what both need to a file that imports neither:\n{found}");
}

#[test]
fn modules_import_only_from_those_that_the_library_names_before_them() {
    let source = super::repository().join("src");
    let text = fs::read_to_string(source.join("lib.rs")).unwrap();
    let order: Vec<_> = text.split("[`").skip(1).filter_map(|it| it.split('`').next()).collect();
    let place = |file: &Path| {
        let first = file.strip_prefix(&source).unwrap().iter().next().unwrap().to_string_lossy();
        let place = order.iter().position(|name| *name == first.trim_end_matches(".rs"));
        place.unwrap_or_else(|| panic!("src/lib.rs does not name {first}"))
    };
    let mut upwards = imports(&modules::read(&source.join("lib.rs")));
    for (file, imported) in &mut upwards {
        imported.retain(|from, _| place(from) > place(file));
    }
    assert_eq!(describe(&[upwards], &source), "");
}

#[test]
fn a_circle_is_found_and_a_parent_that_only_reexports_is_none() {
    let files = [
        ("lib.rs", "pub mod low;\nmod high;\npub use high::High;\nmod shapes;\nmod reader;\n"),
        ("low.rs", "//! No `crate::High` here.\npub struct Low;\n#[cfg(test)]\nmod tests;\n"),
        ("low/tests.rs", "use crate::High;\n"),
        ("high.rs", "use crate::low::Low;\npub struct High(Low);\n"),
        ("shapes.rs", "mod round;\npub use round::Round;\npub enum Shape { Round(Round) }\n"),
        (
            "shapes/round.rs",
            "pub struct Round;\nimpl Round { fn all() { vec![super::Shape::A]; } }",
        ),
        ("reader.rs", "pub(crate) mod file;\npub struct Reader;\nfn open() { file::open() }\n"),
        (
            "reader/file.rs",
            "use crate::{low::{self, Low}, reader::*};\npub fn open(_: Reader) {}\n",
        ),
    ];
    let directory = std::env::temp_dir().join(format!("herald-circles-{}", std::process::id()));
    for (name, text) in files {
        let file = directory.join(name);
        fs::create_dir_all(file.parent().unwrap()).unwrap();
        fs::write(file, text).unwrap();
    }
    let circles = circles(&imports(&modules::read(&directory.join("lib.rs"))));
    let described = describe(&circles, &directory);
    fs::remove_dir_all(&directory).unwrap();
    assert_eq!(
        described,
        "  reader/file.rs <- reader.rs: Reader
  reader.rs <- reader/file.rs: open

  shapes/round.rs <- shapes.rs: Shape
  shapes.rs <- shapes/round.rs: Round
"
    );
}

/// Who imports whom among files, without what is only for tests.
fn imports(modules: &[Module]) -> Imports {
    let mut imports = Imports::new();
    for (index, module) in modules.iter().enumerate().filter(|(_, it)| !it.only_for_tests) {
        // What a module re-exports it does not need itself.
        let private = module.contents.imports.iter().filter(|import| !import.is_public);
        let paths = private.map(|import| &import.path).chain(&module.contents.mentions);
        for path in paths {
            for (definer, name) in definers(modules, index, path, MOST_STEPS) {
                let definer = &modules[definer].file;
                if *definer != module.file {
                    let names = imports.entry(module.file.clone()).or_default();
                    names.entry(definer.clone()).or_default().insert(name);
                }
            }
        }
    }
    imports
}

/// The modules that define what a path names in a module, with its name there. There can be
/// several: a function and a type may have the same name.
fn definers(modules: &[Module], at: usize, path: &[String], steps: usize) -> Vec<(usize, String)> {
    let module = &modules[at];
    let (Some((name, rest)), Some(steps)) = (path.split_first(), steps.checked_sub(1)) else {
        return Vec::new();
    };
    match name.as_str() {
        "crate" => return definers(modules, 0, rest, steps),
        "self" => return definers(modules, at, rest, steps),
        "super" => return definers(modules, module.parent, rest, steps),
        _ => {}
    }
    let mut found = Vec::new();
    if module.contents.definitions.contains(name) {
        found.push((at, name.clone()));
    }
    for (_, child) in module.children.iter().filter(|(child, _)| child == name) {
        found.extend(definers(modules, *child, rest, steps));
    }
    let follow =
        |import: &[String], rest: &[String]| definers(modules, at, &[import, rest].concat(), steps);
    for import in &module.contents.imports {
        if import.name.as_ref() == Some(name) {
            found.extend(follow(&import.path, rest));
        }
    }
    if found.is_empty() {
        let globs = module.contents.imports.iter().filter(|import| import.name.is_none());
        found.extend(globs.flat_map(|import| follow(&import.path, path)));
    }
    found
}

/// Each group of files that all import each other, directly or by way of others in it.
fn circles(imports: &Imports) -> Vec<Imports> {
    let reached: BTreeMap<_, _> = imports.keys().map(|file| (file, reach(imports, file))).collect();
    let mut circles: BTreeMap<BTreeSet<&PathBuf>, Imports> = BTreeMap::new();
    for (file, below) in &reached {
        let is_back = |other: &&&PathBuf| reached.get(**other).is_some_and(|it| it.contains(*file));
        let group: BTreeSet<_> = below.iter().filter(is_back).copied().collect();
        if !group.is_empty() {
            let mut inside = imports[*file].clone();
            inside.retain(|imported, _| group.contains(imported));
            circles.entry(group).or_default().insert((*file).clone(), inside);
        }
    }
    circles.into_values().collect()
}

/// All files that a file imports, directly or by way of others.
fn reach<'a>(imports: &'a Imports, file: &Path) -> BTreeSet<&'a PathBuf> {
    let mut reached = BTreeSet::new();
    let mut waiting = vec![file];
    while let Some(file) = waiting.pop() {
        for imported in imports.get(file).into_iter().flat_map(BTreeMap::keys) {
            if reached.insert(imported) {
                waiting.push(imported);
            }
        }
    }
    reached
}

/// One line for each pair of files in a circle: who takes which names from whom.
fn describe(circles: &[Imports], directory: &Path) -> String {
    let relative = |file: &PathBuf| file.strip_prefix(directory).unwrap().display().to_string();
    let mut groups = Vec::new();
    for circle in circles {
        let mut lines = String::new();
        for (file, imported) in circle {
            for (from, names) in imported {
                let names: Vec<_> = names.iter().map(String::as_str).collect();
                let (file, from) = (relative(file), relative(from));
                writeln!(lines, "  {file} <- {from}: {}", names.join(", ")).unwrap();
            }
        }
        groups.push(lines);
    }
    groups.join("\n")
}
