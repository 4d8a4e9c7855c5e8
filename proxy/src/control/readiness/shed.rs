//! Closes the clients of a proxy that is cut off, so that their balancer sends them to another one.

use std::collections::BTreeSet;
use std::sync::Arc;

use codis_core::api::{ClientFilter, ProxyStats};
use codis_runtime::http::Client;
use futures_util::future::join_all;
use tokio::time::{sleep, timeout};

use super::CHECK_PERIOD;
use crate::control::Control;

/// In this many checks in a row, another proxy must be better. It may be about to fail too.
const CHECKS_MIN: u32 = 4;

impl Control {
    /// Applies `session_break_on_unready`. Clients are closed once, so that those without a
    /// balancer can still use the other groups.
    pub(in crate::control) async fn shed_clients(self: Arc<Self>, client: Client) {
        let mut checks = 0_u32;
        while self.settings().session_break_on_unready {
            sleep(CHECK_PERIOD).await;
            checks = match self.is_outdone(&client).await {
                true => checks.saturating_add(1),
                false => 0,
            };
            if checks == CHECKS_MIN {
                tracing::warn!(
                    "closing all clients, because another proxy can serve them: see /ready and \
                     session_break_on_unready"
                );
                if self.census(&ClientFilter::default(), true).await.is_err() {
                    checks = 0;
                }
            }
        }
    }

    /// Returns true if a ready proxy serves all groups that this one cannot serve.
    async fn is_outdone(&self, client: &Client) -> bool {
        let refusing = self
            .findings()
            .into_iter()
            .filter(|it| !it.refuses.is_empty());
        let groups = BTreeSet::from_iter(refusing.map(|it| it.problem.group).filter(|it| *it != 0));
        if groups.is_empty() {
            return false;
        }
        let peers = self.membership.borrow().peers.clone();
        let mut asked = Vec::new();
        for addr in peers.values() {
            asked.push(timeout(
                CHECK_PERIOD,
                client.get::<ProxyStats>(addr, "/proxy/stats"),
            ));
        }
        join_all(asked)
            .await
            .into_iter()
            .flatten()
            .flatten()
            .any(|peer| {
                peer.ready == Some(true)
                    && peer.problems.iter().all(|it| !groups.contains(&it.group))
            })
    }
}
