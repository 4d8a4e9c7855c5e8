//! Hello processing: how sentinels discover each other, and learn of a switch that they did not
//! lead.

use std::net::IpAddr;

use codis_core::addr::Addr;
use codis_core::epoch::Epoch;
use codis_core::in_sync::InSyncSet;

use crate::core::Core;
use crate::hello::Hello;
use crate::ids::SentinelId;
use crate::input::Configuration;
use crate::master::Master;
use crate::master::course::Course;
use crate::rules::epochs::{Known, may_adopt};
use crate::schedule::{Key, Who};

impl Master {
    /// Removes replicas that turn out to be the same server as one known by name. Two names are
    /// never merged, because they may share an IP address temporarily while one of them moves.
    pub(crate) fn merge_twins(&mut self, core: &mut Core) {
        let chosen = self.course.chosen();
        let is_literal = |addr: &Addr| addr.host().parse::<IpAddr>().is_ok();
        let mut names: Vec<Addr> = self.replicas.addrs();
        names.retain(|addr| !is_literal(addr));
        names.push(self.addr().clone());
        let twin = |addr: &Addr, name: &Addr| {
            let mixed = is_literal(addr) != is_literal(name);
            // The id decides about a pinned name, which may still resolve to an old address.
            let is_pinned = [addr, name]
                .iter()
                .any(|it| core.hosts.is_pinned(it.host()));
            addr != name && mixed && !is_pinned && core.hosts.same(addr, name)
        };
        let mut twins: Vec<Addr> = self.replicas.addrs();
        twins.retain(|addr| {
            let of_master = twin(addr, self.addr());
            let of_replica = is_literal(addr) && names.iter().any(|name| twin(addr, name));
            (of_master || of_replica) && chosen != Some(addr)
        });
        for addr in twins {
            self.forget(core, &Who::Replica(addr));
        }
    }

    /// Adds the replicas in the master's last INFO whose names were unresolved at the time.
    pub(crate) fn find_replicas(&mut self, core: &mut Core) {
        let info = self.server.info.as_ref().map(|(_, info)| info);
        let told = info.map(|info| info.replicas.clone()).unwrap_or_default();
        self.add_listed_replicas(core, &told);
    }

    /// Adds the replicas that the master lists. One with an unresolved name is added after the
    /// lookup.
    pub(crate) fn add_listed_replicas(&mut self, core: &mut Core, told: &[Addr]) {
        for addr in told {
            if core.hosts.is_unknown(addr.host()) {
                core.resolve(addr.host());
            } else if self.add_replica(core, addr) {
                core.disk.want();
                self.emit_for(core, "+slave", &Who::Replica(addr.clone()));
            }
        }
    }

    /// Returns the version of our configuration.
    pub(crate) const fn version(&self) -> Known {
        Known {
            epoch: self.config.epoch(),
            has_set: self.in_sync.set().is_some(),
        }
    }

    /// Adopts the master in a hello, if its config epoch is higher than ours.
    pub(crate) fn adopt(&mut self, core: &mut Core, hello: &Hello) {
        let (epoch, set) = (hello.config_epoch, hello.set.clone());
        let to = self.known(core, &hello.master);
        if to == *self.addr() {
            return self.adopt_configuration(core, Configuration { epoch, set });
        }
        self.adopt_master(core, &to, (epoch, set), Some(&hello.id));
    }

    /// Adopts another master if its epoch is higher than ours. `sender` is the peer that names it.
    pub(crate) fn adopt_master(
        &mut self,
        core: &mut Core,
        to: &Addr,
        (epoch, set): (Epoch, Option<InSyncSet>),
        sender: Option<&SentinelId>,
    ) {
        let has_set = set.is_some();
        if !may_adopt(self.version(), Known { epoch, has_set }, false).is_empty() {
            return;
        }
        let last_known = self.set_before_promotion(to, epoch).filter(|_| !has_set);
        self.raise_config_epoch(core, epoch);
        let old = self.addr().clone();
        if let Some(sender) = sender {
            self.emit_for(core, "+config-update-from", &Who::Peer(sender.clone()));
        }
        self.switch(core, to, Course::Idle);
        self.adopt_set(core, set);
        self.in_sync.set_last_known(last_known);
        self.close_observed(core);
        self.run_reconfig_script(core, false, &old, to);
    }

    /// Adopts a newer configuration of the current master, or the in-sync set that ours lacks.
    pub(crate) fn adopt_configuration(&mut self, core: &mut Core, known: Configuration) {
        let Configuration { epoch, set } = known;
        let has_set = set.is_some();
        if !may_adopt(self.version(), Known { epoch, has_set }, true).is_empty() {
            return;
        }
        if epoch == self.config.epoch() {
            return self.adopt_set(core, set);
        }
        self.raise_config_epoch(core, epoch);

        if self.votes.epoch() < epoch {
            self.drop_restart(core);
        }
        self.adopt_set(core, set);
        self.yield_to(core);
        if self.policy().uses_set() && self.votes.epoch() <= epoch {
            // The leader has finished, and the next fault must not wait for it.
            self.candidacy.resume(core.now);
        }
    }

    fn raise_config_epoch(&mut self, core: &mut Core, epoch: Epoch) {
        self.config.raise(epoch);
        core.raise_floor(&self.name, epoch);
        core.disk.want();
        core.touch(Key::Master(self.id));
    }

    /// Aborts our own attempt at the same or a lower epoch, after another failover has completed.
    fn yield_to(&mut self, core: &mut Core) {
        match &self.course {
            Course::Idle => {}
            Course::Candidate { .. } => self.course = Course::Idle,
            Course::Failover(failover) => {
                let before_promotion = failover.awaits_votes() || self.course.is_leading();
                if before_promotion && failover.epoch <= self.config.epoch() {
                    self.abort(core, "-failover-abort-not-elected");
                }
            }
        }
    }
}
