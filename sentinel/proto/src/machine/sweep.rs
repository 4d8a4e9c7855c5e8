//! The order in which the subjects update one master and its instances.

use codis_core::time::Time;

use crate::core::Core;
use crate::master::Master;
use crate::master::instance::Node;
use crate::schedule::{Who, sooner};

impl Master {
    /// Updates one instance: its connection, S_DOWN, hello and INFO. Returns the next deadline.
    pub(crate) fn sweep_node(&mut self, core: &mut Core, who: &Who) -> Option<Time> {
        let node = self.node(who)?;
        let (link, connection) = (core.link(node.link)?, node.connection);
        if link.opened != connection {
            let opened = link.opened;
            self.node_mut(who)?.connection = opened;
            self.node_mut(who)?.publish_at = None;
            if let Some(server) = self.server_mut(who) {
                server.info_sent = None;
                server.info_command = None;
                server.orders.reset_probe();
            }
        }
        self.watch_host(core, who);
        let mut next = None;
        if *who == Who::Master {
            self.note_presence(core);
            next = self.check_writes(core);
        }
        next = sooner(next, self.update_s_down(core, who));
        if core.link_is_up(self.node(who)?.link) {
            next = sooner(next, self.publish_if_due(core, who));
            next = sooner(next, self.info_if_due(core, who));
            next = sooner(next, self.probe_orders_if_due(core, who));
            self.probe_fence(core, who);
            self.probe_fsync(core, who);
        }
        next
    }

    fn probe_orders_if_due(&mut self, core: &mut Core, who: &Who) -> Option<Time> {
        let is_master_down = self.server.node.s_down.is_some();
        let server = self.server_mut(who)?;
        let (_, info) = server.info.as_ref()?;
        server
            .orders
            .probe_if_due(core, server.node.link, info, is_master_down)
    }

    fn publish_if_due(&mut self, core: &mut Core, who: &Who) -> Option<Time> {
        if *who == Who::Master && (self.may_hold_writes_back(core) || self.course.is_leading()) {
            // The hello would wait for the end of the pause and delay PING and INFO. It would also
            // extend the replication stream that the chosen replica is about to complete.
            return Some(core.now + core.timing.publish_retry());
        }
        let due = |node: &Node| node.publish_at;
        if due(self.node(who)?).is_none_or(|at| at <= core.now) {
            self.publish_to(core, who);
        }
        // A link with too many commands in flight is tried again later.
        Some(due(self.node(who)?).unwrap_or(core.now + core.timing.publish_retry()))
    }

    /// Updates the master as a whole: O_DOWN, the failover and questions to peers. Returns the next
    /// deadline.
    pub(crate) fn sweep(&mut self, core: &mut Core) -> Option<Time> {
        self.fall_back_on_record(core);
        self.check_restart(core);
        let mut next = sooner(self.watch_joiners(core), self.rejoin_if_due(core));
        next = sooner(next, self.ask_verdicts(core));
        next = sooner(next, self.update_waiver(core));
        next = sooner(next, self.update_o_down(core));
        next = sooner(next, self.answer_candidates(core));
        next = sooner(next, self.advance(core));
        self.resume_writes(core);
        next = sooner(next, self.ask_peers(core));
        next = sooner(next, self.sweep_fence(core));
        next = sooner(next, self.forget_gone(core));
        next = sooner(next, self.check_obstacles(core));
        self.publish_topology(core);
        next
    }
}
