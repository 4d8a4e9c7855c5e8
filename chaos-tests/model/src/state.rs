//! The state of one group: its sentinels, its servers, and one write.

use std::hash::{Hash, Hasher};
use std::ops::Range;

use codis_core::epoch::Epoch;
use codis_sentinel_proto::rules::epochs::{Known, Voter};
use codis_sentinel_proto::rules::sets::{Report, Set};

use crate::Bound;
use crate::orders::{Closing, Inbox};
use crate::power::Fsync;
use crate::seals::Files;

/// The indexes of the sentinels.
pub(crate) const SENTINELS: Range<usize> = 0..3;
/// The epoch of the initial state. Zero is that of a master that no election has chosen.
pub(crate) const FIRST_EPOCH: u8 = 1;
const EPOCHS: usize = 6;
/// The most runs of one server.
const RUNS: u8 = 4;

/// A run id or a replication id; zero is none.
pub(crate) type Id = u8;
/// A promotion at epoch `n` creates the replication id `PROMOTED + n`.
pub(crate) const PROMOTED: Id = 16;
/// One bit for each epoch.
pub(crate) type Epochs = u8;

/// Returns the server of a run id.
pub(crate) const fn server_of(run_id: Id) -> usize {
    ((run_id - 1) / RUNS) as usize
}

/// An in-sync set.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct InSync {
    pub(crate) master: Id,
    pub(crate) history: Id,
    /// One bit for each run id.
    pub(crate) members: u16,
}

impl InSync {
    /// Returns the set of a master without members.
    pub(crate) const fn of(master: Server) -> Self {
        Self {
            master: master.run_id,
            history: master.history,
            members: 0,
        }
    }

    pub(crate) fn members(self) -> impl Iterator<Item = Id> {
        (1..16).filter(move |run_id| self.contains(*run_id))
    }
}

impl Set<Id> for InSync {
    fn master(self) -> Id {
        self.master
    }

    fn history(self) -> Id {
        self.history
    }

    fn contains(self, run_id: Id) -> bool {
        self.members >> run_id & 1 == 1
    }
}

/// What a leader has published for its epoch. Hellos can deliver it at any later time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) struct Decision {
    pub(crate) master: u8,
    pub(crate) set: Option<InSync>,
    /// The parent of the set at its leader; see [`Sentinel::parent`].
    pub(crate) parent: u8,
}

/// The configuration that a sentinel knows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct View {
    pub(crate) epoch: u8,
    pub(crate) master: u8,
    /// The epoch that decided its set; zero if it knows none.
    pub(crate) set: u8,
}

impl View {
    pub(crate) const fn version(self) -> Known {
        Known {
            epoch: Epoch(self.epoch as u64),
            has_set: self.set != 0,
        }
    }
}

/// How far a sentinel without state has recovered.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Recovery {
    /// It monitors nothing.
    Blank,
    /// The dashboard has sent `MONITOR`, and will send this epoch floor.
    Monitoring(u8),
    /// It has the floor too.
    Rejoining,
    /// It votes.
    #[default]
    Complete,
}

/// The replica that a leader has chosen.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Choice {
    pub(crate) to: u8,
    /// The replication id of each server that was a member then.
    pub(crate) histories: [Id; 3],
    pub(crate) reports_loss: bool,
    /// An operator has forced it.
    pub(crate) is_forced: bool,
}

/// A sentinel's own election, whose epoch is that of its last vote.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) enum Course {
    #[default]
    Idle,
    Candidate {
        votes: u8,
        /// The binding epoch before this attempt.
        earlier: u8,
        /// It has counted a vote before some sentinel lost its state.
        predates_loss: bool,
    },
    Leader,
    /// It has ordered its master to take that role.
    Opening {
        /// The master's replication id then, if it was intact.
        intact: Option<Id>,
    },
    Promoting(Choice),
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Sentinel {
    pub(crate) view: View,
    pub(crate) voted: u8,
    /// The view and the vote on its disk.
    pub(crate) stored: (View, u8),
    pub(crate) binding: u8,
    /// The highest epoch that it has seen, while it recovers.
    pub(crate) floor: u8,
    /// The epoch that decided the parent of its set; zero if there is none.
    pub(crate) parent: u8,
    pub(crate) recovery: Recovery,
    pub(crate) course: Course,
    /// The leases that it has granted, and that have not ended.
    pub(crate) leases: Epochs,
    /// Those of an earlier run.
    pub(crate) forgotten: Epochs,
    /// Those of either kind that came without a set.
    pub(crate) without_set: Epochs,
}

impl Sentinel {
    pub(crate) fn voter(&self) -> Voter {
        Voter {
            config: Epoch(self.view.epoch.into()),
            voted: Epoch(self.voted.into()),
            binding: Epoch(self.binding.into()),
            is_abstaining: self.recovery != Recovery::Complete,
        }
    }

    pub(crate) fn current_epoch(&self) -> u8 {
        self.voted.max(self.view.epoch).max(self.floor)
    }

    pub(crate) const fn store(&mut self) {
        self.stored = (self.view, self.voted);
    }

    /// Returns true if a proxy may hold its lease for `epoch`.
    pub(crate) const fn has_leased(&self, epoch: u8) -> bool {
        (self.leases | self.forgotten) >> epoch & 1 == 1
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) enum Life {
    #[default]
    Down,
    /// It is down, and has no files.
    Wiped,
    Up,
    /// It is up, and a full sync has broken off after it had dropped its data.
    Emptied,
    /// It is up with the data of another group.
    Foreign,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Server {
    pub(crate) life: Life,
    pub(crate) run_id: Id,
    /// The server that it replicates; `None` for a master. A parked one follows itself.
    pub(crate) follows: Option<u8>,
    pub(crate) history: Id,
    pub(crate) history_before: Id,
    /// In memory, or on disk while it is down.
    pub(crate) has_write: bool,
    /// `None` before its first clean stop.
    pub(crate) files: Option<Files>,
}

impl Server {
    pub(crate) const fn is_up(self) -> bool {
        !matches!(self.life, Life::Down | Life::Wiped)
    }

    pub(crate) const fn is_master(self) -> bool {
        self.is_up() && self.follows.is_none()
    }
}

/// The write whose fate is checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Write {
    Unsent,
    /// The master of `epoch` has replied. `marks` has a bit for each run id that has confirmed it.
    Executed {
        epoch: u8,
        marks: u16,
    },
    Acknowledged {
        epoch: u8,
    },
    /// The guarantees allow its loss.
    Excused,
}

impl Write {
    pub(crate) const fn epoch(self) -> Option<u8> {
        match self {
            Self::Executed { epoch, .. } | Self::Acknowledged { epoch } => Some(epoch),
            Self::Unsent | Self::Excused => None,
        }
    }
}

/// The state of the whole group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct State {
    pub(crate) sentinels: [Sentinel; 3],
    /// An unused one is always down.
    pub(crate) servers: [Server; 3],
    pub(crate) inboxes: [Inbox; 3],
    pub(crate) fsyncs: [Fsync; 3],
    pub(crate) closing: Option<Closing>,
    pub(crate) decisions: [Option<Decision>; EPOCHS],
    pub(crate) write: Write,
    /// The highest epoch that has had a leader.
    pub(crate) led: u8,
    /// The highest epoch for which a majority has granted leases.
    pub(crate) in_force: u8,
    /// Two leaders have published different decisions for one epoch.
    pub(crate) is_split: bool,
    /// A master has started without the note that parks it, or without the fence.
    pub(crate) has_unnoted_start: bool,
    /// The number of faults so far.
    pub(crate) faults: u8,
}

/// States that differ only in the order of the sentinels have the same hash, so only one of them is
/// explored. That is sound because no field names a sentinel.
impl Hash for State {
    fn hash<H: Hasher>(&self, hasher: &mut H) {
        let mut sentinels = self.sentinels.each_ref();
        sentinels.sort_unstable();
        (sentinels, self.servers, self.decisions, self.closing).hash(hasher);
        self.inboxes.iter().for_each(|it| it.hash(hasher));
        (self.write, self.led, self.in_force, self.faults).hash(hasher);
        (self.is_split, self.has_unnoted_start).hash(hasher);
        // Most bounds have no power cut, and need not pay for it.
        if self.fsyncs != [Fsync::default(); 3] {
            self.fsyncs.hash(hasher);
        }
    }
}

impl State {
    /// Returns a settled group. Server 0 is its master, and the next `members` are in its set.
    pub(crate) fn new(count: u8, members: u8) -> Self {
        let mut servers = [Server::default(); 3];
        for (index, server) in (0..count).zip(&mut servers) {
            (server.life, server.history) = (Life::Up, 1);
            (server.run_id, server.follows) = (1 + index * RUNS, (index > 0).then_some(0));
        }
        let mut set = InSync::of(servers[0]);
        for member in &servers[1..=usize::from(members)] {
            set.members |= 1 << member.run_id;
        }
        let mut decisions = [None; EPOCHS];
        let (master, set, parent) = (0, Some(set), 0);
        decisions[usize::from(FIRST_EPOCH)] = Some(Decision {
            master,
            set,
            parent,
        });
        let mut state = Self {
            sentinels: [Sentinel::default(); 3],
            servers,
            inboxes: [Inbox::EMPTY; 3],
            fsyncs: Default::default(),
            closing: None,
            decisions,
            write: Write::Unsent,
            led: FIRST_EPOCH,
            in_force: FIRST_EPOCH,
            is_split: false,
            has_unnoted_start: false,
            faults: 0,
        };
        state.sentinels = [state.first_sentinel(); 3];
        state
    }

    /// Returns a sentinel as it is in the initial state.
    pub(crate) fn first_sentinel(&self) -> Sentinel {
        let view = self.view_of(FIRST_EPOCH).unwrap_or_default();
        Sentinel {
            view,
            voted: FIRST_EPOCH,
            stored: (view, FIRST_EPOCH),
            binding: FIRST_EPOCH,
            ..Sentinel::default()
        }
    }

    pub(crate) const fn decision(&self, epoch: u8) -> Option<Decision> {
        self.decisions[epoch as usize]
    }

    /// Returns true if the election of `epoch` has a decision, or may still have one.
    pub(crate) fn has_result(&self, epoch: u8) -> bool {
        let may_decide = |it: &Sentinel| match it.course {
            Course::Idle | Course::Candidate { votes: ..=1, .. } => false,
            Course::Candidate { .. }
            | Course::Leader
            | Course::Opening { .. }
            | Course::Promoting(_) => it.voted == epoch,
        };
        self.decision(epoch).is_some() || self.sentinels.iter().any(may_decide)
    }

    /// Returns the epochs that have a decision, and those decisions.
    pub(crate) fn decided(&self) -> impl Iterator<Item = (u8, Decision)> + use<> {
        let all = (0..).zip(self.decisions);
        all.filter_map(|(epoch, decision)| Some((epoch, decision?)))
    }

    /// Returns the configuration that the leader of `epoch` has published.
    pub(crate) fn view_of(&self, epoch: u8) -> Option<View> {
        self.decision(epoch).map(|it| View {
            epoch,
            master: it.master,
            set: if it.set.is_some() { epoch } else { 0 },
        })
    }

    /// Returns the set that was decided at `epoch`; `None` for zero.
    pub(crate) fn set(&self, epoch: u8) -> Option<InSync> {
        self.decision(epoch)?.set
    }

    pub(crate) const fn server(&self, index: u8) -> Server {
        self.servers[index as usize]
    }

    /// Excuses the write if an operator has forced a promotion. A loss that the rules accept is no
    /// excuse, or a wrong rule would excuse itself.
    pub(crate) fn excuse_if_forced(&mut self, is_forced: bool) {
        if is_forced && self.write != Write::Unsent {
            self.write = Write::Excused;
        }
    }

    /// Returns a server's `INFO`; `None` while it is down.
    pub(crate) fn report(&self, index: u8) -> Option<Report<Id>> {
        let server = self.server(index);
        let master = server.follows.map(|it| self.server(it));
        let is_emptied = server.life == Life::Emptied;
        server.is_up().then(|| Report {
            run_id: server.run_id,
            history: server.history,
            history_before: server.history_before,
            offset: server.has_write.into(),
            is_master: master.is_none(),
            is_linked: !is_emptied
                && master.is_some_and(|it| it.is_master() && it.history == server.history),
            is_loading: false,
            has_skipped: false,
            is_emptied,
        })
    }
}

impl Bound {
    pub(crate) const fn last_epoch(self) -> u8 {
        FIRST_EPOCH + self.elections
    }

    pub(crate) fn assert_fits(self) {
        let fits = matches!(self.servers, 2 | 3)
            && usize::from(self.last_epoch()) < EPOCHS
            && self.faults < RUNS;
        assert!(fits, "the state has no room for {self:?}");
    }
}
