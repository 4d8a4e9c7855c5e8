//! The layers of the proxy's data path: a module imports only its own layer and those below.

mod dashboard;
mod sentinel;
mod topom;

use super::files::{Tree, fail_if_any};

const DATA: &str = "proxy/src/data/";
/// Lowest first.
const LAYERS: &[&str] = &[
    "net", "stats", "reply", "shared", "session", "request", "backend", "routing", "jobs",
    "pubsub", "commands", "client", "worker",
];
/// The modules outside the data path that it may use.
const BELOW: &[&str] = &["route", "settings"];
/// Commands decide without I/O, so they may not use these lower layers either.
const NOT_FOR_COMMANDS: &[&str] = &["net", "session", "request", "backend"];

/// Returns the first segment of each path that follows `prefix`, also inside braces.
fn segments<'a>(code: &'a str, prefix: &str) -> Vec<&'a str> {
    let word = |text: &'a str| {
        let text = text.trim_start();
        let end = text.find(|c: char| !c.is_alphanumeric() && c != '_');
        &text[..end.unwrap_or(text.len())]
    };
    let mut found = Vec::new();
    for rest in code.split(prefix).skip(1) {
        if !rest.starts_with('{') {
            found.push(word(rest));
            continue;
        }
        let mut depth = 0;
        for (at, c) in rest.char_indices() {
            depth += i32::from(c == '{') - i32::from(c == '}');
            match (depth, c) {
                (0, _) => break,
                (1, '{' | ',') => found.push(word(&rest[at + 1..])),
                _ => {}
            }
        }
    }
    found.retain(|word| !word.is_empty());
    found
}

/// Returns a file without its comments and its unit tests.
fn code_of(text: &str) -> String {
    let code = text.split("#[cfg(test)]\nmod tests {").next().unwrap();
    let lines = code.lines().filter(|it| !it.trim_start().starts_with("//"));
    lines.collect::<Vec<_>>().join("\n")
}

/// Returns what the file at `path` below [`DATA`] uses but must not.
fn violations(path: &str, text: &str) -> Vec<String> {
    let layer = path.split(['/', '.']).next().unwrap();
    let Some(rank) = LAYERS.iter().position(|it| *it == layer) else {
        return vec![format!("{layer} is not in the list of layers")];
    };
    let code = code_of(text);
    let mut used = segments(&code, "crate::data::");
    used.extend(segments(&code, &"super::".repeat(path.split('/').count())));
    let is_allowed = |name: &&str| {
        LAYERS[..=rank].contains(name) && !(layer == "commands" && NOT_FOR_COMMANDS.contains(name))
    };
    used.retain(|name| !is_allowed(name));
    let outside = segments(&code, "crate::").into_iter();
    used.extend(outside.filter(|name| *name != "data" && !BELOW.contains(name)));
    let describe = |name| format!("{layer} must not use {name}");
    used.into_iter().map(describe).collect()
}

#[test]
fn imports_in_the_data_path_run_one_way() {
    let tree = Tree::read();
    let mut found = Vec::new();
    let mut checked = 0;
    for file in tree.with_extension(&["rs"]) {
        if let Some(path) = file.path.strip_prefix(DATA) {
            checked += 1;
            let all = violations(path, &file.text).into_iter();
            found.extend(all.map(|what| format!("{}: {what}", file.path)));
        }
    }
    assert!(checked > LAYERS.len(), "{DATA} has moved");
    fail_if_any(
        "imports against the layers of proxy/src/data.rs",
        found.into_iter(),
    );
}

#[test]
fn an_upward_import_is_found_in_every_spelling() {
    for (path, text) in [
        ("request.rs", "use crate::data::backend::conn::Conn;"),
        ("request.rs", "use super::backend;"),
        ("backend/conn.rs", "use super::super::worker::Worker;"),
        (
            "backend/conn.rs",
            "use crate::data::{\n net::{a, b},\n client,\n};",
        ),
        ("backend/conn.rs", "fn f() { crate::control::g() }"),
        ("commands/local.rs", "use crate::data::session::Session;"),
        ("other.rs", ""),
    ] {
        assert_eq!(violations(path, text).len(), 1, "{path}: {text}");
    }
    let allowed = "//! [`crate::data::worker`]\nuse super::link;\nuse crate::route::Table;";
    assert!(violations("backend/conn.rs", allowed).is_empty());
}
