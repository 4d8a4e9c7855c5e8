//! Decides whether the dashboard may change a server's role
//! (`docs/design/0044-the-order-fence.md`).
//!
//! The caller marks its connection to the server, asks the sentinels for [`clear`], and then asks
//! the servers for [`Clearance::check`]. So an order is decided under the very configuration that a
//! majority has promised, and each later leader finds the mark. After an objection, or on a new
//! connection, the caller starts again.

use codis_core::epoch::Epoch;
use codis_core::in_sync::{InSyncSet, may_replicate};
use codis_core::model::ActionState;
use codis_core::orders::{Promise, is_cleared};
use codis_core::topology::parking;

use crate::Cluster;

/// A change of a server's role, or of a setting that depends on it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Order {
    /// It replicates the master on record.
    Follow,
    /// The same for a spare that joins the group.
    Attach,
    /// It copies the master again.
    Resync,
    /// The master on record takes the master role.
    Lead,
    /// A retired server is parked or emptied.
    Leave,
    /// A replica stops syncing each write.
    Relax,
}

impl Order {
    /// Classifies the order to replicate `master`, or to become a master. Returns `None` if the
    /// records no longer call for it.
    pub fn of(cluster: &Cluster, server: &str, master: Option<&str>) -> Option<Self> {
        let Some((group, place)) = cluster.find_server(server) else {
            let leaves = master.is_none_or(|it| it == parking().to_string());
            return leaves.then_some(Self::Leave);
        };
        let replacement = cluster.placement().replacing.get(&group.id);
        match master {
            None => (place == 0).then_some(Self::Lead),
            Some(master) if place == 0 || master != cluster.master(group.id) => None,
            Some(_) if replacement.is_some_and(|it| it.spare == server) => Some(Self::Attach),
            Some(_) => Some(Self::Follow),
        }
    }
}

/// Returns the group whose sentinels must clear an order to `server`, if it may have a set.
pub fn guarded_group(cluster: &Cluster, server: &str) -> Option<u32> {
    let group = match cluster.find_server(server) {
        // That promotion began without sentinels, and holds the group's slots until it ends.
        Some((group, _)) if group.promoting.state != ActionState::Nothing => return None,
        Some((group, _)) => group.id,
        None => cluster.placement().retired.get(server)?.group,
    };
    (cluster.fence().sync && cluster.has_sentinels()).then_some(group)
}

/// What a sentinel has answered after the mark.
#[derive(Clone, Debug)]
pub struct Reply {
    promise: Promise,
    configuration: Option<Configuration>,
}

#[derive(Clone, Debug, Default)]
struct Configuration {
    epoch: Epoch,
    set: Option<InSyncSet>,
    names_server: bool,
}

impl Reply {
    /// The reply of a sentinel that does not monitor the group.
    pub const UNMONITORED: Self = Self {
        promise: Promise::Unknown,
        configuration: None,
    };

    /// Creates the reply of a sentinel with this configuration. `names_server` is true if its
    /// master has the address of the server that is to get the order.
    pub const fn new(
        promise: Promise,
        epoch: Epoch,
        set: Option<InSyncSet>,
        names_server: bool,
    ) -> Self {
        Self {
            promise,
            configuration: Some(Configuration {
                epoch,
                set,
                names_server,
            }),
        }
    }
}

/// What the checks read of a server's `INFO`.
#[derive(Clone, Copy, Debug)]
pub struct Report<'a> {
    run_id: &'a str,
    history: &'a str,
    history_before: Option<&'a str>,
    is_master: bool,
    is_parked: bool,
}

impl<'a> Report<'a> {
    /// Reads the fields of `INFO`.
    pub fn read(field: impl Fn(&str) -> Option<&'a str>) -> Self {
        let (text, parking) = (|name| field(name).unwrap_or_default(), parking());
        Self {
            run_id: text("run_id"),
            history: text("master_replid"),
            history_before: field("master_replid2").filter(|it| !it.is_empty()),
            is_master: text("role") == "master",
            is_parked: text("master_host") == parking.host()
                && text("master_port").parse() == Ok(parking.port()),
        }
    }
}

/// Why an order is not sent now.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Objection {
    /// [`clear`] has found no majority.
    #[error("an election is open, or no majority of the sentinels answers and votes")]
    NoMajority,
    /// The order is based on an earlier master.
    #[error("the master of its group has changed")]
    Outdated,
    /// The order would destroy a copy that the set relies on.
    #[error("it is in the in-sync set")]
    Member,
    /// The server may have writes that the master lacks.
    #[error("the master does not answer, or may lack acknowledged writes")]
    Incomplete,
    /// Only a leader can tell whether this master has all writes.
    #[error("its replicas may have writes that it lacks, so only the sentinels may open it")]
    Closed,
}

/// A configuration above which a majority of the sentinels has promised nothing.
#[derive(Clone, Debug)]
pub struct Clearance {
    configuration: Configuration,
    is_in_use: bool,
}

/// Returns the newest configuration in `replies`, if a majority allows orders under it. A sentinel
/// that has not answered has no entry.
pub fn clear(cluster: &Cluster, group: u32, replies: &[Reply]) -> Option<Clearance> {
    let known = replies.iter().filter_map(|it| it.configuration.as_ref());
    let configuration = known
        .max_by_key(|it| (it.epoch, it.set.is_some()))
        .cloned()
        .unwrap_or_default();
    let is_in_use = cluster.is_in_use(group);
    // No set has acknowledged a write of a new group, so it need not wait for its sentinels.
    let is_new = !is_in_use || (configuration.set.is_none() && cluster.epoch(group) == Epoch::ZERO);
    let promises = replies
        .iter()
        .map(|it| match is_new && it.promise == Promise::Unknown {
            true => Promise::Epoch(Epoch::ZERO),
            false => it.promise,
        });
    is_cleared(
        configuration.epoch,
        promises,
        cluster.sentinel().servers.len(),
    )
    .then_some(Clearance {
        configuration,
        is_in_use,
    })
}

impl Clearance {
    /// Returns true if [`Self::check`] needs the report of the master on record.
    pub const fn needs_master(&self, order: Order) -> bool {
        self.is_in_use
            && self.configuration.set.is_some()
            && !matches!(order, Order::Lead | Order::Leave | Order::Relax)
    }

    /// Judges an order by reports that are newer than this clearance. `master` is `None` if the
    /// master on record does not answer.
    ///
    /// # Errors
    /// The order may lose acknowledged writes.
    pub fn check(
        &self,
        order: Order,
        server: Report<'_>,
        master: Option<Report<'_>>,
    ) -> Result<(), Objection> {
        let require = |holds: bool, objection| holds.then_some(()).ok_or(objection);
        // Only the leader of a group with a set restores the setting, and a group that is not in
        // use is cleared without a majority.
        let is_guarded = self.is_in_use && self.configuration.set.is_some();
        require(is_guarded || order != Order::Relax, Objection::NoMajority)?;
        let Some(set) = &self.configuration.set else {
            return Ok(());
        };
        let is_named = self.configuration.names_server || set.master == server.run_id;
        require(is_named == (order == Order::Lead), Objection::Outdated)?;
        if !self.is_in_use {
            return Ok(());
        }
        let is_member = set.has(server.run_id);
        // Its replicas have the same replication id, so the process must match too.
        let master = master.filter(|it| it.is_master && it.run_id == set.master);
        let may_copy = |continued| {
            let is_safe = may_replicate(&*set.history, master.map(|it| it.history), continued);
            require(is_safe, Objection::Incomplete)
        };
        match order {
            // A reused spare continues the stream since it was emptied, and not by a promotion.
            Order::Attach if !is_member => may_copy(None),
            Order::Follow | Order::Attach => may_copy(server.history_before),
            Order::Resync => require(!is_member, Objection::Member).and(may_copy(None)),
            Order::Leave => require(!is_member, Objection::Member),
            Order::Relax => require(!server.is_master, Objection::Outdated),
            Order::Lead => {
                let is_only_copy = set.members.is_empty() && !server.is_parked;
                require(server.is_master || is_only_copy, Objection::Closed)
            }
        }
    }
}

#[cfg(test)]
mod tests;
