//! Checks the ids of a group's servers, and keys each server by its name on record.
//!
//! A master lists its replicas by IP address. Such a replica gets its name when it has shown its
//! id, because a name may resolve to an address that another server has inherited.

use std::net::IpAddr;
use std::sync::Arc;

use codis_core::addr::Addr;
use codis_core::identity::ServerId;

use crate::core::Core;
use crate::effect::{Auth, Command};
use crate::ids::{CommandId, LinkId};
use crate::info::Info;
use crate::link::Purpose;
use crate::master::Master;
use crate::master::course::Course;
use crate::schedule::{Key, Who};

impl Core {
    /// Starts the identity check of a command connection that has just opened.
    pub(crate) fn check_new_connection(&mut self, id: LinkId) {
        let (awake, is_counted) = (self.awake(), self.leads_to_counted_voter(id));
        let Some(link) = self.links.get_mut(&id) else {
            return;
        };
        if is_counted {
            link.reject(awake, &mut self.out);
        } else if link.identity.is_required() {
            self.hosts.remove_aliases(&link.addr);
            // It precedes the first PING, whose reply counts only after the check.
            link.send(&mut self.out, Purpose::Info, Command::Info);
        }
    }

    /// Returns true if a link to a sentinel leads to this one, or to one that another link reaches.
    /// That happens when a sentinel has inherited the address of another, and its vote would count
    /// twice.
    fn leads_to_counted_voter(&self, id: LinkId) -> bool {
        let Some(link) = self.link(id).filter(|it| it.auth == Auth::Sentinel) else {
            return false;
        };
        let own = Addr::new(link.local_ip.as_str(), self.settings.announce_port);
        let is_direct = self.settings.announce_ip.is_none();
        let others = self.peer_links.values().filter(|it| **it != id);
        let mut others = others.filter_map(|it| self.link(*it));
        (is_direct && self.hosts.same(&link.addr, &own))
            || others.any(|it| it.is_up() && self.hosts.same(&it.addr, &link.addr))
    }
}

impl Master {
    /// Handles an INFO reply, unless it comes from another process than the expected one.
    pub(crate) fn handle_checked_info(
        &mut self,
        core: &mut Core,
        who: &Who,
        command: CommandId,
        info: Arc<Info>,
    ) {
        let shown = info.id;
        if self.check_identity(core, who, shown) {
            self.handle_info(core, who, command, info);
            self.name_server(core, who, shown);
        }
    }

    /// Applies a new roster to the open connections.
    pub(crate) fn apply_roster(&mut self, core: &mut Core) {
        let replicas = self.replicas.keys().cloned().map(Who::Replica);
        for who in replicas.chain([Who::Master]).collect::<Vec<_>>() {
            let Some(id) = self.node(&who).map(|it| it.link) else {
                continue;
            };
            let Some(link) = core.links.get_mut(&id) else {
                continue;
            };
            link.identity.require(!self.settings.product_ids.is_empty());
            match link.identity.shown() {
                Some(shown) => drop(self.check_identity(core, &who, shown)),
                None => drop(core.send(id, Purpose::Info, Command::Info)),
            }
            core.touch(Key::Link(id));
        }
        for name in self.settings.product_ids.names() {
            core.resolve(name);
        }
    }

    /// Checks the id in a server's INFO. Returns false, and closes the connections, if another
    /// process has its address.
    fn check_identity(&mut self, core: &mut Core, who: &Who, shown: Option<ServerId>) -> bool {
        let Some((id, addr)) = self.node(who).map(|it| (it.link, it.addr.clone())) else {
            return false;
        };
        let (checked, awake) = (self.settings.product_ids.check(&addr, shown), core.awake());
        let Some(link) = core.links.get_mut(&id) else {
            return false;
        };
        let was_trusted = link.identity.is_trusted();
        let is_news = link.identity.note(shown, checked.err());
        if let Err(mismatch) = checked {
            link.dial.is_wrong = true;
            link.reject(awake, &mut core.out);
            if is_news {
                let payload = format!("{} #{mismatch}", self.describe(who));
                self.emit(core, "+wrong-server", payload);
            }
        }
        if checked.is_err() || !was_trusted {
            core.touch(Key::Link(id));
            core.touch_users(id);
        }
        checked.is_ok()
    }

    /// Renames a server that has shown its id to its name on record, except during a failover.
    fn name_server(&mut self, core: &mut Core, who: &Who, shown: Option<ServerId>) {
        let roster = &self.settings.product_ids;
        let name = shown.and_then(|id| roster.addr_of(id)).cloned();
        let name = name.filter(|it| core.hosts.is_pinned(it.host()));
        let (Some(name), Some(addr)) = (name, self.node(who).map(|it| it.addr.clone())) else {
            return;
        };
        if addr == name || !matches!(self.course, Course::Idle) {
            return;
        }
        let named = match self.addr() {
            master if *master == name => Some(&self.server),
            _ => self.replicas.get(&name).map(|it| &it.server),
        };
        let named = named.map(|it| it.node.link);
        // Another server of that name may have stayed where it was.
        let is_reached = core.is_located(name.host());
        let ip = addr.host().parse::<IpAddr>().ok();
        if let Some(ip) = ip.filter(|_| !is_reached && addr.port() == name.port())
            && core.hosts.learn(name.host(), &[ip])
        {
            // The resolver is outdated, or down.
            core.reconnect_to(name.host());
            if let Some(link) = named.and_then(|id| core.links.get_mut(&id)) {
                link.identity.await_server();
            }
        }
        if named.is_some() && *who != Who::Master {
            self.forget(core, who);
        } else {
            self.forget(core, &Who::Replica(name.clone()));
            self.rename(core, who, &addr, &name);
        }
        core.hosts.add_alias(addr, name);
        core.disk.want();
    }

    fn rename(&mut self, core: &mut Core, who: &Who, from: &Addr, to: &Addr) {
        let Some(node) = self.node_mut(who) else {
            return;
        };
        (node.addr, node.shown) = (to.clone(), to.clone());
        let link = node.link;
        if let Some(link) = core.links.get_mut(&link) {
            link.addr = to.clone();
        }
        if let Some(replica) = self.replicas.remove(from) {
            self.replicas.add(to.clone(), replica);
            let renamed = self.user(Who::Replica(to.clone()));
            core.rename_user(link, &self.user(who.clone()), renamed);
        }
        for replica in self.replicas.values_mut() {
            if replica.follows.as_ref() == Some(from) {
                replica.follows = Some(to.clone());
            }
        }
        if self.config.is_former(from) {
            self.config.remove_former(from);
            self.config.add_former(to);
        }
        self.in_sync.rename(from, to);
        core.touch(Key::Master(self.id));
    }
}
