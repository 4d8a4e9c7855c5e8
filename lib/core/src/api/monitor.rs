//! The recent requests of proxies, which readers poll with a cursor.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::escape::{push_quoted, unescape};
use crate::glob;

/// A request of a client. It displays as a line of `MONITOR`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct MonitoredRequest {
    /// When the proxy read it, in microseconds since 1970.
    pub time_us: u64,
    /// The client's database.
    pub db: u16,
    /// The client's id.
    pub id: u64,
    /// The client's address.
    pub addr: String,
    /// The client's name.
    pub name: String,
    /// The command and its arguments, [escaped](crate::escape::escape), without passwords.
    pub args: Vec<String>,
    /// The indexes of the arguments that are keys.
    pub keys: Vec<usize>,
}

impl fmt::Display for MonitoredRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (seconds, micros) = (self.time_us / 1_000_000, self.time_us % 1_000_000);
        let mut line = format!("{seconds}.{micros:06} [{} {}]", self.db, self.addr);
        for argument in &self.args {
            line.push(' ');
            push_quoted(&mut line, &unescape(argument));
        }
        f.write_str(&line)
    }
}

/// Selects the requests that meet all its conditions. An empty member is no condition.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct MonitorFilter {
    /// One of the keys is this one, or matches it as a pattern of `KEYS`.
    pub key: String,
    /// The command is one of these.
    pub commands: Vec<String>,
    /// The client's id, address, host or name.
    pub client: String,
}

impl MonitorFilter {
    /// Returns true if it selects the request.
    pub fn matches(&self, request: &MonitoredRequest) -> bool {
        let command = request.args.first().map_or("", String::as_str);
        let is_command = |it: &String| it.eq_ignore_ascii_case(command);
        let is_client = || {
            let host = crate::addr::host_of(&request.addr);
            [&request.addr, host, &request.name].contains(&self.client.as_str())
                || self.client.parse() == Ok(request.id)
        };
        let has_key = || {
            let pattern = unescape(&self.key);
            let mut keys = request.keys.iter().filter_map(|at| request.args.get(*at));
            keys.any(|key| *key == self.key || glob::matches(&pattern, &unescape(key)))
        };
        (self.commands.is_empty() || self.commands.iter().any(is_command))
            && (self.client.is_empty() || is_client())
            && (self.key.is_empty() || has_key())
    }
}

/// A poll of one proxy.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct MonitorPoll {
    /// The cursor of the last batch. Without one, the answer has only a cursor.
    pub cursor: Option<u64>,
    /// Which requests to return.
    pub filter: MonitorFilter,
    /// A client asks, so `proxy_allow_monitor` applies.
    pub is_for_client: bool,
}

/// The answer of one proxy.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct MonitorBatch {
    /// The cursor for the next poll.
    pub cursor: u64,
    /// Oldest first.
    pub requests: Vec<MonitoredRequest>,
    /// Requests since the last cursor were discarded, or not recorded.
    pub has_gap: bool,
}

/// A poll of all proxies.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct MonitorQuery {
    /// Those of the last answer.
    pub cursors: BTreeMap<String, u64>,
    /// Which requests to return.
    pub filter: MonitorFilter,
}

/// The answer of all proxies.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct MonitorReport {
    /// The cursors for the next poll, by admin address.
    pub cursors: BTreeMap<String, u64>,
    /// Oldest first.
    pub requests: Vec<MonitoredRequest>,
    /// The admin addresses of the proxies whose requests have a gap.
    pub gaps: Vec<String>,
    /// Why proxies are not included, by admin address.
    pub missing: BTreeMap<String, String>,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request() -> MonitoredRequest {
        MonitoredRequest {
            time_us: 5_000_042,
            db: 3,
            id: 7,
            addr: "10.0.0.1:4000".to_owned(),
            name: "web".to_owned(),
            args: ["set", "user:1", "\"ä\\x0a"].map(str::to_owned).into(),
            keys: vec![1],
        }
    }

    #[test]
    fn a_line_has_the_format_of_redis() {
        let line = r#"5.000042 [3 10.0.0.1:4000] "set" "user:1" "\"\xc3\xa4\n""#;
        assert_eq!(request().to_string(), line);
    }

    #[test]
    fn a_filter_needs_all_its_conditions() {
        let matches = |key: &str, command: &str, client: &str| {
            let filter = MonitorFilter {
                key: key.to_owned(),
                commands: command.split_whitespace().map(str::to_owned).collect(),
                client: client.to_owned(),
            };
            filter.matches(&request())
        };
        assert!(matches("user:*", "GET SET", "10.0.0.1") && matches("", "", "7"));
        assert!(!matches("set", "", "") && !matches("", "get", "") && !matches("", "", "we"));
    }
}
