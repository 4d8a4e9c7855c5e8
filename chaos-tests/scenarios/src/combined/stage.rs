//! Plays the steps of a script. All waiting goes through [`Stage::tick`], which restarts processes,
//! flaps links, and looks at the status while writes fail.

mod addresses;
mod advice;
mod conditions;
mod failovers;
mod inject;
mod members;
mod older;
mod orders;
mod reboot;
mod recover;
mod sick;
mod spares;

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use codis_cluster::Cluster;
use codis_cluster::layout::{Group, Host, Layout};
use codis_cluster::process::Process;
use codis_cluster::programs::Programs;
use codis_cluster::query;
use codis_core::addr::Addr;
use codis_core::topology::Topology;
use codis_peers::load::{Lane, Workload};
use codis_peers::session::{PATIENCE, Session};
use tokio::task::{JoinHandle, JoinSet};

use super::fault::Fault;
use super::objects::Objects;
use super::operator::{Operator, Printed};
use super::probe::{Check, Probe};
use super::verdict::{Damage, Facts, Sample};
use super::{Burst, Condition, Event, Script, Step};
use crate::workload::{self, Pace, SlotRange};
use failovers::Failovers;
use members::Meter;
use older::Older;
use orders::Orders;
use spares::Spares;

/// `RestartSec` of the units.
const RESTART_AFTER: Duration = Duration::from_secs(1);
const TICK: Duration = Duration::from_millis(50);
const POLL: Duration = Duration::from_millis(300);
/// Longer than a lease, and about one down-after.
const FLAP: Duration = Duration::from_millis(1100);
/// The status is sampled this often while a writer has made no progress for as long.
const SAMPLE_EVERY: Duration = Duration::from_secs(3);
const WARM_UP_MAX: Duration = Duration::from_secs(30);
/// `ha_hold = "auto"` is this much longer than down-after.
const HOLD_MARGIN: Duration = Duration::from_secs(5);
/// Each group has two slots with clients: one stays, and one may move. The lanes of the moving slot
/// are named by the group's id plus this.
pub(crate) const MOVING: u32 = 10;

pub(crate) struct Stage<'a> {
    cluster: &'a mut Cluster,
    operator: Operator,
    workload: Workload,
    facts: Facts,
    /// Faults that are not healed yet, with their start.
    active: Vec<(Fault, Instant)>,
    /// Whether flapping partitions block at present, and since when.
    flap: (bool, Instant),
    /// Connections that were opened before a server reached a limit.
    consoles: BTreeMap<Addr, Session>,
    /// Operator commands in progress, each of which ends with a line for the timeline.
    commands: JoinSet<String>,
    sampling: Option<JoinHandle<Sample>>,
    /// The writers' counts at the last check for progress.
    progress: (Vec<u64>, Instant),
    /// The master's run id of each group before the faults.
    first_runs: BTreeMap<u32, String>,
    /// The second half of the probe that began last.
    check: Option<Check>,
    objects: Objects,
    /// Watched only in scripts with objects.
    failovers: Option<Failovers>,
    /// The master that the last fault in each group should replace, if not the first one.
    old_masters: BTreeMap<u32, Addr>,
    /// The processes that delay `fsync`, by the address of their victim.
    tracers: BTreeMap<Addr, Process>,
    /// The processes at addresses that are not their own, by that address.
    occupants: BTreeMap<Addr, Process>,
    /// Events that must not occur again, with their count so far.
    forbidden: Vec<(Event, usize)>,
    meter: Option<Meter>,
    older: Older,
    orders: Orders,
    spares: Spares,
    deletions: reboot::Deletions,
}

const fn moving_slot(group: &Group) -> u16 {
    group.slots.0
}

/// Returns a key in the moving slot of `group`. Its hash tag also places longer names there.
fn moving_key(layout: &Layout, group: u32, name: &str) -> String {
    let slot = moving_slot(&layout.groups[group as usize - 1]);
    let slots = (slot, slot);
    workload::key_in(SlotRange { group, slots }, name, group)
}

fn proxy_addrs(layout: &Layout) -> Vec<Addr> {
    layout.proxies().map(|it| it.addr.clone()).collect()
}

/// The record with the highest epoch of each group, among the sentinels that answer at once.
async fn topology(layout: &Layout) -> BTreeMap<u32, Topology> {
    let mut records = Vec::new();
    for sentinel in layout.sentinels() {
        let answer = tokio::time::timeout(POLL, query::topology(&sentinel.addr)).await;
        records.extend(answer.ok().and_then(Result::ok).unwrap_or_default());
    }
    let latest = |group: &Group| {
        let own = records.iter().filter(|it| it.name == group.monitor());
        Some((group.id, own.max_by_key(|it| it.epoch)?.clone()))
    };
    layout.groups.iter().filter_map(latest).collect()
}

/// Pins a database to the moving slot of each group with applications, and returns their lanes.
async fn prepare_applications(
    layout: &Layout,
    operator: &Operator,
    script: &Script,
) -> anyhow::Result<Vec<Lane>> {
    let mut lanes = Vec::new();
    if script.applications.is_empty() {
        return Ok(lanes);
    }
    for &group in &script.applications {
        let slot = moving_slot(&layout.groups[group as usize - 1]);
        let line = format!("db pin {group} --slot {slot}");
        let deadline = Instant::now() + WARM_UP_MAX;
        // It is refused while a proxy or a master of the new cluster is slow to answer.
        while let Printed {
            is_ok: false,
            notes,
            ..
        } = operator.run(&line).await
        {
            anyhow::ensure!(Instant::now() < deadline, "codis-admin {line}: {notes}");
            tokio::time::sleep(POLL).await;
        }
        let range = SlotRange {
            group: group + MOVING,
            slots: (slot, slot),
        };
        lanes.extend(workload::application_lanes(
            layout,
            range,
            group,
            script.is_planned(),
        ));
    }
    Ok(lanes)
}

fn pace(script: &Script) -> Pace {
    let is_strict = script.errors_only_in.is_some() || script.is_planned();
    // Several writes of each client must fall into 100 ms without replication.
    let pause = Duration::from_millis(if is_strict { 30 } else { 100 });
    Pace {
        writers: 1,
        has_readers: script.has_readers,
        pause: script.pause.unwrap_or(pause),
        // A consumer that abandons its connection may lose an element.
        patience: if script.is_planned() || script.is_patient {
            PATIENCE
        } else {
            Duration::from_secs(3)
        },
    }
}

impl<'a> Stage<'a> {
    /// Starts the workload, and returns when its first writes are on both disks of each group.
    pub(super) async fn new(
        cluster: &'a mut Cluster,
        programs: &Programs,
        script: &Script,
    ) -> anyhow::Result<Self> {
        cluster.wait_for_leases(WARM_UP_MAX).await;
        let layout = cluster.layout().clone();
        let mut ranges = Vec::new();
        let mut facts = Facts::new(script);
        for it in &layout.groups {
            let hosts = it.servers.iter().filter_map(|addr| layout.at(addr));
            facts.hosts.insert(it.id, hosts.map(|it| it.host).collect());
            for (group, slot) in [(it.id, it.slots.1), (it.id + MOVING, moving_slot(it))] {
                let slots = (slot, slot);
                ranges.push(SlotRange { group, slots });
                facts.owners.insert(group, vec![it.id]);
            }
        }
        let hold = cluster.planner().settings().down_after + HOLD_MARGIN;
        let notice_max = hold + Duration::from_secs(1);
        facts.notice_max = script.forbids_silent_gaps.then_some(notice_max);
        let places = script.objects.iter();
        let places = places.map(|it| (it + MOVING, moving_key(&layout, *it, "objects")));
        let operator = Operator::new(&layout, programs);
        let applications = prepare_applications(&layout, &operator, script).await?;
        let mut stage = Self {
            operator,
            workload: workload::start_paced(&layout, &ranges, "x", pace(script), applications)?,
            cluster,
            facts,
            active: Vec::new(),
            flap: (true, Instant::now()),
            consoles: BTreeMap::new(),
            commands: JoinSet::new(),
            sampling: None,
            progress: (Vec::new(), Instant::now()),
            first_runs: BTreeMap::new(),
            old_masters: BTreeMap::new(),
            tracers: BTreeMap::new(),
            occupants: BTreeMap::new(),
            forbidden: Vec::new(),
            meter: None,
            older: Older::default(),
            orders: Orders::default(),
            spares: Spares::default(),
            deletions: JoinSet::new(),
            check: None,
            objects: Objects::start(&proxy_addrs(&layout), places)?,
            failovers: (!script.objects.is_empty()).then(|| Failovers::watch(&layout)),
        };
        let is_warm = stage.reach(Condition::WritesResume, WARM_UP_MAX).await?;
        anyhow::ensure!(is_warm, "writes fail before the first fault");
        stage.facts.durable_before = Instant::now();
        // The sentinels and the dashboard poll each second.
        stage.pause(Duration::from_millis(1200)).await?;
        stage.cluster.hosts()?.sync_disks()?;
        for (group, record) in stage.topology().await {
            stage.first_runs.insert(group, record.run_id);
        }
        stage.facts.began = Instant::now();
        stage.facts.no_loss_from = script.is_planned().then_some(stage.facts.began);
        stage.facts.timeline.clear();
        Ok(stage)
    }

    pub(super) async fn play(&mut self, step: &Step) -> anyhow::Result<()> {
        match step {
            Step::Inject(fault) => self.inject(fault).await?,
            Step::Heal(fault) => self.heal(fault)?,
            Step::Pause(span) => self.pause(*span).await?,
            Step::Await(condition, limit) => drop(self.reach(*condition, *limit).await?),
            Step::Expect(condition, limit) => self.expect(*condition, *limit).await?,
            Step::PauseUntil(time) => {
                let left = time.saturating_sub(self.facts.began.elapsed());
                self.pause(left).await?;
            }
            Step::Catch(condition) => self.catch(*condition).await?,
            Step::Forbid(event) => self.forbidden.push((*event, self.count(*event).await?)),
            Step::MeasureRedundancy => self.meter = Some(Meter::start(self.cluster.layout())),
            Step::Load(group, burst) => self.load(*group, *burst).await?,
            Step::ForbidLoss => self.facts.no_loss_from = Some(Instant::now()),
            Step::Begin(probe) => self.begin(*probe)?,
            Step::Verify => self.verify()?,
            Step::Act(action) => self.act(action).await?,
        }
        Ok(())
    }

    fn begin(&mut self, probe: Probe) -> anyhow::Result<()> {
        let layout = self.cluster.layout();
        let check = probe.begin(&proxy_addrs(layout), &moving_key(layout, 1, "probe"));
        self.check = Some(check.with_context(|| format!("begin the probe {probe:?}"))?);
        Ok(())
    }

    fn verify(&mut self) -> anyhow::Result<()> {
        let check = self.check.take().context("no probe has begun")?;
        match check() {
            Ok(seen) => self.facts.note(seen),
            Err(error) => self.facts.broken.push(format!("P6: {error:#}")),
        }
        Ok(())
    }

    async fn load(&mut self, group: u32, burst: Burst) -> anyhow::Result<()> {
        self.cluster.prioritize_servers()?;
        let layout = self.cluster.layout();
        let (proxies, key) = (proxy_addrs(layout), moving_key(layout, group, "burst"));
        let servers = layout.groups[group as usize - 1].servers.clone();
        let task = tokio::task::spawn_blocking(move || burst.send(&proxies, &servers, &key));
        while !task.is_finished() {
            self.pause(TICK).await?;
        }
        let what = format!("{burst:?} in group {group}");
        match task.await? {
            Ok(time) => self.facts.note(format!("{what} took {time:.1?}")),
            Err(error) => self.facts.broken.push(format!("P4: {what}: {error:#}")),
        }
        Ok(())
    }

    async fn topology(&self) -> BTreeMap<u32, Topology> {
        topology(self.cluster.layout()).await
    }

    async fn pause(&mut self, span: Duration) -> anyhow::Result<()> {
        let end = Instant::now() + span;
        while let Some(left) = end.checked_duration_since(Instant::now()) {
            self.tick().await?;
            tokio::time::sleep(left.min(TICK)).await;
        }
        Ok(())
    }

    async fn tick(&mut self) -> anyhow::Result<()> {
        for line in self.cluster.supervise(RESTART_AFTER)? {
            self.facts.note(line);
        }
        while let Some(line) = self.commands.try_join_next() {
            self.facts.note(line?);
        }
        if let Some(failovers) = &mut self.failovers {
            failovers.poll().await?;
        }
        self.poll_advice().await?;
        let flaps = |(it, _): &(Fault, _)| matches!(it, Fault::Partition(it) if it.is_flapping);
        if self.flap.1.elapsed() >= FLAP && self.active.iter().any(flaps) {
            self.flap = (!self.flap.0, Instant::now());
            self.apply_partitions()?;
        }
        if let Some(done) = self.sampling.take_if(|task| task.is_finished()) {
            self.facts.samples.push(done.await?);
        }
        if self.sampling.is_none() && self.progress.1.elapsed() >= SAMPLE_EVERY {
            let counts = self.workload.counts();
            if counts.iter().zip(&self.progress.0).any(|(a, b)| a == b) {
                self.sampling = Some(tokio::spawn(self.sample()));
            }
            self.progress = (counts, Instant::now());
        }
        Ok(())
    }

    fn sample(&self) -> impl Future<Output = Sample> + use<> {
        let (operator, control) = (self.operator.clone(), self.cluster.control().clone());
        let proxies: Vec<_> = self.cluster.layout().proxies().cloned().collect();
        async move {
            let (began, mut ready) = (Instant::now(), Vec::new());
            for proxy in proxies {
                if control.proxy_is_ready(&proxy.admin).await {
                    ready.push(proxy.addr);
                }
            }
            Sample {
                is_clean: operator.sees_nothing_wrong().await,
                ready,
                began,
                ended: Instant::now(),
            }
        }
    }

    /// Records that the disk of a host may lack what was written between `from` and now.
    fn damage(&mut self, host: Host, from: Option<Instant>) {
        let until = Instant::now();
        self.facts.damages.push(Damage { host, from, until });
    }
}
