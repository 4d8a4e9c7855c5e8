//! Kills a dashboard at each of its store writes: before it, after it, or with its response lost.
//!
//! The next leader finds the interrupted operation, and finishes or undoes it without any help, and
//! all invariants hold (`invariants`). That leader is either the restarted program or a standby
//! that takes over the dead leader's lock.
//!
//! [`codis_topom::Dashboard`] decides the recovery, and the simulator kills it between any two
//! effects. Here a migration shows, on each kind of store, that the daemon follows the machine: at
//! all writes on a directory, and at a sample of them on etcd and ZooKeeper, where each dead leader
//! costs one lease. The daemon's own work with sentinels takes minutes, and is tested by `make
//! crashes`.

mod groups;
mod invariants;
mod moves;
mod restore;
mod sentinels;
mod stage;

use std::sync::Arc;
use std::time::Duration;

use codis_bed::wait::WAIT_MAX;
use codis_core::api::Stats;
use codis_core::model::{ActionState, Group};

use codis_bed::stores::{Kind, Store};
use stage::{CrashRun, Ground};

/// More writes than any operation makes.
const WRITES_MAX: u32 = 200;
/// How long to wait before concluding that an operation did not hit the fault.
const OUTCOME_MAX: Duration = WAIT_MAX;

/// The crash points, and what happens to the store's response.
const BEFORE: &str = "store.write.before";
const AFTER: &str = "store.write.after";
const UNANSWERED: &str = "store.write.unanswered";

/// Which process finishes the work of a dead leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Heir {
    /// Another process, started afterwards.
    Restart,
    /// A standby that was already running.
    Standby,
}

/// The store, the successor, the crash points and the writes to test.
#[derive(Clone)]
pub(crate) struct Plan {
    ground: Ground,
    heir: Heir,
    points: &'static [&'static str],
    /// Which writes of an operation are tried, in order.
    writes: fn(u32) -> u32,
}

impl Plan {
    /// All writes, with a restart after each.
    fn restart() -> Self {
        Self {
            ground: Ground::directory(),
            heir: Heir::Restart,
            points: &[BEFORE, UNANSWERED],
            writes: |turn| turn,
        }
    }

    /// The first write, and then fewer and fewer of them: 1, 3, 7, 15.
    fn sample(store: &Arc<Store>) -> Self {
        Self {
            ground: Ground::server(store),
            heir: Heir::Standby,
            points: &[AFTER, UNANSWERED],
            writes: |turn| 2_u32.pow(turn) - 1,
        }
    }
}

/// An operation that an operator requests.
trait Operation {
    /// Prepares a round, with no crash point armed.
    async fn prepare(&mut self, stage: &mut CrashRun);

    /// Sends the request. Returns the status of the response, or `None` if none arrived.
    async fn begin(&mut self, stage: &CrashRun) -> Option<u16>;

    /// Checks whether the operation is finished or undone, once the cluster is idle.
    async fn has_ended(&self, _stage: &CrashRun, _stats: &Stats) -> bool {
        true
    }
}

impl CrashRun {
    /// Starts `operation` on a dashboard that dies at its first store write, then on one that dies
    /// at its second, until one survives; and repeats that for each crash point. Each time the next
    /// leader alone must bring the operation to an end.
    async fn at_each_write(&mut self, name: &str, mut operation: impl Operation) {
        for point in self.plan.points {
            let mut hits = 0;
            for turn in 1.. {
                let count = (self.plan.writes)(turn);
                assert!(count < WRITES_MAX, "{name}, {point}: it never ends");
                self.at = format!("{name}, {point} {count}");
                if !self.round(point, count, &mut operation).await {
                    break;
                }
                hits += 1;
            }
            assert!(hits > 0, "{name}: {point} was never passed");
            eprintln!("{}: {name}, {point}: {hits} times", self.plan.ground.name);
        }
    }

    /// Returns true if the operation hit the fault.
    async fn round(&mut self, point: &str, count: u32, operation: &mut impl Operation) -> bool {
        operation.prepare(self).await;
        self.follow_the_lead().await;
        self.arm(point, count);
        let answer = self.begin(operation).await;
        let hit = self.meets_fault(answer, operation).await;
        let is_void = !hit && self.has_lost_the_lead().await;
        assert!(!is_void, "{}: the leader lost its lease", self.at);
        self.disarm();
        if hit && point != UNANSWERED {
            self.succeed().await;
        }
        let what = "the operation is finished or undone";
        let ended = async |stats: &Stats| operation.has_ended(self, stats).await;
        self.until_quiet(what, ended).await;
        self.follow_the_lead().await;
        self.check().await;
        hit
    }

    /// Starts the operation, and retries if it is refused: a sentinel or a proxy may not be ready
    /// yet.
    async fn begin(&self, operation: &mut impl Operation) -> Option<u16> {
        let deadline = tokio::time::Instant::now() + OUTCOME_MAX;
        loop {
            let answer = operation.begin(self).await;
            let refused = answer.is_some_and(|status| status != 200) && !self.is_hit();
            if !refused || tokio::time::Instant::now() > deadline {
                return answer;
            }
            self.until_quiet_or_hit("what was refused is over").await;
        }
    }

    /// Returns true if the crash point was reached before the operation ended.
    async fn meets_fault(&self, answer: Option<u16>, operation: &impl Operation) -> bool {
        let deadline = tokio::time::Instant::now() + OUTCOME_MAX;
        loop {
            if self.is_hit() {
                return true;
            }
            if answer.is_some()
                && let Some(stats) = self.stats().await
                && is_quiet(&stats)
                && operation.has_ended(self, &stats).await
            {
                return self.is_hit();
            }
            let late = tokio::time::Instant::now() > deadline;
            assert!(!late, "{}: neither ended nor met its fault", self.at);
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }
}

/// Returns true if no operation is in progress, and all peers are in sync with the records.
fn is_quiet(stats: &Stats) -> bool {
    let busy = |state| matches!(state, ActionState::Pending | ActionState::Syncing);
    let at_rest = |group: &Group| {
        let mut servers = group.servers.iter();
        group.promoting.state == ActionState::Nothing
            && !group.out_of_sync
            && servers.all(|server| !busy(server.action.state))
    };
    let mut slots = stats.slots.iter();
    stats.group.models.iter().all(at_rest)
        && !stats.sentinels.model.out_of_sync
        && slots.all(|slot| slot.action.state == ActionState::Nothing)
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_restart_goes_on_with_a_move_in_a_directory() {
    moves::one_slot(Plan::restart()).await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn what_stock_sentinels_were_told_for_a_promotion_is_taken_back() {
    let plan = Plan {
        points: &[AFTER],
        ..Plan::restart()
    };
    sentinels::promote_by_stock(plan).await;
}

/// A directory makes a commit in several steps, and the process may die between any two.
#[codis_bed::test(flavor = "multi_thread")]
async fn a_commit_in_a_directory_is_whole_wherever_its_writer_dies() {
    let plan = Plan {
        points: &[
            "store.directory.staged",
            "store.directory.journal",
            "store.directory.step",
            "store.directory.synced",
        ],
        // Of the many renames of one commit: 1, 4, 13, 40.
        writes: |turn| (3_u32.pow(turn) - 1) / 2,
        ..Plan::restart()
    };
    groups::assign(plan).await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_standby_goes_on_with_a_move_on_etcd() {
    moves::one_slot(Plan::sample(&Arc::new(Store::start(Kind::Etcd)))).await;
}

#[codis_bed::test(flavor = "multi_thread")]
#[ignore = "make test-slow"]
async fn a_standby_goes_on_with_a_move_on_zookeeper() {
    moves::one_slot(Plan::sample(&Arc::new(Store::start(Kind::ZooKeeper)))).await;
}

#[codis_bed::test(flavor = "multi_thread")]
#[ignore = "minutes: make crashes"]
async fn sentinels_come_and_go() {
    sentinels::come_and_go(Plan::restart()).await;
}

#[codis_bed::test(flavor = "multi_thread")]
#[ignore = "minutes: make crashes"]
async fn sentinels_promote() {
    sentinels::promote(Plan::restart()).await;
}
