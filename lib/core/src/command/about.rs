//! The replies to `COMMAND`, built from the table in the format of Redis.
//!
//! Clients use them to learn which commands exist and where their keys are. Refused commands are
//! omitted, and unknown commands, which the proxy forwards, cannot be listed.

mod entry;

use super::keys::Args;
use super::row::{self, Parts, Row};
use super::table::TABLE;
use super::{Handling, Keys, index};
use crate::resp::Value;

/// The maximum number of names in `COMMAND INFO` and `COMMAND DOCS`, which exceeds the number of
/// commands. The entry for one name can have several KiB.
const NAMES_MAX: usize = 1024;

/// The reply to `COMMAND ...` with these arguments, the name included. `codis-acl` adds
/// `LIST FILTERBY` and `GETKEYSANDFLAGS`.
pub fn describe<A: Args + ?Sized>(args: &A) -> Value {
    let Some(rest) = args.count().checked_sub(2) else {
        return Value::array(listed().map(entry::info));
    };
    let words = || (2..args.count()).map(|index| args.get(index));
    match &args.get(1).to_ascii_lowercase()[..] {
        b"count" if rest == 0 => Value::Integer(listed().count() as i64),
        b"count" => wrong_arguments("count"),
        b"info" | b"docs" if rest > NAMES_MAX => Value::error(format!(
            "ERR too many command names: send at most {NAMES_MAX}, or none for all commands"
        )),
        b"info" if rest == 0 => Value::array(listed().map(entry::info)),
        b"info" => Value::array(words().map(|name| {
            let found = find(name);
            found.map_or(Value::null(), |(row, name)| entry::named(row, name))
        })),
        b"docs" if rest == 0 => Value::Map(listed().map(entry::docs).collect()),
        b"docs" => Value::Map(
            words()
                .filter_map(find)
                .map(|(row, name)| entry::docs_named(row, name))
                .collect(),
        ),
        b"list" if rest == 0 => Value::array(listed().flat_map(entry::names)),
        b"list" => Value::error("ERR syntax error"),
        b"getkeys" if rest == 0 => wrong_arguments("getkeys"),
        b"getkeys" => keys(&words().collect::<Vec<_>>()),
        b"help" => Value::array(HELP.map(Value::simple)),
        _ => {
            let part = &args.get(1)[..args.get(1).len().min(128)];
            let part = String::from_utf8_lossy(part).replace(['\r', '\n'], " ");
            Value::error(format!(
                "ERR unknown subcommand '{part}'. Try COMMAND HELP."
            ))
        }
    }
}

const HELP: [&str; 11] = [
    "COMMAND [<subcommand> [<arg> ...]]. Without one: all commands that the proxy supports.",
    "COUNT",
    "    The number of commands.",
    "DOCS [<name> ...]",
    "    How the proxy handles them.",
    "GETKEYS <name> [<arg> ...], GETKEYSANDFLAGS <name> [<arg> ...]",
    "    The keys of a full command; also how it uses them.",
    "INFO [<name> ...]",
    "    Their arity, flags and keys.",
    "LIST [FILTERBY (MODULE <name>|ACLCAT <category>|PATTERN <pattern>)]",
    "    Their names.",
];

fn listed() -> impl Iterator<Item = &'static Row> {
    TABLE.iter().filter(|row| row.handling != Handling::Refuse)
}

/// Looks up `command` or `command|sub-command`, and returns its row and its lower-case name.
fn find(name: &[u8]) -> Option<(&'static Row, String)> {
    let mut words = name.split(|&byte| byte == b'|');
    let (_, row) = index::find(words.next().filter(|name| !name.is_empty())?)?;
    let lower = row.name.to_ascii_lowercase();
    match (words.next(), row.handling) {
        (None, Handling::Refuse) => None,
        (None, _) => Some((row, lower)),
        (Some(part), Handling::Parts(Parts(parts))) => parts
            .iter()
            .find(|row| row.name.as_bytes().eq_ignore_ascii_case(part))
            .map(|row| (row, format!("{lower}|{}", row.name.to_ascii_lowercase()))),
        (Some(_), _) => None,
    }
}

fn keys(request: &[&[u8]]) -> Value {
    let found = request.first().filter(|name| !name.is_empty());
    let found = found.and_then(|name| super::lookup(name).ok());
    let command = found
        .filter(|command| command.index().is_some())
        .and_then(|command| command.resolve(request).ok());
    let Some(command) = command else {
        return Value::error("ERR Invalid command specified");
    };
    // Shard channels are in key positions, but are not keys.
    if command.keys() == Keys::None || matches!(command.handling(), Handling::PubSub(_)) {
        return Value::error("ERR The command has no key arguments");
    }
    if !command.takes(request.len()) {
        return Value::error("ERR Invalid number of arguments specified for command");
    }
    match command.keys().positions(request) {
        Some(keys) => Value::array(keys.map(|key| Value::bulk(request[key].to_vec()))),
        // A script may have no keys, and Redis replies the same to a malformed call.
        None if command.row.keys == row::SCRIPT => Value::array([]),
        None => Value::error("ERR Invalid arguments specified for command"),
    }
}

fn wrong_arguments(part: &str) -> Value {
    Value::error(format!(
        "ERR wrong number of arguments for 'command|{part}' command"
    ))
}

#[cfg(test)]
mod tests;
