//! What a watchdog sees: the servers, and the nodes of its set in ZooKeeper.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

/// Which server has the data of a set. Stored in ZooKeeper and changed by compare-and-set, so that
/// two watchdogs cannot both perform a handover.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Record {
    /// The address of the master.
    pub master: String,
    /// The run id of its process: after a restart it may be missing data.
    pub run_id: String,
    /// Its current and previous replication id.
    pub histories: Vec<String>,
    /// The address and run id of each in-sync replica; these may take over.
    pub in_step: BTreeMap<String, String>,
    /// Every server that has been in the set. Its master may overwrite its data.
    pub members: BTreeSet<String>,
}

/// The nodes of a set.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Queue {
    /// The registered servers in their order.
    pub members: Vec<Member>,
    /// `None` until the first master is chosen.
    pub record: Option<Record>,
}

/// A registered server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Member {
    /// The address in the name of its node.
    pub addr: String,
    /// Whether this watchdog's session owns the node.
    pub is_ours: bool,
}

impl Record {
    /// Returns the servers other than the master that answer and have data of this set: members,
    /// and replicas that are not recorded yet.
    pub(crate) fn mates<'a>(
        &'a self,
        servers: &'a Servers,
    ) -> impl Iterator<Item = (&'a String, &'a Facts)> {
        let serving = servers
            .keys()
            .filter_map(|addr| Some((addr, serving(servers, addr)?)));
        serving.filter(|(addr, facts)| {
            let continues = || {
                facts
                    .histories()
                    .iter()
                    .any(|id| self.histories.contains(id))
            };
            **addr != self.master && (self.members.contains(*addr) || continues())
        })
    }
}

impl Queue {
    /// Returns the queue position of a server.
    pub(crate) fn place(&self, addr: &str) -> Option<usize> {
        self.members.iter().position(|member| member.addr == addr)
    }
}

/// What a server reports about itself.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Facts {
    /// The run id of its process.
    pub run_id: String,
    /// Its replication id.
    pub history: String,
    /// The replication id that it had before it became a master.
    pub earlier: Option<String>,
    /// Its replication offset.
    pub offset: u64,
    /// Its master; `None` if it is a master.
    pub follows: Option<String>,
    /// Whether the link to its master is up.
    pub is_linked: bool,
    /// The number of keys in all its databases.
    pub keys: u64,
}

impl Facts {
    /// Returns true if it has synced the data of `master`, and not only that of an earlier run.
    pub(crate) fn continues(&self, master: &Self) -> bool {
        self.history == master.history
    }

    /// Returns true if it has lost data that `other` still has. Clients write as soon as a server
    /// has restarted, so one that lost its data need not be empty.
    pub(crate) const fn lacks_data_of(&self, other: &Self) -> bool {
        self.keys < other.keys.div_ceil(2)
    }

    /// Returns true if it accepts writes.
    pub(crate) const fn is_master(&self) -> bool {
        self.follows.is_none()
    }

    /// Its replication ids.
    pub(crate) fn histories(&self) -> Vec<String> {
        let earlier = self.earlier.iter().cloned();
        std::iter::once(self.history.clone())
            .chain(earlier)
            .collect()
    }

    /// Whether it is a replica of `addr`.
    pub(crate) fn is_replica_of(&self, addr: &str) -> bool {
        self.follows.as_deref() == Some(addr)
    }
}

/// The last observed state of a server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Seen {
    /// It answers.
    Serving(Facts),
    /// It has just started and is loading its data.
    Loading,
    /// Its host refuses connections.
    Gone,
    /// No answer.
    Silent,
    /// It runs, but a certificate or a TLS setting prevents queries.
    Unverified,
}

/// The servers of a set by address.
pub(crate) type Servers = BTreeMap<String, Seen>;

/// Returns the facts of a server, if it answers.
pub(crate) fn serving<'a>(servers: &'a Servers, addr: &str) -> Option<&'a Facts> {
    match servers.get(addr)? {
        Seen::Serving(facts) => Some(facts),
        Seen::Loading | Seen::Gone | Seen::Silent | Seen::Unverified => None,
    }
}
