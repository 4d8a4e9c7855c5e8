//! The order fence (`docs/design/0044-the-order-fence.md`): how servers and sentinels answer its
//! commands, and the check that no order outlives a later election.

use std::collections::BTreeMap;

use codis_core::epoch::Epoch;
use codis_core::orders::Promise;
use codis_sentinel_proto::PingReply;
use codis_sentinel_proto::fence::{Request, Response};
use codis_sentinel_proto::ids::{CommandId, LinkId};

use super::{Sabotage, World, log};
use crate::check::Rule;
use crate::net::{ConnId, Dir, Packet};
use crate::wire::{Answer, ServerAnswer};

/// The marked connections of sentinels and dashboards, each with its server.
pub(super) type Marks = BTreeMap<ConnId, usize>;

impl World {
    /// Whether the orders of sentinels and dashboards pass the fence.
    pub(super) fn has_fence(&self) -> bool {
        self.sabotage != Sabotage::UnfencedOrders
    }

    pub(super) fn send_fence(&mut self, who: usize, link: LinkId, id: CommandId, it: Request) {
        let conn = self.command_conn(who, link);
        let Some(conn) = conn.filter(|_| self.sentinels[who].sent.insert(id)) else {
            let text = format!("s{} sends {it:?} twice, or on the closed {link:?}", who + 1);
            return self.fail(Rule::Contract, text);
        };
        self.transmit(conn, Dir::Up, Packet::Request(id, it));
    }

    pub(super) fn feed_response(&mut self, who: usize, conn: ConnId, id: CommandId, it: Response) {
        let Some((link, _)) = self.socket(who, conn) else {
            return;
        };
        log!(self, "s{} <- {link:?} {id:?} {it:?}", who + 1);
        let local = self.sentinels[who].clock.local(self.now);
        if let Some(machine) = self.machine_mut(who) {
            machine.handle_response(local, link, id, it);
        }
        self.after_step(who);
    }

    /// A sentinel answers the request of a peer.
    pub(super) fn serve_request(&mut self, who: usize, conn: ConnId, id: CommandId, it: &Request) {
        let response = self.sentinel_response(who, it);
        self.transmit(conn, Dir::Down, Packet::Response(id, response));
        self.after_step(who);
    }

    /// A sentinel answers a dashboard, if it monitors the group.
    pub(super) fn promise_to_board(&mut self, who: usize, name: &str) -> Option<Answer> {
        let machine = self.machine_mut(who)?;
        let (epoch, master) = machine.current(name)?;
        let (master, set) = (master.clone(), machine.in_sync_set(name).cloned());
        let promise = match self.sentinel_response(who, &Request::Promise(name.to_owned())) {
            Response::Promised(epoch) => Promise::Epoch(epoch),
            _ => Promise::Unknown,
        };
        self.after_step(who);
        Some(Answer::Promised {
            promise,
            epoch,
            master,
            set,
        })
    }

    /// Returns the fields of a server's `INFO` by which a dashboard judges an order.
    pub(super) fn report_for_order(&self, node: usize) -> ServerAnswer {
        let server = &self.nodes[node].node;
        let mut fields = vec![
            ("run_id", server.run_id.clone()),
            ("master_replid", server.data.history.clone()),
            ("master_replid2", server.data.history_before.clone()),
        ];
        match &server.follows {
            None => fields.push(("role", "master".to_owned())),
            Some(master) => fields.extend([
                ("master_host", master.host().to_owned()),
                ("master_port", master.port().to_string()),
            ]),
        }
        let fields = fields.into_iter().map(|(name, it)| (name.to_owned(), it));
        ServerAnswer::Described(fields.collect(), server.follows.clone())
    }

    fn sentinel_response(&mut self, who: usize, request: &Request) -> Response {
        let local = self.sentinels[who].clock.local(self.now);
        if !self.has_fence() && matches!(request, Request::Promise(_)) {
            return Response::Promised(Epoch::ZERO);
        }
        let is_granted = self.plan.supports_fence(who);
        let is_known = is_granted || matches!(request, Request::Verdict(_));
        let Some(machine) = self.machine_mut(who).filter(|_| is_known) else {
            return Response::Denied;
        };
        match request {
            Request::ProbePeer => Response::Done,
            Request::Promise(name) => machine
                .promise(local, name)
                .map_or(Response::Failed, Response::Promised),
            Request::Resign(name, epoch) => {
                machine.note_resignation(local, name, *epoch);
                Response::Done
            }
            Request::Verdict(name) => {
                (machine.restart_verdict(name)).map_or(Response::Failed, Response::Judged)
            }
            _ => unreachable!("{request:?} is not for a sentinel"),
        }
    }

    /// A server executes a command of the fence. It does so while it loads, too.
    pub(super) fn server_response(&mut self, node: usize, conn: ConnId, it: &Request) -> Response {
        if self.nodes[node].node.ping(self.now) == PingReply::Busy {
            return Response::Failed;
        }
        let lists = self.has_fence() && self.plan.supports_fence(self.plan.node_host(node));
        match it {
            Request::List | Request::ProbeServer if !lists => return Response::Unsupported,
            _ if !lists && (self.plan.lacks_client() || !self.has_fence()) => {
                return Response::Unsupported;
            }
            Request::Mark => drop(self.marks.insert(conn, node)),
            Request::Unmark | Request::ProbeServer => drop(self.marks.remove(&conn)),
            Request::List => {
                let marked = self.marks.iter().filter(|(_, server)| **server == node);
                return Response::Marked(marked.map(|(id, _)| id.0).collect());
            }
            Request::Kill(id) if *id == conn.0 || self.sabotage == Sabotage::NoKills => {}
            Request::Kill(id) => {
                log!(self, "n{} closes connection {id} for a leader", node + 1);
                self.kill_conn(ConnId(*id));
            }
            Request::ReadFsync | Request::RestoreFsync { .. } | Request::ProbeFsync => {
                return self.fsync_response(node, it);
            }
            _ => unreachable!("{it:?} is not for a server"),
        }
        Response::Done
    }

    /// A server closes a connection, and drops the input that waits on it.
    fn kill_conn(&mut self, id: ConnId) {
        self.marks.remove(&id);
        if let Some(conn) = self.conns.get_mut(&id).filter(|it| it.accepted) {
            conn.accepted = false;
            self.hang_up(id);
        }
    }

    /// A change of role closes the other connections of sentinels and dashboards.
    pub(super) fn kill_others(&mut self, node: usize, issuer: ConnId) {
        self.marks
            .retain(|id, server| *server != node || *id == issuer);
        for id in self.conns_of(self.plan.node_host(node)) {
            if id != issuer {
                self.kill_conn(id);
            }
        }
    }

    /// Checks an order that a server is about to execute. `led` is the last epoch that had a
    /// leader when the order left the sender's machine.
    pub(super) fn check_order(&mut self, node: usize, led: Epoch) {
        // A run without a safeguard continues, so that it shows the loss itself.
        if !self.plan.is_fenced() || self.sabotage != Sabotage::None {
            return;
        }
        let server = &self.nodes[node].node;
        let named = self.sets.last_naming(server.group, &server.run_id);
        if let Some(epoch) = named.filter(|it| *it > led) {
            let node = node + 1;
            let text = format!("n{node} is in the set of {epoch}, and obeys an order of {led}");
            self.fail(Rule::LateOrder, text);
        }
    }
}
