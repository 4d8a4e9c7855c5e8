//! Describes the spares and the replacements for the status.

use codis_core::addr::host_of;
use codis_core::api::{ReplacementStatus, SpareState, SpareStatus};
use codis_core::placement::{Replacement, Retired};

use super::{Outlook, REUSE_WITHIN_SECONDS, Survey, addrs};

impl Survey<'_> {
    /// Returns the spares in the pool, those that join a group, and the retired servers.
    pub fn spares(&self) -> Vec<SpareStatus> {
        let placement = self.cluster.placement();
        let zones = placement.zones_of(self.cluster.groups());
        let row = |addr: &String, state, group| SpareStatus {
            addr: addr.clone(),
            zone: zones.get(host_of(addr)).copied().unwrap_or("").to_owned(),
            state,
            group,
            detail: String::new(),
        };
        let pool = placement.spares.iter().map(|addr| match self.flaw(addr) {
            _ if !self.polls.servers.contains_key(addr) => row(addr, SpareState::Unknown, 0),
            None => row(addr, SpareState::Ready, 0),
            Some(detail) => SpareStatus {
                detail,
                ..row(addr, SpareState::Unfit, 0)
            },
        });
        let joining = placement.replacing.iter();
        let joining = joining.map(|(group, it)| row(&it.spare, SpareState::Joining, *group));
        let retired = placement.retired.iter();
        let retired = retired.map(|(addr, it)| row(addr, self.state_of(addr, it), it.group));
        pool.chain(joining).chain(retired).collect()
    }

    fn state_of(&self, addr: &str, retired: &Retired) -> SpareState {
        let age = self.polls.now.abs_diff(retired.at);
        match self.polls.server(addr) {
            None => SpareState::Replaced,
            Some(_) if retired.is_withdrawn && age < REUSE_WITHIN_SECONDS => SpareState::Withdrawn,
            Some(_) => SpareState::Returned,
        }
    }

    /// Returns why a spare could serve in no group, whichever of its servers were lost.
    fn flaw(&self, addr: &str) -> Option<String> {
        let spare = match self.sound(addr) {
            Ok(spare) => spare,
            Err(why) => return Some(why),
        };
        let mut first = None;
        for group in self.cluster.groups().filter(|it| it.servers.len() > 1) {
            let master = self.polls.server(self.cluster.master(group.id))?;
            for lost in addrs(group) {
                let why = self.misfit((group, master), &[lost], (addr, spare))?;
                first.get_or_insert_with(|| format!("it fits no group. Group {}: {why}", group.id));
            }
        }
        first
    }

    /// Returns the replacements that are in progress, planned or blocked.
    pub fn replacements(&self) -> Vec<ReplacementStatus> {
        let placement = self.cluster.placement();
        let running = placement
            .replacing
            .iter()
            .map(|(id, it)| ReplacementStatus {
                group: *id,
                lost: it.lost.clone(),
                spare: it.spare.clone(),
                starts_in: 0,
                obstacle: self.obstacle(*id, it).unwrap_or_default(),
            });
        let planned = self.starts().into_iter().map(|start| {
            let (starts_in, obstacle) = match start.outlook {
                Outlook::Ready { left, .. } => (left.as_secs_f64().ceil() as u64, String::new()),
                Outlook::Blocked(why) => (0, why),
            };
            ReplacementStatus {
                group: start.group.id,
                lost: start.lost.to_owned(),
                spare: String::new(),
                starts_in,
                obstacle,
            }
        });
        running.chain(planned).collect()
    }

    /// Returns why a replacement that has begun does not continue.
    fn obstacle(
        &self,
        group: u32,
        Replacement { spare, lost, .. }: &Replacement,
    ) -> Option<String> {
        let group = self.cluster.group(group).ok()?;
        let calm = match self.calm(group) {
            Ok(_) if self.is_paused(group) => Err("the failover of the group is paused"),
            calm => calm,
        };
        let calm = match calm {
            Ok(calm) => calm,
            Err(why) => return Some(why.to_owned()),
        };
        let why = match self.polls.server(spare) {
            Some(_) if self.failing_for(spare).is_some() => {
                "cannot sync either; check its master and both logs"
            }
            _ if calm.is_in_sync(spare)
                && calm.is_in_sync(lost)
                && self.failing_for(lost).is_some() =>
            {
                "is in sync, and so is the sick server; remove that from its group"
            }
            _ if self.polls.syncs.contains(spare) || calm.is_master(spare) => return None,
            Some(it) if calm.is_followed_by(it) || it.may_attach(group, true) => return None,
            Some(_) => "has keys of its own, or another master",
            None => self.polls.is_down(spare).then_some("does not answer")?,
        };
        Some(format!("the spare {spare} {why}"))
    }
}
