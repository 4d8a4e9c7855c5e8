//! Sends the order to follow the master. [`super::reconf`] decides when a server needs one.

use std::time::Duration;

use codis_core::addr::Addr;
use codis_core::epoch::Epoch;

use crate::core::Core;
use crate::effect::Command;
use crate::ids::CommandId;
use crate::link::Purpose;
use crate::master::Master;
use crate::master::course::Order;
use crate::master::orders::Redirect;
use crate::schedule::{Key, Who};

/// The minimum time between two `SLAVEOF` commands to one replica. An order that the fence has not
/// cleared by then must be decided again, since a server without the fence relies on timely orders.
const ORDER_PAUSE: Duration = Duration::from_secs(1);
/// How long the connection stays marked for that, so that a slow majority can still clear it.
const MARKED_MAX: Duration = Duration::from_secs(5);

impl Master {
    fn master_to_follow(&self, core: &Core) -> Addr {
        core.hosts
            .for_replicas(self.course.promoted().unwrap_or(self.addr()))
    }

    /// Returns true if `addr` is a second address of the master. It looks like a replica that
    /// claims the master role, and an order would make the master follow itself.
    pub(crate) fn is_master_itself(&self, addr: &Addr) -> bool {
        let replica = self.replicas.get(addr);
        replica.is_some_and(|it| it.server.is_same_process(&self.server))
    }

    /// Delays the orders to the master's second addresses, before a restart changes a run id. Its
    /// addresses show the new id one at a time, and look like different servers in between.
    pub(crate) fn defer_orders_to_master_itself(&mut self, core: &Core) {
        let replicas = self.replicas.values_mut();
        for replica in replicas.filter(|it| it.server.is_same_process(&self.server)) {
            replica.ordered_until = Some(core.now + core.timing.info_period);
        }
    }

    /// Points a replica at the master as soon as the fence allows it, and then emits `event`.
    /// Returns false if the replica cannot receive the command.
    pub(crate) fn order_to_follow(
        &mut self,
        core: &mut Core,
        addr: &Addr,
        event: Option<&'static str>,
    ) -> bool {
        self.redirect(core, addr, self.order_epoch(), event)
    }

    /// Like [`Self::order_to_follow`], for a decision under `epoch`.
    pub(crate) fn redirect(
        &mut self,
        core: &mut Core,
        addr: &Addr,
        epoch: Epoch,
        event: Option<&'static str>,
    ) -> bool {
        if self.is_master_itself(addr) {
            return false;
        }
        let master = self.master_to_follow(core);
        let Some(replica) = self.replicas.get_mut(addr) else {
            return false;
        };
        let Some(link) = core
            .link(replica.server.node.link)
            .filter(|it| it.takes_orders())
        else {
            return false;
        };
        replica.ordered_until = Some(core.now + ORDER_PAUSE);
        replica.redirect = Some(Redirect {
            master,
            epoch,
            event,
            decided_at: core.now,
            connection: link.opened,
        });
        if self.send_redirect(core, addr) {
            core.touch(Key::Master(self.id));
        }
        true
    }

    /// Sends the order that waits for a replica, if it is cleared. Returns true if it still waits.
    pub(crate) fn send_redirect(&mut self, core: &mut Core, addr: &Addr) -> bool {
        let Some(replica) = self.replicas.get_mut(addr) else {
            return false;
        };
        let Some(order) = replica.redirect.take() else {
            return false;
        };
        let (link, age) = (replica.server.node.link, core.age(order.decided_at));
        let is_connected = core
            .link(link)
            .is_some_and(|it| it.opened == order.connection);
        if !is_connected || order.epoch < self.config.epoch() || age >= MARKED_MAX {
            replica.cancel_order();
            core.touch(Key::Master(self.id));
            return false;
        }
        let has_expected_errors = replica.info().is_some_and(|it| it.has_expected_errors);
        let who = Who::Replica(addr.clone());
        if !self.clear_order(core, &who, order.epoch) || age >= ORDER_PAUSE {
            if let Some(replica) = self.replicas.get_mut(addr) {
                replica.redirect = Some(order);
                if age >= ORDER_PAUSE {
                    replica.cancel_order();
                }
            }
            return true;
        }
        // The counters of a member may already show a skipped write.
        let members = self.in_sync.set().map(|it| &it.members);
        if has_expected_errors && members.is_some_and(|all| all.iter().all(|it| it.addr != *addr)) {
            core.send(link, Purpose::ResetStats, Command::ResetStats);
        }
        let command = Command::Reconfigure {
            follow: Some(order.master),
        };
        let sent = self.send_order(core, &who, order.epoch, Purpose::Reconfigure, command);
        if let Some(event) = sent.and(order.event) {
            self.emit_for(core, event, &who);
        }
        self.ask_info_now(core, &who);
        false
    }

    /// Handles the reply to a role change. A rejected transaction is retried as single commands.
    pub(crate) fn reconfigured(
        &mut self,
        core: &mut Core,
        who: &Who,
        (purpose, command): (Purpose, CommandId),
        result: Result<(), String>,
    ) {
        let refused = purpose == Purpose::Reconfigure && result.is_err();
        if !(refused && self.reconfigure_singly(core, who, command)) {
            self.order_answered(core, command, result);
        }
        core.touch(Key::Master(self.id));
    }

    /// Resends a role change without a transaction. Returns false if it cannot be sent.
    fn reconfigure_singly(&mut self, core: &mut Core, who: &Who, refused: CommandId) -> bool {
        let last = self.server_of(who).and_then(|server| server.last_order);
        // A later order replaces the refused one.
        let Some((_, epoch)) = last.filter(|(command, _)| *command == refused) else {
            return false;
        };
        let chosen = self.course.chosen();
        let follow = match who {
            Who::Replica(addr) if chosen != Some(addr) => Some(self.master_to_follow(core)),
            Who::Replica(_) | Who::Master | Who::Peer(_) => None,
        };
        let command = Command::ReconfigureSingly { follow };
        let Some(sent) = self.send_order(core, who, epoch, Purpose::ReconfigureSingly, command)
        else {
            return false;
        };
        self.course.update_order(refused, Order::Sent(sent));
        self.ask_info_now(core, who);
        true
    }
}
