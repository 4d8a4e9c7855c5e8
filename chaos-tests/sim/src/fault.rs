//! Faults: what can go wrong, and how a plan draws them.

mod disks;
mod draw;
mod orders;
mod runbook;
mod scenes;
mod unkind;

use std::time::Duration;

use codis_sentinel_proto::{Command, Effect, PingReply};

use crate::net::Host;
use crate::plan::{Blow, Refusal};

pub(crate) use disks::{DiskFault, Restore, draw_disks};
pub(crate) use draw::{draw, one_master_each};
pub(crate) use orders::{Delay, Trap, draw_orders, draw_trap};
pub(crate) use runbook::{ListStep, draw_list_change};
pub(crate) use scenes::draw_scene;
pub(crate) use unkind::{crash_before_marks, draw_unkind};

/// Longer than any run.
pub(crate) const FOREVER: Duration = Duration::from_secs(100_000);

/// A fault. Its victim is an index; `group` and `pick` are reduced to what exists when the fault is
/// injected.
#[derive(Clone, Debug)]
pub(crate) enum Fault {
    /// A sentinel dies and comes back with what its disk holds.
    CrashSentinel {
        who: usize,
        point: CrashPoint,
        blow: Blow,
        down: Duration,
    },
    /// A sentinel dies and comes back without what its disk held.
    LoseState {
        who: usize,
        point: CrashPoint,
        loss: Loss,
        down: Duration,
    },
    /// A sentinel's process is suspended; its inputs wait.
    StallSentinel { who: usize, span: Duration },
    /// Like `StallSentinel`, starting at its next effect of a kind.
    StallAt {
        who: usize,
        mark: Mark,
        after: bool,
        span: Duration,
    },
    /// A sentinel's clock jumps, which the process cannot distinguish from a stall. The wall clock
    /// of a stock sentinel may also jump back.
    ClockJump { who: usize, span: Duration },
    /// The clock that a sentinel reads stands still.
    ClockStop { who: usize, span: Duration },
    /// A server refuses writes.
    RefuseWrites {
        target: Target,
        refusal: Refusal,
        span: Duration,
    },
    /// A sentinel's disk fails every write.
    RefuseDisk { who: usize, span: Duration },
    /// A sentinel's disk takes this much longer for every write.
    SlowDisk {
        who: usize,
        extra: Duration,
        span: Duration,
    },
    /// A server dies and comes back.
    CrashNode {
        target: Target,
        blow: Blow,
        down: Duration,
        comeback: Comeback,
    },
    /// A server stops and continues.
    FreezeNode { target: Target, span: Duration },
    /// A write blocks the master of a group, and then each replica that receives it.
    SlowCommand { group: usize, span: Duration },
    /// A server answers PING with something else.
    SickNode {
        target: Target,
        reply: PingReply,
        span: Duration,
    },
    /// A host is cut off from all others.
    Isolate {
        host: usize,
        way: Way,
        span: Duration,
    },
    /// A partition separates the hosts whose bit is set from the others.
    Split { mask: u64, way: Way, span: Duration },
    /// A partition separates two hosts.
    Pair {
        a: usize,
        b: usize,
        way: Way,
        span: Duration,
    },
    /// All that a host sends and receives takes this much longer.
    SlowHost {
        host: usize,
        extra: Duration,
        span: Duration,
    },
    /// Packets are lost and sent again by TCP.
    Loss { permille: u32, span: Duration },
    /// Messages are lost, duplicated and reordered on connections that stay open.
    Raw { permille: u32, span: Duration },
    /// This share of all connections breaks now.
    Resets { permille: u32 },
    /// `SENTINEL FAILOVER`.
    ForceFailover { who: usize, group: usize },
    /// `SENTINEL FAILOVER TO … FORCE`, if the master is down.
    ForcePromotion {
        who: usize,
        group: usize,
        pick: usize,
    },
    /// An operator changes the list of sentinels.
    ChangeList(Vec<ListStep>),
    /// `SENTINEL REMOVE`, later `SENTINEL MONITOR` with the address that it had.
    Readd {
        who: usize,
        group: usize,
        gap: Duration,
    },
    /// `SENTINEL RESET`.
    Reset { who: usize, group: usize },
    /// A dashboard, or its connection to the store, fails. It is the leader, if there is one,
    /// unless `is_any`.
    Board {
        board: usize,
        is_any: bool,
        harm: Harm,
        span: Duration,
    },
    /// The store loses calls and acknowledgements.
    LossyStore { span: Duration },
    /// The store is slow.
    SlowStore { span: Duration },
    /// The records are copied.
    CopyRecords,
    /// The dashboards restart with that copy.
    RevertRecords,
    /// A proxy stops and continues.
    StopProxy { proxy: usize, span: Duration },
    /// A proxy dies and restarts.
    CrashProxy { proxy: usize, down: Duration },
    /// A proxy acknowledges fills and applies none.
    LieProxy { proxy: usize, span: Duration },
    /// Calls of dashboards to a proxy arrive late and twice.
    LateProxy { proxy: usize, span: Duration },
    /// Orders to servers and proxies arrive late, and the leader dies after so many calls.
    LateOrders { calls: u64, span: Duration },
    /// An order of a sentinel or a dashboard arrives arbitrarily late.
    DelayOrder(Trap),
    /// An operator runs `group replicate` for a server.
    Replicate { node: usize },
    /// A partition separates two sets of hosts. If it `rejects`, connections fail at once.
    Cut {
        a: Hosts,
        b: Hosts,
        way: Way,
        rejects: bool,
        span: Duration,
    },
    /// The sites whose bit is set lose their power. The servers of `erased` lose their disks.
    PowerCut {
        sites: u64,
        erased: Option<usize>,
        down: Duration,
    },
    /// Something happens to the disks of a group's servers.
    Disks { group: usize, fault: DiskFault },
    /// An operator removes a proxy by force, and registers it again some time later.
    RemoveProxy { proxy: usize, span: Duration },
}

/// What happens to a dashboard.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Harm {
    /// It dies after so many more calls.
    Crash(u64),
    /// It stops and continues.
    Stop,
    /// It stops, and its clock with it.
    Suspend,
    /// It loses the store.
    CutStore,
}

/// A set of hosts.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Hosts {
    /// Those whose bit is set.
    Mask(u64),
    /// The current master of a group.
    Master(usize),
    /// The current master of a group, and another host.
    MasterAnd(usize, Host),
}

/// Which server.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Target {
    /// The one that most sentinels call master, or the one on record without sentinels.
    Master { group: usize },
    /// Any.
    Node { pick: usize },
}

/// What a sentinel loses of its state. It keeps its id, and can detect the loss.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Loss {
    /// All but what its operator wrote.
    All,
    /// The last write: the version before it is used.
    Last,
}

/// The state in which a server restarts.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Comeback {
    /// A replica comes back with the configuration of a master.
    pub as_master: bool,
    /// Without its data.
    pub empty: bool,
    /// How many bytes at the end of its replication stream it has lost, at least.
    pub lost: u64,
    /// How long it loads.
    pub loading: Duration,
}

/// Which direction a partition blocks.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Way {
    /// Both.
    Both,
    /// From the first to the second.
    Out,
    /// From the second to the first.
    In,
}

/// When exactly a sentinel dies.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum CrashPoint {
    /// At once.
    Now,
    /// After so many more effects.
    Count(u32),
    /// Before or after its next effect of a kind.
    At { mark: Mark, after: bool },
}

/// Effects around which a crash is most interesting.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Mark {
    /// A snapshot is handed to the disk.
    Persist,
    /// A peer is answered.
    Answer,
    /// A peer gets a vote.
    Vote,
    /// A vote is asked for.
    AskVote,
    /// A server is reconfigured as a master or a replica.
    Reconfigure,
    /// The topology is published.
    Topology,
    /// A hello is sent.
    Publish,
}

impl Mark {
    /// Those that plans draw from.
    const ALL: [Self; 6] = [
        Self::Persist,
        Self::Answer,
        Self::AskVote,
        Self::Reconfigure,
        Self::Topology,
        Self::Publish,
    ];

    /// Whether an effect is of this kind.
    pub(crate) const fn matches(self, effect: &Effect) -> bool {
        match self {
            Self::Persist => matches!(effect, Effect::Persist { .. }),
            Self::Answer => matches!(effect, Effect::Answer { .. }),
            Self::Vote => matches!(
                effect,
                Effect::Answer { opinion: Some(opinion), .. } if opinion.leader.is_some()
            ),
            Self::AskVote => matches!(
                effect,
                Effect::Send {
                    command: Command::IsMasterDown {
                        candidate: Some(_),
                        ..
                    },
                    ..
                }
            ),
            Self::Reconfigure => {
                matches!(
                    effect,
                    Effect::Send {
                        command: Command::Reconfigure { .. },
                        ..
                    }
                )
            }
            Self::Topology => matches!(effect, Effect::Topology(_)),
            Self::Publish => {
                matches!(
                    effect,
                    Effect::Send {
                        command: Command::Publish(_),
                        ..
                    }
                )
            }
        }
    }
}
