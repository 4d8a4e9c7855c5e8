//! Decides whether a whole group has the copied keys of a slot. Only then does the copy end, and
//! only then may the source delete its keys.
//!
//! `WAIT` counts replicas but does not identify them. So each registered server is asked for its
//! own position, which is compared with a [`Mark`]: the master's position after the last copied
//! write. A server that does not answer is assumed not to have the copy.
//!
//! A restart from an append-only file erases the position. So the master also stores the mark with
//! its data, as a [`Receipt`].

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::applies::{Abilities, Defect};

/// The library of functions that holds a [`Receipt`], and its only function.
pub const RECEIPT_LIBRARY: &str = "codis_copy_receipt";

/// The first key of each deletion of a sweep. It never exists, and shows a reader of the stream
/// that the other keys have moved to another group.
pub const SWEPT_KEY: &str = "codis:tmp:swept";

/// A mark keeps this many of its newest successors.
const SUCCESSORS_MAX: usize = 32;

/// A position in the replication stream of a master.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Mark {
    /// The run id of the master.
    pub run_id: String,
    /// The replication id.
    pub stream: String,
    /// The replication offset.
    pub offset: u64,
    /// The replication ids and run ids of later masters that were seen to continue this position.
    /// A server remembers only two replication ids.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub successors: Vec<String>,
}

impl Mark {
    /// Records the replication id of a master that continues this position. Returns true if the id
    /// is new.
    pub fn follow(&mut self, master: &Report) -> bool {
        let is_new =
            master.is_master && !self.is_in(&master.at.stream) && self.is_continued_by(master);
        if is_new {
            self.successors
                .extend([master.at.stream.clone(), master.at.run_id.clone()]);
            self.successors
                .drain(..self.successors.len().saturating_sub(SUCCESSORS_MAX));
        }
        is_new
    }

    fn is_in(&self, stream: &String) -> bool {
        self.stream == *stream || self.successors.contains(stream)
    }

    /// The offset matters for a successor too: a replica takes a new id before it has caught up.
    fn is_continued_by(&self, master: &Report) -> bool {
        match &master.previous {
            _ if self.is_in(&master.at.stream) => master.at.offset >= self.offset,
            Some((stream, end)) => {
                let is_complete = master.abilities.skipped == 0 && !master.lacks_backlog;
                is_complete && self.is_in(stream) && *end >= self.offset
            }
            // A master changes its replication id when it creates or frees its backlog.
            None => master.at.run_id == self.run_id || self.successors.contains(&master.at.run_id),
        }
    }
}

/// A mark that a server stores after the copied keys. Any data set that contains it has the copy,
/// whether it was replicated or loaded from a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Receipt {
    /// The replication id of the mark.
    pub stream: String,
    /// The offset of the mark.
    pub offset: u64,
}

impl Receipt {
    /// Returns the receipt for what a master has now. Without a backlog there is none: the offset
    /// does not advance, so the receipt would cover later copies too.
    pub fn of(master: &Report) -> Option<Self> {
        let (stream, offset) = (master.at.stream.clone(), master.at.offset);
        (!master.lacks_backlog).then_some(Self { stream, offset })
    }

    /// Returns true if it was stored at or after the mark.
    pub fn covers(&self, mark: &Mark) -> bool {
        self.stream == mark.stream && self.offset >= mark.offset
    }
}

/// What a server reports in `INFO`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Report {
    /// The current position. A replica has its master's replication id.
    pub at: Mark,
    /// The replication id from before a promotion or restart, and the last offset under it.
    pub previous: Option<(String, u64)>,
    /// The server is a master.
    pub is_master: bool,
    /// The server is a connected replica that has finished its sync.
    pub is_linked: bool,
    /// A replica that a failed full sync has emptied keeps its offset, but not its backlog.
    pub lacks_backlog: bool,
    /// The commands that it can apply.
    pub abilities: Abilities,
    /// The receipt in its data, if that was read too.
    pub receipt: Option<Receipt>,
}

impl Report {
    /// Reads the default sections of `INFO`. `field` returns the value of a field.
    pub fn read<'a>(field: impl Fn(&str) -> Option<&'a str>) -> Option<Self> {
        let number = |name| field(name)?.parse::<u64>().ok();
        let (run_id, is_master) = (field("run_id")?, field("role")? == "master");
        let offset = if is_master {
            number("master_repl_offset")?
        } else {
            number("slave_repl_offset").unwrap_or(0)
        };
        // This is the first offset that the previous stream lacks, or -1 without such a stream.
        let end = number("second_repl_offset").map(|next| next.saturating_sub(1));
        Some(Self {
            at: Mark {
                run_id: run_id.to_owned(),
                stream: field("master_replid").unwrap_or(run_id).to_owned(),
                offset,
                successors: Vec::new(),
            },
            previous: field("master_replid2").map(str::to_owned).zip(end),
            is_master,
            is_linked: field("master_link_status") == Some("up"),
            lacks_backlog: field("repl_backlog_active") == Some("0"),
            abilities: Abilities::read(&field),
            receipt: None,
        })
    }
}

/// Why a group is not known to have a copy.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Unconfirmed {
    /// The master does not answer, or is a replica.
    Master,
    /// The master's stream does not continue the mark: it restarted, or a stale replica took over.
    History,
    /// The replica with this address does not have the copy.
    Replica(String, Lag),
}

/// Why a replica does not have a copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lag {
    /// It does not answer.
    Silent,
    /// It does not replicate the master, or its sync is in progress.
    Detached,
    /// It has not reached the mark.
    Behind,
    /// Its offset does not prove that it has applied the writes.
    Skips(Defect),
}

impl fmt::Display for Lag {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Silent => "does not answer",
            Self::Detached => "is not in sync with its master",
            Self::Behind => "is behind its master",
            Self::Skips(defect) => return write!(f, "cannot confirm a copy: {defect}"),
        })
    }
}

/// Checks that a master and all its registered replicas have the writes up to `mark`. `None` means
/// that a server did not answer.
///
/// # Errors
/// Returns the first server that may be missing writes.
pub fn confirm(
    mark: &Mark,
    master: Option<&Report>,
    replicas: &[(String, Option<Report>)],
) -> Result<(), Unconfirmed> {
    let master = master
        .filter(|it| it.is_master)
        .ok_or(Unconfirmed::Master)?;
    let has_receipt = master.receipt.as_ref().is_some_and(|it| it.covers(mark));
    let goal = if mark.is_continued_by(master) {
        mark.offset
    } else if has_receipt && master.abilities.skipped == 0 {
        // The mark's offset is of another stream.
        master.at.offset
    } else {
        return Err(Unconfirmed::History);
    };
    for (addr, report) in replicas {
        let lag = match report {
            None => Lag::Silent,
            Some(it) => match it.abilities.defect(master.abilities) {
                Some(defect) => Lag::Skips(defect),
                None if !it.is_linked || it.at.stream != master.at.stream => Lag::Detached,
                None if it.at.offset < goal => Lag::Behind,
                None => continue,
            },
        };
        return Err(Unconfirmed::Replica(addr.clone(), lag));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn master(run_id: &str, stream: &str, offset: u64) -> Report {
        let (run_id, stream) = (run_id.to_owned(), stream.to_owned());
        Report {
            at: Mark {
                run_id,
                stream,
                offset,
                successors: Vec::new(),
            },
            is_master: true,
            ..Report::default()
        }
    }

    #[test]
    fn a_master_has_the_copy_if_its_stream_continues_the_mark() {
        let mark = master("a", "s", 100).at;
        let promoted = |run_id, stream: &str, end| Report {
            previous: Some((stream.to_owned(), end)),
            ..master(run_id, "t", 500)
        };
        for (report, expected) in [
            (master("a", "s", 100), Ok(())),
            (master("a", "t", 100), Ok(())),
            (promoted("b", "s", 100), Ok(())),
            (promoted("b", "s", 99), Err(Unconfirmed::History)),
            (promoted("a", "other", 400), Err(Unconfirmed::History)),
            (master("restarted", "t", 500), Err(Unconfirmed::History)),
            (Report::default(), Err(Unconfirmed::Master)),
        ] {
            assert_eq!(confirm(&mark, Some(&report), &[]), expected, "{report:?}");
        }
        assert_eq!(confirm(&mark, None, &[]), Err(Unconfirmed::Master));
    }

    #[test]
    fn a_mark_follows_only_promotions_that_kept_the_copy() {
        let promoted = |stream, from: &str, end| Report {
            previous: Some((from.to_owned(), end)),
            ..master("b", stream, 500)
        };
        let mut mark = master("a", "s", 100).at;
        assert!(!mark.follow(&promoted("stale", "s", 99)));
        assert!(!mark.follow(&promoted("u", "t", 300)), "a link is missing");
        let [mut emptied, mut skipping] = [(); 2].map(|()| promoted("t", "s", 100));
        (emptied.lacks_backlog, skipping.abilities.skipped) = (true, 1);
        assert!(!mark.follow(&emptied) && !mark.follow(&skipping));
        assert!(mark.follow(&promoted("t", "s", 100)));
        assert!(!mark.follow(&promoted("t", "s", 100)));
        for (from, end, has_copy) in [
            ("t", 100, true),
            ("s", 100, true),
            ("t", 99, false),
            ("stale", 300, false),
        ] {
            let verdict = confirm(&mark, Some(&promoted("u", from, end)), &[]);
            assert_eq!(verdict.is_ok(), has_copy, "{from} up to {end}");
        }
        let freed_backlog = master("b", "v", 500);
        assert_eq!(confirm(&mark, Some(&freed_backlog), &[]), Ok(()));
        let mut actions = crate::records::SlotActions::default();
        actions.note_flip(1, &mark);
        actions.note_flip(2, &master("a", "s", 101).at);
        let verdict = confirm(&actions.flips[0].mark, Some(&promoted("t", "s", 100)), &[]);
        assert_eq!(verdict, Err(Unconfirmed::History), "t lacks the later copy");
    }

    #[test]
    fn a_restarted_master_has_the_copy_if_it_has_loaded_the_receipt() {
        let mark = master("a", "s", 100).at;
        let restarted = |stream, offset| Report {
            receipt: Receipt::of(&master("a", stream, offset)),
            ..master("b", "t", 5)
        };
        let mut alone = master("a", "s", 0);
        alone.lacks_backlog = true;
        assert_eq!(Receipt::of(&alone), None);
        let mut skipping = restarted("s", 100);
        skipping.abilities.skipped = 1;
        for (report, has_copy) in [
            (restarted("s", 100), true),
            (restarted("s", 200), true),
            (restarted("s", 99), false),
            (restarted("other", 100), false),
            (skipping, false),
        ] {
            assert_eq!(
                confirm(&mark, Some(&report), &[]).is_ok(),
                has_copy,
                "{report:?}"
            );
        }
        for (stream, offset, has_copy) in [("t", 5, true), ("t", 4, false), ("s", 100, false)] {
            let mut replica = master("c", stream, offset);
            (replica.is_master, replica.is_linked) = (false, true);
            let replicas = [("r:1".to_owned(), Some(replica))];
            let verdict = confirm(&mark, Some(&restarted("s", 100)), &replicas);
            assert_eq!(verdict.is_ok(), has_copy, "{stream}");
        }
    }

    #[test]
    fn a_replica_that_may_skip_writes_confirms_nothing() {
        let read = |own: &str| {
            let info = format!("{own} run_id:a master_repl_offset:0 master_link_status:up");
            let fields = || info.split(' ').filter_map(|it| it.split_once(':'));
            Report::read(|name| fields().find(|it| it.0 == name).map(|it| it.1))
        };
        let own = read("role:master redis_version:7.2.4").unwrap();
        for (info, skips) in [
            ("redis_version:8.0.0", false),
            ("redis_version:7.0.15", true),
            ("redis_version:7.2.4 unexpected_error_replies:1", true),
        ] {
            let replica = ("r:1".to_owned(), read(&format!("role:slave {info}")));
            match confirm(&own.at, Some(&own), &[replica]) {
                Err(Unconfirmed::Replica(_, Lag::Skips(_))) if skips => {}
                Ok(()) if !skips => {}
                other => panic!("{info}: {other:?}"),
            }
        }
    }

    #[test]
    fn each_replica_must_follow_this_master_up_to_the_mark() {
        let own = master("a", "s", 100);
        let replica = |stream, offset, is_linked| Report {
            is_master: false,
            is_linked,
            ..master("b", stream, offset)
        };
        for (report, lag) in [
            (Some(replica("s", 100, true)), None),
            (Some(replica("s", 99, true)), Some(Lag::Behind)),
            (Some(replica("s", 100, false)), Some(Lag::Detached)),
            (Some(replica("other", 900, true)), Some(Lag::Detached)),
            (None, Some(Lag::Silent)),
        ] {
            let good = ("good:1".to_owned(), Some(replica("s", 100, true)));
            let unconfirmed =
                confirm(&own.at, Some(&own), &[good, ("r:1".to_owned(), report)]).err();
            assert_eq!(
                unconfirmed,
                lag.map(|it| Unconfirmed::Replica("r:1".to_owned(), it))
            );
        }
    }
}
