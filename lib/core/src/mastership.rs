//! Who is master of a group, and the one rule by which that changes.
//!
//! Sentinels elect a master at a config epoch. Whoever follows them, a dashboard or a proxy, keeps
//! the mastership with the highest epoch that reached it. So what sentinels say may be lost,
//! doubled, late and out of order, and all followers end at the same master.

use crate::addr::Addr;
use crate::epoch::Epoch;
use crate::paths::monitored_group;
use crate::topology::Topology;

/// The master of a group, as somebody says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Mastership {
    /// The group.
    pub group: u32,
    /// The config epoch at which it became master.
    pub epoch: Epoch,
    /// `host:port` of the master.
    pub master: String,
    /// Its run id, empty while unknown.
    pub run_id: String,
    /// Who says so: the id of a sentinel, `majority`, or a daemon.
    pub source: String,
}

impl Mastership {
    /// What a record of a sentinel says, when it is about `product` and names a master.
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

    /// Whether it moves the master of a group that is held at the epoch `held`: an equal epoch may
    /// confirm a master and never move it.
    pub fn outranks(&self, held: Epoch) -> bool {
        self.epoch > held
    }
}

/// Port 0 and an empty host are how stock sentinels write "no address".
pub(crate) fn is_usable(addr: &Addr) -> bool {
    addr.port() != 0 && !addr.host().is_empty()
}
