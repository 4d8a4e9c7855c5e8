//! Draws the faults under which confirmed reads are linearizable.
//!
//! That needs a member of each in-sync set to survive. So a round has at most one fault that can
//! reach a server, and the next round begins only when the sets are full again.

use std::collections::BTreeSet;

use codis_cluster::hosts::Block;
use codis_cluster::layout::Role;
use codis_core::rng::SplitMix64;
use codis_core::write_ack::WriteAck;

use super::Draw;
use crate::combined::Condition::{Redundant, SlotsIdle, WritesResume};
use crate::combined::Script;
use crate::combined::Step::{self, Expect, ForbidLoss, Heal, Inject, Pause};
use crate::combined::fault::{Fault, Partition, master};
use crate::combined::named::secs;
use crate::combined::singles::DROPPED;

/// What `linearizable` does, in one line.
pub const LINEARIZABLE_ABOUT: &str =
    "faults and migrations from a seed; with proxy_read_ack, each key must be linearizable";

/// The script of `seed`: two rounds, each with a fault and a migration.
pub fn linearizable(seed: u64) -> Script {
    let mut rng = SplitMix64::new(seed);
    let first = rng.within(1..=3) as u32;
    let second = (first + rng.below(2) as u32) % 3 + 1;
    let third = 6 - first - second;
    let mut draw = Draw { rng, group: first };
    // The first migration leaves or reaches the group that is hit. The second group still owns its
    // slot afterwards.
    let moves = [
        vec![(first, second), (first, third), (third, first)],
        vec![(second, first), (second, third)],
    ];
    let (mut steps, mut objects) = (vec![ForbidLoss], BTreeSet::new());
    for (group, moves) in [first, second].into_iter().zip(moves) {
        if group == second {
            let rest = [SlotsIdle, WritesResume, Redundant];
            steps.extend(rest.map(|condition| Expect(condition, secs(60))));
        }
        let (slot, to) = draw.one_of(moves);
        draw.group = group;
        objects.extend([group, slot]);
        steps.extend(draw.round(Fault::Move(slot, to)));
    }
    let texts = steps.iter().filter_map(|step| match step {
        Inject(fault) => Some(fault.to_string()),
        _ => None,
    });
    let about = texts.collect::<Vec<_>>().join("; ");
    Script {
        has_readers: true,
        objects: objects.into_iter().collect(),
        ..Script::new("linearizable", &about, WriteAck::Sync, &steps)
    }
}

impl Draw {
    fn round(&mut self, migration: Fault) -> Vec<Step> {
        let is_lagging = self.rng.percent(40);
        let main = match is_lagging {
            true => self.loss_of_master(),
            false => self.next_where(is_survivable),
        };
        let mut faults = vec![migration, main.clone()];
        if self.rng.percent(30) {
            faults.push(self.next_where(|it| spares_servers(it) && *it != main));
        }
        self.rng.shuffle(&mut faults);
        // Others can read the writes that the replica lacks when its master is lost.
        let lag = Fault::Partition(Partition::replication(self.group, Block::Drop));
        let add_lag = |step: Step| match &step {
            Inject(it) if is_lagging && *it == main => {
                vec![Inject(lag.clone()), Pause(DROPPED), step]
            }
            Heal(it) if is_lagging && *it == main => vec![step, Heal(lag.clone())],
            _ => vec![step],
        };
        let steps = self.schedule(faults).into_iter();
        let mut steps: Vec<_> = steps.flat_map(add_lag).collect();
        // A command needs no time to heal.
        while steps
            .pop_if(|it| matches!(it, Pause(_) | Heal(Fault::Move(..))))
            .is_some()
        {}
        steps
    }

    fn loss_of_master(&mut self) -> Fault {
        let master = master(self.group);
        self.one_of(vec![
            Fault::PowerOff(vec![master.host]),
            Fault::Partition(Partition::around(&[master.host], Block::Drop)),
            Fault::Stop(master.clone()),
            Fault::Freeze(master),
        ])
    }

    /// Returns the next fault of `pairs` that `is_wanted` accepts.
    fn next_where(&mut self, is_wanted: impl Fn(&Fault) -> bool) -> Fault {
        loop {
            let fault = self.next(&[]);
            if is_wanted(&fault) {
                return fault;
            }
        }
    }
}

/// Returns true if `fault` alone leaves each group a server with all confirmed writes.
fn is_survivable(fault: &Fault) -> bool {
    match fault {
        Fault::PowerOff(hosts) => hosts.len() == 1,
        Fault::Move(..) => false,
        _ => true,
    }
}

/// Returns true if `fault` stops one process, and that is no server.
const fn spares_servers(fault: &Fault) -> bool {
    match fault {
        Fault::Kill(it) | Fault::Stop(it) | Fault::Freeze(it) => {
            !matches!(it.role, Role::Redis { .. })
        }
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_hundred_seeds_draw_every_survivable_kind_of_fault() {
        let all: String = (1..=200).map(|it| linearizable(it).about + "\n").collect();
        let kinds = "kill,freeze,power off,empty,fill,stall,drop,reject, -> ,flapping,switch over";
        for kind in kinds.split(',') {
            assert!(all.contains(kind), "{kind}");
        }
        assert!(all.lines().all(|it| it.matches("move a slot").count() == 2));
        assert!(!all.contains("--force") && !all.contains("power off codis01,"));
    }

    #[test]
    fn a_round_has_one_fault_at_servers_besides_a_short_lag() {
        for script in (1..=200).map(linearizable) {
            for round in script.steps.split(|it| matches!(it, Expect(Redundant, _))) {
                let is_lag = |at: usize| round.get(at + 1) == Some(&Pause(DROPPED));
                let hits = round.iter().enumerate().filter(|(at, step)| match step {
                    Inject(Fault::Move(..)) => false,
                    Inject(fault) => !spares_servers(fault) && !is_lag(*at),
                    _ => false,
                });
                assert!(hits.count() <= 1, "{}", script.about);
            }
        }
    }
}
