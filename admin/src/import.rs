//! `--import` and `--verify`: copy the data of other servers into the product, and compare it.
//!
//! The data is copied while clients use the source, and their writes are followed. The cut-over
//! pauses writes at the source, copies the last changes, and compares the data. Keys are written to
//! the masters of the product directly, so a failover or a migration restarts the import.
//!
//! Nothing is written before the preflight has passed, and the sources stay paused only after the
//! comparison has.

mod claim;
mod comparison;
mod confirm;
pub(crate) mod evictions;
pub(crate) mod files;
pub(crate) mod masters;
pub(crate) mod members;
mod pause;
mod preflight;
pub(crate) mod running;
pub(crate) mod sentinels;
pub(crate) mod sources;
mod transfers;
mod unfinished;

use std::io::IsTerminal as _;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use anyhow::{Context as _, anyhow, ensure};
use claim::Claim;
use codis_runtime::peer::{self, Login};
use codis_runtime::secret::Secret;
use codis_runtime::signals::{self, SIGHUP, SIGINT, SIGTERM, Signals};
use codis_transfer::{Accepted, Error, Failure, Manifest, Names, Obstacle, Progress};
use comparison::report;
use evictions::Evictions;
use futures_util::future::{FutureExt as _, join_all, select_all};
use masters::{Masters, PinsChanged};
use pause::Pause;
use running::{Purpose, Running};
use sentinels::Danger;
use sources::Source;
use tokio::task::JoinSet;
use unfinished::{Leftovers, Unfinished};

use crate::command;
use crate::dashboard::Dashboard;
use crate::output::{Answer, note};
use crate::progress::Bar;

/// How often the progress is shown and the masters are checked.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// The maximum number of attempts.
const TRIES_MAX: u32 = 20;

/// How far an import goes, and how its result is printed.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Options {
    pub cut_over: bool,
    pub dry_run: bool,
    pub as_json: bool,
}

/// Imports data, and compares it.
pub(crate) async fn run(
    dashboard: &Dashboard,
    source: &command::Source,
    options: Options,
    accepted: &Accepted,
) -> anyhow::Result<Answer> {
    let (mut sources, product) = open(source).await?;
    sources::count_transfers(&mut sources).await?;
    let mut signals = stop_signals().context("install signal handlers")?;
    let outcome = tokio::select! {
        outcome = import(dashboard, (options, accepted), &mut sources, &product) => outcome,
        signal = signals.next() => {
            Err(anyhow!("interrupted by {}", signals::name(signal)).context(Incomplete))
        }
    };
    // Printed here, because only exit code 0 may leave the sources paused.
    let outcome = outcome.and_then(|answer| answer.show(options.as_json).context(Incomplete));
    if outcome.is_err() {
        resume(&sources).await;
    }
    outcome.map(|()| Answer::Printed)
}

/// Catches the signals that would end the process. Ignored ones stay ignored, as under `nohup`.
pub(crate) fn stop_signals() -> std::io::Result<Signals> {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let ignored = mask.and_then(|it| u64::from_str_radix(it.trim(), 16).ok());
    let mut caught = vec![SIGHUP, SIGINT, SIGTERM];
    caught.retain(|signal| ignored.unwrap_or(0) & (1 << (signal - 1)) == 0);
    Signals::listen(&caught)
}

async fn resume(sources: &[Source]) {
    join_all(sources.iter().map(Source::resume)).await;
}

async fn import(
    dashboard: &Dashboard,
    (options, accepted): (Options, &Accepted),
    sources: &mut [Source],
    product: &Login,
) -> anyhow::Result<Answer> {
    let first = Masters::of(&dashboard.fresh_stats().await?)?;
    preflight::check_roles(sources, product, &first).await?;
    let is_asked = !options.cut_over && !sources.iter().all(Source::is_file);
    ensure!(
        !is_asked || options.dry_run || std::io::stdin().is_terminal(),
        "the import ends with a cut-over that pauses writes at the source, and there is no \
         terminal to confirm it: add --cut-over, or run it at a terminal; nothing was changed"
    );
    // No other import has this name. Each attempt kills the connections of the previous one.
    let began = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    let name = format!("import-{}-{}", std::process::id(), began.as_nanos());
    let found = preflight::run(sources, (product, &first), accepted, is_asked).await?;
    ensure!(
        found.obstacles.is_empty(),
        "the preflight failed, and nothing was changed:\n{}{}",
        found.text,
        found.obstacles.join("\n")
    );
    let claim = Claim::take(&name, sources, (&first, product)).await;
    let _claim = claim.context("the preflight failed, and nothing was changed")?;
    let manifest = |_| tempfile::tempfile().map(|file| Arc::new(Manifest::new(file)));
    let manifests: Result<_, _> = sources.iter().map(manifest).collect();
    let manifests = manifests.context("create a file for the names of copied keys; see TMPDIR")?;
    if options.dry_run {
        return Answer::lines(found.text, &found.servers);
    }
    if !options.as_json {
        note(&found.text);
    }
    let import = Import {
        dashboard,
        product,
        sources,
        names: Names::new(&name, ""),
        name: &name,
        unfinished: Unfinished::mark(sources, (&first, product)).await?,
        manifests,
        accepted,
        is_asked,
    };
    import.retry(&first).await.map_err(|error| {
        // After `Changed` the product may have the last copy, which must not be flushed.
        let has_advice = error.is::<Incomplete>()
            || error.is::<Leftovers>()
            || error.is::<sources::Changed>()
            || matches!(error.downcast_ref(), Some(Danger::Replaced { .. }));
        match has_advice {
            true => error,
            false => error.context(Incomplete),
        }
    })
}

/// `--verify`: only compares.
pub(crate) async fn verify(
    dashboard: &Dashboard,
    source: &command::Source,
) -> anyhow::Result<Answer> {
    let (sources, product) = open(source).await?;
    let masters = Masters::of(&dashboard.fresh_stats().await?)?;
    report(&sources, &product, &masters, None).await
}

/// Returns the sources, and the login of the product's servers.
async fn open(source: &command::Source) -> anyhow::Result<(Vec<Source>, Login)> {
    let auth = Secret::of("CODIS_FROM_AUTH").read(source.from_auth.as_deref())?;
    // An unreadable file must not show only at the cut-over.
    sentinels::auth()?;
    let product = Login::from_environment(source.auth.as_deref())?;
    let sources = sources::open(&source.from, &auth.unwrap_or_default()).await?;
    Ok((sources, product))
}

/// The context of an error after which the import is not retried.
#[derive(Debug, thiserror::Error)]
#[error(
    "the import is incomplete: keep the clients at the source, which takes writes. The next \
     import fails if copied keys are deleted there meanwhile, so if the source is intact and this \
     cluster has no data of its own, first run FLUSHALL on its masters. Keys that were being \
     copied may be partial. Cause"
)]
struct Incomplete;

pub(crate) fn is_permanent(error: &anyhow::Error) -> bool {
    let is_obstacle = |error: &Error| error.obstacle().is_some();
    let is_denied = |error: &peer::Error| is_obstacle(&Error::of_peer("", error.clone()));
    error.is::<Incomplete>()
        || error.is::<Obstacle>()
        || error.is::<Danger>()
        || error.is::<Leftovers>()
        || error.is::<sources::Changed>()
        || error.is::<transfers::Moved>()
        || error.is::<PinsChanged>()
        || error.is::<claim::Taken>()
        || error.downcast_ref().is_some_and(is_obstacle)
        || error.downcast_ref().is_some_and(is_denied)
}

/// The state that all attempts of an import share.
struct Import<'a> {
    dashboard: &'a Dashboard,
    product: &'a Login,
    sources: &'a [Source],
    name: &'a str,
    names: Names,
    unfinished: Unfinished,
    /// One for each source.
    manifests: Vec<Arc<Manifest>>,
    accepted: &'a Accepted,
    /// The cut-over needs a confirmation at the terminal.
    is_asked: bool,
}

impl Import<'_> {
    async fn retry(&self, first: &Masters) -> anyhow::Result<Answer> {
        let mut tries = 0;
        loop {
            tries += 1;
            let outcome = match self.dashboard.fresh_stats().await {
                Ok(stats) => self.attempt(&first.refreshed(&stats)?).await,
                Err(error) => Err(error),
            };
            for source in self.sources.iter().filter(|_| outcome.is_err()) {
                if let Err(cause @ Danger::Replaced { .. }) = sentinels::check_master(source).await
                {
                    return Err(cause.into());
                }
            }
            match outcome {
                Err(error) if tries < TRIES_MAX && !is_permanent(&error) => {
                    resume(self.sources).await;
                    note(&format!("codis-admin: {error:#}; retrying\n"));
                }
                outcome => return outcome,
            }
            tokio::time::sleep(LOOK_EVERY).await;
        }
    }

    async fn attempt(&self, masters: &Masters) -> anyhow::Result<Answer> {
        self.check_sources().await?;
        let mut claim = Claim::take(self.name, self.sources, (masters, self.product)).await?;
        let evictions = Evictions::count(masters, self.product).await?;
        let mut running = self.copy(masters).await?;
        self.check_sources().await?;
        // A copy sees only the caveats that arise while it runs.
        for source in self.sources.iter().filter(|it| !it.is_file()) {
            if let Some(caveat) = masters
                .caveats(source, self.product, self.accepted)
                .await?
                .pop()
            {
                return Err(running::error(Failure::Stopped(Obstacle::Caveat(caveat))));
            }
        }
        if self.is_asked {
            let ended = select_all(running.iter_mut().map(|it| it.ended().boxed()));
            tokio::select! {
                confirmed = self.confirm() => confirmed?,
                (failure, ..) = ended => return Err(running::error(failure)),
                changed = watch(self.dashboard, masters, || {}) => return Err(changed),
                moved = self.watch_sources() => return Err(moved),
            }
        } else {
            // A sentinel may have been down, or not yet configured, during the preflight.
            self.check_sentinels().await?;
        }
        claim.check()?;
        self.cut_over(running, masters, &evictions).await
    }

    /// Asks until the operator confirms the cut-over while no sentinel can replace a source.
    async fn confirm(&self) -> anyhow::Result<()> {
        let question = "everything is copied, and what clients write is followed. Press Enter to \
                        cut over: the source then takes no more writes";
        let mut checked = self.check_sentinels().await;
        loop {
            if let Err(error) = checked {
                let Some(Danger::Armed(..) | Danger::Silent(..)) = error.downcast_ref() else {
                    return Err(error);
                };
                note(&format!(
                    "codis-admin: not ready for the cut-over: {error}\n"
                ));
            }
            confirm::ask(question).await.context(Incomplete)?;
            checked = self.check_sentinels().await;
            if checked.is_ok() {
                return checked;
            }
        }
    }

    async fn check_sentinels(&self) -> anyhow::Result<()> {
        for source in self.sources {
            sentinels::check(source, &sentinels::find(source).await?).await?;
        }
        Ok(())
    }

    async fn check_sources(&self) -> anyhow::Result<()> {
        for source in self.sources {
            source.check().await?;
        }
        Ok(())
    }

    /// Checks the sources that may exchange keys, until they do.
    async fn watch_sources(&self) -> anyhow::Error {
        loop {
            tokio::time::sleep(LOOK_EVERY).await;
            for source in self.sources.iter().filter(|it| it.may_exchange_keys()) {
                // A source that fails in another way ends its copy.
                if let Err(error) = source.check().await
                    && (error.is::<sources::Changed>() || error.is::<transfers::Moved>())
                {
                    return error;
                }
            }
        }
    }

    /// Copies all sources concurrently, until all are in sync.
    async fn copy(&self, masters: &Masters) -> anyhow::Result<Vec<Running>> {
        let progress = Arc::new(Progress::default());
        let keys = sources::keys(self.sources).await?;
        let bar = Bar::new("keys copied", keys);
        let mut copies = JoinSet::new();
        for (source, manifest) in self.sources.iter().zip(&self.manifests) {
            let shown = (progress.clone(), self.names.hold());
            let purpose = match source.is_file() {
                true => Purpose::File(manifest.clone()),
                false if source.must_be_idle() => Purpose::IdleServer(manifest.clone()),
                false => Purpose::Server(manifest.clone()),
            };
            copies.spawn(Running::copy(
                source.route(self.product),
                (purpose, self.accepted.clone()),
                shown,
                masters.clone(),
            ));
        }
        let copying = async {
            let mut running = Vec::new();
            while let Some(copied) = copies.join_next().await {
                running.push(copied??);
            }
            Ok(running)
        };
        let show = || {
            let figures = progress.figures();
            bar.at(usize::try_from(figures.keys).unwrap_or(usize::MAX));
            bar.tell(&format!("{} MiB", figures.bytes >> 20));
        };
        tokio::select! {
            running = copying => running,
            changed = watch(self.dashboard, masters, show) => Err(changed),
            moved = self.watch_sources() => Err(moved),
        }
    }

    /// Pauses the sources, copies their last changes, and compares. After an error the caller must
    /// resume the sources.
    async fn cut_over(
        &self,
        running: Vec<Running>,
        masters: &Masters,
        evictions: &Evictions,
    ) -> anyhow::Result<Answer> {
        let mut pause = Pause::begin(self.sources).await?;
        let finish = async {
            for mut copy in running {
                copy.complete().await?;
            }
            self.check_sources().await?;
            let stats = self.dashboard.fresh_stats().await?;
            masters.check_unchanged(&stats)?;
            note(&members::confirm(&stats, self.product).await?);
            let imported = sources::keys(self.sources).await?;
            let product = (masters, self.product);
            if let Some(warning) = self.unfinished.check(imported, product).await? {
                note(&warning);
            }
            anyhow::Ok(report(self.sources, self.product, masters, Some(evictions)).await)
        };
        let compared = tokio::select! {
            compared = finish => compared?,
            leak = pause.keep() => return Err(anyhow!(leak).context(Incomplete)),
        };
        let verified = self.verify(&mut pause, compared, masters).await;
        let answer = verified.context(Incomplete)?;
        for Source { addr, .. } in pause.refused() {
            note(&format!(
                "codis-admin: {addr} can't pause its clients: their next writes are lost\n"
            ));
        }
        if !self.sources.iter().all(Source::is_file) {
            let except = if masters.may_evict {
                " that it has not evicted"
            } else {
                ""
            };
            note(&format!(
                "codis-admin: the product has all data{except}: point clients to its proxies\n{}",
                pause.describe()
            ));
        }
        Ok(answer)
    }

    /// Accepts a comparison if neither the sources nor the masters changed meanwhile.
    async fn verify(
        &self,
        pause: &mut Pause<'_>,
        compared: anyhow::Result<Answer>,
        masters: &Masters,
    ) -> anyhow::Result<Answer> {
        // A late write is the cause of any difference, so it is reported first.
        for source in self.sources {
            source.check_idle().await?;
            sentinels::check_master(source).await?;
        }
        pause.check().await?;
        let answer = compared?;
        self.check_sources().await?;
        masters.check_unchanged(&self.dashboard.fresh_stats().await?)?;
        pause.extend().await?;
        self.unfinished.finish((masters, self.product)).await?;
        Ok(answer)
    }
}

/// Returns the number of keys of all masters.
async fn product_keys(masters: &Masters, login: &Login) -> anyhow::Result<usize> {
    let mut keys = 0;
    for addr in masters.addrs() {
        keys += sources::keys_at(addr, login).await?;
    }
    Ok(keys)
}

/// Checks the masters until they change.
pub(crate) async fn watch(
    dashboard: &Dashboard,
    masters: &Masters,
    mut each: impl FnMut(),
) -> anyhow::Error {
    loop {
        tokio::time::sleep(LOOK_EVERY).await;
        each();
        // A dashboard that fails over changes nothing: the keys go to the masters directly.
        let Ok(stats) = dashboard.fresh_stats().await else {
            continue;
        };
        if let Err(changed) = masters.check_unchanged(&stats) {
            return changed;
        }
    }
}
