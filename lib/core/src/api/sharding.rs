//! What would break if the slots of a sharded database were spread over several groups.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

/// Why a request may depend on one group.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Risk {
    /// It needs keys of several slots on one group.
    Fails,
    /// It runs a script or a function, which may use keys that it does not declare.
    Script,
}

/// The requests of one kind from one client.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RiskyRequests {
    /// Why they are listed.
    pub risk: Risk,
    /// The database of the client.
    pub db: u16,
    /// The command. For a transaction, also the first commands in it.
    pub command: String,
    /// The host of the clients, and their name or library if they have one.
    pub client: String,
    /// The number of requests.
    pub count: u64,
}

impl RiskyRequests {
    /// Creates a row.
    pub const fn new(risk: Risk, db: u16, command: String, client: String, count: u64) -> Self {
        Self {
            risk,
            db,
            command,
            client,
            count,
        }
    }
}

/// What one proxy has counted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RiskReport {
    /// For how long it has counted.
    pub seconds: u64,
    /// The same kind and client may have several rows.
    pub requests: Vec<RiskyRequests>,
}

impl RiskReport {
    /// Creates a report.
    pub const fn new(seconds: u64, requests: Vec<RiskyRequests>) -> Self {
        Self { seconds, requests }
    }
}

/// What all proxies have counted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ShardingCheck {
    /// True if there is a proxy, each has answered, and none has counted a request.
    pub is_clean: bool,
    /// Those that would fail come first, and then the most frequent ones.
    pub requests: Vec<RiskyRequests>,
    /// For how many seconds each proxy has counted, by its admin address.
    pub watched: BTreeMap<String, u64>,
    /// Why each of the other proxies has no report.
    pub missing: BTreeMap<String, String>,
}

impl ShardingCheck {
    /// Merges the reports of the proxies.
    pub fn new(reports: Vec<(String, RiskReport)>, missing: BTreeMap<String, String>) -> Self {
        let (mut counts, mut watched) = (BTreeMap::<_, u64>::new(), BTreeMap::new());
        for (proxy, report) in reports {
            watched.insert(proxy, report.seconds);
            for it in report.requests {
                *counts
                    .entry((it.risk, it.db, it.command, it.client))
                    .or_default() += it.count;
            }
        }
        let row = |((risk, db, command, client), count)| {
            RiskyRequests::new(risk, db, command, client, count)
        };
        let mut requests = Vec::from_iter(counts.into_iter().map(row));
        requests.sort_by_key(|it| (it.risk, Reverse(it.count)));
        Self {
            is_clean: requests.is_empty() && missing.is_empty() && !watched.is_empty(),
            requests,
            watched,
            missing,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_complete_and_empty_reports_are_clean() {
        let row = |risk, count| RiskyRequests::new(risk, 0, "EVAL".into(), "a".into(), count);
        let report = |proxy: &str, rows| (proxy.to_owned(), RiskReport::new(9, rows));
        let check = |reports| ShardingCheck::new(reports, BTreeMap::new());
        assert!(check(vec![report("p", vec![])]).is_clean);
        assert!(!check(vec![]).is_clean);
        let missing = BTreeMap::from([("q".to_owned(), "down".to_owned())]);
        assert!(!ShardingCheck::new(vec![report("p", vec![])], missing).is_clean);
        let of_p = report("p", vec![row(Risk::Script, 9), row(Risk::Fails, 1)]);
        let both = check(vec![of_p, report("q", vec![row(Risk::Fails, 2)])]);
        assert!(!both.is_clean);
        assert_eq!(both.requests, [row(Risk::Fails, 3), row(Risk::Script, 9)]);
    }
}
