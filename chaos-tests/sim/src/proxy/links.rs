//! A proxy's subscriber connections, and when its clients learn of a gap, by the rules of
//! [`codis_core::guard::gaps`]. One link to each master carries messages and invalidations.

use std::collections::BTreeMap;
use std::time::Duration;

use codis_core::guard::gaps::{
    CACHE_GRACE, Ending, Outage, PROBE_PERIOD, Tenure, stops_subscribers,
};
use codis_core::time::Time;

use super::{Do, HOLD, Proxy};
use crate::keyspace::Key;
use crate::sabotage::Sabotage;
use crate::wire::Server;

/// How long a replaced master has to answer its last probe.
const SWITCH_MAX: Duration = Duration::from_millis(250);

/// What arrives on a link.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Push {
    /// The subscription is confirmed by this process.
    Subscribed { process: Option<u64> },
    /// The server was promoted in place of this master.
    Promoted(Tenure),
    /// A message that was published at this server.
    Message(u64),
    /// A key has changed.
    Invalidate(Key),
    /// The answer to a numbered probe.
    Pong(u64),
    /// The connection has ended.
    End(Ending),
}

/// Why the proxy is subscribed at a server.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Role {
    Master,
    /// An election may promote it.
    Candidate,
    /// It was replaced, and is read until then at most.
    Retiring(Time),
}

#[derive(Debug)]
struct Link {
    role: Role,
    /// How its last connection ended; `None` while it is connected.
    ending: Option<Ending>,
    /// The number of its last probe.
    probed: u64,
    silence: Outage,
    /// Its process, and the last epoch at which it was the master.
    tenure: Tenure,
    /// The last marker of a candidate, and the messages since.
    kept: Option<(Tenure, Vec<u64>)>,
}

/// The links of a proxy, and its timers for missing leases.
#[derive(Debug, Default)]
pub(super) struct Links {
    all: BTreeMap<Server, Link>,
    probe_at: Option<Time>,
    without_reads: Outage,
    without_lease: Outage,
}

impl Links {
    pub(super) fn poll_timeout(&self) -> Option<Time> {
        let ends = self.all.values().filter_map(|link| match link.role {
            Role::Retiring(until) => Some(until),
            Role::Master | Role::Candidate => None,
        });
        ends.chain(self.probe_at).min()
    }
}

impl Proxy {
    /// Handles what a server has sent on its link.
    pub(crate) fn pushed(&mut self, server: Server, push: Push) {
        let Some(link) = self.links.all.get_mut(&server) else {
            return;
        };
        match (push, link.role) {
            (Push::Subscribed { process }, Role::Candidate) => {
                (link.ending, link.tenure.process, link.kept) = (None, process, None);
            }
            (Push::Promoted(replaced), Role::Candidate) => link.kept = Some((replaced, Vec::new())),
            (Push::Promoted(_), _) => self.out.push(Do::CloseSubscribers),
            (Push::Subscribed { process }, _) => {
                (link.ending, link.tenure.process) = (None, process);
                link.silence.end();
                self.out.push(Do::CloseSubscribers);
                self.invalidate(None);
            }
            (Push::Message(id), Role::Candidate) => {
                link.kept.iter_mut().for_each(|it| it.1.push(id))
            }
            (Push::Message(id), _) => self.out.push(Do::Message(id)),
            (Push::Invalidate(key), _) => self.invalidate(Some(key)),
            (Push::Pong(number), Role::Retiring(_)) if number == link.probed => {
                link.ending = Some(Ending::Drained);
            }
            (Push::Pong(_), _) => link.silence.end(),
            (Push::End(ending), Role::Master) => {
                link.ending = Some(ending);
                self.invalidate(None);
            }
            (Push::End(ending), _) => link.ending = link.ending.or(Some(ending)),
        }
    }

    /// Lets a client keep a value, if the server reports its changes and a lease lasts.
    pub(super) fn cache_reply(&mut self, now: Time, key: Key, from: Server, value: Option<u64>) {
        let link = self.links.all.get(&from);
        let is_tracked = link.is_some_and(|it| it.ending.is_none());
        if is_tracked && self.permit(now, from.group).lease.lasts() {
            self.cached.insert(key, (value, from));
        }
    }

    /// Subscribes at the members that an election may promote.
    pub(super) fn add_candidates(&mut self, group: u32) {
        let set = self.keeper.leases.set(group).filter(|_| self.has_links);
        for addr in set.map(|set| set.addrs()).unwrap_or_default() {
            let is_linked = |it: &Link| it.ending.is_none() || it.role != Role::Candidate;
            let is_new = |server: &Server| !self.links.all.get(server).is_some_and(is_linked);
            if let Some(server) = Server::of_group(&addr.to_string(), group).filter(is_new) {
                self.add_link(server, Role::Candidate);
            }
        }
    }

    fn add_link(&mut self, server: Server, role: Role) {
        let link = Link {
            role,
            ending: Some(Ending::Broken),
            probed: 0,
            silence: Outage::default(),
            tenure: Tenure::default(),
            kept: None,
        };
        self.links.all.insert(server, link);
        self.out.push(Do::Subscribe(server));
    }

    /// Moves the subscription of a group to its new master.
    fn switch_link(&mut self, now: Time, master: Server) {
        let (of_group, mut followed) = (self.links.all.iter_mut(), Tenure::default());
        for (server, link) in of_group.filter(|(it, _)| it.group == master.group && **it != master)
        {
            if link.role == Role::Master {
                followed = link.tenure;
                (link.role, link.probed) = (Role::Retiring(now + SWITCH_MAX), link.probed + 1);
                self.out.push(Do::Probe(*server, link.probed));
            }
        }
        let link = self.links.all.get_mut(&master);
        match link.filter(|it| it.role == Role::Candidate && it.ending.is_none()) {
            Some(link) => {
                link.role = Role::Master;
                let is_trusted = self.sabotage == Sabotage::AnyMarker;
                match link
                    .kept
                    .take()
                    .filter(|it| is_trusted || it.0.is_same_as(followed))
                {
                    Some((_, kept)) => self.out.extend(kept.into_iter().map(Do::Message)),
                    None => self.out.push(Do::CloseSubscribers),
                }
            }
            None => self.add_link(master, Role::Master),
        }
        let all = &mut self.links.all;
        all.retain(|it, link| it.group != master.group || link.role != Role::Candidate);
    }

    /// Follows the masters, ends the links of former ones, and probes when that is due.
    pub(super) fn run_links(&mut self, now: Time) {
        if !self.has_links {
            return;
        }
        let is_followed = |it: &Server| {
            self.links
                .all
                .get(it)
                .is_some_and(|it| it.role == Role::Master)
        };
        let new: Vec<Server> = self
            .keeper
            .masters()
            .filter(|it| !is_followed(it))
            .collect();
        new.into_iter().for_each(|it| self.switch_link(now, it));
        self.links.all.retain(|server, link| {
            if link.role == Role::Master {
                let epoch = self.keeper.epoch_of(server.group);
                if std::mem::replace(&mut link.tenure.epoch, epoch) < epoch {
                    link.ending = link.ending.map(|_| Ending::Broken);
                }
            }
            let ending = match (link.role, link.ending) {
                (Role::Retiring(_), Some(ending)) => ending,
                (Role::Retiring(until), None) if until <= now => Ending::Broken,
                _ => return true,
            };
            if ending.is_gap() && self.sabotage != Sabotage::SilentSwitch {
                self.out.push(Do::CloseSubscribers);
            }
            false
        });
        if self.links.probe_at.is_none_or(|at| at <= now) {
            self.links.probe_at = Some(now + PROBE_PERIOD);
            self.probe_links(now);
            self.check_leases(now);
        }
    }

    fn probe_links(&mut self, now: Time) {
        let all = self.links.all.iter_mut();
        for (server, link) in all.filter(|(_, link)| link.role == Role::Master) {
            link.probed += 1;
            self.out.push(match link.ending {
                None => Do::Probe(*server, link.probed),
                Some(_) => Do::Subscribe(*server),
            });
            let is_hidden = self.sabotage == Sabotage::NoProbes && link.ending.is_none();
            if link.silence.observe(now, !is_hidden, HOLD) {
                self.out.push(Do::CloseSubscribers);
            }
        }
    }

    fn check_leases(&mut self, now: Time) {
        let stops = self.permits(now).any(stops_subscribers);
        let stops = stops && self.sabotage != Sabotage::UnleasedSubscribers;
        if self.links.without_reads.observe(now, stops, HOLD) {
            self.out.push(Do::CloseSubscribers);
        }
        let lacks = self.lacks_lease(now) && self.sabotage != Sabotage::UnleasedCaches;
        if self.links.without_lease.observe(now, lacks, CACHE_GRACE) {
            self.invalidate(None);
        }
    }
}
