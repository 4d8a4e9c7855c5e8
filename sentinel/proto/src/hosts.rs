//! Host names and their IP addresses.
//!
//! Inside the machine, an address is identified by the text under which it was first seen, whether
//! that is a name or an IP address. This table maps names to their current IP addresses. It is used
//! to recognize two spellings of one server, and to display addresses: names with
//! `announce-hostnames`, IP addresses without. The shell resolves names
//! ([`crate::Effect::Resolve`]), and a name keeps its last successful result.
//!
//! The names of a roster are *pinned*: they are resolved and displayed whatever the settings are,
//! and two of them are never the same server.
//!
//! All addresses of a name count as that host, and each of its ports uses one that has answered.
//!
//! If name resolution is off and the table is empty, addresses are compared as text.

mod choices;

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use codis_core::addr::Addr;

use crate::hello::Hello;

/// The `resolve-hostnames` and `announce-hostnames` settings.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Names {
    /// Resolve host names.
    pub resolve: bool,
    /// Display host names instead of their IP addresses.
    pub announce: bool,
}

/// The most names in the table. Further names stay unresolved.
const HOSTS_MAX: usize = 8192;
/// The most hellos that may wait for one name.
const HELLOS_MAX: usize = 64;

/// The table of names.
#[derive(Debug, Default)]
pub(crate) struct Hosts {
    pub(crate) names: Names,
    /// The IP address of each name, keyed in lower case.
    ips: BTreeMap<String, IpAddr>,
    /// The names that have several addresses, in lower case.
    choices: BTreeMap<String, choices::Choices>,
    /// The result of the last lookup of each pinned name; empty if it failed.
    answers: BTreeMap<String, Vec<IpAddr>>,
    /// Hellos that wait for a name to be resolved.
    waiting: BTreeMap<String, Vec<Hello>>,
    /// The names of all rosters, in lower case.
    pinned: BTreeSet<String>,
    /// The pinned name of the server that has shown its id at an address.
    aliases: BTreeMap<Addr, Addr>,
}

impl Hosts {
    /// Replaces the pinned names. Returns true if they have changed.
    pub(crate) fn pin<'a>(&mut self, names: impl Iterator<Item = &'a str>) -> bool {
        let pinned: BTreeSet<String> = names.map(str::to_ascii_lowercase).collect();
        self.answers.retain(|name, _| pinned.contains(name));
        self.aliases
            .retain(|_, name| pinned.contains(&name.host().to_ascii_lowercase()));
        std::mem::replace(&mut self.pinned, pinned) != self.pinned
    }

    pub(crate) fn is_pinned(&self, host: &str) -> bool {
        !self.pinned.is_empty() && self.pinned.contains(&host.to_ascii_lowercase())
    }

    /// Returns the last address of a process with a pinned name.
    pub(crate) fn pinned_ip(&self, addr: &Addr) -> Option<IpAddr> {
        self.is_pinned(addr.host()).then(|| self.ip_at(addr))?
    }

    /// Returns the last addresses of the pinned names.
    pub(crate) fn pinned_ips(&self) -> BTreeMap<String, IpAddr> {
        let known = |name: &String| Some((name.clone(), *self.ips.get(name)?));
        self.pinned.iter().filter_map(known).collect()
    }

    /// Records what the resolver says, even if a server's id has overruled that.
    pub(crate) fn note_answers(&mut self, host: &str, answers: &[IpAddr]) {
        self.note_choices(host, answers);
        if self.is_pinned(host) {
            self.answers
                .insert(host.to_ascii_lowercase(), answers.to_vec());
        }
    }

    /// Returns where a pinned name leads, if its server has shown its id somewhere else. Proxies
    /// would not reach that server.
    pub(crate) fn wrong_ip(&self, host: &str) -> Option<IpAddr> {
        let ip = self.is_pinned(host).then(|| self.ip_of(host))??;
        let answers = self.answers.get(&host.to_ascii_lowercase())?;
        answers.first().copied().filter(|_| !answers.contains(&ip))
    }

    pub(crate) fn add_alias(&mut self, addr: Addr, name: Addr) {
        self.aliases.insert(addr, name);
    }

    /// Forgets the other addresses of a server, which may have moved.
    pub(crate) fn remove_aliases(&mut self, name: &Addr) {
        self.aliases.retain(|_, it| it != name);
    }

    /// Returns the address for `REPLICAOF`. A server would block while it resolves a pinned name.
    pub(crate) fn for_replicas(&self, addr: &Addr) -> Addr {
        self.pinned_ip(addr).map_or_else(
            || self.announced(addr),
            |ip| Addr::new(ip.to_string(), addr.port()),
        )
    }

    /// Returns the IP address of a host, if it is a literal or has been resolved.
    pub(crate) fn ip_of(&self, host: &str) -> Option<IpAddr> {
        let literal = host.parse().ok();
        literal.or_else(|| self.ips.get(&host.to_ascii_lowercase()).copied())
    }

    /// Returns true if `host` is a name that is resolved.
    pub(crate) fn is_name(&self, host: &str) -> bool {
        (self.names.resolve && host.parse::<IpAddr>().is_err()) || self.is_pinned(host)
    }

    /// Returns true if `host` must be resolved before it can be used.
    pub(crate) fn is_unknown(&self, host: &str) -> bool {
        self.is_name(host) && !self.ips.contains_key(&host.to_ascii_lowercase())
    }

    /// Returns true if two addresses refer to the same server.
    pub(crate) fn same(&self, a: &Addr, b: &Addr) -> bool {
        if a == b || self.aliases.get(a) == Some(b) || self.aliases.get(b) == Some(a) {
            return true;
        }
        if a.port() != b.port() || (self.is_pinned(a.host()) && self.is_pinned(b.host())) {
            return false;
        }
        let ips = self.ip_of(a.host()).zip(self.ip_of(b.host()));
        let by_name = self.names.resolve && a.host().eq_ignore_ascii_case(b.host());
        let is_shared = |(of_a, of_b)| {
            of_a == of_b || self.has_choice(a.host(), of_b) || self.has_choice(b.host(), of_a)
        };
        by_name || ips.is_some_and(is_shared)
    }

    /// Returns the address to connect to; `None` while the name is unresolved.
    pub(crate) fn reachable(&self, addr: &Addr) -> Option<Addr> {
        match self.ip_at(addr) {
            Some(ip) => Some(Addr::new(ip.to_string(), addr.port())),
            None if self.is_name(addr.host()) => None,
            None => Some(addr.clone()),
        }
    }

    /// Returns the address to display. A name that never resolved is shown as an empty host, as in
    /// Redis Sentinel.
    pub(crate) fn shown(&self, addr: &Addr) -> Addr {
        let host = addr.host();
        if self.names.announce || self.is_pinned(host) || host.parse::<IpAddr>().is_ok() {
            return addr.clone();
        }
        match self.ip_at(addr) {
            Some(ip) => Addr::new(ip.to_string(), addr.port()),
            None if self.names.resolve => Addr::new("", addr.port()),
            None => addr.clone(),
        }
    }

    /// Returns the address to send to servers and write to files: the displayed one, or the name if
    /// it is unresolved.
    pub(crate) fn announced(&self, addr: &Addr) -> Addr {
        let shown = self.shown(addr);
        if shown.host().is_empty() {
            return addr.clone();
        }
        shown
    }

    /// Returns the address of a sentinel's existing link if it is equivalent to the announced
    /// address, else the announced one.
    pub(crate) fn peer_addr(&self, linked: Option<&Addr>, told: &Addr) -> Addr {
        let same = linked.filter(|linked| self.same(linked, told));
        same.unwrap_or(told).clone()
    }

    /// Stores a lookup result. Returns true if the name's address changed. The current address is
    /// kept while it is among the answers, because resolvers return them in any order.
    pub(crate) fn learn(&mut self, host: &str, answers: &[IpAddr]) -> bool {
        let host = host.to_ascii_lowercase();
        let known = self.ips.get(&host);
        let Some(first) = answers.first() else {
            return false;
        };
        if known.is_some_and(|known| answers.contains(known)) {
            return false;
        }
        if known.is_none() && self.ips.len() >= HOSTS_MAX {
            return false;
        }
        if let Some(choices) = self.choices.get_mut(&host) {
            choices.answered.clear();
        }
        self.ips.insert(host, *first);
        true
    }

    /// Queues a hello until `host` is resolved. Returns false if the queue is full.
    pub(crate) fn park(&mut self, host: &str, hello: &Hello) -> bool {
        let host = host.to_ascii_lowercase();
        if self.waiting.len() >= HOSTS_MAX && !self.waiting.contains_key(&host) {
            return false;
        }
        let waiting = self.waiting.entry(host).or_default();
        if waiting.len() >= HELLOS_MAX {
            return false;
        }
        waiting.push(hello.clone());
        true
    }

    /// Removes and returns the hellos that waited for a name.
    pub(crate) fn unpark(&mut self, host: &str) -> Vec<Hello> {
        self.waiting
            .remove(&host.to_ascii_lowercase())
            .unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hosts(announce: bool) -> Hosts {
        let mut hosts = Hosts {
            names: Names {
                resolve: true,
                announce,
            },
            ..Hosts::default()
        };
        assert!(hosts.learn("Db-1", &["10.0.0.1".parse().unwrap()]));
        hosts
    }

    #[test]
    fn two_texts_are_compared_by_what_they_stand_for() {
        let hosts = hosts(false);
        let same = |a: &str, b: &str| hosts.same(&Addr::new(a, 1), &Addr::new(b, 1));
        assert!(same("db-1", "10.0.0.1") && same("DB-1", "db-1"));
        assert!(same("::1", "0:0:0:0:0:0:0:1"));
        assert!(same("never.seen", "Never.Seen"));
        assert!(!same("db-1", "10.0.0.2") && !same("never.seen", "10.0.0.1"));
        assert!(!hosts.same(&Addr::new("db-1", 1), &Addr::new("db-1", 2)));
        let off = Hosts::default();
        assert!(!off.same(&Addr::new("a", 1), &Addr::new("A", 1)));
    }

    #[test]
    fn what_is_shown_follows_the_setting() {
        let (name, lost) = (Addr::new("db-1", 1), Addr::new("lost", 1));
        let (by_ip, by_name) = (hosts(false), hosts(true));
        assert_eq!(by_ip.shown(&name), Addr::new("10.0.0.1", 1));
        assert_eq!(by_name.shown(&name), name);
        assert_eq!(by_ip.shown(&lost), Addr::new("", 1));
        assert_eq!(by_ip.announced(&lost), lost);
        assert_eq!(by_ip.reachable(&name), Some(Addr::new("10.0.0.1", 1)));
        assert_eq!(by_ip.reachable(&lost), None);
        let off = Hosts::default();
        assert_eq!(off.shown(&lost), lost);
        assert_eq!(off.reachable(&lost), Some(lost));
    }

    #[test]
    fn an_answer_is_kept_while_it_is_among_them() {
        let mut hosts = hosts(false);
        let ip = |text: &str| text.parse::<IpAddr>().unwrap();
        assert!(!hosts.learn("db-1", &[ip("10.0.0.9"), ip("10.0.0.1")]));
        assert!(!hosts.learn("db-1", &[]), "the last good answer stays");
        assert_eq!(hosts.ip_of("DB-1"), Some(ip("10.0.0.1")));
        assert!(hosts.learn("db-1", &[ip("10.0.0.9")]));
        assert_eq!(hosts.ip_of("db-1"), Some(ip("10.0.0.9")));
    }
}
