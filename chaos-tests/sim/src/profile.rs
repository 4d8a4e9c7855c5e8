//! Profiles: which faults a run meets, and how often.

use std::fmt;

use crate::weights::{self, Weights};

/// A family of runs.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Profile {
    /// Nothing goes wrong but one master that dies: failover must be fast.
    Calm,
    /// Sentinels die between any two effects, servers die too; what was not persisted is lost.
    Crash,
    /// One-way and two-way partitions, slow hosts, resets, lost packets.
    Partition,
    /// Disks refuse and stall while sentinels and masters die.
    Disk,
    /// Servers are stopped and continued, sentinels stall and wake up late.
    Freeze,
    /// Single messages are lost, doubled and reordered: stricter than TCP.
    Lossy,
    /// An operator forces failovers, resets, removes and adds monitors.
    Operator,
    /// All of it, with clocks that drift by 5 %.
    Everything,
    /// Some sentinels, up to all but one, behave like stock. Only faults that TCP permits occur.
    Mixed,
    /// Even and odd quorums of up to seven detect a failure at the same moment, over links so slow
    /// that candidates cannot see each other: votes split.
    Votes,
    /// Sentinels stop in the midst of what they do, and their clocks jump and stand still.
    Stall,
    /// Masters restart faster than down-after, with all, less or none of their data.
    Restart,
    /// Servers run but are unhealthy: they refuse writes, or fail PING.
    Sick,
    /// Instances that are down for some seconds are forgotten, and then return.
    Forget,
    /// One sentinel at a time comes back without its state, or with an older one.
    Amnesia,
    /// Proxies write under leases, with all faults except those of clocks.
    Lease,
    /// Writes are confirmed once a replica has them; replicas lag, and then a master is lost.
    Acked,
    /// Nothing goes wrong: slots move under load.
    Moves,
    /// Dashboards die between any two effects.
    Dashboards,
    /// Dashboards are stopped past their lease, and their clocks run 5 % fast or slow.
    Pause,
    /// Dashboards are suspended together with their clocks. They resume as if they still led, and
    /// only the store and the proxies reject them.
    Suspend,
    /// Acknowledgements of the store are lost before and after the effect; it is slow, or gone.
    Store,
    /// Proxies are stopped, behind the stall fence.
    Hang,
    /// Proxies die and start with nothing.
    Proxies,
    /// Dashboards lose proxies, and the store; calls come late and twice.
    Cut,
    /// Proxies acknowledge slots that they do not apply.
    Lie,
    /// Servers are stopped.
    Servers,
    /// Proxies of Codis 3.2 run beside those of Codis HA; both are suspended.
    Original,
    /// A Codis 3.2 proxy stops permanently: migrations report the wait until an operator ends it.
    Stuck,
    /// Servers, proxies and dashboards stop, or lose each other, while masters are changed.
    Promote,
    /// Proxies are removed and come back, while dashboards die.
    Fleet,
    /// Orders come late, after another dashboard leads.
    Late,
    /// Most of these at once, while keys migrate between servers of codis-server 3.2.
    Migrate,
    /// The same with servers that have no migrate commands, so that slots are copied.
    Whole,
    /// Two or three faults of any kind overlap, while slots move.
    Pairs,
    /// Hosts are cut off and proxies restart, while slots move and an operator removes proxies.
    Fence,
    /// Replication links are cut, and then masters die.
    Behind,
    /// Hosts lose their power, and some their disks; one may not return.
    Power,
    /// With an in-sync set: faults of any kind overlap, while slots move.
    Sync,
    /// With an in-sync set: replication links are cut, and then masters die.
    Members,
    /// With an in-sync set: hosts lose their power, and some their disks.
    Outage,
    /// With an in-sync set: sentinels crash and stall, their disks fail, and messages are lost.
    Quorum,
    /// With an in-sync set: applications use queues, scripts, scans, pub/sub and caches, while
    /// proxies are cut off with a master or from it.
    Apps,
    /// The same with `proxy_read_ack`.
    Confirmed,
    /// With an in-sync set: slow commands, a distant replica, a proxy that misses one, slow disks
    /// or two crashes in a row. No healthy member may leave.
    Unkind,
    /// The same, together with faults of any kind.
    Slow,
    /// Like `Sync`, and a server of another group answers at the address of each dead one.
    Addresses,
    /// An operator forces promotions, and adds, removes or replaces a sentinel, amid other faults.
    Runbook,
    /// The same with an in-sync set.
    Repairs,
    /// Like `Sync`, and the records go back in time.
    Rollback,
    /// With an in-sync set: spares replace lost servers, which return at any step, while hosts are
    /// cut off and the leader changes.
    Spares,
    /// With an in-sync set: orders of failovers, switchovers and `group replicate` arrive
    /// arbitrarily late, amid faults of any kind.
    Orders,
    /// The same without delayed orders, while a sentinel denies the fence, or servers lack it.
    Unfenced,
    /// With an in-sync set, a standby zone and a witness: an operator switches zones, or lets the
    /// standby take over.
    Sites,
    /// With the default settings: all hosts lose their power, also directly after a failover, a
    /// switchover or a late order. No disk is lost, so no write may be.
    Durable,
    /// With the default settings: servers rewrite their files and lose their power, and one gets an
    /// old snapshot of its disk.
    Snapshots,
}

impl Profile {
    /// The parts that run in it.
    pub fn parts(self) -> Parts {
        let mut all = Parts::ALL.into_iter();
        let parts = all.find(|parts| parts.profiles().contains(&self));
        parts.expect("each profile is listed")
    }

    /// Its name on the command line.
    pub(crate) fn name(self) -> String {
        format!("{self:?}").to_lowercase()
    }

    /// The profile of a seed for which none was named. Without `parts`, every second seed runs the
    /// whole product, and half of those have in-sync sets.
    pub fn of_seed(seed: u64, parts: Option<Parts>) -> Self {
        let (parts, turn) = match (parts, seed % 4) {
            (Some(parts), _) => (parts, seed),
            (None, 1) => (Parts::Sentinels, seed / 4),
            (None, 3) => (Parts::Topom, seed / 4),
            (None, 2) => (Parts::InSync, seed / 4),
            (None, _) => (Parts::Product, seed / 4),
        };
        let profiles = parts.profiles();
        profiles[(turn % profiles.len() as u64) as usize]
    }

    /// The profile of that name among those of `parts`, or among all.
    ///
    /// # Errors
    /// There is none; the text lists the names.
    pub fn named(name: &str, parts: Option<Parts>) -> Result<Self, String> {
        let name = match (parts, name) {
            (Some(Parts::Topom), "calm") => "moves",
            (Some(Parts::Topom), "crash") => "dashboards",
            (Some(Parts::Topom), "restart") => "proxies",
            (Some(Parts::Topom), "everything") => "migrate",
            _ => name,
        };
        let known = || Self::all().filter(|it| parts.is_none_or(|parts| it.parts() == parts));
        known().find(|it| it.name() == name).ok_or_else(|| {
            let names = known().map(Self::name).collect::<Vec<_>>().join(", ");
            format!("unknown profile `{name}`: expected one of {names}")
        })
    }

    /// All profiles.
    pub fn all() -> impl Iterator<Item = Self> {
        Parts::ALL.into_iter().flat_map(Parts::profiles).copied()
    }

    /// How often each kind of fault is drawn, relative to the others.
    pub(crate) const fn weights(self) -> Weights {
        match self {
            Self::Calm => weights::CALM,
            Self::Crash => weights::CRASH,
            Self::Partition => weights::PARTITION,
            Self::Disk => weights::DISK,
            Self::Freeze => weights::FREEZE,
            Self::Lossy => weights::LOSSY,
            Self::Operator => weights::OPERATOR,
            Self::Everything => weights::EVERYTHING,
            Self::Mixed => weights::MIXED,
            Self::Votes => weights::VOTES,
            Self::Stall => weights::STALL,
            Self::Restart => weights::RESTART,
            Self::Sick => weights::SICK,
            Self::Forget => weights::FORGET,
            Self::Amnesia => weights::AMNESIA,
            Self::Lease => weights::LEASE,
            Self::Acked => weights::ACKED,
            Self::Moves | Self::Stuck | Self::Unkind => weights::CALM,
            Self::Dashboards | Self::Fleet => weights::DASHBOARDS,
            Self::Pause => weights::PAUSE,
            Self::Suspend => weights::SUSPEND,
            Self::Store => weights::STORE,
            Self::Hang | Self::Original => weights::HANG,
            Self::Proxies => weights::PROXIES,
            Self::Cut => weights::CUT,
            Self::Lie => weights::LIE,
            Self::Servers => weights::SERVERS,
            Self::Promote => weights::PROMOTE,
            Self::Late => weights::LATE,
            Self::Migrate | Self::Whole => weights::MIGRATE,
            Self::Pairs | Self::Sync | Self::Slow | Self::Addresses | Self::Rollback => {
                weights::PAIRS
            }
            Self::Orders | Self::Unfenced => weights::PAIRS,
            Self::Fence => weights::FENCE,
            Self::Behind | Self::Members => weights::BEHIND,
            Self::Durable | Self::Snapshots => weights::DURABLE,
            Self::Power | Self::Outage => weights::POWER,
            Self::Runbook | Self::Repairs => weights::RUNBOOK,
            Self::Spares => weights::SPARES,
            Self::Sites => weights::SITES,
            Self::Quorum => weights::QUORUM,
            Self::Apps | Self::Confirmed => weights::APPS,
        }
    }
}

impl fmt::Display for Profile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name())
    }
}

/// The parts of the product that run in a profile. Servers always do.
#[derive(Clone, Copy, PartialEq, Eq, Debug, clap::ValueEnum)]
pub enum Parts {
    /// Quorums of sentinels that fail masters over, without a dashboard.
    Sentinels,
    /// Dashboards that migrate slots and promote replicas, with their store and proxies, without
    /// sentinels.
    Topom,
    /// Sentinels, dashboards, proxies with leases, and servers started by `codis-server-start`.
    Product,
    /// The same with `proxy_write_ack = "sync"`.
    InSync,
}

impl Parts {
    const ALL: [Self; 4] = [Self::Sentinels, Self::Topom, Self::Product, Self::InSync];

    /// The profiles that run these parts.
    pub(crate) const fn profiles(self) -> &'static [Profile] {
        match self {
            Self::Sentinels => &[
                Profile::Calm,
                Profile::Crash,
                Profile::Partition,
                Profile::Disk,
                Profile::Freeze,
                Profile::Lossy,
                Profile::Operator,
                Profile::Everything,
                Profile::Mixed,
                Profile::Votes,
                Profile::Stall,
                Profile::Restart,
                Profile::Sick,
                Profile::Forget,
                Profile::Amnesia,
                Profile::Lease,
                Profile::Acked,
            ],
            Self::Topom => &[
                Profile::Moves,
                Profile::Dashboards,
                Profile::Pause,
                Profile::Suspend,
                Profile::Store,
                Profile::Hang,
                Profile::Proxies,
                Profile::Cut,
                Profile::Lie,
                Profile::Servers,
                Profile::Original,
                Profile::Stuck,
                Profile::Promote,
                Profile::Fleet,
                Profile::Late,
                Profile::Migrate,
                Profile::Whole,
            ],
            Self::Product => &[
                Profile::Pairs,
                Profile::Fence,
                Profile::Behind,
                Profile::Power,
                Profile::Runbook,
            ],
            Self::InSync => &[
                Profile::Sync,
                Profile::Members,
                Profile::Outage,
                Profile::Quorum,
                Profile::Apps,
                Profile::Confirmed,
                Profile::Unkind,
                Profile::Slow,
                Profile::Addresses,
                Profile::Repairs,
                Profile::Rollback,
                Profile::Spares,
                Profile::Orders,
                Profile::Unfenced,
                Profile::Sites,
                Profile::Durable,
                Profile::Snapshots,
            ],
        }
    }
}
