//! The drill in which hosts lose power, and with it all data that they have not synced.

use codis_cluster::layout::Host;
use codis_core::rng::SplitMix64;

use super::Condition::{Members, Replaced, WritesResume};
use super::Step::{Catch, Expect, Heal, Inject, Pause};
use super::fault::{Fault, master, replica};
use super::named::secs;
use super::redundancy::{self, STEP_MAX, millis};
use super::{Script, Step};

/// What `power-cut` does, in one line.
pub const POWER_CUT_ABOUT: &str =
    "hosts lose power during writes and changes of masters; no write may be lost";
/// So many consecutive seeds have all cases.
pub const POWER_CUT_SEEDS: u64 = 5;
/// The drill follows no advice until then, so a group that waits for an operator fails the run.
const RESUMED: Step = Expect(WritesResume, secs(60));

/// The script of `seed`.
pub fn power_cut(seed: u64) -> Script {
    let mut rng = SplitMix64::new(seed);
    let group = rng.within(1..=3) as u32;
    let mut pause = |most| Pause(rng.span_below(millis(most)));
    let cut = |hosts: &[Host]| {
        let fault = Fault::PowerOff(hosts.to_vec());
        vec![Inject(fault.clone()), Heal(fault)]
    };
    let all = cut(&Host::ALL);
    let (about, steps) = match seed % POWER_CUT_SEEDS {
        1 => ("all hosts, during writes", [vec![pause(1000)], all]),
        2 => {
            // The old master returns with the power.
            let crash = Fault::Stop(master(group));
            let failover = vec![Inject(crash.clone()), Catch(Replaced(group)), pause(300)];
            let rest = [all, vec![Heal(crash)]].concat();
            ("all hosts, directly after a failover", [failover, rest])
        }
        3 => {
            let change = Inject(Fault::Switchover(group));
            let switchover = vec![change, Catch(Replaced(group)), pause(300)];
            ("all hosts, directly after a switchover", [switchover, all])
        }
        4 => {
            let crash = Inject(Fault::Stop(replica(group)));
            let alone = vec![crash, Expect(Members(group, 0), STEP_MAX), pause(1000)];
            let own = cut(&[master(group).host]);
            ("a master whose replica is down", [alone, own])
        }
        _ => {
            // The processes start 1 s after the power has returned.
            let (about, between) = match seed.is_multiple_of(2) {
                true => ("all hosts, and again during their start", Pause(secs(1))),
                false => ("all hosts, and again after the first writes", RESUMED),
            };
            let first = [all.clone(), vec![between, pause(1000)]].concat();
            (about, [first, all])
        }
    };
    let steps = [steps.concat(), vec![RESUMED]].concat();
    Script {
        applications: vec![group],
        adjust: |it| it.disk_bytes = 64 << 20,
        ..redundancy::script("power-cut", &format!("{about}; group {group}"), &steps)
    }
}
