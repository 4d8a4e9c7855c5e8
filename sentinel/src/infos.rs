//! The last INFO of each server, for `SENTINEL INFO-CACHE`.

use std::collections::BTreeMap;
use std::sync::Arc;

use codis_core::addr::Addr;
use codis_core::time::Time;
use codis_sentinel_proto::info::Info;

/// The most servers in the cache. The one with the oldest INFO is evicted first.
const SERVERS_MAX: usize = 4096;

/// A cache of INFO replies by server address.
#[derive(Debug, Default)]
pub(crate) struct Infos {
    by_addr: BTreeMap<Addr, (Time, Arc<Info>)>,
}

impl Infos {
    /// Stores a server's INFO.
    pub(crate) fn keep(&mut self, addr: &Addr, now: Time, info: &Arc<Info>) {
        if self.by_addr.len() >= SERVERS_MAX && !self.by_addr.contains_key(addr) {
            let oldest = self.by_addr.iter().min_by_key(|(_, (at, _))| *at);
            if let Some(oldest) = oldest.map(|(addr, _)| addr.clone()) {
                self.by_addr.remove(&oldest);
            }
        }
        self.by_addr.insert(addr.clone(), (now, Arc::clone(info)));
    }

    /// Returns the arrival time and the text of a server's last INFO.
    pub(crate) fn get(&self, addr: &Addr) -> Option<(Time, &str)> {
        let (at, info) = self.by_addr.get(addr)?;
        Some((*at, &info.text))
    }
}
