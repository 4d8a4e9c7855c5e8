//! The ACL categories of each command, and the access that it needs to its keys.
//!
//! `facts.txt` lists the commands of Redis and Valkey, including those that the proxy refuses, so
//! that rules can name them. Module commands are derived from the proxy's command table, which also
//! has all key positions.

use std::sync::LazyLock;

use codis_core::command::{self, Access, Command, Handling, Keys};

use crate::table::CommandSet;
use crate::{CATEGORIES, Catalog, KeyAccess};

/// The prefixes of module commands, and their categories in Redis 8.
const MODULES: [(&str, &str); 8] = [
    ("json.", "json"),
    ("bf.", "bloom"),
    ("cf.", "cuckoo"),
    ("cms.", "cms"),
    ("topk.", "topk"),
    ("tdigest.", "tdigest"),
    ("ts.", "timeseries"),
    ("ft.", "search"),
];

pub(super) static FACTS: LazyLock<Facts> = LazyLock::new(Facts::new);

pub(super) struct Facts {
    pub(super) catalog: Catalog,
    /// Indexed like the catalog.
    pub(super) rows: Vec<Row>,
    /// The catalog row of each [`Command::index`].
    pub(super) by_index: Vec<Option<usize>>,
    /// The commands that a script can call.
    pub(super) scripts: CommandSet,
    /// The commands that a read-only script can call.
    pub(super) read_only_scripts: CommandSet,
}

pub(super) struct Row {
    /// The access to the first key and to the others; `None` if the command has no keys.
    pub(super) keys: Option<(KeyAccess, KeyAccess)>,
    /// The flags from which that access follows, separated by commas.
    pub(super) flags: Option<[&'static str; 2]>,
    pub(super) uses_database: bool,
    pub(super) kind: Kind,
}

/// What a command needs in addition to its fixed key access.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Plain,
    Exempt,
    Set,
    Bitfield,
    Delex,
    Sort,
    Publish,
    Subscribe,
    PatternSubscribe,
    Select,
    Move,
    Copy,
    SwapDb,
    FlushAll,
    Script { read_only: bool },
}

impl Kind {
    fn of(name: &str) -> Self {
        match name {
            "auth" | "hello" | "quit" | "reset" => Self::Exempt,
            "set" => Self::Set,
            "bitfield" => Self::Bitfield,
            "delex" => Self::Delex,
            "sort" | "sort_ro" => Self::Sort,
            "publish" | "spublish" => Self::Publish,
            "subscribe" | "ssubscribe" => Self::Subscribe,
            "psubscribe" => Self::PatternSubscribe,
            "select" => Self::Select,
            "move" => Self::Move,
            "copy" => Self::Copy,
            "swapdb" => Self::SwapDb,
            "flushall" => Self::FlushAll,
            "eval" | "evalsha" | "fcall" => Self::Script { read_only: false },
            "eval_ro" | "evalsha_ro" | "fcall_ro" => Self::Script { read_only: true },
            _ => Self::Plain,
        }
    }
}

/// A command before it is numbered.
struct Entry {
    name: String,
    categories: Vec<&'static str>,
    keys: Option<[&'static str; 2]>,
    in_scripts: bool,
}

impl Facts {
    fn new() -> Self {
        let lines = include_str!("facts.txt").lines();
        let lines = lines.filter(|line| !line.is_empty() && !line.starts_with('#'));
        let mut entries: Vec<Entry> = lines.flat_map(listed).collect();
        for name in command::names().map(str::to_ascii_lowercase) {
            if !entries.iter().any(|entry| entry.name == name) {
                entries.extend(derived(name));
            }
        }
        let (mut scripts, mut read_only_scripts) = (CommandSet::default(), CommandSet::default());
        for (row, entry) in entries.iter().enumerate() {
            scripts.put(row, entry.in_scripts);
            let writes = entry.categories.contains(&"write");
            read_only_scripts.put(row, entry.in_scripts && !writes);
        }
        let rows = entries.iter().map(Row::of).collect();
        let modules = MODULES.map(|(_, category)| category);
        let categories = [&CATEGORIES[..], &["array"], &modules].concat();
        let named = entries.into_iter().map(|it| (it.name, it.categories));
        let catalog = Catalog::new(&categories, named);
        Self {
            by_index: command::names().map(|name| catalog.find(name)).collect(),
            catalog,
            rows,
            scripts,
            read_only_scripts,
        }
    }
}

impl Row {
    fn of(entry: &Entry) -> Self {
        let is_about_data = |category: &&str| matches!(*category, "keyspace" | "read" | "write");
        let access = |flags: &str| {
            let writes = ["insert", "update", "delete"].map(|flag| flags.contains(flag));
            KeyAccess::new(flags.contains("access"), writes.contains(&true))
        };
        Self {
            keys: entry.keys.map(|flags| flags.map(access).into()),
            flags: entry.keys,
            uses_database: entry.keys.is_some() || entry.categories.iter().any(is_about_data),
            kind: Kind::of(&entry.name),
        }
    }
}

/// Parses a line of `facts.txt`.
fn listed(line: &'static str) -> impl Iterator<Item = Entry> {
    let columns: Vec<&str> = line.split(':').collect();
    let [categories, keys, names] = columns[..] else {
        panic!("facts.txt: not three columns: {line}");
    };
    let keys: Vec<&str> = keys.split_whitespace().collect();
    let keys = keys.first().zip(keys.last()).map(|(a, b)| [*a, *b]);
    names.split_whitespace().map(move |name| Entry {
        name: name.trim_start_matches('!').to_owned(),
        categories: categories.split_whitespace().collect(),
        keys,
        in_scripts: !name.starts_with('!'),
    })
}

/// Derives the facts of a module command, or of a refused command that Redis does not have.
fn derived(name: String) -> Option<Entry> {
    let command: Command = command::lookup(name.as_bytes()).ok()?;
    let module = MODULES.iter().find(|(prefix, _)| name.starts_with(prefix));
    let module = module.map(|&(_, category)| category);
    let (mut categories, flags) = if command.handling() == Handling::Refuse {
        (vec!["admin", "dangerous"], "RW,access,update")
    } else if module.is_none() {
        return None;
    } else if command.access() == Access::Write {
        (vec!["write"], "RW,access,update")
    } else {
        (vec!["read"], "RO,access")
    };
    categories.push("slow");
    categories.extend(module);
    Some(Entry {
        in_scripts: !command.is_http(),
        name,
        categories,
        keys: (command.keys() != Keys::None).then_some([flags; 2]),
    })
}
