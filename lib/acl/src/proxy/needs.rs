//! The permissions that a request to the proxy needs.

use codis_core::command::{Args, Command, Keys};

use super::facts::{FACTS, Kind};
use crate::{KeyAccess, Needs};

pub(super) fn of<A: Args + ?Sized>(command: Command, args: &A) -> Needs {
    let Some(number) = row_of(command, args) else {
        return Needs::UNKNOWN;
    };
    let row = &FACTS.rows[number];
    let mut needs = Needs::command(number);
    needs.current_database = row.uses_database;
    if let Some((first, others)) = row.keys {
        let mut parts = command.parts();
        let part = parts.find(|part| is(args, 1, part.name()));
        needs.keys = part.unwrap_or(command).keys();
        (needs.first_key, needs.other_keys) = (first, others);
    }
    let len = args.count();
    match row.kind {
        Kind::Plain | Kind::Delex | Kind::Script { .. } => {}
        Kind::Exempt => needs.exempt = true,
        // Like Redis, this takes any `GET` after the value for the option.
        Kind::Set => needs.first_key.read = (3..len).any(|index| is(args, index, "GET")),
        Kind::Bitfield if bitfield_only_reads(args) => needs.first_key = KeyAccess::READ,
        Kind::Bitfield => {}
        Kind::Sort => needs.key_pattern_option = sort_pattern_option(needs.keys, args),
        Kind::Publish => needs.channels = 1..len.min(2),
        Kind::Subscribe => needs.channels = 1..len,
        Kind::PatternSubscribe => {
            needs.channels = 1..len;
            needs.channels_are_patterns = true;
        }
        Kind::Select => needs.named_databases = 1..len,
        Kind::Move => needs.named_databases = 2..len,
        Kind::Copy => needs.named_databases = 3..len,
        Kind::SwapDb => {
            needs.current_database = false;
            needs.named_databases = 1..len;
        }
        Kind::FlushAll => needs.all_databases = true,
    }
    needs
}

/// Returns the catalog row of the command, or of its subcommand.
fn row_of<A: Args + ?Sized>(command: Command, args: &A) -> Option<usize> {
    let row = FACTS.by_index[command.index()?]?;
    let catalog = &FACTS.catalog;
    let subcommands = catalog.subcommands(row);
    if subcommands.is_empty() || args.count() < 2 {
        return Some(row);
    }
    let skip = catalog.name(row).len() + 1;
    let mut subcommands = subcommands.iter().copied();
    subcommands.find(|&part| is(args, 1, &catalog.name(part)[skip..]))
}

/// Returns true if `BITFIELD` has only complete `GET` and `OVERFLOW` operations.
fn bitfield_only_reads<A: Args + ?Sized>(args: &A) -> bool {
    let mut at = 2;
    while at < args.count() {
        if is(args, at, "GET") {
            at += 3;
        } else if is(args, at, "OVERFLOW") {
            at += 2;
        } else {
            return false;
        }
    }
    at == args.count()
}

/// Returns the first option of `SORT` that reads other keys. `BY` without a `*` reads none.
fn sort_pattern_option<A: Args + ?Sized>(keys: Keys, args: &A) -> Option<&'static str> {
    let mut options = keys.options(args).filter(|at| at + 1 < args.count());
    options.find_map(|at| {
        let is_by_pattern = is(args, at, "BY") && args.get(at + 1).contains(&b'*');
        is(args, at, "GET")
            .then_some("GET")
            .or(is_by_pattern.then_some("BY"))
    })
}

/// Compares as a server does, up to a zero byte. `Command::resolve` does not inspect the words of
/// commands with fixed keys, such as `SET`.
pub(super) fn is<A: Args + ?Sized>(args: &A, index: usize, word: &str) -> bool {
    let split = args.get(index).split_at_checked(word.len());
    split.is_some_and(|(start, rest)| {
        start.eq_ignore_ascii_case(word.as_bytes()) && matches!(rest, [] | [0, ..])
    })
}
