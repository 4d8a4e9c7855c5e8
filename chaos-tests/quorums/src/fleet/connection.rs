//! One connection of a sentinel to a simulated server.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

use codis_core::addr::Addr;
use codis_core::resp::Value;
use codis_peers::fake::Connection;

use super::Server;

/// The state of one connection.
#[derive(Clone)]
pub(super) struct Script {
    servers: Arc<[Server]>,
    index: usize,
    /// The commands of an open transaction.
    queued: Option<Vec<Vec<String>>>,
}

impl Script {
    pub(super) const fn new(servers: Arc<[Server]>, index: usize) -> Self {
        Self {
            servers,
            index,
            queued: None,
        }
    }

    pub(super) fn execute(&mut self, words: &[&str], connection: &mut Connection) {
        let reply = match (words, &mut self.queued) {
            (["EXEC"], queued) => {
                let queued = queued.take().unwrap_or_default();
                Value::array(queued.iter().map(|words| self.change(words)))
            }
            (_, Some(queued)) => {
                queued.push(words.iter().copied().map(str::to_owned).collect());
                Value::simple("QUEUED")
            }
            (["MULTI"], None) => {
                self.queued = Some(Vec::new());
                Value::ok()
            }
            (["PING", ..], None) => Value::simple("PONG"),
            (["INFO", ..], None) => Value::bulk(self.info()),
            (["PUBLISH", channel, payload], None) => return connection.publish(channel, payload),
            (["SUBSCRIBE", channels @ ..], None) => return connection.subscribe(channels),
            (_, None) => Value::ok(),
        };
        connection.reply(&reply);
    }

    fn me(&self) -> &Server {
        &self.servers[self.index]
    }

    /// Executes a command of a transaction. Only SLAVEOF has an effect.
    fn change(&self, words: &[String]) -> Value {
        if let [name, host, port] = words
            && name == "SLAVEOF"
        {
            let mut state = self.me().state();
            if host.eq_ignore_ascii_case("no") {
                state.master = None;
                state.promoted = Some(Instant::now());
            } else {
                state.master = Some(Addr::new(host, port.parse().unwrap_or(0)));
            }
        }
        Value::ok()
    }

    fn info(&self) -> String {
        let me = self.me();
        let mut text = format!("# Server\r\nrun_id:{}\r\n# Replication\r\n", me.run_id);
        let partner = &self.servers[me.partner];
        let is_partner_alive = partner.is_alive.load(Ordering::Relaxed);
        let master = me.state().master.clone();
        if let Some(master) = master {
            let up = partner.addr == master && is_partner_alive;
            let status = if up { "up" } else { "down" };
            text += &format!(
                "role:slave\r\nmaster_host:{}\r\nmaster_port:{}\r\nmaster_link_status:{status}\r\n\
                 slave_repl_offset:1000\r\nslave_priority:100\r\n",
                master.host(),
                master.port(),
            );
            if !up {
                text += "master_link_down_since_seconds:1\r\n";
            }
            return text;
        }
        text += "role:master\r\n";
        let follows = partner.state().master.as_ref() == Some(&me.addr);
        if follows && is_partner_alive {
            text += &format!(
                "connected_slaves:1\r\nslave0:ip={},port={},state=online,offset=1000,lag=0\r\n",
                partner.addr.host(),
                partner.addr.port(),
            );
        }
        text + "master_repl_offset:1000\r\n"
    }
}
