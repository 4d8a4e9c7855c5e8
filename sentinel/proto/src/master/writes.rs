//! Detects a master that answers but refuses writes.
//!
//! PING shows a failing disk (`-MISCONF`), and INFO an unwritable append-only file. With
//! `master-write-check`, a write that changes nothing shows every cause. A refusal is always
//! reported. With `yes`, one that lasts down-after causes S_DOWN, and so a failover to a replica
//! that would accept writes. Too few replicas is no such cause: another master would have even
//! fewer.

use std::time::Duration;

use codis_core::time::Time;

use crate::core::Core;
use crate::ids::LinkId;
use crate::info::{Info, Trouble};
use crate::input::{CannotTell, PingReply, WriteProbe, WriteRefusal};
use crate::schedule::{JITTER, sooner};
use crate::settings::{MasterSettings, WriteCheck};
use crate::unfit::{self, Unfit};

/// A refusal from PING or a probe is valid for this long, unless a later reply contradicts it.
const VALID_FOR: Duration = Duration::from_secs(5);
/// A refusal is over when there has been none for this long.
const OVER_AFTER: Duration = Duration::from_secs(2);

/// Where a refusal was observed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Source {
    Probe,
    Ping,
    Info,
}

/// A refusal as one source reports it, in awake time.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct ObservedRefusal {
    refusal: WriteRefusal,
    since: Time,
    last: Time,
}

/// The write refusals of the current master.
#[derive(Clone, Debug, Default)]
pub(crate) struct Writes {
    probe: Option<ObservedRefusal>,
    ping: Option<ObservedRefusal>,
    info: Option<ObservedRefusal>,
    /// The refusal that was reported.
    reported: Option<WriteRefusal>,
    /// Since when there has been none while one is reported.
    fine_since: Option<Time>,
    /// The reported reason why probes are inconclusive.
    cannot_tell: Option<CannotTell>,
    /// When the previous master was replaced for its refusals.
    replaced: Option<Time>,
}

/// A change of the reported refusal.
pub(crate) enum Change {
    Began(WriteRefusal),
    Ended(WriteRefusal),
}

impl Writes {
    fn slot(&mut self, source: Source) -> &mut Option<ObservedRefusal> {
        match source {
            Source::Probe => &mut self.probe,
            Source::Ping => &mut self.ping,
            Source::Info => &mut self.info,
        }
    }

    fn observe(&mut self, source: Source, awake: Time, refusal: Option<WriteRefusal>) {
        let slot = self.slot(source);
        let since = slot.map(|observed| observed.since);
        *slot = refusal.map(|refusal| ObservedRefusal {
            refusal,
            since: since.unwrap_or(awake),
            last: awake,
        });
    }

    /// Drops expired observations. Returns when the next one expires.
    fn expire(&mut self, awake: Time, info_for: Duration) -> Option<Time> {
        let mut next = None;
        for (source, span) in [
            (Source::Probe, VALID_FOR),
            (Source::Ping, VALID_FOR),
            (Source::Info, info_for),
        ] {
            let slot = self.slot(source);
            if let Some(observed) = slot {
                let until = observed.last + span;
                if until <= awake {
                    *slot = None;
                } else {
                    next = sooner(next, Some(until));
                }
            }
        }
        next
    }

    /// Returns the current refusal and its start, in awake time.
    fn refusal_now(&self, core: &Core, link: LinkId) -> Option<(WriteRefusal, Time)> {
        let link = core.link(link)?;
        let hang = link
            .writes_hang_since()
            .map(|since| (WriteRefusal::Hang, since));
        let observed = self.probe.or(self.ping).or(self.info);
        hang.or(observed.map(|observed| (observed.refusal, observed.since)))
    }

    /// Returns true if the refusal was observed at or after `at`, which proves that it lasted so
    /// long.
    fn was_observed_at(&self, at: Time) -> bool {
        let observed = self.probe.or(self.ping).or(self.info);
        observed.is_some_and(|observed| observed.last + JITTER >= at)
    }

    /// Returns when a master that refuses writes becomes S_DOWN.
    pub(crate) fn unfit_at(
        &self,
        core: &Core,
        link: LinkId,
        settings: &MasterSettings,
        held_until: Option<Time>,
    ) -> Option<Time> {
        let (refusal, since) = self.refusal_now(core, link)?;
        let lasts =
            refusal == WriteRefusal::Hang || self.was_observed_at(since + settings.down_after);
        if !lasts {
            return None;
        }
        let counts = match refusal {
            WriteRefusal::Replicas => false,
            WriteRefusal::Disk
            | WriteRefusal::Memory
            | WriteRefusal::ReadOnly
            | WriteRefusal::Hang => settings.write_check == WriteCheck::Yes,
        };
        let mut at = core.real(since + settings.down_after);
        if let (WriteRefusal::Hang, Some(held)) = (refusal, held_until) {
            at = at.max(held);
        }
        // Replacing one master after another would not help.
        let pause = self.replaced.map(|at| at + settings.failover_timeout);
        counts.then(|| pause.map_or(at, |until| until.max(at)))
    }

    /// Refuses a replica that has the same problem as the master.
    pub(crate) fn refusal_of_replica(
        &self,
        core: &Core,
        link: LinkId,
        trouble: Trouble,
    ) -> Option<Unfit> {
        let (refusal, _) = self.refusal_now(core, link)?;
        let text = match refusal {
            WriteRefusal::Disk if trouble.append_failed || trouble.snapshot_failed => {
                "its disk rejects writes too"
            }
            WriteRefusal::Memory if trouble.out_of_memory => "it is out of memory too",
            WriteRefusal::Disk
            | WriteRefusal::Memory
            | WriteRefusal::Replicas
            | WriteRefusal::ReadOnly
            | WriteRefusal::Hang => return None,
        };
        Some(Unfit::new(unfit::OTHER, text))
    }

    /// Discards all observations. `is_replaced` is true if the master was replaced for refusing
    /// writes.
    pub(crate) fn reset(&mut self, now: Time, is_replaced: bool) {
        *self = Self {
            replaced: if is_replaced {
                Some(now)
            } else {
                self.replaced
            },
            ..Self::default()
        };
    }

    /// Discards the refusals, because the master has restarted or has accepted a write.
    pub(crate) fn forget_refusals(&mut self) {
        (self.probe, self.ping, self.info) = (None, None, None);
    }

    /// Records the master's reply to PING.
    pub(crate) fn note_ping(&mut self, awake: Time, reply: PingReply) {
        match reply {
            PingReply::Misconf => {
                self.observe(Source::Ping, awake, Some(WriteRefusal::Disk));
            }
            PingReply::Pong => {
                self.observe(Source::Ping, awake, None);
                // A master with a failing disk would not reply PONG.
                let probe = &mut self.probe;
                *probe = probe.filter(|observed| observed.refusal != WriteRefusal::Disk);
            }
            PingReply::Loading
            | PingReply::MasterDown
            | PingReply::Busy
            | PingReply::NoAuth
            | PingReply::Other => {}
        }
    }

    /// Records the master's reply to INFO.
    pub(crate) fn note_trouble(&mut self, awake: Time, info: &Info) {
        let failed = info.trouble.append_failed;
        let refusal = failed.then_some(WriteRefusal::Disk);
        self.observe(Source::Info, awake, refusal);
    }

    /// Records the reply to a write probe. Returns why it is inconclusive, if that reason is new.
    pub(crate) fn note_probe(&mut self, awake: Time, probe: WriteProbe) -> Option<CannotTell> {
        match probe {
            WriteProbe::Accepted => {
                self.forget_refusals();
                self.cannot_tell = None;
            }
            WriteProbe::Refused(refusal) => {
                self.observe(Source::Probe, awake, Some(refusal));
                self.cannot_tell = None;
            }
            WriteProbe::CannotTell(why) => {
                self.probe = None;
                if self.cannot_tell.replace(why) != Some(why) {
                    return Some(why);
                }
            }
            WriteProbe::NotNow => {}
        }
        None
    }

    /// Returns when the master last answered PING with `-MISCONF`, in awake time.
    pub(crate) fn last_misconf(&self) -> Option<Time> {
        self.ping.map(|it| it.last)
    }

    /// Returns the reported refusal.
    pub(crate) const fn reported(&self) -> Option<WriteRefusal> {
        self.reported
    }

    /// Updates the reported refusal. Returns the change, if any, and when to update again.
    pub(crate) fn update(&mut self, core: &Core, link: LinkId) -> (Option<Change>, Option<Time>) {
        let next = self.expire(core.awake(), 2 * core.timing.info_period);
        let next = next.map(|at| core.real(at));
        if !core.link_is_up(link) {
            return (None, next);
        }
        match (self.refusal_now(core, link), self.reported) {
            (Some((refusal, _)), reported) => {
                self.fine_since = None;
                self.reported = Some(refusal);
                let is_new = reported != Some(refusal);
                (is_new.then_some(Change::Began(refusal)), next)
            }
            (None, Some(refusal)) => {
                let over = *self.fine_since.get_or_insert(core.now) + OVER_AFTER;
                if over > core.now {
                    return (None, sooner(next, Some(over)));
                }
                self.reported = None;
                (Some(Change::Ended(refusal)), next)
            }
            (None, None) => (None, next),
        }
    }
}
