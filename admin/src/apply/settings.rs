//! The settings of the programs in a description, and their forms in the programs' files.

pub(crate) mod rules;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;

use codis_core::server_settings::{self, Values};
use codis_core::units::{ByteSize, TimeSpan};
use serde_json::json;

/// The key of `[server]` that names the program. It is no directive of Redis.
pub(crate) const SERVER_PROGRAM: &str = "program";
pub(crate) const SHIPPED_SERVER: &str = include_str!("../../../conf/server.conf");
pub(crate) const SHIPPED_PROXY: &str = include_str!("../../../conf/proxy.toml");
pub(crate) const SHIPPED_DASHBOARD: &str = include_str!("../../../conf/dashboard.toml");

/// A table of settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Program {
    Server,
    Sentinel,
    Proxy,
    Dashboard,
    /// The flags of codis-fe.
    Page,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Value {
    Text(String),
    Number(i64),
    Flag(bool),
    /// A directive that has several lines.
    List(Vec<String>),
}

pub(crate) type Table = BTreeMap<String, Value>;

/// The tables that have a key.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Settings(pub BTreeMap<Program, Table>);

impl Program {
    pub(crate) const ALL: [Self; 5] = [
        Self::Server,
        Self::Sentinel,
        Self::Proxy,
        Self::Dashboard,
        Self::Page,
    ];

    pub(crate) const fn as_str(self) -> &'static str {
        match self {
            Self::Server => "server",
            Self::Sentinel => "sentinel",
            Self::Proxy => "proxy",
            Self::Dashboard => "dashboard",
            Self::Page => "page",
        }
    }

    /// Returns true if its file has the syntax of `redis.conf`.
    pub(crate) const fn has_directives(self) -> bool {
        matches!(self, Self::Server | Self::Sentinel)
    }
}

impl Value {
    pub(crate) fn toml(&self) -> String {
        match self {
            Self::Text(text) => json!(text).to_string(),
            Self::Number(number) => number.to_string(),
            Self::Flag(flag) => flag.to_string(),
            Self::List(texts) => {
                let quoted = texts.iter().map(|it| json!(it).to_string());
                format!("[{}]", Vec::from_iter(quoted).join(", "))
            }
        }
    }

    /// Returns what follows the name in each line of a directive.
    pub(crate) fn arguments(&self) -> Vec<String> {
        match self {
            Self::Text(text) if text.is_empty() => vec!["\"\"".to_owned()],
            Self::Text(text) => vec![text.clone()],
            Self::Number(number) => vec![number.to_string()],
            Self::Flag(flag) => vec![if *flag { "yes" } else { "no" }.to_owned()],
            Self::List(texts) => texts.clone(),
        }
    }

    /// Returns the number, also if it was written as text.
    pub(crate) fn count(&self) -> Option<i64> {
        self.arguments().concat().parse().ok()
    }

    /// Returns true if a process that reports `shown` has this value.
    pub(crate) fn is_shown_as(&self, shown: &str) -> bool {
        let text = match self {
            Self::Flag(flag) => return ["yes", "true"].contains(&shown) == *flag,
            Self::Text(text) => text.trim_matches('"').to_ascii_lowercase(),
            Self::Number(number) => number.to_string(),
            // A server reports no single line of those.
            Self::List(_) => return true,
        };
        let shown = shown.to_ascii_lowercase();
        let redis_size = |it: &str| server_settings::parse("maxmemory", it).ok();
        let size = |it: &str| it.parse::<ByteSize>().ok();
        let span = |it: &str| it.replace("off", "0").parse::<TimeSpan>().ok();
        // A server reorders the letters of `notify-keyspace-events`.
        let letters = |it: &str| {
            let mut letters = Vec::from_iter(it.chars());
            letters.sort_unstable();
            it.chars().all(char::is_alphabetic).then_some(letters)
        };
        text == shown
            || redis_size(&text).is_some_and(|it| Some(it) == redis_size(&shown))
            || size(&text).is_some_and(|it| Some(it) == size(&shown))
            || span(&text).is_some_and(|it| Some(it) == span(&shown))
            || letters(&text).is_some_and(|it| Some(it) == letters(&shown))
    }
}

impl Settings {
    /// Returns the settings of a program, with those of `host` in the place of these.
    pub(crate) fn of(&self, program: Program, host: &Self) -> Table {
        let tables = [self, host].into_iter().filter_map(|it| it.0.get(&program));
        tables.flat_map(Table::clone).collect()
    }

    /// Iterates over all settings.
    pub(crate) fn all(&self) -> impl Iterator<Item = (Program, &String, &Value)> {
        let tables = self.0.iter();
        tables.flat_map(|(program, table)| table.iter().map(|it| (*program, it.0, it.1)))
    }

    /// Returns the values of `[server]` that a running server can take, as it reports them.
    pub(crate) fn live_values(&self) -> Values {
        let table = self.0.get(&Program::Server).into_iter().flatten();
        let lines = table.flat_map(|(key, value)| {
            let arguments = value.arguments().into_iter();
            arguments.filter_map(move |it| server_settings::parse(key, &it).ok())
        });
        lines.flatten().collect()
    }

    /// Returns the tables in TOML. `prefix` precedes their names.
    pub(crate) fn text(&self, prefix: &str) -> String {
        let table = |(program, table): (&Program, &Table)| {
            let line = |(key, value): (&String, &Value)| match key.contains('.') {
                true => format!("\n\"{key}\" = {}", value.toml()),
                false => format!("\n{key} = {}", value.toml()),
            };
            let lines = String::from_iter(table.iter().map(line));
            format!("\n\n[{prefix}{}]{lines}", program.as_str())
        };
        self.0.iter().map(table).collect()
    }
}

/// Iterates over the directives of the shipped `server.conf`.
pub(crate) fn shipped_directives() -> impl Iterator<Item = (&'static str, &'static str)> + Clone {
    let lines = SHIPPED_SERVER.lines().filter(|it| !it.starts_with('#'));
    lines.filter_map(|it| it.split_once(' '))
}
