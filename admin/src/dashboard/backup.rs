//! `codis-admin backup` (`docs/design/0035-backups.md`).
//!
//! A [`feed`] reads the snapshot and the stream of one group into the [`spool`]. A [`chain`] has
//! the feeds of one backup. The [`writer`] puts their files and an [`index`] into the [`target`].
//! The [`catalog`] reads those back, and [`stage`] loads a group into a temporary server.

mod catalog;
mod chain;
mod create;
mod feed;
mod follow;
mod history;
mod index;
mod legacy;
mod list;
mod product;
mod prune;
mod replay;
mod restore;
mod spool;
mod stage;
mod target;
mod verify;
mod writer;

use std::time::SystemTime;

use anyhow::{Context as _, anyhow};
use codis_runtime::signals;

use super::Dashboard;
use super::import::stop_signals;
use crate::command::BackupCommand;
use crate::output::{Answer, note};
use target::Target;

/// How far the dashboard's clock may be ahead of this one.
const SKEW_MS_MAX: i64 = 300_000;

/// Runs a command for backups. A signal ends it in order, so that its temporary files are deleted.
pub async fn run(
    connect: impl AsyncFnOnce() -> anyhow::Result<Dashboard>,
    command: &BackupCommand,
) -> anyhow::Result<Answer> {
    let mut signals = stop_signals().context("install signal handlers")?;
    tokio::select! {
        outcome = dispatch(connect, command) => outcome,
        signal = signals.next() => {
            let interrupted = anyhow!("interrupted by {}", signals::name(signal));
            match command {
                BackupCommand::Follow { .. } => Ok(Answer::Done),
                BackupCommand::Restore(it) if it.confirm => {
                    Err(interrupted.context(restore::INCOMPLETE))
                }
                _ => Err(interrupted),
            }
        }
    }
}

async fn dispatch(
    connect: impl AsyncFnOnce() -> anyhow::Result<Dashboard>,
    command: &BackupCommand,
) -> anyhow::Result<Answer> {
    match command {
        BackupCommand::Create(writing) => create::run(&connect().await?, writing).await,
        BackupCommand::Follow {
            writing,
            base_every,
        } => follow::run(&connect().await?, writing, *base_every).await,
        BackupCommand::List { target } => list::run(&Target::open(target)?).await,
        BackupCommand::Verify { target, id } => {
            verify::run(&Target::open(target)?, id.as_deref()).await
        }
        BackupCommand::Restore(wanted) => restore::run(&connect().await?, wanted).await,
        BackupCommand::Prune {
            target,
            keep,
            confirm,
        } => prune::run(&Target::open(target)?, *keep, *confirm).await,
        BackupCommand::Forget { target } => {
            connect()
                .await?
                .put("backup/forget", &[&target::name_of(target)?])
                .await
        }
    }
}

fn now_ms() -> i64 {
    let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    i64::try_from(now.as_millis()).unwrap_or(i64::MAX)
}

fn report(text: impl std::fmt::Display) {
    note(&format!("codis-admin: {text}\n"));
}
