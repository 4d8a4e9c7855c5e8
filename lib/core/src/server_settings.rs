//! The server settings that a product can store, and the note by which a server keeps them.
//!
//! See `docs/design/0030-daily-operations.md`.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fmt;

use crate::buffers::{LIMIT_SETTING, MIB};

/// Values by the name of their setting.
pub type Values = BTreeMap<String, String>;

/// The setting of a server that has the note. It is a list of words.
pub const NOTE_SETTING: &str = "ignore-warnings";
/// Redis 6.2 breaks a line of over 1,024 bytes when it rewrites its file.
pub const NOTE_BYTES_MAX: usize = 800;
const NOTE_PREFIX: &str = "codis-settings:";
/// The start of the word in the note with the memory settings of the server's own file.
pub const FILE_PREFIX: &str = "codis-file:";
/// The start of the word in the note of a spare with the name and the id of its product.
pub const OWNER_PREFIX: &str = "codis-owner:";
/// The word in the note of a server that starts parked if it is a master.
pub const PARKS_WORD: &str = "codis-parks";
/// The setting by which a parked master refuses reads.
pub const STALE_SETTING: &str = "replica-serve-stale-data";
/// The word in the note of a server whose start has turned [`STALE_SETTING`] off.
pub const STALE_WORD: &str = "codis-stale";
/// The settings behind [`FILE_PREFIX`], with the defaults of Redis.
pub const FILE_SETTINGS: [(&str, &str); 2] =
    [("maxmemory", "0"), ("maxmemory-policy", "noeviction")];
/// What stands for a space within a word of the note.
const SPACE: &str = "/";

/// The output buffer limit of replicas. Each class of clients is a setting of its own.
pub const REPLICA_LIMIT: &str = "client-output-buffer-limit replica";
/// The output buffer limit of normal clients, which include the proxies.
pub const NORMAL_LIMIT: &str = "client-output-buffer-limit normal";
/// The limit on the memory of all clients. A server closes those that use the most.
pub const CLIENTS_LIMIT: &str = "maxmemory-clients";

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
    setting(NORMAL_LIMIT, Kind::Limit),
    setting("client-output-buffer-limit pubsub", Kind::Limit),
    setting(REPLICA_LIMIT, Kind::Limit),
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
    setting(CLIENTS_LIMIT, Kind::Size).since(7, 0),
    setting("maxmemory-eviction-tenacity", PERCENT),
    setting("maxmemory-policy", POLICIES),
    setting("maxmemory-samples", Kind::Integer(1, 64)),
    setting("no-appendfsync-on-rewrite", FLAG),
    setting("repl-diskless-sync", FLAG),
    setting("replica-lazy-flush", FLAG),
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
    /// The hard limit of an output buffer, its soft limit, and the seconds of that.
    Limit,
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
    /// The limits of output buffers lack their classes.
    #[error(
        "invalid value for {LIMIT_SETTING}: expected a class (normal, replica or pubsub) and its \
         limits in one argument, such as 'replica 4gb 1gb 60'"
    )]
    Classes,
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
        let name = name.to_ascii_lowercase().replace(" slave", " replica");
        let found = ALLOWED.iter().find(|it| it.name == name);
        found.copied().ok_or(Invalid::Name)
    }

    /// Like [`Self::find`], but the name of the output buffer limits stands for all classes.
    ///
    /// # Errors
    /// It is not on the allow-list.
    pub fn find_all(name: &str) -> Result<Vec<Self>, Invalid> {
        match name.eq_ignore_ascii_case(LIMIT_SETTING) {
            true => Ok(Vec::from_iter(
                ALLOWED.iter().copied().filter(|it| it.kind == Kind::Limit),
            )),
            false => Ok(vec![Self::find(name)?]),
        }
    }

    /// Returns a value as `CONFIG GET` will report it.
    ///
    /// # Errors
    /// The setting has no such value.
    pub(crate) fn normalize(self, value: &str) -> Result<String, Invalid> {
        let value = value.trim().to_ascii_lowercase();
        let number = match self.kind {
            Kind::Word(words) if words.contains(&value.as_str()) => return Ok(value),
            Kind::Word(_) => None,
            Kind::Limit => return limit(&value).ok_or(Invalid::Value(self)),
            Kind::Integer(min, max) => value.parse().ok().filter(|it| (min..=max).contains(it)),
            Kind::Size => bytes(&value).filter(|it| *it >= 0),
        };
        number.map(|it| it.to_string()).ok_or(Invalid::Value(self))
    }
}

/// Returns the settings and values that the arguments of a `CONFIG SET` stand for.
///
/// # Errors
/// A name is not on the allow-list, or a value does not fit.
pub fn parse(name: &str, value: &str) -> Result<Values, Invalid> {
    let one = |name: &str, value: &str| {
        let setting = Setting::find(name)?;
        Ok((setting.name.to_owned(), setting.normalize(value)?))
    };
    if !name.eq_ignore_ascii_case(LIMIT_SETTING) {
        return Ok(Values::from([one(name, value)?]));
    }
    let words: Vec<&str> = value.split_whitespace().collect();
    let (classes @ [_, ..], []) = words.as_chunks::<4>() else {
        return Err(Invalid::Classes);
    };
    let class = |[class, limits @ ..]: &[&str; 4]| {
        let name = format!("{LIMIT_SETTING} {class}");
        Setting::find(&name).map_err(|_| Invalid::Classes)?;
        one(&name, &limits.join(" "))
    };
    classes.iter().map(class).collect()
}

/// Returns the name under which `CONFIG GET` reports a setting.
pub fn parameter(name: &str) -> &str {
    name.split(' ').next().unwrap_or(name)
}

/// Returns the value of a setting in the reply to `CONFIG GET` for its [`parameter`].
pub fn reported(name: &str, reply: &str) -> Option<String> {
    let Some((_, class)) = name.split_once(' ') else {
        return Some(reply.to_owned());
    };
    let words: Vec<&str> = reply.split(' ').collect();
    let mut classes = words.as_chunks::<4>().0.iter();
    let found = classes.find(|it| it[0].replace("slave", "replica") == class)?;
    Some(found[1..].join(" "))
}

/// Returns the value that `CONFIG SET` takes for the [`parameter`] of a setting.
pub fn argument(name: &str, value: &str) -> String {
    match name.split_once(' ') {
        Some((_, class)) => format!("{} {value}", class.replace("replica", "slave")),
        None => value.to_owned(),
    }
}

/// A limit below 1 MiB could disconnect the dashboard before it can correct that.
fn limit(text: &str) -> Option<String> {
    let words: Vec<&str> = text.split_whitespace().collect();
    let [hard, soft, seconds] = words.try_into().ok()?;
    let size = |text| {
        let size = u64::try_from(bytes(text)?).ok();
        size.filter(|it| *it == 0 || *it >= MIB)
    };
    let seconds = seconds.parse::<i32>().ok().filter(|it| *it >= 0)?;
    Some(format!("{} {} {seconds}", size(hard)?, size(soft)?))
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
            Self::Limit => {
                f.write_str("HARD SOFT SECONDS, such as 4gb 1gb 60; a size is 0 or at least 1mb")
            }
        }
    }
}

/// Returns the valid settings in a value of [`NOTE_SETTING`].
pub fn read_note(text: &str) -> Values {
    let valid = |(name, value): (String, String)| {
        let setting = Setting::find(&name).ok()?;
        Some((setting.name.to_owned(), setting.normalize(&value).ok()?))
    };
    let pairs = read_pairs(text, NOTE_PREFIX).into_iter();
    pairs.filter_map(valid).collect()
}

/// Returns a value of [`NOTE_SETTING`] with these settings, and with the other words of `text`.
pub fn write_note(text: &str, values: &Values) -> String {
    write_pairs(text, NOTE_PREFIX, values)
}

/// Returns the names and values in the word of a note that starts with `prefix`.
pub fn read_pairs(text: &str, prefix: &str) -> Values {
    let word = text.split(' ').find_map(|it| it.strip_prefix(prefix));
    let word = word.unwrap_or_default().replace(SPACE, " ");
    let pairs = word.split(',').filter_map(|it| it.split_once('='));
    pairs.map(|it| (it.0.to_owned(), it.1.to_owned())).collect()
}

/// Returns a note in which the word that starts with `prefix` has these names and values.
pub fn write_pairs(text: &str, prefix: &str, values: &Values) -> String {
    let pairs = values.iter().map(|(name, value)| format!("{name}={value}"));
    let word = prefix.to_owned() + &Vec::from_iter(pairs).join(",").replace(' ', SPACE);
    replace_word(text, prefix, (!values.is_empty()).then_some(&word))
}

/// Returns true if a note has this word.
pub fn has_word(text: &str, word: &str) -> bool {
    text.split_whitespace().any(|it| it == word)
}

/// Returns a note with `word` in place of the one that starts with `prefix`.
pub fn replace_word(text: &str, prefix: &str, word: Option<&str>) -> String {
    let others = text.split_whitespace().filter(|it| !it.starts_with(prefix));
    Vec::from_iter(others.chain(word)).join(" ")
}
