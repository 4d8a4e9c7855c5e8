//! Invariants that hold for any config file, shared by the fuzz target in `fuzz/` and the tests.

use codis_sentinel_proto::ids::SentinelId;
use codis_sentinel_proto::persist::Snapshot;

use crate::acl::{Users, file_text};
use crate::conf::Config;
use crate::conf::load::{Loader, Problems};
use crate::conf::merge::merge;
use crate::conf::rewrite::{Form, Written};

/// The id to use if the file has none.
const MYID: &str = "0123456789012345678901234567890123456789";

/// Treats `bytes` as a config file. If it is valid, checks that a rewrite preserves its meaning, as
/// the operator's file and as a state file, and that a second rewrite changes nothing.
///
/// # Panics
///
/// Panics if an invariant is violated.
pub fn config_file(bytes: &[u8]) {
    let text = String::from_utf8_lossy(bytes);
    // Included files are not part of the input.
    if text.to_ascii_lowercase().contains("include") {
        return;
    }
    let Ok(config) = read(&text) else {
        return;
    };
    // A sentinel with invalid users does not start.
    let Some(users) = users(&config) else {
        return;
    };
    let once = rewritten(&config, &users, &text, Form::Operator);
    check_same(&config, &once);
    let again = read(&once).map(|config| rewritten(&config, &users, &once, Form::Operator));
    // As in Redis, a rewrite may append one blank line.
    let again = again.as_deref().map(str::trim_end);
    assert_eq!(again, Ok(once.trim_end()), "the second rewrite differs");
    check_state(&config, &rewritten(&config, &users, "", Form::State));
}

fn read(text: &str) -> Result<Config, Problems> {
    let mut loader = Loader::default();
    loader.lines("bytes", text);
    loader.finish()
}

fn users(config: &Config) -> Option<Users> {
    let server = &config.server;
    server.acl.users(server.requirepass.as_deref()).ok()
}

/// Returns the users' rules without `sanitize-payload`. Declared users carry that flag, as in
/// Redis, but it has no effect in a sentinel.
fn rules(config: &Config) -> Option<String> {
    users(config).map(|users| file_text(&users).replace(" sanitize-payload", ""))
}

fn snapshot(config: &Config) -> Snapshot {
    let myid = config.myid.clone();
    config.snapshot(myid.unwrap_or_else(|| SentinelId::new(MYID)))
}

/// Returns the text of the file after a rewrite.
fn rewritten(config: &Config, users: &Users, present: &str, form: Form) -> String {
    let written = Written {
        form,
        server: config.server.clone(),
        said: Vec::new(),
        declared_users: None,
    };
    let lines = written.lines(&snapshot(config), &config.globals, users);
    merge(present, &lines, form)
}

fn check_same(config: &Config, text: &str) {
    let read = read(text).unwrap_or_else(|problems| panic!("{problems}in\n{text}"));
    assert_eq!(snapshot(&read), snapshot(config), "the state in\n{text}");
    assert_eq!(read.globals, config.globals, "the settings in\n{text}");
    assert_eq!(rules(&read), rules(config), "the users in\n{text}");
    let mut server = read.server;
    server.acl.declared = config.server.acl.declared.clone();
    assert_eq!(server, config.server, "the server directives in\n{text}");
}

/// Checks a state file, which has the state but none of the server directives.
fn check_state(config: &Config, text: &str) {
    let read = read(text).unwrap_or_else(|problems| panic!("{problems}in\n{text}"));
    assert_eq!(snapshot(&read), snapshot(config), "the state in\n{text}");
    assert_eq!(read.globals, config.globals, "the settings in\n{text}");
}
