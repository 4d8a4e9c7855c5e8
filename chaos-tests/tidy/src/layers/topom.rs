//! The subjects of the pure dashboard: each imports only those before it.

use super::{code_of, segments};
use crate::files::{Tree, fail_if_any};

const SOURCE: &str = "dashboard/topom/src/";
/// Lowest first, as `lib.rs` lists them.
const SUBJECTS: &str =
    "records judge servers edit sentinels proxies slots groups placement leader dashboard recover";
/// The exports of `records`, which all subjects may use.
const RECORDS: [&str; 5] = ["Change", "Cluster", "Edit", "Records", "Refusal"];

/// Returns what the file at `path` below [`SOURCE`] uses but must not.
fn violations(path: &str, text: &str) -> Vec<String> {
    let subject = path.split(['/', '.']).next().unwrap();
    let subjects = Vec::from_iter(SUBJECTS.split(' '));
    let Some(rank) = subjects.iter().position(|name| *name == subject) else {
        return vec![format!("{subject} is no subject")];
    };
    let code = code_of(text);
    let depth = path.trim_end_matches("/mod.rs").split('/').count();
    let root = ["crate::".to_owned(), "super::".repeat(depth)];
    let used = root.iter().flat_map(|prefix| segments(&code, prefix));
    let upward = used.filter(|name| !subjects[..=rank].contains(name) && !RECORDS.contains(name));
    upward.map(|name| format!("must not use {name}")).collect()
}

#[test]
fn imports_in_the_pure_dashboard_run_one_way() {
    let tree = Tree::read();
    let (mut found, mut checked) = (Vec::new(), 0);
    for file in tree.with_extension(&["rs"]) {
        let path = file.path.strip_prefix(SOURCE);
        if let Some(path) = path.filter(|path| *path != "lib.rs" && !path.contains("/tests")) {
            checked += 1;
            let all = violations(path, &file.text).into_iter();
            found.extend(all.map(|what| format!("{}: {what}", file.path)));
        }
    }
    assert!(checked > 0, "{SOURCE} has moved");
    let title = "imports against the order in dashboard/topom/src/lib.rs";
    fail_if_any(title, found.into_iter());
}

#[test]
fn upward_imports_and_loose_modules_are_found() {
    for (path, text) in [
        ("records/refusal.rs", "use crate::slots::pins;"),
        ("edit/mod.rs", "use super::groups::sync;"),
        ("slots/pins.rs", "use crate::{Cluster, Dashboard};"),
        ("pulse.rs", ""),
    ] {
        assert_eq!(violations(path, text).len(), 1, "{path}: {text}");
    }
    assert!(violations("slots/pins.rs", "use crate::{Edit, edit::group_id};").is_empty());
}
