//! What a bed needs for the standard product of [`codis_cluster::standard`].

use codis_core::addr::Addr;
use codis_core::api::ProxyStats;
use codis_core::defaults::WRITE_ACK;

use super::{Bed, Dashboard, Product, Redis, Spec, call, free_port, neighbour, replicate, until};
use crate::process::local;

/// A member that waits for the processor stays in its set for 10 s instead of 0.5 s.
pub(super) const TIMERS: &str = "late-member=20";

impl Bed {
    /// A server of the standard product. `codis-server-start` starts it, so it has an id.
    pub fn identified_spec(&self, port: u16, sentinels: &[Redis]) -> Spec {
        self.identified_spec_at(&local(port), sentinels)
    }

    /// The same at any loopback address.
    pub fn identified_spec_at(&self, addr: &Addr, sentinels: &[Redis]) -> Spec {
        let sentinels = Vec::from_iter(sentinels.iter().map(|it| it.addr.as_str())).join(",");
        let dir = self.path(&format!("redis-{}", addr.port()));
        let spec = Spec::server_start(neighbour("codis-server-start"), &dir, addr)
            .state_dir(&dir.join("state"))
            .env("CODIS_SENTINELS", &sentinels)
            .in_memory()
            .sync_at_once()
            .set("repl-ping-replica-period", 1)
            .set("enable-debug-command", "yes");
        let spec = self.server_program.iter().fold(spec, |spec, it| {
            spec.env("CODIS_SERVER_PROGRAM", it.to_string_lossy())
        });
        let pairs = self.server_settings.iter();
        pairs.fold(spec, |spec, (name, value)| spec.set(name, value))
    }

    /// A master with replicas that are in sync.
    pub(super) async fn identified(&self, replicas: usize, sentinels: &[Redis]) -> Vec<Redis> {
        let mut servers = Vec::new();
        for _ in 0..=replicas {
            servers.push(Redis::up(&self.identified_spec(free_port(), sentinels)).await);
        }
        for server in &servers {
            let is_open = async || server.call(&["PING"]).await.is_ok();
            until("the server is open", is_open).await;
        }
        replicate(&servers).await;
        servers
    }
}

impl Product {
    /// Waits until each server is bound to its group, each replica is in the in-sync set, and each
    /// proxy has its leases.
    pub(super) async fn until_standard(&self, has_ids: bool) {
        for server in self.groups.iter().flatten().filter(|_| has_ids) {
            until("the server is bound to its group", async || {
                let user = server.call(&["CONFIG", "GET", "masteruser"]).await;
                let user = user.ok().and_then(|it| redis::from_redis_value(it).ok());
                user.is_some_and(|(_, user): (String, String)| user.starts_with("codis-group:"))
            })
            .await;
        }
        until("each replica is a member", async || {
            let section = self.board.stats().await.write_ack;
            let is_full = |(id, servers): (u32, &Vec<Redis>)| {
                let set = section.sets.get(&id.to_string());
                set.is_some_and(|set| set.members.len() + 1 == servers.len())
            };
            let has_sets = section.mode != WRITE_ACK || (1..).zip(&self.groups).all(is_full);
            section.pending.is_empty() && section.waits_for.is_empty() && has_sets
        })
        .await;
        for proxy in &self.proxies {
            until_leased(&proxy.admin).await;
        }
    }
}

/// Waits until the proxy with this admin address holds all its leases.
pub async fn until_leased(admin: &str) {
    until("the proxy holds its leases", async || {
        let answer = call(admin, "GET", "/proxy/stats", "").await.unwrap();
        let stats: ProxyStats = serde_json::from_str(&answer.body).unwrap();
        let leases = stats.sentinels.leases;
        !leases.is_empty() && leases.values().all(|it| it == "held")
    })
    .await;
}

/// Waits until the records say that the slot fence covers all proxies.
pub async fn until_covered(board: &Dashboard) {
    until("the fence covers the proxies", async || {
        let changes = board.audit("change").await;
        let proxies = board.stats().await.proxy.models;
        let mut changes = changes.iter().map(ToString::to_string);
        changes.any(|it| {
            it.contains("ha fence") && proxies.iter().all(|proxy| it.contains(&proxy.token))
        })
    })
    .await;
}
