//! Which faults each profile draws, and how often relative to the others.

/// The kinds of faults, as a profile weighs them.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Kind {
    /// A sentinel dies.
    CrashSentinel,
    /// A sentinel dies and comes back without what its disk held.
    LoseState,
    /// A sentinel's process stops for a while and continues.
    StallSentinel,
    /// A sentinel's process stops around an effect, and continues.
    StallAt,
    /// The clock that a sentinel reads jumps forward, or stands still for a while.
    Clock,
    /// The current master restarts at once.
    Bounce,
    /// The current master refuses writes for a while.
    RefuseWrites,
    /// A disk fails writes.
    RefuseDisk,
    /// A disk takes long.
    SlowDisk,
    /// The current master dies.
    CrashMaster,
    /// Some server dies.
    CrashNode,
    /// The current master stops for a while and continues.
    FreezeMaster,
    /// Some server stops for a while and continues.
    FreezeNode,
    /// A server answers PING with an error for a while.
    SickNode,
    /// A host is cut off from all others, in one direction or both.
    Isolate,
    /// A partition splits the hosts into two halves, in one direction or both.
    Split,
    /// A partition separates two hosts, in one direction or both.
    Pair,
    /// A partition separates two servers of a group.
    Lag,
    /// All that a host sends and receives takes long.
    SlowHost,
    /// Packets are lost: connections stall.
    Loss,
    /// Messages are lost, duplicated and reordered.
    Raw,
    /// Connections break.
    Resets,
    /// `SENTINEL FAILOVER`.
    ForceFailover,
    /// `SENTINEL REMOVE`, and `SENTINEL MONITOR` some time later.
    Readd,
    /// `SENTINEL RESET`.
    Reset,
    /// A dashboard dies at an effect.
    CrashBoard,
    /// A dashboard is suspended and resumes.
    StopBoard,
    /// A dashboard stops, and its clock with it.
    SuspendBoard,
    /// The store loses acknowledgements.
    LossyStore,
    /// The store is slow.
    SlowStore,
    /// A dashboard loses the store.
    CutStore,
    /// A proxy is suspended and resumes.
    StopProxy,
    /// A proxy dies.
    CrashProxy,
    /// Dashboards lose a proxy.
    CutProxy,
    /// Calls to a proxy come late and twice.
    LateProxy,
    /// Commands to servers and proxies arrive late, and the dashboard that sent them dies.
    LateOrder,
    /// A proxy lies.
    LieProxy,
    /// Dashboards and replicas lose a server that proxies reach.
    CutServer,
    /// Some hosts are cut off from all others: packets are dropped or rejected.
    SplitSites,
    /// A host is cut off repeatedly.
    Flap,
    /// A host loses its power.
    PowerOff,
    /// All hosts lose their power.
    Blackout,
    /// A server is killed and restarted by its unit, sometimes with an empty disk.
    KillServer,
    /// A master loses its replicas, and may be killed later.
    CutReplication,
    /// Dashboards lose the sentinels, and perhaps a master and a proxy that restarts do too.
    CutSentinels,
    /// A proxy loses the dashboards, and perhaps the sentinels; an operator may remove it.
    StrandProxy,
    /// A master and a proxy are cut off together.
    Island,
    /// A proxy loses a master, which may be replaced meanwhile.
    CutLink,
    /// A master is lost while its replicas lag, and an operator forces a promotion.
    ForcePromotion,
}

/// Kinds of faults and their weights.
pub(crate) type Weights = &'static [(Kind, u32)];

pub(crate) const CALM: Weights = &[];

pub(crate) const CRASH: Weights = &[
    (Kind::CrashSentinel, 6),
    (Kind::CrashMaster, 4),
    (Kind::CrashNode, 2),
];

pub(crate) const PARTITION: Weights = &[
    (Kind::Isolate, 4),
    (Kind::Split, 4),
    (Kind::Pair, 3),
    (Kind::SlowHost, 1),
    (Kind::Loss, 1),
    (Kind::Resets, 1),
    (Kind::CrashMaster, 1),
];

pub(crate) const DISK: Weights = &[
    (Kind::RefuseDisk, 4),
    (Kind::SlowDisk, 3),
    (Kind::CrashSentinel, 3),
    (Kind::CrashMaster, 4),
];

pub(crate) const FREEZE: Weights = &[
    (Kind::FreezeMaster, 4),
    (Kind::FreezeNode, 3),
    (Kind::StallSentinel, 4),
    (Kind::SickNode, 1),
];

pub(crate) const LOSSY: Weights = &[
    (Kind::Raw, 5),
    (Kind::Loss, 2),
    (Kind::Resets, 1),
    (Kind::CrashMaster, 3),
    (Kind::CrashSentinel, 2),
];

pub(crate) const OPERATOR: Weights = &[
    (Kind::ForceFailover, 4),
    (Kind::Readd, 3),
    (Kind::Reset, 3),
    (Kind::CrashMaster, 3),
    (Kind::CrashSentinel, 2),
    (Kind::Pair, 1),
];

pub(crate) const EVERYTHING: Weights = &[
    (Kind::CrashSentinel, 4),
    (Kind::StallSentinel, 2),
    (Kind::RefuseDisk, 2),
    (Kind::SlowDisk, 2),
    (Kind::CrashMaster, 4),
    (Kind::CrashNode, 2),
    (Kind::FreezeMaster, 2),
    (Kind::FreezeNode, 1),
    (Kind::SickNode, 1),
    (Kind::Isolate, 2),
    (Kind::Split, 2),
    (Kind::Pair, 2),
    (Kind::SlowHost, 1),
    (Kind::Loss, 1),
    (Kind::Raw, 1),
    (Kind::Resets, 1),
    (Kind::ForceFailover, 1),
    (Kind::Readd, 1),
    (Kind::Reset, 1),
];

pub(crate) const MIXED: Weights = &[
    (Kind::CrashSentinel, 4),
    (Kind::StallSentinel, 2),
    (Kind::SlowDisk, 1),
    (Kind::Clock, 1),
    (Kind::StallAt, 1),
    (Kind::CrashMaster, 5),
    (Kind::CrashNode, 2),
    (Kind::FreezeMaster, 2),
    (Kind::FreezeNode, 1),
    (Kind::Isolate, 2),
    (Kind::Split, 2),
    (Kind::Pair, 2),
    (Kind::SlowHost, 1),
    (Kind::Loss, 1),
    (Kind::Resets, 1),
];

pub(crate) const VOTES: Weights = &[(Kind::CrashMaster, 2), (Kind::FreezeMaster, 2)];

pub(crate) const STALL: Weights = &[
    (Kind::StallAt, 5),
    (Kind::StallSentinel, 2),
    (Kind::Clock, 3),
    (Kind::CrashMaster, 4),
    (Kind::FreezeMaster, 2),
    (Kind::RefuseDisk, 1),
    (Kind::CrashSentinel, 1),
];

pub(crate) const RESTART: Weights = &[
    (Kind::Bounce, 6),
    (Kind::CrashMaster, 1),
    (Kind::CrashNode, 2),
    (Kind::FreezeNode, 1),
    (Kind::CrashSentinel, 1),
    (Kind::Pair, 1),
];

pub(crate) const SICK: Weights = &[
    (Kind::RefuseWrites, 5),
    (Kind::SickNode, 2),
    (Kind::CrashMaster, 2),
    (Kind::FreezeNode, 1),
    (Kind::Isolate, 1),
];

pub(crate) const FORGET: Weights = &[
    (Kind::CrashSentinel, 4),
    (Kind::CrashNode, 4),
    (Kind::CrashMaster, 3),
    (Kind::Isolate, 3),
    (Kind::Split, 2),
    (Kind::FreezeNode, 2),
    (Kind::StallSentinel, 1),
];

pub(crate) const AMNESIA: Weights = &[
    (Kind::LoseState, 6),
    (Kind::CrashMaster, 4),
    (Kind::FreezeMaster, 2),
    (Kind::CrashSentinel, 2),
    (Kind::Isolate, 1),
    (Kind::Pair, 2),
    (Kind::SlowHost, 1),
];

pub(crate) const LEASE: Weights = &[
    (Kind::CrashSentinel, 4),
    (Kind::StallSentinel, 3),
    (Kind::StallAt, 2),
    (Kind::RefuseDisk, 1),
    (Kind::SlowDisk, 1),
    (Kind::CrashMaster, 5),
    (Kind::FreezeMaster, 3),
    (Kind::Isolate, 4),
    (Kind::Split, 4),
    (Kind::Pair, 3),
    (Kind::SlowHost, 1),
    (Kind::Loss, 1),
    (Kind::Raw, 2),
    (Kind::ForceFailover, 3),
];

pub(crate) const ACKED: Weights = &[(Kind::Lag, 8), (Kind::ForceFailover, 1)];

pub(crate) const DASHBOARDS: Weights = &[(Kind::CrashBoard, 1)];

pub(crate) const PAUSE: Weights = &[(Kind::StopBoard, 1)];

pub(crate) const SUSPEND: Weights = &[(Kind::SuspendBoard, 1)];

pub(crate) const STORE: Weights = &[
    (Kind::LossyStore, 1),
    (Kind::SlowStore, 1),
    (Kind::CutStore, 1),
];

pub(crate) const HANG: Weights = &[(Kind::StopProxy, 1)];

pub(crate) const PROXIES: Weights = &[(Kind::CrashProxy, 1)];

pub(crate) const CUT: Weights = &[
    (Kind::CutProxy, 1),
    (Kind::CutStore, 1),
    (Kind::LateProxy, 1),
];

pub(crate) const LIE: Weights = &[(Kind::LieProxy, 1)];

pub(crate) const SERVERS: Weights = &[(Kind::FreezeNode, 1)];

pub(crate) const PROMOTE: Weights = &[
    (Kind::CrashBoard, 1),
    (Kind::StopProxy, 1),
    (Kind::CutProxy, 1),
    (Kind::FreezeNode, 1),
    (Kind::CutServer, 1),
];

pub(crate) const LATE: Weights = &[
    (Kind::CrashBoard, 1),
    (Kind::StopBoard, 1),
    (Kind::StopProxy, 1),
    (Kind::LateProxy, 1),
    (Kind::LateOrder, 1),
];

pub(crate) const MIGRATE: Weights = &[
    (Kind::CrashBoard, 1),
    (Kind::StopBoard, 1),
    (Kind::LossyStore, 1),
    (Kind::SlowStore, 1),
    (Kind::CutStore, 1),
    (Kind::StopProxy, 1),
    (Kind::CrashProxy, 1),
    (Kind::CutProxy, 1),
    (Kind::LateProxy, 1),
    (Kind::FreezeNode, 1),
    (Kind::CutServer, 1),
];

pub(crate) const PAIRS: Weights = &[
    (Kind::KillServer, 4),
    (Kind::FreezeMaster, 2),
    (Kind::FreezeNode, 1),
    (Kind::CrashSentinel, 2),
    (Kind::StallSentinel, 1),
    (Kind::LoseState, 1),
    (Kind::RefuseDisk, 2),
    (Kind::SlowDisk, 1),
    (Kind::CrashProxy, 2),
    (Kind::StopProxy, 2),
    (Kind::CrashBoard, 1),
    (Kind::StopBoard, 1),
    (Kind::CutStore, 1),
    (Kind::SplitSites, 4),
    (Kind::Flap, 1),
    (Kind::Pair, 1),
    (Kind::PowerOff, 3),
    (Kind::Blackout, 1),
    (Kind::CutReplication, 3),
    (Kind::CutSentinels, 2),
    (Kind::StrandProxy, 2),
    (Kind::ForceFailover, 2),
];

pub(crate) const FENCE: Weights = &[
    (Kind::StrandProxy, 4),
    (Kind::CutSentinels, 4),
    (Kind::SplitSites, 3),
    (Kind::CrashProxy, 3),
    (Kind::StopProxy, 1),
    (Kind::CrashBoard, 1),
    (Kind::CrashSentinel, 1),
    (Kind::LoseState, 1),
    (Kind::ForceFailover, 2),
];

pub(crate) const BEHIND: Weights = &[
    (Kind::CutReplication, 6),
    (Kind::KillServer, 3),
    (Kind::PowerOff, 1),
    (Kind::CrashSentinel, 1),
    (Kind::FreezeMaster, 1),
    (Kind::ForceFailover, 1),
];

pub(crate) const POWER: Weights = &[
    (Kind::Blackout, 4),
    (Kind::PowerOff, 3),
    (Kind::KillServer, 2),
    (Kind::CutReplication, 1),
    (Kind::RefuseDisk, 1),
];

pub(crate) const DURABLE: Weights = &[
    (Kind::Blackout, 4),
    (Kind::PowerOff, 2),
    (Kind::KillServer, 2),
    (Kind::CutReplication, 1),
];

pub(crate) const QUORUM: Weights = &[
    (Kind::CutReplication, 5),
    (Kind::KillServer, 4),
    (Kind::FreezeNode, 3),
    (Kind::CrashSentinel, 4),
    (Kind::StallAt, 2),
    (Kind::LoseState, 1),
    (Kind::RefuseDisk, 1),
    (Kind::SlowDisk, 2),
    (Kind::Pair, 2),
    (Kind::Raw, 2),
    (Kind::ForceFailover, 1),
];

/// No sentinel loses its state: together with a replaced one, that would be a lost majority.
pub(crate) const RUNBOOK: Weights = &[
    (Kind::ForcePromotion, 9),
    (Kind::KillServer, 3),
    (Kind::SplitSites, 3),
    (Kind::CutSentinels, 2),
    (Kind::StrandProxy, 2),
    (Kind::CrashSentinel, 2),
    (Kind::CrashBoard, 2),
    (Kind::FreezeMaster, 1),
    (Kind::PowerOff, 1),
    (Kind::CrashProxy, 1),
    (Kind::ForceFailover, 1),
];

pub(crate) const SPARES: Weights = &[
    (Kind::CrashBoard, 4),
    (Kind::StopBoard, 2),
    (Kind::CutStore, 1),
    (Kind::SplitSites, 4),
    (Kind::CutSentinels, 2),
    (Kind::CutReplication, 1),
    (Kind::KillServer, 4),
    (Kind::FreezeNode, 1),
    (Kind::PowerOff, 3),
    (Kind::Blackout, 1),
    (Kind::CrashSentinel, 1),
    (Kind::ForceFailover, 1),
];

pub(crate) const SITES: Weights = &[
    (Kind::KillServer, 5),
    (Kind::FreezeMaster, 2),
    (Kind::FreezeNode, 1),
    (Kind::CutReplication, 2),
    (Kind::CrashSentinel, 2),
    (Kind::StallSentinel, 1),
    (Kind::CutSentinels, 2),
    (Kind::CrashBoard, 2),
    (Kind::CrashProxy, 1),
    (Kind::Flap, 1),
    (Kind::ForceFailover, 2),
];

pub(crate) const APPS: Weights = &[
    (Kind::Island, 5),
    (Kind::CutLink, 4),
    (Kind::PowerOff, 3),
    (Kind::KillServer, 3),
    (Kind::ForceFailover, 4),
    (Kind::SplitSites, 2),
    (Kind::CutReplication, 2),
    (Kind::FreezeMaster, 1),
    (Kind::CrashProxy, 1),
    (Kind::StopProxy, 1),
    (Kind::StrandProxy, 1),
    (Kind::CutSentinels, 1),
    (Kind::Flap, 1),
];
