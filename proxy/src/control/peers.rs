//! Runs commands about clients at all proxies, through their admin ports.

mod scripts;

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use bytes::Bytes;
use codis_core::api::{ClientFilter, ClientInfo, MonitorBatch, MonitorPoll};
use codis_core::resp::write_simple;
use codis_core::xauth;
use codis_runtime::http::{Client, ClientError};
use futures_util::future::{join, join_all};
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use serde::Serialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use tokio::sync::{Semaphore, mpsc, oneshot};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::{sleep, timeout};

use super::Control;
use crate::data::shared::inquiries::{Home, Inquiry, Peer, Signal};
use crate::data::shared::pause::PauseOrder;

/// How long another proxy may take to accept a connection, and to answer.
const CONNECT_MAX: Duration = Duration::from_secs(1);
const ANSWER_MAX: Duration = Duration::from_secs(2);
/// The `CLIENT LIST` and `CLIENT KILL` commands that run at once. Others wait.
const RUNNING_MAX: usize = 32;
/// The signals and pauses in flight to one proxy. Others wait.
const SIGNALS_MAX: usize = 32;
/// How long a signal or a pause may take, including that wait.
const SIGNAL_MAX: Duration = Duration::from_secs(4);
/// `CLIENT` commands that run or wait.
const COMMANDS_MAX: usize = 1024;
const SILENT: &str = "it does not answer: see codis-admin status";
const REFUSES: &str = "it refuses the connection: see codis-admin status";
const MONITORS_MAX: usize = 16;
/// The pause between two polls for a monitor, and after one that failed.
const POLL_PAUSE: Duration = Duration::from_millis(20);
const RETRY_PAUSE: Duration = Duration::from_millis(500);

#[derive(Clone, Debug)]
struct Proxies {
    control: Arc<Control>,
    client: Client,
    running: Arc<Semaphore>,
    /// Limits the signals to each proxy, so that one that hangs delays only its own clients.
    signals: Arc<Mutex<BTreeMap<Peer, Arc<Semaphore>>>>,
}

/// Answers the inquiries of this proxy's clients until the result is dropped. That takes a thread
/// of its own, because long answers must not delay the renewal of leases.
pub(crate) fn start(control: Arc<Control>) -> std::io::Result<oneshot::Sender<()>> {
    let (stop, stopped) = oneshot::channel();
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let run = async {
        tokio::select! {
            () = serve(control) => {}
            _ = stopped => {}
        }
    };
    let thread = std::thread::Builder::new().name("inquiries".to_owned());
    thread.spawn(move || runtime.block_on(run))?;
    Ok(stop)
}

async fn serve(control: Arc<Control>) {
    let Some(mut inquiries) = control.shared.inquiries.take_receiver() else {
        return;
    };
    let client = Client::new(CONNECT_MAX, ANSWER_MAX).with_password(&control.settings().admin_auth);
    tokio::spawn(control.clone().shed_clients(client.clone()));
    tokio::spawn(control.clone().follow_peers(client.clone()));
    let proxies = Proxies {
        control,
        client,
        running: Arc::new(Semaphore::new(RUNNING_MAX)),
        signals: Arc::default(),
    };
    tokio::spawn(proxies.clone().share_scripts());
    let (mut commands, mut monitors) = (JoinSet::new(), JoinSet::new());
    while let Some(inquiry) = inquiries.recv().await {
        let proxies = proxies.clone();
        while commands
            .try_join_next()
            .or_else(|| monitors.try_join_next())
            .is_some()
        {}
        match inquiry {
            // Invalidations must not wait for commands. A client has one in flight.
            Inquiry::Signal(signal, home @ Some(_), answer) => drop(tokio::spawn(async move {
                drop(answer.send(proxies.signal(&signal, home).await));
            })),
            // The client learns from the dropped sender that the proxy is busy.
            _ if commands.len() >= COMMANDS_MAX => {}
            Inquiry::Signal(signal, None, answer) => drop(commands.spawn(async move {
                drop(answer.send(proxies.signal(&signal, None).await));
            })),
            Inquiry::List(filter, answer) => drop(commands.spawn(async move {
                drop(answer.send(proxies.list(&filter).await));
            })),
            Inquiry::Kill(filter, answer) => drop(commands.spawn(async move {
                drop(answer.send(proxies.kill(&filter).await));
            })),
            Inquiry::Pause(order, answer) => drop(commands.spawn(async move {
                drop(answer.send(proxies.pause(order).await));
            })),
            Inquiry::Monitor(answer) if monitors.len() >= MONITORS_MAX => {
                let text = format!("ERR this proxy has {MONITORS_MAX} monitors: close one");
                drop(answer.send(Err(text)));
            }
            Inquiry::Monitor(answer) => drop(monitors.spawn(proxies.monitor(answer))),
        }
    }
}

fn refused((_, addr): &Peer) -> String {
    format!("proxy {addr}: {REFUSES}")
}

impl Proxies {
    fn peers(&self) -> Vec<Peer> {
        Vec::from_iter(self.control.membership.borrow().peers.clone())
    }

    /// Returns `None` if nothing listens at the address: that proxy has no clients.
    async fn ask<T: DeserializeOwned>(
        &self,
        (token, addr): &Peer,
        route: &str,
        body: &(impl Serialize + Sync),
    ) -> Result<Option<T>, String> {
        let settings = self.control.settings();
        let xauth = xauth::proxy(&settings.product_name, &settings.product_auth, token);
        let path = format!("/api/proxy/{route}/{xauth}");
        // The errors of the client quote the URL, which is not for the clients of a proxy.
        let why = match self.client.query(addr, &path, body).await {
            Ok(answer) => return Ok(Some(answer)),
            Err(error) if error.is_refused() => return Ok(None),
            Err(ClientError::Remote(cause)) => cause,
            Err(ClientError::Status { code: 404, .. }) => "it is too old: upgrade it".to_owned(),
            Err(ClientError::Status { code: 401, .. }) => "it has another admin_auth".to_owned(),
            Err(_) => SILENT.to_owned(),
        };
        Err(format!("proxy {addr}: {why}"))
    }

    /// Like [`Self::ask`], with a limit of requests in flight at that proxy.
    async fn ask_in_turn<T: DeserializeOwned>(
        &self,
        peer: &Peer,
        route: &str,
        body: &(impl Serialize + Sync),
    ) -> Result<Option<T>, String> {
        let turns = {
            let mut all = self.signals.lock().unwrap_or_else(PoisonError::into_inner);
            all.retain(|_, turns| Arc::strong_count(turns) > 1);
            let new = || Arc::new(Semaphore::new(SIGNALS_MAX));
            all.entry(peer.clone()).or_insert_with(new).clone()
        };
        let asked = timeout(SIGNAL_MAX, async {
            let _turn = turns.acquire().await;
            self.ask(peer, route, body).await
        });
        let silent = |_| Err(format!("proxy {}: {SILENT}", peer.1));
        asked.await.unwrap_or_else(silent)
    }

    /// Returns the clients that match, and the errors of the other proxies.
    async fn clients(
        &self,
        filter: &ClientFilter,
        kills: bool,
    ) -> Result<(Vec<ClientInfo>, Vec<String>), String> {
        let _turn = self.running.acquire().await;
        let (peers, route) = (self.peers(), if kills { "clients/kill" } else { "clients" });
        let asked = peers.iter().map(|it| self.ask::<Vec<_>>(it, route, filter));
        let (own, others) = join(self.control.census(filter, kills), join_all(asked)).await;
        let (mut clients, mut errors) = (own.map_err(|it| format!("ERR {it}"))?, Vec::new());
        for answer in others {
            match answer {
                Ok(listed) => clients.extend(listed.unwrap_or_default()),
                Err(error) => errors.push(error),
            }
        }
        Ok((clients, errors))
    }

    async fn list(&self, filter: &ClientFilter) -> Result<String, String> {
        let (clients, errors) = self.clients(filter, false).await?;
        if !errors.is_empty() && self.control.incomplete_lists.is_due() {
            tracing::warn!(?errors, "a list of clients omits those of other proxies");
        }
        Ok(clients.iter().fold(String::new(), |mut text, client| {
            let _ = writeln!(text, "{client}");
            text
        }))
    }

    async fn kill(&self, filter: &ClientFilter) -> Result<usize, String> {
        let (clients, errors) = self.clients(filter, true).await?;
        let has_all = !filter.ids.is_empty() && clients.len() == filter.ids.len();
        match (clients.len(), errors.first()) {
            (count, Some(error)) if !has_all => Err(format!(
                "ERR closed {count} connections, but others may match at {error}"
            )),
            (count, _) => Ok(count),
        }
    }

    /// Pauses or resumes all proxies. One that refuses the connection may be behind a firewall and
    /// still serve clients, so that is an error.
    async fn pause(&self, order: PauseOrder) -> Result<(), String> {
        self.control
            .pause(order)
            .map_err(|it| format!("ERR {it}"))?;
        let peers = self.peers();
        let ask = async |peer: &Peer| {
            let answer = self.ask_in_turn::<IgnoredAny>(peer, "clients/pause", &order);
            answer.await?.ok_or_else(|| refused(peer))
        };
        let mut answers = join_all(peers.iter().map(ask)).await.into_iter();
        let error = answers.find_map(Result::err);
        error.map_or(Ok(()), |error| {
            Err(format!(
                "ERR the command has taken effect here, but not at {error}"
            ))
        })
    }

    /// Sends a signal to the proxy `home`, or to all. Returns the one whose client has taken it.
    async fn signal(&self, signal: &Signal, home: Option<Home>) -> Result<Option<Home>, String> {
        let all = || [None].into_iter().chain(self.peers().into_iter().map(Some));
        let is_home_known = home.is_some();
        let homes = home.map_or_else(|| all().collect(), |home| vec![home]);
        let send = async |home: Home| {
            let is_taken = match &home {
                Some(peer) => match self.ask_in_turn(peer, "clients/signal", signal).await? {
                    None if is_home_known => return Err(refused(peer)),
                    answer => answer == Some(true),
                },
                None => (self.control.signal(signal).await).map_err(|it| it.to_string())?,
            };
            Ok::<_, String>(is_taken.then_some(home))
        };
        let mut answers: FuturesUnordered<_> = homes.into_iter().map(send).collect();
        let mut result = Ok(None);
        while let Some(answer) = answers.next().await {
            match answer {
                Ok(Some(home)) => return Ok(Some(home)),
                Ok(None) => {}
                Err(error) => result = Err(format!("ERR the client may be at {error}")),
            }
        }
        result
    }

    /// Polls another proxy, or this one.
    async fn poll(
        &self,
        peer: Option<&Peer>,
        cursor: Option<u64>,
    ) -> Result<Option<MonitorBatch>, String> {
        let poll = MonitorPoll {
            cursor,
            is_for_client: true,
            ..MonitorPoll::default()
        };
        match peer {
            Some(peer) => self.ask(peer, "monitor", &poll).await,
            None => (self.control.recent_requests(&poll).map(Some)).map_err(|it| it.to_string()),
        }
    }

    /// Answers once all proxies record, and then sends their requests until one has a gap.
    async fn monitor(self, answer: oneshot::Sender<Result<mpsc::Receiver<Bytes>, String>>) {
        let mut membership = self.control.membership.subscribe();
        let sources = || self.peers().into_iter().map(Some).chain([None]);
        let first: Vec<_> = sources().collect();
        let batches = join_all(first.iter().map(|it| self.poll(it.as_ref(), None))).await;
        let mut cursors = BTreeMap::new();
        for (source, batch) in first.into_iter().zip(batches) {
            match batch {
                Ok(batch) => cursors.extend(batch.map(|it| (source, it.cursor))),
                Err(error) => return drop(answer.send(Err(format!("ERR cannot monitor {error}")))),
            }
        }
        let (lines, receiver) = mpsc::channel(1);
        drop(answer.send(Ok(receiver)));
        let mut tasks = JoinSet::new();
        let mut readers: BTreeMap<Option<Peer>, AbortHandle> = BTreeMap::new();
        loop {
            let mut former = std::mem::take(&mut readers);
            for source in sources() {
                let reader = former.remove(&source).unwrap_or_else(|| {
                    let cursor = cursors.remove(&source);
                    tasks.spawn(self.clone().read(source.clone(), cursor, lines.clone()))
                });
                readers.insert(source, reader);
            }
            former.values().for_each(AbortHandle::abort);
            tokio::select! {
                () = lines.closed() => return,
                _ = membership.changed() => {}
                Some(ended) = tasks.join_next() => if let Ok(why) = ended {
                    return tracing::info!(why, "closing a monitor");
                },
            }
        }
    }

    /// Sends the requests of one proxy. Returns why it cannot continue without a gap.
    async fn read(
        self,
        source: Option<Peer>,
        mut cursor: Option<u64>,
        lines: mpsc::Sender<Bytes>,
    ) -> String {
        loop {
            let batch = match self.poll(source.as_ref(), cursor).await {
                Ok(Some(batch)) if batch.has_gap => return "it has missed requests".to_owned(),
                Ok(Some(batch)) => batch,
                Ok(None) => {
                    cursor = None;
                    sleep(RETRY_PAUSE).await;
                    continue;
                }
                Err(error) => return error,
            };
            cursor = Some(batch.cursor);
            let mut encoded = Vec::new();
            for request in &batch.requests {
                write_simple(&mut encoded, request.to_string().as_bytes());
            }
            if !encoded.is_empty() && lines.send(encoded.into()).await.is_err() {
                return "its client has gone".to_owned();
            }
            sleep(POLL_PAUSE).await;
        }
    }
}
