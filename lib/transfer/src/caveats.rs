//! What a copy cannot keep, or cannot promise to keep (`docs/design/0066-whole-keys.md`).
//!
//! Each caveat has a word. A migration or an import proceeds only if the operator has accepted it.

mod search;
mod unstorable;

use std::collections::BTreeSet;
use std::fmt;

use codis_core::server_version::ServerVersion;

pub use self::search::{Search, find_caveats};
pub use self::unstorable::find_unstorable;

/// The modules whose keys have all their state in their dumps, apart from [`Caveat::Rules`].
const MODULES: [&str; 8] = [
    "ReJSON",
    "bf",
    "json",
    "ldap",
    "lua",
    "search",
    "timeseries",
    "vectorset",
];
/// The words that name no version and no type.
const WORDS: [&str; 4] = [
    "unknown-server",
    "compaction-rules",
    "eviction-flags",
    ELEMENT_LENGTH,
];
/// The word of [`Caveat::Element`].
pub const ELEMENT_LENGTH: &str = "element-length";
/// The type of a time series.
const SERIES: &str = "TSDB-TYPE";
/// The types of those modules, which have nine characters, and those of the servers.
const TYPES: &str = "ReJSON-RL MBbloom-- MBbloomCF TopK-TYPE CMSk-TYPE TDIS-TYPE TSDB-TYPE \
                     bloomfltr vectorset none string list set zset hash stream array bitmap \
                     pathhash";

/// A key, as a message shows it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NamedKey {
    db: u32,
    key: String,
}

/// A reason why a copy may lack a part of its source.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Caveat {
    /// The source has a later version than the known ones, or shows none.
    Version(Option<ServerVersion>),
    /// A key has the type of an unknown module.
    Type(NamedKey, String),
    /// A time series is a part of a compaction rule.
    Rules(NamedKey),
    /// A key is protected from eviction.
    Blessed(NamedKey),
    /// A key has an element that this version of the target cannot read in the source's encoding.
    Element(NamedKey, ServerVersion),
}

/// The words of the caveats that an operator has accepted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Accepted {
    /// Only these.
    Words(BTreeSet<String>),
    /// All, because the operator has seen each.
    All,
}

impl NamedKey {
    pub(crate) fn new(db: u32, key: &[u8]) -> Self {
        let key = key.escape_ascii().to_string();
        Self { db, key }
    }
}

impl Caveat {
    /// Returns the caveat of a key with this type, if it is unknown.
    pub(crate) fn of_type(db: u32, key: &[u8], name: &str) -> Option<Self> {
        let is_known = TYPES.split(' ').any(|it| it == name);
        (!is_known).then(|| Self::Type(NamedKey::new(db, key), name.to_owned()))
    }

    /// Returns the word by which an operator accepts it.
    pub fn word(&self) -> String {
        let [server, rules, flags, length] = WORDS;
        match self {
            Self::Version(Some(version)) => version.word(),
            Self::Type(_, name) => format!("type-{name}"),
            Self::Version(None) => server.to_owned(),
            Self::Rules(_) => rules.to_owned(),
            Self::Blessed(_) => flags.to_owned(),
            Self::Element(..) => length.to_owned(),
        }
    }

    /// Returns true if a text has the form of such a word.
    pub fn is_word(text: &str) -> bool {
        let is_version = |it: &str| ServerVersion::parse(&format!("{it}.0"), false).is_some();
        match text.split_once('-') {
            Some(("redis" | "valkey", version)) => {
                is_version(version) && version.matches('.').count() == 1
            }
            Some(("type", name)) => {
                (1..=32).contains(&name.len()) && name.bytes().all(|it| it.is_ascii_graphic())
            }
            _ => WORDS.contains(&text),
        }
    }

    /// Returns true if a copy certainly lacks something.
    pub const fn is_loss(&self) -> bool {
        matches!(self, Self::Rules(_) | Self::Blessed(_))
    }
}

impl Accepted {
    /// Returns true if a copy may proceed despite a caveat.
    pub fn allows(&self, caveat: &Caveat) -> bool {
        match self {
            Self::Words(words) => words.contains(&caveat.word()),
            Self::All => true,
        }
    }
}

impl Default for Accepted {
    fn default() -> Self {
        Self::Words(BTreeSet::new())
    }
}

/// Returns true if the text of `INFO` names a module that is not known.
pub(crate) fn has_unknown_module(info: &str) -> bool {
    let modules = codis_core::applies::modules(info);
    modules.iter().any(|it| !MODULES.contains(it))
}

impl fmt::Display for NamedKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the key {} of database {}", self.key, self.db)
    }
}

impl fmt::Display for Caveat {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const AS_DUMP: &str = "Each key would be copied as its DUMP, which may lack a part of it";
        match self {
            Self::Version(Some(version)) => write!(
                f,
                "the source runs {version}, which this version of Codis HA does not know. {AS_DUMP}"
            ),
            Self::Version(None) => write!(f, "the source shows no version. {AS_DUMP}"),
            Self::Type(key, name) => write!(
                f,
                "{key} has the type {name} of an unknown module. Such a key would be copied as its \
                 DUMP, which may lack a part of it"
            ),
            Self::Rules(key) => write!(
                f,
                "{key} is a time series with a compaction rule. A copy has no rules, so \
                 TS.CREATERULE must create them again"
            ),
            Self::Blessed(key) => write!(
                f,
                "{key} is protected from eviction. A copy is not, so BLESS SET must protect it \
                 again"
            ),
            Self::Element(key, target) => write!(
                f,
                "{key} has an element of a length that crashes {target} in the source's encoding: \
                 see \"Versions that do not mix\" in docs/requirements.md"
            ),
        }
    }
}
