//! The commands of the order fence, and a relay that holds an order back.

use std::collections::BTreeSet;

use codis_sentinel_proto::fence::{Request, Response};

use super::*;

/// The servers' side of the connections. Their generations are the client ids.
#[derive(Default)]
pub(crate) struct Clients {
    /// Servers and sentinels that give this response to every request.
    pub refusing: BTreeMap<Addr, Response>,
    /// Servers that give this response to every `CONFIG`.
    pub refusing_config: BTreeMap<Addr, Response>,
    /// Servers with `appendfsync everysec`.
    pub relaxed: BTreeSet<Addr>,
    /// The next order to this server is held, with all that follows on its connection.
    pub hold_next: Option<Addr>,
    /// The connection of that order, its server, and the order.
    pub held: Option<(u64, Addr, Command)>,
    marked: BTreeMap<u64, Addr>,
}

impl Clients {
    fn is_held(&self, client: u64) -> bool {
        self.held.as_ref().is_some_and(|held| held.0 == client)
    }

    /// Returns true if the relay keeps a command from its server.
    pub(super) fn holds(&mut self, client: u64, to: &Addr, command: &Command) -> bool {
        let is_order = matches!(command, Command::Reconfigure { .. });
        if let Some(to) = self.hold_next.take_if(|at| is_order && at == to) {
            self.held = Some((client, to, command.clone()));
        }
        self.is_held(client)
    }
}

impl World {
    /// Delivers the held order. Returns false if the server has closed its connection.
    pub(crate) fn release_order(&mut self) -> bool {
        let held = self.clients.held.take();
        held.map(|(_, to, order)| self.servers.get_mut(&to).unwrap().execute(&order))
            .is_some()
    }

    /// Returns the marked connections of a server.
    pub(crate) fn marked_at(&self, addr: &Addr) -> Vec<u64> {
        let is_open = |id| self.clients.is_held(id) || self.sockets.values().any(|it| it.0 == id);
        let marked = self.clients.marked.iter();
        marked
            .filter_map(|(id, at)| (at == addr && is_open(*id)).then_some(*id))
            .collect()
    }

    pub(super) fn serve(&mut self, socket: Socket, client: u64, id: CommandId, request: Request) {
        let Some((_, to)) = self
            .sockets
            .get(&socket)
            .filter(|it| it.0 == client)
            .cloned()
        else {
            return;
        };
        let is_silent = match self.servers.get(&to) {
            Some(server) => server.frozen || !server.alive,
            None => {
                let peer = &self.sentinels[self.sentinel_at(&to)];
                peer.stalled || !peer.running
            }
        };
        if is_silent || !self.reachable(socket.0, &to) || self.clients.is_held(client) {
            return;
        }
        let refusal = self.clients.refusing.get(&to).cloned();
        let response = refusal.unwrap_or_else(|| self.respond(client, to, request));
        self.arrive(LATENCY, Arrival::Response(socket, client, id, response));
    }

    fn respond(&mut self, client: u64, to: Addr, request: Request) -> Response {
        match request {
            Request::Mark => drop(self.clients.marked.insert(client, to)),
            Request::Unmark | Request::ProbeServer => drop(self.clients.marked.remove(&client)),
            Request::List => return Response::Marked(self.marked_at(&to)),
            Request::Kill(other) if other != client => {
                self.clients.held.take_if(|held| held.0 == other);
                if let Some((socket, _)) = self.sockets.iter().find(|(_, it)| it.0 == other) {
                    self.close(*socket, DisconnectReason::Closed);
                }
            }
            Request::Promise(name) => {
                let n = self.sentinel_at(&to);
                let promise = self.sentinels[n].machine.promise(self.now, &name);
                self.drain(n);
                return promise.map_or(Response::Failed, Response::Promised);
            }
            Request::Resign(name, epoch) => {
                let n = self.sentinel_at(&to);
                self.sentinels[n]
                    .machine
                    .note_resignation(self.now, &name, epoch);
                self.drain(n);
            }
            Request::Verdict(name) => {
                let machine = &self.sentinels[self.sentinel_at(&to)].machine;
                return (machine.restart_verdict(&name)).map_or(Response::Failed, Response::Judged);
            }
            Request::ReadFsync | Request::RestoreFsync { .. } | Request::ProbeFsync
                if self.clients.refusing_config.contains_key(&to) =>
            {
                return self.clients.refusing_config[&to].clone();
            }
            Request::ReadFsync if self.clients.relaxed.contains(&to) => return Response::Relaxed,
            Request::RestoreFsync { .. } => drop(self.clients.relaxed.remove(&to)),
            _ => {}
        }
        Response::Done
    }

    pub(super) fn deliver(&mut self, socket: Socket, client: u64, id: CommandId, it: Response) {
        let (n, link, _) = socket;
        if self.sentinels[n].stalled {
            return self.arrive(ms(1), Arrival::Response(socket, client, id, it));
        }
        if self.sentinels[n].running && self.sockets.get(&socket).is_some_and(|it| it.0 == client) {
            self.sentinels[n]
                .machine
                .handle_response(self.now, link, id, it);
            self.drain(n);
        }
    }
}
