//! The sub-commands of `COMMAND` that need the ACL categories or the key flags of commands.

use codis_core::command::{self, Args};
use codis_core::glob;
use codis_core::resp::Value;

use super::facts::{FACTS, Kind};
use super::needs;

/// The longest pattern of `COMMAND LIST`. It is matched against every name.
const PATTERN_BYTES_MAX: usize = 256;

/// The modules of Redis and Valkey, and the prefixes of their commands.
const MODULES: [(&str, &[&str]); 6] = [
    ("ReJSON", &["json."]),
    ("json", &["json."]),
    ("bf", &["bf.", "cf.", "cms.", "topk.", "tdigest."]),
    ("timeseries", &["ts."]),
    ("search", &["ft."]),
    ("vectorset", &["v"]),
];

/// Returns the reply to `COMMAND ...`. `args` includes the name.
pub fn describe<A: Args + ?Sized>(args: &A) -> Value {
    let is = |index, word: &str| args.get(index).eq_ignore_ascii_case(word.as_bytes());
    if args.count() == 5 && is(1, "LIST") && is(2, "FILTERBY") {
        filtered(args.get(3), args.get(4))
    } else if is(1, "GETKEYSANDFLAGS") {
        keys_and_flags(args)
    } else {
        command::describe(args)
    }
}

/// `COMMAND LIST FILTERBY kind value`.
fn filtered(kind: &[u8], value: &[u8]) -> Value {
    let lower = value.to_ascii_lowercase();
    match &kind.to_ascii_lowercase()[..] {
        b"aclcat" => names(|name| {
            let row = FACTS.catalog.find(name);
            let categories = row.map_or(&[][..], |row| FACTS.catalog.categories_of(row));
            categories.iter().any(|it| it.as_bytes() == lower)
        }),
        b"module" => {
            let module = MODULES.iter().find(|(name, _)| name.as_bytes() == value);
            let prefixes = module.map_or(&[][..], |(_, prefixes)| prefixes);
            names(|name| prefixes.iter().any(|it| name.starts_with(it)))
        }
        b"pattern" if value.len() > PATTERN_BYTES_MAX => Value::error(format!(
            "ERR the pattern is too long: use at most {PATTERN_BYTES_MAX} bytes"
        )),
        b"pattern" => names(|name| glob::matches(&lower, name.as_bytes())),
        _ => Value::error("ERR syntax error"),
    }
}

fn names(is_wanted: impl Fn(&str) -> bool) -> Value {
    let all = command::describe(&["COMMAND", "LIST"][..]);
    let all = all.as_array().unwrap_or_default().iter();
    Value::array(
        all.filter(|it| it.as_str().is_some_and(&is_wanted))
            .cloned(),
    )
}

/// `COMMAND GETKEYSANDFLAGS name ...`.
fn keys_and_flags<A: Args + ?Sized>(args: &A) -> Value {
    if args.count() < 3 {
        return Value::error("ERR wrong number of arguments for 'command|getkeysandflags' command");
    }
    let mut words: Vec<&[u8]> = vec![b"COMMAND", b"GETKEYS"];
    words.extend((2..args.count()).map(|index| args.get(index)));
    let keys = match command::describe(&words[..]) {
        Value::Array(Some(keys)) => keys,
        error => return error,
    };
    let Some([first, others]) = flags(&words[2..]) else {
        return Value::error("ERR Invalid command specified");
    };
    Value::array(keys.into_iter().enumerate().map(|(index, key)| {
        let flags = if index == 0 { first } else { others };
        Value::array([
            key,
            Value::Set(flags.split(',').map(Value::simple).collect()),
        ])
    }))
}

/// Returns the flags of the first key of a request, and of the others.
fn flags(request: &[&[u8]]) -> Option<[&'static str; 2]> {
    let needs = needs::of(command::lookup(request[0]).ok()?, request);
    let row = &FACTS.rows[needs.row?];
    let compares = |from: usize| {
        let conditions = ["IFEQ", "IFNE", "IFDEQ", "IFDNE"];
        let mut options = from..request.len();
        options.any(|at| conditions.iter().any(|it| needs::is(request, at, it)))
    };
    Some(match row.kind {
        Kind::Set if !needs.first_key.read && compares(3) => ["RW,update"; 2],
        Kind::Set if !needs.first_key.read => ["OW,update"; 2],
        Kind::Bitfield if !needs.first_key.write => ["RO,access"; 2],
        Kind::Delex if !compares(2) => ["RM,delete"; 2],
        _ => row.flags?,
    })
}
