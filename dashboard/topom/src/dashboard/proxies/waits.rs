//! Who waits until proxies hold slots.

use std::collections::BTreeMap;
use std::time::Duration;

use codis_core::addr::host_of;
use codis_core::time::Time;

use super::{Known, Proxies};
use crate::Cluster;
use crate::dashboard::input::{Behind, Ticket};
use crate::proxies::pulse::Liveness;

/// How long a slot waits for a proxy that the slot fence covers. A proxy that takes longer loses
/// its lease instead, and with it the replies to its writes in flight. The fence would wait as long
/// for the lease of a frozen proxy.
const FENCED_MAX: Duration = Duration::from_millis(500);
/// The same for a proxy that takes clients and has just answered. It has probably only stalled.
const STALLED_MAX: Duration = Duration::from_secs(2);
/// A proxy counts as only stalled for so long after its last poll. Polls are a second apart.
const SILENCE_MAX: Duration = Duration::from_secs(3);

/// Who waits.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) enum Waiter {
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
    /// Until when a slot waits for each proxy that the slot fence covers.
    graces: BTreeMap<String, Time>,
    began: Time,
    /// When the wait must be checked again.
    pub(super) due: Time,
}

/// A wait that is over.
#[derive(Debug)]
pub(crate) struct Over {
    /// Whose.
    pub who: Waiter,
    /// The proxies that do not hold the slots.
    pub behind: Vec<Behind>,
}

impl Over {
    /// The proxies that are behind and may serve clients.
    pub(crate) fn blocking(&self) -> Vec<String> {
        let blocks = self.behind.iter().filter(|behind| behind.peer.blocks());
        blocks.map(|behind| behind.token.clone()).collect()
    }
}

impl Proxies {
    /// Waits until every proxy that may serve clients holds these slots as `revision` wants them.
    pub(crate) fn wait(
        &mut self,
        now: Time,
        who: Waiter,
        slots: Vec<u16>,
        revision: u64,
        max: Duration,
    ) {
        self.begin_wait(now, (who, None), slots, revision, max);
    }

    /// Waits until one proxy holds all slots as `revision` wants them.
    pub(crate) fn wait_for(
        &mut self,
        now: Time,
        who: Waiter,
        token: &str,
        revision: u64,
        max: Duration,
    ) {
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
            graces: BTreeMap::new(),
            began: now,
            due: now + max,
            who,
            only,
            slots,
            revision,
            until: now + max,
        });
        self.changed = true;
    }

    /// Something else than a row has changed what waiters wait for.
    pub(crate) const fn handle_changed(&mut self) {
        self.changed = true;
    }

    /// The waits that are over.
    pub(crate) fn take_over(&mut self, now: Time, cluster: &Cluster) -> Vec<Over> {
        for known in self.known.values_mut() {
            if known.row.status() != &known.seen {
                known.seen.clone_from(known.row.status());
                self.changed = true;
            }
        }
        let is_due = self.waits.iter().any(|wait| wait.due <= now);
        if !std::mem::take(&mut self.changed) && !is_due {
            return Vec::new();
        }
        let mut over = Vec::new();
        for mut wait in std::mem::take(&mut self.waits) {
            match self.check(now, cluster, &mut wait) {
                Some(behind) => over.push(Over {
                    who: wait.who,
                    behind,
                }),
                None => self.waits.push(wait),
            }
        }
        over
    }

    /// Returns the proxies that are behind, once a wait is over.
    fn check(&mut self, now: Time, cluster: &Cluster, wait: &mut Wait) -> Option<Vec<Behind>> {
        let mut behind = self.behind(now, cluster, wait);
        behind.retain(|it| !self.leaves_to_fence(now, cluster, wait, &it.token));
        let needs_all = wait.only.is_some() || wait.who == Waiter::Pins;
        let awaited = behind.iter().filter(|it| needs_all || it.peer.blocks());
        let ends = awaited.map(|it| wait.graces.get(&it.token).copied().unwrap_or(wait.until));
        // A proxy that is still behind at its limit fails the wait, whatever the others do.
        let due = ends.min().filter(|due| *due > now);
        wait.due = due.unwrap_or(now);
        due.is_none().then_some(behind)
    }

    /// Returns true if a wait may skip a proxy that is behind, because the fence stops that proxy.
    fn leaves_to_fence(
        &mut self,
        now: Time,
        cluster: &Cluster,
        wait: &mut Wait,
        token: &str,
    ) -> bool {
        let is_covered =
            |known: &&mut Known| cluster.is_covered(token) && known.is_fenced != Some(false);
        let Some(known) = self.known.get_mut(token).filter(is_covered) else {
            wait.graces.remove(token);
            return false;
        };
        if !wait.who.has_fence() {
            // A job waits for a new master, and the proxy has no lease for the old one.
            let is_over = known.pulse.is_quiet() || wait.until <= now;
            return matches!(wait.who, Waiter::Job(_)) && is_over;
        }
        // It is chosen once, so that a proxy which answers only its polls cannot extend it.
        let grace = wait.graces.entry(token.to_owned());
        known.is_late |= *grace.or_insert_with(|| known.grace(cluster, wait.began)) <= now;
        known.is_late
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

impl Known {
    /// Returns until when a hold that has begun at `began` waits for this proxy.
    fn grace(&self, cluster: &Cluster, began: Time) -> Time {
        let addr = &self.proxy.admin_addr;
        let takes_clients = cluster.site_at(addr).is_none()
            && !cluster.maintenance().drained.contains_key(host_of(addr))
            && self.pulse.liveness(began).blocks();
        let polled_at = self.polled_at.filter(|_| takes_clients);
        let stalled_until = polled_at.map_or(began, |at| at + SILENCE_MAX);
        stalled_until.clamp(began + FENCED_MAX, began + STALLED_MAX)
    }
}
