//! The Redis servers: the commands of sentinels, and pub/sub.

use std::sync::Arc;
use std::time::Duration;

use codis_core::addr::Addr;
use codis_sentinel_proto::hello::Hello;
use codis_sentinel_proto::ids::CommandId;
use codis_sentinel_proto::info::Data;
use codis_sentinel_proto::{Channel, Command, OrderProbe, Reply};

use super::{Message, Sabotage, World, log};
use crate::net::{ConnId, Dir, Host, Packet};
use crate::node::Life;
use crate::proxy::Push;

impl World {
    /// A command reaches the host of a connection's server.
    pub(super) fn serve(&mut self, host: Host, id: ConnId, packet: Packet) {
        match (self.node_of(host), self.pass_relay(id, packet)) {
            (Some(node), Some(packet)) => self.deliver_packet(node, id, packet),
            (None, Some(Packet::Command(command, it))) => {
                self.tell(host, Message::Command(id, command, it))
            }
            (None, Some(Packet::Request(command, it))) => {
                self.tell(host, Message::Request(id, command, it))
            }
            _ => {}
        }
    }

    /// A command reaches a server, unless that has closed the connection.
    pub(super) fn deliver_packet(&mut self, node: usize, id: ConnId, packet: Packet) {
        if !self.conns.get(&id).is_some_and(|conn| conn.accepted) {
            return;
        }
        match (self.nodes[node].node.life, packet) {
            (Life::Running, Packet::Command(command, it)) => {
                if let Some(led) = self.relays.led.remove(&(id, command)) {
                    self.check_order(node, led);
                }
                self.execute(node, id, command, it);
            }
            (Life::Running, Packet::Request(command, it)) => {
                let response = self.server_response(node, id, &it);
                self.transmit(id, Dir::Down, Packet::Response(command, response));
            }
            (Life::Frozen, packet) => self.nodes[node].inbox.push_back((id, packet)),
            _ => {}
        }
    }

    /// A server executes a command.
    fn execute(&mut self, node: usize, id: ConnId, command: CommandId, body: Command) {
        let now = self.now;
        let dialled = self.conns.get(&id).and_then(|it| self.node_of(it.dialled));
        let dialled = dialled.unwrap_or(node);
        if !matches!(body, Command::Ping | Command::Info) {
            self.check_recipient(dialled, node, "a sentinel's command");
        }
        let reply = match body {
            Command::Ping => Reply::Ping(self.nodes[node].node.ping(now)),
            Command::Info => {
                let replicas = self.attached_to(node);
                let mut info = self.nodes[node].node.info(now, replicas);
                if self.plan.is_product() {
                    let listed = info.replicas.iter().filter_map(|addr| self.node_at(addr));
                    let online = listed
                        .map(|node| &self.nodes[node].node)
                        .filter(|it| it.link_up());
                    info.confirmed = online.map(|it| (it.addr.clone(), it.confirmed)).collect();
                    let uptime = now.since(self.nodes[node].node.started);
                    info.uptime = Some(Duration::from_secs(uptime.as_secs()));
                }
                if self.sabotage == Sabotage::HideData {
                    info.data = Data::default();
                }
                if self.sabotage == Sabotage::HideOffsets {
                    info.offset = 0;
                    info.data = Data::default();
                }
                info.id = self.shown_id(node, dialled);
                self.show_files(node, &mut info);
                self.falsify_member(node, &mut info);
                Reply::Info(Some(Arc::new(info)))
            }
            Command::Publish(hello) => {
                self.publish(node, &hello);
                Reply::Published(true)
            }
            Command::IsMasterDown { .. } => Reply::MasterDown(None),
            Command::ReconfigureSingly { follow } => self.reconfigure(node, id, follow.as_ref()),
            Command::OrderProbe { .. } => Reply::OrderProbed(OrderProbe::Taken),
            Command::ScriptKill => Reply::ScriptKilled,
            Command::WriteProbe => Reply::WriteProbed(self.nodes[node].node.probe(now)),
            // Servers without these commands, as before 6.2.
            Command::HandOver { .. }
            | Command::AbortHandOver
            | Command::PauseWrites { .. }
            | Command::ResetStats
            | Command::ResumeWrites => Reply::Reconfigured(Err("ERR unknown command".into())),
            Command::Reconfigure { follow } => {
                let reply = self.reconfigure(node, id, follow.as_ref());
                let marker = self.links.markers.remove(&(id, command));
                if let (Reply::Reconfigured(Ok(())), Some(replaced)) = (&reply, marker) {
                    self.broadcast(node, Push::Promoted(replaced));
                }
                reply
            }
        };
        self.transmit(id, Dir::Down, Packet::Reply(command, reply));
    }

    fn reconfigure(&mut self, node: usize, issuer: ConnId, follow: Option<&Addr>) -> Reply {
        let server = &mut self.nodes[node].node;
        let was_master = server.is_master();
        let was_parked = server.is_parked_master();
        let result = server.reconfigure(self.now, follow, &mut self.node_rng);
        log!(
            self,
            "n{} is ordered to follow {follow:?}: {result:?}",
            node + 1
        );
        if result.is_ok() {
            self.nodes[node].boot.save_role();
            if was_parked {
                self.check_start(node, false);
            }
            self.check_writes(self.nodes[node].node.group);
            if !was_master && follow.is_none() {
                self.nodes[node].promoted_at = self.now;
                self.check_acks(node);
            }
            self.kill_others(node, issuer);
        }
        Reply::Reconfigured(result)
    }

    /// Delivers a message to the subscribers of a server, and of its replicas.
    fn publish(&mut self, node: usize, hello: &Hello) {
        let mut hosts = vec![node + self.sentinels.len()];
        let stream = self.nodes[node].node.stream;
        for (index, member) in self.nodes.iter().enumerate() {
            if member.node.attached() == Some(stream) && member.node.life == Life::Running {
                hosts.push(index + self.sentinels.len());
            }
        }
        self.deliver_to_subscribers(&hosts, &Packet::PubSub(Some(hello.clone())));
    }

    pub(super) fn deliver_to_subscribers(&mut self, hosts: &[Host], message: &Packet) {
        let subscribers: Vec<ConnId> = self
            .conns
            .iter()
            .filter(|(_, conn)| {
                conn.channel == Channel::PubSub && conn.accepted && hosts.contains(&conn.server)
            })
            .map(|(id, _)| *id)
            .collect();
        for id in subscribers {
            self.transmit(id, Dir::Down, message.clone());
        }
    }

    pub(super) fn attached_to(&self, node: usize) -> Vec<Addr> {
        let stream = self.nodes[node].node.stream;
        let attached =
            |node: &crate::node::Node| node.attached() == Some(stream) && node.life != Life::Dead;
        self.nodes
            .iter()
            .filter(|m| attached(&m.node))
            .map(|m| m.node.addr.clone())
            .collect()
    }
}
