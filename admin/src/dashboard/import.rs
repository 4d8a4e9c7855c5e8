//! `--import` and `--verify`: copy the data of other servers into the product, and compare it.
//!
//! The data is copied while clients use the source, and their writes are followed. The cut-over
//! pauses writes at the source, copies the last changes, and compares the data. Keys are written to
//! the masters of the product directly, so a failover or a migration restarts the import.

mod running;
mod sources;

use std::collections::{BTreeMap, BTreeSet};
use std::io::IsTerminal as _;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use anyhow::{Context as _, bail, ensure};
use codis_core::api::Stats;
use codis_core::model::ActionState;
use codis_core::slot::{SLOTS, SlotId};
use codis_runtime::peer::Login;
use codis_runtime::secret::Secret;
use codis_transfer::{Comparison, Manifest, Names, Progress, compare};
use futures_util::future::{BoxFuture, FutureExt as _, select_all};
use running::Running;
use serde_json::json;
use sources::Source;
use tokio::sync::oneshot;
use tokio::task::JoinSet;

use super::Dashboard;
use crate::cli::Options;
use crate::output::Answer;
use crate::progress::Bar;

/// How often the progress is shown and the masters are checked.
const LOOK_EVERY: Duration = Duration::from_secs(1);
/// How long writes at the source are paused: the time to switch clients to the proxies.
const PAUSE: Duration = Duration::from_secs(300);
/// The value of every n-th key is compared.
const COMPARE_EVERY: u64 = 100;
/// How often the import is started.
const TRIES_MAX: u32 = 20;

/// The master of each slot.
type Masters = BTreeMap<SlotId, String>;

/// Imports data, and compares it.
pub async fn run(dashboard: &Dashboard, options: &Options) -> anyhow::Result<Answer> {
    let logins = Logins::read(options)?;
    let sources = sources::open(options.needed("from")?, &logins.source).await?;
    check(&sources, &logins, &masters(dashboard).await?).await?;
    // No other import has these names. Each try kills the connections of the one before.
    let began = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    let names = format!("import-{}-{}", std::process::id(), began.as_nanos());
    let manifest = |_| tempfile::tempfile().map(|file| Arc::new(Manifest::new(file)));
    let manifests: Result<_, _> = sources.iter().map(manifest).collect();
    let is_asked = !options.has("cut-over") && std::io::stdin().is_terminal();
    let mut import = Import {
        dashboard,
        logins: &logins,
        sources: &sources,
        names: Names::new(&names, ""),
        manifests: manifests.context("create a file for the names of copied keys; see TMPDIR")?,
        enter: is_asked.then(|| enter().boxed()),
    };
    let mut tries = 0;
    loop {
        let masters = masters(dashboard).await?;
        tries += 1;
        match import.attempt(&masters).await {
            Ok(()) => {
                eprintln!(
                    "codis-admin: the product has all data: point clients to its proxies within \
                     {} s; comparing",
                    PAUSE.as_secs()
                );
                return report(&sources, &logins, &masters).await;
            }
            Err(error) if tries == TRIES_MAX || error.is::<sources::Changed>() => {
                return Err(error);
            }
            Err(error) => eprintln!("codis-admin: {error:#}; beginning anew"),
        }
        tokio::time::sleep(LOOK_EVERY).await;
    }
}

/// `--verify`: only compares.
pub async fn verify(dashboard: &Dashboard, options: &Options) -> anyhow::Result<Answer> {
    let logins = Logins::read(options)?;
    let sources = sources::open(options.needed("from")?, &logins.source).await?;
    report(&sources, &logins, &masters(dashboard).await?).await
}

/// Refuses servers of the product, under any address, and replicas: to pause a replica does not
/// stop the writes at its master.
async fn check(sources: &[Source], logins: &Logins, masters: &Masters) -> anyhow::Result<()> {
    let mut own = BTreeMap::new();
    for addr in masters.values().collect::<BTreeSet<_>>() {
        let info = sources::info(addr, &logins.product).await?;
        own.extend(info.get("run_id").map(|id| (id.clone(), addr)));
    }
    for Source { addr, .. } in sources {
        let info = sources::info(addr, &logins.source).await?;
        if let Some(server) = info.get("run_id").and_then(|id| own.get(id)) {
            bail!("{addr} is a server of this product: {server}");
        }
        let field = |name: &str| info.get(name).map_or("?", String::as_str);
        ensure!(
            field("role") == "master",
            "{addr} is a replica: name its master, {}:{}",
            field("master_host"),
            field("master_port")
        );
    }
    Ok(())
}

#[derive(Clone)]
struct Logins {
    source: Login,
    product: Login,
}

impl Logins {
    fn read(options: &Options) -> anyhow::Result<Self> {
        let source = Secret::of("CODIS_FROM_AUTH").read(options.text("from-auth"))?;
        let product = Secret::PRODUCT.read(options.text("auth"))?;
        Ok(Self {
            source: Login::with_password(&source.unwrap_or_default()),
            product: Login::with_password(&product.unwrap_or_default()),
        })
    }
}

/// The master of each slot. Fails if a slot has none, or migrates.
async fn masters(dashboard: &Dashboard) -> anyhow::Result<Masters> {
    masters_in(&dashboard.fresh_stats().await?)
}

fn masters_in(stats: &Stats) -> anyhow::Result<Masters> {
    let first = |id: u32| {
        let group = stats.group.models.iter().find(|group| group.id == id)?;
        Some(group.servers.first()?.addr.clone())
    };
    let mut masters = Masters::new();
    for slot in &stats.slots {
        ensure!(
            slot.action.state == ActionState::Nothing,
            "slot {} is migrating: import when all slots are at rest",
            slot.id
        );
        let master = first(slot.group_id);
        let master = master.with_context(|| format!("slot {} has no server", slot.id))?;
        masters.extend(SlotId::new(slot.id).map(|id| (id, master)));
    }
    ensure!(masters.len() == SLOTS, "not all slots are assigned");
    Ok(masters)
}

/// What all tries of an import share.
struct Import<'a> {
    dashboard: &'a Dashboard,
    logins: &'a Logins,
    sources: &'a [Source],
    names: Names,
    /// One for each source.
    manifests: Vec<Arc<Manifest>>,
    /// Completes at the next Enter. It outlives a failed try, as its thread still reads the line.
    enter: Option<BoxFuture<'static, ()>>,
}

impl Import<'_> {
    async fn attempt(&mut self, masters: &Masters) -> anyhow::Result<()> {
        self.check_sources().await?;
        let mut running = self.copy(masters).await?;
        if let Some(line) = &mut self.enter {
            eprintln!(
                "codis-admin: everything is copied, and what clients write is followed. Press \
                 Enter to cut over: the source then takes no writes for {} s",
                PAUSE.as_secs()
            );
            let ended = select_all(running.iter_mut().map(|it| it.ended().boxed()));
            tokio::select! {
                () = &mut *line => *line = enter().boxed(),
                (why, ..) = ended => bail!(why),
                changed = watch(self.dashboard, masters, || {}) => return Err(changed),
            }
        }
        let over = self.cut_over(&mut running, masters).await;
        if over.is_err() {
            // Clients can write to the source while the import starts again.
            for source in self.sources {
                source.resume(&self.logins.source).await;
            }
        }
        over
    }

    async fn check_sources(&self) -> anyhow::Result<()> {
        for source in self.sources {
            source.check(&self.logins.source).await?;
        }
        Ok(())
    }

    /// Copies all sources side by side, until all are in sync.
    async fn copy(&self, masters: &Masters) -> anyhow::Result<Vec<Running>> {
        let progress = Arc::new(Progress::default());
        let keys = sources::keys(self.sources, &self.logins.source).await?;
        let bar = Bar::new("keys copied", keys);
        let mut copies = JoinSet::new();
        for (source, manifest) in self.sources.iter().zip(&self.manifests) {
            let shown = (progress.clone(), self.names.hold());
            let source = (source.addr.clone(), manifest.clone());
            copies.spawn(Running::copy(
                source,
                self.logins.clone(),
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
        }
    }

    async fn cut_over(&self, running: &mut [Running], masters: &Masters) -> anyhow::Result<()> {
        for source in self.sources {
            source.pause(&self.logins.source, PAUSE).await?;
        }
        for copy in running {
            copy.complete().await?;
        }
        self.check_sources().await?;
        compare_masters(&self.dashboard.fresh_stats().await?, masters)
    }
}

/// Waits for the Enter key. The thread that reads it ends with the process.
async fn enter() {
    let (sender, line) = oneshot::channel();
    std::thread::spawn(move || {
        let _read = std::io::stdin().read_line(&mut String::new());
        let _gone = sender.send(());
    });
    let _ended = line.await;
}

/// Checks the masters until they change.
async fn watch(dashboard: &Dashboard, masters: &Masters, mut each: impl FnMut()) -> anyhow::Error {
    loop {
        tokio::time::sleep(LOOK_EVERY).await;
        each();
        // A dashboard that fails over changes nothing: the keys go to the masters directly.
        let Ok(stats) = dashboard.fresh_stats().await else {
            continue;
        };
        if let Err(changed) = compare_masters(&stats, masters) {
            return changed;
        }
    }
}

fn compare_masters(stats: &Stats, masters: &Masters) -> anyhow::Result<()> {
    ensure!(
        masters_in(stats)? == *masters,
        "a master of the product was replaced, or slots have moved"
    );
    Ok(())
}

/// Compares all sources with the product.
async fn report(sources: &[Source], logins: &Logins, masters: &Masters) -> anyhow::Result<Answer> {
    let all = sources::keys(sources, &logins.source).await?;
    let bar = Bar::new("keys compared", all);
    let (mut lines, mut values, mut is_same) = (String::new(), Vec::new(), true);
    let mut before = 0;
    for source in sources {
        let show = |found: &Comparison| {
            bar.at(before + usize::try_from(found.keys).unwrap_or(usize::MAX));
        };
        let (from, to) = ((&*source.addr, &logins.source), (masters, &logins.product));
        let found = compare(from, to, COMPARE_EVERY, show).await?;
        before += usize::try_from(found.keys).unwrap_or(usize::MAX);
        is_same &= found.found == found.keys && found.different == 0;
        lines.push_str(&format!(
            "{}: {} of {} keys are in the product; {} values compared, {} differ\n",
            source.addr, found.found, found.keys, found.compared, found.different
        ));
        for key in &found.named {
            lines.push_str(&format!("  {key}\n"));
        }
        values.push(json!({
            "source": source.addr, "keys": found.keys, "found": found.found,
            "compared": found.compared, "different": found.different, "examples": found.named,
        }));
    }
    drop(bar);
    ensure!(is_same, "the product lacks data of the source:\n{lines}");
    Answer::lines(lines, &values)
}
