//! Hello processing: how sentinels discover each other, and learn of a switch that they did not
//! lead.

use std::net::IpAddr;

use codis_core::addr::Addr;
use codis_core::epoch::Epoch;
use codis_core::in_sync::InSyncSet;

use crate::core::Core;
use crate::epochs::is_plausible;
use crate::hello::Hello;
use crate::ids::SentinelId;
use crate::input::Configuration;
use crate::machine::Machine;
use crate::master::course::Course;
use crate::master::peers::{LastHello, Peer};
use crate::master::{INSTANCES_MAX, Master};
use crate::rules::epochs::{Known, may_adopt};
use crate::schedule::{Key, MasterId, Who};

impl Machine {
    /// Handles a hello from any connection.
    pub(crate) fn hello(&mut self, hello: &Hello) {
        let known = self.names.contains_key(&hello.master_name);
        if known && !self.waits_for_names(hello) {
            self.apply_hello(hello);
        }
    }

    /// Applies a hello whose host names are resolved, or could not be.
    pub(crate) fn apply_hello(&mut self, hello: &Hello) {
        let Some(&id) = self.names.get(&hello.master_name) else {
            return;
        };
        if self.core.is_me(&hello.id) || !is_address(&hello.from) || !is_address(&hello.master) {
            return;
        }
        let master = self.masters.get_mut(&id);
        if master.is_some_and(|it| it.ignores(&self.core, hello)) {
            return;
        }
        let told = [hello.current_epoch, hello.config_epoch];
        if told
            .iter()
            .any(|epoch| !is_plausible(*epoch, self.core.current_epoch))
        {
            return;
        }
        self.register_peer(id, &hello.id, &hello.from);
        let Some(master) = self.masters.get_mut(&id) else {
            return;
        };
        self.core.see_epoch(master, hello.current_epoch);
        let (hosts, host) = (&self.core.hosts, hello.master.host());
        let unknown = hosts.is_unknown(host) && !hosts.is_pinned(host);
        master.check_for_two_masters(&mut self.core, hello);
        if !unknown {
            master.adopt(&mut self.core, hello);
        }
        let last = LastHello {
            at: self.core.now,
            config_epoch: hello.config_epoch,
            wanted_min: hello.wanted_min,
            checks_versions: hello.checks_versions,
        };
        master.peers.note_hello(&hello.id, last);
        master.judge_all_returned(&mut self.core);
        if master.votes.is_abstaining() || master.policy().uses_set() {
            self.core.touch(Key::Master(id));
        }
    }

    /// Registers a sentinel at this address, replacing its earlier address or a previous occupant.
    fn register_peer(&mut self, id: MasterId, peer: &SentinelId, addr: &Addr) {
        let Some(master) = self.masters.get_mut(&id) else {
            return;
        };
        if !master.peers.contains(peer) && !master.admits(&mut self.core, peer) {
            return;
        }
        let hosts = &self.core.hosts;
        match master.peers.get(peer) {
            Some(known) if hosts.same(&known.node().addr, addr) => return,
            Some(_) => {
                let inst = master.describe(&Who::Master);
                let (ip, port) = (addr.host(), addr.port());
                let payload = format!("{inst} ip {ip} port {port} for {peer}");
                master.emit(&mut self.core, "+sentinel-address-switch", payload);
                self.move_peer(id, peer, addr);
            }
            None if master.peers.len() >= INSTANCES_MAX => return,
            None => {
                let holds = |(other, it): (&SentinelId, &Peer)| {
                    hosts.same(&it.node().addr, addr).then(|| other.clone())
                };
                let displaced = master.peers.iter().find_map(holds);
                if let Some(displaced) = displaced {
                    let who = Who::Peer(displaced.clone());
                    master.emit_for(&mut self.core, "+sentinel-invalid-addr", &who);
                    for master in self.masters.values_mut() {
                        master.forget(&mut self.core, &who);
                    }
                }
                // It may be known under another master, at another address.
                let addr = &self.addr_of_peer(peer, addr);
                self.move_peer(id, peer, addr);
                if let Some(master) = self.masters.get_mut(&id) {
                    master.add_peer(&mut self.core, peer, addr);
                    master.emit_for(&mut self.core, "+sentinel", &Who::Peer(peer.clone()));
                }
            }
        }
        self.core.disk.want();
    }

    /// Returns the address to use for a sentinel: its link's address if that is equivalent to the
    /// announced one, else the announced one.
    fn addr_of_peer(&self, peer: &SentinelId, told: &Addr) -> Addr {
        let link = self.core.peer_links.get(peer);
        let linked = link.and_then(|id| self.core.link(*id));
        self.core.hosts.peer_addr(linked.map(|it| &it.addr), told)
    }

    /// Changes the address of a known sentinel, under every master that knows it.
    fn move_peer(&mut self, id: MasterId, peer: &SentinelId, addr: &Addr) {
        let awake = self.core.awake();
        let Some(link) = self.core.peer_links.get(peer).copied() else {
            return;
        };
        let Some(link) = self.core.links.get_mut(&link) else {
            return;
        };
        if link.addr == *addr {
            return;
        }
        link.addr = addr.clone();
        link.close(awake, &mut self.core.out);
        let link = link.id;
        self.core.touch(Key::Link(link));
        self.core.touch_users(link);
        let mut others = 0;
        for master in self.masters.values_mut() {
            let Some(node) = master.peers.node_mut(peer) else {
                continue;
            };
            node.addr = addr.clone();
            node.shown = self.core.hosts.shown(addr);
            node.watched_since = awake;
            others += usize::from(master.id != id);
        }
        if others > 0
            && let Some(master) = self.masters.get(&id)
            && master.peers.contains(peer)
        {
            let inst = master.describe(&Who::Peer(peer.clone()));
            let payload = format!("{inst} {others} additional matching instances");
            master.emit(&mut self.core, "+sentinel-address-update", payload);
        }
    }
}

impl Master {
    /// Removes replicas that turn out to be the same server as one known by name. Two names are
    /// never merged, because they may share an IP address temporarily while one of them moves.
    pub(crate) fn merge_twins(&mut self, core: &mut Core) {
        let chosen = self.course.chosen();
        let is_literal = |addr: &Addr| addr.host().parse::<IpAddr>().is_ok();
        let mut names: Vec<Addr> = self.replicas.addrs();
        names.retain(|addr| !is_literal(addr));
        names.push(self.addr().clone());
        let twin = |addr: &Addr, name: &Addr| {
            let mixed = is_literal(addr) != is_literal(name);
            // The id decides about a pinned name, which may still resolve to an old address.
            let is_pinned = [addr, name]
                .iter()
                .any(|it| core.hosts.is_pinned(it.host()));
            addr != name && mixed && !is_pinned && core.hosts.same(addr, name)
        };
        let mut twins: Vec<Addr> = self.replicas.addrs();
        twins.retain(|addr| {
            let of_master = twin(addr, self.addr());
            let of_replica = is_literal(addr) && names.iter().any(|name| twin(addr, name));
            (of_master || of_replica) && chosen != Some(addr)
        });
        for addr in twins {
            self.forget(core, &Who::Replica(addr));
        }
    }

    /// Adds the replicas in the master's last INFO whose names were unresolved at the time.
    pub(crate) fn find_replicas(&mut self, core: &mut Core) {
        let info = self.server.info.as_ref().map(|(_, info)| info);
        let told = info.map(|info| info.replicas.clone()).unwrap_or_default();
        self.add_listed_replicas(core, &told);
    }

    /// Adds the replicas that the master lists. One with an unresolved name is added after the
    /// lookup.
    pub(crate) fn add_listed_replicas(&mut self, core: &mut Core, told: &[Addr]) {
        for addr in told {
            if core.hosts.is_unknown(addr.host()) {
                core.resolve(addr.host());
            } else if self.add_replica(core, addr) {
                core.disk.want();
                self.emit_for(core, "+slave", &Who::Replica(addr.clone()));
            }
        }
    }

    /// Returns the version of our configuration.
    pub(crate) const fn version(&self) -> Known {
        Known {
            epoch: self.config.epoch(),
            has_set: self.in_sync.set().is_some(),
        }
    }

    /// Adopts the master in a hello, if its config epoch is higher than ours.
    fn adopt(&mut self, core: &mut Core, hello: &Hello) {
        let (epoch, set) = (hello.config_epoch, hello.set.clone());
        let to = self.known(core, &hello.master);
        if to == *self.addr() {
            return self.adopt_configuration(core, Configuration { epoch, set });
        }
        self.adopt_master(core, &to, (epoch, set), Some(&hello.id));
    }

    /// Adopts another master if its epoch is higher than ours. `sender` is the peer that names it.
    pub(crate) fn adopt_master(
        &mut self,
        core: &mut Core,
        to: &Addr,
        (epoch, set): (Epoch, Option<InSyncSet>),
        sender: Option<&SentinelId>,
    ) {
        let has_set = set.is_some();
        if !may_adopt(self.version(), Known { epoch, has_set }, false).is_empty() {
            return;
        }
        let last_known = self.set_before_promotion(to, epoch).filter(|_| !has_set);
        self.raise_config_epoch(core, epoch);
        let old = self.addr().clone();
        if let Some(sender) = sender {
            self.emit_for(core, "+config-update-from", &Who::Peer(sender.clone()));
        }
        self.switch(core, to, Course::Idle);
        self.adopt_set(core, set);
        self.in_sync.set_last_known(last_known);
        self.close_observed(core);
        self.run_reconfig_script(core, false, &old, to);
    }

    /// Adopts a newer configuration of the current master, or the in-sync set that ours lacks.
    pub(crate) fn adopt_configuration(&mut self, core: &mut Core, known: Configuration) {
        let Configuration { epoch, set } = known;
        let has_set = set.is_some();
        if !may_adopt(self.version(), Known { epoch, has_set }, true).is_empty() {
            return;
        }
        if epoch == self.config.epoch() {
            return self.adopt_set(core, set);
        }
        self.raise_config_epoch(core, epoch);

        if self.votes.epoch() < epoch {
            self.drop_restart(core);
        }
        self.adopt_set(core, set);
        self.yield_to(core);
        if self.policy().uses_set() && self.votes.epoch() <= epoch {
            // The leader has finished, and the next fault must not wait for it.
            self.candidacy.resume(core.now);
        }
    }

    fn raise_config_epoch(&mut self, core: &mut Core, epoch: Epoch) {
        self.config.raise(epoch);
        core.raise_floor(&self.name, epoch);
        core.disk.want();
        core.touch(Key::Master(self.id));
    }

    /// Aborts our own attempt at the same or a lower epoch, after another failover has completed.
    fn yield_to(&mut self, core: &mut Core) {
        match &self.course {
            Course::Idle => {}
            Course::Candidate { .. } => self.course = Course::Idle,
            Course::Failover(failover) => {
                let before_promotion = failover.awaits_votes() || self.course.is_leading();
                if before_promotion && failover.epoch <= self.config.epoch() {
                    self.abort(core, "-failover-abort-not-elected");
                }
            }
        }
    }
}

/// Returns true if the address has both a host and a port.
fn is_address(addr: &Addr) -> bool {
    !addr.host().is_empty() && addr.port() != 0
}
