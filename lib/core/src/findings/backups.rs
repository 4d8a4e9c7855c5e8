//! Targets of `backup follow` that are behind, or have a gap.

use super::symptom::quoted;
use super::{Code, LOSS_SHOWN_FOR, Symptom};
use crate::api::Follower;
use crate::api::Severity::Warning;

/// A target is stale after this many seconds. A follower keeps it within 10.
const STALE_AFTER: i64 = 15;

pub(super) fn check(followers: &[Follower], now: i64, out: &mut Vec<Symptom>) {
    for follower in followers {
        let (target, newest) = (&follower.target, follower.newest_ms / 1000);
        let is_stale = now > newest + STALE_AFTER;
        if is_stale || !follower.failure.is_empty() {
            let summary = match follower.failure.is_empty() {
                true => format!("The backup in {target} is not up to date."),
                false => format!("The follower of {target} cannot begin a backup."),
            };
            let stale = Symptom::new(Warning, Code::BackupStale, target)
                .summary(summary)
                .effect("A restore would lack the latest writes.")
                .advice(
                    "Start `backup follow`, and read its log. If that target is no longer in use, \
                     forget it.",
                )
                .last_resort(format!("backup forget {}", quoted(target)));
            out.push(match follower.failure.is_empty() {
                true => stale.detail(&follower.error).began(newest + STALE_AFTER),
                false => stale.detail(&follower.failure),
            });
        }
        let is_recent = |it: &(i64, i64)| now.abs_diff(it.1 / 1000) < LOSS_SHOWN_FOR.as_secs();
        if let Some((from, to)) = follower.gap_ms.filter(is_recent) {
            let seconds = (to - from) / 1000;
            let gap = Symptom::new(Warning, Code::BackupGap, target)
                .summary(format!("The backup in {target} has a gap of {seconds} s."))
                .effect("The times within it cannot be restored.")
                .advice(
                    "If the follower was running, raise ha_backlog_span or speed up its target.",
                )
                .admin(format!("backup list {}", quoted(target)));
            out.push(gap.began(to / 1000));
        }
    }
}
