//! `codis-admin backup` (`docs/design/0035-backups.md`). [`codis_backup`] makes its decisions.
//!
//! A [`feed`] reads the snapshot and the stream of one group into the [`spool`]. A [`chain`] has
//! the feeds of one backup. The [`writer`] puts their files into the [`target`]. The [`catalog`]
//! and the [`reader`] read those back, and [`load`] sends a group to a temporary server.

mod archive;
mod catalog;
mod chain;
mod create;
mod feed;
mod follow;
mod legacy;
mod list;
mod load;
mod mounts;
mod owner;
mod product;
mod prune;
mod reader;
mod restore;
mod spool;
mod target;
mod verify;
mod writer;

use std::time::{Duration, SystemTime};

use anyhow::{Context as _, anyhow};
use codis_runtime::signals;
use product::Product;
use target::Target;
use tokio_util::sync::CancellationToken;

use crate::command::{BackupCommand, BackupRestore, Writing};
use crate::dashboard::Dashboard;
use crate::import::stop_signals;
use crate::output::{Answer, note};

/// How long a command may take to end in order after a signal.
const STOP_MAX: Duration = Duration::from_secs(25);

/// Runs a command for backups.
pub(crate) async fn run(
    connect: impl AsyncFnOnce() -> anyhow::Result<Dashboard>,
    command: &BackupCommand,
) -> anyhow::Result<Answer> {
    let unfinished = match command {
        BackupCommand::Create(_) => Some(create::FAILED),
        BackupCommand::Follow { .. } => Some(follow::UNSAVED),
        BackupCommand::Restore(wanted) => return restore(&connect().await?, wanted).await,
        _ => None,
    };
    until_signal(unfinished, async |stop| {
        dispatch(connect, command, stop).await
    })
    .await
}

/// Runs `backup restore`.
pub(crate) async fn restore(
    dashboard: &Dashboard,
    wanted: &BackupRestore,
) -> anyhow::Result<Answer> {
    let unfinished = wanted.confirm.then_some(restore::INCOMPLETE);
    let work = async |stop: &_| Box::pin(restore::run(dashboard, wanted, stop)).await;
    until_signal(unfinished, work).await
}

/// A signal ends `work` in order if it would leave something `unfinished`, and a second one at
/// once.
async fn until_signal(
    unfinished: Option<&'static str>,
    work: impl AsyncFnOnce(&CancellationToken) -> anyhow::Result<Answer>,
) -> anyhow::Result<Answer> {
    let mut signals = stop_signals().context("install signal handlers")?;
    let stop = CancellationToken::new();
    let interrupt = async {
        let interrupted = anyhow!("interrupted by {}", signals::name(signals.next().await));
        let Some(context) = unfinished else {
            return interrupted;
        };
        stop.cancel();
        let _ = tokio::time::timeout(STOP_MAX, signals.next()).await;
        interrupted.context(context)
    };
    tokio::select! {
        outcome = work(&stop) => outcome,
        error = interrupt => Err(error),
    }
}

async fn dispatch(
    connect: impl AsyncFnOnce() -> anyhow::Result<Dashboard>,
    command: &BackupCommand,
    stop: &CancellationToken,
) -> anyhow::Result<Answer> {
    match command {
        BackupCommand::Create(writing) => write(&connect().await?, writing, None, stop)
            .await
            .context(create::FAILED),
        BackupCommand::Follow {
            writing,
            base_every,
        } => write(&connect().await?, writing, Some(*base_every), stop).await,
        BackupCommand::List { target } => list::run(&Target::open(target)?).await,
        BackupCommand::Verify { target, id } => {
            Box::pin(verify::run(&Target::open(target)?, id.as_deref())).await
        }
        BackupCommand::Restore(_) => unreachable!("it handles signals by itself"),
        BackupCommand::Prune {
            target,
            keep,
            confirm,
        } => {
            let target = Target::open(target)?;
            let (answer, left) = prune::run(&target, *keep, *confirm).await?;
            // The command needs no dashboard. The next backup updates the status too.
            if let Some(left) = left
                && let Ok(dashboard) = connect().await
            {
                product::note_pruned(&dashboard, &target, &left).await;
            }
            Ok(answer)
        }
        BackupCommand::Forget { target } => {
            connect()
                .await?
                .put("backup/forget", &[&target::name_of(target)?])
                .await
        }
        BackupCommand::Release { target, id } => prune::release(&Target::open(target)?, id).await,
    }
}

/// Creates one backup, or follows with a new one every `base_every` seconds.
async fn write(
    dashboard: &Dashboard,
    writing: &Writing,
    base_every: Option<u64>,
    stop: &CancellationToken,
) -> anyhow::Result<Answer> {
    let product = unless(
        stop,
        Product::open(dashboard, writing, base_every.is_some()),
    )
    .await?;
    let work = async {
        let checked = unless(stop, owner::check(&product, writing)).await;
        let catalog = checked.with_context(|| format!("cannot write to {}", product.target))?;
        let Some(seconds) = base_every else {
            return unless(stop, Box::pin(create::run(&product, &catalog))).await;
        };
        Box::pin(follow::run(
            &product,
            &catalog,
            seconds.cast_signed() * 1000,
            stop,
        ))
        .await?;
        Ok(Answer::Done)
    };
    let outcome = tokio::select! {
        error = product.poll() => Err(error),
        outcome = work => outcome,
    };
    product.show_failure(outcome.as_ref().err().filter(|_| !stop.is_cancelled()));
    product.close().await;
    outcome
}

/// Runs `work`, and fails as soon as a signal has arrived.
async fn unless<T>(
    stop: &CancellationToken,
    work: impl Future<Output = anyhow::Result<T>>,
) -> anyhow::Result<T> {
    stop.run_until_cancelled(work)
        .await
        .context("interrupted by a signal")?
}

fn now_ms() -> i64 {
    let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    i64::try_from(now.as_millis()).unwrap_or(i64::MAX)
}

fn report(text: impl std::fmt::Display) {
    note(&format!("codis-admin: {text}\n"));
}
