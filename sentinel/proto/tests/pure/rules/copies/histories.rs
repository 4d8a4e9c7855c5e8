//! All small histories of a master and one replica, and what a sentinel sees after their crash.
//!
//! A history is a sequence of [`Event`]s, and then a crash with each pair of [`Fate`]s. The truth
//! is the set of acknowledged writes that each copy has.

use std::time::Duration;

use codis_core::identity::{Checkpoint, Reached, ServerId, Tail};
use codis_sentinel_proto::rules::copies::{Other, Past, Restarted, Stream};
use codis_sentinel_proto::rules::files::{Files, Sizes};

/// The events after each of the beginnings.
const DEPTH: usize = 4;
const BEGINNINGS: [&[Event]; 2] = [&[], &[Event::Add, Event::Report]];
/// The time between two events. Two of them exceed the tolerance for file times.
pub(super) const STEP: Duration = Duration::from_secs(40);
/// The commands of one write, so that a tail has something to sample.
const COMMANDS: u32 = 4;
const MASTER: ServerId = ServerId(1);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Event {
    /// A client adds a key.
    Add,
    /// A client deletes a key.
    Delete,
    /// A job changes a value, with the same commands each time.
    Job,
    /// The master rewrites its files.
    Rewrite,
    /// Both servers do.
    RewriteBoth,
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

const EVENTS: [Event; 10] = {
    use Event::*;
    [
        Add,
        Delete,
        Job,
        Rewrite,
        RewriteBoth,
        Cut,
        Fork,
        Sync,
        Report,
        Backup,
    ]
};

/// What the crash does to one server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fate {
    KeepsRunning,
    StopsCleanly,
    Restarts,
    LosesLastWrite,
    GetsOldDisk,
    /// The same by a copy of the files, which renews their times.
    GetsOldFiles,
    GetsEmptyDisk,
    /// It has no append-only file, and loads the snapshot of its last rewrite.
    LoadsSnapshot,
}

const FATES: [Fate; 8] = {
    use Fate::*;
    [
        KeepsRunning,
        StopsCleanly,
        Restarts,
        LosesLastWrite,
        GetsOldDisk,
        GetsOldFiles,
        GetsEmptyDisk,
        LoadsSnapshot,
    ]
};

/// What the sentinel still has from before the crash.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Memory {
    All,
    /// It has restarted with its state.
    Checkpoint,
    Nothing,
}

/// The evidence that the servers offer.
#[derive(Clone, Copy, Debug)]
pub(super) struct Offered {
    pub checkpoints: bool,
    /// A start shows when the files were rewritten, and whether they were synced.
    pub marks: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Write {
    /// Unique in a history.
    number: u32,
    /// Equal for all runs of the job.
    text: u32,
    keys: i8,
    is_acknowledged: bool,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Disk {
    log: Vec<Write>,
    /// The writes that are in its snapshot. The others are in its append-only file.
    base: usize,
    rewritten_at: u32,
    /// When it has last stored a checkpoint.
    marked_at: u32,
    /// The step at which each write has reached the disk.
    times: Vec<u32>,
    /// Each checkpoint, with the number of writes before it.
    checkpoints: Vec<(usize, Checkpoint)>,
}

impl Disk {
    fn push(&mut self, write: Write) {
        self.log.push(write);
        self.times.push(write.number);
    }

    fn mark(&mut self, master: ServerId, now: u32) {
        let checkpoint = Checkpoint::after(master, 0, STEP * now);
        self.checkpoints.push((self.log.len(), checkpoint));
        self.marked_at = now;
    }

    fn rewrite(&mut self, now: u32) {
        (self.base, self.rewritten_at) = (self.log.len(), now);
        self.times.fill(now);
    }

    fn first(&self, len: usize) -> Self {
        let mut disk = self.clone();
        disk.log.truncate(len);
        disk.times.truncate(len);
        disk.checkpoints.retain(|(writes, _)| *writes <= len);
        disk
    }

    pub(super) fn keys(&self) -> u64 {
        let sum: i8 = self.log.iter().map(|write| write.keys).sum();
        sum.max(0).unsigned_abs().into()
    }

    /// A snapshot is smaller than the commands that it replaces.
    fn size(&self) -> u64 {
        (self.base + 10 * (self.log.len() - self.base)) as u64
    }

    fn written_at(&self) -> Duration {
        STEP * self.times.last().copied().unwrap_or(self.rewritten_at)
    }

    fn tail(&self) -> Tail {
        let commands = |write: &Write| write.text * COMMANDS..(write.text + 1) * COMMANDS;
        let appended = self.log[self.base..].iter();
        Tail::of(&Vec::from_iter(appended.flat_map(commands)))
    }

    fn reached(&self) -> Reached {
        let checkpoints = self.checkpoints.iter();
        Reached {
            is_rewritten: self.marked_at < self.rewritten_at,
            ..checkpoints.fold(Reached::default(), |reached, (_, it)| reached.then(*it))
        }
    }

    pub(super) fn has_all_of(&self, other: &Self) -> bool {
        let mut acknowledged = other.log.iter().filter(|write| write.is_acknowledged);
        acknowledged.all(|write| self.log.contains(write))
    }

    /// Returns true if it has a write that the `other` one lacks, and a checkpoint after that.
    pub(super) fn is_marked_beyond(&self, other: &Self) -> bool {
        let marked = self.checkpoints.last().map_or(0, |(writes, _)| *writes);
        !other.has_all_of(&self.first(marked))
    }
}

#[derive(Clone, Debug, Default)]
pub(super) struct History {
    pub events: Vec<Event>,
    /// Those of the master and of the replica.
    disks: [Disk; 2],
    backups: Option<[Disk; 2]>,
    /// The step of the last report, and the disks then.
    reported: Option<(u32, [Disk; 2])>,
    is_cut: bool,
    pub is_forked: bool,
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
        let [master, replica] = &mut next.disks;
        match event {
            Event::Add => next.write(write(now, 1, true)),
            Event::Delete => next.write(write(now, -1, true)),
            Event::Job => next.write(write(0, 0, true)),
            Event::Rewrite | Event::RewriteBoth => {
                master.rewrite(now);
                if event == Event::RewriteBoth {
                    replica.rewrite(now);
                }
                next.linked().for_each(|disk| disk.mark(MASTER, now));
            }
            Event::Cut => next.is_cut = true,
            Event::Fork => {
                replica.push(write(now, 1, false));
                replica.mark(ServerId(9), now);
                (next.is_cut, next.is_forked) = (true, true);
            }
            Event::Sync => {
                *replica = master.clone();
                replica.rewrite(now);
                (next.is_cut, next.is_forked) = (false, false);
            }
            Event::Report => next.reported = Some((now, next.disks.clone())),
            Event::Backup => next.backups = Some(next.disks.clone()),
        }
        next
    }

    fn linked(&mut self) -> impl Iterator<Item = &mut Disk> {
        self.disks.iter_mut().take(if self.is_cut { 1 } else { 2 })
    }

    fn write(&mut self, write: Write) {
        for disk in self.linked() {
            disk.push(write);
            disk.mark(MASTER, write.number);
        }
    }

    /// Returns the history in which the crash precedes the checkpoint of the last write.
    fn cut_short(&self) -> Option<Self> {
        let last = self.events.last()?;
        [Event::Add, Event::Delete, Event::Job]
            .contains(last)
            .then(|| {
                let mut history = self.clone();
                history.linked().for_each(|it| _ = it.checkpoints.pop());
                history
            })
    }

    /// Returns one server after the crash; `None` if this history does not allow that fate.
    fn server(&self, index: usize, fate: Fate) -> Option<Server> {
        let before = &self.disks[index];
        let mut disk = match fate {
            Fate::KeepsRunning | Fate::StopsCleanly | Fate::Restarts => before.clone(),
            Fate::LosesLastWrite if before.log.len() == before.base => return None,
            Fate::LosesLastWrite => before.first(before.log.len() - 1),
            Fate::GetsOldDisk | Fate::GetsOldFiles => self.backups.as_ref()?[index].clone(),
            Fate::GetsEmptyDisk => Disk::default(),
            Fate::LoadsSnapshot => before.first(before.base),
        };
        if fate == Fate::GetsOldFiles {
            let now = self.events.len() as u32 + 1;
            if disk.marked_at >= disk.rewritten_at {
                disk.marked_at = now;
            }
            disk.rewritten_at = now;
            disk.times.fill(disk.rewritten_at);
        }
        let has_aof = ![Fate::KeepsRunning, Fate::LoadsSnapshot].contains(&fate);
        let tail = if has_aof {
            disk.tail()
        } else {
            Tail::default()
        };
        Some(Server {
            index,
            reached: (fate != Fate::LoadsSnapshot).then(|| disk.reached()),
            disk,
            fate,
            has_aof,
            tail,
        })
    }
}

#[derive(Debug)]
pub(super) struct Server {
    index: usize,
    pub disk: Disk,
    pub fate: Fate,
    has_aof: bool,
    tail: Tail,
    reached: Option<Reached>,
}

/// One crash after one history.
#[derive(Clone, Copy, Debug)]
pub(super) struct Case<'a> {
    pub history: &'a History,
    pub master: &'a Server,
    pub copy: &'a Server,
    pub is_standby: bool,
    memory: Memory,
    /// The master has synced each write.
    pub syncs: bool,
    offered: Offered,
}

impl Case<'_> {
    /// Returns the case in which two restarted servers have each other's roles.
    pub(super) const fn swapped(self) -> Self {
        Self {
            master: self.copy,
            copy: self.master,
            ..self
        }
    }

    fn was_synced(&self, server: &Server) -> bool {
        let has_mark = server.has_aof && server.fate != Fate::GetsEmptyDisk;
        self.syncs && self.offered.marks && server.index == 0 && has_mark
    }

    fn files(&self, server: &Server) -> Files {
        let remembers = self.memory == Memory::All && server.has_aof;
        let Some((at, disks)) = self.history.reported.as_ref().filter(|_| remembers) else {
            return Files::Unknown;
        };
        let (before, now) = (&disks[server.index], &server.disk);
        let sizes = Sizes {
            bytes: (before.size(), now.size()),
            seen_at: Some(STEP * *at),
            rewritten_at: self.offered.marks.then_some(STEP * now.rewritten_at),
            is_dated: self.offered.marks,
        };
        let setback = before.written_at().saturating_sub(now.written_at());
        Files::of(sizes.lost(), setback)
    }

    fn reached(&self, server: &Server) -> Option<Reached> {
        server.reached.filter(|_| self.offered.checkpoints)
    }

    pub(super) fn restarted(&self) -> Restarted {
        let (master, was_synced) = (self.master, self.was_synced(self.master));
        // A new disk has a new id.
        let id = (master.index == 0 && master.fate != Fate::GetsEmptyDisk).then_some(MASTER);
        let published = self.history.disks[0].checkpoints.last().map(|it| it.1);
        let known = published.filter(|_| self.memory != Memory::Nothing);
        let both = known.zip(self.reached(master));
        let lost = both.and_then(|(it, own)| it.lead_over(id, own.reach));
        Restarted {
            is_sealed: master.fate == Fate::StopsCleanly,
            has_old_disk: lost.is_some() && was_synced,
            reached: self.reached(master),
            was_synced,
            has_tail: master.tail != Tail::default(),
            is_empty: master.disk.keys() == 0,
            files: (self.files(master)).by_checkpoints(lost, was_synced && both.is_some()),
            is_outdone: false,
        }
    }

    pub(super) fn other(&self) -> Other {
        let (history, master, copy) = (self.history, self.master, self.copy);
        let is_running = copy.fate == Fate::KeepsRunning;
        let is_member = !history.is_cut && !self.is_standby;
        let has_stream = !history.is_forked && (is_running || copy.fate == Fate::LoadsSnapshot);
        let keys = [copy.disk.keys(), master.disk.keys()];
        let has_id = master.index == 0 && master.fate != Fate::GetsEmptyDisk;
        let checkpoint = self.reached(copy).and_then(|it| it.last);
        Other {
            was_member: is_member,
            was_current: is_member,
            past: if is_member {
                Past::InSync
            } else {
                Past::Lagged
            },
            is_running_member: is_member && is_running,
            checkpoint: checkpoint.map(|it| (it, has_id && it.master == MASTER)),
            may_be_beyond: self.reached(copy).is_some_and(|it| it.is_rewritten),
            has_kept_running: is_running && !history.is_cut,
            stream: match master.fate {
                Fate::LoadsSnapshot if has_stream => {
                    Stream::Shared(copy.disk.log.len() as u64, master.disk.log.len() as u64)
                }
                _ => Stream::Earlier,
            },
            lead: copy.tail.lead_over(&master.tail),
            has_tail: copy.tail != Tail::default(),
            files: self.files(copy),
            has_left_set: false,
            file_times: (!is_running).then(|| (copy.disk.written_at(), master.disk.written_at())),
            has_keys: keys[0] > 0,
            extra_keys: (keys[0] > keys[1]).then_some(keys.into()),
            has_same_keys: keys[0] == keys[1],
        }
    }
}

/// Calls `check` with each crash after each history.
pub(super) fn explore(offered: Offered, check: &mut impl FnMut(Case<'_>)) {
    for events in BEGINNINGS {
        let first = (events.iter()).fold(History::default(), |it, event| it.then(*event));
        continue_from(&first, DEPTH, &mut |history| {
            crash(history, offered, check);
            (history.cut_short().iter()).for_each(|history| crash(history, offered, check));
        });
    }
}

fn continue_from(history: &History, depth: usize, visit: &mut impl FnMut(&History)) {
    visit(history);
    for event in EVENTS.into_iter().filter(|_| depth > 0) {
        let is_write = [Event::Add, Event::Delete, Event::Job].contains(&event);
        if is_write || history.events.last() != Some(&event) {
            continue_from(&history.then(event), depth - 1, visit);
        }
    }
}

fn crash(history: &History, offered: Offered, check: &mut impl FnMut(Case<'_>)) {
    let [masters, copies] = [0, 1].map(|index| FATES.map(|fate| history.server(index, fate)));
    for master in masters[1..].iter().flatten() {
        let may_sync = ![Fate::LosesLastWrite, Fate::LoadsSnapshot].contains(&master.fate);
        for copy in copies.iter().flatten() {
            for memory in [Memory::All, Memory::Checkpoint, Memory::Nothing] {
                for (is_standby, syncs) in
                    [(false, false), (true, false), (false, true), (true, true)]
                {
                    if may_sync || !syncs {
                        check(Case {
                            history,
                            master,
                            copy,
                            is_standby,
                            memory,
                            syncs,
                            offered,
                        });
                    }
                }
            }
        }
    }
}
