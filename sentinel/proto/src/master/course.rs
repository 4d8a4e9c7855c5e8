//! The stage of this sentinel's own failover. [`crate::failover::steps`] has the steps between the
//! stages.

use std::time::Duration;

use codis_core::addr::Addr;
use codis_core::epoch::Epoch;
use codis_core::history::Loss;
use codis_core::time::Time;

use crate::ids::CommandId;
use crate::master::probe::Probe;

/// What this sentinel is doing about a master.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Course {
    Idle,
    /// It starts an election at `at`. Until `probes_until` it may also wait for the result of one
    /// more connection attempt to the master.
    Candidate {
        at: Time,
        probes_until: Time,
    },
    /// Its own failover is in progress.
    Failover(Failover),
}

/// A failover in progress, from the vote request to the last reconfigured replica.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Failover {
    pub(crate) epoch: Epoch,
    /// An operator requested it.
    pub(crate) forced: bool,
    /// It re-elects the current master.
    pub(crate) confirms: bool,
    /// The master hands over by itself.
    pub(crate) coordinated: bool,
    /// The command that marks the end of a hand-over for the subscribers at the new master.
    pub(crate) marker: Option<CommandId>,
    /// The replica that the operator named.
    pub(crate) target: Option<Addr>,
    /// The data that the chosen replica is missing.
    pub(crate) loss: Option<Loss>,
    /// The chosen replica is no member since its restart, but its disk had all acknowledged writes.
    pub(crate) has_acks_on_disk: bool,
    /// The replication ids of the in-sync set's members when it was chosen.
    pub(crate) histories: Vec<String>,
    pub(crate) started: Time,
    /// When the current stage began.
    pub(crate) since: Time,
    pub(crate) stage: Stage,
}

/// The stages of a failover.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Stage {
    /// Collects votes. `is_slow` is true once `ends` was postponed for the voters' disks.
    WaitStart { ends: Time, is_slow: bool },
    /// Verifies the in-sync set before the master is re-elected.
    CheckSet(Probe),
    /// Collects the replicas' INFO.
    SelectSlave { fresh_by: Time },
    /// Sends the promotion as soon as the replica's link is up.
    SendSlaveofNoOne { to: Addr, until: Time },
    /// Waits for the replica's INFO to show the promotion.
    WaitPromotion { to: Addr, until: Time, order: Order },
    /// Waits for the other members of the in-sync set to follow the promoted one.
    KeepMembers(Box<Keep>),
    /// The replica is master; the other replicas are being reconfigured.
    ReconfSlaves,
}

/// The replicas that follow a promoted member before its epoch is published.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Keep {
    pub(crate) to: Addr,
    pub(crate) replicas: Vec<Addr>,
    pub(crate) probe: Probe,
    /// A replica that has not passed the probe by then is left out.
    pub(crate) follow_by: Time,
    /// The end of the leader's time.
    pub(crate) until: Time,
}

/// The state of the promotion command.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Order {
    Sent(CommandId),
    Answered,
}

impl Course {
    pub(crate) const fn failover(&self) -> Option<&Failover> {
        match self {
            Self::Failover(failover) => Some(failover),
            Self::Idle | Self::Candidate { .. } => None,
        }
    }

    /// Returns the chosen replica, until it is promoted.
    pub(crate) fn chosen(&self) -> Option<&Addr> {
        self.failover()?.chosen()
    }

    /// Returns the epoch for which votes are being collected.
    pub(crate) fn election_epoch(&self) -> Option<Epoch> {
        let failover = self.failover()?;
        failover.awaits_votes().then_some(failover.epoch)
    }

    /// Returns true between our election and the promotion. A vote for another leader in that time
    /// would promote two replicas.
    pub(crate) fn is_leading(&self) -> bool {
        self.failover()
            .is_some_and(|failover| match failover.stage {
                Stage::CheckSet(_)
                | Stage::SelectSlave { .. }
                | Stage::SendSlaveofNoOne { .. }
                | Stage::WaitPromotion { .. }
                | Stage::KeepMembers(_) => true,
                Stage::WaitStart { .. } | Stage::ReconfSlaves => false,
            })
    }

    /// Returns our epoch while [`Self::is_leading`].
    pub(crate) fn leading_epoch(&self) -> Option<Epoch> {
        let failover = self.failover()?;
        self.is_leading().then_some(failover.epoch)
    }

    /// Returns true if the master was ordered to hand over, and the result is not known yet.
    pub(crate) fn hands_over(&self) -> bool {
        let failover = self.failover();
        failover.is_some_and(|it| it.coordinated && matches!(it.stage, Stage::WaitPromotion { .. }))
    }

    pub(crate) fn enter(&mut self, now: Time, stage: Stage) {
        if let Self::Failover(failover) = self {
            failover.stage = stage;
            failover.since = now;
        }
    }

    /// Replaces the data of the current stage.
    pub(crate) fn update(&mut self, stage: Stage) {
        if let Self::Failover(failover) = self {
            failover.stage = stage;
        }
    }

    /// Returns the promoted replica, until its epoch is published.
    pub(crate) fn promoted(&self) -> Option<&Addr> {
        let failover = self.failover()?;
        failover
            .chosen()
            .filter(|_| matches!(failover.stage, Stage::KeepMembers(_)))
    }

    /// Records the data that the members have, and what the chosen replica lacks.
    pub(crate) fn set_data(
        &mut self,
        histories: Vec<String>,
        loss: Option<Loss>,
        has_acks_on_disk: bool,
    ) {
        if let Self::Failover(failover) = self {
            (failover.histories, failover.loss) = (histories, loss);
            failover.has_acks_on_disk = has_acks_on_disk;
        }
    }

    pub(crate) const fn set_coordinated(&mut self, coordinated: bool) {
        if let Self::Failover(failover) = self {
            failover.coordinated = coordinated;
        }
    }

    /// Replaces the state of the promotion command if that command is `sent`. Returns the chosen
    /// replica in that case.
    pub(crate) fn update_order(&mut self, sent: CommandId, next: Order) -> Option<Addr> {
        if let Self::Failover(failover) = self
            && let Stage::WaitPromotion { to, order, .. } = &mut failover.stage
            && *order == Order::Sent(sent)
        {
            *order = next;
            return Some(to.clone());
        }
        None
    }

    /// Records that the master has processed the hand-over command, so that only later INFO counts.
    pub(crate) fn note_hand_over_started(&mut self, now: Time) {
        if let Self::Failover(failover) = self
            && let Stage::WaitPromotion { order, .. } = &mut failover.stage
        {
            *order = Order::Answered;
            failover.since = now;
        }
    }
}

impl Failover {
    /// Returns the loss that operators learn of.
    pub(crate) fn reported_loss(&self) -> Option<Loss> {
        self.loss.filter(|_| !self.has_acks_on_disk)
    }

    pub(crate) const fn awaits_votes(&self) -> bool {
        matches!(self.stage, Stage::WaitStart { .. })
    }

    /// Returns the name of the stage in `SENTINEL MASTER`.
    pub(crate) const fn state(&self) -> &'static str {
        match self.stage {
            Stage::WaitStart { .. } | Stage::CheckSet(_) => "wait_start",
            Stage::SelectSlave { .. } => "select_slave",
            Stage::SendSlaveofNoOne { .. } => "send_slaveof_noone",
            Stage::WaitPromotion { .. } | Stage::KeepMembers(_) => "wait_promotion",
            Stage::ReconfSlaves => "reconf_slaves",
        }
    }

    /// Returns the chosen replica, until it is promoted.
    pub(crate) const fn chosen(&self) -> Option<&Addr> {
        match &self.stage {
            Stage::SendSlaveofNoOne { to, .. } | Stage::WaitPromotion { to, .. } => Some(to),
            Stage::KeepMembers(keep) => Some(&keep.to),
            Stage::WaitStart { .. }
            | Stage::CheckSet(_)
            | Stage::SelectSlave { .. }
            | Stage::ReconfSlaves => None,
        }
    }
}

/// The result of a step.
pub(crate) enum Next {
    /// The state changed: take another step.
    Again,
    /// Nothing to do before this time.
    At(Option<Time>),
}

/// An elected leader has this long (or failover-timeout, if less) to promote the replica that it
/// chose. Less than [`crate::master::candidacy::PASSIVE_AFTER_VOTE`].
pub(crate) const LEAD_TIME_MAX: Duration = Duration::from_secs(3);
