//! Every error reply in the sources of the proxy has an entry in `docs/troubleshooting.md`.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

/// Fewer distinct replies than this means that the scan is broken.
const REPLIES_MIN: usize = 30;

/// Capitalized words that begin a literal without being an error code.
const NOT_CODES: [&str; 9] = [
    "ACL", "BCAST", "DBSIZE", "GET", "HTTP", "SCRIPT", "SLOWLOG", "TLS", "WAIT",
];

/// Files that match the error replies of servers and produce none.
const SERVER_REPLIES: [&str; 2] = ["data/backend/retry.rs", "data/routing/migrate/answer.rs"];

/// Returns the string literals of `source`, with continued lines joined and other escapes kept.
fn literals(source: &str) -> Vec<String> {
    let mut found = Vec::new();
    let mut rest = source;
    while let Some(at) = rest.find(['"', '\'', '/']) {
        rest = &rest[at..];
        if rest.starts_with("//") {
            rest = rest.split_once('\n').map_or("", |(_, after)| after);
        } else if let Some(after) = rest.strip_prefix("'\"'") {
            rest = after;
        } else if let Some(body) = rest.strip_prefix('"') {
            let mut escaped = false;
            let end = body.find(|c| {
                let closes = c == '"' && !escaped;
                escaped = c == '\\' && !escaped;
                closes
            });
            let (text, after) = body.split_at(end.expect("a closing quote"));
            found.push(text.split("\\\n").map(str::trim_start).collect());
            rest = &after[1..];
        } else {
            rest = &rest[1..];
        }
    }
    found
}

/// Returns the text before the first placeholder or escape, if `literal` is an error reply.
fn fixed_beginning(literal: &str) -> Option<&str> {
    let text = literal.strip_prefix('-').unwrap_or(literal);
    let (code, _) = text.split_once(' ')?;
    let is_code = code.len() >= 3 && code.bytes().all(|byte| byte.is_ascii_uppercase());
    if !is_code || NOT_CODES.contains(&code) {
        return None;
    }
    text.split(['{', '\\']).next().map(str::trim_end)
}

fn collect_replies(path: &Path, replies: &mut BTreeSet<String>) {
    let is_test = path.file_stem().is_some_and(|stem| stem == "tests");
    if is_test || SERVER_REPLIES.iter().any(|file| path.ends_with(file)) {
        return;
    }
    if path.is_dir() {
        for entry in fs::read_dir(path).unwrap() {
            collect_replies(&entry.unwrap().path(), replies);
        }
    } else if path.extension().is_some_and(|extension| extension == "rs") {
        let source = fs::read_to_string(path).unwrap();
        let code = source.split("#[cfg(test)]\nmod tests {").next().unwrap();
        for literal in literals(code) {
            replies.extend(fixed_beginning(&literal).map(str::to_owned));
        }
    }
}

#[codis_bed::test]
fn every_error_reply_is_on_the_troubleshooting_page() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR"));
    let page = fs::read_to_string(root.join("../docs/troubleshooting.md")).unwrap();
    let mut replies = BTreeSet::new();
    collect_replies(&root.join("src"), &mut replies);
    assert!(replies.len() >= REPLIES_MIN, "found only {replies:#?}");

    replies.retain(|reply| !page.contains(&format!("`{reply}")));
    assert!(
        replies.is_empty(),
        "missing from docs/troubleshooting.md: {replies:#?}"
    );
}
