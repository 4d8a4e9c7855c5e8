//! Decides which positions a recorded stream has, and which server can continue it.

use codis_core::copy::Report;
use serde::{Deserialize, Serialize};

/// The replication ids that are remembered. A cut waits only for seconds.
const EARLIER_MAX: usize = 8;

/// The stream of a group since its snapshot.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct History {
    /// The offset of the snapshot.
    pub start: u64,
    /// The present replication id.
    pub id: String,
    /// The offset that was received.
    pub offset: u64,
    /// Former ids, each with the offset at which its successor has left it.
    pub earlier: Vec<(String, u64)>,
}

/// Whether a stream has a position. Worse cases sort last.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reach {
    /// It has.
    Now,
    /// It may receive it.
    Later,
    /// It cannot.
    Never,
}

impl History {
    /// Returns the empty stream after a snapshot.
    pub const fn new(id: String, start: u64) -> Self {
        Self {
            start,
            id,
            offset: start,
            earlier: Vec::new(),
        }
    }

    /// Returns whether it has a position.
    pub fn reach(&self, id: &str, offset: u64) -> Reach {
        let end = match self.earlier.iter().find(|it| it.0 == id) {
            Some((_, end)) => *end,
            None if id == self.id => u64::MAX,
            // It may be a successor's.
            None => return Reach::Later,
        };
        if offset < self.start || offset > end {
            Reach::Never
        } else if offset > self.offset {
            Reach::Later
        } else {
            Reach::Now
        }
    }

    /// Returns whether a server can send the rest of this stream. `oldest` is the first offset in
    /// its backlog, and `current` the replication id of the group's master.
    pub fn continues_at(&self, server: &Report, oldest: u64, current: &str) -> Reach {
        if server.at.stream != current || !(server.is_master || server.is_linked) {
            return Reach::Later;
        }
        let is_related = server.at.stream == self.id
            || (server.previous.as_ref()).is_some_and(|it| it.0 == self.id && it.1 >= self.offset);
        if !is_related || server.lacks_backlog || oldest > self.offset + 1 {
            Reach::Never
        } else if server.at.offset >= self.offset {
            Reach::Now
        } else if server.is_master {
            Reach::Never
        } else {
            Reach::Later
        }
    }

    /// Records that this server sends the rest.
    pub fn adopt(&mut self, server: &Report) {
        if server.at.stream != self.id {
            self.earlier.extend(server.previous.clone());
            self.earlier
                .drain(..self.earlier.len().saturating_sub(EARLIER_MAX));
            self.id.clone_from(&server.at.stream);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Reach::{Later, Never, Now};
    use super::*;

    fn history() -> History {
        History {
            start: 10,
            id: "a".to_owned(),
            offset: 100,
            earlier: Vec::new(),
        }
    }

    fn master(id: &str, offset: u64, fork: Option<u64>) -> Report {
        let mut report = Report {
            is_master: true,
            previous: fork.map(|it| ("a".to_owned(), it)),
            ..Report::default()
        };
        (report.at.stream, report.at.offset) = (id.to_owned(), offset);
        report
    }

    #[test]
    fn a_failover_withdraws_the_positions_that_its_successor_lacks() {
        let mut history = history();
        let asked = [("a", 9), ("a", 100), ("a", 120), ("a", 121), ("b", 121)];
        assert_eq!(
            asked.map(|it| history.reach(it.0, it.1)),
            [Never, Now, Later, Later, Later]
        );
        history.adopt(&master("b", 500, Some(120)));
        history.offset = 500;
        assert_eq!(
            asked.map(|it| history.reach(it.0, it.1)),
            [Never, Now, Now, Never, Now]
        );
    }

    #[test]
    fn only_a_server_with_the_masters_id_and_the_missing_bytes_continues() {
        let replica = |offset| Report {
            is_master: false,
            is_linked: true,
            ..master("a", offset, None)
        };
        for (server, oldest, current, expected) in [
            (replica(100), 101, "a", Now),
            (replica(99), 1, "a", Later),
            (replica(200), 102, "a", Never),
            (master("b", 500, Some(100)), 1, "b", Now),
            (master("b", 500, Some(100)), 1, "a", Later),
            (master("b", 500, Some(99)), 1, "b", Never),
            (master("b", 500, None), 1, "b", Never),
        ] {
            assert_eq!(
                history().continues_at(&server, oldest, current),
                expected,
                "{server:?}"
            );
        }
    }
}
