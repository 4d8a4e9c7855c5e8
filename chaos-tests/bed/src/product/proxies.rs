//! The proxies of a bed.

use codis_peers::relay::Relay;

use super::{Bed, Dashboard, Process, call, free_port, port_of, until};
use crate::process::local;

/// A proxy process.
pub struct Proxy {
    pub process: Process,
    /// The address of its admin API.
    pub admin: String,
    /// The address for clients.
    pub data: String,
}

impl Proxy {
    /// Waits until `/ready` succeeds: it is online, and has its slots and leases.
    pub async fn ready(&self) {
        until("the proxy is ready", async || {
            let answer = call(&self.admin, "GET", "/ready", "").await;
            answer.is_ok_and(|it| it.status == 200)
        })
        .await;
    }

    /// Returns the ports of the admin API and for clients.
    pub fn ports(&self) -> (u16, u16) {
        (port_of(&self.admin), port_of(&self.data))
    }
}

impl Proxy {
    /// Waits until a dashboard has armed its stall fence. Before that, it counts as serving even
    /// while it is stopped.
    pub async fn until_armed(&self) {
        let is_armed = async || self.process.log().contains("stall fence enabled");
        until("the stall fence is armed", is_armed).await;
        // It logs that line before it replies to the dashboard, on the thread that answers here.
        call(&self.admin, "GET", "/proxy/model", "").await.unwrap();
    }
}

impl Bed {
    /// A proxy that no dashboard knows yet.
    pub async fn proxy(&self) -> Proxy {
        self.proxy_at(free_port(), free_port(), &[]).await
    }

    /// A proxy that is registered at `board`.
    pub async fn online_proxy(&self, board: &Dashboard) -> Proxy {
        let proxy = self.proxy().await;
        board.put(&format!("proxy/create/X/{}", proxy.admin)).await;
        proxy
    }

    /// An unregistered proxy that announces the relay as its admin address.
    pub async fn relayed_proxy(&self) -> (Proxy, Relay) {
        let admin = free_port();
        let relay = Relay::before(local(admin).to_string()).await;
        let flag = format!("--host-admin={}", relay.addr);
        (self.proxy_at(admin, free_port(), &[&flag]).await, relay)
    }

    /// An unregistered proxy on these ports.
    pub async fn proxy_at(&self, admin: u16, data: u16, flags: &[&str]) -> Proxy {
        Proxy {
            process: self.proxy_spec(admin, data).args(flags).up().await,
            admin: local(admin).to_string(),
            data: local(data).to_string(),
        }
    }
}
