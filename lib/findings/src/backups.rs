//! Targets of `backup follow` that are behind, or have a gap.

use super::observed::Observed;
use super::{Code, LOSS_SHOWN_FOR, Symptom};
use codis_core::api::Severity::Warning;
use codis_core::escape::shell_word;

/// A target is stale after this many seconds. A follower keeps it within 10.
const STALE_AFTER: i64 = 15;
/// The seconds by which an old poll can make a start seem later.
const POLL_AGE_MAX: i64 = 6;

/// Returns true if a master has started between these Unix milliseconds. That ends its stream.
fn has_restarted(seen: &Observed<'_>, from_ms: i64, to_ms: i64) -> bool {
    let groups = seen.stats.group.models.iter();
    let masters = groups.filter_map(|group| group.servers.first());
    let mut infos = masters.filter_map(|master| seen.stats.server_poll(&master.addr).up());
    infos.any(|info| {
        let uptime = info.number("uptime_in_seconds");
        let started = seen.facts.now.saturating_sub_unsigned(uptime);
        (from_ms / 1000..=to_ms / 1000 + POLL_AGE_MAX).contains(&started)
    })
}

pub(super) fn check(seen: &Observed<'_>, out: &mut Vec<Symptom>) {
    let now = seen.facts.now;
    for follower in seen.facts.followers {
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
                .last_resort(format!("backup forget {}", shell_word(target)));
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
                .admin(format!("backup list {}", shell_word(target)));
            let gap = match has_restarted(seen, from, to) {
                true => gap.advice("A master has restarted. Its new snapshot has ended the gap."),
                false => gap.advice(
                    "If the follower was running, raise ha_backlog_span or speed up its target.",
                ),
            };
            out.push(gap.began(to / 1000));
        }
    }
}
