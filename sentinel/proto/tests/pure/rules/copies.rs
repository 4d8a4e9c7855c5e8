//! Checks the comparison of two copies against the truth, in all small histories.
//!
//! A history is a sequence of [`Event`]s at a master and one replica, and then a crash with each
//! pair of [`Fate`]s. The evidence is derived from what a sentinel could observe. The truth is the
//! set of acknowledged writes that each copy has.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use codis_core::copies::{Doubt, Hint, Hold, Order, Proof, Reason};
use codis_core::identity::Tail;
use codis_sentinel_proto::rules::copies::*;

const DEPTH: usize = 5;
/// The time between two events. Two of them exceed the tolerance for file times.
const STEP: Duration = Duration::from_secs(40);
/// The commands of one write, so that a tail has something to sample.
const COMMANDS: u32 = 4;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Event {
    /// A client adds a key.
    Add,
    /// A client deletes a key.
    Delete,
    /// A job changes a value, with the same commands each time.
    Job,
    /// The master rewrites its files.
    Rewrite,
    /// The replica loses its link, and leaves the set.
    Cut,
    /// It does so while it gets a write from a deposed master, which no client saw acknowledged.
    Fork,
    /// It syncs in full.
    Sync,
    /// The sentinel reads the reports of both servers.
    Report,
    /// An operator copies both disks.
    Backup,
}

const EVENTS: [Event; 9] = {
    use Event::*;
    [Add, Delete, Job, Rewrite, Cut, Fork, Sync, Report, Backup]
};

/// What the crash does to one server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fate {
    KeepsRunning,
    StopsCleanly,
    Restarts,
    LosesLastWrite,
    GetsOldDisk,
    GetsEmptyDisk,
    /// It has no append-only file, and loads the snapshot of its last rewrite.
    LoadsSnapshot,
}

const FATES: [Fate; 7] = {
    use Fate::*;
    [
        KeepsRunning,
        StopsCleanly,
        Restarts,
        LosesLastWrite,
        GetsOldDisk,
        GetsEmptyDisk,
        LoadsSnapshot,
    ]
};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Write {
    /// Unique in a history.
    number: u32,
    /// Equal for all runs of the job.
    text: u32,
    keys: i8,
    is_acknowledged: bool,
}

#[derive(Clone, Debug, Default)]
struct Disk {
    log: Vec<Write>,
    /// The writes that are in its snapshot. The others are in its append-only file.
    base: usize,
    /// The step at which each write has reached the disk.
    times: Vec<u32>,
}

impl Disk {
    fn push(&mut self, write: Write, now: u32) {
        self.log.push(write);
        self.times.push(now);
    }

    fn rewrite(&mut self, now: u32) {
        (self.base, self.times) = (self.log.len(), vec![now; self.log.len()]);
    }

    fn first(&self, len: usize) -> Self {
        Self {
            log: self.log[..len].to_vec(),
            base: self.base,
            times: self.times[..len].to_vec(),
        }
    }

    fn keys(&self) -> u64 {
        let sum: i8 = self.log.iter().map(|write| write.keys).sum();
        sum.max(0).unsigned_abs().into()
    }

    /// A snapshot is smaller than the commands that it replaces.
    fn size(&self) -> usize {
        self.base + 10 * (self.log.len() - self.base)
    }

    fn written_at(&self) -> Duration {
        STEP * self.times.last().copied().unwrap_or(0)
    }

    fn tail(&self) -> Tail {
        let commands = |write: &Write| {
            let first = write.text * COMMANDS;
            first..first + COMMANDS
        };
        Tail::of(&Vec::from_iter(
            self.log[self.base..].iter().flat_map(commands),
        ))
    }

    fn has_all_of(&self, other: &Self) -> bool {
        let mut acknowledged = other.log.iter().filter(|write| write.is_acknowledged);
        acknowledged.all(|write| self.log.contains(write))
    }
}

#[derive(Clone, Debug, Default)]
struct History {
    events: Vec<Event>,
    /// Those of the master and of the replica.
    disks: [Disk; 2],
    backups: Option<[Disk; 2]>,
    reported: Option<[Disk; 2]>,
    /// The step of each report, and the master's offset then.
    samples: Vec<(u32, usize)>,
    is_cut: bool,
    is_forked: bool,
}

impl History {
    fn then(&self, event: Event) -> Self {
        let mut next = self.clone();
        next.events.push(event);
        let now = next.events.len() as u32;
        let write = |text, keys, is_acknowledged| Write {
            number: now,
            text,
            keys,
            is_acknowledged,
        };
        match event {
            Event::Add => next.write(write(now, 1, true)),
            Event::Delete => next.write(write(now, -1, true)),
            Event::Job => next.write(write(0, 0, true)),
            Event::Rewrite => next.disks[0].rewrite(now),
            Event::Cut => next.is_cut = true,
            Event::Fork => {
                next.disks[1].push(write(now, 1, false), now);
                (next.is_cut, next.is_forked) = (true, true);
            }
            Event::Sync => {
                next.disks[1] = next.disks[0].clone();
                next.disks[1].rewrite(now);
                (next.is_cut, next.is_forked) = (false, false);
            }
            Event::Report => next.report(now),
            Event::Backup => next.backups = Some(next.disks.clone()),
        }
        next
    }

    fn write(&mut self, write: Write) {
        let servers = if self.is_cut { 1 } else { 2 };
        for disk in &mut self.disks[..servers] {
            disk.push(write, write.number);
        }
    }

    fn report(&mut self, now: u32) {
        self.reported = Some(self.disks.clone());
        self.samples.push((now, self.disks[0].log.len()));
    }

    /// Returns one server after the crash; `None` if this history does not allow that fate.
    fn server(&self, index: usize, fate: Fate, has_memory: bool) -> Option<Server> {
        let before = &self.disks[index];
        let disk = match fate {
            Fate::KeepsRunning | Fate::StopsCleanly | Fate::Restarts => before.clone(),
            Fate::LosesLastWrite if before.log.len() == before.base => return None,
            Fate::LosesLastWrite => before.first(before.log.len() - 1),
            Fate::GetsOldDisk => self.backups.as_ref()?[index].clone(),
            Fate::GetsEmptyDisk => Disk::default(),
            Fate::LoadsSnapshot => before.first(before.base),
        };
        let has_aof = ![Fate::KeepsRunning, Fate::LoadsSnapshot].contains(&fate);
        let reported = self.reported.as_ref().filter(|_| has_memory && has_aof);
        let files = reported.map_or(Files::Unknown, |reported| {
            let reported = &reported[index];
            let setback = reported.written_at().saturating_sub(disk.written_at());
            match disk.size() < reported.size() || setback > TIME_SLACK {
                true => Files::Cut(setback),
                false => Files::Whole,
            }
        });
        Some(Server {
            tail: if has_aof {
                disk.tail()
            } else {
                Tail::default()
            },
            disk,
            fate,
            files,
        })
    }

    /// Returns the evidence about the `copy`. Two restarted servers can also swap their roles.
    fn evidence(&self, master: &Server, copy: &Server, is_standby: bool) -> (Restarted, Other) {
        let restarted = Restarted {
            is_sealed: master.fate == Fate::StopsCleanly,
            is_empty: master.disk.keys() == 0,
            files: master.files,
            ..Restarted::default()
        };
        let is_running = copy.fate == Fate::KeepsRunning;
        let is_member = !self.is_cut && !is_standby;
        let has_stream = !self.is_forked && (is_running || copy.fate == Fate::LoadsSnapshot);
        let (offset, keys) = (copy.disk.log.len(), [copy.disk.keys(), master.disk.keys()]);
        let mut reached = self
            .samples
            .iter()
            .filter(|(_, sampled)| *sampled <= offset);
        let lag = reached.next_back().zip(self.samples.last());
        let lag = lag.map(|(reached, last)| STEP * (last.0 - reached.0));
        // Files that were written after the last report may have been rewritten.
        let seen_at = STEP * self.samples.last().map_or(0, |(step, _)| *step);
        let has_lost_offset = match (master.files, lag) {
            (Files::Cut(setback), Some(lag)) => {
                lag <= setback && master.disk.written_at() <= seen_at
            }
            _ => false,
        };
        let other = Other {
            is_standby,
            was_current: is_member,
            past: if is_member {
                Past::InSync
            } else {
                Past::Lagged
            },
            is_running_member: is_member && is_running,
            has_lost_offset: has_stream && has_lost_offset,
            stream: match master.fate {
                Fate::LoadsSnapshot if has_stream => {
                    Stream::Shared(offset as u64, master.disk.log.len() as u64)
                }
                _ => Stream::Earlier,
            },
            lead: copy.tail.lead_over(&master.tail),
            has_tail: copy.tail != Tail::default(),
            files: copy.files,
            file_times: (!is_running).then(|| (copy.disk.written_at(), master.disk.written_at())),
            has_keys: keys[0] > 0,
            extra_keys: (keys[0] > keys[1]).then_some(keys.into()),
            has_same_keys: keys[0] == keys[1],
            ..Other::default()
        };
        (restarted, other)
    }
}

#[derive(Debug)]
struct Server {
    disk: Disk,
    fate: Fate,
    files: Files,
    tail: Tail,
}

/// Calls `check` with each crash after each history.
fn explore(history: &History, check: &mut impl FnMut(&History, &Server, &Server)) {
    // A sentinel that has restarted too has no earlier reports.
    for has_memory in [true, false] {
        let servers = |index| FATES.map(|fate| history.server(index, fate, has_memory));
        let (masters, copies) = (servers(0), servers(1));
        for master in masters[1..].iter().flatten() {
            (copies.iter().flatten()).for_each(|copy| check(history, master, copy));
        }
    }
    if history.events.len() < DEPTH {
        (EVENTS.iter()).for_each(|event| explore(&history.then(*event), check));
    }
}

/// Returns the kind of a reason without its numbers.
fn kind_of(reason: Reason) -> String {
    let text = format!("{reason:?}");
    text.chars().filter(char::is_ascii_alphabetic).collect()
}

#[test]
fn a_proof_is_never_wrong_and_two_copies_are_never_both_newer() {
    // The kinds of reasons that have decided, each with whether it was ever wrong.
    let mut kinds = BTreeMap::<String, bool>::new();
    explore(&History::default(), &mut |history, master, copy| {
        for is_standby in [false, true] {
            let order_of = |master, copy| {
                let (restarted, other) = history.evidence(master, copy, is_standby);
                compare(&restarted, &other)
            };
            let order = order_of(master, copy);
            let (reason, is_right) = match order {
                Order::Newer(reason) => (reason, copy.disk.has_all_of(&master.disk)),
                Order::NotNewer(reason) => (reason, master.disk.has_all_of(&copy.disk)),
                Order::Unknown(_) => continue,
            };
            let case = || format!("{:?}: {order:?}\n{master:?}\n{copy:?}", history.events);
            assert!(
                is_right || !matches!(reason, Reason::Proof(_)),
                "{}",
                case()
            );
            *kinds.entry(kind_of(reason)).or_default() |= !is_right;
            // Beside an empty master, any data is better than none.
            let can_swap = copy.fate != Fate::KeepsRunning
                && !matches!(reason, Reason::Proof(_))
                && master.disk.keys().min(copy.disk.keys()) > 0;
            if can_swap && order.is_newer() {
                let swapped = order_of(copy, master);
                let is_both = swapped.is_newer() && !swapped.is_proven_newer();
                assert!(!is_both, "{swapped:?} too, {}", case());
            }
        }
    });
    // So the assertion above fails if any of the weaker kinds is treated as a proof.
    let (wrong, right): (BTreeMap<_, _>, _) =
        kinds.into_iter().partition(|(_, is_wrong)| *is_wrong);
    let names = |kinds: BTreeMap<String, bool>| BTreeSet::from_iter(kinds.into_keys());
    let set = |text: &str| BTreeSet::from_iter(text.split(' ').map(str::to_owned));
    assert_eq!(
        names(wrong),
        set("HintFileTimes HintKeys HintWholeFiles Tails")
    );
    let proofs = "ProofLostOffset ProofOffsets ProofRunningMember ProofSeal";
    assert_eq!(names(right), set(proofs));
}

#[test]
fn a_standby_holds_a_master_only_if_something_speaks_against_that() {
    let whole = Restarted::default();
    let empty = Restarted {
        is_empty: true,
        ..whole
    };
    let old_seal = Restarted {
        has_old_seal: true,
        ..whole
    };
    let cut = |seconds| Restarted {
        files: Files::Cut(Duration::from_secs(seconds)),
        ..whole
    };
    let (silent, older) = (
        Order::Unknown(Doubt::Silent),
        Order::NotNewer(Reason::Hint(Hint::FileTimes)),
    );
    for (master, order, expected) in [
        (whole, silent, Hold::Doubt),
        (whole, Order::Unknown(Doubt::Lagged), Hold::Doubt),
        (whole, older, Hold::None),
        (whole, Order::Newer(Reason::Tails(1)), Hold::Evidence),
        (whole, Order::Unknown(Doubt::KeptRunning), Hold::Suspicion),
        (cut(0), silent, Hold::Doubt),
        (cut(2), older, Hold::Evidence),
        (old_seal, silent, Hold::Evidence),
        (empty, older, Hold::Evidence),
        (
            empty,
            Order::NotNewer(Reason::Proof(Proof::Seal)),
            Hold::None,
        ),
    ] {
        assert_eq!(hold(&master, order), expected, "{master:?} {order:?}");
    }
}

#[test]
fn a_clean_stop_does_not_make_a_standby_older() {
    let [own, theirs] = [9000, 100].map(Duration::from_secs);
    for (is_standby, is_newer) in [(true, true), (false, false)] {
        let copy = Other {
            is_standby,
            has_former_seal: true,
            file_times: Some((own, theirs)),
            ..Other::default()
        };
        assert_eq!(compare(&Restarted::default(), &copy).is_newer(), is_newer);
    }
}

#[test]
fn doubt_ends_only_with_a_majority_and_without_an_objection() {
    for (without_evidence, has_objection, awaits_more, voters, expected) in [
        (1, false, false, 3, true),
        (0, false, false, 3, false),
        (1, true, false, 3, false),
        (1, false, true, 3, false),
        (1, false, false, 5, false),
        (0, false, false, 1, true),
    ] {
        let answers = Answers {
            without_evidence,
            has_objection,
            awaits_more,
        };
        assert_eq!(may_act_in_doubt(answers, voters), expected, "{answers:?}");
    }
}

#[test]
fn a_master_that_has_synced_never_outranks_a_sign_of_an_old_disk() {
    let synced = Restarted {
        was_synced: true,
        ..Restarted::default()
    };
    let fuller = Other {
        was_current: true,
        past: Past::InSync,
        stream: Stream::Earlier,
        has_keys: true,
        extra_keys: Some((2, 1)),
        ..Other::default()
    };
    let expected = Order::NotNewer(Reason::Hint(Hint::SyncedMaster));
    assert_eq!(compare(&synced, &fuller), expected);
    let changes: [fn(&mut Restarted, &mut Other); 6] = [
        |master, _| master.has_old_seal = true,
        |master, _| master.is_empty = true,
        |master, _| master.files = Files::Cut(STEP),
        |_, copy| copy.file_times = Some((STEP * 3, STEP)),
        |_, copy| copy.lead = Some(1),
        |_, copy| copy.is_running_member = true,
    ];
    for change in changes {
        let (mut master, mut copy) = (synced, fuller);
        change(&mut master, &mut copy);
        assert!(compare(&master, &copy).is_newer(), "{master:?} {copy:?}");
    }
}
