//! Handles the hellos of other sentinels.

use codis_core::addr::Addr;

use crate::epochs::is_plausible;
use crate::hello::Hello;
use crate::ids::SentinelId;
use crate::machine::Machine;
use crate::master::peers::{LastHello, Peer};
use crate::recorded::INSTANCES_MAX;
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
            has_state: hello.has_state,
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

/// Returns true if the address has both a host and a port.
fn is_address(addr: &Addr) -> bool {
    !addr.host().is_empty() && addr.port() != 0
}
