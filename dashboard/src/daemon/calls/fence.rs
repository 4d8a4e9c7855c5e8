//! `SENTINEL FENCE`, over connections that are kept: clients of held slots wait for it.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Mutex, MutexGuard, PoisonError};

use codis_core::epoch::Epoch;
use codis_core::lease::FenceVerdict;
use codis_core::paths::monitor_name;
use codis_core::table::Revision;
use codis_runtime::peer::Peer;
use codis_runtime::sentinels;

use crate::term::context::Context;

/// Idle connections that are kept for each sentinel.
const IDLE_MAX: usize = 4;

/// Idle connections, by sentinel.
#[derive(Default)]
pub(crate) struct Connections(Mutex<BTreeMap<String, Vec<Peer>>>);

impl fmt::Debug for Connections {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_set().entries(self.idle().keys()).finish()
    }
}

impl Connections {
    /// Asks one sentinel to raise the floor of a group.
    pub(crate) async fn fence(
        &self,
        context: &Context,
        sentinel: &str,
        (group, epoch, floor): (u32, Epoch, Revision),
    ) -> Result<FenceVerdict, String> {
        context.order().map_err(|failure| failure.to_string())?;
        let settings = &context.settings;
        let name = monitor_name(&settings.product_name, group);
        let idle = self.idle().get_mut(sentinel).and_then(Vec::pop);
        // The sentinel may have closed an idle connection; the command is idempotent.
        if let Some(mut peer) = idle
            && let Ok(verdict) = peer.fence(&name, epoch, floor).await
        {
            self.keep(context, sentinel, peer);
            return Ok(verdict);
        }
        let limit = settings.sentinel_client_timeout.duration();
        let connected = sentinels::connect(sentinel, &settings.sentinel_login(), limit).await;
        let mut peer = connected.map_err(|error| error.to_string())?;
        let verdict = peer.fence(&name, epoch, floor).await;
        let verdict = verdict.map_err(|error| error.to_string())?;
        self.keep(context, sentinel, peer);
        Ok(verdict)
    }

    fn keep(&self, context: &Context, sentinel: &str, peer: Peer) {
        let cluster = context.state.cluster();
        let mut idle = self.idle();
        idle.retain(|addr, _| cluster.sentinel().servers.contains(addr));
        let peers = idle.entry(sentinel.to_owned()).or_default();
        if peers.len() < IDLE_MAX {
            peers.push(peer);
        }
    }

    fn idle(&self) -> MutexGuard<'_, BTreeMap<String, Vec<Peer>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
