//! Configures, starts and stops real processes, for `make up`, drills, benchmarks and tests.
//!
//! A [`spec::Spec`] describes one daemon, a [`process::Process`] runs it, and a [`probe::Probe`]
//! checks that it is ready. [`Cluster`] builds the six-host cluster from these, and [`testing`] has
//! the shortcuts for tests.
//!
//! Starting a cluster is idempotent: the contents of the state directory are kept, and only what is
//! missing is configured. A start that fails or is cancelled stops everything that it started.

mod conf;
mod configure;
pub mod control;
mod etcd;
pub mod hosts;
pub mod layout;
pub mod plans;
pub mod ports;
mod preflight;
pub mod probe;
pub mod process;
pub mod programs;
pub mod progress;
pub mod query;
mod ready;
mod service;
pub mod spec;
pub mod standard;
pub mod state;
pub mod table;
pub mod testing;
mod unsafe_spawn;
pub mod usage;
mod views;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::ExitStatus;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use codis_core::addr::Addr;
use codis_core::records::Term;

use crate::control::{Control, Who};
use crate::hosts::Hosts;
use crate::layout::{Host, Layout, Member, Net, Role};
use crate::plans::{Planner, Settings};
use crate::process::{Process, Stopped};
use crate::programs::Programs;
use crate::progress::Progress;

pub use views::Masters;
use views::Views;

/// How long processes may take to end after SIGTERM; redis-server waits 10 s for its replicas.
const STOP_MAX: Duration = Duration::from_secs(12);
/// The file in which a state directory has its net, from its first start.
const NET_FILE: &str = "net";

/// What to start, where.
#[derive(Clone, Debug)]
pub struct Options {
    /// The net of all addresses.
    pub net: Net,
    /// Data, config and logs; kept between runs.
    pub state: PathBuf,
    /// Where the programs are.
    pub programs: Programs,
    /// Times of failover.
    pub settings: Settings,
}

/// A process that exited unexpectedly.
#[derive(Debug)]
pub struct Ended {
    /// Which.
    pub member: Member,
    /// How.
    pub status: ExitStatus,
}

/// The dashboard that leads.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Leader {
    /// Where its API is.
    pub addr: Addr,
    /// Which leadership this is, counted from 1.
    pub term: Term,
}

/// Running processes of one layout. Dropping it stops them.
#[derive(Debug)]
pub struct Cluster {
    layout: Layout,
    planner: Planner,
    control: Control,
    state: PathBuf,
    processes: BTreeMap<String, Process>,
    /// When each ended process is due to restart.
    restarts: BTreeMap<String, Instant>,
    /// Processes that are not restarted.
    disabled: BTreeSet<String>,
    /// The running members of etcd.
    etcd: BTreeMap<Host, Process>,
    hosts: Option<Hosts>,
    progress: Progress,
    _lock: state::Lock,
}

impl Cluster {
    /// Starts everything, configures what is missing, and waits until all parts agree.
    ///
    /// Call it from a thread that lives as long as the cluster (not from a spawned task): the
    /// processes die with the thread that starts them.
    ///
    /// # Errors
    /// Something is in the way, a process does not start, or the parts do not agree in time; then
    /// nothing that was started is left.
    pub async fn up(options: &Options, progress: &Progress) -> anyhow::Result<Self> {
        let mut layout = Layout::six_hosts(options.net).with_pool(options.settings.pool_per_host);
        if options.settings.has_spare {
            layout = layout.with_spare();
        }
        if options.net.is_isolated() {
            layout.members.retain(|it| it.role != Role::FrontEnd);
        }
        Self::launch(layout, Vec::new(), options, progress).await
    }

    /// Like [`Self::up`], on the isolated hosts of [`layout::WEST`], [`layout::EAST`] and
    /// [`layout::WITNESS`]. Each place has a member of etcd. No zone is named yet.
    ///
    /// # Errors
    /// As [`Self::up`].
    pub async fn up_on_sites(options: &Options, progress: &Progress) -> anyhow::Result<Self> {
        let layout = Layout::two_sites(options.net);
        let etcd_hosts = layout.sentinels().map(|it| it.host).collect();
        Self::launch(layout, etcd_hosts, options, progress).await
    }

    async fn launch(
        layout: Layout,
        etcd_hosts: Vec<Host>,
        options: &Options,
        progress: &Progress,
    ) -> anyhow::Result<Self> {
        let is_isolated = options.net.is_isolated();
        let lock = preflight::check(&layout, &options.programs, &options.state)?;
        let state = std::path::absolute(&options.state)?;
        if options.settings.pins_databases && !state.join(NET_FILE).exists() {
            configure::note_missing_pins(&state)?;
        }
        keep_net(&state, options.net)?;
        let mut planner = Planner::new(
            layout.clone(),
            options.programs.clone(),
            state.clone(),
            options.settings.clone(),
        );
        planner.etcd_hosts = etcd_hosts;
        let hosts =
            is_isolated.then(|| Hosts::create(options.net, &state, options.settings.disk_bytes));
        let mut cluster = Self {
            control: Control::new(layout.dashboards().map(|board| &board.addr)),
            layout,
            planner,
            state,
            processes: BTreeMap::new(),
            restarts: BTreeMap::new(),
            disabled: BTreeSet::new(),
            etcd: BTreeMap::new(),
            hosts: hosts.transpose().context("create the hosts")?,
            progress: progress.clone(),
            _lock: lock,
        };
        cluster.planner.write_scripts().context("write scripts")?;
        cluster.start_etcd().await?;
        for wave in cluster.start_order() {
            cluster.start_all(&wave, progress)?;
            cluster.wait_ready(&wave, progress).await?;
        }
        if is_isolated {
            configure::run_with_new_sentinels(&mut cluster, progress).await?;
        } else {
            configure::run(&mut cluster, progress).await?;
        }
        progress.step("waiting until all processes agree on the masters");
        cluster.agree(configure::AGREE_MAX).await?;
        configure::wait_for_sets(&cluster).await?;
        progress.rest();
        Ok(cluster)
    }

    /// What runs where.
    pub const fn layout(&self) -> &Layout {
        &self.layout
    }

    /// The directory of data, config and logs.
    pub fn state(&self) -> &Path {
        &self.state
    }

    /// Where files of members are.
    pub const fn planner(&self) -> &Planner {
        &self.planner
    }

    /// The API of the dashboards.
    pub const fn control(&self) -> &Control {
        &self.control
    }

    /// Adds the spare servers as a group, as an operator would.
    ///
    /// # Errors
    /// A step is refused for too long, or a part does not know the group in time.
    pub async fn add_group(&mut self) -> anyhow::Result<()> {
        let group = self.layout.spare();
        configure::add_group(&self.control, &group).await?;
        if !self.layout.groups.contains(&group) {
            self.layout.groups.push(group);
        }
        self.agree(configure::AGREE_MAX).await.map(drop)
    }

    /// Adds the first spare server to `group` as a further replica, as an operator would.
    ///
    /// # Errors
    /// There is no such group or server, a step is refused for too long, or a part does not know
    /// the replica in time.
    pub async fn add_replica(&mut self, group: u32) -> anyhow::Result<()> {
        let spare = self.layout.spare().servers.into_iter().next();
        let group = self.layout.groups.iter_mut().find(|it| it.id == group);
        let group = group.context("no such group")?;
        group.servers.push(spare.context("no spare server")?);
        configure::add_group(&self.control, group).await?;
        self.agree(configure::AGREE_MAX).await?;
        configure::wait_for_sets(self).await
    }

    /// Updates the layout's groups to the servers that the dashboard has on record.
    ///
    /// # Errors
    /// No dashboard answers, or it lacks a group.
    pub async fn follow_records(&mut self) -> anyhow::Result<()> {
        let records = self.control.stats().await?.group.models;
        for group in &mut self.layout.groups {
            let record = records.iter().find(|it| it.id == group.id);
            let record = record.with_context(|| format!("group {} is not on record", group.id))?;
            let servers = record.servers.iter().map(|it| it.addr.parse());
            group.servers = servers.collect::<Result<_, _>>()?;
        }
        Ok(())
    }

    /// The dashboard that says that it leads.
    pub async fn leader(&self) -> Option<Leader> {
        for board in self.layout.dashboards() {
            if let Ok(Who {
                leading: true,
                term: Some(term),
                ..
            }) = self.control.who(&board.addr).await
            {
                let addr = board.addr.clone();
                return Some(Leader { addr, term });
            }
        }
        None
    }

    /// The process that listens for peers or clients on `addr`.
    ///
    /// # Errors
    /// No process of this cluster does.
    pub fn process(&mut self, addr: &Addr) -> anyhow::Result<&mut Process> {
        let member = self.layout.at(addr);
        member
            .and_then(|member| self.processes.get_mut(&member.name()))
            .with_context(|| format!("no process of this cluster has the address {addr}"))
    }

    /// `kill -9` of the server at `addr`. Returns the instant from which no request can reach
    /// it.
    ///
    /// # Errors
    /// No process of this cluster has that address.
    pub fn kill_server(&mut self, addr: &Addr) -> anyhow::Result<Instant> {
        self.process(addr)?.kill();
        Ok(Instant::now())
    }

    /// Starts the process of `addr` again after it ended.
    ///
    /// # Errors
    /// It still runs, or cannot be started.
    pub fn restart(&mut self, addr: &Addr) -> anyhow::Result<()> {
        if self.process(addr)?.status().is_none() {
            anyhow::bail!("the process of {addr} is still running");
        }
        let member = self.layout.at(addr).cloned();
        let member = member.with_context(|| format!("no process has the address {addr}"))?;
        self.start(&member)
    }

    /// Returns the processes that exited unexpectedly.
    pub fn ended(&mut self) -> Vec<Ended> {
        let processes = &mut self.processes;
        let check = |member: &Member| {
            let status = processes.get_mut(&member.name())?.status()?;
            Some(Ended {
                member: member.clone(),
                status,
            })
        };
        self.layout.members.iter().filter_map(check).collect()
    }

    /// Waits until every part names the same masters, all servers follow them, and nothing is
    /// marked out of sync.
    ///
    /// # Errors
    /// They still differ after `limit`; the error says who differs how.
    pub async fn agree(&self, limit: Duration) -> anyhow::Result<Masters> {
        let deadline = Instant::now() + limit;
        loop {
            let views = Views::collect(self).await;
            match views.agreed(&self.layout) {
                Ok(masters) => return Ok(masters),
                Err(lines) if Instant::now() >= deadline => {
                    let seconds = limit.as_secs_f64();
                    anyhow::bail!(
                        "the processes do not agree on the masters after {seconds:.1} s:\n  {}",
                        lines.join("\n  ")
                    )
                }
                Err(_) => tokio::time::sleep(Duration::from_millis(100)).await,
            }
        }
    }

    /// Waits until the sentinels have granted every proxy a lease for every group. A cluster may
    /// have no leases, so reaching `limit` is not an error.
    pub async fn wait_for_leases(&self, limit: Duration) {
        let deadline = Instant::now() + limit;
        while Instant::now() < deadline && !self.has_leases().await {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }

    /// Whether every proxy holds a lease for every group.
    pub async fn has_leases(&self) -> bool {
        for proxy in self.layout.proxies() {
            let Ok(stats) = self.control.proxy_stats(&proxy.admin).await else {
                return false;
            };
            let held = stats.sentinels.leases.values().filter(|it| *it == "held");
            if held.count() < self.layout.groups.len() {
                return false;
            }
        }
        true
    }

    /// Stops everything: first those that would react to the end of the others. Data stays.
    pub fn stop(&mut self) {
        let redis = |member: &Member| matches!(member.role, Role::Redis { .. });
        let (data, rest): (Vec<_>, Vec<_>) = self.layout.members.iter().cloned().partition(redis);
        for wave in [rest, data] {
            self.stop_wave(&wave);
        }
        self.progress.rest();
    }

    fn stop_wave(&mut self, wave: &[Member]) {
        let deadline = Instant::now() + STOP_MAX;
        for member in wave {
            if let Some(process) = self.processes.get_mut(&member.name()) {
                process.terminate();
            }
        }
        for member in wave {
            let Some(mut process) = self.processes.remove(&member.name()) else {
                continue;
            };
            self.progress.step(format!("stopping {}", member.name()));
            if process.stop_by(deadline) == Stopped::Forced {
                self.progress.line(format!(
                    "{} did not stop in time and was killed",
                    member.name()
                ));
            }
        }
    }

    /// On isolated hosts the sentinels start first, since the servers wait for them, and so does
    /// one dashboard, so that every run has the same leader. [`configure`] starts the proxies.
    fn start_order(&self) -> Vec<Vec<Member>> {
        let mut members = self.layout.members.clone();
        members.retain(|member| member.role != Role::Proxy);
        if self.hosts.is_none() {
            return vec![members];
        }
        let leader = self.layout.dashboards().next();
        let is_early = |it: &Member| it.role == Role::Sentinel || Some(it) == leader;
        let (early, late) = members.into_iter().partition(is_early);
        vec![early, late]
    }

    fn start_all(&mut self, members: &[Member], progress: &Progress) -> anyhow::Result<()> {
        for member in members {
            progress.step(format!("starting {}", member.name()));
            self.start(member)?;
        }
        Ok(())
    }

    fn start(&mut self, member: &Member) -> anyhow::Result<()> {
        let start = || {
            let plan = self.planner.plan(member)?;
            match &self.hosts {
                Some(hosts) => hosts.on(member.host, plan).start(),
                None => plan.start(),
            }
        };
        let process = start().with_context(|| format!("start {}", member.name()))?;
        self.processes.insert(member.name(), process);
        Ok(())
    }

    async fn wait_ready(&mut self, members: &[Member], progress: &Progress) -> anyhow::Result<()> {
        let deadline = Instant::now() + ready::READY_MAX;
        for member in members {
            progress.step(format!("waiting for {}", member.name()));
            loop {
                let Err(error) = ready::check(self, member).await else {
                    break;
                };
                self.must_run(member)?;
                if Instant::now() >= deadline {
                    let log = self.planner.log(member);
                    let name = member.name();
                    return Err(
                        error.context(format!("{name} is not ready; its log is {}", log.display()))
                    );
                }
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        }
        Ok(())
    }

    fn must_run(&mut self, member: &Member) -> anyhow::Result<()> {
        let name = member.name();
        let Some(process) = self.processes.get_mut(&name) else {
            return Ok(());
        };
        if let Some(status) = process.status() {
            let how = process::describe(status);
            let log = process.log_path().display();
            anyhow::bail!(
                "{name} ended ({how}); last lines of {log}:\n{}",
                process.log_tail(10)
            );
        }
        Ok(())
    }
}

/// Servers and sentinels store addresses, so a state directory stays on its net.
fn keep_net(state: &Path, net: Net) -> anyhow::Result<()> {
    let (file, wanted) = (state.join(NET_FILE), net.to_string());
    match std::fs::read_to_string(&file) {
        Ok(kept) if kept == wanted => Ok(()),
        Ok(kept) => anyhow::bail!(
            "{} belongs to a cluster with the net {kept}: use --net {kept}, or another --state",
            state.display()
        ),
        Err(_) => std::fs::write(&file, wanted).context("write the net of the state directory"),
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.stop();
    }
}
