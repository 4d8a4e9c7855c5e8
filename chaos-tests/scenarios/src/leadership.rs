//! The dashboard that leads is lost while slots move, another takes over, the old one returns.
//!
//! If the dashboard is killed, so is the master of the source group. A frozen dashboard is thawed
//! once its successor has led for a while and is idle, so that any later change must be the old
//! leader's.

mod aftermath;
mod moves;
mod records;

use std::time::{Duration, Instant};

use anyhow::Context as _;
use codis_cluster::progress::Progress;
use codis_cluster::{Cluster, Leader, Masters};
use codis_core::addr::Addr;
use codis_core::records::Term;
use codis_peers::load::Workload;

use super::failover::{AGREE_MAX, POLL, SETTLE, read_back, wait_follows, warm_up};
use super::{Drill, Report, Scenario};
use crate::events::Events;
use crate::workload;

use aftermath::Aftermath;
use moves::{Course, MOVING};

/// How long the run waits for events that have their own limit, so that it can report the real
/// time.
const WAIT_MAX: Duration = Duration::from_secs(90);

/// The processes that are lost, and their successors.
struct Cast {
    before: Masters,
    leader: Leader,
    heir: Addr,
    course: Course,
}

/// The times of the faults.
#[derive(Clone, Debug)]
struct Blow {
    /// Just before the dashboard was lost.
    at: Instant,
    /// How many slots had not arrived by then.
    left: usize,
    /// The master that was killed too, with the times just before the kill and after its sockets
    /// closed.
    master: Option<(Addr, Instant, Instant)>,
}

/// What the cluster did by itself.
struct Recovery {
    /// When the standby led, and under which term.
    led: Result<(Instant, Term), String>,
    /// When every writer had written again.
    resumed: Result<Instant, String>,
    /// When all slots had arrived.
    arrived: Result<Instant, String>,
}

/// How the lost processes returned.
struct Return {
    at: Instant,
    /// When the dashboard stood by and knew the leader.
    stands_by: Result<Instant, String>,
    /// The records that it changed meanwhile; known only for a thawed dashboard.
    changed: Option<Vec<String>>,
    /// When the master followed the new one.
    follows: Option<Result<Instant, String>>,
    agreed: Result<(Masters, Instant), String>,
}

/// One run: slots move, fault, recovery, return, check.
pub(crate) async fn run(
    drill: &Drill,
    cluster: &mut Cluster,
    events: &Events,
    number: usize,
    progress: &Progress,
) -> anyhow::Result<Report> {
    let scenario = drill.scenario;
    let cast = cast(cluster).await?;
    let stem = format!("{}-{number}", std::process::id());
    let ranges = moves::ranges(cluster.layout());
    let workload = workload::start_on(cluster.layout(), &ranges, &stem, drill.pause)?;
    progress.step("writing and reading through both proxies");
    warm_up(&workload).await?;
    progress.step(format!("migrating slots: {}", cast.course));
    let left = moves::begin(cluster.control(), cast.course).await?;
    progress.step(format!("{}: {}", scenario.name(), cast.leader.addr));
    let blow = strike(scenario, cluster, &cast, left).await?;
    let recovery = recover(cluster, &cast, &workload, progress).await;
    tokio::time::sleep(SETTLE).await;
    progress.step(format!("recovering {}", cast.leader.addr));
    let returned = bring_back(scenario, cluster, &cast, &blow).await?;
    tokio::time::sleep(SETTLE).await;
    let history = workload.stop()?;
    progress.step("reading everything back");
    let lists = read_back(cluster, &history)?;
    progress.rest();
    let aftermath = Aftermath {
        scenario,
        cast,
        blow,
        recovery,
        returned,
        history,
        lists,
    };
    Ok(aftermath.report(cluster, events))
}

async fn cast(cluster: &Cluster) -> anyhow::Result<Cast> {
    let before = cluster.agree(AGREE_MAX).await.context("before the fault")?;
    let leader = wait("no dashboard leads", async || cluster.leader().await).await;
    let leader = leader.map_err(anyhow::Error::msg)?;
    let mut boards = cluster.layout().dashboards();
    let heir = boards.find(|board| board.addr != leader.addr);
    let heir = heir.context("the layout has one dashboard")?.addr.clone();
    let stats = wait("no dashboard reports the slots", async || {
        cluster.control().stats().await.ok()
    });
    let course = Course::choose(&stats.await.map_err(anyhow::Error::msg)?)?;
    Ok(Cast {
        before,
        leader,
        heir,
        course,
    })
}

async fn strike(
    scenario: Scenario,
    cluster: &mut Cluster,
    cast: &Cast,
    left: usize,
) -> anyhow::Result<Blow> {
    let board = cluster.process(&cast.leader.addr)?;
    let at = Instant::now();
    if scenario.is_freeze() {
        board.freeze();
        let master = None;
        return Ok(Blow { at, left, master });
    }
    board.kill();
    let source = cast.before.get(&cast.course.from);
    let (master, _) = source.context("the source has no master")?;
    let begun = Instant::now();
    let gone = cluster.kill_server(master)?;
    let master = Some((master.clone(), begun, gone));
    Ok(Blow { at, left, master })
}

async fn recover(
    cluster: &Cluster,
    cast: &Cast,
    workload: &Workload,
    progress: &Progress,
) -> Recovery {
    // The next acknowledged write may have been in flight at the fault; two more cannot have been.
    let groups = cluster.layout().groups.iter().map(|group| group.id);
    let groups: Vec<_> = groups.chain([MOVING]).collect();
    let acked = |workload: &Workload| -> Vec<u64> {
        let of = |group: &u32| workload.acked(*group);
        groups.iter().flat_map(of).collect()
    };
    let then = acked(workload);
    let control = cluster.control();
    progress.step(format!("waiting for {} to lead", cast.heir));
    let led = wait("it does not lead", async || {
        let who = control.who(&cast.heir).await.ok()?;
        who.term
            .filter(|_| who.leading)
            .map(|term| (Instant::now(), term))
    })
    .await;
    progress.step("waiting for writes to resume");
    let resumed = wait("a client cannot write", async || {
        let now = acked(workload);
        let goes_on = now.iter().zip(&then).all(|(now, then)| *now >= then + 2);
        goes_on.then(Instant::now)
    })
    .await;
    progress.step("waiting until the slots are migrated");
    let arrived = wait("slots are not migrated", async || {
        let stats = control.stats_at(&cast.heir).await.ok()?;
        (cast.course.left(&stats) == 0).then(Instant::now)
    })
    .await;
    // The new leader changes records until then.
    let _deleted = wait("outdated keys are not deleted", async || {
        (!records::have_outdated_keys(cluster.state())).then_some(())
    })
    .await;
    Recovery {
        led,
        resumed,
        arrived,
    }
}

async fn bring_back(
    scenario: Scenario,
    cluster: &mut Cluster,
    cast: &Cast,
    blow: &Blow,
) -> anyhow::Result<Return> {
    let before = records::read(cluster.state())?;
    let at = Instant::now();
    if scenario.is_freeze() {
        cluster.process(&cast.leader.addr)?.thaw();
    } else {
        cluster.restart(&cast.leader.addr)?;
    }
    if let Some((master, _, _)) = &blow.master {
        cluster.restart(master)?;
    }
    let heir = cast.heir.to_string();
    let stands_by = wait("it is not a standby", async || {
        let who = cluster.control().who(&cast.leader.addr).await.ok()?;
        let knows = !who.leading && who.leader.as_ref() == Some(&heir);
        knows.then(Instant::now)
    })
    .await;
    let changed = if scenario.is_freeze() {
        tokio::time::sleep(SETTLE).await;
        let after = records::read(cluster.state())?;
        Some(records::changed_by_others(&before, &after))
    } else {
        None
    };
    let follows = match &blow.master {
        Some((master, _, _)) => {
            let follows = wait_follows(master, at).await;
            Some(follows.map(|after| at + after))
        }
        None => None,
    };
    let agreed = cluster.agree(AGREE_MAX).await;
    let agreed = agreed.map(|masters| (masters, Instant::now()));
    Ok(Return {
        at,
        stands_by,
        changed,
        follows,
        agreed: agreed.map_err(|error| format!("{error:#}")),
    })
}

/// Polls until `look` returns a value.
async fn wait<T>(otherwise: &str, mut look: impl AsyncFnMut() -> Option<T>) -> Result<T, String> {
    let deadline = Instant::now() + WAIT_MAX;
    loop {
        if let Some(seen) = look().await {
            return Ok(seen);
        }
        if Instant::now() >= deadline {
            return Err(format!("{otherwise} after {WAIT_MAX:?}"));
        }
        tokio::time::sleep(POLL).await;
    }
}
