//! The reply of `COMMAND` for one command.

use bytes::Bytes;

use crate::command::row::{Parts, Row};
use crate::command::{Access, Handling, Keys, Special};
use crate::resp::Value;

/// Returns the names of a command and of its sub-commands, as Redis lists them.
pub(super) fn names(row: &Row) -> impl Iterator<Item = Value> {
    let parts = row.parts().iter();
    let parts = parts.map(|part| format!("{}|{}", row.name, part.name));
    let all = [row.name.to_owned()].into_iter().chain(parts);
    all.map(|name| bulk(&name.to_ascii_lowercase()))
}

/// Returns name, arity, flags, first key, last key, step, categories, tips, key specifications and
/// sub-commands.
pub(super) fn info(row: &'static Row) -> Value {
    named(row, row.name.to_ascii_lowercase())
}

/// Like [`info`], under the given name.
pub(super) fn named(row: &'static Row, name: String) -> Value {
    let (first, last, step) = plain_keys(row.keys);
    let parts = row.parts().iter().map(|part| {
        let full = format!("{name}|{}", part.name.to_ascii_lowercase());
        named(part, full)
    });
    let parts = Value::array(parts);
    Value::array([
        bulk(&name),
        Value::Integer(i64::from(row.arity)),
        Value::array(flags(row)),
        Value::Integer(first),
        Value::Integer(last),
        Value::Integer(step),
        Value::array(categories(row)),
        Value::array([]),
        Value::array(specifications(row)),
        parts,
    ])
}

/// Returns the name and the documentation map of `COMMAND DOCS`.
pub(super) fn docs(row: &'static Row) -> (Value, Value) {
    docs_named(row, row.name.to_ascii_lowercase())
}

/// Like [`docs`], under the given name.
pub(super) fn docs_named(row: &'static Row, name: String) -> (Value, Value) {
    let summary = summary(row);
    let pairs = vec![
        (bulk("summary"), bulk(summary)),
        (bulk("group"), bulk(row.group)),
        (bulk("arity"), Value::Integer(i64::from(row.arity))),
    ];
    (bulk(&name), Value::Map(pairs))
}

fn summary(row: &Row) -> &'static str {
    match (row.handling, row.access) {
        (Handling::Forward, Access::Read) => "Reads from a replica or the master of its key's slot",
        (Handling::Forward, Access::ReadMaster) => "Reads from the master of its key's slot",
        (Handling::Forward, Access::Write) => "Runs on the master of its key's slot",
        // All sub-commands of a command are handled alike.
        (Handling::Parts(Parts(parts)), _) => parts.first().map_or("Refused", summary),
        (Handling::Unblocked | Handling::Blocking(_), _) => "Can wait for its keys, on any groups",
        (Handling::Transaction(_), _) => "Controls a transaction, which runs on one master",
        (Handling::PubSub(_), _) => "Pub/sub across all proxies",
        (Handling::Keyspace(_), _) => "Runs on every master that has keys of the database",
        (Handling::Databases(_), _) => "Runs on the master that has its keys in both databases",
        (Handling::Split(_), _) => "Runs on every server that has some of its keys",
        (Handling::Special(Special::Script(_) | Special::Function(_)), _) => "Runs on every master",
        (Handling::Special(Special::ConfigGet | Special::Masters(_)), _) => "Asks every master",
        (Handling::Special(Special::ConfigSet), _) => "Checks notify-keyspace-events",
        (Handling::Special(Special::Role), _) => "Asks any master",
        (Handling::Special(Special::Cluster(_)), _) => "Answered by the proxy",
        (Handling::Special(_), _) => "Runs on the server at the given address, or on any server",
        (Handling::Local(_), _) => "Answered by the proxy",
        (Handling::Refuse, _) => "Refused",
    }
}

/// Returns first key, last key and step, as far as these can describe the keys.
fn plain_keys(keys: Keys) -> (i64, i64, i64) {
    match keys {
        Keys::One(key) => (key.into(), key.into(), 1),
        Keys::Range { first, last, step } => (first.into(), last.into(), step.into()),
        Keys::Stored { .. } | Keys::Counted { store: 1, .. } => (1, 1, 1),
        Keys::None | Keys::Streams | Keys::Counted { .. } => (0, 0, 0),
    }
}

fn flags(row: &Row) -> Vec<Value> {
    let access = match (row.keys, row.access) {
        (Keys::None, _) => None,
        (_, Access::Read | Access::ReadMaster) => Some("readonly"),
        (_, Access::Write) => Some("write"),
    };
    let movable = matches!(
        row.keys,
        Keys::Counted { .. } | Keys::Streams | Keys::Stored { .. }
    );
    let movable = movable.then_some("movablekeys");
    access.into_iter().chain(movable).map(status).collect()
}

fn categories(row: &Row) -> Vec<Value> {
    let access = match (row.keys, row.access) {
        (Keys::None, _) => None,
        (_, Access::Read | Access::ReadMaster) => Some("@read".to_owned()),
        (_, Access::Write) => Some("@write".to_owned()),
    };
    let kind = match row.group {
        "" => None,
        "generic" => Some("@keyspace".to_owned()),
        "sorted-set" => Some("@sortedset".to_owned()),
        "transactions" => Some("@transaction".to_owned()),
        kind => Some(format!("@{kind}")),
    };
    let all = access.into_iter().chain(kind);
    all.map(|name| Value::simple(Bytes::from(name))).collect()
}

fn specifications(row: &Row) -> Vec<Value> {
    let writes = row.access == Access::Write;
    let at = |index: u8, find: Value| specification(writes, begin("index", "index", index), find);
    match row.keys {
        Keys::None => Vec::new(),
        Keys::One(key) => vec![at(key, range(0, 1, 0))],
        Keys::Range { first, last, step } => {
            // A negative index counts from the end; otherwise it is relative to the first key.
            let last = if last < 0 { last } else { last - first as i8 };
            vec![at(first, range(last, step, 0))]
        }
        Keys::Counted { store, count, step } => {
            let stored = (store > 0).then(|| at(store, range(0, 1, 0)));
            let counted = specification(
                writes && store == 0,
                begin("index", "index", count),
                find(
                    "keynum",
                    &[("keynumidx", 0), ("firstkey", 1), ("keystep", step.into())],
                ),
            );
            stored.into_iter().chain([counted]).collect()
        }
        Keys::Streams => {
            let word = vec![
                (bulk("keyword"), bulk("STREAMS")),
                (bulk("startfrom"), Value::Integer(1)),
            ];
            let begin = typed("keyword", word);
            vec![specification(writes, begin, range(-1, 1, 2))]
        }
        Keys::Stored {
            words, patterns, ..
        } => {
            let unknown = |writes| {
                let unknown = || typed("unknown", Vec::new());
                specification(writes, unknown(), unknown())
            };
            let patterns = (!patterns.is_empty()).then(|| unknown(false));
            let stores = words.iter().map(|_| unknown(true));
            let key = specification(false, begin("index", "index", 1), range(0, 1, 0));
            [key].into_iter().chain(patterns).chain(stores).collect()
        }
    }
}

fn specification(writes: bool, begin: Value, find: Value) -> Value {
    let flag = status(if writes { "RW" } else { "RO" });
    Value::Map(vec![
        (bulk("flags"), Value::array([flag])),
        (bulk("begin_search"), begin),
        (bulk("find_keys"), find),
    ])
}

fn begin(kind: &str, what: &str, index: u8) -> Value {
    find(kind, &[(what, index.into())])
}

fn range(last: i8, step: u8, limit: i64) -> Value {
    find(
        "range",
        &[
            ("lastkey", last.into()),
            ("keystep", step.into()),
            ("limit", limit),
        ],
    )
}

fn find(kind: &str, numbers: &[(&str, i64)]) -> Value {
    let pairs = numbers.iter().map(|(n, v)| (bulk(n), Value::Integer(*v)));
    typed(kind, pairs.collect())
}

fn typed(kind: &str, spec: Vec<(Value, Value)>) -> Value {
    Value::Map(vec![
        (bulk("type"), bulk(kind)),
        (bulk("spec"), Value::Map(spec)),
    ])
}

fn bulk(text: &str) -> Value {
    Value::bulk(Bytes::copy_from_slice(text.as_bytes()))
}

fn status(text: &'static str) -> Value {
    Value::simple(text)
}
