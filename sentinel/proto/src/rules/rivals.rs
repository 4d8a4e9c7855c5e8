//! Which of two replicas has more of a master's writes (`docs/design/0055-which-copy-wins.md`).
//!
//! The other one copies whichever is promoted.

use std::time::Duration;

use codis_core::copies::{Doubt, Hint, Order, Proof, Reason};

use super::copies::{BEHIND_MIN, SKEW_MAX};

/// A rival beside a candidate that could replace the master with a loss. Each pair has the rival's
/// value first.
#[derive(Clone, Copy, Debug, Default)]
pub struct Rivals {
    /// Their offsets, if they are in one stream.
    pub offsets: Option<(u64, u64)>,
    /// The numbers of their last checkpoints of the master, if both keep checkpoints.
    pub checkpoints: Option<(u64, u64)>,
    /// By how many commands the rival's append-only file continues the candidate's.
    pub lead: Option<i64>,
    /// The candidate was in the in-sync set, and has restarted with whole files.
    pub is_candidate_whole: bool,
    /// When their files were last written, each by the clock of its host.
    pub file_times: Option<(Duration, Duration)>,
}

/// Returns how the rival compares with the candidate.
pub fn compare(rivals: Rivals) -> Order {
    let by_checkpoints = |(rival, own)| (rival > own, Reason::Proof(Proof::Checkpoint));
    let are_apart =
        |(rival, own): &(u64, u64)| Duration::from_millis(rival.abs_diff(*own)) > BEHIND_MIN;
    let (is_newer, reason) = if let Some((rival, own)) = rivals.offsets {
        (rival > own, Reason::Proof(Proof::Offsets(rival, own)))
    } else if let Some(numbers) = rivals.checkpoints.filter(are_apart) {
        by_checkpoints(numbers)
    } else if let Some(lead) = rivals.lead {
        // The tails are exact where a server has crashed just before it stored a checkpoint.
        (lead > 0, Reason::Tails(lead.unsigned_abs()))
    } else if let Some(numbers) = rivals.checkpoints {
        by_checkpoints(numbers)
    } else if rivals.is_candidate_whole {
        // It had each acknowledged write, and has lost at most the last moment. A standby lags by
        // about as much, so that is not worth an outage.
        (false, Reason::Hint(Hint::WholeFiles))
    } else if (rivals.file_times).is_some_and(|(rival, own)| rival > own + SKEW_MAX) {
        (true, Reason::Hint(Hint::FileTimes))
    } else {
        return Order::Unknown(Doubt::Incomparable);
    };
    match is_newer {
        true => Order::Newer(reason),
        false => Order::NotNewer(reason),
    }
}
