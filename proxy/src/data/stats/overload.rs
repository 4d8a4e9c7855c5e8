//! Detects the servers at which clients delay each other.
//!
//! A backlog alone is no overload: a bulk load always has one, and may harm no other client. A
//! delay alone is none either, because a fork or a failover causes it too. A server is overloaded
//! while the backlog of one client and the delays of another keep coinciding. The two may use
//! different proxies, so the dashboard also receives each half alone.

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

/// Events that recur.
#[derive(Clone, Copy, Debug)]
struct Series {
    longest_wait: Duration,
    first: Time,
    last: Time,
}

impl Series {
    fn add(series: &mut Option<Self>, waited: Duration, now: Time) {
        let earlier = series.filter(|old| old.continues(now));
        *series = Some(Self {
            longest_wait: earlier.map_or(waited, |old| old.longest_wait.max(waited)),
            first: earlier.map_or(now, |old| old.first),
            // Each worker caches the time, so their reports may be out of order.
            last: earlier.map_or(now, |old| old.last.max(now)),
        });
    }

    fn is_lasting(&self) -> bool {
        self.last.since(self.first) >= BEGINS_AFTER
    }

    fn continues(&self, now: Time) -> bool {
        match self.is_lasting() {
            true => now.since(self.last) <= ENDS_AFTER,
            false => now.since(self.last) <= PAUSE_MAX,
        }
    }
}

/// What this proxy sees of an overload. It has at least one of its halves.
#[derive(Clone, Debug)]
pub(crate) struct Episode {
    pub load: Option<Load>,
    pub longest_wait: Option<Duration>,
}

#[derive(Debug, Default)]
struct Server {
    /// The last backlog, and the series of all.
    load: Option<Load>,
    backlogs: Option<Series>,
    /// The backlog at the last delay that it explains, and the series of such delays.
    cause: Option<Load>,
    explained: Option<Series>,
    /// The delays without a backlog at this proxy.
    unexplained: Option<Series>,
}

/// The recent backlogs and delays at each server. Only links that have any touch it.
#[derive(Debug, Default)]
pub(crate) struct Overloads(Mutex<BTreeMap<String, Server>>);

impl Overloads {
    /// Records that requests wait for their turn at a server that still replies.
    pub(crate) fn note_backlog(&self, server: &str, load: Load, now: Time) {
        let mut servers = self.recent(now);
        let server = servers.entry(server.to_owned()).or_default();
        server.load = Some(load);
        Series::add(&mut server.backlogs, Duration::ZERO, now);
    }

    /// Records the long wait of a client that has no long pipeline of its own.
    pub(crate) fn note_delay(&self, server: &str, client_id: u64, waited: Duration, now: Time) {
        let mut servers = self.recent(now);
        let server = servers.entry(server.to_owned()).or_default();
        let has_backlog = (server.backlogs).is_some_and(|all| now.since(all.last) <= BACKLOG_VALID);
        match server.load.as_ref().filter(|_| has_backlog) {
            Some(load) if load.client_id == client_id => {}
            Some(load) => {
                server.cause = Some(load.clone());
                Series::add(&mut server.explained, waited, now);
            }
            None => Series::add(&mut server.unexplained, waited, now),
        }
    }

    /// Returns the overload of a server, or else a half of one.
    pub(crate) fn at(&self, server: &str, now: Time) -> Option<Episode> {
        let servers = self.recent(now);
        let server = servers.get(server)?;
        let lasting = |series: Option<Series>| {
            series.filter(|series| series.is_lasting() && series.continues(now))
        };
        let (load, delays) = match (lasting(server.explained), lasting(server.unexplained)) {
            (Some(delays), _) => (server.cause.clone(), Some(delays)),
            (None, Some(delays)) => (None, Some(delays)),
            (None, None) => (lasting(server.backlogs).map(|_| server.load.clone())?, None),
        };
        Some(Episode {
            load,
            longest_wait: delays.map(|delays| delays.longest_wait),
        })
    }

    fn recent(&self, now: Time) -> MutexGuard<'_, BTreeMap<String, Server>> {
        let mut servers = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        servers.retain(|_, server| {
            let all = [server.backlogs, server.explained, server.unexplained];
            all.iter().flatten().any(|series| series.continues(now))
        });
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
            let episode = overloads.at("a", now);
            episode.is_some_and(|it| it.load.is_some() && it.longest_wait.is_some())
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
    fn each_half_is_reported_alone_once_it_lasts() {
        let (overloads, waited) = (Overloads::default(), Duration::from_millis(150));
        let load = Load {
            client_id: BATCH,
            client: "app:1".to_owned(),
            command: "SINTER".to_owned(),
        };
        let halves = [0, 1000, 2000].map(|millis| {
            let now = Time::from_millis(millis);
            overloads.note_backlog("a", load.clone(), now);
            overloads.note_delay("b", NEIGHBOUR, waited, now);
            ["a", "b"].map(|server| {
                overloads
                    .at(server, now)
                    .map(|it| (it.load, it.longest_wait))
            })
        });
        assert_eq!(halves[1], [None, None]);
        assert_eq!(
            halves[2],
            [Some((Some(load), None)), Some((None, Some(waited)))]
        );
    }

    #[test]
    fn rare_delays_and_delays_without_a_backlog_are_none() {
        let forks = |millis| millis % 3000 < 500;
        assert_eq!(overload(0..20_000, ("a", NEIGHBOUR), forks), None);
        assert_eq!(overload(0..1000, ("a", NEIGHBOUR), |_| true), None);
    }
}
