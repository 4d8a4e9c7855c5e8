//! The server settings that a product can store, and the note by which a server keeps them.
//!
//! See `docs/design/0030-daily-operations.md`.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fmt;

/// Values by the name of their setting.
pub type Values = BTreeMap<String, String>;

/// The setting of a server that has the note. It is a list of words.
pub const NOTE_SETTING: &str = "ignore-warnings";
/// Redis 6.2 breaks a line of over 1,024 bytes when it rewrites its file.
pub const NOTE_BYTES_MAX: usize = 800;
const NOTE_PREFIX: &str = "codis-settings:";

const INT_MAX: i64 = i32::MAX as i64;
const COUNT: Kind = Kind::Integer(0, INT_MAX);
const PERCENT: Kind = Kind::Integer(1, 99);
const FLAG: Kind = Kind::Word(&["yes", "no"]);
const POLICIES: Kind = Kind::Word(&[
    "noeviction",
    "allkeys-lru",
    "allkeys-lfu",
    "allkeys-random",
    "volatile-lru",
    "volatile-lfu",
    "volatile-random",
    "volatile-ttl",
]);

/// Only values that every server with the setting accepts, and that it reports unchanged: an
/// invalid one would prevent its start.
pub const ALLOWED: &[Setting] = &[
    setting("active-expire-effort", Kind::Integer(1, 10)),
    setting("activerehashing", FLAG),
    setting("appendfsync", Kind::Word(&["always", "everysec", "no"])),
    setting("auto-aof-rewrite-min-size", Kind::Size),
    setting("auto-aof-rewrite-percentage", COUNT),
    setting("dynamic-hz", FLAG),
    setting("hash-max-listpack-entries", COUNT).since(7, 0),
    setting("hash-max-listpack-value", Kind::Size).since(7, 0),
    setting("hz", Kind::Integer(1, 500)),
    setting("latency-monitor-threshold", COUNT),
    setting("latency-tracking", FLAG).since(7, 0),
    setting("lazyfree-lazy-eviction", FLAG),
    setting("lazyfree-lazy-expire", FLAG),
    setting("lazyfree-lazy-server-del", FLAG),
    setting("lazyfree-lazy-user-del", FLAG),
    setting("lazyfree-lazy-user-flush", FLAG),
    setting("lfu-decay-time", COUNT),
    setting("lfu-log-factor", COUNT),
    setting("list-compress-depth", COUNT),
    setting("list-max-listpack-size", Kind::Integer(-5, 65535)).since(7, 0),
    setting(
        "loglevel",
        Kind::Word(&["debug", "verbose", "notice", "warning"]),
    ),
    setting("lua-time-limit", COUNT),
    // Redis blocks while it tries every lower limit of descriptors.
    setting("maxclients", Kind::Integer(128, 200_000)),
    setting("maxmemory", Kind::Size),
    setting("maxmemory-eviction-tenacity", PERCENT),
    setting("maxmemory-policy", POLICIES),
    setting("maxmemory-samples", Kind::Integer(1, 64)),
    setting("no-appendfsync-on-rewrite", FLAG),
    setting("set-max-intset-entries", COUNT),
    setting("set-max-listpack-entries", COUNT).since(7, 2),
    setting("set-max-listpack-value", COUNT).since(7, 2),
    setting("slowlog-log-slower-than", Kind::Integer(-1, INT_MAX)),
    setting("slowlog-max-len", COUNT),
    setting("stream-node-max-bytes", Kind::Size),
    setting("stream-node-max-entries", COUNT),
    setting("tcp-keepalive", COUNT),
    setting("zset-max-listpack-entries", COUNT).since(7, 0),
    setting("zset-max-listpack-value", Kind::Size).since(7, 0),
];

/// A setting on the allow-list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Setting {
    /// Its name at the server.
    pub name: &'static str,
    /// Its values.
    pub kind: Kind,
    /// The first version of Redis that has it. Valkey starts at 7.2.
    pub since: (u32, u32),
}

/// The values of a setting. It displays as their description.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A number in this inclusive range.
    Integer(i64, i64),
    /// Bytes, with a unit of `redis.conf`.
    Size,
    /// One of these words.
    Word(&'static [&'static str]),
}

/// Why a setting is refused. The texts quote no value, since it may be a password.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Invalid {
    /// The name is not on the allow-list.
    #[error(
        "this setting cannot be stored with the product: change it in the servers' files, or \
         choose one of `codis-admin server settings --allowed`"
    )]
    Name,
    /// The value does not fit.
    #[error("invalid value for {}: expected {}", .0.name, .0.kind)]
    Value(Setting),
}

const fn setting(name: &'static str, kind: Kind) -> Setting {
    let since = (6, 2);
    Setting { name, kind, since }
}

impl Setting {
    const fn since(self, major: u32, minor: u32) -> Self {
        let since = (major, minor);
        Self { since, ..self }
    }

    /// Looks a setting up, in any case.
    ///
    /// # Errors
    /// It is not on the allow-list.
    pub fn find(name: &str) -> Result<Self, Invalid> {
        let found = ALLOWED.iter().find(|it| it.name.eq_ignore_ascii_case(name));
        found.copied().ok_or(Invalid::Name)
    }

    /// Returns a value as `CONFIG GET` will report it.
    ///
    /// # Errors
    /// The setting has no such value.
    pub fn normalize(self, value: &str) -> Result<String, Invalid> {
        let value = value.trim().to_ascii_lowercase();
        let number = match self.kind {
            Kind::Word(words) if words.contains(&value.as_str()) => return Ok(value),
            Kind::Word(_) => None,
            Kind::Integer(min, max) => value.parse().ok().filter(|it| (min..=max).contains(it)),
            Kind::Size => bytes(&value).filter(|it| *it >= 0),
        };
        number.map(|it| it.to_string()).ok_or(Invalid::Value(self))
    }
}

fn bytes(text: &str) -> Option<i64> {
    let digits = text.trim_end_matches(|it: char| it.is_ascii_alphabetic());
    let unit = match &text[digits.len()..] {
        "" | "b" => 1,
        "k" => 1000,
        "kb" => 1 << 10,
        "m" => 1_000_000,
        "mb" => 1 << 20,
        "g" => 1_000_000_000,
        "gb" => 1 << 30,
        _ => return None,
    };
    digits.parse::<i64>().ok()?.checked_mul(unit)
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Integer(min, max) => write!(f, "a number from {min} to {max}"),
            Self::Size => f.write_str("a whole number of bytes, kb, mb or gb, such as 1500mb"),
            Self::Word(words) => write!(f, "one of {}", words.join(", ")),
        }
    }
}

/// Returns the valid settings in a value of [`NOTE_SETTING`].
pub fn read_note(text: &str) -> Values {
    let note = text.split(' ').find_map(|it| it.strip_prefix(NOTE_PREFIX));
    let valid = |pair: &str| {
        let (name, value) = pair.split_once('=')?;
        let setting = Setting::find(name).ok()?;
        Some((setting.name.to_owned(), setting.normalize(value).ok()?))
    };
    let pairs = note.unwrap_or_default().split(',');
    pairs.filter_map(valid).collect()
}

/// Returns a value of [`NOTE_SETTING`] with these settings, and with the other words of `text`.
pub fn write_note(text: &str, values: &Values) -> String {
    let pairs = values.iter().map(|(name, value)| format!("{name}={value}"));
    let note = NOTE_PREFIX.to_owned() + &Vec::from_iter(pairs).join(",");
    let others = text.split_whitespace();
    let others = others.filter(|it| !it.starts_with(NOTE_PREFIX));
    Vec::from_iter(others.chain((!values.is_empty()).then_some(note.as_str()))).join(" ")
}
