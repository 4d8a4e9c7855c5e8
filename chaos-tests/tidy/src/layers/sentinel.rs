//! The floors of the pure sentinel: a module imports only those before it.

use super::{code_of, segments};
use crate::files::{Tree, fail_if_any};

const SOURCE: &str = "sentinel/proto/src/";
/// Lowest first, as `lib.rs` describes them.
const FLOORS: [&str; 6] = [
    "ids epochs timing hello hosts recorded settings info input scripts event persist fence effect \
     view unfit schedule",
    "rules",
    "link stall disk holders history core master",
    "detection membership election safety failover reports",
    "machine refresh",
    "views",
];

/// Returns what the file at `path` below [`SOURCE`] uses but must not.
fn violations(path: &str, text: &str) -> Vec<String> {
    let module = path.split(['/', '.']).next().unwrap();
    let modules = Vec::from_iter(FLOORS.iter().flat_map(|floor| floor.split(' ')));
    let Some(rank) = modules.iter().position(|name| *name == module) else {
        return vec![format!("{module} is on no floor")];
    };
    let code = code_of(text);
    let root = [
        "crate::".to_owned(),
        "super::".repeat(path.split('/').count()),
    ];
    // A public path such as `crate::Machine` is no module, so it cannot hide an import.
    let used = root.iter().flat_map(|prefix| segments(&code, prefix));
    let upward = used.filter(|name| !modules[..=rank].contains(name));
    let mut found = Vec::from_iter(upward.map(|name| format!("must not use {name}")));
    // A part that had methods of the whole master could reach all other parts without an import.
    if path.starts_with("master/") && code.contains("impl Master {") {
        found.push("is a part, so it must not extend Master".to_owned());
    }
    found
}

#[test]
fn imports_in_the_sentinel_run_one_way() {
    let tree = Tree::read();
    let (mut found, mut checked) = (Vec::new(), 0);
    for file in tree.with_extension(&["rs"]) {
        let path = file.path.strip_prefix(SOURCE);
        if let Some(path) = path.filter(|path| *path != "lib.rs" && !path.ends_with("/tests.rs")) {
            checked += 1;
            let all = violations(path, &file.text).into_iter();
            found.extend(all.map(|what| format!("{}: {what}", file.path)));
        }
    }
    assert!(checked > FLOORS.len(), "{SOURCE} has moved");
    let title = "imports against the floors of sentinel/proto/src/lib.rs";
    fail_if_any(title, found.into_iter());
}

#[test]
fn upward_imports_public_paths_and_misplaced_methods_are_found() {
    for (path, text) in [
        ("info.rs", "use crate::rules::sets::Report;"),
        ("core.rs", "use super::master::Master;"),
        (
            "safety/loss.rs",
            "use crate::{core::Core, failover::steps};",
        ),
        ("safety/loss.rs", "use crate::Machine;"),
        ("master/lag.rs", "impl Master {}"),
        ("other.rs", ""),
    ] {
        assert_eq!(violations(path, text).len(), 1, "{path}: {text}");
    }
    let allowed = "//! [`crate::machine`]\nuse super::in_sync;\nuse crate::master::Master;";
    assert!(violations("safety/loss.rs", allowed).is_empty());
}
