//! Who waits until proxies hold slots.

use std::time::Duration;

use codis_core::time::Time;

use super::Proxies;
use crate::Cluster;
use crate::dashboard::input::{Behind, Ticket};
use crate::pulse::Liveness;

/// How long a slot waits for a proxy that the slot fence covers. A proxy that takes longer loses
/// its lease instead, and with it the replies to its writes in flight. The fence would wait as long
/// for the lease of a frozen proxy.
const FENCED_MAX: Duration = Duration::from_millis(500);

/// Who waits.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Waiter {
    /// A request.
    Ticket(Ticket),
    /// A migrating slot.
    Slot(u16),
    /// The sweep of a slot at this server, its old owner.
    Sweep(u16, String),
    /// The change of pins. Each proxy must confirm, unless the slot fence covers it.
    Pins,
    /// The end of that change.
    PinsOpen,
    /// The promotion of a group.
    Promotion(u32),
    /// The fence of a proxy.
    Fence {
        /// The proxy.
        token: String,
        /// The number of stalls.
        stalls: u64,
    },
    /// The start of a proxy.
    Start(u64),
    /// A job.
    Job(u64),
}

impl Waiter {
    /// Returns true if the slot fence is raised after the wait.
    const fn has_fence(&self) -> bool {
        matches!(self, Self::Slot(_) | Self::Pins)
    }
}

/// One wait.
#[derive(Debug)]
pub(super) struct Wait {
    who: Waiter,
    /// One proxy alone, which must hold the slots whatever it is to clients.
    only: Option<String>,
    slots: Vec<u16>,
    revision: u64,
    until: Time,
    /// Until when a slot also waits for proxies that the slot fence covers.
    fenced_until: Option<Time>,
}

impl Wait {
    /// Returns when the wait must be checked again.
    pub(super) fn due(&self) -> Time {
        self.fenced_until.unwrap_or(self.until)
    }
}

/// A wait that is over.
#[derive(Debug)]
pub struct Over {
    /// Whose.
    pub who: Waiter,
    /// The proxies that do not hold the slots.
    pub behind: Vec<Behind>,
}

impl Over {
    /// The proxies that are behind and may serve clients.
    pub fn blocking(&self) -> Vec<String> {
        let blocks = self.behind.iter().filter(|behind| behind.peer.blocks());
        blocks.map(|behind| behind.token.clone()).collect()
    }
}

impl Proxies {
    /// Waits until every proxy that may serve clients holds these slots as `revision` wants them.
    pub fn wait(&mut self, now: Time, who: Waiter, slots: Vec<u16>, revision: u64, max: Duration) {
        self.begin_wait(now, (who, None), slots, revision, max);
    }

    /// Waits until one proxy holds all slots as `revision` wants them.
    pub fn wait_for(&mut self, now: Time, who: Waiter, token: &str, revision: u64, max: Duration) {
        let slots = self.all_slots();
        self.begin_wait(now, (who, Some(token.to_owned())), slots, revision, max);
    }

    fn begin_wait(
        &mut self,
        now: Time,
        (who, only): (Waiter, Option<String>),
        slots: Vec<u16>,
        revision: u64,
        max: Duration,
    ) {
        for (token, known) in &mut self.known {
            let is_meant = only.as_ref().is_none_or(|only| only == token);
            if is_meant && !known.row.holds(&slots, revision) {
                known.row.handle_nudge(now);
            }
        }
        self.waits.push(Wait {
            fenced_until: who.has_fence().then(|| now + max.min(FENCED_MAX)),
            who,
            only,
            slots,
            revision,
            until: now + max,
        });
        self.changed = true;
    }

    /// Something else than a row has changed what waiters wait for.
    pub const fn handle_changed(&mut self) {
        self.changed = true;
    }

    /// The waits that are over.
    pub fn take_over(&mut self, now: Time, cluster: &Cluster) -> Vec<Over> {
        for known in self.known.values_mut() {
            if known.row.status() != &known.seen {
                known.seen.clone_from(known.row.status());
                self.changed = true;
            }
        }
        let is_due = self.waits.iter().any(|wait| wait.due() <= now);
        if !std::mem::take(&mut self.changed) && !is_due {
            return Vec::new();
        }
        let mut over = Vec::new();
        for mut wait in std::mem::take(&mut self.waits) {
            let mut behind = self.behind(now, cluster, &wait);
            if wait.who.has_fence() {
                wait.fenced_until.take_if(|until| *until <= now);
                let is_late = wait.fenced_until.is_none();
                behind.retain(|it| !self.leaves_to_fence(cluster, &it.token, is_late));
            }
            let is_done = match wait.only.is_some() || wait.who == Waiter::Pins {
                true => behind.is_empty(),
                false => !behind.iter().any(|behind| behind.peer.blocks()),
            };
            if is_done || wait.until <= now {
                let who = wait.who;
                over.push(Over { who, behind });
            } else {
                self.waits.push(wait);
            }
        }
        over
    }

    /// Returns true if a slot need not wait for a proxy that is behind, because the fence stops it.
    fn leaves_to_fence(&mut self, cluster: &Cluster, token: &str, is_late: bool) -> bool {
        let is_covered = cluster.fence().leases && cluster.fence().proxies.contains(token);
        let Some(known) = self.known.get_mut(token).filter(|_| is_covered) else {
            return false;
        };
        known.is_late |= is_late;
        known.is_late && known.is_fenced != Some(false)
    }

    /// Returns the proxies that are not known to hold the awaited slots.
    fn behind(&self, now: Time, cluster: &Cluster, wait: &Wait) -> Vec<Behind> {
        let is_meant = |token: &String| wait.only.as_ref().is_none_or(|only| only == token);
        let proxies = cluster.proxies().map(|proxy| &proxy.token);
        let behind = proxies.filter(|token| is_meant(token)).filter_map(|token| {
            let peer = match self.known.get(token) {
                Some(known) if known.row.holds(&wait.slots, wait.revision) => return None,
                Some(known) => known.pulse.liveness(now),
                // It was registered just now.
                None => Liveness::Serving,
            };
            let token = token.clone();
            Some(Behind { token, peer })
        });
        behind.collect()
    }
}
