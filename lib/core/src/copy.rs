//! Decides whether a whole group has the copied keys of a slot. Only then does the copy end, and
//! only then may the source delete its keys.
//!
//! `WAIT` counts replicas but does not identify them. So each registered server is asked for its
//! own position, which is compared with a [`Mark`]: the master's position after the last copied
//! write. A server that does not answer is assumed not to have the copy.

use std::fmt;

use serde::{Deserialize, Serialize};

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
}

impl fmt::Display for Lag {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Silent => "does not answer",
            Self::Detached => "is not in sync with its master",
            Self::Behind => "is behind its master",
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
    let descends = match &master.previous {
        _ if master.at.stream == mark.stream => master.at.offset >= mark.offset,
        Some((stream, end)) => *stream == mark.stream && *end >= mark.offset,
        // A master changes its replication id when it creates or frees its backlog.
        None => master.at.run_id == mark.run_id,
    };
    if !descends {
        return Err(Unconfirmed::History);
    }
    for (addr, report) in replicas {
        let lag = match report {
            None => Lag::Silent,
            Some(it) if !it.is_linked || it.at.stream != master.at.stream => Lag::Detached,
            Some(it) if it.at.offset < mark.offset => Lag::Behind,
            Some(_) => continue,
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
