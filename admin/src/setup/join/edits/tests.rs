use super::*;
use crate::apply::settings::{Program, Value};
use crate::setup::bundle::Bundle;
use crate::setup::files::{Installation, render};
use crate::setup::layout::tests::{bundle, ip, layout, machine};

const DASHBOARD: &str = "/etc/codis/dashboard.toml";
const PROXY: &str = "/etc/codis/proxy.toml";

fn installation(bundle: &Bundle) -> Installation {
    render(&bundle.layout, &bundle.host, &bundle.secrets).unwrap()
}

fn file(bundle: &Bundle, path: &str) -> File {
    let mut files = installation(bundle).files.into_iter();
    files.find(|it| it.path == path).unwrap()
}

fn joined(record: &Record, bundle: &Bundle, action: Action) -> Record {
    let files = installation(bundle);
    let actions = files.files.iter().map(|it| (it.path.clone(), action));
    record.before_writing(bundle, &files, &actions.collect())
}

fn act(bundle: &Bundle, path: &str, present: &str, record: &Record) -> Action {
    let present = Present {
        bytes: present.as_bytes(),
        is_offered: false,
    };
    action(&file(bundle, path), Some(present), record)
}

fn replaced() -> Bundle {
    let mut layout = layout(3);
    layout.replace(ip(2), &machine(12)).unwrap();
    bundle(&layout, 1)
}

fn with_setting(mut bundle: Bundle, program: Program, key: &str, value: Value) -> Bundle {
    let table = bundle.layout.cluster.settings.0.entry(program).or_default();
    table.insert(key.to_owned(), value);
    bundle
}

#[test]
fn no_edited_file_is_overwritten() {
    let (first, second, never) = (bundle(&layout(3), 1), replaced(), Record::default());
    let old = file(&first, DASHBOARD).text;
    let record = joined(&never, &first, Action::Write);
    let interrupted = joined(&record, &second, Action::Write);
    let edited = format!("{old}ha_min_sync = 1\n");
    let shortened = old.replace("sentinel_unreachable_after = \"1s\"\n", "");
    assert_eq!(
        action(&file(&first, DASHBOARD), None, &never),
        Action::Write
    );
    for (bundle, present, record, expected) in [
        (&first, packaged(DASHBOARD).unwrap(), &never, Action::Write),
        (&first, &edited, &never, Action::Foreign),
        (&first, &old, &record, Action::Same),
        (&first, &edited, &record, Action::Keep),
        (
            &first,
            &format!("{old}# A comment.\n"),
            &record,
            Action::Keep,
        ),
        (&second, &edited, &record, Action::Offer),
        (&second, &shortened, &record, Action::Offer),
        (&second, &old, &record, Action::Write),
        (&second, &old, &interrupted, Action::Write),
    ] {
        assert_eq!(
            act(bundle, DASHBOARD, present, record),
            expected,
            "{present}"
        );
    }
}

#[test]
fn a_file_is_adopted_once_the_folder_has_its_edits() {
    let first = bundle(&layout(3), 1);
    let record = joined(&Record::default(), &first, Action::Write);
    let edited = format!("{}ha_min_sync=1 # more\r\n", file(&first, DASHBOARD).text);
    let keys = edited_keys(&file(&replaced(), DASHBOARD), edited.as_bytes(), &record);
    assert_eq!(
        advice(DASHBOARD, &keys),
        "move ha_min_sync into [dashboard] of cluster.toml"
    );
    let offered = joined(&record, &replaced(), Action::Offer);
    for (value, expected) in [(1, Action::Adopt), (2, Action::Offer)] {
        let moved = with_setting(
            replaced(),
            Program::Dashboard,
            "ha_min_sync",
            Value::Number(value),
        );
        assert_eq!(act(&moved, DASHBOARD, &edited, &offered), expected);
    }
    let (mut with_users, users) = (first.clone(), Secret::Users.on_host());
    with_users
        .secrets
        .insert(Secret::Users, "user a on")
        .unwrap();
    let edited = format!("{}proxy_acl_file = '{users}'\n", file(&first, PROXY).text);
    assert_eq!(act(&with_users, PROXY, &edited, &record), Action::Adopt);
    assert_eq!(
        act(&with_users, &users, "\u{feff}user a on\r\n", &record),
        Action::Adopt
    );
    assert_eq!(
        act(&with_users, &users, "user b on", &record),
        Action::Offer
    );
}

#[test]
fn the_defaults_that_an_older_host_has_as_lines_are_no_edits() {
    let bundle = bundle(&layout(3), 1);
    let mut record = joined(&Record::default(), &bundle, Action::Write);
    record.settings.clear();
    record.learn(&installation(&bundle));
    for (path, line) in [
        (PROXY, "ha_read_lease = true"),
        ("/etc/codis/server/6379.conf", "appendfsync everysec"),
    ] {
        let file = file(&bundle, path);
        let lines = file
            .text
            .lines()
            .filter(|it| !it.starts_with("replica-announce-ip"));
        let older = Vec::from_iter(lines.chain([line])).join("\n");
        let keys = edited_keys(&file, older.as_bytes(), &record);
        assert_eq!(keys, BTreeSet::new());
    }
}
