//! Selects the replica to promote, and records why each other replica is refused.

use std::cmp::Reverse;
use std::time::Duration;

use codis_core::addr::Addr;
use codis_core::applies::{Capacity, Version};
use codis_core::time::CLOCK_SKEW_MAX;
use codis_core::time::Time;
use codis_core::topology::Refusal;

use crate::core::Core;
use crate::info::{Info, Role};
use crate::link::Link;
use crate::master::Master;
use crate::master::data_age::Behind;
use crate::master::instance::{Replica, Server};
use crate::rules::policy::Evidence;
use crate::rules::sets;
use crate::safety::loss::Standing;
use crate::schedule::Who;
use crate::unfit::{self, Unfit};

/// How long a candidate's link may have been down before the master's S_DOWN, in multiples of
/// down-after.
const LINK_DOWN_AFTERS: u32 = 10;

/// The sort key of a candidate, best first.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Rank {
    is_master: bool,
    /// `None` for a member of the in-sync set, which loses nothing.
    data: Option<Standing>,
    /// It has no room for its data, so it would refuse writes.
    is_full: bool,
    /// Its clock differs from the master's, so keys would expire early or late.
    is_skewed: bool,
    priority: u32,
    /// Only of a member: the others can stay in the set if they are not older.
    version: Option<Version>,
    offset: Reverse<u64>,
    lacks_run_id: bool,
    run_id: String,
}

impl Master {
    /// Chooses the best replica, or checks the one that an operator named. Records the refusals.
    pub(crate) fn choose(&mut self, core: &Core, target: Option<&Addr>) -> Option<Addr> {
        let mut refused = Vec::new();
        let mut fit = Vec::new();
        for (addr, replica) in self.replicas.iter() {
            if target.is_some_and(|target| target != addr) {
                continue;
            }
            match self.refusal(core, replica) {
                Some(why) => refused.push(Refusal {
                    addr: core.hosts.shown(addr),
                    reason: why.text,
                }),
                None => fit.push((self.rank(replica), addr)),
            }
        }
        let best = fit.into_iter().min().map(|(_, addr)| addr.clone());

        let epoch = self.failover().map(|failover| failover.epoch);
        self.selection
            .record(core.now, epoch.unwrap_or(core.current_epoch), refused);
        best
    }

    /// Returns the first reason why a replica cannot be promoted now.
    pub(crate) fn refusal(&self, core: &Core, replica: &Replica) -> Option<Unfit> {
        let is_forced = self.selection.is_forced(&replica.server.node.addr);
        let accepts_loss = sets::may_force(is_forced, self.server.node.s_down.is_some());
        let mut reasons = self.refusals(core, replica).into_iter();
        let reason = reasons.find(|reason| !(reason.is_lossy && accepts_loss));
        reason.or_else(|| self.refusal_by_majority(core, replica))
    }

    /// Refuses a loss while a master that this sentinel cannot reach may serve a majority of the
    /// sentinels. Each vote renews its voter's opinion, so a leader judges this on new answers.
    pub(crate) fn refusal_by_majority(&self, core: &Core, replica: &Replica) -> Option<Unfit> {
        // One that is down although it answers has restarted, is parked, or refuses writes.
        let s_down = self
            .server
            .node
            .s_down
            .filter(|_| !self.is_answering(core))?;
        let agreeing = self
            .peers
            .agreeing(core, Some(s_down), self.course.election_epoch());
        let (down, voters) = (agreeing.len() + 1, self.voters());
        let loses = || {
            (self.in_sync.set().is_some() && !self.is_lossless(replica))
                || self.refusals(core, replica).iter().any(|it| it.is_lossy)
        };
        (voters.saturating_sub(down) >= self.majority() && loses()).then(|| {
            let text = format!(
                "it may lack writes, and only {down} of {voters} sentinels find the master down, \
                 so that may still be serving; repair the network, or stop the master first"
            );
            Unfit::new(unfit::OTHER, text)
        })
    }

    /// Returns true if the master replies to PING, even if only that its disk fails.
    fn is_answering(&self, core: &Core) -> bool {
        let (node, misconf) = (&self.server.node, self.writes.last_misconf());
        let misconf_until = misconf.map(|at| core.real(at + self.settings.down_after));
        core.link_is_up(node.link)
            && self.unreachable_at(core).is_none()
            && (core.now < self.silence_deadline(core, node) || Some(core.now) < misconf_until)
    }

    /// Returns all reasons why a replica cannot be promoted now.
    pub(crate) fn refusals(&self, core: &Core, replica: &Replica) -> Vec<Unfit> {
        let node = &replica.server.node;
        let mut reasons = Vec::new();
        let mut refuse = |word, text: String| reasons.push(Unfit::new(word, text));
        if core.link(node.link).is_some_and(Link::is_denied) {
            refuse(
                unfit::WRONG_PASSWORD,
                "it rejects the configured password".into(),
            );
        }
        if node.s_down.is_some() {
            refuse(unfit::DOWN, "it is subjectively down".into());
        }
        if !core.link_is_up(node.link) {
            refuse(unfit::DOWN, "it is disconnected".into());
        }
        let host = node.addr.host();
        if let Some((named, own)) = core.hosts.wrong_ip(host).zip(core.hosts.ip_of(host)) {
            let text =
                format!("it runs at {own}, but {host} resolves to {named}: correct the name");
            refuse(unfit::WRONG_ADDRESS, text);
        }
        if replica.failed_until.is_some_and(|until| core.now < until) {
            let failed = "its last promotion failed";
            let error = replica.failed_with.as_ref();
            let text =
                error.map_or_else(|| failed.to_owned(), |error| format!("{failed}: {error}"));
            refuse(unfit::OTHER, text);
        }
        let silence = core.awake().since(node.silent_since(core));
        if silence > core.timing.silence_max() {
            let text = format!("it has not answered PING for {}", text(silence));
            refuse(unfit::DOWN, text);
        }
        reasons.extend(replica.server.orders.refusal.map(Unfit::from));
        self.refuse_by_info(core, replica, &mut reasons);
        reasons
    }

    fn refuse_by_info(&self, core: &Core, replica: &Replica, reasons: &mut Vec<Unfit>) {
        let Some((info, age)) = replica.info().zip(replica.server.info_age(core)) else {
            return reasons.push(Unfit::new(unfit::DOWN, "it has not answered INFO yet"));
        };
        if info.loading {
            reasons.push(Unfit::new(unfit::LOADING, "it is loading its data"));
        }
        let is_member = self.is_lossless(replica);
        reasons.extend(self.refusal_by_reboot(core, replica));
        let may_have_more = is_member || self.is_awaited(core, replica);
        reasons.extend(
            self.refusal_by_data(core, replica)
                .filter(|_| !may_have_more),
        );
        reasons.extend(
            self.writes
                .refusal_of_replica(core, self.server.node.link, info.trouble),
        );
        let master = self.server.info.as_ref().map(|(_, it)| it.capacity);
        if info.capacity.would_evict(master) {
            let text = "it would evict keys, because its maxmemory is below its data";
            reasons.push(Unfit::lossy(unfit::OTHER, text));
        }
        if info.priority == 0 {
            reasons.push(Unfit::new(unfit::PRIORITY_ZERO, "its priority is 0"));
        }
        let s_down = self.server.node.s_down;
        let age_max = if s_down.is_some() {
            core.timing.silence_max()
        } else {
            3 * core.timing.info_period
        };
        if age > age_max {
            let text = format!("its INFO is {} old", text(age));
            reasons.push(Unfit::new(unfit::OTHER, text));
        }
        if self.policy().uses_set() && self.is_off_record(core, replica) {
            reasons.push(Unfit::new(unfit::OTHER, "it is not a server of the group"));
        }
        if !is_member {
            self.refuse_outsider(core, replica, info, reasons);
        }
    }

    /// Adds the reasons against a replica that is not known to have every acknowledged write.
    fn refuse_outsider(
        &self,
        core: &Core,
        replica: &Replica,
        info: &Info,
        reasons: &mut Vec<Unfit>,
    ) {
        if self.is_distant(core, replica) {
            let text = "it is in a standby zone; only a takeover or a forced promotion chooses it";
            return reasons.push(Unfit::lossy(unfit::NEEDS_FORCE, text));
        }
        if !sets::may_promote(self.policy(), false, self.consent(core)).is_empty() {
            return reasons.push(self.refusal_by_set(core, replica));
        }
        if let Some(refusal) = self.refusal_by_standby(core, replica) {
            return reasons.push(refusal);
        }
        let evidence = self.evidence();
        // It may have the last copy, so its offset decides if that is the evidence.
        let may_be_last_copy = evidence == Evidence::Offsets || self.has_outlived_master(replica);
        if self.is_deposed(replica) && !may_be_last_copy {
            let text = "it was master in an earlier epoch and still reports that role";
            reasons.push(Unfit::lossy(unfit::OTHER, text));
        }
        reasons.extend(match evidence {
            Evidence::Offsets => self.refusal_by_loss(core, replica),
            // The master has lost its data, so a replica with any of it is better than none.
            Evidence::Surplus => None,
            Evidence::Link => {
                let by_link = self.refusal_by_link(core, replica, info);
                by_link.or_else(|| self.refusal_by_lag(replica))
            }
        });
    }

    /// Returns true if it was master in an earlier epoch, and has not followed its successor since.
    pub(crate) fn is_deposed(&self, replica: &Replica) -> bool {
        let addr = &replica.server.node.addr;
        let is_master = replica.info().is_some_and(|it| it.role == Role::Master);
        is_master
            && self.config.is_former(addr)
            && !self.follows(addr)
            && !self.is_promoted_by_operator(replica)
    }

    /// Handles a replica that completed its promotion after the timeout, while the master is still
    /// down. It stays a candidate: the master may return with less data.
    pub(crate) fn note_late_promotion(&mut self, who: &Who) {
        let Who::Replica(addr) = who else {
            return;
        };
        let is_late = |it: &Replica| it.failed_until.is_some() && self.is_promoted_by_operator(it);
        if self.policy().measures_lag() && self.replicas.get(addr).is_some_and(is_late) {
            self.config.remove_former(addr);
            if let Some(replica) = self.replicas.get_mut(addr) {
                replica.failed_until = None;
            }
        }
    }

    /// Returns true if an operator has sent it `SLAVEOF NO ONE` since the master went down.
    pub(crate) fn is_promoted_by_operator(&self, replica: &Replica) -> bool {
        let times = replica.server.raised.zip(self.server.node.s_down);
        times.is_some_and(|(raised, down)| raised >= down)
    }

    /// Refuses a replica whose link to the master has been down for too long.
    fn refusal_by_link(&self, core: &Core, replica: &Replica, info: &Info) -> Option<Unfit> {
        let s_down = self.server.node.s_down;
        let down_for = s_down.map_or(Duration::ZERO, |at| core.age(at));
        let link_max =
            down_for.max(self.idle_for(core)) + self.settings.down_after * LINK_DOWN_AFTERS;
        let text = match replica.behind(core, info) {
            Behind::For(span) if span > link_max => {
                format!("its link to the master has been down for {}", text(span))
            }
            Behind::Ever if self.others_have_data(replica) => {
                "its link to the master was never up, and others have data".to_owned()
            }
            Behind::For(_) | Behind::Ever => return None,
        };
        Some(Unfit::lossy(unfit::NOT_IN_SYNC, text))
    }

    /// Returns true if any server other than this replica may have data, or may have had it.
    pub(crate) fn others_have_data(&self, replica: &Replica) -> bool {
        let master = self.server.info.as_ref();
        master.is_none_or(|(_, info)| info.data.keys != Some(0))
            || self.replicas.have_keys_besides(replica)
    }

    /// Returns true if the master reports that it replicates from `addr`, which then has all its
    /// data.
    pub(crate) fn follows(&self, addr: &Addr) -> bool {
        let info = self.server.info.as_ref().map(|(_, info)| info);
        let followed =
            |info: &Info| [&info.master, &self.followed].map(|it| it.as_ref() == Some(addr));
        info.is_some_and(|info| info.role == Role::Replica && followed(info).contains(&true))
    }

    /// Returns the sort key of a promotable replica.
    pub(crate) fn rank(&self, replica: &Replica) -> Rank {
        let run_id = replica.server.run_id.to_ascii_lowercase();
        let (is_master, priority) = replica.info().map_or((true, u32::MAX), |info| {
            (info.role == Role::Master, info.priority)
        });
        let is_member = self.in_sync.is_member(replica);
        let version = replica.info().and_then(|it| it.abilities.version);
        Rank {
            is_master,
            data: (!is_member).then(|| self.rank_by_data(replica)),
            is_full: replica
                .info()
                .is_some_and(|it| it.capacity.is_too_small(Capacity::default())),
            is_skewed: is_skewed(&replica.server, &self.server),
            priority,
            version: version.filter(|_| is_member),
            offset: Reverse(self.restarts.offset_of(replica.info())),
            lacks_run_id: run_id.is_empty(),
            run_id,
        }
    }

    /// Returns how long the master may have been a replica itself. It accepted no writes in that
    /// time, so no replica has missed any.
    fn idle_for(&self, core: &Core) -> Duration {
        match self.server.role {
            Role::Master => Duration::ZERO,
            Role::Replica => core.age(self.server.role_since) + core.timing.info_period,
        }
    }
}

fn is_skewed(one: &Server, other: &Server) -> bool {
    let origin = |server: &Server| {
        let (at, info) = server.info.as_ref()?;
        info.clock?.checked_sub(at.since(Time::ZERO))
    };
    let both = origin(one).zip(origin(other));
    both.is_some_and(|(one, other)| one.abs_diff(other) > CLOCK_SKEW_MAX)
}

fn text(span: Duration) -> String {
    format!("{} ms", span.as_millis())
}

#[cfg(test)]
mod tests;
