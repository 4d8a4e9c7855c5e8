//! Faults of the network, of whole sites, and of dashboards and proxies.

use std::time::Duration;

use super::{Happening, Tenant, Undo, World, log};
use crate::fault::{FOREVER, Fault, Harm, Hosts, Way};
use crate::moment::Moment;
use crate::net::Host;
use crate::plan::{Blow, SITES, Wish};

/// A server syncs its append-only file at least so often, in microseconds.
const FSYNC_EVERY: u64 = 1_000_000;

impl World {
    /// Applies a fault that is not one of a sentinel or a server.
    pub(super) fn strike_peers(&mut self, fault: &Fault) {
        let now = self.now;
        match *fault {
            Fault::Isolate { host, way, span } => self.split((1 << host, !0), (way, false), span),
            Fault::Split { mask, way, span } => self.split((mask, !0), (way, false), span),
            Fault::Pair { a, b, way, span } if a != b => self.cut(vec![(a, b)], (way, false), span),
            Fault::Cut {
                a,
                b,
                way,
                rejects,
                span,
            } => {
                self.split((self.mask_of(a), self.mask_of(b)), (way, rejects), span);
            }
            Fault::SlowHost { host, extra, span } => self.slow_host(host, extra, span),
            Fault::Loss { permille, span } => self.net.loss = (permille, now + span),
            Fault::Raw { permille, span } => self.net.raw = (permille, now + span),
            Fault::Resets { permille } => self.break_some(permille),
            Fault::LossyStore { span } => self.net.lossy_store = now + span,
            Fault::SlowStore { span } => {
                self.net.slow_store = (now + span, span.min(Duration::from_secs(3)));
            }
            Fault::CopyRecords => self.store.copy(),
            Fault::Disks { group, fault } => self.strike_disks(group, fault),
            Fault::RevertRecords => self.revert_records(),
            Fault::LateProxy { proxy, span } => {
                self.net.late_calls.insert(proxy, (now + span, span));
            }
            Fault::LateOrders { calls, span } => self.delay_calls(calls, span),
            Fault::DelayOrder(trap) => self.relays.traps.push(trap),
            Fault::Replicate { node } => self.wish(Wish::Sync {
                server: self.server(node),
            }),
            Fault::Board {
                board,
                is_any,
                harm,
                span,
            } => {
                let leader = self.leader().filter(|_| !is_any);
                self.harm_board(leader.unwrap_or(board), harm, span);
            }
            Fault::StopProxy { proxy, span } => self.stop_proxy(proxy, span),
            Fault::CrashProxy { proxy, down } => self.crash_proxy(proxy, down),
            Fault::LieProxy { proxy, span } => {
                self.set_lying(proxy, true);
                self.queue
                    .push(now + span, Happening::Undo(Undo::Honest(proxy)));
            }
            Fault::RemoveProxy { proxy, span } => {
                self.wish(Wish::Leave { proxy });
                self.queue
                    .push(now + 2 * span, Happening::Wish(Wish::Join { proxy }));
            }
            Fault::PowerCut {
                sites,
                erased,
                down,
            } => {
                for site in (0..SITES).filter(|site| sites >> site & 1 == 1) {
                    self.cut_power(site, erased == Some(site), down);
                }
                self.note_power_cut();
            }
            _ => {}
        }
    }

    fn delay_calls(&mut self, calls: u64, span: Duration) {
        let late = (self.now + span, 5 * span);
        self.net.late_orders = late;
        self.net.late_calls = (0..self.proxies.len()).map(|proxy| (proxy, late)).collect();
        self.harm_board(self.leader().unwrap_or(0), Harm::Crash(calls), span);
    }

    fn hosts_at(&self, site: usize) -> Vec<Host> {
        let sites = &self.plan.sites;
        (0..sites.len())
            .filter(|host| sites[*host] == site)
            .collect()
    }

    fn cut_power(&mut self, site: usize, erases: bool, down: Duration) {
        log!(self, "site {site} loses power");
        self.power_cuts[site] += 1;
        for host in self.hosts_at(site) {
            self.net.off[host] = true;
            match self.tenant(host) {
                Tenant::Sentinel(who) => self.crash_sentinel(who, Blow::PowerOff, FOREVER),
                Tenant::Proxy(proxy) => self.crash_proxy(proxy, FOREVER),
                Tenant::Board(board) => self.crash_board(board, FOREVER),
                Tenant::Node(node) => {
                    self.check_synced(node);
                    self.crash_node(node, Blow::PowerOff, None);
                    self.end_boot(node);
                    let unsynced = self.fault_rng.within(0..FSYNC_EVERY);
                    let synced = Moment(self.now.0.saturating_sub(unsynced));
                    let server = &mut self.nodes[node].node;
                    let exposed = server.fsync.map(|it| it.exposed_after(self.now));
                    (server.keys).lose_after(synced.max(exposed.unwrap_or_default()));
                    if erases {
                        self.erase(node);
                    }
                }
            }
        }
        if self.plan.gone != Some(site) {
            let on = self.now + down + self.fault_rng.millis(0..2_000);
            self.queue.push(on, Happening::Undo(Undo::PowerOn(site)));
        }
    }

    /// A power cut of a site ends.
    pub(super) fn restore_power(&mut self, site: usize) {
        self.power_cuts[site] = self.power_cuts[site].saturating_sub(1);
        for host in self.hosts_at(site) {
            match self.tenant(host) {
                Tenant::Sentinel(who) => self.start_sentinel(who),
                Tenant::Node(node) => self.start_node(node),
                Tenant::Proxy(proxy) => self.start_proxy(proxy),
                Tenant::Board(board) => self.start_board(board),
            }
        }
    }

    /// Switches a host on for a process that starts. Returns false if its site has no power.
    pub(super) fn power_on(&mut self, host: Host) -> bool {
        let site = self.plan.sites.get(host);
        self.net.off[host] = site.is_some_and(|site| self.power_cuts[*site] > 0);
        !self.net.off[host]
    }

    fn slow_host(&mut self, host: Host, extra: Duration, span: Duration) {
        self.net.slow[host] = extra;
        let undo = Happening::Undo(Undo::FastHost(host));
        self.queue.push(self.now + span, undo);
    }

    /// Cuts the hosts of the mask `a` from the others of the mask `b`.
    fn split(&mut self, (a, b): (u64, u64), how: (Way, bool), span: Duration) {
        let hosts = |mask: u64| (0..self.plan.hosts()).filter(move |host| mask >> host & 1 == 1);
        let pairs = hosts(b & !a).flat_map(|to| hosts(a).map(move |from| (from, to)));
        self.cut(pairs.collect(), how, span);
    }

    fn mask_of(&self, hosts: Hosts) -> u64 {
        match hosts {
            Hosts::Mask(mask) => mask,
            Hosts::Master(group) => 1 << self.plan.node_host(self.master_of(group)),
            Hosts::MasterAnd(group, host) => self.mask_of(Hosts::Master(group)) | 1 << host,
        }
    }

    fn break_some(&mut self, permille: u32) {
        for id in self.conns.keys().copied().collect::<Vec<_>>() {
            if self.fault_rng.chance(permille) {
                self.break_conn(id);
            }
        }
    }

    fn cut(&mut self, pairs: Vec<(Host, Host)>, (way, rejects): (Way, bool), span: Duration) {
        let turned = pairs.iter().map(|(a, b)| (*b, *a)).collect::<Vec<_>>();
        let pairs = match way {
            Way::Out => pairs,
            Way::In => turned,
            Way::Both => pairs.into_iter().chain(turned).collect(),
        };
        let partition = self.net.cut(pairs, rejects);
        self.queue
            .push(self.now + span, Happening::Undo(Undo::Heal(partition)));
    }
}
