//! The subscriber connections of proxies, and the rule that no gap is silent.
//!
//! An acknowledged message must reach the subscribers of each proxy, or these must be closed,
//! within [`GAP_WITHIN`]. Messages that are in flight when their server is killed are exempt.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use codis_core::guard::Reads;
use codis_core::guard::gaps::{Ending, Tenure, process_of};
use codis_sentinel_proto::ids::CommandId;

use super::proxies::Arrival;
use super::{World, log};
use crate::check::Rule;
use crate::moment::Moment;
use crate::net::{ConnId, GIVE_UP};
use crate::node::Life;
use crate::proxy::{HOLD, Proxy, Push};

/// A wait for `ha_hold` begins and ends at a probe. It restarts when the proxy follows another
/// master, which may be out of reach too.
const GAP_WITHIN: Duration = Duration::from_millis(HOLD.as_millis() as u64 + 1_500);

/// The connection of one run of a proxy to one process of a server.
#[derive(Debug)]
struct Pipe {
    life: u64,
    started: Moment,
    is_master: bool,
    /// The probe on its way to the server.
    probe: Option<u64>,
    /// What is on its way to the proxy, and when it was sent.
    pushes: Vec<(Moment, Push)>,
    /// How it ends after that.
    ending: Option<Ending>,
}

/// All links, and what their subscribers are owed.
#[derive(Debug, Default)]
pub(super) struct Links {
    /// By proxy and server.
    pipes: BTreeMap<(usize, usize), Pipe>,
    /// By proxy and message: since when it is owed.
    owed: BTreeMap<(usize, u64), Moment>,
    /// By proxy: the master at which it publishes.
    routes: BTreeMap<usize, String>,
    /// The markers of the promotions in flight.
    pub(super) markers: BTreeMap<(ConnId, CommandId), Tenure>,
    /// The messages whose publisher has a reply.
    pub(super) acked: BTreeSet<u64>,
}

impl World {
    /// A proxy connects to a server, in place of its last connection.
    pub(super) fn subscribe(&mut self, proxy: usize, node: usize) {
        self.links.pipes.remove(&(proxy, node));
        let hosts = (self.plan.proxy_host(proxy), self.plan.node_host(node));
        if self.net.connects(hosts.0, hosts.1) && self.is_ready(node) {
            let server = &self.nodes[node].node;
            let (is_master, process) = (server.is_master(), process_of(&server.run_id));
            let pipe = Pipe {
                life: self.proxies[proxy].life,
                started: server.started,
                is_master,
                probe: None,
                pushes: vec![(self.now, Push::Subscribed { process })],
                ending: None,
            };
            self.links.pipes.insert((proxy, node), pipe);
        }
    }

    pub(super) fn probe_link(&mut self, proxy: usize, node: usize, number: u64) {
        if let Some(pipe) = self.links.pipes.get_mut(&(proxy, node)) {
            pipe.probe = Some(number);
        }
    }

    /// A server sends something to all its subscribers.
    pub(super) fn broadcast(&mut self, node: usize, push: Push) {
        for ((_, to), pipe) in &mut self.links.pipes {
            if *to == node && pipe.ending.is_none() {
                pipe.pushes.push((self.now, push));
            }
        }
        if let Push::Message(id) = push {
            let owed = (0..self.proxies.len()).map(|proxy| ((proxy, id), self.now));
            self.links.owed.extend(owed);
        }
    }

    /// The subscribers of a proxy receive a message; without one, they are closed, and reconnect.
    pub(super) fn notify_subscribers(&mut self, proxy: usize, message: Option<u64>) {
        if message.is_none() {
            log!(self, "proxy {proxy} closes its subscribers");
        }
        self.stats.received += u64::from(message.is_some());
        let is_settled = |to: usize, id: u64| to == proxy && message.is_none_or(|it| it == id);
        self.links.owed.retain(|(to, id), _| !is_settled(*to, *id));
    }

    /// Moves what can pass on each link.
    pub(super) fn pump_links(&mut self) {
        for (proxy, node) in self.links.pipes.keys().copied().collect::<Vec<_>>() {
            let Some(mut pipe) = self.links.pipes.remove(&(proxy, node)) else {
                continue;
            };
            self.serve_link(proxy, node, &mut pipe);
            let (near, far) = (self.plan.proxy_host(proxy), self.plan.node_host(node));
            let (life, mut pushes) = (pipe.life, Vec::new());
            let reads = self.running(proxy).is_some();
            if reads && self.net.passes(far, near) {
                pushes.extend(pipe.pushes.drain(..).map(|(_, push)| push));
                pushes.extend(pipe.ending.map(Push::End));
            } else if reads && pipe.probe.is_some() && self.net.rejects(near, far) {
                pushes.push(Push::End(Ending::Broken));
            }
            if !matches!(pushes.last(), Some(Push::End(_))) {
                self.links.pipes.insert((proxy, node), pipe);
            }
            if !pushes.is_empty() {
                self.reach_proxy(proxy, Arrival::Pushed(life, self.server(node), pushes));
            }
        }
    }

    /// Runs the server's end of a link.
    fn serve_link(&mut self, proxy: usize, node: usize, pipe: &mut Pipe) {
        let (near, far) = (self.plan.proxy_host(proxy), self.plan.node_host(node));
        let server = &self.nodes[node].node;
        let is_reset = pipe.pushes.first().is_some_and(|(sent, _)| {
            let times_out = self.now.since(*sent) > GIVE_UP && !self.net.passes(far, near);
            times_out || self.net.rejects(far, near)
        });
        if self.net.off[far] || is_reset {
            pipe.pushes.clear();
            pipe.ending = Some(Ending::Broken);
        } else if server.life == Life::Dead || server.started != pipe.started {
            for (sent, push) in pipe.pushes.drain(..) {
                if let Push::Message(id) = push {
                    let age = self.now.since(sent);
                    log!(self, "message {id} for proxy {proxy} is lost after {age:?}");
                    self.links.owed.remove(&(proxy, id));
                }
            }
            pipe.ending.get_or_insert(Ending::Closed);
        } else if pipe.is_master && !server.is_master() {
            // A sentinel closes the clients of a master that it demotes.
            pipe.ending.get_or_insert(Ending::Closed);
        } else if pipe.ending.is_none() {
            pipe.is_master = server.is_master();
            let answers = server.life == Life::Running && self.net.passes(near, far);
            let probe = pipe.probe.take_if(|_| answers);
            pipe.pushes
                .extend(probe.map(|it| (self.now, Push::Pong(it))));
        }
    }

    /// Checks the rule of this module.
    pub(super) fn check_gaps(&mut self) {
        let mut owed = std::mem::take(&mut self.links.owed);
        let route =
            |proxy: usize| Some((proxy, self.running(proxy)?.table()[0].backend_addr.clone()));
        let routes: BTreeMap<usize, String> = (0..self.proxies.len()).filter_map(route).collect();
        owed.retain(|(proxy, id), since| {
            let process = self.proxies[*proxy].process.as_ref();
            let may_be_stale = self.plan.reads == Reads::Unleased && self.lacks_lease(*proxy);
            // A suspended proxy closes nothing.
            let route = routes.get(proxy);
            if route.is_none() || route != self.links.routes.get(proxy) || may_be_stale {
                *since = self.now;
            }
            let has_subscribers = process.is_some_and(Proxy::is_online);
            let waited = self.now.since(*since);
            if has_subscribers && self.links.acked.contains(id) {
                self.stats.gap_max = self.stats.gap_max.max(waited);
                if waited > GAP_WITHIN {
                    let text = format!("proxy {proxy} keeps subscribers that lack message {id}");
                    self.fail(Rule::SilentGap, text);
                }
            }
            has_subscribers
        });
        (self.links.owed, self.links.routes) = (owed, routes);
    }
}
