//! Drills in which a host keeps answering, although its network or its disk is bad.

use std::time::Duration;

use codis_cluster::hosts::{Block, Defect};

use super::fault::{Fault, Partition, host};
use super::named::secs;
use super::older::Action;
use super::redundancy::{self, SHIPPED_DOWN_AFTER};
use super::{Burst, Event, Script, Step};

/// What `sick` does, in one line.
pub const SICK_ABOUT: &str =
    "a host loses packets or a link, or its disk is slow, hung, read-only or dead";
/// This many consecutive seeds make each kind of process sick in each way.
pub const SICK_SEEDS: u64 = 18;

/// The script of `seed`.
pub fn sick(seed: u64) -> Script {
    // A master and a replica; a sentinel and a proxy; a sentinel and a dashboard.
    let victim = host([1, 4, 6][(seed / 6 % 3) as usize]);
    let fault = match seed % 6 {
        0 => Fault::Partition(Partition::around(&[victim], Block::Lose(10))),
        1 => Fault::Partition(Partition {
            is_one_way: true,
            ..Partition::between(&[victim], &[host(2)], Block::Drop)
        }),
        2 => Fault::SlowDisk(victim),
        3 => Fault::BadDisk(victim, Defect::Hung),
        4 => Fault::BadDisk(victim, Defect::ReadOnly),
        _ => Fault::BadDisk(victim, Defect::Dead),
    };
    let about = fault.to_string();
    Script {
        pause: Some(Duration::from_millis(20)),
        adjust: |it| it.down_after = SHIPPED_DOWN_AFTER,
        ..redundancy::script("sick", &about, &[Step::Act(Action::Sicken(victim, fault))])
    }
}

/// The script with delays that are no sickness.
pub(super) fn slow_but_healthy() -> Script {
    let distance = Fault::Distance(host(2), Duration::from_millis(20));
    let mut steps = vec![Step::Forbid(Event::Alarm), Step::Inject(distance)];
    steps.extend(vec![Step::Load(1, Burst::SlowRead(secs(1))); 40]);
    let about = "a host that is 20 ms away, and slow commands for 40 s, cause no alarm";
    Script {
        adjust: |it| it.down_after = SHIPPED_DOWN_AFTER,
        ..redundancy::without_errors("slow-but-healthy", about, &steps)
    }
}
