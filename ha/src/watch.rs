//! The main loop: read statistics, log them, decide, act.

use std::time::Duration;

use anyhow::Context as _;
use codis_core::api::Stats;
use codis_core::model::Topom;
use codis_core::time::Time;
use codis_core::xauth;
use codis_runtime::http::{self, Client, ClientError, Guard, Standard};
use codis_runtime::metrics::Metrics;
use codis_runtime::secret::Secret;
use codis_runtime::shutdown::Shutdown;
use codis_runtime::{build, telemetry};
use prometheus_client::metrics::counter::Counter;
use tokio::time::{Instant, MissedTickBehavior};

use crate::act;
use crate::cli::Options;
use crate::judge::{Act, Judge, Judgement};
use crate::probe;

/// The `admin_auth` of the dashboards, which also protects the port of codis-ha.
pub(crate) const PASSWORD: Secret = Secret::of("CODIS_ADMIN_AUTH");
/// Timeout for connecting to the dashboard.
const CONNECT_MAX: Duration = Duration::from_secs(1);
/// Timeout for reading the statistics.
const READ_MAX: Duration = Duration::from_secs(5);
/// Timeout for an action; a promotion waits for its candidate.
const ACT_MAX: Duration = Duration::from_secs(60);

/// The counters of `/metrics`.
#[derive(Clone, Debug, Default)]
struct Counters {
    polls: Counter,
    polls_failed: Counter,
    acts: Counter,
    acts_failed: Counter,
}

impl Counters {
    fn register(metrics: &Metrics) -> Self {
        let counters = Self::default();
        metrics.counters([
            ("looks", "Polls of the dashboard", &counters.polls),
            ("looks_failed", "Polls that failed", &counters.polls_failed),
            (
                "acts",
                "Requests that the dashboard executed",
                &counters.acts,
            ),
            (
                "acts_failed",
                "Requests that the dashboard refused or did not answer",
                &counters.acts_failed,
            ),
        ]);
        counters
    }
}

/// Runs until shutdown is requested. Keeps retrying while no dashboard answers.
///
/// # Errors
/// The `--listen` address cannot be bound.
pub(crate) async fn run(options: Options, log: telemetry::Handle) -> anyhow::Result<()> {
    let shutdown = Shutdown::on_signals().context("install signal handlers")?;
    let metrics = Metrics::new("ha");
    let counters = Counters::register(&metrics);
    let password = match options.listen {
        Some(_) => PASSWORD.read_for_port(None)?,
        None => PASSWORD.read(None)?.unwrap_or_default(),
    };
    if let Some(listen) = &options.listen {
        let listener = http::bind(listen).await?;
        let routes = Standard::new(metrics).log(log).routes();
        let guarded = Guard::read_only(&password).over(routes);
        tokio::spawn(http::serve(listener, guarded, shutdown.clone()));
    }
    options.base.started();
    let interval = options.interval();
    let dashboards = options.dashboard.join(",");
    let maintains = !options.no_maintains;
    tracing::info!(
        version = build::version(),
        dashboards,
        ?interval,
        maintains,
        "starting"
    );
    // A dashboard relies on codis-ha for failover only if it is not a mere observer.
    let program = if maintains {
        "codis-ha"
    } else {
        "codis-ha-observer"
    };
    let mut watch = Watch {
        client: Client::new(CONNECT_MAX, READ_MAX)
            .as_program(program)
            .with_password(&password),
        judge: Judge::new(interval),
        began: Instant::now(),
        endpoint: None,
        next: 0,
        last_error: None,
        logged: Vec::new(),
        counters,
        options,
    };
    let mut ticks = tokio::time::interval(interval);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            () = shutdown.requested() => return Ok(()),
            _ = ticks.tick() => {}
        }
        tokio::select! {
            () = shutdown.requested() => return Ok(()),
            () = watch.check() => {}
        }
    }
}

/// The dashboard that answered last, and the secret of its product.
#[derive(Clone, Debug)]
struct Endpoint {
    addr: String,
    xauth: String,
}

#[derive(Debug)]
struct Watch {
    options: Options,
    client: Client,
    judge: Judge,
    began: Instant,
    endpoint: Option<Endpoint>,
    /// The index of the next address to try.
    next: usize,
    /// Why the last read failed.
    last_error: Option<String>,
    /// The reasons for not acting that were logged last.
    logged: Vec<String>,
    counters: Counters,
}

impl Watch {
    fn now(&self) -> Time {
        Time::from_origin(self.began.elapsed())
    }

    /// Runs one health check and acts on its result.
    async fn check(&mut self) {
        let (endpoint, stats) = match self.read().await {
            Ok(read) => read,
            Err(error) => return self.handle_silence(&error),
        };
        self.counters.polls.inc();
        if self.last_error.take().is_some() {
            tracing::info!(dashboard = endpoint.addr, "dashboard answers again");
        }
        let now = self.now();
        for line in self.judge.handle_stats(now, &stats) {
            tracing::info!("{line}");
        }
        let probed = probe::ask(self.judge.suspects(&stats)).await;
        let Judgement { act, why_not } = self.judge.decide(self.now(), &stats, &probed);
        self.log_reasons(why_not);
        match act {
            None => {}
            Some(act) if self.options.no_maintains => {
                tracing::warn!(?act, "skipped: --no-maintains is set");
            }
            Some(act) => self.carry_out(&endpoint, &act).await,
        }
    }

    /// Reads the statistics from the dashboard that answered last, or from the next one in the
    /// list.
    async fn read(&mut self) -> Result<(Endpoint, Stats), ClientError> {
        let endpoint = match self.endpoint.take() {
            Some(endpoint) => endpoint,
            None => self.find().await?,
        };
        let path = format!("/api/topom/stats/{}", endpoint.xauth);
        let stats: Stats = self.client.get(&endpoint.addr, &path).await?;
        self.endpoint = Some(endpoint.clone());
        Ok((endpoint, stats))
    }

    async fn find(&mut self) -> Result<Endpoint, ClientError> {
        let dashboards = &self.options.dashboard;
        let addr = dashboards[self.next % dashboards.len()].clone();
        self.next += 1;
        let model: Topom = self.client.get(&addr, "/api/topom/model").await?;
        let xauth = xauth::dashboard(&model.product_name);
        Ok(Endpoint { addr, xauth })
    }

    fn handle_silence(&mut self, error: &ClientError) {
        self.counters.polls_failed.inc();
        self.judge.handle_silence();
        let error = error.to_string();
        if self.last_error.as_ref() != Some(&error) {
            tracing::warn!("cannot read the dashboard, no failover until it answers: {error}");
        }
        self.last_error = Some(error);
    }

    /// Logs the reasons for not acting that are new.
    fn log_reasons(&mut self, why_not: Vec<String>) {
        for reason in why_not
            .iter()
            .filter(|reason| !self.logged.contains(reason))
        {
            tracing::warn!("not acting: {reason}");
        }
        self.logged = why_not;
    }

    async fn carry_out(&mut self, endpoint: &Endpoint, act: &Act) {
        let client = self.client.with_total_timeout(ACT_MAX);
        let done = act::carry_out(&client, &endpoint.addr, &endpoint.xauth, act).await;
        self.judge.handle_acted(self.now(), act);
        match done {
            Ok(()) => {
                self.counters.acts.inc();
                tracing::warn!(?act, "done");
            }
            Err(error) => {
                self.counters.acts_failed.inc();
                self.judge.handle_failed(act, &error.to_string());
                tracing::error!(?act, "refused or unanswered: {error}");
            }
        }
    }
}
