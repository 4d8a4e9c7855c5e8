//! Checks whether this dashboard could replace a leader in a standby zone.
//! [`codis_topom::placement::succession`] decides.

use std::collections::BTreeSet;
use std::sync::{LazyLock, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use codis_core::time::Time;
use codis_runtime::probes::Target;
use codis_runtime::timers;
use codis_topom::placement::succession::{Fitness, PROVEN_AFTER, is_better_placed, masters};
use futures_util::stream::{self, StreamExt as _};
use tokio::time::timeout;

use super::Standby;
use crate::term::probes::targets;

/// Says in a call to the leader that the caller offers to lead.
pub(crate) const OFFER_HEADER: &str = "x-codis-offers-to-lead";
const PROBE_MAX: Duration = Duration::from_secs(2);
const PARALLEL_MAX: usize = 64;

/// The results of the checks.
#[derive(Debug, Default)]
pub(super) struct Offer(Mutex<Fitness>);

impl Offer {
    pub(crate) fn stands(&self) -> bool {
        self.fitness()
            .is_proven(now(), timers::scaled("succession", PROVEN_AFTER))
    }

    pub(crate) fn withdraw(&self) {
        self.fitness().reset();
    }

    fn fitness(&self) -> MutexGuard<'_, Fitness> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Standby {
    /// Tries the masters and the sentinels, if this dashboard is better placed than the leader.
    pub(super) async fn check_fitness(&self) {
        let leader = self.known.borrow().leader.clone();
        let cluster = self.cluster().filter(|cluster| {
            leader.is_some_and(|it| is_better_placed(cluster, &self.model.admin_addr, &it))
        });
        let Some(cluster) = cluster else {
            return self.offer.withdraw();
        };
        let mut all = targets(&self.settings, &cluster);
        let sentinels = cluster.sentinel().servers.iter().map(String::as_str);
        let needed = masters(&cluster).chain(sentinels);
        let probes = Vec::from_iter(needed.filter_map(|it| all.remove(it)).map(reach));
        let results = stream::iter(probes).buffer_unordered(PARALLEL_MAX);
        let reached: BTreeSet<String> = results.filter_map(std::future::ready).collect().await;
        let reaches = |addr: &str| reached.contains(addr);
        self.offer.fitness().handle_check(now(), &cluster, reaches);
    }
}

/// Returns the address of a target that answers.
async fn reach(target: Target) -> Option<String> {
    timeout(PROBE_MAX, target.connect()).await.ok()?.ok()?;
    Some(target.addr)
}

fn now() -> Time {
    static ORIGIN: LazyLock<Instant> = LazyLock::new(Instant::now);
    Time::from_origin(ORIGIN.elapsed())
}
