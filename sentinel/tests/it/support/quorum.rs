//! A master, replicas, and three sentinels that know each other.

use std::time::{Duration, Instant};

use super::{Sentinel, Server, wait_for};

/// The `failover-timeout` of quorums.
const FAILOVER_TIMEOUT_MILLIS: u32 = 15_000;

/// Which implementation a sentinel runs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Kind {
    Ours,
    Stock,
}

/// The servers and sentinels of one monitored master.
pub(crate) struct Quorum {
    pub servers: Vec<Server>,
    pub sentinels: Vec<Sentinel>,
}

impl Quorum {
    /// Starts a quorum, and waits until discovery is complete. The first server is the master `m`.
    pub(crate) fn start(kinds: &[Kind], replicas: usize, lines: &str) -> Self {
        Self::with(Server::start(), kinds, replicas, lines)
    }

    /// Like [`Self::start`], with a given master.
    pub(crate) fn with(master: Server, kinds: &[Kind], replicas: usize, lines: &str) -> Self {
        // A stock sentinel connects to a new master up to 1 s after a failover. With a down-after
        // of 1 s, it would sometimes replace that master too.
        let has_stock = kinds.iter().any(|kind| matches!(kind, Kind::Stock));
        let down_after = if has_stock { 2000 } else { 1000 };
        // A stock sentinel retries a split vote after twice the failover-timeout, which is minutes
        // by default.
        let lines = format!(
            "sentinel monitor m {} 2\nsentinel down-after-milliseconds m {down_after}\n\
             sentinel failover-timeout m {FAILOVER_TIMEOUT_MILLIS}\n{lines}",
            master.words()
        );
        let mut servers = vec![master];
        for _ in 0..replicas {
            let replica = Server::replica_of(&servers[0]);
            servers.push(replica);
        }
        let start = |kind: &Kind| match kind {
            Kind::Ours => Sentinel::ours(&lines),
            Kind::Stock => Sentinel::stock(&lines),
        };
        let sentinels: Vec<Sentinel> = kinds.iter().map(start).collect();
        let quorum = Self { servers, sentinels };
        quorum.wait_until_complete();
        quorum
    }

    /// Waits until every sentinel knows all peers and replicas.
    pub(crate) fn wait_until_complete(&self) {
        let peers = (self.sentinels.len() - 1).to_string();
        let replicas = (self.servers.len() - 1).to_string();
        for sentinel in &self.sentinels {
            wait_for("a sentinel knows everybody", || {
                sentinel.master_field("num-other-sentinels") == peers
                    && sentinel.master_field("num-slaves") == replicas
                    && sentinel.master_field("flags") == "master"
            });
        }
        // A stock sentinel promotes only a replica whose INFO it has seen.
        for sentinel in &self.sentinels {
            wait_for("replicas are seen in sync", || {
                let replicas = sentinel.call("SENTINEL REPLICAS m");
                let replicas = replicas.as_array().unwrap();
                let ready = |r: &&codis_core::resp::Value| {
                    super::client::field(r, "master-link-status").as_deref() == Some("ok")
                };
                replicas.iter().filter(ready).count() == self.servers.len() - 1
            });
        }
    }

    /// Waits until all sentinels report a surviving server as master, and it has that role. Returns
    /// its index and the time taken.
    pub(crate) fn wait_for_switch(&self, from: usize) -> (usize, Duration) {
        let begin = Instant::now();
        let old = self.servers[from].words();
        let mut new = old.clone();
        for sentinel in &self.sentinels {
            wait_for("a sentinel has switched", || {
                new = sentinel.master();
                new != old
            });
        }
        let took = begin.elapsed();
        let index = self.servers.iter().position(|s| s.words() == new).unwrap();
        for sentinel in &self.sentinels {
            assert_eq!(sentinel.master(), new, "all sentinels name one master");
        }
        assert_eq!(self.servers[index].role(), "master");
        (index, took)
    }
}
