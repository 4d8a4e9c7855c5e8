//! Records which groups have keys, and finds one that has lost all its disks
//! (`docs/design/0065-checkpoints.md`).

use std::time::Duration;

use codis_core::identity::{INFO_FIELD, NO_FILES};
use codis_core::records::Contents;

use super::identities::changed;
use crate::{Change, Cluster};

/// A queue is empty now and then, and must not change the records each time.
const EMPTY_MIN: Duration = Duration::from_secs(60);

/// What a serving master reports.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Serving {
    run_id: String,
    /// It has a key in any database.
    pub has_keys: bool,
    /// Its start has found no data files.
    had_no_files: bool,
    /// It has been the replica of another server since then.
    has_synced: bool,
}

impl Serving {
    /// Reads the text of `INFO`. Returns `None` unless it is that of a master with its data.
    pub fn read(info: &str) -> Option<Self> {
        let field = |name: &str| {
            let mut lines = info.lines();
            lines.find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))
        };
        let number = |name| field(name).and_then(|it| it.parse::<i64>().ok());
        let is_serving = field("role")? == "master" && field("loading") != Some("1");
        is_serving.then_some(Self {
            run_id: field("run_id")?.to_owned(),
            has_keys: info.contains(":keys="),
            had_no_files: field(INFO_FIELD)?.split('/').any(|it| it == NO_FILES),
            // An operator can reset the one counter, and the other ends with the backlog.
            has_synced: number("total_net_repl_input_bytes") > Some(0)
                || number("second_repl_offset") > Some(1),
        })
    }
}

/// Returns the record of a group whose `master` has had no keys for the time `empty_for`.
pub fn next(
    cluster: &Cluster,
    group: u32,
    (master, empty_for): (&Serving, Duration),
    now: i64,
) -> Option<Contents> {
    let stored = &cluster.identity(group)?.contents;
    let serves = cluster.slots_of(group).next().is_some();
    Some(follow(stored, serves, (master, empty_for), now))
}

fn follow(
    stored: &Contents,
    serves: bool,
    (master, empty_for): (&Serving, Duration),
    now: i64,
) -> Contents {
    let mut next = stored.clone();
    let is_new = master.had_no_files && master.run_id != stored.blank_run;
    let is_lost = serves && stored.has_keys && is_new && !master.has_synced;
    if is_lost {
        next.emptied_at = now;
    }
    let stays = stored.has_keys && !is_lost && empty_for < EMPTY_MIN;
    next.has_keys = serves && (master.has_keys || stays);
    if is_new && next.has_keys {
        next.blank_run.clone_from(&master.run_id);
    }
    next
}

/// Stores the result of [`next`].
pub fn store(cluster: &Cluster, group: u32, contents: Contents) -> Vec<Change> {
    changed(cluster, |all| {
        all.groups
            .entry(group)
            .and_modify(|it| it.contents = contents);
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const BLANK: &str = "config_file:/no-files/../redis.conf";
    const KEYS: &str = "db0:keys=3,expires=0";

    /// Returns the record after these reports, which are one second apart.
    fn after(reports: &[&[&str]]) -> Contents {
        let mut record = Contents::default();
        for (now, fields) in (1..).zip(reports) {
            let info = format!("{}\nrole:master\nconfig_file:/a", fields.join("\n"));
            let master = Serving::read(&info).unwrap();
            record = follow(&record, true, (&master, Duration::ZERO), now);
        }
        record
    }

    #[test]
    fn a_master_without_files_has_lost_the_keys_of_its_group_once() {
        let (first, second) = (&["run_id:a", BLANK, KEYS][..], &["run_id:b", BLANK][..]);
        assert_eq!(after(&[first, first, second, second]).emptied_at, 3);
        let written = &["run_id:b", BLANK, KEYS][..];
        assert_eq!(after(&[first, written, written]).emptied_at, 2);
        assert_eq!(after(&[first, second, written]).emptied_at, 2);
    }

    #[test]
    fn deletions_restarts_and_promotions_are_no_loss() {
        let first = &["run_id:a", BLANK, KEYS][..];
        let promoted = &["run_id:b", BLANK, KEYS, "second_repl_offset:900"][..];
        for reports in [
            &[&["run_id:a", BLANK][..], &["run_id:b", BLANK]][..],
            &[first, &["run_id:a", BLANK]],
            &[first, &["run_id:b"]],
            &[first, &["run_id:b", BLANK, "total_net_repl_input_bytes:9"]],
            &[first, promoted, &["run_id:b", BLANK, KEYS]],
        ] {
            assert_eq!(after(reports).emptied_at, 0, "{reports:?}");
        }
    }

    #[test]
    fn the_mark_ends_with_the_slots_or_after_a_minute_without_keys() {
        let record = after(&[&["run_id:a", KEYS]]);
        let empty = Serving::read("role:master\nrun_id:a\nconfig_file:/a").unwrap();
        let has_keys = |serves, span| follow(&record, serves, (&empty, span), 9).has_keys;
        assert!(has_keys(true, EMPTY_MIN / 2));
        assert!(!has_keys(true, EMPTY_MIN) && !has_keys(false, Duration::ZERO));
    }
}
