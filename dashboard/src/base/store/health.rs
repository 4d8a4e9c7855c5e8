//! Whether the coordinator accepts writes, and how full it is.

use std::sync::{MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use codis_coordinator::{Error, Expected, Member};
use codis_core::api::Usage;
use codis_core::paths;
use codis_runtime::beat;

use super::Store;

const CHECK_EVERY: Duration = Duration::from_secs(1);
/// How often the space is measured while enough is left.
const MEASURE_EVERY: Duration = Duration::from_secs(5);
/// More than most records have, so that a write which only just fits proves nothing.
const PROBE_SIZE: usize = 16 * 1024;

/// What is known of the coordinator.
#[derive(Clone, Debug, Default)]
pub(crate) struct Health {
    /// Why the last write has failed.
    pub(crate) error: Option<String>,
    pub(crate) usage: Option<Usage>,
    /// The measurements in a row that have had no result.
    misses: u32,
}

impl Health {
    pub(crate) const fn is_usage_hidden(&self) -> bool {
        self.misses > 1
    }
}

impl Store {
    /// Returns the state of the coordinator.
    pub(crate) fn health(&self) -> MutexGuard<'_, Health> {
        self.health.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Checks each server of the coordinator.
    pub(crate) async fn members(&self) -> Vec<Member> {
        self.coordinator.members().await
    }

    pub(super) fn note_write(&self, error: Option<&Error>) {
        let is_fault = |it: &&Error| !matches!(it, Error::Changed { .. } | Error::Exists { .. });
        self.health().error = error.filter(is_fault).map(ToString::to_string);
    }

    /// Keeps [`Self::health`] current. It writes only after a write has failed, because each write
    /// takes space in etcd.
    pub(crate) async fn watch_health(self) {
        let mut measured: Option<Instant> = None;
        loop {
            let Health {
                error,
                usage,
                misses,
            } = self.health().clone();
            if error.is_some() {
                self.note_write(self.probe().await.as_ref().err());
            }
            let is_low = usage.is_some_and(Usage::is_low);
            if is_low || measured.is_none_or(|it| it.elapsed() >= MEASURE_EVERY) {
                let usage = self.coordinator.usage().await;
                self.health().misses = usage.map_or(misses.saturating_add(1), |_| 0);
                (self.health().usage, measured) = (usage, Some(Instant::now()));
            }
            beat::next(CHECK_EVERY).await;
        }
    }

    async fn probe(&self) -> Result<(), Error> {
        let path = format!("{}/probe", paths::product(&self.product));
        // One that stays behind must be JSON, like all records.
        let probe = format!("{:PROBE_SIZE$}", "{}");
        for value in [Some(probe.as_bytes()), None] {
            let guards = self.guards();
            let write = self
                .coordinator
                .write_if(&path, Expected::Anything, value, &guards);
            write.await?;
        }
        Ok(())
    }
}
