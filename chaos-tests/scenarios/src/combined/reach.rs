//! `sentinel_unreachable_after` replaces the master of a lost host, and no other.

use std::time::Duration;

use codis_cluster::hosts::Block;
use codis_cluster::layout::Host;

use super::Condition::{Replaced, WritesResume};
use super::Event::Failover;
use super::Step::{Expect, Forbid, Heal, Inject, Load, Pause};
use super::fault::{Fault, Partition, master};
use super::named::secs;
use super::redundancy::{SHIPPED_DOWN_AFTER, script};
use super::{Burst, Script, Step};

/// What `packet-loss` does, in one line.
pub const PACKET_LOSS_ABOUT: &str = "5 % of the packets between all hosts are lost";

fn patient(name: &'static str, about: &str, steps: &[Step]) -> Script {
    Script {
        adjust: |it| it.down_after = SHIPPED_DOWN_AFTER,
        ..script(name, about, steps)
    }
}

/// The short scripts.
pub(crate) fn reach() -> Vec<Script> {
    let lost = |name, about, fault| {
        let steps = [
            Inject(fault),
            Expect(Replaced(1), SHIPPED_DOWN_AFTER / 2),
            Expect(WritesResume, secs(2)),
        ];
        patient(name, about, &steps)
    };
    let (host, freeze) = (master(1).host, Fault::Freeze(master(1)));
    let busy = [
        Forbid(Failover),
        Inject(freeze.clone()),
        Pause(secs(3)),
        Heal(freeze),
        Expect(WritesResume, secs(5)),
        Load(1, Burst::SlowRead(secs(3))),
        Load(1, Burst::Rewrite),
        Expect(WritesResume, secs(5)),
    ];
    vec![
        lost(
            "lost-host",
            "a master's host loses power, and is replaced before down-after",
            Fault::PowerOff(vec![host]),
        ),
        lost(
            "cut-off-host",
            "a master's host is cut off, and is replaced before down-after",
            Fault::Partition(Partition::around(&[host], Block::Drop)),
        ),
        patient(
            "busy-master",
            "a master is stopped for 3 s, runs a command of 3 s and forks; it stays master",
            &busy,
        ),
    ]
}

/// The script that loses packets for `duration`, during which no master may be replaced.
pub fn packet_loss(duration: Duration) -> Script {
    let everywhere = Partition {
        is_one_way: true,
        ..Partition::between(&Host::ALL, &Host::ALL, Block::Lose(5))
    };
    let steps = [
        Forbid(Failover),
        Inject(Fault::Partition(everywhere)),
        Pause(duration),
    ];
    patient("packet-loss", PACKET_LOSS_ABOUT, &steps)
}
