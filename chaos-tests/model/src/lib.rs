//! Explores every order of steps in one group, within a bound (`docs/internals/model.md`).
//!
//! The model has the state and the faults. Whether a step is allowed is decided by the product's
//! own functions: [`codis_sentinel_proto::rules`], the proxy's leases and the start of a server.

#![forbid(unsafe_code)]

mod counterexample;
mod demotions;
mod invariants;
mod leaders;
mod orders;
mod power;
mod seals;
mod sentinels;
mod servers;
mod starts;
mod state;
mod step;
mod story;
mod writes;

use codis_sentinel_proto::rules::{Condition, Objections};
use stateright::{Checker, HasDiscoveries, Model, Property};

pub use crate::counterexample::Counterexample;
pub use crate::invariants::Invariant;
use crate::state::State;
use crate::step::Step;

/// The goal that shows that a bound is not too small to say anything.
const FAILOVER: &str = "a promoted replica serves an acknowledged write";

/// A kind of fault. Lost, late and repeated messages, partitions and pauses need no budget.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// A server crashes. Its disk is complete, lacks the write, or is lost.
    ServerCrash,
    /// A server that has crashed starts although no sentinel answers. This needs no budget.
    SilentStart,
    /// A replica loses its data in a broken sync, or copies a server of another group.
    ReplicaDamage,
    /// A sentinel restarts from its disk.
    SentinelRestart,
    /// A sentinel loses its disk, or is replaced by a new one.
    SentinelLoss,
    /// An operator forces the promotion of a replica outside the set.
    ForcedPromotion,
    /// A server stops, and seals its files.
    CleanStop,
    /// A server gets the disk of its first clean stop back.
    OldDisk,
    /// All hosts lose their power. Masters sync each write, and a dashboard relaxes the replicas.
    PowerCut,
}

impl Fault {
    /// All kinds, except those with seals and the power cut. These have bounds of their own.
    pub const ALL: &[Self] = &[
        Self::ServerCrash,
        Self::SilentStart,
        Self::ReplicaDamage,
        Self::SentinelRestart,
        Self::SentinelLoss,
        Self::ForcedPromotion,
    ];
}

/// The size of an exploration. It always has three sentinels.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Bound {
    /// The number of servers: 2 or 3.
    pub servers: u8,
    /// The number of epochs after the first one: at most 4.
    pub elections: u8,
    /// The most faults in one run: at most 3.
    pub faults: u8,
    /// Their kinds.
    pub kinds: &'static [Fault],
}

/// A check that the model can leave out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Safeguard {
    /// A rule of the sentinel.
    Rule(Condition),
    /// A proxy writes only with leases from a majority.
    ProxyLease,
    /// A proxy acknowledges a write only when all members have it.
    ProxyWaits,
    /// A later set without members acknowledges a write only if its master still answers.
    MasterAnswers,
    /// A master does not start while a member may have more than its disk.
    ServerWaits,
    /// A master starts parked, until a leader opens it.
    MasterParks,
    /// `group replicate` compares the master and the server with the set.
    DashboardCompares,
    /// After a power cut, a master that has synced outranks a replica with more keys.
    SyncedMasterWins,
}

/// A condition that the protocol needs, and that the product does not enforce.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Assumption {
    /// A member with new replication ids from two unpublished promotions is not the last copy.
    OneAbortedPromotion,
    /// A leader that accepts a loss ranks a member first that has copied a reopened master.
    RankedCopies,
    /// A sentinel that knows a set also knows the previous master's set.
    KnownParent,
    /// A master that cannot start parked, as on a blank disk, takes no write before a set names it.
    NamedMaster,
    /// A master on a blank disk learns of its group, from a sentinel or from its running replicas.
    KnownGroup,
    /// A sentinel restarts with all that it has stored.
    DurableDisks,
    /// If two sentinels lose their state, the record or a proxy has the last leader's epoch.
    NewestRecord,
}

/// One exploration.
#[derive(Clone, Copy, Debug)]
pub struct Check {
    /// Its size.
    pub bound: Bound,
    /// False for a group with older programs or rights. It has neither the order fence nor a parked
    /// start, and the model assumes that its timers suffice.
    pub has_fence: bool,
    /// The safeguard that is left out.
    pub removed: Option<Safeguard>,
    /// The assumption that does not hold.
    pub dropped: Option<Assumption>,
    /// What must hold in every state.
    pub invariants: &'static [Invariant],
}

/// The result of an exploration.
#[derive(Clone, Debug)]
pub struct Outcome {
    /// The number of distinct states that it visited.
    pub states: usize,
    /// A promoted replica served an acknowledged write in some state.
    pub has_failover: bool,
    /// One of the shortest runs that break an invariant.
    pub counterexample: Option<Counterexample>,
}

impl Check {
    /// Returns the check of all invariants, with all safeguards and assumptions.
    pub const fn of(bound: Bound) -> Self {
        Self {
            bound,
            has_fence: true,
            removed: None,
            dropped: None,
            invariants: Invariant::ALL,
        }
    }

    /// Visits every reachable state, or stops at a counterexample.
    pub fn run(self, threads: usize) -> Outcome {
        self.bound.assert_fits();
        let checker = self.checker().threads(threads);
        let checker = checker.finish_when(HasDiscoveries::AnyFailures);
        let checker = checker.spawn_bfs().join();
        let found = self.invariants.iter().filter_map(|&invariant| {
            let path = checker.discovery(invariant.text())?.into_vec();
            let steps = path.iter().filter_map(|(_, step)| *step);
            Some(self.explain(invariant, path[0].0, steps.collect()))
        });
        Outcome {
            states: checker.unique_state_count(),
            has_failover: checker.discovery(FAILOVER).is_some(),
            counterexample: found.min_by_key(|it| it.steps.len()),
        }
    }

    /// Returns true if no rule objects, apart from one that is left out.
    fn allows(&self, objections: Objections) -> bool {
        match self.removed {
            Some(Safeguard::Rule(rule)) => objections.except(rule).is_empty(),
            _ => objections.is_empty(),
        }
    }

    /// Returns true if `rule` objects, and is not left out.
    fn insists(&self, objections: Objections, rule: Condition) -> bool {
        objections.has(rule) && self.has(Safeguard::Rule(rule))
    }

    fn has(&self, safeguard: Safeguard) -> bool {
        self.removed != Some(safeguard)
    }

    fn assumes(&self, assumption: Assumption) -> bool {
        self.dropped != Some(assumption)
    }

    /// Returns true if a fault of this kind can still happen.
    fn can_inject(&self, state: &State, kind: Fault) -> bool {
        state.faults < self.bound.faults && self.bound.kinds.contains(&kind)
    }
}

impl Model for Check {
    type State = State;
    type Action = Step;

    fn init_states(&self) -> Vec<State> {
        let members = 0..self.bound.servers;
        let all = members.map(|members| State::new(self.bound.servers, members));
        all.map(|state| self.settle(state)).collect()
    }

    fn actions(&self, state: &State, steps: &mut Vec<Step>) {
        self.list_orders(state, steps);
        if let Some(closing) = state.closing {
            return steps.push(Step::Close(closing));
        }
        self.list_writes(state, steps);
        self.list_servers(state, steps);
        self.list_power(state, steps);
        for sentinel in state::SENTINELS {
            self.list_sentinel(state, sentinel, steps);
            self.list_leader(state, sentinel, steps);
        }
    }

    fn next_state(&self, state: &State, step: Step) -> Option<State> {
        let mut next = *state;
        self.expire_orders(&mut next);
        match step {
            Step::Write(step) => self.write(&mut next, step),
            Step::Server(server, step) => self.serve(&mut next, server, step),
            Step::Sentinel(sentinel, step) => self.watch(&mut next, sentinel, step),
            Step::Leader(sentinel, step) => self.lead(&mut next, sentinel, step),
            Step::PowerCut => {
                self.cut_power(&mut next);
                Some(())
            }
            Step::Close(closing) => {
                self.close(&mut next, closing);
                Some(())
            }
        }?;
        // No other step changes a promise or closes a connection.
        if matches!(
            step,
            Step::Sentinel(..) | Step::Leader(..) | Step::Close(_) | Step::PowerCut
        ) {
            self.clear_connections(&mut next);
        }
        (next != *state).then(|| self.settle(next))
    }

    fn properties(&self) -> Vec<Property<Self>> {
        let always = |it: &Invariant| Property::always(it.text(), it.condition());
        let failover = Property::sometimes(FAILOVER, invariants::has_failed_over);
        let invariants = self.invariants.iter().map(always);
        invariants.chain([failover]).collect()
    }

    /// After a loss that the guarantees allow, a run says nothing more about its write.
    fn within_boundary(&self, state: &State) -> bool {
        state.write != state::Write::Excused
    }
}
