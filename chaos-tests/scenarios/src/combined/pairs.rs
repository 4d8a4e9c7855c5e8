//! Draws two or three overlapping faults from a seed.
//!
//! Faults on unrelated processes rarely interact, so most of those on servers hit one group.

mod survivable;

use std::time::Duration;

use codis_cluster::hosts::Block;
use codis_cluster::layout::{Host, Member, PROXY_ADMIN_PORT, Role, SENTINEL_PORT};
use codis_cluster::standard;
use codis_core::guard::Reads;
use codis_core::rng::SplitMix64;
use codis_core::write_ack::WriteAck;

use super::fault::{Fault, Partition, master, members, others, replica};
use super::{Condition, Script, Step};

pub use survivable::{LINEARIZABLE_ABOUT, linearizable};

/// What `pairs` does, in one line.
pub const PAIRS_ABOUT: &str = "two or three faults and their timing, drawn from a seed";

/// The script of `seed`. Odd seeds run with `proxy_write_ack = 1`.
pub fn pairs(seed: u64) -> Script {
    script(seed, false)
}

/// The script of `seed` for the standard product: the same faults meet a migration, and the status
/// must become clean afterwards.
pub fn pairs_with_migration(seed: u64) -> Script {
    let mut script = script(seed, true);
    // A dashboard has accepted the migration before any fault can prevent that.
    script.steps.insert(2, Step::Catch(Condition::SlotsBusy));
    Script {
        write_ack: standard::WRITE_ACK,
        reads: Reads::Confirmed,
        ends_clean: true,
        ..script
    }
}

fn script(seed: u64, begins_with_migration: bool) -> Script {
    let mut rng = SplitMix64::new(seed);
    let group = rng.within(1..=3) as u32;
    let mut draw = Draw { rng, group };
    let mut faults: Vec<Fault> = Vec::new();
    let count = draw.rng.within(2..=3) as usize;
    while faults.len() < count {
        let fault = draw.next(&faults);
        // Two empty disks could destroy both copies of a group, which proves nothing.
        let is_empty = |fault: &Fault| matches!(fault, Fault::EmptyDisk(_));
        let is_second_empty = is_empty(&fault) && faults.iter().any(is_empty);
        if !faults.contains(&fault) && !is_second_empty {
            faults.push(fault);
        }
    }
    draw_reuse(seed, group, &mut faults);
    if begins_with_migration {
        let drawn = faults.iter().position(|it| matches!(it, Fault::Move(..)));
        let migration = drawn.map_or_else(|| draw.migration(), |at| faults.remove(at));
        faults.insert(0, migration);
    }
    let texts: Vec<_> = faults.iter().map(ToString::to_string).collect();
    let migrates = |from: u32| {
        faults
            .iter()
            .any(|it| matches!(it, Fault::Move(n, _) if *n == from))
    };
    let write_ack = WriteAck::Replicas((seed % 2) as u8);
    Script {
        applications: (1..=3).filter(|it| *it == group || migrates(*it)).collect(),
        ..Script::new(
            "pairs",
            &texts.join("; "),
            write_ack,
            &draw.schedule(faults),
        )
    }
}

/// Adds a reuse of addresses to a fifth of the seeds, on a host whose processes and disk no other
/// fault touches.
fn draw_reuse(seed: u64, group: u32, faults: &mut Vec<Fault>) {
    let server = [master(group), replica(group)][(seed / 10 % 2) as usize].clone();
    let is_in_way = |fault: &Fault| match fault {
        Fault::Kill(it) | Fault::Stop(it) | Fault::Freeze(it) => it.host == server.host,
        Fault::PowerOff(hosts) => hosts.contains(&server.host),
        Fault::EmptyDisk(host) | Fault::FullDisk(host) | Fault::SlowDisk(host) => {
            *host == server.host
        }
        _ => false,
    };
    if !faults.iter().any(is_in_way) {
        match seed % 10 {
            2 => faults.insert(1, Fault::Stranger(server)),
            7 => faults.insert(1, Fault::Swap(server.host)),
            _ => {}
        }
    }
}

struct Draw {
    rng: SplitMix64,
    /// The group that most faults hit.
    group: u32,
}

impl Draw {
    /// Each fault begins before the one before it is healed.
    fn schedule(&mut self, faults: Vec<Fault>) -> Vec<Step> {
        let (mut events, mut begin) = (Vec::new(), 0);
        for fault in faults {
            let longest = if self.rng.percent(30) { 300 } else { 4500 };
            let next = begin + self.rng.within(0..=longest);
            events.push((begin, Step::Inject(fault.clone())));
            events.push((next + self.rng.within(500..=5000), Step::Heal(fault)));
            begin = next;
        }
        events.sort_by_key(|(at, _)| *at);
        let (mut steps, mut now) = (Vec::new(), 0);
        for (at, step) in events {
            steps.extend([Step::Pause(Duration::from_millis(at - now)), step]);
            now = at;
        }
        steps
    }

    fn next(&mut self, earlier: &[Fault]) -> Fault {
        let advised: Vec<_> = earlier.iter().flat_map(advice).collect();
        if !advised.is_empty() && self.rng.percent(30) {
            return self.one_of(advised);
        }
        let other = (self.group + self.rng.below(2) as u32) % 3 + 1;
        match self.rng.below(22) {
            0..=2 => Fault::Kill(self.member()),
            3 => Fault::Stop(self.member()),
            4..=5 => Fault::Freeze(self.member()),
            6..=7 => Fault::PowerOff(vec![self.member().host]),
            8 => Fault::PowerOff(Host::ALL.to_vec()),
            9 => Fault::EmptyDisk(self.member().host),
            10 => Fault::FullDisk(self.member().host),
            11 => Fault::SlowDisk(self.member().host),
            12..=15 => Fault::Partition(self.partition()),
            16..=17 => Fault::Partition(Partition::replication(self.group, self.block())),
            18 => Fault::Move(other, self.group),
            19 => Fault::Move(self.group, other),
            20 => Fault::Move(other, 6 - other - self.group),
            _ => Fault::Switchover(self.group),
        }
    }

    /// Returns a migration from or to the group that most faults hit.
    fn migration(&mut self) -> Fault {
        let other = (self.group + self.rng.below(2) as u32) % 3 + 1;
        self.one_of(vec![
            Fault::Move(other, self.group),
            Fault::Move(self.group, other),
        ])
    }

    fn partition(&mut self) -> Partition {
        let mut side = vec![self.member().host];
        let mut rest = others(&side);
        self.rng.shuffle(&mut rest);
        side.extend(&rest[..self.rng.below(3) as usize]);
        side.sort();
        if self.rng.percent(50) {
            side = others(&side);
        }
        let mut partition = Partition::around(&side, self.block());
        partition.is_flapping = self.rng.percent(25);
        partition.is_one_way = self.rng.percent(30);
        if self.rng.percent(20) {
            let ports = vec![SENTINEL_PORT, PROXY_ADMIN_PORT];
            partition = partition.only_port(self.one_of(ports));
        }
        partition
    }

    fn block(&mut self) -> Block {
        self.one_of(vec![Block::Drop, Block::Reject])
    }

    fn member(&mut self) -> Member {
        match self.rng.below(10) {
            0..=3 => master(self.group),
            4 => replica(self.group),
            5..=6 => self.one_of(members(Role::Sentinel)),
            7..=8 => self.one_of(members(Role::Proxy)),
            _ => self.one_of(members(Role::Dashboard)),
        }
    }

    fn one_of<T>(&mut self, mut choices: Vec<T>) -> T {
        choices.swap_remove(self.rng.below(choices.len() as u64) as usize)
    }
}

/// The `--force` commands that status and alerts advise for the processes that `fault` silences.
fn advice(fault: &Fault) -> Vec<Fault> {
    let is_silent = |member: &Member| match fault {
        Fault::Stop(it) | Fault::Freeze(it) => it == member,
        Fault::PowerOff(hosts) => hosts.len() == 1 && hosts.contains(&member.host),
        Fault::Partition(Partition { filter, .. }) => [&filter.from, &filter.to]
            .iter()
            .any(|side| side.len() <= 3 && side.contains(&member.host)),
        _ => false,
    };
    let silent = |role| members(role).into_iter().filter(is_silent);
    let groups = (1..=3).filter(|group| is_silent(&master(*group)));
    groups
        .map(Fault::ForcePromote)
        .chain(silent(Role::Proxy).map(Fault::ForceRemoveProxy))
        .chain(silent(Role::Sentinel).map(Fault::ForceRemoveSentinel))
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_hundred_seeds_draw_every_kind_of_fault_in_both_modes() {
        for mode in 0..2 {
            let scripts = (1..=200)
                .map(pairs)
                .filter(|it| it.write_ack.replicas() == mode);
            let all: String = scripts.map(|script| script.about + "\n").collect();
            assert_eq!(all.lines().count(), 100);
            let kinds = "kill,freeze,power off,empty,fill,stall,drop,reject, -> ,flapping,move a,\
                         switch over,--promote-server,--remove-proxy,--sentinel-del";
            for kind in kinds.split(',') {
                assert!(all.contains(kind), "{kind} in mode {mode}");
            }
        }
        assert_eq!(pairs(7).steps, pairs(7).steps);
    }

    #[test]
    fn with_sync_the_faults_of_each_seed_follow_a_migration() {
        for seed in 1..=200 {
            let steps = pairs_with_migration(seed).steps;
            assert!(matches!(
                steps[1..3],
                [Step::Inject(Fault::Move(..)), Step::Catch(_)]
            ));
            let is_kept = |it: &Step| matches!(it, Step::Pause(_)) || steps.contains(it);
            assert!(pairs(seed).steps.iter().all(is_kept), "seed {seed}");
        }
    }

    #[test]
    fn every_slot_that_migrates_has_applications() {
        for script in (1..=200).flat_map(|it| [pairs(it), pairs_with_migration(it)]) {
            assert!(!script.applications.is_empty());
            for step in &script.steps {
                if let Step::Inject(Fault::Move(from, _)) = step {
                    assert!(script.applications.contains(from), "{}", script.about);
                }
            }
        }
    }
}
