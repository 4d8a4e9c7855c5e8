//! The drill in which every process stops cleanly, and starts again.

use std::time::Duration;

use codis_cluster::layout::{Host, Layout, Member, Net, Role};
use codis_core::rng::SplitMix64;

use super::fault::{Fault, host};
use super::named::secs;
use super::{Condition, Script, Step, older, redundancy};

/// What `reboot` does, in one line.
pub const REBOOT_ABOUT: &str =
    "everything restarts cleanly in a random order; for even seeds, one host stays down";

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Action {
    /// Starts a client for each group that deletes keys, so that the newer copy is the smaller one.
    BeginDeletions,
    /// Waits until all processes have ended.
    AwaitExits,
    /// Each group that has a server of its in-sync set on another host must take writes.
    ServeWithout(Option<Host>),
    /// No deleted key may be back, and no loss may be reported.
    CheckDeletions,
}

/// Returns a step for each process, in a random order and with random pauses.
fn in_turn(rng: &mut SplitMix64, mut members: Vec<Member>, step: fn(Fault) -> Step) -> Vec<Step> {
    let (longest, mut steps) = ([1, 10, 100, 1000][rng.below(4) as usize], Vec::new());
    while !members.is_empty() {
        let member = members.swap_remove(rng.below(members.len() as u64) as usize);
        let pause = Duration::from_millis(rng.below(longest));
        steps.extend([step(Fault::Terminate(member)), Step::Pause(pause)]);
    }
    steps
}

/// The script of `seed`.
pub fn reboot(seed: u64) -> Script {
    let (mut rng, mut all) = (
        SplitMix64::new(seed),
        Layout::six_hosts(Net::ISOLATED).members,
    );
    all.retain(|it| it.role != Role::FrontEnd);
    let last = if rng.percent(70) { 3 } else { 6 };
    let absent = seed
        .is_multiple_of(2)
        .then(|| host(rng.within(1..=last) as usize));
    let (late, early) = all.iter().cloned().partition(|it| Some(it.host) == absent);
    let act = |action| Step::Act(older::Action::Reboot(action));
    let steps = [
        vec![act(Action::BeginDeletions), Step::Pause(secs(1))],
        in_turn(&mut rng, all, Step::Inject),
        vec![act(Action::AwaitExits)],
        in_turn(&mut rng, early, Step::Heal),
        vec![act(Action::ServeWithout(absent))],
        in_turn(&mut rng, late, Step::Heal),
        vec![
            Step::Expect(Condition::WritesResume, secs(60)),
            Step::Expect(Condition::Redundant, secs(60)),
            act(Action::CheckDeletions),
        ],
    ];
    let about = absent.map_or("all hosts return".to_owned(), |it| {
        format!("{} returns late", it.name())
    });
    redundancy::script("reboot", &about, &steps.concat())
}
