//! Which server is the master of a group, and the one rule by which that changes.
//!
//! Sentinels elect a master at a config epoch. Each dashboard and proxy keeps the mastership with
//! the highest epoch that it has received. Sentinel messages may therefore be lost, duplicated,
//! delayed or reordered, and all receivers still converge on the same master.

use crate::addr::Addr;
use crate::epoch::Epoch;
use crate::paths::monitored_group;
use crate::topology::Topology;

/// A report of which server is the master of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mastership {
    /// The group.
    pub group: u32,
    /// The config epoch at which the server became master.
    pub epoch: Epoch,
    /// `host:port` of the master.
    pub master: String,
    /// The master's run id; empty while unknown.
    pub run_id: String,
    /// The origin of the report: a sentinel id, `majority`, or a daemon.
    pub source: String,
}

impl Mastership {
    /// Converts a sentinel's record. Returns `None` unless it belongs to `product` and has a master
    /// address.
    pub fn of_record(product: &str, record: &Topology) -> Option<Self> {
        let group = monitored_group(product, &record.name)?;
        is_usable(&record.master).then(|| Self {
            group,
            epoch: record.epoch,
            master: record.master.to_string(),
            run_id: record.run_id.clone(),
            source: record.sentinel.clone(),
        })
    }

    /// Returns true if this report replaces a master that is known at epoch `held`. An equal epoch
    /// can confirm a master, but never replace it.
    pub fn outranks(&self, held: Epoch) -> bool {
        self.epoch > held
    }
}

/// Stock sentinels write "no address" as port 0 or an empty host.
pub(crate) fn is_usable(addr: &Addr) -> bool {
    addr.port() != 0 && !addr.host().is_empty()
}
