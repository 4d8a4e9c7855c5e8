//! Maps the other addresses of a server to its address on record.
//!
//! One server can have a host name, an address in each network, and the address that its master
//! sees. Sentinels and masters may list it under any of them, so comparing text would take it for
//! an unknown server. The run id identifies the process: an address at which a known server's run
//! id was seen is an alias of that server.
//!
//! An alias remains while the server is dead or has just restarted, when run ids do not match. It
//! is removed when an unknown process has been at that address for longer than a sentinel's data
//! can be outdated.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use codis_core::time::Time;

/// How long a sentinel may show the run id of a process that has ended. It polls every ten seconds.
const DOUBT_MAX: Duration = Duration::from_secs(25);

/// An address under which a peer lists a server, with the run id of the process there.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Listed {
    /// `host:port`.
    pub addr: String,
    /// The run id; empty while it is unknown.
    pub run_id: String,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Alias {
    server: String,
    /// Since when an unknown process has been at this address.
    doubted: Option<Time>,
}

/// The server on record for each alias.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Aliases(BTreeMap<String, Alias>);

impl Aliases {
    /// Updates the aliases from a listed server. `servers` maps run ids to addresses on record.
    pub fn handle_listed(&mut self, now: Time, one: Listed, servers: &BTreeMap<String, String>) {
        if one.run_id.is_empty() {
            return;
        }
        if let Some(server) = servers.get(&one.run_id) {
            if *server != one.addr {
                self.insert(&one.addr, server);
            }
            return;
        }
        if let Some(alias) = self.0.get_mut(&one.addr) {
            let since = *alias.doubted.get_or_insert(now);
            if since + DOUBT_MAX <= now {
                self.0.remove(&one.addr);
            }
        }
    }

    /// Records that `addr` is an alias of `server`.
    pub fn insert(&mut self, addr: &str, server: &str) {
        let alias = Alias {
            server: server.to_owned(),
            doubted: None,
        };
        self.0.insert(addr.to_owned(), alias);
    }

    /// Forgets servers that are no longer on record.
    pub fn retain(&mut self, is_on_record: impl Fn(&str) -> bool) {
        self.0.retain(|_, alias| is_on_record(&alias.server));
    }

    /// Returns the server on record that has the alias `addr`.
    pub fn server_at(&self, addr: &str) -> Option<&str> {
        self.0.get(addr).map(|alias| alias.server.as_str())
    }

    /// Returns the aliases of a server on record.
    pub fn of(&self, server: &str) -> BTreeSet<String> {
        let all = self.0.iter().filter(|(_, alias)| alias.server == server);
        all.map(|(addr, _)| addr.clone()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn listed(addr: &str, run_id: &str) -> Listed {
        Listed {
            addr: addr.to_owned(),
            run_id: run_id.to_owned(),
        }
    }

    #[test]
    fn a_run_id_tells_which_server_an_address_belongs_to() {
        let servers = BTreeMap::from([("r2".to_owned(), "codis02:1".to_owned())]);
        let mut aliases = Aliases::default();
        for (addr, run_id) in [
            ("10.0.0.2:1", "r2"),
            ("codis02:1", "r2"),
            ("10.0.0.9:1", "r9"),
        ] {
            aliases.handle_listed(Time::ZERO, listed(addr, run_id), &servers);
        }
        assert_eq!(aliases.server_at("10.0.0.2:1"), Some("codis02:1"));
        assert_eq!(aliases.of("codis02:1"), ["10.0.0.2:1".to_owned()].into());
        assert_eq!(aliases.server_at("10.0.0.9:1"), None);
        aliases.retain(|server| server != "codis02:1");
        assert_eq!(aliases, Aliases::default());
    }

    /// A sentinel shows the old run id of a restarted server for up to ten seconds.
    #[test]
    fn an_address_is_doubted_before_it_goes_to_a_stranger() {
        let mut servers = BTreeMap::from([("r2".to_owned(), "codis02:1".to_owned())]);
        let mut aliases = Aliases::default();
        let at = |seconds: u64| Time::from_millis(seconds * 1000);
        let other = "10.0.0.2:1";
        aliases.handle_listed(at(0), listed(other, "r2"), &servers);
        servers = BTreeMap::from([("new".to_owned(), "codis02:1".to_owned())]);
        for (second, run_id) in [(1, "r2"), (10, ""), (11, "new"), (12, "x"), (36, "x")] {
            aliases.handle_listed(at(second), listed(other, run_id), &servers);
            assert_eq!(aliases.server_at(other), Some("codis02:1"), "{second}");
        }
        aliases.handle_listed(at(37), listed(other, "x"), &servers);
        assert_eq!(aliases.server_at(other), None);
    }
}
