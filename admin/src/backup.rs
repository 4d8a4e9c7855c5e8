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
use tokio_util::sync::CancellationToken;

use crate::command::{BackupCommand, LaterFlags, Writing};
use crate::dashboard::Dashboard;
use crate::import::stop_signals;
use crate::output::{Answer, note};
use product::Product;
use target::Target;

/// How long a command may take to end in order after a signal.
const STOP_MAX: Duration = Duration::from_secs(25);

/// Runs a command for backups. A signal ends it in order, and a second one at once.
pub async fn run(
    connect: impl AsyncFnOnce() -> anyhow::Result<Dashboard>,
    command: &BackupCommand,
    flags: LaterFlags,
) -> anyhow::Result<Answer> {
    let mut signals = stop_signals().context("install signal handlers")?;
    let stop = CancellationToken::new();
    let interrupt = async {
        let interrupted = anyhow!("interrupted by {}", signals::name(signals.next().await));
        let context = match command {
            BackupCommand::Create(_) => create::FAILED,
            BackupCommand::Follow { .. } => follow::UNSAVED,
            BackupCommand::Restore(it) if it.confirm => restore::INCOMPLETE,
            _ => return interrupted,
        };
        stop.cancel();
        let _ = tokio::time::timeout(STOP_MAX, signals.next()).await;
        interrupted.context(context)
    };
    tokio::select! {
        outcome = dispatch(connect, command, flags, &stop) => outcome,
        error = interrupt => Err(error),
    }
}

async fn dispatch(
    connect: impl AsyncFnOnce() -> anyhow::Result<Dashboard>,
    command: &BackupCommand,
    flags: LaterFlags,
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
        BackupCommand::Restore(wanted) => {
            Box::pin(restore::run(&connect().await?, wanted, flags.newer, stop)).await
        }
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
