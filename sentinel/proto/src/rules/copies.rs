//! Which copy wins after a master has restarted (`docs/design/0055-which-copy-wins.md`).
//!
//! A master can come back with less than it has acknowledged: a power cut takes the end of its
//! files, or its disk is an old or an empty one. Its replicas copy it as soon as it serves. So each
//! replica is first compared with it, and a mistake either way discards writes.
//!
//! [`compare`] tries the evidence from the strongest kind to the weakest, and the first kind that
//! shows an order decides. It does not know the site of a copy. [`for_promotion`] says what that
//! order means for a replica that the sentinels may promote, and [`hold`] for any other one.
//!
//! A member of the current in-sync set that still has its data needs no comparison. It replaces the
//! master by [`super::sets::may_replace_set`].
//!
//! Here an [`Order`] is the result of a comparison, not a command to a server.

use std::time::Duration;

use codis_core::copies::{Doubt, Hint, Hold, Order, Proof, Reason};
use codis_core::identity::{Checkpoint, Reached};

use super::files::Files;

/// File times that differ by less may only show the difference between two clocks.
pub(crate) const SKEW_MAX: Duration = Duration::from_secs(60);
/// Checkpoints that differ by less may only show which server has stored the last one.
pub(crate) const BEHIND_MIN: Duration = Duration::from_secs(3);

/// What a sentinel knows of the restarted master.
#[derive(Clone, Copy, Debug, Default)]
pub struct Restarted {
    /// It has the files of the clean stop of the run that the in-sync set names.
    pub is_sealed: bool,
    /// It has the seal of an earlier run, or lacks a checkpoint although it had synced each write.
    pub has_old_disk: bool,
    /// How far its files reach; `None` if it keeps no checkpoints.
    pub reached: Option<Reached>,
    /// Its previous run had each write on disk before it replied.
    pub was_synced: bool,
    /// Its append-only file has commands after its last snapshot.
    pub has_tail: bool,
    /// It has no keys, and may have had some.
    pub is_empty: bool,
    /// What the restart has done to its files.
    pub files: Files,
    /// A replica at its own site is newer.
    pub is_outdone: bool,
}

/// What a sentinel knows of a replica that has answered.
#[derive(Clone, Copy, Debug, Default)]
pub struct Other {
    /// The master has waited for it, or it was in sync at the master's site.
    pub was_member: bool,
    /// It should have had each write when the master stopped: the in-sync set has its address, or
    /// it was measured without a lag.
    pub was_current: bool,
    /// Whether more data would show a loss at the master.
    pub past: Past,
    /// It is a process of the last known in-sync set, and still has the stream of that set.
    pub is_running_member: bool,
    /// Its last checkpoint, and whether this master has published that.
    pub checkpoint: Option<(Checkpoint, bool)>,
    /// Its files were rewritten after that checkpoint, so a full sync may have taken it further.
    pub may_be_beyond: bool,
    /// It has not restarted, and may have followed the master until the crash.
    pub has_kept_running: bool,
    /// How its replication id relates to the master's.
    pub stream: Stream,
    /// By how many commands its append-only file continues the master's. It is negative if the
    /// master's is the longer one, and `None` if they share no sampled command.
    pub lead: Option<i64>,
    /// Its append-only file has commands after its last snapshot.
    pub has_tail: bool,
    /// What its own last restart has done to its files.
    pub files: Files,
    /// It has the files of a clean stop of a run that has left the in-sync set. The group has
    /// acknowledged writes since then, and only the master can have them.
    pub has_left_set: bool,
    /// When its files and the master's were last written, each by the clock of its host.
    pub file_times: Option<(Duration, Duration)>,
    /// It has any keys.
    pub has_keys: bool,
    /// Its key count and the master's, if it has more keys than expiry can explain.
    pub extra_keys: Option<(u64, u64)>,
    /// Expiry can explain each difference between the two key counts.
    pub has_same_keys: bool,
}

/// How well a replica has followed the master before the restart.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Past {
    /// It was in sync until the end.
    InSync,
    /// It was in sync at an earlier time.
    Lagged,
    /// It was never seen in sync.
    #[default]
    Unseen,
    /// Its link was down, and the group follows the policy of Redis Sentinel, which ignores it.
    Ignored,
}

/// How the replication id of a replica relates to the master's.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Stream {
    /// It has the id of the restarted master.
    Synced,
    /// The master has loaded a snapshot of this stream. These are the offsets of the replica and of
    /// that snapshot.
    Shared(u64, u64),
    /// It has data of this group, but the master has started a new stream. An append-only file has
    /// neither an id nor an offset.
    Earlier,
    /// It has the data of an unknown master.
    #[default]
    Foreign,
}

/// When the data of a copy ends, beside that of the master.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Age {
    /// It lacks several checkpoints that the master has.
    Behind,
    /// It has about the same checkpoints.
    Level,
    /// Its files were written much earlier.
    Earlier,
    /// Its files were written much later, or it has followed an earlier master for much longer.
    Later,
    Unknown,
}

/// File times count only where checkpoints are missing. Copying a file can renew its time, and a
/// clock can be wrong.
fn age(master: &Restarted, copy: &Other) -> Age {
    let reached = master.reached.filter(|it| it.last.is_some());
    if let Some(((own, _), reached)) = copy.checkpoint.zip(reached) {
        let are_apart = Duration::from_millis(reached.reach.abs_diff(own.number)) > BEHIND_MIN;
        let is_same_master = reached.last.is_some_and(|it| it.master == own.master);
        match (are_apart, own.number > reached.reach) {
            // The master's disk is from before its promotion.
            (true, true) if is_same_master => return Age::Later,
            _ if copy.may_be_beyond && master.is_ruined() => {}
            (true, false) => return Age::Behind,
            _ => return Age::Level,
        }
    }
    match copy.file_times {
        Some((own, theirs)) if own + SKEW_MAX < theirs => Age::Earlier,
        // A copy that had followed this master for longer would have its checkpoints.
        Some(_) if reached.is_some() && !master.is_ruined() => Age::Unknown,
        Some((own, theirs)) if own > theirs + SKEW_MAX => Age::Later,
        Some(_) | None => Age::Unknown,
    }
}

impl Restarted {
    /// Returns true if it is known to have gone further back in time than the copy.
    fn is_older_than(&self, copy: &Other) -> bool {
        self.has_old_disk || self.files.is_older_than(copy.files)
    }

    const fn is_cut(&self) -> bool {
        matches!(self.files, Files::Cut(_))
    }

    /// Returns true if it has lost an unknown amount, so that even a stale copy may be the best
    /// one.
    pub(crate) fn is_ruined(&self) -> bool {
        self.is_empty || self.has_old_disk || self.files.is_older_than(Files::Whole)
    }

    /// Returns true if it has synced each write, and nothing shows that its disk has lost any. One
    /// that has no keys after some commands was emptied by its clients.
    pub(crate) fn is_synced(&self) -> bool {
        let is_emptied = self.is_empty && !self.has_tail;
        self.was_synced && !(self.has_old_disk || self.is_cut() || is_emptied)
    }
}

/// Returns how a replica compares with the restarted master.
pub fn compare(master: &Restarted, copy: &Other) -> Order {
    assert!(
        !(master.is_sealed && master.has_old_disk),
        "a seal is of the last run or of an earlier one"
    );
    // An empty master never wins by its age.
    let is_behind = age(master, copy) == Age::Behind && !master.is_empty;
    by_proof(master, copy)
        .or(is_behind.then_some(Order::NotNewer(Reason::Hint(Hint::FileTimes))))
        .or_else(|| by_tails(master, copy))
        .or_else(|| by_sync(master, copy))
        .or_else(|| by_files(master, copy))
        .unwrap_or_else(|| by_keys(master, copy))
}

fn by_proof(master: &Restarted, copy: &Other) -> Option<Order> {
    let newer = |proof| Some(Order::Newer(Reason::Proof(proof)));
    let not_newer = |proof| Some(Order::NotNewer(Reason::Proof(proof)));
    match copy.stream {
        // A clean stop syncs the files after the last write.
        _ if master.is_sealed => not_newer(Proof::Seal),
        // No write was acknowledged before each member had it.
        _ if copy.is_running_member => newer(Proof::RunningMember),
        // Whatever it had, it has replaced that. Its promotion could restore nothing.
        Stream::Synced => not_newer(Proof::Synced),
        // Two servers with one replication id have the same bytes up to the lower offset.
        Stream::Shared(own, theirs) if own <= theirs => not_newer(Proof::Offsets(own, theirs)),
        // Redis Sentinel does not promote a replica whose link was down, and an operator has asked
        // for its behaviour. A verdict would only keep the master down without a successor.
        Stream::Shared(..) if copy.past == Past::Ignored => Some(Order::Unknown(Doubt::Lagged)),
        Stream::Shared(own, theirs) => newer(Proof::Offsets(own, theirs)),
        // The master's disk had that number before the copy received it, after all earlier writes.
        Stream::Earlier | Stream::Foreign => match copy.checkpoint.zip(master.reached) {
            Some(((last, true), own)) if last.number > own.reach => newer(Proof::Checkpoint),
            Some(_) | None => None,
        },
    }
}

/// Orders two append-only files by their last commands.
///
/// Why that is no proof. A nightly job writes the same commands each time.
/// 1. The master's disk is copied just after Monday's job.
/// 2. Clients write all Tuesday, and the job runs again. The servers rewrite their files.
/// 3. The master restarts with Monday's disk. Both files end with the job, so they seem equal.
///
/// So the tails never favour the copy that seems to have gone further back in time.
fn by_tails(master: &Restarted, copy: &Other) -> Option<Order> {
    let lead = copy.lead?;
    let reason = Reason::Tails(lead.unsigned_abs());
    if lead <= 0 {
        let is_old = master.is_older_than(copy) || has_later_files(master, copy);
        return (!is_old).then_some(Order::NotNewer(reason));
    }
    match age(master, copy) {
        // Either a job has fooled the tails, or the two clocks differ.
        Age::Earlier if !copy.was_member => Some(Order::Unknown(Doubt::Contradictory)),
        Age::Earlier if master.is_synced() => None,
        Age::Behind | Age::Level | Age::Earlier | Age::Later | Age::Unknown => {
            (!copy.files.is_older_than(master.files)).then_some(Order::Newer(reason))
        }
    }
}

/// Prefers a master that has synced each write, unless its disk may be an old one.
///
/// A relaxed replica loses its last second in a power cut. If that had deletions, it has more keys
/// than the master.
fn by_sync(master: &Restarted, copy: &Other) -> Option<Order> {
    let is_trusted = master.is_synced() && age(master, copy) != Age::Later;
    is_trusted.then_some(Order::NotNewer(Reason::Hint(Hint::SyncedMaster)))
}

/// Orders two copies by what has happened to their files. This precedes the key counts, because an
/// old disk has more keys than a new one after a deletion or a migration.
fn by_files(master: &Restarted, copy: &Other) -> Option<Order> {
    let age = age(master, copy);
    // Cutting a file sets its time to the present, so the time of a cut master shows no write.
    let has_older_files = copy.has_left_set || (age == Age::Earlier && !master.is_cut());
    // An empty master never wins this way. Its new files are the latest ones, and have nothing.
    if !master.is_empty {
        if copy.files.is_worse_than(master.files) {
            return Some(Order::NotNewer(Reason::Hint(Hint::WholeFiles)));
        }
        // Both disks are from one snapshot, if the master's is old and the copy is not beyond it.
        let is_as_old = master.has_old_disk && age == Age::Level;
        if is_as_old || (has_older_files && !master.is_older_than(copy)) {
            return Some(Order::NotNewer(Reason::Hint(Hint::FileTimes)));
        }
    }
    // A replica that lagged may have whole files, and still less than the master has kept. Beside
    // an old disk it counts if its files are the later ones. That needs no margin for the clocks:
    // the old disk is a known loss, so a wrong guess costs little.
    let is_later = copy.file_times.is_some_and(|(own, theirs)| own > theirs);
    let is_whole = match copy.was_current {
        true => master.files.is_worse_than(copy.files) || master.has_old_disk,
        false => master.has_old_disk && is_later && copy.past == Past::Lagged,
    };
    // An empty replica has whole files too, and nothing to restore.
    if is_whole && copy.has_keys {
        return Some(Order::Newer(Reason::Hint(Hint::WholeFiles)));
    }
    has_later_files(master, copy).then_some(Order::Newer(Reason::Hint(Hint::FileTimes)))
}

/// Returns true if the files of a copy are so much later that the master's disk may be old.
///
/// A full sync and a rewrite write new files without any new write. A member then has all that the
/// master has, so its promotion loses nothing. For any other copy, the time alone would make a
/// quiet group wait. It counts only if the keys differ too, or if the copy has commands that the
/// master may lack.
fn has_later_files(master: &Restarted, copy: &Other) -> bool {
    let differs = (copy.has_tail && copy.lead.is_none()) || !copy.has_same_keys;
    age(master, copy) == Age::Later && (differs || (copy.was_member && copy.has_keys))
}

/// Orders two copies by their key counts, which show neither changed values nor deletions.
fn by_keys(master: &Restarted, copy: &Other) -> Order {
    let extra_keys = copy.extra_keys.filter(|_| copy.stream == Stream::Earlier);
    let counts = match copy.past {
        Past::InSync => true,
        // Its extra keys may be ones whose deletion it has missed, and its promotion would drop
        // all writes since then. Only beside an empty master is old data of this group better than
        // none.
        Past::Lagged => master.is_empty,
        // It may never have had more than a part of the data, or have been away for any time.
        Past::Unseen | Past::Ignored => false,
    };
    match extra_keys {
        Some((own, theirs)) if counts => Order::Newer(Reason::Hint(Hint::Keys(own, theirs))),
        // The master seems to have lost its last writes, and this copy has lost nothing. Its offset
        // would show whether it has them, but the master's files have none.
        _ if copy.has_kept_running && (master.is_outdone || master.is_cut()) => {
            Order::Unknown(Doubt::KeptRunning)
        }
        Some(_) => Order::Unknown(Doubt::Lagged),
        None => Order::Unknown(Doubt::Incomparable),
    }
}

/// Returns the order by which the sentinels may promote a copy without an operator.
///
/// A replica outside the set may have followed an earlier master. Its later commands were then
/// never acknowledged, and a promotion for them would drop those that were. That risk is only
/// smaller than a known loss.
pub fn for_promotion(master: &Restarted, copy: &Other, order: Order) -> Order {
    match order {
        Order::Newer(Reason::Tails(_) | Reason::Hint(Hint::FileTimes))
            if !(copy.was_current || master.is_ruined()) =>
        {
            Order::Unknown(Doubt::Incomparable)
        }
        Order::Newer(_) | Order::NotNewer(_) | Order::Unknown(_) => order,
    }
}

/// Returns whether a replica that may have data keeps the master parked, if the sentinels cannot
/// promote it. That is usually a standby.
///
/// A standby copies the master as soon as that opens, so its writes survive only if the master
/// waits. But each wait is an outage that needs an operator. After a power cut, most standbys are
/// silent or incomparable, and have no more than the master. So the master waits only if something
/// speaks against it.
///
/// - With `Evidence`, all sentinels that learn of it wait for an operator.
/// - With `Suspicion`, only this sentinel does, and it permits no other one to act.
/// - With `Doubt`, it waits only for the answers of the others.
pub fn hold(master: &Restarted, standby: Order) -> Hold {
    match standby {
        Order::NotNewer(Reason::Proof(Proof::Seal)) => Hold::None,
        Order::Newer(_) | Order::Unknown(Doubt::Contradictory) => Hold::Evidence,
        // Another sentinel may know that this disk is an old one.
        Order::NotNewer(Reason::Hint(Hint::SyncedMaster)) => Hold::Doubt,
        // The signs that call a standby older cannot be trusted beside such a master. A standby
        // cannot have synced with it either, since a parked master serves no sync.
        _ if master.is_ruined() => Hold::Evidence,
        // Another sentinel may know that this standby had stopped following long before.
        Order::Unknown(Doubt::KeptRunning) => Hold::Suspicion,
        // Another sentinel may have seen what this one has not. See `may_act_in_doubt`.
        Order::Unknown(_) => Hold::Doubt,
        Order::NotNewer(_) => Hold::None,
    }
}

/// What the other sentinels have answered about the same run of the master.
#[derive(Clone, Copy, Debug)]
pub struct Answers {
    /// Those that have judged it, and have no evidence against it.
    pub without_evidence: usize,
    /// One has evidence, or a verdict that cannot be read.
    pub has_objection: bool,
    /// One that may be running has not answered, and it is too early to give up on it.
    pub awaits_more: bool,
}

/// Returns true if a sentinel may open or replace the master despite [`Hold::Doubt`].
///
/// Why it must ask. Evidence is only in memory, and one leader suffices to open a master.
/// 1. The active site loses its power, with sentinel A. Sentinels B and C keep running.
/// 2. The master returns with shorter files. B and C know its earlier size, and that the standby
///    has reached the lost part.
/// 3. A returns, knows neither, and is elected. B and C vote for it, since a vote does not say what
///    the leader will do.
///
/// Without this rule, A would open the master, and the standby would copy it. Every majority has B
/// or C. If B has restarted too, only C has the evidence. So A also waits a moment for each
/// sentinel that may be running, although a majority has answered.
pub const fn may_act_in_doubt(answers: Answers, voters: usize) -> bool {
    let is_majority = answers.without_evidence + 1 >= super::epochs::majority(voters);
    is_majority && !answers.has_objection && !answers.awaits_more
}
