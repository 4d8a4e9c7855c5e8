//! The order fence: a server changes its role only on a connection that every later leader closes
//! (`docs/design/0044-the-order-fence.md`).
//!
//! Every order passes [`Master::send_order`]. A leader names a server only if
//! [`Master::is_fenced`].

use codis_core::epoch::Epoch;
use codis_core::time::Time;

use crate::core::Core;
use crate::effect::Command;
use crate::ids::CommandId;
use crate::info::HandOver;
use crate::link::{Purpose, RETRY_PERIOD};
use crate::master::Master;
use crate::master::instance::Server;
use crate::rules::fence;
use crate::schedule::Who;

impl Master {
    pub(crate) const fn uses_fence(&self) -> bool {
        self.policy().uses_set()
    }

    /// Returns true if it tests the rights of the fence. A group with leases may get a set next.
    pub(crate) const fn tests_fence(&self) -> bool {
        self.uses_fence() || !self.settings.lease.is_zero()
    }

    /// Returns true if it knows all sentinels, and has tested each process that it reaches.
    pub(crate) fn has_tested_fence(&self, core: &Core) -> bool {
        let mut reached = self.nodes().filter(|node| core.link_is_up(node.link));
        self.tests_fence()
            && self.peers.voters() >= self.settings.product_sentinels as usize
            && reached.all(|node| node.supports_fence(core).is_some())
    }

    /// Returns the epoch under which this sentinel decides an order now.
    pub(crate) fn order_epoch(&self) -> Epoch {
        self.course.leading_epoch().unwrap_or(self.config.epoch())
    }

    /// Returns true if the present connection to a server may carry an order of `epoch`. Otherwise
    /// takes the next step towards that; its reply causes another sweep.
    pub(crate) fn clear_order(&mut self, core: &mut Core, who: &Who, epoch: Epoch) -> bool {
        if !self.uses_fence() {
            return true;
        }
        let own = fence::promise(self.voter(core));
        if !own.allows(epoch) {
            self.schedule_confirmation(core);
            return false;
        }
        let Some(link) = self
            .node(who)
            .and_then(|node| core.links.get_mut(&node.link))
        else {
            return false;
        };
        link.mark(core.now, &mut core.out);
        let marked = link.fence.marked_after();
        let answers = marked
            .into_iter()
            .flat_map(|after| self.peers.promises(after));
        if fence::may_order(marked.is_some(), epoch, answers.chain([own]), self.voters()).is_empty()
        {
            return true;
        }
        if let Some(after) = marked {
            self.peers.ask_promises(core, self.id, &self.name, after);
        }
        false
    }

    /// Sends a change of role that was decided under `epoch`. Returns `None` if it cannot or may
    /// not be sent now.
    pub(crate) fn send_order(
        &mut self,
        core: &mut Core,
        who: &Who,
        epoch: Epoch,
        purpose: Purpose,
        command: Command,
    ) -> Option<CommandId> {
        if !self.clear_order(core, who, epoch) {
            return None;
        }
        let server = self.server_mut(who)?;
        let sent = core.send(server.node.link, purpose, command)?;
        server.last_order = Some((sent, epoch));
        Some(sent)
    }

    /// Like [`Self::send_order`], for the order to become a master.
    pub(crate) fn send_promotion(&mut self, core: &mut Core, who: &Who) -> Option<CommandId> {
        let command = Command::Reconfigure { follow: None };
        self.send_order(core, who, self.order_epoch(), Purpose::Reconfigure, command)
    }

    /// Returns true if no order from before this leader's election can follow a server's last
    /// report. A hand-over in progress is such an order.
    pub(crate) fn is_fenced(&self, core: &Core, server: &Server) -> bool {
        let both = core.link(server.node.link).zip(self.course.leading_epoch());
        let closed = both.and_then(|(link, epoch)| link.fence.closed_after(epoch));
        let report = closed.and_then(|after| server.info_after(after));
        let is_final = report.is_some_and(|info| info.hand_over != HandOver::UnderWay);
        !self.uses_fence() || fence::may_name(closed.is_some(), is_final).is_empty()
    }

    /// Takes the steps of the fence that are due at each server. Returns when to repeat them.
    pub(crate) fn sweep_fence(&mut self, core: &mut Core) -> Option<Time> {
        if !self.uses_fence() {
            return None;
        }
        let is_complete = self
            .nodes()
            .all(|node| node.supports_fence(core) == Some(true));
        self.in_sync.set_fenced(is_complete);
        let replicas = self.replicas.addrs().into_iter().map(Who::Replica);
        let mut is_active = false;
        for who in replicas.chain([Who::Master]) {
            if self.fence_server(core, &who) {
                is_active = true;
            } else {
                self.unmark(core, &who);
            }
        }
        is_active.then(|| core.now + RETRY_PERIOD)
    }

    /// Returns true while an order to this server may follow.
    fn fence_server(&mut self, core: &mut Core, who: &Who) -> bool {
        let leading = self.course.leading_epoch();
        if let Some(epoch) = leading {
            self.close_orders(core, who, epoch);
        }
        // A candidate prepares its orders while it waits for the votes.
        let promotes = self.failover().is_some_and(|failover| !failover.confirms);
        let promoting = leading
            .or(self.course.election_epoch())
            .filter(|_| promotes);
        if let Some(epoch) = promoting {
            self.clear_order(core, who, epoch);
        }
        let is_waiting = matches!(who, Who::Replica(addr) if self.send_redirect(core, addr));
        is_waiting || leading.is_some() || promoting.is_some()
    }

    /// Closes the other marked connections of a server, and requests a report behind that.
    fn close_orders(&mut self, core: &mut Core, who: &Who, epoch: Epoch) {
        let Some(server) = self.server_of(who) else {
            return;
        };
        let link = core.links.get_mut(&server.node.link);
        if link.is_some_and(|link| link.close_orders(core.now, &mut core.out, epoch)) {
            self.ask_info_now(core, who);
        } else if !self.is_fenced(core, server)
            && server
                .info_sent
                .is_none_or(|at| core.age(at) >= RETRY_PERIOD)
        {
            self.ask_info_unless_in_flight(core, who);
        }
    }

    /// Removes the mark once the last order is answered, since a refused one is sent again.
    fn unmark(&self, core: &mut Core, who: &Who) {
        if let Some(server) = self.server_of(who)
            && let Some(link) = core.links.get_mut(&server.node.link)
            && !link.waits_for(server.last_order.map(|(command, _)| command))
        {
            link.unmark(&mut core.out);
        }
    }

    /// Tests whether an instance supports the fence, if that is due.
    pub(crate) fn probe_fence(&self, core: &mut Core, who: &Who) {
        if self.tests_fence()
            && let Some(link) = self
                .node(who)
                .and_then(|node| core.links.get_mut(&node.link))
        {
            link.probe_fence(core.now, &mut core.out);
        }
    }
}
