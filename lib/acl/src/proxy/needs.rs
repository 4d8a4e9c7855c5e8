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
        Kind::Plain | Kind::Script { .. } => {}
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
    let Keys::Stored {
        from,
        words,
        valued,
        ..
    } = keys
    else {
        return None;
    };
    let mut at = usize::from(from);
    while at + 1 < args.count() {
        if is(args, at, "GET") {
            return Some("GET");
        }
        if is(args, at, "BY") && args.get(at + 1).contains(&b'*') {
            return Some("BY");
        }
        let stores = words.iter().any(|word| is(args, at, word));
        let option = valued.iter().find(|(word, _)| is(args, at, word));
        at += 1 + option.map_or(usize::from(stores), |&(_, values)| usize::from(values));
    }
    None
}

fn is<A: Args + ?Sized>(args: &A, index: usize, word: &str) -> bool {
    args.get(index).eq_ignore_ascii_case(word.as_bytes())
}
