//! What a [`Survey`](super::Survey) knows of the running product.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use codis_core::api::SentinelMonitored;
use codis_core::applies::{Abilities, Capacity};
use codis_core::identity::{Binding, INFO_FIELD, ServerId, Shown};
use codis_core::model::Group;
use codis_core::sickness::Sickness;
use codis_core::topology::parking;

use super::addrs;
use crate::records::aliases::Aliases;

/// The last polls. One that is outdated is absent.
#[derive(Clone, Debug, Default)]
pub struct Polls {
    /// Seconds since 1970.
    pub now: i64,
    /// The servers of the groups, the spares and the retired servers.
    pub servers: BTreeMap<String, Poll>,
    /// By group, the monitor of each sentinel on record that answers.
    pub monitors: BTreeMap<u32, Vec<SentinelMonitored>>,
    /// The servers that are in a sync, or have not saved its result.
    pub syncs: BTreeSet<String>,
    /// The replicas that answer, each with the time for which its link or its syncs have failed.
    pub failing: BTreeMap<String, Duration>,
    /// The groups whose master on record is not [confirmed](crate::sentinels::confirm).
    pub unconfirmed: BTreeSet<u32>,
    /// The other addresses of the servers.
    pub aliases: Aliases,
}

/// The last poll of a server.
#[derive(Clone, Debug)]
pub enum Poll {
    /// It has answered.
    Up(Box<Server>),
    /// It has not.
    Down {
        /// The time since its last answer, or since the first poll.
        silent_for: Duration,
        /// `None` after a timeout.
        error: Option<String>,
    },
}

/// What a server reports.
#[derive(Clone, Debug, Default)]
pub struct Server {
    /// The id of its process.
    pub run_id: String,
    /// The id on its disk.
    pub id: Option<ServerId>,
    /// Its master, as the records write that address.
    pub follows: Option<String>,
    /// The link to that master is up.
    pub is_linked: bool,
    /// Its replication id.
    pub stream: String,
    /// It is loading its data.
    pub is_loading: bool,
    /// It has any key.
    pub has_keys: bool,
    /// Another server replicates it.
    pub has_replicas: bool,
    /// Its version.
    pub abilities: Abilities,
    /// The names of its modules.
    pub modules: BTreeSet<String>,
    /// Its memory.
    pub capacity: Capacity,
    /// The memory of its host; 0 if unknown.
    pub host_memory: u64,
    /// The group whose user it logs in as. Known only for a server outside the groups.
    pub binding: Option<Binding>,
    /// Known only for a server outside the groups.
    pub room: Room,
}

/// What `INFO` does not show of a spare.
#[derive(Clone, Copy, Debug, Default)]
pub struct Room {
    /// Its `replica-priority` is 0.
    pub is_barred: bool,
    /// The memory that other processes leave to it, if `codis-server-start` has measured that.
    pub memory: Option<u64>,
    /// Its disk is nearly full.
    pub is_disk_low: bool,
    /// What is wrong with its disk.
    pub sickness: Option<Sickness>,
    /// Another product has it.
    pub is_foreign: bool,
}

impl Polls {
    /// Returns a server that has answered.
    pub fn server(&self, addr: &str) -> Option<&Server> {
        match self.servers.get(addr)? {
            Poll::Up(server) => Some(server),
            Poll::Down { .. } => None,
        }
    }

    pub(super) fn is_down(&self, addr: &str) -> bool {
        matches!(self.servers.get(addr), Some(Poll::Down { .. }))
    }

    /// Returns true if a sentinel means the server `addr` by `shown`.
    pub(crate) fn is_same(&self, shown: &str, addr: &str) -> bool {
        shown == addr || self.aliases.server_at(shown) == Some(addr)
    }

    pub(crate) fn monitors_of(&self, group: u32) -> &[SentinelMonitored] {
        self.monitors.get(&group).map_or(&[], Vec::as_slice)
    }
}

impl Server {
    /// Reads the fields of `INFO`. They lack the modules, and the address of the master on record.
    pub fn read<'a>(field: impl Fn(&str) -> Option<&'a str>, has_keys: bool) -> Self {
        let text = |name| field(name).unwrap_or_default();
        let number = |name| text(name).parse().unwrap_or(0_u64);
        Self {
            run_id: text("run_id").to_owned(),
            id: Shown::of_path(text(INFO_FIELD)).id,
            is_linked: text("master_link_status") == "up",
            stream: text("master_replid").to_owned(),
            is_loading: number("loading") > 0,
            has_keys,
            has_replicas: number("connected_slaves") > 0,
            abilities: Abilities::read(&field),
            capacity: Capacity::read(&field),
            host_memory: number("total_system_memory"),
            ..Self::default()
        }
    }

    /// Returns true if it is a replica of no server.
    pub(crate) fn is_parked(&self) -> bool {
        self.follows == Some(parking().to_string())
    }

    /// Returns true if it is a master without any data.
    pub const fn is_blank(&self) -> bool {
        self.follows.is_none() && !(self.has_keys || self.is_loading || self.has_replicas)
    }

    /// Returns true if a retired server is in a state in which no sentinel can have promoted it.
    pub(crate) fn may_be_emptied(&self) -> bool {
        self.is_blank() || (self.is_parked() && !self.is_loading && !self.has_replicas)
    }

    /// Returns true if it replicates a server of the group.
    pub(crate) fn follows_one_of(&self, group: &Group) -> bool {
        addrs(group).any(|it| self.follows.as_deref() == Some(it))
    }

    /// Returns true if a sync from the master of `group` would delete nothing of value.
    pub(crate) fn may_attach(&self, group: &Group, is_stray: bool) -> bool {
        let is_own = self.is_parked() || self.follows_one_of(group);
        self.is_blank() || (is_own && !self.is_loading && (is_stray || !self.has_keys))
    }
}
