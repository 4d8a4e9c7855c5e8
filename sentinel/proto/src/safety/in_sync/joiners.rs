//! Replicas outside the in-sync set: when each may join, and why it does not.
//!
//! A join pauses writes until the replica has caught up. So the replica must first pass a probe
//! under load, in the time that the election would wait for it.

use std::time::Duration;

use codis_core::addr::Addr;
use codis_core::in_sync::is_id;
use codis_core::time::Time;

use crate::core::Core;
use crate::info::Info;
use crate::master::Master;
use crate::master::instance::Replica;
use crate::master::probe::{Probe, replicates};
use crate::schedule::{Who, sooner};

/// How long a joiner may take to catch up, besides round trips.
const JOIN_MAX: Duration = Duration::from_secs(1);
/// The longest time between two checks of a probe under load.
const CHECK_PERIOD: Duration = Duration::from_millis(20);

impl Master {
    /// Returns an upper bound of the round trip between the master and a replica.
    pub(super) fn distance(&self, core: &Core, replica: &Replica) -> Duration {
        self.server.node.round_trip(core) + replica.server.node.round_trip(core)
    }

    /// Returns how long a joiner may take to pass a probe.
    pub(super) fn join_max(&self, core: &Core, replica: &Replica) -> Duration {
        JOIN_MAX + self.distance(core, replica) * 2
    }

    /// Requests the reports that a probe of a replica still needs.
    pub(super) fn drive_probe(&mut self, core: &mut Core, probe: Probe, replica: Addr) {
        if probe.awaits_master() {
            self.ask_info_if_answered(core, &Who::Master, probe.began);
        }
        self.ask_info_if_answered(core, &Who::Replica(replica), probe.began);
    }

    /// Returns true if a replica could be promoted, given that it has the data.
    pub(super) fn is_eligible(&self, core: &Core, replica: &Replica) -> bool {
        let node = &replica.server.node;
        replica
            .info()
            .is_some_and(|it| it.priority > 0 && is_id(&it.run_id))
            && !self.is_off_record(core, replica)
            && !self.is_distant(core, replica)
            && replica.server.orders.refusal.is_none()
            && node.s_down.is_none()
            && core.link_is_up(node.link)
    }

    fn is_joiner(&self, core: &Core, replica: &Replica) -> bool {
        let (set, reports) = (
            self.in_sync.set(),
            replica.info().zip(self.server.info.as_ref()),
        );
        self.policy().uses_set()
            && set.is_none_or(|set| !set.has(&replica.server.run_id))
            && self.server.node.s_down.is_none()
            && reports.is_some_and(|(info, (_, master))| replicates(info, master))
            && replica.follows.as_ref() == Some(self.addr())
            && replica.lag.is_in_sync()
            && !self.awaits_file(replica)
            && self.is_eligible(core, replica)
    }

    /// Returns true if members must have their data on disk, and a replica may not have it yet.
    pub(super) fn awaits_file(&self, replica: &Replica) -> bool {
        let must_sync = |it: &Info| self.settings.fsync_always || it.fsync.is_supplied;
        replica
            .info()
            .is_some_and(|it| must_sync(it) && it.rewrites_aof)
            && !replica.server.aof.has_stream()
    }

    /// Probes the replicas that could join. Returns when to check again.
    pub(crate) fn watch_joiners(&mut self, core: &mut Core) -> Option<Time> {
        let all = self.replicas.addrs().into_iter();
        all.fold(None, |next, addr| {
            sooner(next, self.watch_joiner(core, addr))
        })
    }

    fn watch_joiner(&mut self, core: &mut Core, addr: Addr) -> Option<Time> {
        let replica = self.replicas.get(&addr)?;
        let (is_fit, limit) = (self.is_joiner(core, replica), self.join_max(core, replica));
        let Replica {
            joining, server, ..
        } = self.replicas.get_mut(&addr)?;
        joining.update(core.now, &server.run_id, is_fit);
        let is_needed = self.in_sync.needs_member();
        let at = joining.probe_at(is_needed)?;
        if at > core.now {
            return Some(at);
        }
        let probe = joining.probe(Probe::begin(core))?;
        probe.read(&self.server);
        let (has_passed, probe) = (probe.is_passed(&self.server, server), *probe);
        if has_passed || core.age(probe.began) >= limit {
            joining.end_probe(core.now, has_passed);
            return joining.probe_at(is_needed);
        }
        self.drive_probe(core, probe, addr);
        Some(core.now + CHECK_PERIOD)
    }

    /// Returns why a replica is no member, and what to do about that.
    pub(super) fn why_outside(&self, core: &Core, replica: &Replica) -> String {
        let reports = replica.info().zip(self.server.info.as_ref());
        let defect = reports.and_then(|(it, (_, master))| it.abilities.defect(master.abilities));
        let round_trip = self.distance(core, replica).as_millis();
        let advice = "check its SLOWLOG, its load and the network";
        if self.is_distant(core, replica) {
            "it is in a standby zone; see codis-admin zone --help".to_owned()
        } else if let Some(defect) = defect {
            format!("{defect}; follow the advice of codis-admin status")
        } else if replica.info().is_some_and(|it| !it.master_link_up) {
            "its link to the master is not up; wait for its sync, or check its log".to_owned()
        } else if self.awaits_file(replica) {
            "it is writing its append-only file; wait for that, or check its log".to_owned()
        } else if replica.joining.has_passed() == Some(false) || replica.lag.bytes() > 0 {
            let limit = self.join_max(core, replica).as_millis();
            format!("it is over {limit} ms behind, at a round trip of {round_trip} ms; {advice}")
        } else if let Some(proxy) = replica.joining.reported_by() {
            format!("writes through proxy {proxy} waited for it; if that repeats, {advice}")
        } else {
            "it has not joined yet; retry when codis-admin status shows it as in-sync".to_owned()
        }
    }
}
