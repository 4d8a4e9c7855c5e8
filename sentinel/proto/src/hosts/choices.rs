//! Names with several addresses, of which a process may listen on only some.

use std::collections::BTreeMap;
use std::net::IpAddr;

use codis_core::addr::Addr;

use super::{HOSTS_MAX, Hosts};

/// The addresses of a name that has several.
#[derive(Debug, Default)]
pub(super) struct Choices {
    addresses: Vec<IpAddr>,
    /// The address at which each port has last accepted a connection.
    pub(super) answered: BTreeMap<u16, IpAddr>,
}

impl Hosts {
    /// Records all addresses of a name. A failed lookup changes nothing.
    pub(super) fn note_choices(&mut self, host: &str, answers: &[IpAddr]) {
        let (host, mut answers) = (host.to_ascii_lowercase(), answers.to_vec());
        // Replicas on other hosts would get a loopback address that has answered here.
        if !answers.iter().all(IpAddr::is_loopback) {
            answers.retain(|it| !it.is_loopback());
        }
        // Resolvers rotate their answers, which could make `ip_after` skip one forever.
        answers.sort_unstable();
        answers.dedup();
        let has_room = self.choices.len() < HOSTS_MAX || self.choices.contains_key(&host);
        if answers.len() == 1 {
            self.choices.remove(&host);
        } else if answers.len() > 1 && has_room {
            let choices = self.choices.entry(host).or_default();
            choices.answered.retain(|_, ip| answers.contains(ip));
            choices.addresses = answers;
        }
    }

    /// Returns the choices of a name, unless a server's id has overruled the resolver.
    fn choices_of(&self, host: &str) -> Option<&Choices> {
        if self.choices.is_empty() {
            return None;
        }
        let host = host.to_ascii_lowercase();
        let ip = self.ips.get(&host)?;
        let choices = self.choices.get(&host);
        choices.filter(|it| it.addresses.contains(ip))
    }

    /// Returns the IP address at which a process has last answered, else that of its host.
    pub(crate) fn ip_at(&self, addr: &Addr) -> Option<IpAddr> {
        let choices = self.choices_of(addr.host());
        let answered = choices.and_then(|it| it.answered.get(&addr.port()).copied());
        answered.or_else(|| self.ip_of(addr.host()))
    }

    /// Returns the address to try after `failed`; `None` if the host has only one.
    pub(crate) fn ip_after(&self, host: &str, failed: IpAddr) -> Option<IpAddr> {
        let addresses = &self.choices_of(host)?.addresses;
        let next = addresses.iter().find(|it| **it > failed);
        next.or(addresses.first()).copied()
    }

    /// Returns true if `ip` is one of several addresses of `host`.
    pub(crate) fn has_choice(&self, host: &str, ip: IpAddr) -> bool {
        let choices = self.choices_of(host);
        choices.is_some_and(|it| it.addresses.contains(&ip))
    }

    /// Records that a process has accepted a connection. Returns true if its address has changed.
    pub(crate) fn note_answered(&mut self, addr: &Addr, ip: IpAddr) -> bool {
        if !self.has_choice(addr.host(), ip) {
            return false;
        }
        let (host, is_new) = (
            addr.host().to_ascii_lowercase(),
            self.ip_at(addr) != Some(ip),
        );
        if let Some(choices) = self.choices.get_mut(&host) {
            choices.answered.insert(addr.port(), ip);
        }
        if is_new {
            // The other ports of the host try this one first, also after a restart.
            self.ips.insert(host, ip);
        }
        is_new
    }
}
