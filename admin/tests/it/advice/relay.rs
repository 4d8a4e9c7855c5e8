//! A relay that rejects some requests. The dashboard repairs most differences within a second; the
//! relay keeps one in place while the dashboard's polls are still answered.

use codis_bed::product::{Bed, Process, free_port};
pub use codis_bed::relay::Relay;

/// A proxy that the dashboard reaches through a relay.
pub struct RelayedProxy {
    pub process: Process,
    pub relay: Relay,
    /// Its admin port without the relay.
    pub admin: String,
    pub data: String,
}

impl RelayedProxy {
    pub async fn start(bed: &Bed) -> Self {
        let ports = (free_port(), free_port());
        let admin = format!("127.0.0.1:{}", ports.0);
        let relay = Relay::before(&admin).await;
        let flag = format!("--host-admin={}", relay.addr);
        Self {
            process: bed.proxy_at(ports.0, ports.1, &[&flag]).await,
            relay,
            admin,
            data: format!("127.0.0.1:{}", ports.1),
        }
    }
}
