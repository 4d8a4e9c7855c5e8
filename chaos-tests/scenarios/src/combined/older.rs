//! Drills in which older state may overwrite newer state: crashes, old disks, and advice.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use codis_cluster::layout::{Host, Member, Role};
use codis_cluster::standard;
use codis_core::rng::SplitMix64;
use codis_peers::load::checker::Gap;

use super::fault::{Fault, members};
use super::named::secs;
use super::verdict::{Outcome, TAIL};
use super::{Condition, Script, Step, pairs_with_migration};

/// What `crash-loop` does, in one line.
pub const CRASH_LOOP_ABOUT: &str = "50 crashes of the current masters per seed, under fast writers";
/// What `old-disks` does, in one line.
pub const OLD_DISKS_ABOUT: &str =
    "one process restarts with an old copy of its directory, during migrations and failovers";
/// What `advice` does, in one line.
pub const ADVICE_ABOUT: &str = "the faults of pairs, while the drill runs what the status advises";

const CRASHES: u32 = 50;
/// How long after a crash a client may receive a reply from the crashed master.
const REPLY_DELAY: Duration = Duration::from_millis(200);

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Action {
    /// Kills the group's master once the group takes writes, and restarts it at once.
    Crash { group: u32, needs_member: bool },
    /// Kills the group's master once it has a member. It restarts after 1 s.
    FailOver(u32),
    /// Copies the directory of the process.
    CopyDisk(Member),
    /// Restarts the process with that copy.
    RevertDisk(Member),
    /// Writes and reads marker keys, compares them with the status, and recovers outdated records.
    Watch(Duration),
    /// No marker key may be missing without an excuse.
    CheckMarkers,
    /// From now on, the drill runs the commands that the status advises.
    FollowAdvice,
    /// A step of a drill with spare servers.
    Spares(super::spares::Action),
    /// A step of a drill with late orders or disturbed elections.
    Orders(super::orders::Action),
    /// A step of a restart of everything.
    Reboot(super::reboot::Action),
    /// Injects the fault. The first finding must name the host, unless little harm is done.
    Sicken(Host, Fault),
}

/// The only excuses for a loss in `crash-loop` and `old-disks`.
#[derive(Clone, Debug, Default)]
pub(crate) struct Excuses {
    /// The groups that may lose writes, if the product reports that.
    pub reportable: BTreeSet<u32>,
    /// The crashes of masters whose in-sync set was empty, with their groups.
    pub lone_crashes: Vec<(u32, Instant)>,
}

impl Excuses {
    /// Returns the excuse for `gap` in a slot of `owners`, or the promise that it breaks.
    pub(crate) fn excuse(
        &self,
        gap: &Gap,
        owners: &[u32],
        reported: &BTreeSet<u32>,
    ) -> Result<Outcome, &'static str> {
        let precedes_crash = |write: Instant| {
            self.lone_crashes.iter().any(|(group, at)| {
                owners.contains(group) && write <= *at + REPLY_DELAY && *at <= write + TAIL
            })
        };
        if precedes_crash(gap.first) && precedes_crash(gap.last_sent) {
            Ok(Outcome::CrashedAlone)
        } else if !owners.iter().any(|it| self.reportable.contains(it)) {
            Err("P3: writes were lost although a server had them")
        } else if owners.iter().any(|it| reported.contains(it)) {
            Ok(Outcome::LossReported)
        } else {
            Err("P5: a loss was not reported")
        }
    }
}

/// The crashes of `seed`. The groups take turns, so that their recoveries overlap.
pub fn crash_loop(seed: u64) -> Script {
    let (mut rng, mut steps) = (SplitMix64::new(seed), Vec::new());
    for crash in 0..CRASHES {
        steps.push(Step::Pause(rng.span_below(Duration::from_millis(200))));
        steps.push(Step::Act(Action::Crash {
            group: crash % 3 + 1,
            needs_member: rng.percent(50),
        }));
    }
    let about = format!("{CRASHES} crashes");
    Script {
        needs_report: true,
        pause: Some(Duration::from_millis(5)),
        adjust: |it| it.disk_bytes = 256 << 20,
        ..Script::new("crash-loop", &about, standard::WRITE_ACK, &steps)
    }
}

/// The script of `seed`. Consecutive seeds revert a dashboard, a server, a sentinel and a proxy.
pub fn old_disks(seed: u64) -> Script {
    let mut rng = SplitMix64::new(seed);
    let group = rng.within(1..=3) as u32;
    let roles = [
        Role::Proxy,
        Role::Dashboard,
        Role::Redis { group },
        Role::Sentinel,
    ];
    let mut victims = members(roles[(seed % 4) as usize]);
    let victim = victims.swap_remove(rng.below(victims.len() as u64) as usize);
    let (copy_at, mut owner) = (rng.below(2), group);
    let watch = |span: Duration| Step::Act(Action::Watch(span));
    let mut steps = vec![watch(Duration::ZERO)];
    for round in 0..6 {
        // The slot migrates before and after the copy, and once more after the revert.
        steps.push(if matches!(round, 0 | 2 | 5) || rng.percent(30) {
            owner = (owner + rng.below(2) as u32) % 3 + 1;
            Step::Inject(Fault::Move(group, owner))
        } else if rng.percent(30) {
            Step::Inject(Fault::Switchover(group))
        } else {
            Step::Act(Action::FailOver(group))
        });
        let longest = if rng.percent(50) { 300 } else { 1500 };
        steps.push(Step::Pause(Duration::from_millis(rng.below(longest))));
        if round == copy_at {
            steps.push(Step::Act(Action::CopyDisk(victim.clone())));
        }
        if round == 4 {
            steps.push(Step::Act(Action::RevertDisk(victim.clone())));
        }
        steps.push(watch(secs(if round == 4 { 6 } else { 1 })));
    }
    steps.extend([
        watch(secs(2)),
        Step::Expect(Condition::SlotsIdle, secs(60)),
        watch(secs(1)),
        Step::Act(Action::CheckMarkers),
    ]);
    let about = format!("an old disk of {}", victim.name());
    Script {
        needs_report: true,
        adjust: |it| it.leader_lease = it.leader_lease.min(secs(5)),
        ..Script::new("old-disks", &about, standard::WRITE_ACK, &steps)
    }
}

/// The script of `pairs` for `seed`, with an operator who does what the status says.
pub fn advice(seed: u64) -> Script {
    let mut script = pairs_with_migration(seed);
    script.name = "advice";
    script.steps.insert(0, Step::Act(Action::FollowAdvice));
    script
}
