//! The switch of a master to another address, after our own failover or a hello.

use codis_core::addr::Addr;
use codis_core::guard::gaps::{Tenure, process_of};

use crate::core::Core;
use crate::effect::{Effect, ReconfigScript};
use crate::info::Role;
use crate::master::Master;
use crate::master::candidacy::Candidacy;
use crate::master::course::{Course, Stage};
use crate::master::instance::{Node, Reconf, Replica, Server};
use crate::schedule::{Key, Who};

impl Master {
    /// Returns the current master. With an in-sync set, only the set's process has had leases.
    pub(crate) fn tenure(&self) -> Tenure {
        let set = self.in_sync.set();
        Tenure {
            epoch: self.config.epoch(),
            process: process_of(set.map_or(&self.server.run_id, |it| &it.master)),
        }
    }

    /// Completes the promotion once the chosen replica reports the master role. The replicas in
    /// `kept` already follow it.
    pub(crate) fn promoted(&mut self, core: &mut Core, to: &Addr, kept: &[Addr]) {
        let Course::Failover(mut failover) = self.course.clone() else {
            return;
        };
        if !self.may_still_promote(to) {
            self.fail_candidate(core, to);
            return;
        }
        if self.is_loss_outdated(core, &failover, to) {
            self.candidacy.yield_failover();
            self.resign(core);
            return;
        }
        if let Err(breach) = self.check_promotion(core, to) {
            self.abort_for_breach(core, breach);
            return;
        }
        let set = self.set_after_promotion(core, to, kept);
        let (old, who) = (self.addr().clone(), Who::Replica(to.clone()));
        let old_alive = self.server.node.s_down.is_none() || self.is_alive_but_unfit(core);
        let has_returned = self.server.node.s_down.is_none() && !failover.forced;
        let (coordinated, is_marked) = (failover.coordinated, failover.marker.is_some());
        self.config.raise(failover.epoch);
        self.emit_for(core, "+promoted-slave", &who);
        if let Some(loss) = failover.reported_loss() {
            let payload = format!("{} #{to} lacks {loss}", self.describe(&Who::Master));
            self.emit(core, "+failover-loss", payload);
        }
        self.emit_for(core, "+failover-state-reconf-slaves", &Who::Master);
        self.run_reconfig_script(core, true, &old, to);
        failover.stage = Stage::ReconfSlaves;
        failover.since = core.now;
        self.switch(core, to, Course::Failover(failover));
        self.adopt_set(core, set);
        self.publish_topology(core);
        for addr in kept {
            if let Some(replica) = self.replicas.get_mut(addr) {
                replica.reconf = Reconf::Sent(core.now);
            }
            self.emit_for(core, "+slave-reconf-sent", &Who::Replica(addr.clone()));
        }
        if coordinated && !is_marked {
            // It is already a master, but must still rewrite its config and disconnect its clients.
            self.send_promotion(core, &Who::Master);
        }
        // It may have taken writes while it was away. Those are reported before it is converted.
        let needs_comparison = has_returned && self.may_have_unreplicated(&old);
        if old_alive && !needs_comparison && self.may_reconfigure(core, &old, core.now) {
            let event = (!coordinated).then_some("+convert-to-slave");
            self.order_to_follow(core, &old, event);
        }
        self.resume_writes(core);
        // Publish last: a hello extends a master's replication stream. If the old master got one
        // that the promoted replica lacks, it would need a full resync.
        self.publish_everywhere(core);
    }

    pub(crate) fn run_reconfig_script(
        &self,
        core: &mut Core,
        leader: bool,
        from: &Addr,
        to: &Addr,
    ) {
        let Some(path) = self.settings.client_reconfig_script.clone() else {
            return;
        };
        core.out.push(Effect::ReconfigScript(ReconfigScript {
            path,
            master: self.name.clone(),
            leader,
            from: core.hosts.announced(from),
            to: core.hosts.announced(to),
            stdin: self.script_facts(core),
        }));
    }

    /// Makes `to` the master and continues with `course`. Connections are kept, so the new master
    /// is reachable immediately. Conclusions about the old address are discarded, silence is
    /// measured from now, and the old master becomes an ordinary replica.
    pub(crate) fn switch(&mut self, core: &mut Core, to: &Addr, course: Course) {
        let old = self.addr().clone();
        assert!(old != *to, "a switch changes the address");
        let (from, shown) = (core.hosts.shown(&old), core.hosts.shown(to));
        let payload = format!(
            "{} {} {} {} {}",
            self.name,
            from.host(),
            from.port(),
            shown.host(),
            shown.port()
        );
        self.emit(core, "+switch-master", payload);
        let refused = self.write_unfit_at(core).is_some_and(|at| at <= core.now);
        self.swap_servers(core, &old, to);
        self.followed = None;
        self.samples.switch(self.replicas.get_mut(&old));
        self.forget_writes(core, refused);
        self.course = course;
        self.restarts.switch(core, &self.server.node);
        self.config.switch(&old, to);
        self.o_down.update(core.now, false);
        self.votes.forget_leader();
        self.candidacy = Candidacy::new(core.now);
        self.peers.clear_answers();
        for addr in self.replicas.addrs() {
            self.restart_replica(core, &addr, addr == old);
        }
        core.raise_floor(&self.name, self.config.epoch());
        core.disk.want();
        core.touch(Key::Master(self.id));
        for who in self.instances() {
            core.touch(Key::Node(self.id, who));
        }
    }

    /// Makes the server at `to` the master, and moves the old master to the replicas.
    fn swap_servers(&mut self, core: &mut Core, old: &Addr, to: &Addr) {
        let (master, replica) = (Who::Master, Who::Replica(to.clone()));
        let demoted = Who::Replica(old.clone());
        core.rename_user(
            self.server.node.link,
            &self.user(master.clone()),
            self.user(demoted),
        );
        let promoted = match self.replicas.remove(to) {
            Some(known) => {
                let link = known.server.node.link;
                core.rename_user(link, &self.user(replica), self.user(master));
                known.server
            }
            None => {
                let link = core.join_link(self.user(master), to, &self.settings);
                Server::new(Node::new(core, link, to.clone()), Role::Master, core.now)
            }
        };
        let mut demoted = std::mem::replace(&mut self.server, promoted);
        demoted.was_master_until(match demoted.node.s_down {
            None => core.now,
            Some(_) => core.real(demoted.node.silent_since(core)),
        });
        self.server.change_role(core, Role::Master);
        self.replicas
            .add(old.clone(), Replica::new(demoted, core.now));
    }

    fn restart_replica(&mut self, core: &mut Core, addr: &Addr, is_old_master: bool) {
        let user = self.user(Who::Replica(addr.clone()));
        let is_exempt = is_old_master || self.may_have_unreplicated(addr);
        let is_exempt = is_exempt || self.is_master_itself(addr);
        if let Some(replica) = self.replicas.get_mut(addr) {
            if is_old_master {
                replica.server.change_role(core, Role::Replica);
            } else {
                // Silence is measured from now; its last INFO stays valid.
                replica.server.node.restart_watch(core);
            }
            if let Some(link) = core.links.get_mut(&replica.server.node.link) {
                link.down.remove(&user);
            }
            replica.reconf_retried = false;
            replica.reconf = if is_exempt {
                Reconf::Exempt
            } else {
                Reconf::Waiting
            };
        }
        self.emit_for(core, "+slave", &Who::Replica(addr.clone()));
    }
}
