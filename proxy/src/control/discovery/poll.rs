//! Asks the other proxies for their announcements, and publishes the view of the roster.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use codis_core::model::Proxy;
use codis_runtime::beat;
use codis_runtime::http::{Client, ClientError};
use tokio::sync::{mpsc, watch};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{Instant, sleep_until};

use super::HOLD;
use super::roster::{Roster, View};
use super::standing::{Announcement, Ports, Standing, Transport};
use crate::control::Control;

/// How long a peer may take to answer, in addition to [`HOLD`].
const ANSWER_MAX: Duration = Duration::from_millis(1500);
/// The same for the second question, after a broken connection.
const RETRY_MAX: Duration = Duration::from_millis(600);
/// How often the roster decides, and the shortest time between two questions to a peer.
const TICK: Duration = Duration::from_millis(250);

/// The admin address of a peer and its answer; `None` if it is lost.
type Report = (String, Option<Announcement>);

impl Control {
    /// Keeps the view current, if this proxy has a Sentinel port.
    pub(in crate::control) async fn follow_peers(self: Arc<Self>, client: Client) {
        if self.shared.sentinel_port.is_none() {
            return;
        }
        let (sender, mut reports) = mpsc::channel::<Report>(1);
        let mut own = self.discovery.announcement.subscribe();
        let (mut roster, mut tasks) = (Roster::default(), JoinSet::new());
        let heard_at = watch::Sender::new(Instant::now());
        let mut polls = BTreeMap::<String, AbortHandle>::new();
        loop {
            let peers: BTreeSet<_> = self.membership.borrow().peers.values().cloned().collect();
            roster.set_peers(&peers);
            let former = polls.extract_if(.., |addr, _| !peers.contains(addr));
            former.for_each(|(_, task)| task.abort());
            while tasks.try_join_next().is_some() {}
            for addr in peers {
                polls.entry(addr).or_insert_with_key(|addr| {
                    let poll = Poll {
                        control: self.clone(),
                        client: client.clone(),
                        addr: addr.clone(),
                        heard_at: heard_at.clone(),
                    };
                    tasks.spawn(poll.run(sender.clone()))
                });
            }
            let announced = own.borrow_and_update().clone();
            if self.is_online()
                && let Some(view) = roster.view(self.uptime(), &announced)
            {
                self.publish_view(view);
            }
            tokio::select! {
                Some((addr, answer)) = reports.recv() => {
                    roster.handle_answer(self.uptime(), &addr, answer);
                }
                _ = own.changed() => {}
                () = beat::next(TICK) => {}
            }
        }
    }

    fn publish_view(&self, view: View) {
        self.discovery.view.send_if_modified(|held| {
            if held.as_deref() == Some(&view) {
                return false;
            }
            let list = |to| Vec::from_iter(view.named(to).map(ToString::to_string)).join(",");
            let (plain, tls) = (list(Transport::Plain), list(Transport::Tls));
            tracing::info!(plain, tls, "the Sentinel port names these proxies");
            *held = Some(Arc::new(view));
            true
        });
    }
}

/// The questions to one peer.
struct Poll {
    control: Arc<Control>,
    client: Client,
    addr: String,
    /// When any peer has last answered.
    heard_at: watch::Sender<Instant>,
}

impl Poll {
    /// Reports the first answer, and each change.
    async fn run(self, reports: mpsc::Sender<Report>) {
        let mut last: Option<Option<Announcement>> = None;
        loop {
            let (began, known) = (Instant::now(), last.clone().flatten());
            let seen = known.as_ref().map(|it| it.standing);
            let answer = match self.ask_until_certain(seen).await {
                Ok(answer) if answer.product == self.control.model.product_name => Ok(answer),
                Ok(answer) => Err(format!("it serves the cluster {}", answer.product)),
                // It runs, and has another admin_auth while that password is changed.
                Err(error) if error.is_own_challenge() => known.ok_or_else(|| error.to_string()),
                Err(error) => Err(error.to_string()),
            };
            let is_news = last.as_ref().map(Option::as_ref) != Some(answer.as_ref().ok());
            if is_news && let Err(error) = &answer {
                let proxy = &self.addr;
                tracing::warn!(proxy, error, "cannot ask a proxy: it gets no clients");
            }
            if is_news {
                let answer = last.insert(answer.ok()).clone();
                if reports.send((self.addr.clone(), answer)).await.is_err() {
                    return;
                }
            }
            sleep_until(began + TICK).await;
        }
    }

    /// Asks again for as long as a failure proves nothing about the peer.
    async fn ask_until_certain(&self, seen: Option<Standing>) -> Result<Announcement, ClientError> {
        let limit = seen.map_or(ANSWER_MAX, |_| HOLD + ANSWER_MAX);
        let deadline = Instant::now() + limit;
        let mut answer = self.ask(seen, limit).await;
        let was_stalled = deadline.elapsed() >= TICK;
        let mut is_doubtful = was_stalled || matches!(answer, Err(ClientError::Broken { .. }));
        while let Err(error) = &answer {
            let is_silent = !error.is_refused() && !error.is_answer();
            if !(is_doubtful || (is_silent && seen.is_some() && self.is_cut_off())) {
                return answer;
            }
            let began = Instant::now();
            answer = self.ask(None, RETRY_MAX).await;
            is_doubtful = false;
            if answer.is_err() {
                sleep_until(began + TICK).await;
            }
        }
        self.heard_at.send_replace(Instant::now());
        answer
    }

    /// Returns true if this proxy has lost its leases and all its peers. It must not call their
    /// clients to itself then, because its own network has probably failed.
    fn is_cut_off(&self) -> bool {
        let leases = self.control.leases.words();
        let has = |word: &str| leases.values().any(|it| it == word);
        has("lost") && !has("held") && self.heard_at.borrow().elapsed() > HOLD + TICK
    }

    async fn ask(
        &self,
        seen: Option<Standing>,
        limit: Duration,
    ) -> Result<Announcement, ClientError> {
        let client = self.client.with_total_timeout(limit);
        let query = seen.map(|it| format!("?seen={}", it.name()));
        let path = format!("/proxy/announcement{}", query.unwrap_or_default());
        match client.get(&self.addr, &path).await {
            Err(ClientError::Status { code: 404, .. }) => {
                Ok(of_codis32(client.get(&self.addr, "/proxy/model").await?))
            }
            answer => answer,
        }
    }
}

/// A proxy of Codis 3.2 gets no clients. It lacks `ROLE`, with which libraries check a master.
fn of_codis32(model: Proxy) -> Announcement {
    Announcement {
        product: model.product_name,
        standing: Standing::Leaving,
        ports: Ports::default(),
    }
}
