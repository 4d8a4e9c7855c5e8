//! The interface between the rules and a program's command table.

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::ops::Range;

use codis_core::command::{Args, Keys};

/// The ACL categories of Redis 7, in the order of `ACL CAT`.
pub const CATEGORIES: [&str; 21] = [
    "keyspace",
    "read",
    "write",
    "set",
    "sortedset",
    "list",
    "hash",
    "string",
    "bitmap",
    "hyperloglog",
    "geo",
    "stream",
    "pubsub",
    "admin",
    "fast",
    "slow",
    "blocking",
    "dangerous",
    "connection",
    "transaction",
    "scripting",
];

/// The capacity of a [`CommandSet`].
const ROWS_MAX: usize = 1024;

/// A program's command table. Implemented by a type without data.
pub trait Table: Clone + Debug + Eq {
    /// The program's own entry for a command.
    type Command;

    /// Whether the program has databases. If not, database rules are stored but have no effect.
    const HAS_DATABASES: bool;

    /// Returns the commands and categories that rules can name.
    fn catalog() -> &'static Catalog;

    /// Returns the permissions that a request needs. `args` includes the command name.
    fn needs<A: Args + ?Sized>(command: &Self::Command, args: &A) -> Needs;
}

/// The permissions that a command needs on a key, or that a key pattern grants.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyAccess {
    /// The value is returned or copied.
    pub read: bool,
    /// The key is created, changed or deleted.
    pub write: bool,
}

impl KeyAccess {
    /// Only metadata is used, as by `EXISTS`. Any matching pattern allows that.
    pub(crate) const METADATA: Self = Self::new(false, false);
    /// `%R~`.
    pub(crate) const READ: Self = Self::new(true, false);
    /// `~`.
    pub(crate) const BOTH: Self = Self::new(true, true);

    pub(crate) const fn new(read: bool, write: bool) -> Self {
        Self { read, write }
    }

    pub(crate) const fn covers(self, needed: Self) -> bool {
        (self.read || !needed.read) && (self.write || !needed.write)
    }
}

/// The permissions that one request needs. A single selector must grant all of them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Needs {
    /// The command's row in the [`Catalog`]. `None` for an unknown command, which needs all
    /// commands, keys and databases because it could do anything.
    pub row: Option<usize>,
    /// The command is allowed to every user, like `AUTH`.
    pub exempt: bool,
    /// Which arguments are keys.
    pub keys: Keys,
    /// The access to the first key.
    pub first_key: KeyAccess,
    /// The access to the other keys.
    pub other_keys: KeyAccess,
    /// The option of `SORT` that reads keys by a pattern, which needs read access to all keys.
    pub key_pattern_option: Option<&'static str>,
    /// Which arguments are channels.
    pub channels: Range<usize>,
    /// The channels are patterns, which a rule must list literally.
    pub channels_are_patterns: bool,
    /// The command uses the session's database.
    pub current_database: bool,
    /// The command uses every database.
    pub all_databases: bool,
    /// The integers among these arguments are databases that the command uses.
    pub named_databases: Range<usize>,
}

impl Needs {
    /// Returns the needs of a command without keys, channels or databases.
    pub const fn command(row: usize) -> Self {
        Self {
            row: Some(row),
            ..Self::UNKNOWN
        }
    }

    pub(crate) const UNKNOWN: Self = Self {
        row: None,
        exempt: false,
        keys: Keys::None,
        first_key: KeyAccess::BOTH,
        other_keys: KeyAccess::BOTH,
        key_pattern_option: None,
        channels: 0..0,
        channels_are_patterns: false,
        current_database: false,
        all_databases: false,
        named_databases: 0..0,
    };
}

/// The commands, subcommands and categories that rules can name.
#[derive(Debug)]
pub struct Catalog {
    categories: Vec<&'static str>,
    rows: Vec<Row>,
    by_name: BTreeMap<String, usize>,
}

#[derive(Debug)]
struct Row {
    name: String,
    categories: Vec<&'static str>,
    subcommands: Vec<usize>,
}

impl Catalog {
    /// Builds a catalog from lower-case names (`command` or `command|subcommand`) and their
    /// categories. A row's number is its position in `rows`.
    ///
    /// # Panics
    /// There are more than 1024 rows.
    pub fn new(
        categories: &[&'static str],
        rows: impl IntoIterator<Item = (String, Vec<&'static str>)>,
    ) -> Self {
        let row = |(name, categories)| Row {
            name,
            categories,
            subcommands: Vec::new(),
        };
        let mut rows: Vec<Row> = rows.into_iter().map(row).collect();
        assert!(rows.len() <= ROWS_MAX, "the command table is too large");
        let names = rows.iter().map(|row| row.name.clone());
        let by_name: BTreeMap<String, usize> = names.zip(0..).collect();
        for (name, &number) in &by_name {
            if let Some((container, _)) = name.split_once('|')
                && let Some(&container) = by_name.get(container)
            {
                rows[container].subcommands.push(number);
            }
        }
        Self {
            categories: categories.to_vec(),
            rows,
            by_name,
        }
    }

    /// Returns the category names, without `@`.
    pub fn categories(&self) -> &[&'static str] {
        &self.categories
    }

    /// Returns the row with this name, ignoring case.
    pub fn find(&self, name: &str) -> Option<usize> {
        self.by_name.get(&name.to_ascii_lowercase()).copied()
    }

    /// Returns the name of a row.
    pub fn name(&self, row: usize) -> &str {
        &self.rows[row].name
    }

    /// Returns the categories of a row.
    pub fn categories_of(&self, row: usize) -> &[&'static str] {
        &self.rows[row].categories
    }

    /// Returns the rows in a category.
    pub fn members(&self, category: &str) -> impl Iterator<Item = usize> {
        (0..self.rows.len()).filter(move |&row| self.categories_of(row).contains(&category))
    }

    pub(crate) fn subcommands(&self, row: usize) -> &[usize] {
        &self.rows[row].subcommands
    }
}

/// A set of rows of a [`Catalog`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct CommandSet([u64; ROWS_MAX / 64]);

impl CommandSet {
    pub(crate) const ALL: Self = Self([u64::MAX; ROWS_MAX / 64]);

    pub(crate) fn contains(&self, row: usize) -> bool {
        self.0[row / 64] >> (row % 64) & 1 == 1
    }

    /// Returns the first row that `other` does not contain.
    pub(crate) fn first_outside(&self, other: &Self) -> Option<usize> {
        let words = self
            .0
            .iter()
            .zip(&other.0)
            .map(|(ours, theirs)| ours & !theirs);
        let (index, word) = words.enumerate().find(|&(_, word)| word != 0)?;
        Some(index * 64 + word.trailing_zeros() as usize)
    }

    pub(crate) fn put(&mut self, row: usize, allow: bool) {
        let (word, bit) = (&mut self.0[row / 64], row % 64);
        *word = *word & !(1 << bit) | u64::from(allow) << bit;
    }
}
