//! Which copy wins after a master has restarted (`docs/design/0055-which-copy-wins.md`).
//!
//! A master can come back with less than it has acknowledged: a power cut takes the end of its
//! files, or its disk is an old or an empty one. Its replicas copy it as soon as it serves. So each
//! replica is first compared with it, and a mistake either way discards writes.
//!
//! [`compare`] tries the evidence from the strongest kind to the weakest, and the first kind that
//! shows an order decides. [`hold`] says what that order means for a standby replica, which only
//! an operator may promote.
//!
//! A member of the current in-sync set that still has its data needs no comparison. It replaces the
//! master by [`super::sets::may_replace_set`].
//!
//! Here an [`Order`] is the result of a comparison, not a command to a server.

use std::time::Duration;

use codis_core::copies::{Doubt, Hint, Hold, Order, Proof, Reason};

/// The precision of the modification times of files.
pub const TIME_SLACK: Duration = Duration::from_secs(1);
/// File times that differ by less may only show the difference between two clocks.
const SKEW_MAX: Duration = Duration::from_secs(60);

/// What a sentinel knows of the restarted master.
#[derive(Clone, Copy, Debug, Default)]
pub struct Restarted {
    /// It has the files of the clean stop of the run that the in-sync set names.
    pub is_sealed: bool,
    /// It has the files of a clean stop of an earlier run, so its disk is an old one.
    pub has_old_seal: bool,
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
    /// It is at another site, and the master is still parked.
    pub is_standby: bool,
    /// It should have had each write when the master stopped: the in-sync set has its address, or
    /// it was measured without a lag.
    pub was_current: bool,
    /// Whether more data would show a loss at the master.
    pub past: Past,
    /// It is a process of the last known in-sync set, and still has the stream of that set.
    pub is_running_member: bool,
    /// It has reached an offset that the master had before, and that the master's files lack.
    pub has_lost_offset: bool,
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
    /// It has the files of a clean stop of a run that has left the in-sync set.
    pub has_former_seal: bool,
    /// When its files and the master's were last written, each by the clock of its host.
    pub file_times: Option<(Duration, Duration)>,
    /// It has any keys.
    pub has_keys: bool,
    /// Its key count and the master's, if it has more keys than expiry can explain.
    pub extra_keys: Option<(u64, u64)>,
    /// Expiry can explain each difference between the two key counts.
    pub has_same_keys: bool,
}

/// A server's files after a restart, beside what it had reported before.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Files {
    /// The sentinel has no earlier report.
    #[default]
    Unknown,
    /// They have all that was reported. Later writes may still be missing.
    Whole,
    /// They are shorter, or older by this time.
    Cut(Duration),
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

impl Restarted {
    const fn is_cut(&self) -> bool {
        matches!(self.files, Files::Cut(_))
    }

    /// Returns true if it has lost an unknown amount, so that even a stale copy may be the best
    /// one.
    pub(crate) fn is_ruined(&self) -> bool {
        self.is_empty || self.has_old_seal || self.files.is_older_than(Files::Whole)
    }

    /// Returns true if it has synced each write, and nothing shows that its disk has lost any. One
    /// that has no keys after some commands was emptied by its clients.
    pub(crate) fn is_synced(&self) -> bool {
        let is_emptied = self.is_empty && !self.has_tail;
        self.was_synced && !(self.has_old_seal || self.is_cut() || is_emptied)
    }
}

impl Files {
    const fn setback(self) -> Duration {
        match self {
            Self::Cut(setback) => setback,
            Self::Unknown | Self::Whole => Duration::ZERO,
        }
    }

    /// Returns true if these files have gone further back in time than the `other` ones.
    fn is_older_than(self, other: Self) -> bool {
        self.setback() > other.setback().saturating_add(TIME_SLACK)
    }

    /// Returns true if these files have lost more than the `other` ones.
    fn is_worse_than(self, other: Self) -> bool {
        self.is_older_than(other) || matches!((self, other), (Self::Cut(_), Self::Whole))
    }
}

/// Returns how a replica compares with the restarted master.
pub fn compare(master: &Restarted, copy: &Other) -> Order {
    assert!(
        !(master.is_sealed && master.has_old_seal),
        "a seal is of the last run or of an earlier one"
    );
    by_proof(master, copy)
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
        _ if copy.has_lost_offset => newer(Proof::LostOffset),
        // Whatever it had, it has replaced that. Its promotion could restore nothing.
        Stream::Synced => not_newer(Proof::Synced),
        // Two servers with one replication id have the same bytes up to the lower offset.
        Stream::Shared(own, theirs) if own <= theirs => not_newer(Proof::Offsets(own, theirs)),
        // Redis Sentinel does not promote a replica whose link was down, and an operator has asked
        // for its behaviour. A verdict would only keep the master down without a successor.
        Stream::Shared(..) if copy.past == Past::Ignored => Some(Order::Unknown(Doubt::Lagged)),
        Stream::Shared(own, theirs) => newer(Proof::Offsets(own, theirs)),
        Stream::Earlier | Stream::Foreign => None,
    }
}

/// Orders two append-only files by their last commands.
///
/// Why that is no proof. A nightly job writes the same commands each time.
/// 1. The master's disk is copied just after Monday's job.
/// 2. Clients write all Tuesday, and the job runs again. The servers rewrite their files.
/// 3. The master restarts with Monday's disk. Both files end with the job, so they seem equal.
///
/// So the tails never favour the copy that is known to have gone further back in time.
fn by_tails(master: &Restarted, copy: &Other) -> Option<Order> {
    let lead = copy.lead?;
    let reason = Reason::Tails(lead.unsigned_abs());
    if lead <= 0 {
        let is_old = master.has_old_seal || master.files.is_older_than(copy.files);
        return (!is_old && !has_later_files(copy)).then_some(Order::NotNewer(reason));
    }
    // Either a job has fooled the tails, or the clocks of the two sites differ. An active replica
    // counts below only if it was current or the master has an old disk, so it cannot be much
    // older.
    let is_older = (copy.file_times).is_some_and(|(own, theirs)| own + SKEW_MAX < theirs);
    if copy.is_standby && is_older {
        return Some(Order::Unknown(Doubt::Contradictory));
    }
    // A replica outside the set may have followed an earlier master. Its later commands were then
    // never acknowledged, and a promotion for them would drop those that were. That risk is
    // smaller than an old disk's loss. And a standby is not promoted by this: it only makes an
    // operator decide.
    let is_trusted = copy.was_current || master.has_old_seal || copy.is_standby;
    (is_trusted && !copy.files.is_older_than(master.files)).then_some(Order::Newer(reason))
}

/// Prefers a master that has synced each write, unless its disk may be an old one.
///
/// A relaxed replica loses its last second in a power cut. If that had deletions, it has more keys
/// than the master.
fn by_sync(master: &Restarted, copy: &Other) -> Option<Order> {
    let is_later = (copy.file_times).is_some_and(|(own, theirs)| own > theirs + SKEW_MAX);
    (master.is_synced() && !is_later).then_some(Order::NotNewer(Reason::Hint(Hint::SyncedMaster)))
}

/// Orders two copies by what has happened to their files. This precedes the key counts, because an
/// old disk has more keys than a new one after a deletion or a migration.
fn by_files(master: &Restarted, copy: &Other) -> Option<Order> {
    let is_master_old = master.has_old_seal || master.files.is_older_than(copy.files);
    // The group has acknowledged writes since that replica left the set, and only the master can
    // have them. That says nothing of a standby, which is never in the set.
    let has_left = copy.has_former_seal && !copy.is_standby;
    // Cutting a file sets its time to the present, so the time of a cut master shows no write.
    let is_earlier = (copy.file_times).is_some_and(|(own, theirs)| own + SKEW_MAX < theirs);
    let has_older_files = has_left || (is_earlier && !master.is_cut());
    // An empty master never wins this way. Its new files are the latest ones, and have nothing.
    if !master.is_empty {
        if copy.files.is_worse_than(master.files) {
            return Some(Order::NotNewer(Reason::Hint(Hint::WholeFiles)));
        }
        if has_older_files && !is_master_old {
            return Some(Order::NotNewer(Reason::Hint(Hint::FileTimes)));
        }
    }
    // A replica that lagged may have whole files, and still less than the master has kept. Beside
    // an old disk it counts if its files are the later ones. That needs no margin for the clocks:
    // the old disk is a known loss, so a wrong guess costs little. One that was in sync until the
    // end was also current.
    let is_later = copy.file_times.is_some_and(|(own, theirs)| own > theirs);
    let is_whole = match copy.was_current {
        true => master.files.is_worse_than(copy.files) || master.has_old_seal,
        false => master.has_old_seal && is_later && copy.past == Past::Lagged,
    };
    // An empty replica has whole files too, and nothing to restore.
    if is_whole && copy.has_keys {
        return Some(Order::Newer(Reason::Hint(Hint::WholeFiles)));
    }
    has_later_files(copy).then_some(Order::Newer(Reason::Hint(Hint::FileTimes)))
}

/// Returns true if the files of a standby are so much later that the master's disk may be old.
///
/// A full sync writes new files without any new write, and a slow link delays the last one. So the
/// time alone would make a quiet group wait whenever its standby has restarted. It counts only if
/// the keys differ too, or if the standby has commands that the master may lack. It never counts
/// for an active replica, which would be promoted on the word of a clock.
fn has_later_files(copy: &Other) -> bool {
    let is_later = (copy.file_times).is_some_and(|(own, theirs)| own > theirs + SKEW_MAX);
    let has_own_commands = copy.has_tail && copy.lead.is_none();
    copy.is_standby && is_later && (has_own_commands || !copy.has_same_keys)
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
        // The master seems to have lost its last writes, and this standby has lost nothing. Its
        // offset would show whether it has them, but the master's files have none.
        _ if copy.is_standby && copy.has_kept_running && (master.is_outdone || master.is_cut()) => {
            Order::Unknown(Doubt::KeptRunning)
        }
        Some(_) => Order::Unknown(Doubt::Lagged),
        None => Order::Unknown(Doubt::Incomparable),
    }
}

/// Returns whether a standby replica that may have data keeps the master parked.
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

/// A standby replica beside an active one that could replace the master with a loss.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Rivals {
    /// The offsets of the standby and of the candidate, if they are in one stream.
    pub offsets: Option<(u64, u64)>,
    /// By how many commands each of them continues the master's append-only file.
    pub leads: Option<(i64, i64)>,
    /// The candidate was in the in-sync set, and has restarted with whole files.
    pub is_candidate_whole: bool,
}

/// Returns how the standby compares with the candidate, which it would copy after a promotion.
pub(crate) fn compare_rivals(rivals: Rivals) -> Order {
    let (is_newer, reason) = match rivals {
        Rivals {
            offsets: Some((standby, own)),
            ..
        } => (standby > own, Reason::Proof(Proof::Offsets(standby, own))),
        Rivals {
            leads: Some((standby, own)),
            ..
        } => (standby > own, Reason::Tails(standby.abs_diff(own))),
        // It had each acknowledged write, and has lost at most the last moment. A standby lags by
        // about as much, so that is not worth an outage.
        _ if rivals.is_candidate_whole => (false, Reason::Hint(Hint::WholeFiles)),
        _ => return Order::Unknown(Doubt::Incomparable),
    };
    match is_newer {
        true => Order::Newer(reason),
        false => Order::NotNewer(reason),
    }
}
