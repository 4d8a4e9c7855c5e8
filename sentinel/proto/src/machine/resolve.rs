//! Applies the results of name lookups.

use std::net::IpAddr;

use codis_core::addr::Addr;
use codis_core::guard::gaps::Tenure;
use codis_core::time::Time;

use crate::core::Core;
use crate::hello::Hello;
use crate::hosts::Names;
use crate::ids::LinkId;
use crate::machine::Machine;
use crate::master::instance::Node;
use crate::persist::Snapshot;
use crate::schedule::{Key, Who};
use crate::settings::{MasterSettings, Settings};

impl Machine {
    /// Creates a sentinel with host names that are already resolved. `default_script` is the
    /// notification script of the masters that have none.
    pub fn with_names(
        now: Time,
        settings: Settings,
        snapshot: Snapshot,
        names: Names,
        known: &[(String, IpAddr)],
        default_script: Option<String>,
    ) -> Self {
        let mut core = Core::new(now, settings, snapshot.current_epoch);
        core.default_script = default_script;
        core.hosts.names = names;
        for (host, ip) in known {
            core.hosts.learn(host, &[*ip]);
        }
        Self::start(core, snapshot)
    }

    /// Changes the `resolve-hostnames` and `announce-hostnames` settings.
    pub fn set_names(&mut self, now: Time, names: Names) {
        self.enter(now);
        if self.core.hosts.names != names {
            self.core.hosts.names = names;
            self.refresh_shown_addresses();
        }
        self.settle();
    }

    /// Returns the address to dial for an `Effect::Connect`; `None` while its name is unresolved.
    pub fn reachable(&self, addr: &Addr) -> Option<Addr> {
        self.core.hosts.reachable(addr)
    }

    /// Returns the IP address to dial for an `Effect::Connect` of this link. It differs from
    /// [`Self::reachable`] while the link tries the other addresses of a name.
    pub fn dialed(&self, link: LinkId) -> Option<IpAddr> {
        self.core.link(link)?.dial.ip
    }

    /// Returns the address of an `Effect::Connect` as views display it.
    pub fn shown(&self, addr: &Addr) -> Addr {
        self.core.hosts.shown(addr)
    }

    /// Returns true if `host` is an IP address or a resolved name.
    pub fn knows_host(&self, host: &str) -> bool {
        self.core.hosts.ip_of(host).is_some()
    }

    /// Returns the settings of the master to which a link's server belongs; `None` for a sentinel.
    pub fn settings_behind(&self, link: LinkId) -> Option<&MasterSettings> {
        let (id, who) = self.core.link(link)?.users.first()?;
        match who {
            Who::Master | Who::Replica(_) => self.masters.get(id).map(|it| &it.settings),
            Who::Peer(_) => None,
        }
    }

    /// Returns the marker for the promotion of a link's server; `None` if its group has no leases.
    pub fn marker_behind(&self, link: LinkId) -> Option<Tenure> {
        let (id, _) = self.core.link(link)?.users.first()?;
        let master = self.masters.get(id)?;
        (!master.settings.lease.is_zero()).then(|| master.tenure())
    }

    /// Handles a lookup result; `answers` is empty if the lookup failed.
    pub(crate) fn resolved(&mut self, host: &str, answers: &[IpAddr]) {
        let was_wrong = self.core.hosts.wrong_ip(host).is_some();
        self.core.hosts.note_answers(host, answers);
        // A server that has shown its id is better evidence than a resolver.
        if !self.core.is_located(host) && self.core.hosts.learn(host, answers) {
            self.core.reconnect_to(host);
            for master in self.masters.values_mut() {
                master.merge_twins(&mut self.core);
                master.find_replicas(&mut self.core);
            }
            self.refresh_shown_addresses();
        }
        if was_wrong != self.core.hosts.wrong_ip(host).is_some() {
            for id in self.masters.keys() {
                self.core.touch(Key::Master(*id));
            }
        }
        for hello in self.core.hosts.unpark(host) {
            self.apply_hello(&hello);
        }
    }

    /// Makes the address at which a link has connected that of its process.
    pub(crate) fn keep_answering_address(&mut self, id: LinkId) {
        let link = self.core.links.get(&id).filter(|it| it.is_up());
        if let Some((addr, ip)) = link.and_then(|it| Some((&it.addr, it.dial.ip?)))
            && self.core.hosts.note_answered(addr, ip)
        {
            self.refresh_shown_addresses();
        }
    }

    /// Defers a hello while one of its names is unresolved. Returns true if it was deferred.
    pub(crate) fn waits_for_names(&mut self, hello: &Hello) -> bool {
        for host in [hello.from.host(), hello.master.host()] {
            let hosts = &mut self.core.hosts;
            if hosts.is_unknown(host) && !hosts.is_pinned(host) && hosts.park(host, hello) {
                self.core.resolve(host);
                return true;
            }
        }
        false
    }

    pub(crate) fn refresh_shown_addresses(&mut self) {
        let hosts = &self.core.hosts;
        for master in self.masters.values_mut() {
            let show = |node: &mut Node| node.shown = hosts.shown(&node.addr);
            show(&mut master.server.node);
            for replica in master.replicas.values_mut() {
                show(&mut replica.server.node);
            }
            master.peers.nodes_mut().for_each(show);
        }
        for id in self.masters.keys() {
            self.core.schedule.touch(Key::Master(*id));
        }
        self.core.disk.want();
    }
}
