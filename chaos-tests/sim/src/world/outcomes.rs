//! What members show a proxy about its writes in flight, and the rule that none runs twice.

use codis_core::in_sync::marks::Sample;

use super::World;
use crate::check::Rule;
use crate::node::Life;
use crate::proxy::Op;
use crate::wire::Server;

impl World {
    /// Checks a write that a server has just run.
    pub(super) fn check_once(&mut self, node: usize, op: Op) {
        if self.nodes[node].node.keys.attribute((op.id, op.sent)) {
            self.fail(
                Rule::AtMostOnce,
                format!("n{} has run {op:?} twice", node + 1),
            );
        }
    }

    /// Passes a sample of a server to a proxy that reaches it, with the marks around a write.
    pub(super) fn sample(&mut self, proxy: usize, op: Op, member: Server) {
        let node = self.index(member);
        let server = &self.nodes[node].node;
        let is_reached = self
            .net
            .connects(self.plan.proxy_host(proxy), self.plan.node_host(node));
        let mut sample = Sample::default();
        (sample.is_master, sample.offset) = (server.is_master(), server.offset);
        sample.history.clone_from(&server.data.history);
        sample.previous = Some((
            server.data.history_before.clone(),
            server.data.offset_before,
        ));
        sample.backlog_from = Some(server.keys.backlog_from());
        let stand = &mut self.proxies[proxy];
        if let Some(process) = stand
            .process
            .as_mut()
            .filter(|_| is_reached && server.life == Life::Running)
        {
            let has_marks = sample.is_master && server.keys.has_streamed((op.id, op.sent));
            process.sampled(
                stand.clock.local(self.now),
                op,
                (&server.run_id, sample),
                has_marks,
            );
        }
    }
}
