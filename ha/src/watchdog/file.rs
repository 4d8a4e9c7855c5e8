//! `zoo-watchdog.conf`: `key = value` lines with comments.
//!
//! ```text
//! # host:port,host:port
//! zkServersList = 10.0.0.1:2181,10.0.0.2:2181
//! logLevel = DEBUG
//! logFile = ./zoo-watchdog.log
//! ```

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::time::Duration;

use codis_core::units::TimeSpan;
use codis_runtime::config::{TextError, read_text};
use codis_runtime::secret::check_address;

/// The default port of a ZooKeeper server.
const ZOOKEEPER_PORT: u16 = 2181;
const SERVERS: &str = "zkServersList";
const LOG_LEVEL: &str = "logLevel";
const LOG_FILE: &str = "logFile";
const DOWN_AFTER: &str = "serverDownAfter";
const SESSION: &str = "sessionTimeout";
const KEYS: [&str; 5] = [SERVERS, LOG_LEVEL, LOG_FILE, DOWN_AFTER, SESSION];

/// The contents of the file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Settings {
    /// `host:port,host:port`, optionally followed by a root node.
    pub zookeeper: String,
    /// The level, by its name in Codis.
    pub log_level: String,
    /// `None` means standard error.
    pub log_file: Option<PathBuf>,
    /// A server is dead after this long without an answer.
    pub down_after: Duration,
    /// How long a registration outlives its watchdog.
    pub session: Duration,
    /// Keys without effect.
    pub warnings: Vec<String>,
}

/// Why a file cannot be used.
#[allow(missing_docs, reason = "the names are self-explanatory")]
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    /// It cannot be read.
    #[error("{}: {reason}", .file.display())]
    Read { file: PathBuf, reason: TextError },
    /// A line is wrong, or one is missing.
    #[error("{}: {problem}", .file.display())]
    Problem {
        file: PathBuf,
        /// What is wrong, and what is expected.
        problem: String,
    },
}

impl Settings {
    /// Reads the file.
    ///
    /// # Errors
    /// See [`Error`].
    pub(crate) fn load(file: &Path) -> Result<Self, Error> {
        let text = read_text(file).map_err(|reason| Error::Read {
            file: file.to_owned(),
            reason,
        })?;
        Self::parse(&text).map_err(|problem| Error::Problem {
            file: file.to_owned(),
            problem,
        })
    }

    fn parse(text: &str) -> Result<Self, String> {
        let mut warnings = Vec::new();
        let mut values = BTreeMap::new();
        for (at, line) in text.split(['\n', '\r']).enumerate() {
            let at = at + 1;
            let Some((key, value)) =
                entry(line).map_err(|problem| format!("line {at}: {problem}"))?
            else {
                continue;
            };
            let Some(known) = KEYS.iter().find(|known| known.eq_ignore_ascii_case(key)) else {
                warnings.push(format!("line {at}: {key} has no effect"));
                continue;
            };
            if let Some((before, _)) = values.insert(*known, (at, value)) {
                return Err(format!(
                    "{known} is set in line {before} and in line {at}: remove one"
                ));
            }
        }
        let value = |key: &str| values.get(key).filter(|(_, value)| !value.is_empty());
        let (at, servers) = value(SERVERS).ok_or_else(|| {
            format!("{SERVERS} is missing: add the line `{SERVERS} = host:2181,host:2181`")
        })?;
        check_address(SERVERS, servers).map_err(|error| format!("line {at}: {error}"))?;
        let zookeeper = servers_of(servers).map_err(|bad| {
            format!("line {at}: {SERVERS}: invalid address `{bad}`, expected host:port,host:port")
        })?;
        let log_level = match value(LOG_LEVEL) {
            None => "debug",
            Some((at, name)) => level(name).ok_or_else(|| {
                format!("line {at}: {LOG_LEVEL} is `{name}`, expected DEBUG, INFO, WARN or ERROR")
            })?,
        };
        let span = |key: &str, default: u64, limits: RangeInclusive<u64>| match value(key) {
            None => Ok(Duration::from_millis(default)),
            Some((at, text)) => {
                let span = text.parse::<TimeSpan>().ok().map(TimeSpan::duration);
                let is_fine = |span: &Duration| {
                    limits.contains(&u64::try_from(span.as_millis()).unwrap_or(u64::MAX))
                };
                span.filter(is_fine).ok_or_else(|| {
                    let (least, most) = (limits.start(), limits.end());
                    format!("line {at}: {key} is `{text}`, expected {least}ms to {most}ms")
                })
            }
        };
        Ok(Self {
            zookeeper,
            log_level: log_level.to_owned(),
            log_file: value(LOG_FILE).map(|(_, file)| PathBuf::from(file)),
            down_after: span(DOWN_AFTER, 5_000, 500..=600_000)?,
            session: span(SESSION, 6_000, 1_000..=60_000)?,
            warnings,
        })
    }
}

/// Returns the key and value of a line; `None` for a blank line, a comment or a heading.
fn entry(line: &str) -> Result<Option<(&str, String)>, String> {
    let line = line.trim_matches(|c: char| c.is_whitespace() || c.is_control());
    if line.is_empty() || line.starts_with(['#', ';', '[']) || line.starts_with("//") {
        return Ok(None);
    }
    let is_key = |c: char| c.is_ascii_alphanumeric() || "_-.".contains(c);
    let (key, rest) = line.split_at(line.find(|c| !is_key(c)).unwrap_or(line.len()));
    let rest = rest.trim_start();
    let value = rest.strip_prefix(['=', ':', '＝', '：']).unwrap_or(rest);
    if key.is_empty() || (value.len() == rest.len() && !rest.is_empty()) {
        return Err(format!("expected `key = value`, found `{line}`"));
    }
    Ok(Some((key, plain(value.trim())?)))
}

/// Strips the quotes and the trailing comment from a value.
fn plain(value: &str) -> Result<String, String> {
    let pairs = [('"', '"'), ('\'', '\''), ('“', '”'), ('‘', '’')];
    let quotes = pairs.iter().find(|(open, _)| value.starts_with(*open));
    if let Some((open, close)) = quotes {
        let inner = &value[open.len_utf8()..];
        let (inner, behind) = inner
            .split_once(*close)
            .ok_or_else(|| format!("{value}: the closing quote is missing"))?;
        let behind = behind.trim_start();
        if !behind.is_empty() && !behind.starts_with(['#', ';']) {
            return Err(format!("unexpected `{behind}` after the closing quote"));
        }
        return Ok(inner.trim().to_owned());
    }
    let is_comment = |(at, _): &(usize, &str)| value[..*at].ends_with(char::is_whitespace);
    let end = value.match_indices('#').find(is_comment);
    let value = end.map_or(value, |(at, _)| &value[..at]);
    Ok(value.trim_end().to_owned())
}

/// Converts a list of servers for the client library, or returns the invalid entry.
fn servers_of(list: &str) -> Result<String, String> {
    let (servers, root) = match list.find('/') {
        Some(at) => list.split_at(at),
        None => (list, ""),
    };
    let is_gap = |c: char| c.is_whitespace() || [',', ';', '，', '、'].contains(&c);
    let servers = servers.split(is_gap).filter(|server| !server.is_empty());
    let servers: Result<Vec<_>, _> = servers.map(server_of).collect();
    let servers = servers?;
    if servers.is_empty() {
        return Err(list.to_owned());
    }
    Ok(servers.join(",") + root.trim_end_matches('/'))
}

fn server_of(text: &str) -> Result<String, String> {
    let is_whole = text.contains(':') && !text.ends_with(']');
    let full = if is_whole {
        text.to_owned()
    } else {
        format!("{text}:{ZOOKEEPER_PORT}")
    };
    match full.parse::<codis_core::addr::Addr>() {
        Ok(addr) if addr.port() > 0 => Ok(addr.to_string()),
        _ => Err(text.to_owned()),
    }
}

/// Converts a log4j level to its name in Codis.
fn level(name: &str) -> Option<&'static str> {
    Some(match name.to_ascii_lowercase().as_str() {
        "all" | "trace" | "debug" => "debug",
        "info" | "notice" => "info",
        "warn" | "warning" => "warn",
        "error" | "fatal" => "error",
        "off" | "none" => "none",
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Settings {
        Settings::parse(text).unwrap()
    }

    #[test]
    fn the_usual_file_is_read() {
        let settings = read(
            "# servers\n\nzkServersList = 10.0.0.1:2181,10.0.0.2:2181\n\n# level\n\
             logLevel = DEBUG\n\n# file\nlogFile = ./zoo-watchdog.log\n",
        );
        let expected = Settings {
            zookeeper: "10.0.0.1:2181,10.0.0.2:2181".to_owned(),
            log_level: "debug".to_owned(),
            log_file: Some("./zoo-watchdog.log".into()),
            down_after: Duration::from_secs(5),
            session: Duration::from_secs(6),
            warnings: Vec::new(),
        };
        assert_eq!(settings, expected);
    }

    #[test]
    fn spellings_of_people_give_the_same() {
        for text in [
            "zkserverslist=a:1,b:2",
            "# both\rzkServersList = a:1,b:2\r",
            "  ZKSERVERSLIST : \"a:1, b:2\"  # both",
            "[watchdog]\nzkServersList = a:1;b:2",
            "zkServersList = a:1 b:2 # both",
            "zkServersList = “a:1，b:2”",
            "//\nzkServersList\t=\ta:1,b:2,\t",
            "\u{a0}zkServersList = 'a:1,b:2/' ; both",
        ] {
            assert_eq!(read(text).zookeeper, "a:1,b:2", "{text}");
        }
        assert_eq!(
            read("zkServersList = a,[::1]/x/y/").zookeeper,
            "a:2181,[::1]:2181/x/y"
        );
        let settings = read("zkServersList=a\nserverDownAfter=2s\nSessionTimeout=10s\nx = 1");
        assert_eq!(settings.down_after, Duration::from_secs(2));
        assert_eq!(settings.session, Duration::from_secs(10));
        assert_eq!(settings.warnings, ["line 4: x has no effect"]);
    }

    #[test]
    fn what_is_wrong_is_named_with_its_line() {
        for (text, told) in [
            ("", "zkServersList is missing"),
            ("zkServersList =", "zkServersList is missing"),
            (
                "\nzkServersList = a:x",
                "line 2: zkServersList: invalid address `a:x`",
            ),
            ("zkServersList = a:0", "invalid address `a:0`"),
            ("zkServersList = /root", "invalid address `/root`"),
            ("zkServersList = \"a:1", "closing quote"),
            ("zkServersList a:1", "line 1: expected `key = value`"),
            (
                "zkServersList=a\nlogLevel = loud",
                "line 2: logLevel is `loud`",
            ),
            (
                "zkServersList=a\nserverDownAfter = 1ms",
                "expected 500ms to 600000ms",
            ),
            (
                "zkServersList=a\nzkServersList=b",
                "in line 1 and in line 2",
            ),
        ] {
            let problem = Settings::parse(text).unwrap_err();
            assert!(problem.contains(told), "{text}: {problem}");
        }
    }
}
