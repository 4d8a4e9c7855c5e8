//! The command table: names, arities, flags, ACL categories and documentation.
//!
//! The table defines which commands exist, what `COMMAND` reports, and what ACL rules can name. Its
//! rows, one per command and subcommand, are in JSON files next to this one, and match what Redis
//! 7.2 shows in sentinel mode. Commands that only this sentinel has are marked as extensions: they
//! can be looked up by name and used in rules, but are not listed.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use codis_core::command::sentinel_subcommand;
use serde::Deserialize;

mod find;

pub(crate) use codis_acl::CATEGORIES;
pub(crate) use find::{find, resolve, unknown};

/// The files that hold the rows.
const FILES: [&str; 5] = [
    include_str!("table/plain.json"),
    include_str!("table/acl.json"),
    include_str!("table/client.json"),
    include_str!("table/command.json"),
    include_str!("table/sentinel.json"),
];

/// One command or subcommand.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Spec {
    /// The name in lower case; `command|subcommand` for a subcommand.
    pub name: String,
    /// The number of words in a request, including the name; a negative value is a minimum.
    pub arity: i32,
    /// Flags as `COMMAND INFO` shows them.
    pub flags: Vec<String>,
    /// ACL categories without their `@`.
    pub categories: Vec<String>,
    /// Command tips for cluster clients.
    #[serde(default)]
    pub tips: Vec<String>,
    /// The Redis version that introduced it, or this crate's version for an extension.
    pub since: String,
    /// The documentation group.
    pub group: String,
    /// A one-sentence description.
    pub summary: String,
    /// The time complexity, if known.
    pub complexity: Option<String>,
    /// The version that deprecated it.
    pub deprecated_since: Option<String>,
    /// What to use instead.
    pub replaced_by: Option<String>,
    /// Documentation flags, as `COMMAND DOCS` shows them.
    #[serde(default)]
    pub doc_flags: Vec<String>,
    /// Versions and what they changed.
    #[serde(default)]
    pub history: Vec<(String, String)>,
    /// Arguments after the name.
    #[serde(default)]
    pub arguments: Vec<Argument>,
    /// True if only this sentinel has the command.
    #[serde(default)]
    pub extension: bool,
    /// Its index in [`rows`].
    #[serde(skip)]
    pub number: usize,
    /// The indexes of its subcommands.
    #[serde(skip)]
    parts: Vec<usize>,
}

/// An argument of a command.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
#[allow(missing_docs, reason = "the names are self-explanatory")]
pub struct Argument {
    pub name: String,
    /// `string`, `integer`, `oneof`, `block`, ...
    #[serde(rename = "type")]
    pub kind: String,
    /// The text to display, if it differs from the name.
    pub display_text: Option<String>,
    /// The keyword that precedes it.
    pub token: Option<String>,
    /// The version that introduced it.
    pub since: Option<String>,
    /// The version that deprecated it.
    pub deprecated_since: Option<String>,
    /// `optional`, `multiple`, ...
    #[serde(default)]
    pub flags: Vec<String>,
    /// The parts of a `oneof` or a `block`.
    #[serde(default)]
    pub arguments: Vec<Argument>,
}

impl Spec {
    /// Returns the name of its parent command, or its own for a top-level command.
    pub(crate) fn container(&self) -> &str {
        self.name.split('|').next().unwrap_or_default()
    }

    /// Returns true for a subcommand.
    pub(crate) fn is_subcommand(&self) -> bool {
        self.name.contains('|')
    }

    /// Returns true if it has subcommands.
    pub(crate) fn is_container(&self) -> bool {
        !self.parts.is_empty()
    }

    /// Returns true if it has this flag.
    pub(crate) fn has_flag(&self, flag: &str) -> bool {
        self.flags.iter().any(|known| known == flag)
    }

    /// Returns true if it is in this ACL category.
    pub(crate) fn is_in(&self, category: &str) -> bool {
        self.categories.iter().any(|known| known == category)
    }

    /// Returns true if a request of this many words matches the arity.
    pub(crate) fn fits(&self, words: usize) -> bool {
        let wanted = usize::try_from(self.arity.unsigned_abs()).unwrap_or(usize::MAX);
        if self.arity < 0 {
            words >= wanted
        } else {
            words == wanted
        }
    }
}

#[derive(Debug)]
struct Table {
    rows: Vec<Spec>,
    by_name: BTreeMap<String, usize>,
}

static TABLE: LazyLock<Table> = LazyLock::new(|| {
    let rows = |text| -> Vec<Spec> {
        serde_json::from_str(text).expect("the table is a part of the program, and a test reads it")
    };
    let mut rows: Vec<Spec> = FILES.into_iter().flat_map(rows).collect();
    let names = rows.iter().map(|row| row.name.clone());
    let by_name: BTreeMap<String, usize> = names.enumerate().map(|(id, name)| (name, id)).collect();
    for number in 0..rows.len() {
        rows[number].number = number;
        if rows[number].is_subcommand()
            && let Some(&container) = by_name.get(rows[number].container())
        {
            rows[container].parts.push(number);
        }
    }
    Table { rows, by_name }
});

/// Returns all rows, indexed by [`Spec::number`].
pub(crate) fn rows() -> &'static [Spec] {
    &TABLE.rows
}

/// Looks up a row by name, ignoring case. A subcommand is named `command|subcommand`.
pub(crate) fn get(name: &str) -> Option<&'static Spec> {
    let mut name = name.to_ascii_lowercase();
    if let Some(part) = name.strip_prefix("sentinel|") {
        name = format!("sentinel|{}", sentinel_subcommand(part));
    }
    let number = TABLE.by_name.get(&name);
    number.map(|number| &TABLE.rows[*number])
}

/// Returns the subcommands of a command.
pub(crate) fn subcommands(spec: &Spec) -> impl Iterator<Item = &'static Spec> {
    spec.parts.iter().map(|number| &TABLE.rows[*number])
}

/// Returns the commands that are not subcommands.
pub(crate) fn top_level() -> impl Iterator<Item = &'static Spec> {
    TABLE.rows.iter().filter(|row| !row.is_subcommand())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_holds_what_redis_7_2_lists() {
        let listed: Vec<&Spec> = rows().iter().filter(|row| !row.extension).collect();
        assert_eq!(listed.len(), 73);
        assert_eq!(top_level().count(), 15);
        assert_eq!(subcommands(get("client").unwrap()).count(), 17);
        assert_eq!(TABLE.by_name.len(), rows().len(), "names are unique");
        for row in rows() {
            assert!(get(row.container()).is_some(), "{}", row.name);
            let known = |category: &String| CATEGORIES.contains(&category.as_str());
            assert!(row.categories.iter().all(known), "{}", row.name);
            assert!(row.is_in("fast") != row.is_in("slow"), "{}", row.name);
        }
    }

    #[test]
    fn numbers_of_words_count_the_name() {
        let monitor = get("SENTINEL|Monitor").unwrap();
        assert!(monitor.fits(6) && !monitor.fits(5) && !monitor.fits(7));
        let set = get("sentinel|set").unwrap();
        assert!(set.fits(5) && set.fits(50) && !set.fits(4));
    }
}
