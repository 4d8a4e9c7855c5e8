//! Several faults at once, on hosts with their own networks and disks.
//!
//! A [`Script`] is a list of steps: a named one, or one drawn from a seed. [`run`] plays it under
//! the verified workload, ends all faults, waits for the recovery, and judges the history.

mod burst;
mod commands;
mod ending;
mod fault;
mod named;
mod objects;
mod older;
mod operator;
mod orders;
mod pairs;
mod power;
mod probe;
mod reach;
mod reboot;
mod redundancy;
mod sick;
mod singles;
mod sites;
mod soak;
mod spares;
mod stage;
mod verdict;

use std::time::Duration;

use burst::Burst;
use codis_cluster::layout::Net;
use codis_cluster::plans::{Fsync, Settings};
use codis_cluster::progress::Progress;
use codis_cluster::{Cluster, Options};
use codis_core::guard::Reads;
use codis_core::write_ack::WriteAck;
use fault::Fault;
use older::Action;
use probe::Probe;
use stage::Stage;

pub use ending::Ending;
pub use named::named;
pub use older::{ADVICE_ABOUT, CRASH_LOOP_ABOUT, OLD_DISKS_ABOUT, advice, crash_loop, old_disks};
pub use orders::late_orders;
pub use pairs::{LINEARIZABLE_ABOUT, PAIRS_ABOUT, linearizable, pairs, pairs_with_migration};
pub use power::{POWER_CUT_ABOUT, POWER_CUT_SEEDS, power_cut};
pub use reach::{PACKET_LOSS_ABOUT, packet_loss};
pub use reboot::{REBOOT_ABOUT, reboot};
pub use redundancy::redundancy;
pub use sick::{SICK_ABOUT, SICK_SEEDS, sick};
pub use singles::singles;
pub use sites::{
    CRASH_ABOUT, LATENCY_ABOUT, SNAPSHOTS_ABOUT, SWITCH_ABOUT, TAKEOVER_ABOUT, WORK_ABOUT,
    old_snapshots, site_crash, site_latency, site_switch, site_takeover, site_work,
};
pub use soak::{SOAK_ABOUT, soak};
pub use spares::{REPLACE_HOSTS_ABOUT, REPLACE_ZONE_ABOUT, replace_hosts, replace_zone};
pub use verdict::{Outcome, Verdict};

/// What happens in one run.
#[derive(Clone, Debug)]
pub struct Script {
    /// Its name on the command line.
    pub name: &'static str,
    /// What it does, in one line.
    pub about: String,
    /// `proxy_write_ack` of the product.
    pub write_ack: WriteAck,
    /// What the proxies promise about reads. If they need a lease, a stale read breaks it.
    pub reads: Reads,
    /// Whether clients also read, and a stale read fails the run.
    has_readers: bool,
    /// The `appendfsync` in the servers' files, which decides what a power cut excuses.
    pub fsync: Option<Fsync>,
    /// If set, the only client errors allowed are on one write in flight per client of this group.
    /// Group 0 has no clients.
    errors_only_in: Option<u32>,
    /// The groups whose moving slot also has transactions, queues and subscribers.
    applications: Vec<u32>,
    /// Whether a subscriber that misses any message must be disconnected: no master crashes.
    forbids_silent_gaps: bool,
    /// The groups whose moving slot also has registers, counters and queues, which must be
    /// linearizable.
    objects: Vec<u32>,
    /// Whether clients wait for a reply for longer than a proxy may hold a request.
    is_patient: bool,
    /// The clients' pause after each request, if not the usual one.
    pause: Option<Duration>,
    /// Whether the status must become clean after the faults.
    ends_clean: bool,
    /// Whether only [`older::Excuses`] excuse a loss.
    needs_report: bool,
    /// Changes the settings of the cluster.
    adjust: fn(&mut Settings),
    steps: Vec<Step>,
    /// Replaces the steps with a drill on two sites.
    on_sites: Option<sites::Drill>,
}

impl Script {
    /// Creates a script with only the writers, and the default reads of its mode.
    fn new(name: &'static str, about: &str, write_ack: WriteAck, steps: &[Step]) -> Self {
        Self {
            name,
            about: about.to_owned(),
            write_ack,
            reads: match write_ack {
                WriteAck::Sync => Reads::Confirmed,
                WriteAck::Replicas(_) => Reads::Unleased,
            },
            has_readers: false,
            fsync: None,
            errors_only_in: None,
            applications: Vec::new(),
            forbids_silent_gaps: false,
            objects: Vec::new(),
            is_patient: false,
            pause: None,
            ends_clean: false,
            needs_report: false,
            adjust: |_| (),
            steps: steps.to_vec(),
            on_sites: None,
        }
    }

    /// Whether all faults are switchovers and migrations, which must lose nothing.
    fn is_planned(&self) -> bool {
        self.steps.iter().all(|step| match step {
            Step::Inject(fault) => fault.is_planned(),
            Step::Act(_) => false,
            _ => true,
        })
    }
}

#[derive(Clone, Debug, PartialEq)]
enum Step {
    Inject(Fault),
    Heal(Fault),
    Pause(Duration),
    /// Waits until the script has run for this long.
    PauseUntil(Duration),
    /// Waits this long for the product to reach a state; the script continues either way.
    Await(Condition, Duration),
    /// The product must reach the state within that time.
    Expect(Condition, Duration),
    /// Like `Expect`, for a moment that the next step must follow at once.
    Catch(Condition),
    /// The event must not occur from now until the last step.
    Forbid(Event),
    /// From now on, each group must have a member for 99 % of the time.
    MeasureRedundancy,
    /// Loads a group, and waits for the replies. None may be an error.
    Load(u32, Burst),
    /// No write that is sent from now on may be lost.
    ForbidLoss,
    /// Starts the clients of a probe, in the moving slot of group 1.
    Begin(Probe),
    /// The probe that began last must find its promise kept.
    Verify,
    Act(Action),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Condition {
    /// Every writer has had a write acknowledged since the step began, and every consumer and
    /// subscriber has received something.
    WritesResume,
    /// No slot is moving.
    SlotsIdle,
    /// A slot is moving.
    SlotsBusy,
    /// The proxies hold reads of this database in the moving slot of group 1.
    Held(u32),
    /// The opposite of `Held`.
    Released(u32),
    /// The leading dashboard has just renewed its lock.
    LockRenewed,
    /// Group 1 no longer owns its moving slot.
    Flipped,
    /// The first master of group 1 has no key of its moving slot.
    Swept,
    /// The sentinels have replaced the group's first master, or the one that the last switchover or
    /// [`Fault::StopMaster`] found.
    Replaced(u32),
    /// The in-sync set of the group has this many members.
    Members(u32, usize),
    /// This counter of `INFO stats` is above 0 at the first master of group 1.
    Counted(&'static str),
    /// A finding names the first proxy.
    FindingNamesProxy,
    /// A finding names the first master of group 1, and its version.
    FindingNamesVersion,
    /// `/ready` of the first proxy succeeds.
    FirstProxyReady,
    /// Every replica follows its master and is in the in-sync set.
    Redundant,
    /// The status does not say that all is well.
    StatusWarns,
    /// The status says that writes fail.
    StatusReportsFailingWrites,
    /// `/ready` of the first proxy fails.
    FirstProxyUnready,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Event {
    /// A member leaves the in-sync set of the group.
    Leave(u32),
    /// A server of the group serves a full sync.
    FullSync(u32),
    /// The sentinels replace any master.
    Failover,
    /// A dashboard takes a process for sick.
    Alarm,
}

/// Starts a cluster on isolated hosts and plays `script`. The process must have been started by a
/// plan of [`codis_cluster::hosts::isolated`].
///
/// # Errors
/// The cluster does not come up, or a fault cannot be injected. A broken promise is no error.
pub async fn run(script: &Script, options: &Options) -> anyhow::Result<Verdict> {
    let mut options = options.clone();
    options.net = Net::ISOLATED;
    options.settings.write_ack = script.write_ack;
    // Confirmed reads are the default of `"sync"`, but the objects need them from any release.
    let is_needed = options.settings.states_defaults && !script.objects.is_empty();
    let is_written = script.reads != Reads::Confirmed || is_needed;
    options.settings.reads = is_written.then_some(script.reads);
    options.settings.fsync = script.fsync;
    (script.adjust)(&mut options.settings);
    if let Some(drill) = &script.on_sites {
        return sites::run(drill, script, &options).await;
    }
    let adds_replica = |step: &Step| matches!(step, Step::Inject(Fault::PreferredReplica(_)));
    options.settings.has_spare = script.steps.iter().any(adds_replica);
    let mut cluster = Cluster::up(&options, &Progress::silent()).await?;
    let mut stage = Stage::new(&mut cluster, &options.programs, script).await?;
    for step in &script.steps {
        stage.play(step).await?;
    }
    let verdict = stage.finish(script).await?;
    if verdict.outcome == Outcome::Failed {
        cluster.hosts()?.copy_disks()?;
    }
    cluster.kill();
    Ok(verdict)
}
