//! The configuration of a sentinel. One file holds the operator's settings, the changes made at run
//! time, and the durable state.
//!
//! The file has the format of Redis Sentinel, so that either program can take over the other's. It
//! is read once into validated values ([`Config`]), and written back by [`rewrite`], which keeps
//! the operator's comments and line order.

use std::collections::{BTreeMap, BTreeSet};

use codis_core::epoch::Epoch;
use codis_sentinel_proto::hosts::Names;
use codis_sentinel_proto::ids::SentinelId;
use codis_sentinel_proto::persist::{PersistedMaster, Snapshot};

use crate::acl::Users;

pub(crate) mod directives;
mod foreign;
pub(crate) mod hosts;
mod included;
pub(crate) mod layers;
pub(crate) mod load;
pub(crate) mod merge;
mod options;
mod redact;
pub(crate) mod rewrite;
pub(crate) mod server;
pub(crate) mod table;
mod users;

pub(crate) use server::Server;

/// The directive for the notification script of the masters that have none of their own. No command
/// changes it, so no state has it, and a rewrite only turns its line into an extension.
pub(crate) const DEFAULT_SCRIPT: &str = "default-notification-script";

/// A [`Config`] with the directives that come only from the operator.
#[derive(Debug)]
pub(crate) struct Configured {
    pub(crate) config: Config,
    /// [`DEFAULT_SCRIPT`].
    pub(crate) default_script: Option<String>,
}

/// Everything that is read from files and arguments at startup.
#[derive(Clone, Debug, Default)]
pub struct Config {
    /// The ordinary server directives.
    pub server: Server,
    /// The `sentinel` directives that name no master, except ids and epochs.
    pub globals: Globals,
    /// The id, when one was configured.
    pub myid: Option<SentinelId>,
    /// The highest epoch seen.
    pub current_epoch: Epoch,
    /// The monitored masters by name.
    pub masters: BTreeMap<String, PersistedMaster>,
    /// The epoch floors by name.
    pub epoch_floors: BTreeMap<String, Epoch>,
    /// The last addresses of the names in rosters.
    pub known_hosts: BTreeMap<String, std::net::IpAddr>,
    /// True if votes may have been lost.
    pub rejoining: bool,
    /// The epoch lines that were read: master names for `leader-epoch`, and the empty string for
    /// `current-epoch`.
    pub epochs_told: BTreeSet<String>,
    /// A master has `product-ids`, so servers may have names without `resolve-hostnames`.
    pub has_roster: bool,
    /// The state's copy of the operator's settings, as the words after [`layers::SAID`].
    pub said: Vec<Vec<String>>,
    /// The users that the operator's file defines, if the state is kept separately.
    pub declared_users: Option<Users>,
    /// Log notes about lines that were accepted but have no effect.
    pub notes: Vec<String>,
    /// Log warnings about lines that do not have the effect that an operator may expect.
    pub warnings: Vec<String>,
}

/// The `sentinel` directives that name no master and that an operator may change.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Globals {
    /// `announce-ip`.
    pub announce_ip: Option<String>,
    /// `announce-port`; 0 is unset.
    pub announce_port: u16,
    /// `deny-scripts-reconfig`.
    pub deny_scripts_reconfig: bool,
    /// `sentinel-user`.
    pub sentinel_user: Option<String>,
    /// `sentinel-pass`.
    pub sentinel_pass: Option<String>,
    /// `resolve-hostnames`.
    pub resolve_hostnames: bool,
    /// `announce-hostnames`.
    pub announce_hostnames: bool,
    /// `metrics-port`, an extension: the port that serves metrics; 0 disables it.
    pub metrics_port: u16,
    /// `metrics-bind`, an extension: the address of that port; loopback by default.
    pub metrics_bind: Option<String>,
}

impl Default for Globals {
    fn default() -> Self {
        Self {
            announce_ip: None,
            announce_port: 0,
            deny_scripts_reconfig: true,
            sentinel_user: None,
            sentinel_pass: None,
            resolve_hostnames: false,
            announce_hostnames: false,
            metrics_port: 0,
            metrics_bind: None,
        }
    }
}

impl Globals {
    /// Returns the host name settings.
    pub const fn names(&self) -> Names {
        Names {
            resolve: self.resolve_hostnames,
            announce: self.announce_hostnames,
        }
    }
}

impl Config {
    /// Returns the host names of all masters, replicas and sentinels.
    pub(crate) fn hosts(&self) -> BTreeSet<String> {
        let masters = self.masters.values();
        let addrs = masters.flat_map(|master| {
            let sentinels = master.sentinels.iter().map(|(_, addr)| addr);
            let known = master.replicas.iter().chain(sentinels);
            std::iter::once(&master.addr).chain(known)
        });
        let names = addrs.filter(|addr| addr.host().parse::<std::net::IpAddr>().is_err());
        names.map(|addr| addr.host().to_owned()).collect()
    }

    /// Describes the first missing epoch line that every rewrite writes, if any.
    pub(crate) fn missing_epochs(&self) -> Option<String> {
        if !self.epochs_told.contains("") {
            return Some("there is no current-epoch".into());
        }
        let untold = |name: &&String| !self.epochs_told.contains(*name);
        let name = self.masters.keys().find(untold)?;
        Some(format!("there is no leader-epoch of {name}"))
    }

    /// Returns the durable state from which the machine starts.
    pub(crate) fn snapshot(&self, myid: SentinelId) -> Snapshot {
        Snapshot {
            myid,
            current_epoch: self.current_epoch,
            masters: self.masters.clone(),
            epoch_floors: self.epoch_floors.clone(),
            hosts: self.known_hosts.clone(),
            rejoining: self.rejoining,
        }
    }
}
