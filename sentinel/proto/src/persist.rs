//! The state that must survive a crash. The shell stores it in the format of the config file.

use std::collections::BTreeMap;
use std::net::IpAddr;

use codis_core::addr::Addr;
use codis_core::epoch::Epoch;
use codis_core::in_sync::InSyncSet;

use crate::ids::SentinelId;
use crate::settings::MasterSettings;

/// All durable state of one sentinel.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Snapshot {
    /// Our id.
    pub myid: SentinelId,
    /// The highest epoch seen.
    pub current_epoch: Epoch,
    /// The monitored masters by name.
    pub masters: BTreeMap<String, PersistedMaster>,
    /// The highest known config epoch of each name ever monitored. The current epoch never falls
    /// below these, so removing and re-adding a master cannot repeat an epoch.
    pub epoch_floors: BTreeMap<String, Epoch>,
    /// The last address of each name in a roster, for a start while the resolver is down.
    pub hosts: BTreeMap<String, IpAddr>,
    /// True if votes may have been lost, so the sentinel abstains until enough peers have reported.
    pub rejoining: bool,
}

/// The durable state of one monitored master.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PersistedMaster {
    /// The current address: the promoted replica's from the moment it is master.
    pub addr: Addr,
    /// The number of S_DOWN reports needed for O_DOWN, at least 1.
    pub quorum: u32,
    /// Everything `SENTINEL SET` changes.
    pub settings: MasterSettings,
    /// The epoch of `addr`.
    pub config_epoch: Epoch,
    /// The in-sync set of that epoch.
    pub in_sync: Option<InSyncSet>,
    /// The epoch of the last vote cast.
    pub leader_epoch: Epoch,
    /// Known replicas, in order of their address.
    pub replicas: Vec<Addr>,
    /// The replicas that have been in sync, each with the bytes that it lacks: 0 if it still is.
    pub replica_lags: BTreeMap<Addr, u64>,
    /// Known sentinels.
    pub sentinels: Vec<(SentinelId, Addr)>,
    /// Sentinels that were forgotten, the oldest first.
    pub forgotten: Vec<SentinelId>,
}

impl Snapshot {
    /// Returns the state of a sentinel that has never run.
    pub fn fresh(myid: SentinelId) -> Self {
        Self {
            myid,
            current_epoch: Epoch::ZERO,
            masters: BTreeMap::new(),
            epoch_floors: BTreeMap::new(),
            hosts: BTreeMap::new(),
            rejoining: false,
        }
    }
}
