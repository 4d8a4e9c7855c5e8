//! The layers of the dashboard: a module imports no higher layer, and is in no cycle of its own.

use std::collections::{BTreeMap, BTreeSet};

use super::{code_of, segments};
use crate::files::{Tree, fail_if_any};

const SOURCE: &str = "dashboard/src/";
/// Lowest first.
const LAYERS: &[&str] = &[
    "base",
    "term",
    "peers",
    "watchers",
    "operations",
    "api",
    "daemon",
];
/// The files above all layers.
const ROOTS: &[&str] = &["lib.rs", "main.rs"];

/// The modules of its own layer that each module imports.
type Imports = BTreeMap<String, BTreeSet<String>>;

/// Returns the violations in the `files` below [`SOURCE`], each with its path and its text.
fn violations(files: &[(&str, &str)]) -> Vec<String> {
    let (mut found, mut imports) = (Vec::new(), Imports::new());
    for (path, text) in files.iter().filter(|(path, _)| !ROOTS.contains(path)) {
        let names = Vec::from_iter(path.trim_end_matches(".rs").split('/'));
        let (layer, code) = (names[0], code_of(text));
        let Some(rank) = LAYERS.iter().position(|name| *name == layer) else {
            found.push(format!("{path} is in no layer"));
            continue;
        };
        let root = ["crate::".to_owned(), "super::".repeat(names.len())];
        let used = root.iter().flat_map(|prefix| segments(&code, prefix));
        // A public path is no layer, so it cannot hide an import.
        let upward = used.filter(|name| !LAYERS[..=rank].contains(name));
        found.extend(upward.map(|name| format!("{path} must not use {name}")));
        if let Some(module) = names.get(1) {
            let own = [format!("{layer}::"), "super::".repeat(names.len() - 1)];
            let siblings = own.iter().flat_map(|prefix| segments(&code, prefix));
            let others = siblings.filter(|name| name != module);
            let entry = imports.entry(format!("{layer}::{module}")).or_default();
            entry.extend(others.map(|name| format!("{layer}::{name}")));
        }
    }
    let cyclic = imports
        .keys()
        .filter(|module| is_in_cycle(&imports, module));
    found.extend(cyclic.map(|module| format!("{module} is in a cycle")));
    found
}

fn is_in_cycle(imports: &Imports, module: &str) -> bool {
    let (mut reached, mut open) = (BTreeSet::new(), vec![module]);
    while let Some(next) = open.pop() {
        let used = imports.get(next).into_iter().flatten().map(String::as_str);
        open.extend(used.filter(|name| reached.insert(*name)));
    }
    reached.contains(module)
}

#[test]
fn imports_in_the_dashboard_run_one_way() {
    let tree = Tree::read();
    let files = tree.with_extension(&["rs"]);
    let files = files.filter_map(|file| Some((file.path.strip_prefix(SOURCE)?, &*file.text)));
    let files = Vec::from_iter(files);
    assert!(files.len() > LAYERS.len(), "{SOURCE} has moved");
    let title = "imports against the layers of dashboard/src/lib.rs";
    fail_if_any(title, violations(&files).into_iter());
}

#[test]
fn upward_imports_public_paths_and_cycles_are_found() {
    for file in [
        ("term/polls.rs", "use crate::watchers::pollers;"),
        ("term/polls.rs", "use super::super::{base, api};"),
        ("term/polls.rs", "use crate::pollers;"),
        ("other.rs", ""),
    ] {
        assert_eq!(violations(&[file]).len(), 1, "{file:?}");
    }
    let cycle = [
        ("peers/a.rs", "use crate::peers::{b, d};"),
        ("peers/b/part.rs", "use super::super::c::Item;"),
        ("peers/c.rs", "fn f() { super::a::g() }"),
    ];
    assert_eq!(violations(&cycle).len(), 3);
    assert!(violations(&cycle[..2]).is_empty());
}
