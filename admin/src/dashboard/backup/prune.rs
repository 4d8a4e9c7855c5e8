//! `backup prune`.

use std::cmp::Reverse;

use serde_json::json;

use super::catalog::{self, Backup, Damaged};
use super::index::{self, MANIFEST, Newer, SUMS};
use super::target::Target;
use super::{SKEW_MS_MAX, now_ms, report, spool, stage};
use crate::command::Keep;
use crate::output::Answer;

/// A backup without a manifest may still be in progress for this long.
const INCOMPLETE_MS_MAX: i64 = 24 * 3_600_000;
/// A follower may still continue a backup that has ended this recently.
const FOLLOWED_MS_MAX: i64 = 3_600_000;

/// What decides whether a backup is kept.
#[derive(Clone, Debug, Default)]
struct Entry {
    id: String,
    end_ms: i64,
    /// Those of its first snapshots.
    bytes: u64,
    has_keys: bool,
    is_followed: bool,
    is_damaged: bool,
}

impl Entry {
    fn of(backup: &Backup) -> Self {
        let files = backup.manifest.files.iter();
        let snapshots =
            Vec::from_iter(files.filter_map(|it| Some((it.bytes, it.part.as_ref()?.keys?))));
        Self {
            id: backup.id.clone(),
            end_ms: backup.last.end_ms(),
            bytes: snapshots.iter().map(|it| it.0).sum(),
            has_keys: snapshots.iter().any(|it| (1..u64::MAX).contains(&it.1)),
            is_followed: !backup.last.tails.is_empty(),
            is_damaged: false,
        }
    }
}

pub async fn run(target: &Target, keep: Keep, is_confirmed: bool) -> anyhow::Result<Answer> {
    let (now, mut incomplete) = (now_ms(), catalog::ids(target).await?);
    anyhow::ensure!(
        !incomplete.is_empty(),
        "{target} has no backups: check its name"
    );
    let mut found = Vec::new();
    for (id, backup) in catalog::all(target).await? {
        // The target may be one backup.
        let Some(place) = incomplete.iter().position(|it| *it == id) else {
            continue;
        };
        let end_ms = index::time_of(&incomplete.remove(place)).unwrap_or(0);
        match backup {
            Ok(backup) => found.push((Entry::of(&backup), Some(backup))),
            Err(error) if error.is::<Newer>() => return Err(error),
            Err(_) => found.push((
                Entry {
                    id,
                    end_ms,
                    is_damaged: true,
                    ..Entry::default()
                },
                None,
            )),
        }
    }
    // A date in the future is wrong, so such a backup counts as the oldest.
    found.sort_by_key(|(it, _)| Reverse((it.end_ms <= now + SKEW_MS_MAX, it.end_ms)));
    let mut unverified = if let Keep::Count(count) = keep {
        count
    } else {
        1
    };
    for (entry, backup) in &mut found {
        if let Some(backup) = backup.as_ref().filter(|_| unverified > 0) {
            entry.is_damaged = is_damaged(target, backup).await?;
            unverified -= usize::from(!entry.is_damaged);
        }
    }
    let entries = Vec::from_iter(found.into_iter().map(|it| it.0));
    let (mut deleted, warnings) = surplus(&entries, keep, now);
    warnings
        .iter()
        .for_each(|it| report(format_args!("warning: {it}")));
    let is_abandoned = |id: &&String| index::time_of(id) < Some(now - INCOMPLETE_MS_MAX);
    deleted.extend(incomplete.iter().filter(is_abandoned).map(String::as_str));
    if is_confirmed {
        target.folder().inspect(|it| spool::remove_abandoned(it));
        for id in &deleted {
            delete(target, id).await?;
        }
    } else if !deleted.is_empty() {
        report("nothing was deleted; add --confirm");
    }
    let verb = if is_confirmed {
        "deleted"
    } else {
        "would delete"
    };
    let text = deleted
        .iter()
        .map(|id| format!("{verb} {target}/{id}\n"))
        .collect();
    Answer::lines(
        text,
        &json!({"deleted": deleted, "confirmed": is_confirmed, "warnings": warnings}),
    )
}

/// Reads the first files of a backup in a folder. A bucket has checksums of its own.
async fn is_damaged(target: &Target, backup: &Backup) -> anyhow::Result<bool> {
    for file in backup
        .manifest
        .files
        .iter()
        .filter(|_| target.folder().is_some())
    {
        match stage::copy((target, backup), file, 0, &mut std::io::sink()).await {
            Err(error) if error.is::<Damaged>() => return Ok(true),
            outcome => outcome?,
        }
    }
    Ok(false)
}

/// Deletes a backup. It is off the list before any of its data is deleted.
pub async fn delete(target: &Target, id: &str) -> anyhow::Result<()> {
    for name in [SUMS, MANIFEST, "slots.json", ""] {
        target.remove(&format!("{id}/{name}")).await?;
    }
    Ok(())
}

/// Returns the backups to delete, and warnings. `entries` begins with the newest.
fn surplus(entries: &[Entry], keep: Keep, now: i64) -> (Vec<&str>, Vec<String>) {
    let (mut kept, mut surplus, mut warnings) = (Vec::new(), Vec::new(), Vec::new());
    let followed = entries.iter().find(|it| it.is_followed);
    let followed = followed.filter(|it| now - it.end_ms < FOLLOWED_MS_MAX);
    for entry in entries {
        let is_wanted = match keep {
            Keep::Count(count) => kept.len() < count,
            Keep::Seconds(seconds) => {
                kept.is_empty() || now - entry.end_ms <= seconds as i64 * 1000
            }
        };
        if !is_wanted && followed.is_none_or(|it| it.id != entry.id) {
            surplus.push(entry);
        } else if entry.is_damaged {
            warnings.push(format!("{} is damaged, and does not count", entry.id));
        } else {
            kept.push(entry);
        }
    }
    // After a loss, backups of what is left must not push out the last one that has the data.
    let limit = kept
        .iter()
        .map(|it| it.bytes)
        .max()
        .unwrap_or(0)
        .saturating_mul(2);
    let are_empty = kept.iter().all(|it| !it.has_keys);
    let is_larger = |it: &&Entry| it.bytes > limit || it.has_keys && are_empty;
    if let Some(larger) = surplus
        .iter()
        .position(is_larger)
        .map(|it| surplus.remove(it))
    {
        warnings.push(format!(
            "kept {}, which has more than twice the data of newer backups: \
             delete it if none was lost",
            larger.id
        ));
    }
    (surplus.into_iter().map(|it| &*it.id).collect(), warnings)
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY: i64 = 24 * 3_600_000;

    /// Each word is a backup of one more day ago: its size, and `x` if it is damaged.
    fn deleted(backups: &str, keep: Keep) -> String {
        let entry = |(age, word): (i64, &str)| {
            let bytes = word.trim_end_matches('x').parse().unwrap();
            let (id, is_damaged) = (age.to_string(), word.ends_with('x'));
            Entry {
                id,
                end_ms: -age * DAY,
                bytes,
                has_keys: bytes > 100,
                is_damaged,
                ..Entry::default()
            }
        };
        let entries = Vec::from_iter((1..).zip(backups.split(' ')).map(entry));
        surplus(&entries, keep, 0).0.join(" ")
    }

    #[test]
    fn the_newest_intact_backup_and_the_last_full_one_stay() {
        assert_eq!(deleted("500 500 500 500", Keep::Count(2)), "3 4");
        assert_eq!(deleted("500x 500 500 500", Keep::Count(2)), "4");
        assert_eq!(deleted("500 500 500 500", Keep::Seconds(3 * 86_400)), "4");
        assert_eq!(deleted("500x 500 500", Keep::Seconds(60)), "3");
        assert_eq!(deleted("200 200 500 500", Keep::Count(1)), "2 4");
        assert_eq!(deleted("100 100 110 110", Keep::Count(1)), "2 4");
    }
}
