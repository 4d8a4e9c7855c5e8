//! The ways in which a cluster can be broken under a verified workload, and what each run of one
//! shows.

pub mod combined;
mod events;
mod failover;
mod growth;
mod judge;
mod leadership;
mod report;
mod scripts;
mod switchover;
mod timeline;
pub mod workload;

use std::time::Duration;

use anyhow::Context as _;
use codis_cluster::progress::Progress;
use codis_cluster::state;
use codis_cluster::{Cluster, Options};
use codis_core::write_ack::WriteAck;
use serde::Serialize;

use crate::events::Events;

pub use judge::Limit;
pub use report::Report;
use report::{Failover, Succession, Summary};
use timeline::Moment;

/// A way to break the cluster.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Scenario {
    /// `kill -9` of a master, which is started again later.
    KillMaster,
    /// SIGSTOP of a master, which is thawed later.
    FreezeMaster,
    /// A replica is promoted while its master is up.
    Switchover,
    /// `kill -9` of the dashboard that leads, and then of a master.
    KillDashboard,
    /// SIGSTOP of the dashboard that leads, for longer than its lease.
    FreezeDashboard,
    /// A fourth group takes its part of the slots, and a process dies meanwhile.
    AddGroup,
}

impl Scenario {
    /// All of them, in the order in which they are listed.
    pub const ALL: [Self; 6] = [
        Self::KillMaster,
        Self::FreezeMaster,
        Self::Switchover,
        Self::KillDashboard,
        Self::FreezeDashboard,
        Self::AddGroup,
    ];

    /// Its name on the command line.
    pub const fn name(self) -> &'static str {
        match self {
            Self::KillMaster => "kill-master",
            Self::FreezeMaster => "freeze-master",
            Self::Switchover => "switchover",
            Self::KillDashboard => "kill-dashboard",
            Self::FreezeDashboard => "freeze-dashboard",
            Self::AddGroup => "add-group",
        }
    }

    /// What it does, in one line.
    pub const fn about(self) -> &'static str {
        match self {
            Self::KillMaster => {
                "kill -9 of the master of group 1 under a verified workload; after its restart it \
                 must become a replica"
            }
            Self::FreezeMaster => {
                "SIGSTOP of the master of group 1 under a verified workload: it hangs with open \
                 connections; after SIGCONT it must become a replica"
            }
            Self::Switchover => {
                "a replica of group 1 is promoted while its master is up, under a verified \
                 workload: no client may see an error, or wait for long"
            }
            Self::KillDashboard => {
                "kill -9 of the leading dashboard while slots migrate under a verified workload, \
                 then of the source master: a standby must lead, complete the migration and adopt \
                 the failover"
            }
            Self::FreezeDashboard => {
                "SIGSTOP of the leading dashboard while slots migrate under a verified workload, \
                 until a standby leads and has completed the migration; after SIGCONT it must \
                 change nothing and become a standby"
            }
            Self::AddGroup => {
                "a fourth group is added under a verified workload and the slots are rebalanced, \
                 with kill -9 of a master in the middle; further runs (--times) migrate the slots \
                 back and forth and kill another kind of process each"
            }
        }
    }

    /// Returns true if the victim is frozen and later thawed, instead of killed.
    pub(crate) const fn is_freeze(self) -> bool {
        matches!(self, Self::FreezeMaster | Self::FreezeDashboard)
    }

    /// Whether a dashboard is lost while slots move.
    pub(crate) const fn is_about_dashboards(self) -> bool {
        matches!(self, Self::KillDashboard | Self::FreezeDashboard)
    }

    /// The scenario of that name.
    ///
    /// # Errors
    /// There is none; the error lists them.
    pub fn named(name: &str) -> anyhow::Result<Self> {
        let found = Self::ALL
            .into_iter()
            .find(|scenario| scenario.name() == name);
        let names: Vec<_> = Self::ALL.iter().map(|scenario| scenario.name()).collect();
        found.with_context(|| {
            format!(
                "unknown scenario `{name}`: expected one of {}",
                names.join(", ")
            )
        })
    }
}

/// What a drill does.
#[derive(Clone, Copy, Debug)]
pub struct Drill {
    /// What is broken.
    pub scenario: Scenario,
    /// The number of consecutive runs.
    pub times: usize,
    /// Pause of each client after an operation.
    pub pause: Duration,
}

impl Drill {
    /// Once, under enough load to hit every moment.
    pub const fn of(scenario: Scenario) -> Self {
        Self {
            scenario,
            times: 1,
            pause: workload::PAUSE,
        }
    }
}

/// Brings up a cluster with an empty state directory, breaks it, and stops it.
///
/// # Errors
/// The cluster does not come up, or a run cannot be completed. A run with bad results returns a
/// report, not an error.
pub async fn run(drill: &Drill, options: &Options, progress: &Progress) -> anyhow::Result<Summary> {
    let (scenario, times) = (drill.scenario, drill.times);
    state::clear(&options.state)?;
    let mut options = options.clone();
    options.settings.has_spare |= scenario == Scenario::AddGroup;
    let mut cluster = Cluster::up(&options, progress).await?;
    let events = Events::subscribe(cluster.layout())?;
    let mut reports = Vec::new();
    for run in 1..=times {
        let label = format!("{} {run} of {times}", scenario.name());
        let report = if scenario == Scenario::AddGroup {
            growth::run(drill, &mut cluster, run, progress).await
        } else if scenario == Scenario::Switchover {
            switchover::run(drill, &mut cluster, run, progress).await
        } else if scenario.is_about_dashboards() {
            leadership::run(drill, &mut cluster, &events, run, progress).await
        } else {
            failover::run(drill, &mut cluster, &events, run, progress).await
        };
        let mut report = report.with_context(|| label.clone())?;
        if options.settings.write_ack != WriteAck::Replicas(0) {
            report.forbid_loss();
        }
        progress.line(format!("{label}: {}", report.headline()));
        reports.push(report);
    }
    cluster.stop();
    Ok(Summary::new(scenario, reports))
}
