//! A group is added, slots move to it and away again, and a process dies in the middle.

use std::time::{Duration, Instant};

use anyhow::Context as _;
use codis_cluster::layout::SPARE;
use codis_cluster::progress::Progress;
use codis_cluster::{Cluster, Masters};
use codis_core::addr::Addr;
use codis_core::api::Stats;
use codis_core::model::ActionState;
use codis_peers::load::{History, Lane, Op, checker};

use super::failover::{AGREE_MAX, POLL, SETTLE, read_back, warm_up};
use super::judge::{self, ErrorLine, Limit};
use super::{Drill, Moment, Report};
use crate::workload;

/// How long all slots may take to arrive, with a failover meanwhile.
const ARRIVE_MAX: Duration = Duration::from_secs(90);
/// The maximum delay from the first slot's arrival to the victim's death.
const STRIKE_MAX: u64 = 400;
/// Requests to a dead process may fail until all components know of its death.
const KNOWN_MAX: Duration = Duration::from_secs(4);

/// The process that dies; a series uses each in turn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Victim {
    /// The master of a source group.
    Source,
    /// The master of the target group.
    Target,
    Dashboard,
    Proxy,
    Sentinel,
}

impl Victim {
    const ALL: [Self; 5] = [
        Self::Source,
        Self::Target,
        Self::Dashboard,
        Self::Proxy,
        Self::Sentinel,
    ];

    const fn name(self) -> &'static str {
        match self {
            Self::Source => "source master",
            Self::Target => "target master",
            Self::Dashboard => "leading dashboard",
            Self::Proxy => "proxy",
            Self::Sentinel => "sentinel",
        }
    }
}

/// The direction of the migration.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Course {
    ToNew,
    Back,
}

/// What was seen.
struct Seen {
    victim: Victim,
    addr: Addr,
    begun: Instant,
    struck: Instant,
    moved_before: usize,
    arrived: Result<Instant, String>,
    agreed: Result<Masters, String>,
}

/// One run.
pub(crate) async fn run(
    drill: &Drill,
    cluster: &mut Cluster,
    number: usize,
    progress: &Progress,
) -> anyhow::Result<Report> {
    let stem = format!("{}-{number}", std::process::id());
    let workload = workload::start(cluster.layout(), &stem, drill.pause)?;
    progress.step("writing and reading through both proxies");
    warm_up(&workload).await?;
    if number == 1 {
        progress.step("adding a group");
        cluster.add_group().await.context("add a group")?;
    }
    let masters = cluster.agree(AGREE_MAX).await.context("before the fault")?;
    let victim = Victim::ALL[(number - 1) % Victim::ALL.len()];
    let stats = cluster.control().stats().await?;
    let before = of_new(&stats);
    let course = if before == 0 {
        Course::ToNew
    } else {
        Course::Back
    };
    progress.step("moving slots");
    let begun = Instant::now();
    begin(cluster, course, &stats).await?;
    let moved_before = wait_for_some(cluster, before, number).await?;
    let addr = choose(cluster, victim, course, &masters).await?;
    progress.step(format!("kill -9 of the {}: {addr}", victim.name()));
    let struck = Instant::now();
    cluster.process(&addr)?.kill();
    // Supervised processes restart immediately; a master is replaced first.
    let is_server = matches!(victim, Victim::Source | Victim::Target);
    if is_server {
        tokio::time::sleep(KNOWN_MAX).await;
    }
    cluster.restart(&addr)?;
    progress.step("waiting until all slots have arrived");
    let arrived = wait_arrived(cluster, course).await;
    let agreed = cluster.agree(AGREE_MAX).await;
    tokio::time::sleep(SETTLE).await;
    let history = workload.stop()?;
    progress.step("reading everything back");
    let lists = read_back(cluster, &history)?;
    progress.rest();
    let seen = Seen {
        victim,
        addr,
        begun,
        struck,
        moved_before,
        arrived,
        agreed: agreed.map_err(|error| format!("{error:#}")),
    };
    let findings = checker::check(&history, &lists);
    Ok(seen.report(drill, &history, findings))
}

fn of_new(stats: &Stats) -> usize {
    let slots = stats.slots.iter();
    slots.filter(|slot| slot.group_id == SPARE).count()
}

/// Returns true if all slots are at their targets and no migration is in progress.
fn has_arrived(stats: &Stats, course: Course) -> bool {
    let at_rest = |slot: &codis_core::model::SlotMapping| slot.action.state == ActionState::Nothing;
    let new = of_new(stats);
    stats.slots.iter().all(at_rest) && (new == 0) == (course == Course::Back)
}

async fn begin(cluster: &Cluster, course: Course, stats: &Stats) -> anyhow::Result<()> {
    let control = cluster.control();
    match course {
        Course::ToNew => control.rebalance().await.context("rebalance"),
        Course::Back => {
            let each = of_new(stats).div_ceil(3);
            for group in 1..SPARE {
                let moved = control.move_some(SPARE, group, each).await;
                moved.with_context(|| format!("migrate slots to group {group}"))?;
            }
            Ok(())
        }
    }
}

/// Waits until the first slots have moved, plus a delay that differs from run to run.
async fn wait_for_some(cluster: &Cluster, before: usize, run: usize) -> anyhow::Result<usize> {
    let deadline = Instant::now() + ARRIVE_MAX;
    loop {
        let stats = cluster.control().stats().await;
        let moved = stats.map_or(0, |stats| of_new(&stats).abs_diff(before));
        if moved > 0 || run.is_multiple_of(2) {
            let pause = (run as u64 * 7919) % STRIKE_MAX;
            tokio::time::sleep(Duration::from_millis(pause)).await;
            return Ok(moved);
        }
        anyhow::ensure!(
            Instant::now() < deadline,
            "no slot has migrated after {ARRIVE_MAX:?}"
        );
        tokio::time::sleep(POLL).await;
    }
}

async fn choose(
    cluster: &Cluster,
    victim: Victim,
    course: Course,
    masters: &Masters,
) -> anyhow::Result<Addr> {
    let (giving, taking) = match course {
        Course::ToNew => (1, SPARE),
        Course::Back => (SPARE, 1),
    };
    let master = |group: u32| masters.get(&group).map(|(addr, _)| addr.clone());
    let layout = cluster.layout();
    let found = match victim {
        Victim::Source => master(giving),
        Victim::Target => master(taking),
        Victim::Dashboard => cluster.leader().await.map(|leader| leader.addr),
        Victim::Proxy => layout.proxies().next().map(|it| it.addr.clone()),
        Victim::Sentinel => layout.sentinels().next().map(|it| it.addr.clone()),
    };
    found.with_context(|| format!("no {} is known", victim.name()))
}

async fn wait_arrived(cluster: &Cluster, course: Course) -> Result<Instant, String> {
    let deadline = Instant::now() + ARRIVE_MAX;
    loop {
        let stats = cluster.control().stats().await;
        match &stats {
            Ok(stats) if has_arrived(stats, course) => return Ok(Instant::now()),
            Ok(stats) if Instant::now() >= deadline => {
                let why = stats
                    .slot_action
                    .slots
                    .iter()
                    .find(|it| !it.error.is_empty());
                let why = why.map(|it| format!("slot {}: {}", it.id, it.error));
                return Err(format!("not after {ARRIVE_MAX:?}; {why:?}"));
            }
            Err(error) if Instant::now() >= deadline => return Err(error.to_string()),
            Ok(_) | Err(_) => tokio::time::sleep(POLL).await,
        }
    }
}

impl Seen {
    fn report(&self, drill: &Drill, history: &History, findings: checker::Findings) -> Report {
        let errors = self.errors(history);
        let mut limits = vec![judge::errors_limit(&errors)];
        limits.extend(judge::data_limits(&findings));
        let (measured, pass) = match &self.arrived {
            Ok(at) => (judge::millis(at.duration_since(self.begun)), true),
            Err(why) => (why.clone(), false),
        };
        let limit = judge::millis(ARRIVE_MAX);
        limits.push(Limit::new("all slots have arrived", limit, measured, pass));
        let (measured, pass) = match &self.agreed {
            Ok(_) => ("they do".to_owned(), true),
            Err(why) => (why.clone(), false),
        };
        limits.push(Limit::new("all parts agree", "they do", measured, pass));
        Report {
            scenario: drill.scenario,
            failover: None,
            succession: None,
            timeline: self.moments(),
            operations: history.ops().count(),
            errors,
            findings,
            remarks: vec![format!(
                "{} slots had migrated when the {} was killed.",
                self.moved_before,
                self.victim.name()
            )],
            limits,
        }
    }

    /// Groups the errors by text, and excuses those that the death explains.
    fn errors(&self, history: &History) -> Vec<ErrorLine> {
        judge::errors_by(history, |lane, op| self.excuses(lane, op))
    }

    fn excuses(&self, lane: &Lane, op: &Op) -> bool {
        let is_near = op.done >= self.struck && op.sent <= self.struck + KNOWN_MAX;
        let text = op.error().unwrap_or_default();
        is_near
            && match self.victim {
                Victim::Source | Victim::Target => text.contains("unknown"),
                Victim::Proxy => lane.proxy == self.addr,
                Victim::Dashboard | Victim::Sentinel => false,
            }
    }

    fn moments(&self) -> Vec<Moment> {
        let ms = |at: Instant| {
            let after = at.saturating_duration_since(self.struck).as_secs_f64();
            let before = self.struck.saturating_duration_since(at).as_secs_f64();
            (after - before) * 1e3
        };
        let moment = |what: &str, at: Instant, who: &str| Moment {
            what: what.to_owned(),
            ms: ms(at),
            who: who.to_owned(),
        };
        let killed = format!("{} killed", self.victim.name());
        let mut moments = vec![
            moment("slots begin to move", self.begun, "dashboard"),
            moment(&killed, self.struck, &self.addr.to_string()),
        ];
        if let Ok(at) = self.arrived {
            moments.push(moment("all slots have arrived", at, "dashboard"));
        }
        moments
    }
}
