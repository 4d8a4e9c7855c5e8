//! Copies the keys of a temporary server to the product's masters, and verifies them.

use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use codis_core::api::{ProxyStats, Stats};
use codis_core::command::{self, Access};
use codis_transfer::{Manifest, Names, Progress, Route, compare_pinned};
use futures_util::future::join_all;
use redis::{Value, cmd};

use super::super::report;
use super::select::{Owners, Pages, databases, unstaged};
use super::{Restore, STAGING};
use crate::dashboard::import::masters::Masters;
use crate::dashboard::import::running::Running;
use crate::dashboard::import::sources::{self, Source};
use crate::dashboard::import::{is_permanent, members, preflight, watch};
use crate::progress::Bar;

const TRIES_MAX: u32 = 20;
const RETRY: Duration = Duration::from_secs(1);
/// The value of every n-th key is compared.
const COMPARE_EVERY: u64 = 100;
const PROXY_MAX: Duration = Duration::from_secs(2);
/// A key with fewer milliseconds left may have expired at the product, by its clock.
const EXPIRING_MS: i64 = 5000;

#[derive(Debug, Default)]
pub struct Copied {
    /// The keys that clients have created before their rename.
    pub present: u64,
    /// The keys that differ, while clients have written.
    pub unverified: u64,
}

/// No other attempt would succeed.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct Final(pub String);

/// Repeats work that a failover or a migration has interrupted.
async fn retry<T>(mut work: impl AsyncFnMut() -> anyhow::Result<T>) -> anyhow::Result<T> {
    for _ in 1..TRIES_MAX {
        match work().await {
            Err(error) if !error.is::<Final>() && !is_permanent(&error) => {
                report(format_args!("{error:#}; retrying"))
            }
            outcome => return outcome,
        }
        tokio::time::sleep(RETRY).await;
    }
    work().await
}

impl Restore<'_> {
    pub(super) async fn settled_masters(&self) -> anyhow::Result<Masters> {
        retry(async || self.masters().await).await
    }

    pub(super) async fn copy(&self, source: &[Source; 1]) -> anyhow::Result<Copied> {
        // Each attempt closes the connections of the previous one.
        let names = Names::new(
            &format!("restore-{:x}", codis_runtime::identity::random()?),
            "",
        );
        retry(async || {
            let masters = self.masters().await?;
            let obstacles = preflight::targets(source, &self.login, &masters).await?;
            ensure!(obstacles.is_empty(), Final(obstacles.join("; ")));
            Ok(())
        })
        .await?;
        retry(async || self.attempt(&source[0], &names).await).await
    }

    async fn attempt(&self, source: &Source, names: &Names) -> anyhow::Result<Copied> {
        let masters = self.masters().await?;
        let writes = self.writes(&self.dashboard.fresh_stats().await?).await;
        self.send(source, names, &masters).await?;
        let (from, to) = (source.server(), (&masters.by_slot, &self.login));
        let found = compare_pinned(from, to, &masters.pins, COMPARE_EVERY, |_| {}).await?;
        let mut copied = Copied {
            unverified: found.keys - found.found + found.different,
            present: 0,
        };
        if self.wanted.missing {
            // No client writes the temporary names.
            ensure!(
                copied.unverified == 0,
                "the product lacks restored keys: {}",
                found.named.join(", ")
            );
            copied.present = self.rename(source, &masters).await?;
        }
        let stats = self.dashboard.fresh_stats().await?;
        masters.check_unchanged(&stats)?;
        crate::output::note(&members::confirm(&stats, &self.login).await?);
        if copied.unverified > 0 && writes.is_some() && self.writes(&stats).await == writes {
            bail!(Final(format!(
                "no client has written, but keys differ: {}",
                found.named.join(", ")
            )));
        }
        Ok(copied)
    }

    async fn send(&self, source: &Source, names: &Names, masters: &Masters) -> anyhow::Result<()> {
        let route = Route {
            master: source.addr.clone(),
            replica: None,
            login: source.login.clone(),
            target_login: self.login.clone(),
        };
        let file =
            tempfile::tempfile().context("create a file for the names of keys; see TMPDIR")?;
        let (progress, keys) = (
            Arc::new(Progress::default()),
            sources::keys_at(&source.addr, &source.login),
        );
        let bar = Bar::new("keys copied", keys.await?);
        let copy = async {
            let (manifest, shown) = (
                Arc::new(Manifest::new(file)),
                (progress.clone(), names.hold()),
            );
            Running::copy((route, true), manifest, shown, masters.clone())
                .await?
                .complete()
                .await
        };
        let show = || bar.at(usize::try_from(progress.figures().keys).unwrap_or(usize::MAX));
        tokio::select! {
            copied = copy => copied,
            changed = watch(self.dashboard, masters, show) => Err(changed),
        }
    }

    /// Returns the number of writes that each proxy has counted; `None` if one does not answer.
    async fn writes(&self, stats: &Stats) -> Option<Vec<u64>> {
        let client = self.dashboard.client.within(PROXY_MAX);
        let count = async |addr: &str| {
            let stats: ProxyStats = client.get(addr, "/proxy/stats").await.ok()?;
            let may_write = |name: &str| {
                name == "EXEC"
                    || !command::lookup(name.as_bytes())
                        .is_ok_and(|it| it.access() != Access::Write)
            };
            Some(
                stats
                    .ops
                    .cmd
                    .iter()
                    .filter(|it| may_write(&it.opstr))
                    .map(|it| it.calls)
                    .sum(),
            )
        };
        join_all(stats.proxy.models.iter().map(|it| count(&it.admin_addr)))
            .await
            .into_iter()
            .collect()
    }

    /// Renames the copied keys, unless their names exist. Returns the number of those.
    async fn rename(&self, source: &Source, masters: &Masters) -> anyhow::Result<u64> {
        let mut present = 0;
        for db in databases(source.server()).await? {
            let mut pages = Pages::of(source.server(), db, "").await?;
            let mut owners = Owners::connect(masters, &self.login, db).await?;
            while let Some(keys) = pages.next().await? {
                let rename = |key: &[u8]| cmd("RENAMENX").arg(key).arg(unstaged(key)).take();
                let mut failed = Vec::new();
                for (key, reply) in owners.ask(keys, rename).await? {
                    match reply {
                        Value::Int(renamed) => present += u64::from(renamed == 0),
                        _ => failed.push(key),
                    }
                }
                // A key may be listed twice, or have expired.
                for (key, reply) in owners
                    .ask(failed, |it| cmd("EXISTS").arg(unstaged(it)).take())
                    .await?
                {
                    let left: i64 = pages.peer.call(cmd("PTTL").arg(&key)).await?;
                    let is_expiring = left != -1 && left < EXPIRING_MS;
                    ensure!(
                        reply == Value::Int(1) || is_expiring,
                        "cannot rename {}",
                        key.escape_ascii()
                    );
                }
            }
        }
        Ok(present)
    }

    /// Deletes the temporary names that this restore, or an interrupted one, has left.
    pub(super) async fn sweep(&self) -> anyhow::Result<()> {
        retry(async || {
            for addr in self.masters().await?.addrs() {
                for db in databases((addr, &self.login)).await? {
                    let mut pages = Pages::of((addr, &self.login), db, STAGING).await?;
                    while let Some(keys) = pages.next().await? {
                        pages.delete(&keys).await?;
                    }
                }
            }
            Ok(())
        })
        .await
    }
}
