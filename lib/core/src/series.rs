//! The traffic of the last hour, computed from the counters of the proxies.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use crate::api::{Point, Status, Traffic};
use crate::time::Time;

/// The time between two points.
pub const STEP: Duration = Duration::from_secs(5);
const POINTS_MAX: usize = 3600 / STEP.as_secs() as usize;

/// The points, and the counters from which the next one is computed.
#[derive(Debug, Default)]
pub struct Series {
    points: VecDeque<Point>,
    /// By proxy token.
    last: BTreeMap<String, Traffic>,
    held_max: u64,
    /// By server address.
    last_commands: BTreeMap<String, Commands>,
    /// Each proxy's part of the newest point, by token.
    proxy_rates: BTreeMap<String, f64>,
    /// Commands per second in the same interval, by server address.
    server_rates: BTreeMap<String, f64>,
}

/// One reading of a server's command counter.
#[derive(Clone, Copy, Debug)]
pub struct Commands {
    /// When it was read.
    pub at: Time,
    /// `total_commands_processed`.
    pub total: u64,
}

impl Series {
    /// Records how many requests are held between two points.
    pub fn note_held(&mut self, held: u64) {
        self.held_max = self.held_max.max(held);
    }

    /// Adds a point, given the counters of the proxies that answer. A proxy counts from its second
    /// answer on, also after a restart.
    pub fn record(&mut self, time: i64, proxies: BTreeMap<String, Traffic>, moving: usize) {
        let mut point = Point {
            time,
            moving,
            held: std::mem::take(&mut self.held_max),
            ..Point::default()
        };
        let mut latency: BTreeMap<u64, u64> = BTreeMap::new();
        self.proxy_rates.clear();
        for (token, new) in &proxies {
            let goes_on =
                |old: &&Traffic| old.uptime_ms < new.uptime_ms && old.requests <= new.requests;
            let Some(old) = self.last.get(token).filter(goes_on) else {
                continue;
            };
            let rate = |new_count: u64, old_count: u64| {
                let millis = new.uptime_ms - old.uptime_ms;
                new_count.saturating_sub(old_count) as f64 * 1000.0 / millis as f64
            };
            let requests = rate(new.requests, old.requests);
            self.proxy_rates.insert(token.clone(), requests);
            point.requests += requests;
            point.errors += rate(new.errors, old.errors);
            let before: BTreeMap<u64, u64> = old.buckets().collect();
            for (bound, count) in new.buckets() {
                let added = count.saturating_sub(before.get(&bound).copied().unwrap_or(0));
                *latency.entry(bound).or_default() += added;
            }
        }
        point.requests = (point.requests * 10.0).round() / 10.0;
        point.errors = (point.errors * 10.0).round() / 10.0;
        point.p50_us = percentile(&latency, 50);
        point.p99_us = percentile(&latency, 99);
        self.last = proxies;
        // The clock may have been set back.
        self.points.retain(|it| it.time < time);
        if self.points.len() == POINTS_MAX {
            self.points.pop_front();
        }
        self.points.push_back(point);
    }

    /// Records the counters of the servers that answer. Call it with each point.
    pub fn record_commands(&mut self, servers: BTreeMap<String, Commands>) {
        let rates = servers.iter().filter_map(|(addr, new)| {
            let old = self.last_commands.get(addr).filter(|old| old.at < new.at)?;
            let commands = new.total.checked_sub(old.total)? as f64;
            Some((addr.clone(), commands / new.at.since(old.at).as_secs_f64()))
        });
        self.server_rates = rates.collect();
        self.last_commands = servers;
    }

    /// Replaces the rates in a status with those of the newest point, where it has them. Each
    /// process samples its own rate over another interval, so those rates do not add up.
    pub fn set_rates(&self, status: &mut Status) {
        let proxies = status.proxies.iter_mut();
        let proxies = proxies.map(|it| {
            (
                self.proxy_rates.get(&it.token),
                &it.health,
                &mut it.requests,
            )
        });
        let servers = status.groups.iter_mut().flat_map(|it| &mut it.servers);
        let servers = servers.map(|it| {
            (
                self.server_rates.get(&it.addr),
                &it.health,
                &mut it.requests,
            )
        });
        for (rate, health, requests) in proxies.chain(servers) {
            if let Some(rate) = rate.filter(|_| health.down_since.is_none()) {
                *requests = rate.round() as u64;
            }
        }
    }

    /// Returns the points that are newer than `time`, oldest first.
    pub fn since(&self, time: i64) -> Vec<Point> {
        let newer = self.points.iter().filter(|it| it.time > time);
        newer.cloned().collect()
    }
}

/// Returns the bound of the bucket in which `percent` of the requests are reached.
fn percentile(buckets: &BTreeMap<u64, u64>, percent: u64) -> Option<u64> {
    let total: u64 = buckets.values().sum();
    let rank = total.saturating_mul(percent).div_ceil(100).max(1);
    let mut seen = 0;
    let found = buckets.iter().find(|(_, count)| {
        seen += **count;
        seen >= rank
    });
    found.map(|(bound, _)| *bound)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn proxy(token: &str, uptime_ms: u64, requests: u64, latency: &str) -> (String, Traffic) {
        let traffic = Traffic {
            uptime_ms,
            requests,
            errors: requests / 10,
            latency: latency.to_owned(),
            ..Traffic::default()
        };
        (token.to_owned(), traffic)
    }

    #[test]
    fn rates_and_percentiles_are_of_all_proxies_since_the_last_point() {
        let mut series = Series::default();
        let first = [proxy("a", 1000, 900, "4096:900"), proxy("b", 0, 0, "")];
        series.record(5, first.into(), 0);
        series.note_held(7);
        series.note_held(0);
        let second = [
            proxy("a", 5000, 1300, "64:400,4096:900"),
            proxy("b", 5000, 100, "64:90,512:10"),
        ];
        series.record(10, second.into(), 3);
        let expected = Point {
            time: 10,
            requests: 120.0,
            errors: 12.0,
            p50_us: Some(64),
            p99_us: Some(512),
            held: 7,
            moving: 3,
        };
        assert_eq!(series.since(5), [expected]);
    }

    #[test]
    fn the_rates_of_a_status_add_up_to_the_newest_point() {
        let mut series = Series::default();
        for (time, [a, b, restarted]) in [(5_u64, [0, 0, 900]), (10, [400, 100, 3])] {
            let millis = 1000 * time;
            let at = Time::from_origin(Duration::from_millis(millis));
            let servers = [("m", a + b), ("restarted", restarted), ("down", a)];
            let servers = servers.map(|(addr, total)| (addr.to_owned(), Commands { at, total }));
            series.record_commands(servers.into());
            let proxies = [proxy("a", millis, a, ""), proxy("b", millis, b, "")];
            series.record(time.cast_signed(), proxies.into(), 0);
        }
        let mut status: Status = serde_json::from_value(serde_json::json!({
            "proxies": [{ "token": "a", "requests": 999 }, { "token": "b" }],
            "groups": [{ "servers": [
                { "addr": "m", "requests": 1 },
                { "addr": "restarted", "requests": 7 },
                { "addr": "down", "down_since": 10 },
            ] }],
        }))
        .unwrap();
        series.set_rates(&mut status);
        let proxies: Vec<_> = status.proxies.iter().map(|it| it.requests).collect();
        let servers = status.groups[0].servers.iter().map(|it| it.requests);
        assert_eq!(series.since(5)[0].requests.to_string(), "100");
        assert_eq!(proxies, [80, 20]);
        assert_eq!(servers.collect::<Vec<_>>(), [100, 7, 0]);
    }

    #[test]
    fn a_restarted_proxy_causes_no_peak_and_one_hour_is_kept() {
        let mut series = Series::default();
        series.record(0, [proxy("a", 9000, 10, "")].into(), 0);
        for step in 1..1000 {
            series.record(5 * step, [proxy("a", 100, 5000, "64:5000")].into(), 0);
        }
        let points = series.since(0);
        assert_eq!(points.len(), 720);
        assert!(
            points
                .iter()
                .all(|it| it.requests == 0.0 && it.p99_us.is_none())
        );
    }
}
