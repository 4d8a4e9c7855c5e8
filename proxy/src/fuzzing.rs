//! Properties that hold for any input from clients and backends. The fuzz targets in `fuzz/` and
//! the tests run the same ones.

use std::ops::Range;
use std::sync::LazyLock;

use bytes::Bytes;
use codis_acl::proxy::{self as acl, Users};
use codis_core::command::{self, Command, Handling};
use codis_core::resp::{Limits, ReplyScanner, RequestScanner, encode_command};
use codis_core::slot::SlotId;

use crate::data::routing::split::{Kind, Split};

/// The number of servers in a test.
const SERVERS: u16 = 3;

/// A user whose rights depend on the keys and on the options of a request.
static USERS: LazyLock<Users> = LazyLock::new(|| {
    let rules = b"user u on nopass +@all ~shop* %R~ro* %W~wo* &shop*";
    acl::parse_file("fuzzing", rules).expect("the rules are valid")
});

/// Parses the bytes as client input. Every request is either refused, or routed and means the same
/// to a server. A split request loses no key, gains none, and keeps their order within each part.
///
/// # Panics
/// A property is violated.
pub fn client_bytes(bytes: &[u8]) {
    let mut rest = bytes;
    let mut scanner = RequestScanner::new(Limits::default());
    while let Ok(Some(len)) = scanner.scan(rest) {
        let (request, after) = rest.split_at(len);
        match scanner.unquoted(request) {
            Some(unquoted) => one_request(&unquoted, &places(&unquoted)),
            None => one_request(request, scanner.args()),
        }
        scanner.reset();
        rest = after;
    }
}

fn one_request(request: &[u8], places: &[Range<usize>]) {
    let args: Vec<&[u8]> = places.iter().map(|place| &request[place.clone()]).collect();
    let Some(name) = args.first() else {
        return;
    };
    let Ok(command) = command::lookup(name) else {
        assert!(name.is_empty() || name.len() > command::NAME_LEN_MAX);
        return;
    };
    let slot = command.slot(&args[..]);
    match command.only_slot(&args[..]) {
        Ok(only) => assert_eq!(only, slot, "two answers where it goes"),
        Err(_) => assert!(command.slots(&args[..]).len() > 1, "one slot is no reason"),
    }
    match command.resolve(&args[..]) {
        Ok(resolved) => check_reading(resolved, &args),
        Err(refusal) => one_line(&refusal.to_string()),
    }
    if let Handling::Split(split) = command.handling()
        && Kind::from(split).is_divisible(&args[..])
    {
        check_parts(command, Kind::from(split), &args);
    }
    let asked = [&[&b"COMMAND"[..], b"GETKEYSANDFLAGS"], &args[..]].concat();
    let described = if command.name() == "COMMAND" {
        &args
    } else {
        &asked
    };
    if let Some(error) = acl::describe(&described[..]).as_error() {
        one_line(&error);
    }
}

/// A server compares words up to a zero byte, and in any letter case. An accepted request must be
/// the same command with the same keys if it is read in that way, and need no further rights.
fn check_reading(command: Command, args: &[&[u8]]) {
    let cut = args.iter().flat_map(|arg| arg.split(|it| *it == 0).next());
    let cut: Vec<&[u8]> = cut.collect();
    let upper: Vec<Vec<u8>> = cut.iter().map(|it| it.to_ascii_uppercase()).collect();
    let read = command::lookup(&upper[0]).ok();
    assert_eq!(
        read.and_then(|it| it.resolve(&upper[..]).ok()),
        Some(command)
    );
    // A server also rejects a key count with a zero byte.
    if let Some(keys) = command.keys().positions(args) {
        let read = command.keys().positions(&upper[..]);
        assert!(read.is_some_and(|it| it.eq(keys)), "other keys");
    }
    if command.handling() == Handling::Unblocked {
        assert_eq!(
            command::block_option(args),
            command::block_option(&upper[..])
        );
    }
    let user = USERS.get("u").expect("the rules define it");
    if user.verdict(command, 0, args).is_ok() {
        assert_eq!(user.verdict(command, 0, &cut[..]), Ok(()));
    }
}

/// Checks that an error text fits on one line.
fn one_line(text: &str) {
    assert!(!text.contains(['\r', '\n']), "{text:?}");
}

fn server_of(slot: SlotId) -> u16 {
    slot.get() % SERVERS
}

/// A command of these arguments, written as a multi-bulk.
fn split(kind: Kind, args: &[&[u8]]) -> Split {
    let mut raw = Vec::new();
    encode_command(&mut raw, args);
    let places = places(&raw);
    Split::new(kind, Bytes::from(raw), &places)
}

fn places(raw: &[u8]) -> Vec<Range<usize>> {
    let limits = Limits {
        array_len_max: usize::MAX,
        ..Limits::default()
    };
    let mut scanner = RequestScanner::new(limits);
    assert_eq!(scanner.scan(raw), Ok(Some(raw.len())), "written here");
    scanner.args().to_vec()
}

fn check_parts(command: Command, kind: Kind, args: &[&[u8]]) {
    // The keys with their values, and the options behind them.
    let read = |args: &[&[u8]]| {
        let keys = command.keys().positions(args).expect("it is well-formed");
        let keys: Vec<usize> = keys.collect();
        let end = keys.last().expect("it has a key") + kind.stride();
        let owned = |words: &[&[u8]]| words.iter().map(|it| it.to_vec()).collect::<Vec<_>>();
        let entries = keys
            .iter()
            .map(|key| owned(&args[*key..key + kind.stride()]));
        (entries.collect::<Vec<_>>(), owned(&args[end..]))
    };
    let (entries, options) = read(args);
    let mut whole = split(kind, args);
    let mut seen = 0;
    for (part, server) in whole.regroup(0, server_of) {
        let raw = whole.encode(part);
        let found: Vec<&[u8]> = places(&raw).into_iter().map(|p| &raw[p]).collect();
        let mut wanted = entries.clone();
        wanted.retain(|words| server_of(SlotId::of_key(&words[0])) == server);
        seen += wanted.len();
        assert_eq!(found[0], args[0]);
        assert_eq!(read(&found), (wanted, options.clone()));
    }
    assert_eq!(seen, entries.len());
}

/// Uses the bytes as the backends' replies to the parts of a split command. Whatever they contain,
/// the client gets exactly one complete reply.
///
/// # Panics
/// A property is violated.
pub fn backend_bytes(bytes: &[u8]) {
    let mut rest = bytes;
    let mut replies = Vec::new();
    let mut scanner = ReplyScanner::new(Limits::default());
    while let Ok(Some(len)) = scanner.scan(rest) {
        let (reply, after) = rest.split_at(len);
        replies.push(Bytes::copy_from_slice(reply));
        scanner.reset();
        rest = after;
    }
    let cases: [(Kind, &[&[u8]]); 4] = [
        (Kind::Gather, &[b"MGET", b"a", b"b", b"0", b"foo"]),
        (Kind::Set, &[b"MSET", b"a", b"1", b"b", b"2", b"0", b"3"]),
        (Kind::SetEx, &[b"MSETEX", b"2", b"a", b"1", b"b", b"2"]),
        (Kind::Count, &[b"DEL", b"a", b"b", b"0", b"foo"]),
    ];
    for (kind, args) in cases {
        for start in 0..replies.len() {
            merge(kind, args, &replies[start..]);
        }
    }
}

fn merge(kind: Kind, args: &[&[u8]], replies: &[Bytes]) {
    let mut whole = split(kind, args);
    let parts = whole.regroup(0, server_of);
    let mut merged = None;
    for ((part, _), reply) in parts.iter().zip(replies) {
        assert!(merged.is_none(), "a reply before all parts have one");
        merged = whole.answer(*part, reply.clone());
        assert!(
            whole.answer(*part, reply.clone()).is_none(),
            "a part answered twice"
        );
    }
    if replies.len() < parts.len() {
        assert!(merged.is_none());
        return;
    }
    let merged = merged.expect("all parts have a reply");
    let scanned = ReplyScanner::new(Limits::default()).scan(&merged);
    // Merging adds no level of nesting, so the limits that accepted the parts still hold.
    assert_eq!(scanned, Ok(Some(merged.len())), "{}", merged.escape_ascii());
}
