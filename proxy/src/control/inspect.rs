//! Answers questions about this proxy's load: its hot keys, its clients and their requests.

use std::sync::PoisonError;
use std::time::Instant;

use codis_core::api::{
    ClientFilter, ClientInfo, KeyLoad, Membership, MonitorBatch, MonitorPoll, RiskReport,
};
use futures_util::future::join_all;
use tokio::sync::oneshot;
use tokio::time::timeout;

use super::{APPLY_MAX, Control, Error};
use crate::data::shared::Port;
use crate::data::shared::inquiries::{Census, Signal, SignalEffect};
use crate::data::shared::pause::PauseOrder;
use crate::data::stats::hot;

impl Control {
    /// Replaces the other proxies, and whether this one is drained.
    pub(super) fn set_membership(&self, membership: Membership) {
        let is_drained = membership.is_drained;
        if self.membership.send_replace(membership).is_drained != is_drained {
            tracing::info!(is_drained, "the state of the proxy's host changed");
        }
        self.jodis.withdraw(is_drained);
        self.changed.notify_one();
    }

    /// Returns the keys with the highest loads in the last `seconds`.
    pub(super) fn hot_keys(&self, seconds: u64) -> Vec<KeyLoad> {
        let now = self.shared.origin.elapsed().as_micros() as u64;
        hot::loads(self.shared.started().map(|it| &it.hot), now, seconds)
    }

    /// Returns the requests that may depend on one group. With `resets`, counting starts again.
    pub(super) fn risks(&self, resets: bool) -> RiskReport {
        let mut since = (self.shared.risks_since.lock()).unwrap_or_else(PoisonError::into_inner);
        if resets {
            *since = Instant::now();
            self.shared.started().for_each(|it| it.risks.clear());
        }
        let requests = self.shared.started().flat_map(|it| it.risks.rows());
        RiskReport::new(since.elapsed().as_secs(), requests.collect())
    }

    /// Returns the clients that match, ordered by id. With `kills`, they are closed.
    pub(super) async fn census(
        &self,
        filter: &ClientFilter,
        kills: bool,
    ) -> Result<Vec<ClientInfo>, Error> {
        if kills && filter.is_for_client {
            self.check_may_interrupt()?;
        }
        let ask = async |port: &Port| {
            let (answer, answered) = oneshot::channel();
            let census = Census {
                filter: filter.clone(),
                kills,
                answer,
            };
            let _ = port.censuses.sender.send(census).await;
            // A worker that has ended has no clients.
            answered.await.unwrap_or_default()
        };
        let ports: Vec<_> = self.shared.started().map(ask).collect();
        let answers = timeout(APPLY_MAX, join_all(ports)).await;
        let mut clients = answers.map_err(|_| Error::Stalled(APPLY_MAX))?.concat();
        clients.sort_unstable_by_key(|it| it.id);
        if kills && !clients.is_empty() {
            tracing::info!(
                clients = clients.len(),
                ?filter,
                "closed clients on request"
            );
        }
        Ok(clients)
    }

    /// Passes a signal to a client of this proxy. Returns true if one has taken it.
    pub(super) async fn signal(&self, signal: &Signal) -> Result<bool, Error> {
        if matches!(signal.effect, SignalEffect::Unblock { .. }) {
            self.check_may_interrupt()?;
        }
        let ask = async |port: &Port| {
            let (answer, answered) = oneshot::channel();
            let _ = port.letters.sender.send((signal.clone(), answer)).await;
            answered.await.unwrap_or_default()
        };
        let ports: Vec<_> = self.shared.started().map(ask).collect();
        let answers = timeout(APPLY_MAX, join_all(ports)).await;
        Ok(answers
            .map_err(|_| Error::Stalled(APPLY_MAX))?
            .contains(&true))
    }

    /// Pauses or resumes the clients of this proxy.
    pub(super) fn pause(&self, order: PauseOrder) -> Result<(), Error> {
        self.check_may_interrupt()?;
        tracing::warn!(?order, "a client has sent CLIENT PAUSE or CLIENT UNPAUSE");
        self.shared.pause.apply(order);
        Ok(())
    }

    fn check_may_interrupt(&self) -> Result<(), Error> {
        let is_allowed = self.settings().proxy_allow_client_kill;
        is_allowed
            .then_some(())
            .ok_or(Error::Off("proxy_allow_client_kill"))
    }

    /// Returns the requests since the cursor.
    pub(super) fn recent_requests(&self, poll: &MonitorPoll) -> Result<MonitorBatch, Error> {
        if poll.is_for_client && !self.settings().proxy_allow_monitor {
            return Err(Error::Off("proxy_allow_monitor"));
        }
        Ok(self.shared.recording.read(poll.cursor, &poll.filter))
    }
}
