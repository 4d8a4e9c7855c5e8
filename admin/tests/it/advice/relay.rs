//! A relay that rejects some requests. The dashboard repairs most differences within a second; the
//! relay keeps one in place while the dashboard's polls are still answered.

use codis_bed::product::{Bed, Process};
pub(super) use codis_bed::relay::Relay;

/// A proxy that the dashboard reaches through a relay.
pub(super) struct RelayedProxy {
    pub process: Process,
    pub relay: Relay,
    /// Its admin port without the relay.
    pub admin: String,
    pub data: String,
}

impl RelayedProxy {
    pub(super) async fn start(bed: &Bed) -> Self {
        let (proxy, relay) = bed.relayed_proxy().await;
        Self {
            process: proxy.process,
            relay,
            admin: proxy.admin,
            data: proxy.data,
        }
    }
}
