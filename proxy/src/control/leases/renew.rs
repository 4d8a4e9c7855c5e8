//! The task that sends a proxy's claims to one sentinel.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use codis_core::lease::{Answer, Claim};
use codis_runtime::peer::{Error, Login, Peer};
use codis_runtime::{beat, sentinels};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::exchange::Exchange;
use crate::control::Control;

/// How long a sentinel may take to answer.
const ANSWER_MAX: Duration = Duration::from_millis(500);
/// The first delay after a refusal: a sentinel grants the lease for a new master shortly after it
/// learns of it. Each further delay is a quarter longer.
const RETRY_MIN: Duration = Duration::from_millis(2);
/// The pause after a connection was lost.
const RECONNECT: Duration = Duration::from_millis(50);
/// How often a sentinel that grants no leases is asked again.
const OFF_PERIOD: Duration = Duration::from_secs(1);
/// The longest delay while replies wait for a sentinel to vouch for a member.
const VOUCH_PAUSE_MAX: Duration = Duration::from_millis(25);
/// The longest delay that a slow answer adds to a retry.
const BUSY_PAUSE_MAX: Duration = Duration::from_millis(25);
/// So many slow answers in a row are logged.
const SLOW_ANSWERS: u64 = 10;

impl Control {
    /// Renews the leases at each sentinel. The tasks end when the set is dropped.
    pub(in crate::control) fn renew_leases(
        self: &Arc<Self>,
        sentinels: &[String],
        login: &Login,
    ) -> JoinSet<()> {
        let has_names = sentinels.iter().any(|it| it.parse::<SocketAddr>().is_err());
        let renewing = |it: &String| self.clone().renew(it.clone(), login.clone(), has_names);
        sentinels.iter().map(renewing).collect()
    }

    async fn renew(self: Arc<Self>, sentinel: String, login: Login, has_names: bool) {
        loop {
            // The topology subscription reports an unreachable sentinel.
            let Err(_lost) = self
                .renew_while_connected(&sentinel, &login, has_names)
                .await;
            sleep(RECONNECT).await;
        }
    }

    async fn renew_while_connected(
        self: &Arc<Self>,
        sentinel: &str,
        login: &Login,
        has_names: bool,
    ) -> Result<std::convert::Infallible, Error> {
        let mut peer = sentinels::connect(sentinel, login, ANSWER_MAX).await?;
        let process = process(&mut peer, has_names).await?;
        let product = &self.settings().product_name;
        let mut exchange = Exchange::new(peer, sentinel, product, &self.leases.holder);
        let mut claimed = self.leases.claimed.subscribe();
        let mut noted = self.shared.noted.subscribe();
        let (mut pause, mut slow_answers) = (RETRY_MIN, 0);
        loop {
            claimed.mark_unchanged();
            noted.mark_unchanged();
            // Anything recorded after this point has not been reported to the sentinel.
            let (began, sent) = (Instant::now(), self.leases.now());
            let claims = self.leases.claims(sentinel);
            let number = sent.since_origin().as_nanos() as u64;
            let answers = match exchange.send(number, &claims).await {
                Err(error) if error.is_refusal() => vec![(Answer::OFF, None); claims.len()],
                answers => answers?,
            };
            self.count_once(process.as_deref(), sentinel, &answers)?;
            let (has_all, is_regained) = self.leases.answered(sentinel, sent, &claims, &answers);
            if is_regained {
                self.shared.wake_workers();
            }
            self.stop_for_votes();
            let period = renewal_period(&claims, &answers);
            let took = self.leases.now().since(sent);
            slow_answers = if took > period { slow_answers + 1 } else { 0 };
            if slow_answers == SLOW_ANSWERS {
                warn_of_distance(sentinel, took);
            }
            let is_asking = self.leases.state().leases.awaits_voucher_from(sentinel);
            let delay = match (is_asking, has_all) {
                (true, _) => pause.min(VOUCH_PAUSE_MAX),
                // A sentinel that is busy with elections is asked less often.
                (false, false) => pause.max(took.min(BUSY_PAUSE_MAX)),
                // A lease counts from its request.
                (false, true) => beat::after(began, period).duration_since(Instant::now()),
            };
            let is_news = tokio::select! {
                _ = claimed.changed() => true,
                _ = noted.changed() => is_asking,
                () = sleep(delay) => false,
            };
            pause = if (has_all && !is_asking) || is_news {
                RETRY_MIN
            } else {
                (pause * 5 / 4).min(period)
            };
        }
    }

    /// Fails if the leases of this sentinel process already count under another address.
    fn count_once<T>(
        &self,
        process: Option<&str>,
        sentinel: &str,
        answers: &[(Answer, T)],
    ) -> Result<(), Error> {
        let lasts = answers.iter().map(|(answer, _)| answer.lasts).max();
        let (now, voters) = (self.leases.now(), &self.leases.voters);
        if process.is_none_or(|it| voters.admit(now, it, sentinel, now + lasts.unwrap_or_default()))
        {
            return Ok(());
        }
        Err(Error::Refused(format!(
            "{sentinel} leads to another sentinel"
        )))
    }
}

/// Returns the run id of a sentinel, if names could lead to it twice and it shows one.
async fn process(peer: &mut Peer, has_names: bool) -> Result<Option<String>, Error> {
    if !has_names {
        return Ok(None);
    }
    match peer.info().await {
        Err(error) if error.is_refusal() => Ok(None),
        info => Ok(info?.remove("run_id")),
    }
}

/// Returns how often the leases in these answers are renewed.
fn renewal_period<T>(claims: &[(u32, Claim)], answers: &[(Answer, T)]) -> Duration {
    let leases = claims.iter().zip(answers).filter(|it| !it.0.1.is_report());
    let lasts = leases.map(|(_, (answer, _))| answer.lasts).max();
    lasts
        .filter(|it| !it.is_zero())
        .map_or(OFF_PERIOD, |it| it / 3)
}

fn warn_of_distance(sentinel: &str, round_trip: Duration) {
    tracing::warn!(
        sentinel,
        ?round_trip,
        "this sentinel's leases may end before they are renewed; if that applies to most \
         sentinels, set ha_lease in dashboard.toml to at least four round trips"
    );
}
