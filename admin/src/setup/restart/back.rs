//! Waits until a restarted process is back.

use std::time::Duration;

use anyhow::ensure;
use codis_runtime::http::ClientError;
use tokio::time::{Instant, sleep};

use super::decide::{Member, Redundancy};
use super::{POLLED_AFTER, Step, ask_etcd, state_of};
use crate::apply::cluster::{DASHBOARD_PORT, PAGE_PORT, PROXY_ADMIN_PORT};
use crate::changes::Changes;
use crate::setup::files;
use crate::setup::running::ANSWER_MAX;
use crate::spare::Kind;

/// A process that starts this often does not come back.
const STARTS_MAX: u32 = 3;

/// When a process counts as back.
pub(crate) enum Expected {
    /// It keeps running. The cluster is not asked.
    Running,
    /// It is ready, and the cluster has this redundancy again, if a dashboard has shown one.
    Ready(Option<Redundancy>),
}

impl Step<'_> {
    pub(super) async fn await_return(
        &self,
        member: &Member,
        old: Duration,
        expected: &Expected,
    ) -> anyhow::Result<()> {
        let (unit, mut waiting) = (&member.unit, self.waiting());
        let (deadline, quiet_until) = (
            waiting.deadline(Duration::ZERO),
            Instant::now() + Duration::from_secs(15),
        );
        let (mut started, mut starts, mut active_since) = (old, 0, None::<Instant>);
        loop {
            let state = state_of(unit)?;
            if state.started != started {
                (started, starts, active_since) = (state.started, starts + 1, None);
            }
            ensure!(
                starts < STARTS_MAX,
                "it does not keep running: see `journalctl -u {unit}`, /var/log/codis, and \
                 `codis-admin status`"
            );
            let reason = match (starts > 0 && state.is_active(), active_since) {
                (false, _) => Some("it is stopping or starting".to_owned()),
                (true, Some(since)) if since.elapsed() >= POLLED_AFTER => {
                    self.lack(member, expected).await
                }
                (true, _) => {
                    active_since.get_or_insert(Instant::now());
                    Some("it has just started".to_owned())
                }
            };
            let Some(reason) = reason else {
                return Ok(());
            };
            match Instant::now() < quiet_until.min(deadline) {
                true => sleep(Duration::from_millis(200)).await,
                false => {
                    waiting
                        .pause(deadline, &[format!("{unit}: {reason}")])
                        .await?
                }
            }
        }
    }

    /// Returns what is still missing after a start.
    async fn lack(&self, member: &Member, expected: &Expected) -> Option<String> {
        let (Expected::Ready(before), host) = (expected, &self.survey.bundle.host) else {
            return None;
        };
        let lack = async {
            let port = match member.kind {
                Kind::Dashboard => Some(DASHBOARD_PORT),
                Kind::Proxy => Some(PROXY_ADMIN_PORT),
                _ => (member.unit == files::PAGE_UNIT).then_some(PAGE_PORT),
            };
            if let Some(port) = port {
                let client = crate::client(&self.password, self.common, &Changes::default());
                let (client, addr) = (client.within(ANSWER_MAX), host.addr(port));
                match client.get::<()>(&addr, "/ready").await {
                    // The body of a success is text.
                    Ok(()) | Err(ClientError::Answer { .. }) => {}
                    Err(error) => return Err(error.into()),
                }
            } else if member.kind == Kind::Etcd {
                ask_etcd(host).await?;
            }
            match before {
                Some(before) => anyhow::Ok(before.lack(&self.view().await?)),
                None => Ok(None),
            }
        };
        lack.await
            .unwrap_or_else(|error| Some(format!("{error:#}")))
    }
}
