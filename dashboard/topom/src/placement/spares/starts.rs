//! Which replacements begin, when, and with which spare.

use std::collections::BTreeSet;
use std::time::Duration;

use codis_core::model::Group;
use codis_core::placement::Replacement;

use super::{Calm, Survey, addrs};

/// The polls show the sync of a spare within so many seconds of its start.
const SYNC_SHOWN_SECONDS: u64 = 10;
/// The most spares that an obstacle names.
const MISFITS_NAMED: usize = 3;

/// A replica that is silent or cannot sync, in a group without a replacement in progress.
pub(super) struct Start<'a> {
    pub group: &'a Group,
    pub lost: &'a str,
    pub outlook: Outlook<'a>,
}

pub(super) enum Outlook<'a> {
    /// This spare replaces it after the time `left`.
    Ready {
        spare: &'a str,
        left: Duration,
    },
    Blocked(String),
}

/// A group that could take a spare.
struct Need<'a> {
    calm: Calm<'a>,
    lost: &'a str,
    left: Duration,
    candidates: Vec<&'a str>,
}

impl<'a> Survey<'a> {
    /// Returns one entry for each group that lacks a copy, the most urgent first.
    pub(super) fn starts(&self) -> Vec<Start<'a>> {
        let replacing = &self.cluster.placement().replacing;
        let (mut needs, mut starts) = (Vec::new(), Vec::new());
        for group in self.cluster.groups() {
            let is_missing = |it: &&str| {
                (self.polls.is_down(it) || self.failing_for(it).is_some()) && !self.is_drained(it)
            };
            let missing = Vec::from_iter(addrs(group).skip(1).filter(is_missing));
            if missing.is_empty()
                || replacing.contains_key(&group.id)
                || !self.cluster.is_in_use(group.id)
            {
                continue;
            }
            match self.need(group, &missing) {
                Ok(need) => needs.push(need),
                Err(why) => starts.push(Start {
                    group,
                    lost: missing[0],
                    outlook: Outlook::Blocked(why.to_owned()),
                }),
            }
        }
        let copies = |calm: &Calm<'_>| addrs(calm.group).filter(|it| calm.is_in_sync(it)).count();
        needs.sort_by_cached_key(|it| (copies(&it.calm), it.left));
        starts.extend(self.assign(&needs));
        starts
    }

    fn need(&self, group: &'a Group, missing: &[&'a str]) -> Result<Need<'a>, &'static str> {
        let calm = self.calm(group)?;
        if self.is_paused(group) {
            return Err("the failover of the group is paused");
        }
        // A standby that is cut off must not keep a spare from an active replica.
        let times = missing.iter().map(|it| (self.time_left(&calm, it), *it));
        let first = times.min_by_key(|it| (self.cluster.is_distant(it.1), *it));
        let (left, lost) = first.ok_or("no replica is lost")?;
        Ok(Need {
            left: left?,
            candidates: self.candidates(&calm, &[lost]),
            calm,
            lost,
        })
    }

    /// Reserves a spare for each group in turn, also for one that is not due yet. A group leaves
    /// the last choice of a later one alone if it can.
    fn assign(&self, needs: &[Need<'a>]) -> Vec<Start<'a>> {
        let (mut taken, mut starts) = (BTreeSet::new(), Vec::new());
        for (place, need) in needs.iter().enumerate() {
            let free = |need: &Need<'a>| {
                let candidates = need.candidates.iter().copied();
                Vec::from_iter(candidates.filter(|it| !taken.contains(it)))
            };
            let later = needs[place + 1..].iter().map(free);
            let last_choices = Vec::from_iter(later.filter(|it| it.len() == 1).flatten());
            let choice = free(need).into_iter();
            let choice = choice.min_by_key(|it| last_choices.contains(it));
            taken.extend(choice);
            let left = need.left;
            starts.push(Start {
                group: need.calm.group,
                lost: need.lost,
                outlook: match choice {
                    Some(spare) => Outlook::Ready { spare, left },
                    None => Outlook::Blocked(self.why_no_spare(need)),
                },
            });
        }
        starts
    }

    fn why_no_spare(&self, need: &Need<'_>) -> String {
        let spares = &self.cluster.placement().spares;
        let describe = |addr: &String| {
            let group = (need.calm.group, need.calm.master);
            let why = match self.sound(addr) {
                Ok(spare) => self.misfit(group, &[need.lost], (addr, spare)),
                Err(why) => Some(why),
            };
            let why = why.unwrap_or_else(|| "another group needs it first".to_owned());
            format!("{addr}: {why}")
        };
        match Vec::from_iter(spares.iter().take(MISFITS_NAMED).map(describe)) {
            misfits if misfits.is_empty() => "no spare is left".to_owned(),
            misfits => format!("no spare fits. {}", misfits.join("; ")),
        }
    }

    /// Returns true if another sync may begin. A spare that cannot sync delays no other group.
    pub(super) fn has_capacity(&self) -> bool {
        let is_syncing = |it: &&Replacement| {
            (self.polls.syncs.contains(&it.spare) && self.failing_for(&it.spare).is_none())
                || self.polls.now.abs_diff(it.at) < SYNC_SHOWN_SECONDS
        };
        let replacing = self.cluster.placement().replacing.values();
        replacing.filter(is_syncing).count() < self.policy.parallel
    }
}
