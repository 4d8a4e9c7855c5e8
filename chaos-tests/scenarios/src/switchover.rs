//! A replica takes over on purpose while the master is up, and clients hardly notice.

use std::time::{Duration, Instant};

use anyhow::Context as _;
use codis_cluster::Cluster;
use codis_cluster::progress::Progress;
use codis_core::addr::Addr;
use codis_core::epoch::Epoch;
use codis_peers::load::{History, LaneKind, checker};

use super::failover::{AGREE_MAX, GROUP, LEASES_MAX, SETTLE, read_back, warm_up};
use super::judge::{self, Exposure, Limit};
use super::{Drill, Failover, Moment, Report};
use crate::workload;

/// The longest time that a write may take.
const WAIT_MAX: Duration = Duration::from_millis(100);

/// One run.
pub(crate) async fn run(
    drill: &Drill,
    cluster: &mut Cluster,
    number: usize,
    progress: &Progress,
) -> anyhow::Result<Report> {
    let before = cluster
        .agree(AGREE_MAX)
        .await
        .context("before the promotion")?;
    cluster.wait_for_leases(LEASES_MAX).await;
    let (old, epoch) = before
        .get(&GROUP)
        .cloned()
        .context("group 1 has no master")?;
    let group = &cluster.layout().groups[GROUP as usize - 1];
    let new = group.servers.iter().find(|server| **server != old);
    let new = new.context("group 1 has no replica")?.clone();
    let stem = format!("{}-{number}", std::process::id());
    let workload = workload::start(cluster.layout(), &stem, drill.pause)?;
    progress.step("writing and reading through both proxies");
    warm_up(&workload).await?;
    progress.step(format!("promoting {new}"));
    let ordered = Instant::now();
    cluster.control().promote(GROUP, &new).await?;
    let answered = Instant::now();
    let agreed = cluster.agree(AGREE_MAX).await?;
    tokio::time::sleep(SETTLE).await;
    let history = workload.stop()?;
    progress.step("reading everything back");
    let lists = read_back(cluster, &history)?;
    progress.rest();
    let after = agreed.get(&GROUP).cloned();
    let after = after.context("group 1 has no master after the promotion")?;
    let findings = checker::check(&history, &lists);
    let errors = judge::errors(&history, &Exposure::default());
    let waited = longest_write(&history, ordered);
    let mut limits = vec![
        Limit::new(
            "the longest write",
            judge::millis(WAIT_MAX),
            judge::millis(waited),
            waited <= WAIT_MAX,
        ),
        judge::errors_limit(&errors),
    ];
    limits.extend(judge::data_limits(&findings));
    limits.push(took_over(&new, epoch, &after));
    Ok(Report {
        scenario: drill.scenario,
        failover: Some(Failover {
            group: GROUP,
            old_master: old.to_string(),
            new_master: after.0.to_string(),
            epochs: (epoch.0, after.1.0),
        }),
        succession: None,
        timeline: vec![
            moment("order", Duration::ZERO, &new),
            moment("order carried out", answered - ordered, &new),
            moment("longest write", waited, &new),
        ],
        operations: history.ops().count(),
        errors,
        findings,
        remarks: Vec::new(),
        limits,
    })
}

fn moment(what: &str, after: Duration, who: &Addr) -> Moment {
    Moment {
        what: what.to_owned(),
        ms: after.as_secs_f64() * 1e3,
        who: who.to_string(),
    }
}

/// How long the slowest write to the group took after the switchover was requested.
fn longest_write(history: &History, ordered: Instant) -> Duration {
    let writes = history.ops().filter(|(lane, op)| {
        let is_write = matches!(lane.kind, LaneKind::Writer { .. });
        lane.group == GROUP && is_write && op.done >= ordered
    });
    let times = writes.map(|(_, op)| op.done - op.sent);
    times.max().unwrap_or_default()
}

fn took_over(new: &Addr, before: Epoch, (master, epoch): &(Addr, Epoch)) -> Limit {
    Limit::new(
        "the chosen replica is master",
        format!("{new}, above epoch {before}"),
        format!("{master}, epoch {epoch}"),
        master == new && *epoch > before,
    )
}
