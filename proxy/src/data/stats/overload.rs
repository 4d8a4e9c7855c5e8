//! Detects the servers at which clients delay each other.
//!
//! A backlog alone is no overload: a bulk load always has one, and may harm no other client. A
//! delay alone is none either, because a fork or a failover causes it too. A server is overloaded
//! while the backlog of one client and the delays of another keep coinciding.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use codis_core::time::Time;

/// How long a report of a backlog explains delays.
const BACKLOG_VALID: Duration = Duration::from_millis(250);
/// How long delays must recur before they are an overload.
const BEGINS_AFTER: Duration = Duration::from_secs(2);
/// The longest pause between them. It covers clients that send one request a second.
const PAUSE_MAX: Duration = Duration::from_millis(1200);
/// How long an overload lasts after its last delay.
const ENDS_AFTER: Duration = Duration::from_secs(5);

/// The client with the most waiting work at a link.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Load {
    pub client_id: u64,
    /// Its address.
    pub client: String,
    pub command: String,
}

/// A series of delays that a backlog has caused.
#[derive(Clone, Debug)]
pub(crate) struct Episode {
    /// The backlog at the last delay.
    pub load: Load,
    pub longest_wait: Duration,
    first: Time,
    last: Time,
}

impl Episode {
    fn is_overload(&self) -> bool {
        self.last.since(self.first) >= BEGINS_AFTER
    }

    fn continues(&self, now: Time) -> bool {
        match self.is_overload() {
            true => now.since(self.last) <= ENDS_AFTER,
            false => now.since(self.last) <= PAUSE_MAX,
        }
    }
}

#[derive(Debug)]
struct Backlog {
    load: Load,
    at: Time,
    episode: Option<Episode>,
}

/// The last backlog of each server. Only links with a full window touch it.
#[derive(Debug, Default)]
pub(crate) struct Overloads(Mutex<BTreeMap<String, Backlog>>);

impl Overloads {
    /// Records that requests wait for their turn at a server that still replies.
    pub fn note_backlog(&self, server: &str, load: Load, now: Time) {
        let mut servers = self.recent(now);
        let backlog = Backlog {
            load,
            at: now,
            episode: servers.remove(server).and_then(|old| old.episode),
        };
        servers.insert(server.to_owned(), backlog);
    }

    /// Records the long wait of a client that has no long pipeline of its own.
    pub fn note_delay(&self, server: &str, client_id: u64, waited: Duration, now: Time) {
        let mut servers = self.recent(now);
        let Some(backlog) = servers.get_mut(server) else {
            return;
        };
        if backlog.load.client_id == client_id || now.since(backlog.at) > BACKLOG_VALID {
            return;
        }
        let earlier = backlog.episode.as_ref().filter(|old| old.continues(now));
        backlog.episode = Some(Episode {
            load: backlog.load.clone(),
            longest_wait: earlier.map_or(waited, |old| old.longest_wait.max(waited)),
            first: earlier.map_or(now, |old| old.first),
            // Each worker caches the time, so their reports may be out of order.
            last: earlier.map_or(now, |old| old.last.max(now)),
        });
    }

    /// Returns the overload of a server, if it has one.
    pub fn at(&self, server: &str, now: Time) -> Option<Episode> {
        let episode = self.recent(now).get(server)?.episode.clone()?;
        (episode.is_overload() && episode.continues(now)).then_some(episode)
    }

    fn recent(&self, now: Time) -> MutexGuard<'_, BTreeMap<String, Backlog>> {
        let mut servers = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        servers.retain(|_, backlog| now.since(backlog.at) <= ENDS_AFTER);
        servers
    }
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use super::*;

    const BATCH: u64 = 1;
    const NEIGHBOUR: u64 = 2;

    /// Returns the first and the last millisecond of the overload in a run of 20 s.
    fn overload(
        backlog: Range<u64>,
        (server, client_id): (&str, u64),
        is_delayed: fn(u64) -> bool,
    ) -> Option<(u64, u64)> {
        let overloads = Overloads::default();
        let is_overloaded = |millis: &u64| {
            let now = Time::from_millis(*millis);
            let load = Load {
                client_id: BATCH,
                client: "app:1".to_owned(),
                command: "SINTER".to_owned(),
            };
            if backlog.contains(millis) {
                overloads.note_backlog("a", load, now);
            }
            if is_delayed(*millis) {
                overloads.note_delay(server, client_id, Duration::from_millis(150), now);
            }
            overloads.at("a", now).is_some()
        };
        let times = Vec::from_iter((0..20_000).step_by(50).filter(is_overloaded));
        Some((*times.first()?, *times.last()?))
    }

    #[test]
    fn recurring_delays_behind_another_client_are_an_overload() {
        let each_second = |millis| millis <= 8000 && millis % 1000 == 0;
        let found = overload(0..20_000, ("a", NEIGHBOUR), each_second);
        assert_eq!(found, Some((2000, 13_000)));
    }

    #[test]
    fn a_bulk_load_that_delays_no_other_client_is_none() {
        assert_eq!(overload(0..20_000, ("a", BATCH), |_| true), None);
        assert_eq!(overload(0..20_000, ("b", NEIGHBOUR), |_| true), None);
    }

    #[test]
    fn rare_delays_and_delays_without_a_backlog_are_none() {
        let forks = |millis| millis % 3000 < 500;
        assert_eq!(overload(0..20_000, ("a", NEIGHBOUR), forks), None);
        assert_eq!(overload(0..1000, ("a", NEIGHBOUR), |_| true), None);
    }
}
