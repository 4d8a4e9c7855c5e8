//! The master of group 1 is lost under load, another takes over, the old one returns.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use codis_cluster::layout::Group;
use codis_cluster::progress::Progress;
use codis_cluster::query;
use codis_cluster::{Cluster, Masters};
use codis_core::addr::Addr;
use codis_core::epoch::Epoch;
use codis_peers::load::{History, LaneKind, Workload, checker, read_list};

use super::judge::{self, Exposure, Limit};
use super::scripts;
use super::timeline::Story;
use super::{Drill, Failover, Moment, Report, Scenario};
use crate::events::Events;
use crate::workload;

/// The group whose master is lost.
pub(crate) const GROUP: u32 = 1;
/// Writes that every writer has acknowledged before the fault.
const WARM_WRITES: u64 = 100;
const WARM_MAX: Duration = Duration::from_secs(30);
/// How long the run waits for writes to resume; far beyond the limit, to report the real time.
const RESUME_MAX: Duration = Duration::from_secs(60);
/// How long traffic continues after each step, so that late errors are seen.
pub(crate) const SETTLE: Duration = Duration::from_secs(1);
/// How long all parts may take to agree before the report is made without that.
pub(crate) const AGREE_MAX: Duration = Duration::from_secs(60);
pub(crate) const LEASES_MAX: Duration = Duration::from_secs(10);
const READ_BACK_MAX: Duration = Duration::from_secs(30);
pub(crate) const POLL: Duration = Duration::from_millis(10);

/// The times of the fault.
struct Fault {
    /// Just before the fault.
    at: Instant,
    /// When the master's sockets were certainly closed; `None` for a frozen master.
    gone: Option<Instant>,
}

/// How the old master returned.
struct Return {
    at: Instant,
    follows: Result<Duration, String>,
    agreed: Result<(Masters, Duration), String>,
}

/// One run: fault, recovery, return, check.
pub(crate) async fn run(
    drill: &Drill,
    cluster: &mut Cluster,
    events: &Events,
    number: usize,
    progress: &Progress,
) -> anyhow::Result<Report> {
    let scenario = drill.scenario;
    let before = cluster.agree(AGREE_MAX).await.context("before the fault")?;
    cluster.wait_for_leases(LEASES_MAX).await;
    let (old, epoch) = before
        .get(&GROUP)
        .cloned()
        .context("group 1 has no master")?;
    let stem = format!("{}-{number}", std::process::id());
    let workload = workload::start(cluster.layout(), &stem, drill.pause)?;
    progress.step("writing and reading through both proxies");
    warm_up(&workload).await?;
    progress.step(format!("{}: {old}", scenario.name()));
    let counted = outcomes(cluster).await?;
    let fault = strike(scenario, cluster, &old).await?;
    progress.step("waiting for writes to resume");
    let resumed = wait_resumed(&workload).await;
    tokio::time::sleep(SETTLE).await;
    progress.step(format!("recovering {old}"));
    let returned = bring_back(scenario, cluster, &old).await?;
    tokio::time::sleep(SETTLE).await;
    let history = workload.stop()?;
    progress.step("reading everything back");
    let lists = read_back(cluster, &history)?;
    let aftermath = Aftermath {
        scenario,
        old,
        epoch,
        fault,
        resumed,
        returned,
        history,
        lists,
    };
    progress.rest();
    let (mut report, now) = (aftermath.report(cluster, events), outcomes(cluster).await?);
    let [resent, recovered, unknown] = [0, 1, 2].map(|it| now[it] - counted[it]);
    report.remarks.push(format!(
        "Writes in flight: {resent} resent, {recovered} recovered, {unknown} unknown."
    ));
    Ok(report)
}

/// Returns how many writes all proxies have resent, recovered, and reported as unknown.
async fn outcomes(cluster: &Cluster) -> anyhow::Result<[u64; 3]> {
    let mut sums = [0; 3];
    for proxy in cluster.layout().proxies() {
        let info = codis_cluster::query::info(&proxy.addr, "proxy").await?;
        for (sum, name) in sums.iter_mut().zip(["resent", "recovered", "unknown"]) {
            *sum += info
                .get(&format!("total_writes_{name}"))
                .map_or(Ok(0), |it| it.parse())?;
        }
    }
    Ok(sums)
}

pub(crate) async fn warm_up(workload: &Workload) -> anyhow::Result<()> {
    let deadline = Instant::now() + WARM_MAX;
    while workload.acked_min() < WARM_WRITES {
        if Instant::now() >= deadline {
            let got = workload.acked_min();
            anyhow::bail!("a client completed only {got} writes in {WARM_MAX:?}");
        }
        tokio::time::sleep(POLL).await;
    }
    Ok(())
}

async fn strike(scenario: Scenario, cluster: &mut Cluster, master: &Addr) -> anyhow::Result<Fault> {
    let at = Instant::now();
    let gone = if scenario.is_freeze() {
        cluster.process(master)?.freeze();
        None
    } else {
        Some(cluster.kill_server(master)?)
    };
    Ok(Fault { at, gone })
}

/// Waits until every writer of the group has written again; false when that does not happen.
async fn wait_resumed(workload: &Workload) -> bool {
    // The next acknowledged write may have been in flight at the fault; two more cannot have been.
    let at_fault = workload.acked(GROUP);
    let deadline = Instant::now() + RESUME_MAX;
    while Instant::now() < deadline {
        let now = workload.acked(GROUP);
        if now
            .iter()
            .zip(&at_fault)
            .all(|(now, then)| *now >= then + 2)
        {
            return true;
        }
        tokio::time::sleep(POLL).await;
    }
    false
}

async fn bring_back(
    scenario: Scenario,
    cluster: &mut Cluster,
    old: &Addr,
) -> anyhow::Result<Return> {
    let at = Instant::now();
    if scenario.is_freeze() {
        cluster.process(old)?.thaw();
    } else {
        cluster.restart(old)?;
    }
    let follows = wait_follows(old, at).await;
    let agreed = cluster.agree(AGREE_MAX).await;
    let agreed = agreed.map(|masters| (masters, at.elapsed()));
    Ok(Return {
        at,
        follows,
        agreed: agreed.map_err(|error| format!("{error:#}")),
    })
}

/// Waits until the server says that it is a replica.
pub(crate) async fn wait_follows(server: &Addr, since: Instant) -> Result<Duration, String> {
    loop {
        let info = query::info(server, "replication").await;
        let role = info.ok().and_then(|mut info| info.remove("role"));
        if role.as_deref() == Some("slave") {
            return Ok(since.elapsed());
        }
        if since.elapsed() >= AGREE_MAX {
            return Err(format!("still not a replica after {AGREE_MAX:?}"));
        }
        tokio::time::sleep(POLL).await;
    }
}

/// Every list, through both proxies in turn.
pub(crate) fn read_back(
    cluster: &Cluster,
    history: &History,
) -> anyhow::Result<BTreeMap<String, Vec<u64>>> {
    let deadline = Instant::now() + READ_BACK_MAX;
    let proxies: Vec<_> = cluster
        .layout()
        .proxies()
        .map(|proxy| &proxy.addr)
        .collect();
    let mut lists = BTreeMap::new();
    for ((lane, _), proxy) in history.lanes.iter().zip(proxies.iter().cycle()) {
        if let LaneKind::Writer { key } = &lane.kind {
            lists.insert(key.clone(), read_list(proxy, key, deadline)?);
        }
    }
    Ok(lists)
}

/// The observations of a run, for the verdict.
struct Aftermath {
    scenario: Scenario,
    old: Addr,
    epoch: Epoch,
    fault: Fault,
    resumed: bool,
    returned: Return,
    history: History,
    lists: BTreeMap<String, Vec<u64>>,
}

impl Aftermath {
    fn report(&self, cluster: &Cluster, events: &Events) -> Report {
        let group = &cluster.layout().groups[GROUP as usize - 1];
        let (new, epoch) = self.successor(group);
        let events = events.since(self.fault.at);
        let monitor = group.monitor();
        let story = Story {
            group: GROUP,
            monitor: &monitor,
            fault: self.fault.at,
            old: &self.old,
            new: &new,
            history: &self.history,
            events: &events,
        };
        let findings = checker::check(&self.history, &self.lists);
        let errors = judge::errors(&self.history, &self.exposure(cluster, &story));
        let mut limits = vec![
            judge::resume_limit(
                cluster.planner().settings().down_after,
                self.resume_time(cluster, &story),
            ),
            judge::errors_limit(&errors),
        ];
        limits.extend(judge::data_limits(&findings));
        limits.push(judge::rejoin_limit(self.rejoined(&new, epoch)));
        limits.extend(self.script_limits(cluster, &monitor, &new));
        Report {
            scenario: self.scenario,
            failover: Some(Failover {
                group: GROUP,
                old_master: self.old.to_string(),
                new_master: new.to_string(),
                epochs: (self.epoch.0, epoch.0),
            }),
            succession: None,
            timeline: self.moments(cluster, &story),
            operations: self.history.ops().count(),
            errors,
            findings,
            remarks: self.remarks(),
            limits,
        }
    }

    /// Who took over: by agreement, or else the other server of the group.
    fn successor(&self, group: &Group) -> (Addr, Epoch) {
        let agreed = self.returned.agreed.as_ref().ok();
        let agreed = agreed.and_then(|(masters, _)| masters.get(&GROUP).cloned());
        let other = group.servers.iter().find(|server| **server != self.old);
        agreed.unwrap_or_else(|| (other.unwrap_or(&self.old).clone(), Epoch::ZERO))
    }

    /// A request can have been in flight to a killed master until its sockets were closed, and to a
    /// frozen one until the proxy switched masters.
    fn exposure(&self, cluster: &Cluster, story: &Story<'_>) -> Exposure {
        let proxies = cluster.layout().proxies().map(|proxy| &proxy.addr);
        let until = proxies.filter_map(|proxy| {
            let until = match self.fault.gone {
                Some(gone) => gone,
                None => story.first_write_after(proxy)?.done,
            };
            Some((proxy.clone(), until))
        });
        Exposure {
            groups: vec![GROUP],
            from: Some(self.fault.at),
            until: until.collect(),
        }
    }

    /// Returns how long the slower proxy took to resume writes; `None` if one never did.
    fn resume_time(&self, cluster: &Cluster, story: &Story<'_>) -> Option<Duration> {
        let mut slowest = Duration::ZERO;
        for proxy in cluster.layout().proxies() {
            let first = story.first_write_after(&proxy.addr)?.done;
            slowest = slowest.max(first.saturating_duration_since(self.fault.at));
        }
        self.resumed.then_some(slowest)
    }

    fn rejoined(&self, new: &Addr, epoch: Epoch) -> Result<Duration, String> {
        self.returned.follows.clone()?;
        let (_, after) = self.returned.agreed.clone()?;
        if *new == self.old {
            return Err("it became master again".to_owned());
        }
        if epoch <= self.epoch {
            return Err(format!("the epoch stayed at {epoch}"));
        }
        Ok(after)
    }

    fn script_limits(&self, cluster: &Cluster, monitor: &str, new: &Addr) -> [Limit; 2] {
        let calls = scripts::calls(cluster, monitor, &self.old, new);
        let all = cluster.layout().sentinels().count();
        let limit = |name, count| Limit::new(name, all, count, count == all);
        [
            limit("sentinels that ran the notification script", calls.notified),
            limit("sentinels that ran the reconfig script", calls.reconfigured),
        ]
    }

    fn moments(&self, cluster: &Cluster, story: &Story<'_>) -> Vec<Moment> {
        let mut moments = story.moments(cluster.layout());
        let back = if self.scenario.is_freeze() {
            "old master thawed"
        } else {
            "old master started"
        };
        moments.push(story.moment(back, self.returned.at, &self.old));
        if let Ok(after) = self.returned.follows {
            let at = self.returned.at + after;
            moments.push(story.moment("old master follows", at, &self.old));
        }
        if let Ok((_, after)) = &self.returned.agreed {
            let at = self.returned.at + *after;
            moments.push(story.moment("all parts agree", at, "all"));
        }
        moments
    }

    fn remarks(&self) -> Vec<String> {
        let open = self.returned.follows.as_ref().ok();
        open.map(|open| {
            let open = judge::millis(*open);
            format!(
                "For {open} after its return, the old master accepted writes from clients that \
                 connect to it directly."
            )
        })
        .into_iter()
        .collect()
    }
}
