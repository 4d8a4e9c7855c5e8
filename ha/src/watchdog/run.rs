//! The watchdog's main loop: observe, decide, act.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use codis_core::time::Time;
use codis_runtime::daemon::Base;
use codis_runtime::http::{self, Guard, Standard};
use codis_runtime::metrics::Metrics;
use codis_runtime::peer::Login;
use codis_runtime::shutdown::Shutdown;
use codis_runtime::{build, telemetry};
use prometheus_client::metrics::counter::Counter;
use sd_notify::NotifyState;

use super::duty::{Act, Duty, Judgement, UNREACHABLE};
use super::queue::{Place, Reader, Reading};
use super::servers::Servers;

/// The time between two decisions when nothing changes.
const PERIOD: Duration = Duration::from_millis(250);
/// How long shutdown waits for ZooKeeper.
const LEAVE_MAX: Duration = Duration::from_secs(2);

/// The options of a watchdog.
#[allow(missing_docs, reason = "the names are self-explanatory")]
#[derive(Debug)]
pub(crate) struct Options {
    /// The server that it watches.
    pub server: String,
    /// The set of the server.
    pub place: Place,
    /// A server is dead after this long without an answer.
    pub down_after: Duration,
    /// The login at all servers of the set.
    pub login: Login,
    /// The address for metrics, if any.
    pub listen: Option<String>,
    pub base: Base,
    pub log: telemetry::Handle,
}

struct Watchdog {
    server: String,
    duty: Duty,
    servers: Servers,
    reader: Reader,
    began: Instant,
    /// A read that began before this time predates the last action.
    acted: Instant,
    /// The last reason for doing nothing, and the last failure.
    logged: Option<String>,
    trouble: Option<String>,
    acts: Counter,
    acts_failed: Counter,
}

/// Runs until shutdown is requested.
///
/// # Errors
/// The `--listen` address cannot be bound.
pub(crate) async fn run(options: Options) -> anyhow::Result<()> {
    let shutdown = Shutdown::on_signals().context("install signal handlers")?;
    let metrics = Metrics::new("ha");
    let (acts, acts_failed) = (Counter::default(), Counter::default());
    metrics.counters([
        ("acts", "Changes that were applied", &acts),
        ("acts_failed", "Changes that failed", &acts_failed),
    ]);
    if let Some(listen) = &options.listen {
        let password = crate::watch::PASSWORD.read_for_port(None)?;
        let listener = http::bind(listen).await?;
        let routes = Standard::new(metrics).log(options.log).routes();
        let guarded = Guard::read_only(&password).over(routes);
        tokio::spawn(http::serve(listener, guarded, shutdown.clone()));
    }
    options.base.started();
    let (server, path) = (options.server, options.place.path.clone());
    tracing::info!(version = build::version(), server, path, "starting");
    let reader = Reader::new(options.place, &server);
    let reading = tokio::spawn(reader.clone().run());
    let began = Instant::now();
    let mut watchdog = Watchdog {
        duty: Duty::new(Time::ZERO, &server, options.down_after),
        servers: Servers::new(options.login),
        server,
        reader,
        began,
        acted: began,
        logged: None,
        trouble: None,
        acts,
        acts_failed,
    };
    if let Err(error) = sd_notify::notify(&[NotifyState::Ready]) {
        tracing::warn!("cannot notify systemd: {error}");
    }
    tokio::select! {
        () = shutdown.requested() => {}
        () = watchdog.watch() => {}
    }
    reading.abort();
    let _ = tokio::time::timeout(LEAVE_MAX, watchdog.leave()).await;
    Ok(())
}

impl Watchdog {
    async fn watch(&mut self) {
        loop {
            self.look().await;
            tokio::select! {
                () = self.servers.changed() => {}
                () = self.reader.changed() => {}
                () = tokio::time::sleep(PERIOD) => {}
            }
        }
    }

    fn now(&self) -> Time {
        Time::from_origin(self.began.elapsed())
    }

    async fn look(&mut self) {
        let reading = self.reader.last();
        let members = reading.iter().flat_map(|reading| &reading.queue.members);
        let mut watched: BTreeSet<String> = members.map(|member| member.addr.clone()).collect();
        watched.extend(self.duty.concerns());
        self.servers.watch(&watched);
        let seen = self.servers.seen();
        if let Some(act) = self.duty.guard(self.now(), &seen) {
            return self.carry_out(act, reading.as_ref()).await;
        }
        if reading
            .as_ref()
            .is_some_and(|reading| reading.began < self.acted)
        {
            return self.reader.hurry();
        }
        let queue = reading.as_ref().map(|reading| &reading.queue);
        let Judgement { act, why_not } = self.duty.decide(self.now(), &seen, queue);
        if let Some(reason) = &why_not
            && self.logged != why_not
        {
            tracing::error!("no change of roles: {reason}");
        }
        self.logged = why_not;
        if let Some(act) = act {
            self.carry_out(act, reading.as_ref()).await;
        }
    }

    async fn carry_out(&mut self, act: Act, reading: Option<&Reading>) {
        let done = self.try_to(&act, reading).await;
        self.acted = Instant::now();
        self.reader.hurry();
        match done {
            Ok(()) => {
                self.acts.inc();
                self.trouble = None;
                log(&self.server, &act);
            }
            Err(error) => {
                self.acts_failed.inc();
                let trouble = format!("{error:#}");
                if self.trouble.as_ref() != Some(&trouble) {
                    tracing::error!(?act, "failed, retrying: {trouble}");
                }
                self.trouble = Some(trouble);
                tokio::time::sleep(PERIOD).await;
            }
        }
    }

    async fn try_to(&self, act: &Act, reading: Option<&Reading>) -> anyhow::Result<()> {
        let (servers, server) = (&self.servers, self.server.as_str());
        let reading = || reading.context("ZooKeeper does not answer");
        match act {
            Act::Register => self.reader.register(reading()?).await?,
            Act::Withdraw => self.reader.withdraw(reading()?).await?,
            Act::Write(record) => self.reader.write(reading()?, record).await?,
            Act::Lead { from } => {
                if let Some(from) = from
                    && let Err(error) = servers.hand_over(from, server).await
                {
                    tracing::warn!(from, "promoting without a hand-over: {error}");
                }
                servers.follow(server, None).await?;
            }
            Act::Follow { master } => servers.follow(server, Some(master)).await?,
            Act::Hold => servers.point(server, Some(UNREACHABLE)).await.map(drop)?,
            Act::Demote { server: other } => servers.follow(other, Some(server)).await?,
        }
        Ok(())
    }

    /// Removes the node immediately, so that the next server need not wait for the session to
    /// expire.
    async fn leave(&self) {
        if let Some(reading) = self.reader.last()
            && let Err(error) = self.reader.withdraw(&reading).await
        {
            tracing::warn!("the server's node expires after sessionTimeout: {error}");
        }
    }
}

fn log(server: &str, act: &Act) {
    match act {
        Act::Register => tracing::info!(server, "registered"),
        Act::Withdraw => tracing::warn!(server, "removed from the queue"),
        Act::Write(record) => tracing::info!(master = record.master, "record written"),
        Act::Lead { .. } => tracing::warn!(server, "promoted to master"),
        Act::Follow { master } => tracing::warn!(server, master, "made a replica"),
        Act::Hold => {
            tracing::warn!(
                server,
                "replication held until it is clear which server has the data"
            );
        }
        Act::Demote { server: other } => {
            tracing::warn!(server = other, master = server, "old master made a replica");
        }
    }
}
