//! Decides when a replica that has skipped a write gets a full sync.
//!
//! Its counter of skipped writes keeps it out of the in-sync set. Only a full sync makes its data
//! trustworthy again, so the counter is reset in the step that forces one.

use std::collections::BTreeMap;
use std::time::Duration;

use codis_core::applies::{Abilities, Defect, modules};
use codis_core::time::Time;

/// The pause after the first sync. It doubles while the replica keeps skipping writes.
const PAUSE_MIN: Duration = Duration::from_secs(5);
const PAUSE_MAX: Duration = Duration::from_secs(3600);

/// Returns true if a full sync would make the replica fit. The arguments are replies to `INFO`.
pub fn would_help(replica: &str, master: &str) -> bool {
    // This is asked for every replica each second.
    if replica.contains("\nunexpected_error_replies:0\r") {
        return false;
    }
    let abilities = |info| Abilities::read(|name| field(info, name));
    let defect = abilities(replica).defect(abilities(master));
    matches!(defect, Some(Defect::Skipped(_)))
        && modules(replica).is_superset(&modules(master))
        && field(master, "role") == Some("master")
        && field(replica, "master_link_status") == Some("up")
        && field(replica, "master_replid") == field(master, "master_replid")
}

fn field<'a>(info: &'a str, name: &str) -> Option<&'a str> {
    let mut lines = info.lines();
    lines.find_map(|it| it.strip_prefix(name)?.strip_prefix(':'))
}

/// The last attempt at each server, and the pause after it.
#[derive(Debug, Default)]
pub struct Attempts(BTreeMap<String, (Time, Duration)>);

impl Attempts {
    /// Records an attempt and returns true, unless the last one is too recent.
    pub fn begin(&mut self, now: Time, server: &str) -> bool {
        self.0.retain(|_, (at, _)| now.since(*at) < 2 * PAUSE_MAX);
        let pause = match self.0.get(server) {
            Some((at, pause)) if now.since(*at) < *pause => return false,
            Some((_, pause)) => PAUSE_MAX.min(2 * *pause),
            None => PAUSE_MIN,
        };
        self.0.insert(server.to_owned(), (now, pause));
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sync_does_not_help_a_replica_that_lacks_a_module() {
        let master = "role:master\nmaster_replid:a\nmodule:name=bf,ver=1\n";
        let replica = "master_link_status:up\nmaster_replid:a\nunexpected_error_replies:1\n";
        assert!(!would_help(replica, master));
        assert!(would_help(
            &format!("{replica}module:name=bf,ver=2"),
            master
        ));
    }

    #[test]
    fn the_pause_doubles() {
        let mut attempts = Attempts::default();
        let begins = |second: &u64| attempts.begin(Time::ZERO + Duration::from_secs(*second), "a");
        assert_eq!(Vec::from_iter((0..50).filter(begins)), [0, 5, 15, 35]);
    }
}
