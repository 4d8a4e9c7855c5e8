//! The calls that jobs make to servers, sentinels and pollers, and what these calls return.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use codis_core::addr::Addr;
use codis_core::api::{Finding, SentinelMonitored};
use codis_core::mastership::Mastership;

use crate::sentinels::watchlist::Fields;

/// A call to a Redis server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ServerCall {
    /// Sends `INFO`: [`Reading::Server`].
    Info,
    /// Reads the last poll instead, and fails if that poll failed: [`Reading::Server`].
    LastInfo,
    /// Like `Info`, and translates addresses to those in the records: [`Reading::Server`].
    Identify,
    /// Like `Info`, for the fields of a [`Report`](codis_core::copy::Report): [`Reading::Server`].
    Position,
    /// Sends `CONFIG GET` for a numeric setting: [`Reading::Setting`].
    Get(&'static str),
    /// Sends `CONFIG SET` and `CONFIG REWRITE`: [`Reading::Done`].
    Set(&'static str, u32),
    /// Makes it a replica of this master, with a time limit for each command: [`Reading::Done`].
    Demote(String, Duration),
    /// Closes the connections of the proxies with these tokens: [`Reading::Done`].
    Disconnect(Vec<String>),
    /// Makes a retired server an empty master, if it is still parked or empty: [`Reading::Done`].
    Empty,
}

/// A call to a sentinel.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SentinelCall {
    /// Reads the monitor of a group: [`Reading::Monitor`].
    Monitor(u32),
    /// Finds these servers among the replicas of a group: [`Reading::Replicas`].
    Replicas(u32, Vec<String>),
    /// Sends `SENTINEL RESET` for a group: [`Reading::Done`].
    Reset(u32),
    /// Sends `SENTINEL FAILOVER` for a group: [`Reading::Done`].
    Failover(u32, Failover),
    /// Removes all monitors of the product: [`Reading::Done`].
    Forget,
    /// Compares the monitors with the records and corrects them: [`Reading::Done`], or
    /// [`Reading::Unreachable`]. It fails if the sentinel refuses a command.
    Reconcile {
        /// Discard what is remembered of this sentinel.
        is_first: bool,
    },
    /// Waits for the next poll of the sentinel: [`Reading::Done`].
    NextPoll {
        /// Ignore polls that fail.
        needs_answer: bool,
    },
}

/// The arguments of `SENTINEL FAILOVER`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Failover {
    /// None: the sentinel chooses the replica.
    Any,
    /// `TO` this server.
    To(String),
    /// `COORDINATED TO` this server.
    Coordinated(String),
    /// `TO` this server, with `FORCE`.
    Forced(String),
}

/// A query about the whole product.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Query {
    /// The run ids of the servers, from the polls: [`Reading::RunIds`].
    RunIds,
    /// The replicas of these groups, from the polls: [`Reading::Groups`].
    Groups(Vec<u32>),
    /// The current findings: [`Reading::Findings`].
    Findings,
    /// The masters that proxies hold at a higher epoch than the records: [`Reading::Claims`].
    Claims,
    /// Asks the master of a group, the sentinels and the proxies: [`Reading::Readiness`].
    Readiness(u32),
    /// The last polls, for the replacement of servers: [`Reading::Polls`].
    Polls,
}

/// The result of a call in this module.
#[derive(Clone, Debug)]
pub enum Reading {
    /// The command succeeded.
    Done,
    /// The sentinel cannot be reached, for this reason.
    Unreachable(String),
    /// The state of a server.
    Server(ServerReport),
    /// The value of a setting.
    Setting(u32),
    /// The fields of a monitor; empty if the sentinel has none for the group.
    Monitor(Fields),
    /// The fields of each requested replica that the sentinel lists.
    Replicas(BTreeMap<String, Fields>),
    /// The run id of each server that has reported one.
    RunIds(BTreeMap<String, String>),
    /// Each requested group whose master answers and whose addresses resolve.
    Groups(BTreeMap<u32, GroupReport>),
    /// The findings, and the time in seconds since 1970.
    Findings(Vec<Finding>, i64),
    /// The masters that proxies hold at a higher epoch.
    Claims {
        /// The masters.
        claims: Vec<Mastership>,
        /// Each proxy has been polled.
        is_complete: bool,
    },
    /// The state of the peers before a promotion.
    Readiness(Readiness),
    /// The last polls.
    Polls(Box<crate::placement::spares::Polls>),
}

/// The state of a server.
#[derive(Clone, Debug, Default)]
pub struct ServerReport {
    /// Its `INFO`.
    pub info: Fields,
    /// The master that it replicates.
    pub master: Option<String>,
    /// Its address in the records. Only [`ServerCall::Identify`] sets it.
    pub on_record: Option<String>,
}

impl ServerReport {
    /// Returns the replica priority.
    pub fn priority(&self) -> Option<u32> {
        self.info.get("slave_priority")?.parse().ok()
    }
}

/// The replicas of a group, as its master and the sentinels report them.
#[derive(Clone, Debug, Default)]
pub struct GroupReport {
    /// All known addresses of the group's servers.
    pub servers: BTreeSet<Addr>,
    /// The servers that have never reported a run id.
    pub unidentified: Vec<Addr>,
    /// The replicas that the master lists.
    pub following: BTreeSet<Addr>,
    /// The monitor at each sentinel; `None` if the sentinel does not answer or has none.
    pub shown: BTreeMap<String, Option<SentinelMonitored>>,
}

/// The state of the peers before a promotion through the sentinels.
#[derive(Clone, Debug, Default)]
pub struct Readiness {
    /// The master answers.
    pub master_answers: bool,
    /// The sentinels that do not answer promptly.
    pub quiet: BTreeSet<String>,
    /// For each proxy that answers, whether it holds a lease for the group.
    pub leases: Vec<bool>,
}
