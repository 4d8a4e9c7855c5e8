//! Copies the keys of a temporary server to the product's masters, and verifies them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use codis_core::api::ProxyStats;
use codis_core::command::{self, Access};
use codis_core::model::Proxy;
use codis_core::slot::SlotId;
use codis_runtime::identity::random;
use codis_transfer::{Accepted, Comparison, Names, Progress, Replacement, Tally, compare_filtered};
use futures_util::future::join_all;
use tokio_util::sync::CancellationToken;

use super::super::{report, unless};
use super::clean::Sent;
use super::select::Selected;
use super::{Job, Restore, meter};
use crate::import::evictions::Evictions;
use crate::import::masters::Masters;
use crate::import::running::{Purpose, Running};
use crate::import::sources::Source;
use crate::import::{is_permanent, members, watch};

const TRIES_MAX: u32 = 20;
const RETRY: Duration = Duration::from_secs(1);
/// The value of every n-th key is compared.
const COMPARE_EVERY: u64 = 100;
/// Clients may delete half of the keys during a copy, or this many. More were lost otherwise.
const DELETED_MAX: u64 = 100;
const PROXY_MAX: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
pub(crate) struct Copied {
    pub keys: u64,
    /// The keys that existed at their turn, and were kept.
    pub present: u64,
    /// The keys that differ, and some of their names.
    pub unverified: u64,
    pub named: Vec<String>,
    /// All keys that a cache has evicted meanwhile, and the copies among them.
    pub evictions: u64,
    pub evicted: u64,
}

impl Copied {
    /// Returns why the copy is not verified, if more keys differ than clients have sent writes.
    pub(crate) fn doubt(&self, group: u32, writes: u64) -> Option<String> {
        let (keys, named) = (self.unverified, self.named.join(", "));
        (keys > writes).then(|| {
            format!(
                "{keys} keys of group {group} differ, but the proxies have counted only {writes} \
             writes: {named}. Unless clients have changed these keys, repeat this command."
            )
        })
    }
}

/// The writes that each proxy has counted, by its token. One that does not answer is left out.
#[derive(Debug, Default)]
pub(crate) struct Writes(BTreeMap<String, u64>);

impl Writes {
    /// Returns the writes that are known to have happened between two counts.
    pub(super) fn since(&self, earlier: &Self) -> u64 {
        let added = |(token, count): (_, &u64)| count.checked_sub(*earlier.0.get(token)?);
        self.0.iter().filter_map(added).sum()
    }
}

/// No other attempt would succeed.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct Final(pub String);

/// Repeats work that a failover or a migration has interrupted.
pub(crate) async fn retry<T>(
    stop: &CancellationToken,
    mut work: impl AsyncFnMut() -> anyhow::Result<T>,
) -> anyhow::Result<T> {
    for _ in 1..TRIES_MAX {
        match work().await {
            Err(error) if !error.is::<Final>() && !is_permanent(&error) && !stop.is_cancelled() => {
                report(format_args!("{error:#}; retrying"))
            }
            outcome => return outcome,
        }
        tokio::time::sleep(RETRY).await;
    }
    work().await
}

impl Restore<'_> {
    pub(super) async fn copy(&self, job: &Job<'_>, selected: &Selected) -> anyhow::Result<Copied> {
        if selected.slots.is_empty() {
            return Ok(Copied::default());
        }
        // Each attempt closes the connections of the previous one.
        let names = Names::new(&format!("restore-{:x}", random()?), "");
        let (source, mut sent, mut is_first) = (&selected.group.source, Sent::new(), true);
        let show = self.meter.step(job.bytes * meter::COPY, selected.keys);
        let attempt = async || {
            self.delete_strays(source, &mut sent).await?;
            let masters = unless(self.stop, self.masters(selected.slots)).await?;
            let stats = self.dashboard.fresh_stats().await?;
            masters.check_unchanged(&stats)?;
            for slot in masters.by_slot.keys() {
                sent.entry(stats.slots[slot.index()].group_id)
                    .or_default()
                    .insert(*slot);
            }
            let keys = Arc::new(Replacement::new(
                random()?,
                job.filter.clone(),
                self.wanted.missing,
            ));
            let before = Evictions::count(&masters, &self.login).await?;
            let copied = self.send(source, (&keys, &names), &masters, &show).await;
            // A later attempt also finds the keys of the earlier ones.
            let present = if std::mem::take(&mut is_first) {
                keys.kept()
            } else {
                0
            };
            copied?;
            let tally = unless(self.stop, self.verify(job, selected, &masters)).await?;
            let evictions = before.added(&masters, &self.login).await?;
            let (found, evicted) = (tally.comparison, tally.evictable.min(evictions));
            let absent = found.keys - found.found - evicted;
            anyhow::ensure!(
                absent <= found.found.max(DELETED_MAX),
                "{absent} keys have vanished since they were copied"
            );
            Ok(Copied {
                keys: found.keys.saturating_sub(present),
                present,
                evictions,
                evicted,
                unverified: absent + found.different.saturating_sub(keys.kept()),
                named: found.named,
            })
        };
        let outcome = retry(self.stop, attempt).await;
        if outcome.is_err()
            && let Err(error) = self.delete_strays(source, &mut sent).await
        {
            report(format_args!(
                "warning: keys of migrated slots may be left: {error:#}"
            ));
        }
        outcome
    }

    async fn send(
        &self,
        source: &Source,
        (keys, names): (&Arc<Replacement>, &Names),
        masters: &Masters,
        show: impl Fn(u64),
    ) -> anyhow::Result<()> {
        let progress = Arc::new(Progress::default());
        let copy = async {
            let (purpose, shown) = (
                // The check has named each caveat.
                (Purpose::Restore(keys.clone()), Accepted::All),
                (progress.clone(), names.hold()),
            );
            Running::copy(source.route(&self.login), purpose, shown, masters.clone())
                .await?
                .complete()
                .await
        };
        let show = || show(progress.figures().keys);
        let copied = tokio::select! {
            copied = unless(self.stop, copy) => copied,
            changed = watch(self.dashboard, masters, show) => Err(changed),
        };
        show();
        // They expire within a minute anyway.
        let _ = self.expire_staged(keys, masters).await;
        copied
    }

    /// Compares the keys, and checks that the replicas have them.
    async fn verify(
        &self,
        job: &Job<'_>,
        selected: &Selected,
        masters: &Masters,
    ) -> anyhow::Result<Tally> {
        let (from, to) = (
            selected.group.source.server(),
            (&masters.by_slot, &self.login),
        );
        let show = self.meter.step(job.bytes * meter::COMPARE, selected.keys);
        let show = |it: &Comparison| show(it.keys);
        let found =
            compare_filtered(from, &*job.filter, to, &masters.pins, COMPARE_EVERY, show).await?;
        let mut stats = self.dashboard.fresh_stats().await?;
        masters.check_unchanged(&stats)?;
        stats
            .slots
            .retain(|it| SlotId::new(it.id).is_some_and(|it| selected.slots.contains(it)));
        crate::output::note(&members::confirm(&stats, &self.login).await?);
        Ok(found)
    }

    pub(super) async fn writes(&self) -> Writes {
        let Ok(stats) = self.dashboard.fresh_stats().await else {
            return Writes::default();
        };
        let client = self.dashboard.client.within(PROXY_MAX);
        let count = async |proxy: &Proxy| {
            let stats: ProxyStats = client.get(&proxy.admin_addr, "/proxy/stats").await.ok()?;
            let writes = stats.ops.cmd.iter().filter(|it| may_write(&it.opstr));
            Some((proxy.token.clone(), writes.map(|it| it.calls).sum()))
        };
        let counts = join_all(stats.proxy.models.iter().map(count)).await;
        Writes(counts.into_iter().flatten().collect())
    }
}

fn may_write(name: &str) -> bool {
    name == "EXEC" || !command::lookup(name.as_bytes()).is_ok_and(|it| it.access() != Access::Write)
}
