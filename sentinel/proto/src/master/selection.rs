//! An operator's influence on the choice of a replica, and the result of the last choice.
//! [`crate::failover::candidate`] has the rules.

use codis_core::addr::Addr;
use codis_core::epoch::Epoch;
use codis_core::time::Time;
use codis_core::topology::Refusal;

use crate::ids::{CommandId, LinkId};
use crate::view::PastRefusal;

/// The state of replica selection.
#[derive(Debug, Default)]
pub(crate) struct Selection {
    /// The replica whose promotion an operator is forcing, until that attempt ends.
    forced: Option<Addr>,
    /// An operator's request waits for fresh INFO until this time.
    refresh_until: Time,
    /// Why replicas were refused in the last failover.
    refusals: Vec<Refusal>,
    /// The time and the epoch of that failover's choice.
    chosen_at: Option<(Time, Epoch)>,
    /// The link of the master whose writes are paused for a switchover, and that command.
    pause: Option<(LinkId, CommandId)>,
    /// When that master has first reported its final offset.
    offset_at: Option<Time>,
}

impl Selection {
    pub(crate) fn is_forced(&self, addr: &Addr) -> bool {
        self.forced.as_ref() == Some(addr)
    }

    pub(crate) const fn is_forcing(&self) -> bool {
        self.forced.is_some()
    }

    pub(crate) fn force(&mut self, addr: Addr) {
        self.forced = Some(addr);
    }

    pub(crate) fn stop_forcing(&mut self) {
        self.forced = None;
    }

    pub(crate) const fn note_pause(&mut self, link: LinkId, command: CommandId) {
        self.pause = Some((link, command));
        self.offset_at = None;
    }

    /// Records that the master's final offset is known. Returns since when.
    pub(crate) fn note_offset(&mut self, now: Time) -> Time {
        *self.offset_at.get_or_insert(now)
    }

    pub(crate) fn paused_by(&self) -> Option<CommandId> {
        self.pause.map(|(_, command)| command)
    }

    pub(crate) fn take_pause(&mut self) -> Option<LinkId> {
        self.pause.take().map(|(link, _)| link)
    }

    pub(crate) const fn refresh_until(&mut self, until: Time) {
        self.refresh_until = until;
    }

    /// Returns true while an operator's request waits for fresh INFO.
    pub(crate) fn is_refreshing(&self, now: Time) -> bool {
        now < self.refresh_until
    }

    pub(crate) fn refusals(&self) -> &[Refusal] {
        &self.refusals
    }

    /// Returns why a replica was refused in the last failover.
    pub(crate) fn past_refusal(&self, now: Time, addr: &Addr) -> Option<PastRefusal> {
        let refusal = self.refusals.iter().find(|it| it.addr == *addr)?;
        let (at, epoch) = self.chosen_at?;
        Some(PastRefusal {
            reason: refusal.reason.clone(),
            age: now.since(at),
            epoch,
        })
    }

    /// Records the refusals of a choice.
    pub(crate) fn record(&mut self, now: Time, epoch: Epoch, refusals: Vec<Refusal>) {
        self.refusals = refusals;
        self.chosen_at = Some((now, epoch));
    }

    /// Records that the master refused to hand over.
    pub(crate) fn record_master_refusal(&mut self, refusal: Refusal) {
        self.refusals = vec![refusal];
    }

    pub(crate) fn clear_refusals(&mut self) {
        self.refusals.clear();
        self.chosen_at = None;
    }
}
