//! `CLUSTER`, for clients that work only with Redis Cluster.
//!
//! The proxy describes itself as a cluster of one node that has all 16,384 slots, so a client sends
//! it every request and is never redirected. These slots are unrelated to those of the product.

use std::net::SocketAddr;

use bytes::Bytes;
use codis_core::addr::Addr;
use codis_core::command::{Args, Cluster, Command};
use codis_core::resp::Value;
use sha2::{Digest, Sha256};

use super::call::{Action, Call};
use crate::data::reply;

/// The number of slots of Redis Cluster.
const SLOTS: u16 = 16_384;

/// Libraries that detect the mode of a server compare the whole text, so the advice is in the log.
const DISABLED: &str = "ERR This instance has cluster support disabled";
const NO_ADDRESS: &str = "ERR a cluster node needs a TCP address: connect to the proxy over TCP, \
                          or as to a single server";

const INFO: &str = "cluster_state:ok\r\ncluster_slots_assigned:16384\r\ncluster_slots_ok:16384\r\n\
                    cluster_slots_pfail:0\r\ncluster_slots_fail:0\r\ncluster_known_nodes:1\r\n\
                    cluster_size:1\r\ncluster_current_epoch:1\r\ncluster_my_epoch:1\r\n";

/// The proxy as the only node.
struct Node {
    id: String,
    ip: String,
    port: u16,
}

impl Call<'_> {
    pub(super) fn cluster(&self, kind: Cluster, command: Command) -> Action {
        if !self.settings().proxy_cluster_commands {
            if self.env.shared().cluster_clients.is_due() {
                tracing::info!(
                    client = self.env.connection().addr,
                    "refused a command of Redis Cluster: if this client fails, connect it as to a \
                     single server, or set proxy_cluster_commands = true"
                );
            }
            return Action::refuse(reply::error(DISABLED));
        }
        Action::answer(match (self.check_arity(command), kind) {
            (Err(error), _) => error,
            (Ok(()), Cluster::Query) => self.cluster_query(),
            // A master that imports no slot ignores the modes of a connection.
            (Ok(()), Cluster::Mode) => reply::OK,
        })
    }

    fn cluster_query(&self) -> Bytes {
        let part = self.arg_text(1).to_ascii_lowercase();
        let describe: fn(&Node) -> Value = match (part.as_str(), self.count()) {
            ("info", 2) => return self.verbatim(INFO),
            ("keyslot", 3) => return reply::integer(key_slot(self.get(2)).into()),
            ("myid", 2) => |node| Value::bulk(node.id.clone()),
            ("nodes", 2) => Node::line,
            ("shards", 2) => Node::shards,
            ("slots", 2) => Node::slots,
            ("info" | "keyslot" | "myid" | "nodes" | "shards" | "slots", _) => {
                return reply::wrong_arguments(&format!("cluster|{part}"));
            }
            _ => return reply::not_allowed("CLUSTER"),
        };
        let announced = &self.env.shared().settings.proxy_cluster_announce;
        match Node::new(announced, self.env.connection().laddr.parse().ok()) {
            Some(node) => self.encode(&describe(&node)),
            None => reply::error(NO_ADDRESS),
        }
    }
}

impl Node {
    /// Takes from the address that the client has `dialled` whatever is not `announced`.
    fn new(announced: &str, dialled: Option<SocketAddr>) -> Option<Self> {
        let addr = match announced.parse() {
            Ok(addr) => addr,
            Err(_) if announced.is_empty() => {
                Addr::new(dialled?.ip().to_canonical().to_string(), dialled?.port())
            }
            Err(_) => Addr::new(announced, dialled?.port()),
        };
        let (ip, port) = (addr.host().to_owned(), addr.port());
        // The id depends only on the address. So it survives a restart, and all proxies behind a
        // load balancer are one node.
        let digest = Sha256::digest(format!("{ip}:{port}"));
        let id = hex::encode(&digest[..20]);
        Some(Self { id, ip, port })
    }

    fn line(&self) -> Value {
        let (Self { id, ip, port }, last) = (self, SLOTS - 1);
        Value::verbatim(format!(
            "{id} {ip}:{port}@{port} myself,master - 0 0 1 connected 0-{last}\n"
        ))
    }

    fn slots(&self) -> Value {
        let node = Value::array([
            Value::bulk(self.ip.clone()),
            Value::Integer(self.port.into()),
            Value::bulk(self.id.clone()),
            Value::Map(Vec::new()),
        ]);
        Value::array([Value::array(all_slots().into_iter().chain([node]))])
    }

    fn shards(&self) -> Value {
        let node = map([
            ("id", Value::bulk(self.id.clone())),
            ("port", Value::Integer(self.port.into())),
            ("ip", Value::bulk(self.ip.clone())),
            ("endpoint", Value::bulk(self.ip.clone())),
            ("role", Value::bulk("master")),
            ("replication-offset", Value::Integer(0)),
            ("health", Value::bulk("online")),
        ]);
        Value::array([map([
            ("slots", Value::array(all_slots())),
            ("nodes", Value::array([node])),
        ])])
    }
}

fn all_slots() -> [Value; 2] {
    [0, SLOTS - 1].map(|slot| Value::Integer(slot.into()))
}

fn map<const N: usize>(pairs: [(&'static str, Value); N]) -> Value {
    Value::Map(pairs.map(|(name, value)| (Value::bulk(name), value)).into())
}

/// Returns the slot of a key in Redis Cluster: CRC-16/XMODEM of its tag, or else of all of it.
fn key_slot(key: &[u8]) -> u16 {
    let tag = key.iter().position(|byte| *byte == b'{').and_then(|open| {
        let rest = &key[open + 1..];
        let len = rest.iter().position(|byte| *byte == b'}')?;
        (len > 0).then(|| &rest[..len])
    });
    let shift = |crc: u16, _| (crc << 1) ^ if crc & 0x8000 == 0 { 0 } else { 0x1021 };
    let add = |crc: u16, byte: &u8| (0..8).fold(crc ^ (u16::from(*byte) << 8), shift);
    tag.unwrap_or(key).iter().fold(0, add) % SLOTS
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_ipv4_client_of_an_ipv6_socket_sees_an_ipv4_address() {
        let node = |address: &str| Node::new("", address.parse().ok()).unwrap();
        let mapped = node("[::ffff:10.0.0.1]:19000");
        assert_eq!((mapped.ip.as_str(), mapped.id.len()), ("10.0.0.1", 40));
        assert_eq!(mapped.id, node("10.0.0.1:19000").id);
        assert_ne!(mapped.id, node("10.0.0.1:19001").id);
    }

    #[test]
    fn an_announced_host_keeps_the_dialled_port_unless_it_has_one() {
        for (announced, dialled, ip, port) in [
            ("proxy", "10.0.0.1:19443", "proxy", 19443),
            ("[::1]", "10.0.0.1:19000", "::1", 19000),
            ("lb:6379", "10.0.0.1:19000", "lb", 6379),
            ("lb:6379", "/run/proxy.sock", "lb", 6379),
        ] {
            let node = Node::new(announced, dialled.parse().ok()).unwrap();
            assert_eq!((node.ip.as_str(), node.port), (ip, port));
        }
    }
}
