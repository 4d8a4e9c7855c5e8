//! What proxies ask and report about members that deliver no marks
//! (`docs/design/0027-keeping-members.md`).

use std::time::Duration;

use codis_core::epoch::Epoch;
use codis_core::in_sync::Member;
use codis_core::lease::Verdict;
use codis_core::time::Time;

use super::keep::ROUND_TRIPS;
use crate::core::Core;
use crate::master::Master;
use crate::master::instance::Replica;
use crate::schedule::Key;

/// How long a member may show no progress, besides round trips, forks and slow commands.
const PATIENCE: Duration = Duration::from_millis(200);
/// Slow commands and forks excuse a member for down-after, or this if it is longer.
const EXCUSE_MIN: Duration = Duration::from_secs(2);

impl Master {
    fn member_at(&self, epoch: Epoch, index: u8) -> Option<&Member> {
        let set = self
            .in_sync
            .set()
            .filter(|_| epoch == self.config.epoch())?;
        set.members.get(usize::from(index))
    }

    /// Handles a proxy's report that a member is late.
    pub(crate) fn note_late(&mut self, core: &mut Core, holder: &str, epoch: Epoch, index: u8) {
        let Some(member) = self.member_at(epoch, index).cloned() else {
            return;
        };
        if let Some(replica) = self.replicas.get_mut(&self.known(core, &member.addr)) {
            let proxy = holder.split('/').next().unwrap_or(holder);
            replica.joining.note_report(proxy);
        }
        self.in_sync.note_late(member);
        core.touch(Key::Master(self.id));
    }

    /// Answers a proxy's ticket, with the time for which the member is still excused. Returns
    /// `None` if this sentinel cannot vouch for it.
    pub(crate) fn vouch(
        &mut self,
        core: &mut Core,
        holder: &str,
        (epoch, index, ticket): (Epoch, u8, u64),
    ) -> Option<(Verdict, Duration)> {
        let member = self.member_at(epoch, index)?;
        let addr = self.known(core, &member.addr);
        let replica = self.replicas.get(&addr)?;
        // The probe reads the same reports, so these checks cover its run ids.
        if replica.server.node.is_lost(core)
            || !self.may_have_acks(core, member)
            || self.in_sync.has_master_changed(&self.server)
        {
            return None;
        }
        let probe = self
            .in_sync
            .probe_for(core, (holder.to_owned(), index), ticket);
        probe.read(&self.server);
        let probe = *probe;
        if probe.is_passed(&self.server, &replica.server) {
            return Some((Verdict::Granted, Duration::ZERO));
        }
        let until = self.awaited_until(core, replica, probe.began);
        self.drive_probe(core, probe, addr);
        Some((Verdict::Refused, until.since(core.now)))
    }

    /// Like [`Self::excused_until`], but no later than the end of all excuses.
    pub(super) fn awaited_until(&self, core: &Core, replica: &Replica, since: Time) -> Time {
        let excuse_max = self.settings.down_after.max(EXCUSE_MIN);
        let limit = since + excuse_max + PATIENCE + self.distance(core, replica) * 2;
        self.excused_until(core, replica, since).min(limit)
    }

    /// Returns when a member that has been awaited `since` then should next show progress.
    pub(super) fn excused_until(&self, core: &Core, replica: &Replica, since: Time) -> Time {
        let master = core.link(self.server.node.link);
        let busy_until = master.map(|it| core.real(it.ping.latency.replicas_busy_until()));
        // A replica that has never forked needs about as long for that as its master.
        let reports = self.server.info.iter().chain(&replica.server.info);
        let fork = reports.map(|(_, info)| info.fork).max().unwrap_or_default();
        let handshake = self.distance(core, replica) * ROUND_TRIPS;
        let connected = self
            .in_sync
            .connecting_since(replica)
            .map(|at| at + handshake);
        let from = since
            .max(connected.unwrap_or_default())
            .max(replica.advanced_at)
            .max(busy_until.unwrap_or_default());
        from + PATIENCE + (self.distance(core, replica) + fork) * 2
    }
}
