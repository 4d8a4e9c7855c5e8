//! Checks that hold for any config file. The fuzz target in `fuzz/` and the tests run the
//! same ones.

use codis_sentinel_proto::ids::SentinelId;
use codis_sentinel_proto::persist::Snapshot;

use crate::acl::{Users, file_text};
use crate::conf::Config;
use crate::conf::load::{Loader, Problems};
use crate::conf::merge::merge;
use crate::conf::rewrite::{Form, Written};

/// The id of a sentinel whose file has none.
const MYID: &str = "0123456789012345678901234567890123456789";

/// Takes the bytes for a config file. One that can be read means the same after a rewrite, in the
/// operator's form and in our own, and a second rewrite changes nothing.
///
/// # Panics
/// Something that must hold does not.
pub fn config_file(bytes: &[u8]) {
    let text = String::from_utf8_lossy(bytes);
    // What is included is no part of the bytes.
    if text.to_ascii_lowercase().contains("include") {
        return;
    }
    let Ok(config) = read(&text) else {
        return;
    };
    // A sentinel whose users are wrong does not start.
    let Some(users) = users(&config) else {
        return;
    };
    let once = rewritten(&config, &users, &text, Form::Operator);
    check_same(&config, &once);
    let again = read(&once).map(|config| rewritten(&config, &users, &once, Form::Operator));
    // As with Redis, an empty line may come to the end, once.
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

/// What the users may do. A user who was declared says that payloads are checked, as in Redis,
/// which a sentinel never does.
fn rules(config: &Config) -> Option<String> {
    users(config).map(|users| file_text(&users).replace(" sanitize-payload", ""))
}

fn snapshot(config: &Config) -> Snapshot {
    let myid = config.myid.clone();
    config.snapshot(myid.unwrap_or_else(|| SentinelId::new(MYID)))
}

/// The text of the file after a rewrite.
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

/// A file of our own holds the state, and none of the server directives.
fn check_state(config: &Config, text: &str) {
    let read = read(text).unwrap_or_else(|problems| panic!("{problems}in\n{text}"));
    assert_eq!(snapshot(&read), snapshot(config), "the state in\n{text}");
    assert_eq!(read.globals, config.globals, "the settings in\n{text}");
}
