//! Drills on an active site, a standby site and a witness (`docs/sites.md`).

mod crash;
mod judge;
mod latency;
mod snapshots;
mod switch;
mod takeover;
mod work;

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use codis_cluster::layout::{EAST, Host, Member, WEST, WITNESS};
use codis_cluster::plans::Fsync;
use codis_cluster::progress::Progress;
use codis_cluster::{Cluster, Options};
use codis_core::addr::Addr;
use codis_core::api::ZoneRole;
use codis_core::write_ack::WriteAck;
use codis_peers::load::{History, Workload, read_list};
use codis_peers::session::PATIENCE;

use super::named::secs;
use super::operator::{Operator, Printed};
use super::verdict::Facts;
use super::{Outcome, Script, Verdict};
use crate::workload::{self, Pace, SlotRange};

/// What `site-crash` does, in one line.
pub const CRASH_ABOUT: &str =
    "all hosts or the active site crash beside a standby; the drill follows the advice";
/// What `site-latency` does, in one line.
pub const LATENCY_ABOUT: &str = "compares the latency of writes with and without a distant standby";
/// What `old-snapshots` does, in one line.
pub const SNAPSHOTS_ABOUT: &str =
    "all hosts crash, and servers or a host get old snapshots; the drill follows the advice";
/// What `site-switch` does, in one line.
pub const SWITCH_ABOUT: &str =
    "ten switches to a distant standby and back; the leading dashboard is killed in half of them";
/// What `site-takeover` does, in one line.
pub const TAKEOVER_ABOUT: &str =
    "the active site is lost, the standby takes over, and the lost site returns";
/// What `site-work` does, in one line.
pub const WORK_ABOUT: &str =
    "compares the daily work beside a healthy, lost or slow standby with that without one";

const ROUND_TRIP: Duration = Duration::from_millis(30);
const ZONES: [(&str, &[Host]); 3] = [("west", &WEST), ("east", &EAST), ("witness", &WITNESS)];
/// `RestartSec` of the units.
const RESTART_AFTER: Duration = secs(1);
const TICK: Duration = Duration::from_millis(50);
const POLL: Duration = Duration::from_millis(300);
/// The time limit of each command, and of each wait.
const STEP_MAX: Duration = secs(90);
/// A standby zone is current if it is at most so many seconds behind.
const CURRENT_SECONDS: u64 = 4;

#[derive(Clone, Debug)]
pub(crate) enum Drill {
    Crash(crash::Crash),
    /// This group loses its standby replicas.
    Latency(u32),
    Snapshots(snapshots::Restores),
    /// The seed chooses the moments of the kills.
    Switch(u64),
    Takeover(takeover::Loss),
    Work(work::Standby),
}

fn script(name: &'static str, about: &str, drill: Drill) -> Script {
    Script {
        // The log of etcd reserves 128 MB.
        adjust: |it| it.disk_bytes = 512 << 20,
        on_sites: Some(drill),
        ..Script::new(name, about, WriteAck::Sync, &[])
    }
}

/// The script of `seed`. Seven consecutive seeds have all kinds of crashes.
pub fn site_crash(seed: u64) -> Script {
    let (crash, about) = crash::Crash::draw(seed);
    Script {
        fsync: (crash == crash::Crash::LostEnds).then_some(Fsync::Everysec),
        ..script("site-crash", about, Drill::Crash(crash))
    }
}

/// The script of `seed`. In three consecutive seeds, each group has no standby once.
pub fn site_latency(seed: u64) -> Script {
    let group = (seed % 3) as u32 + 1;
    let about = format!("group {group} has no standby");
    script("site-latency", &about, Drill::Latency(group))
}

/// The script of `seed`. Twelve consecutive seeds have all kinds of restores.
pub fn old_snapshots(seed: u64) -> Script {
    let (restores, about) = snapshots::Restores::draw(seed);
    script("old-snapshots", &about, Drill::Snapshots(restores))
}

/// The script of `seed`.
pub fn site_switch(seed: u64) -> Script {
    script("site-switch", SWITCH_ABOUT, Drill::Switch(seed))
}

/// The script of `seed`. Eight consecutive seeds have all kinds of losses.
pub fn site_takeover(seed: u64) -> Script {
    let loss = takeover::Loss::draw(seed);
    script("site-takeover", &loss.to_string(), Drill::Takeover(loss))
}

/// The script of `seed`. Three consecutive seeds have all states of the standby.
pub fn site_work(seed: u64) -> Script {
    let (standby, about) = work::Standby::draw(seed);
    script("site-work", about, Drill::Work(standby))
}

pub(crate) async fn run(
    drill: &Drill,
    script: &Script,
    options: &Options,
) -> anyhow::Result<Verdict> {
    anyhow::ensure!(
        script.write_ack == WriteAck::Sync,
        "a standby zone needs --write-ack sync"
    );
    let cluster = Cluster::up_on_sites(options, &Progress::silent()).await?;
    let mut sites = Sites {
        operator: Operator::new(cluster.layout(), &options.programs),
        facts: Facts::new(script),
        cluster,
    };
    sites.set_up().await?;
    let played = match drill {
        Drill::Crash(crash) => sites.crash_hosts(*crash).await,
        Drill::Latency(group) => sites.compare_latency(*group).await,
        Drill::Snapshots(restores) => sites.restore_snapshots(*restores).await,
        Drill::Switch(seed) => sites.switch_often(*seed).await,
        Drill::Takeover(loss) => sites.lose_west(loss).await,
        Drill::Work(standby) => sites.compare_work(*standby).await,
    };
    let mut verdict = played.unwrap_or_else(|error| {
        sites.facts.broken.push(format!("P4: {error:#}"));
        judge::verdict(0, 0)
    });
    (verdict.broken, verdict.timeline) = (sites.facts.broken, sites.facts.timeline);
    if !verdict.broken.is_empty() {
        verdict.outcome = Outcome::Failed;
        sites.cluster.hosts()?.copy_disks()?;
    }
    sites.cluster.kill();
    Ok(verdict)
}

struct Sites {
    cluster: Cluster,
    operator: Operator,
    facts: Facts,
}

impl Sites {
    /// Names the zones, makes the east the standby, and moves the places apart.
    async fn set_up(&mut self) -> anyhow::Result<()> {
        for (zone, hosts) in ZONES {
            for host in hosts {
                let ip = self.cluster.layout().net.ip(*host);
                self.order(&WEST, &format!("host zone {ip} {zone}")).await?;
            }
        }
        self.order(&WEST, "zone standby east").await?;
        let places = ZONES.map(|(_, hosts)| hosts);
        self.cluster.hosts()?.separate(&places, ROUND_TRIP)?;
        self.cluster.wait_for_leases(STEP_MAX).await;
        self.await_standby("east").await?;
        self.facts.timeline.clear();
        self.facts.began = Instant::now();
        Ok(())
    }

    /// Returns the address of the process of a site that is `program`.
    fn addr(&self, site: &[Host], program: &str) -> anyhow::Result<Addr> {
        let mut members = self.cluster.layout().running(program);
        let found = members.find(|it: &&Member| site.contains(&it.host));
        Ok(found.context("no such process")?.addr.clone())
    }

    fn operator_at(&self, site: &[Host]) -> anyhow::Result<Operator> {
        let dashboard = self.addr(site, "codis-dashboard")?;
        Ok(self.operator.at(&dashboard, STEP_MAX))
    }

    /// Awaits `work`, and restarts the processes that end meanwhile.
    async fn supervise<T>(&mut self, work: impl Future<Output = T>) -> anyhow::Result<T> {
        let mut work = std::pin::pin!(work);
        loop {
            self.cluster.supervise(RESTART_AFTER)?;
            if let Ok(result) = tokio::time::timeout(TICK, &mut work).await {
                return Ok(result);
            }
        }
    }

    async fn pause(&mut self, span: Duration) -> anyhow::Result<()> {
        self.supervise(tokio::time::sleep(span)).await
    }

    /// Runs a command at the dashboard of `site`.
    async fn attempt(&mut self, site: &[Host], line: &str) -> anyhow::Result<Printed> {
        let operator = self.operator_at(site)?;
        let printed = self.supervise(operator.run(line)).await?;
        self.note_command(line, &printed);
        Ok(printed)
    }

    fn note_command(&mut self, line: &str, printed: &Printed) {
        let end = if printed.is_ok { "done" } else { "failed" };
        self.facts.note(format!("{line}: {end} {}", printed.notes));
    }

    /// Like [`Self::attempt`], for a command that must succeed.
    async fn order(&mut self, site: &[Host], line: &str) -> anyhow::Result<String> {
        let printed = self.attempt(site, line).await?;
        anyhow::ensure!(printed.is_ok, "codis-admin {line}: {}", printed.notes);
        Ok(printed.table)
    }

    /// Waits for a state. If that takes too long, the timeline gets the status.
    async fn until(
        &mut self,
        what: &str,
        is_so: impl AsyncFn(&Self) -> bool,
    ) -> anyhow::Result<()> {
        let deadline = Instant::now() + STEP_MAX;
        while !is_so(self).await {
            if Instant::now() >= deadline {
                let status = self.operator.run("status").await;
                self.facts.note(status.table + &status.notes);
                anyhow::bail!("not within {} s: {what}", STEP_MAX.as_secs());
            }
            self.pause(POLL).await?;
        }
        self.facts.note(what.to_owned());
        Ok(())
    }

    /// Waits until `zone` is a current standby, and each group has its other active server in sync.
    async fn await_standby(&mut self, zone: &str) -> anyhow::Result<()> {
        let operator = self.operator_at(&EAST)?;
        let is_current = async |sites: &Self| {
            let printed = operator.run("zone list --output json").await;
            let zones: Vec<ZoneRole> = serde_json::from_str(&printed.table).unwrap_or_default();
            let row = zones
                .iter()
                .find(|row| row.zone == zone && row.masters == 0);
            row.is_some_and(|row| row.behind_seconds.is_some_and(|it| it <= CURRENT_SECONDS))
                && sites.has_members().await
        };
        let what = format!("{zone} is a current standby");
        self.until(&what, is_current).await
    }

    /// Returns true if the other active server of each group is in sync.
    async fn has_members(&self) -> bool {
        let stats = self.cluster.control().stats().await.unwrap_or_default();
        let sets = stats.write_ack.sets.values();
        sets.filter(|set| set.members.len() == 1).count() == self.cluster.layout().groups.len()
    }

    /// Starts a writer and a reader through each proxy in each of these slots.
    async fn start_clients(&mut self, slots: &[u16]) -> anyhow::Result<Workload> {
        self.start_clients_at(&[WEST, EAST].concat(), slots).await
    }

    /// Like [`Self::start_clients`], for the proxies on these hosts.
    async fn start_clients_at(
        &mut self,
        hosts: &[Host],
        slots: &[u16],
    ) -> anyhow::Result<Workload> {
        let range = |slot: &u16| SlotRange {
            group: (*slot).into(),
            slots: (*slot, *slot),
        };
        let pace = Pace {
            writers: 1,
            has_readers: true,
            pause: Duration::from_millis(50),
            patience: PATIENCE,
        };
        let mut layout = self.cluster.layout().clone();
        layout.members.retain(|it| hosts.contains(&it.host));
        let ranges = Vec::from_iter(slots.iter().map(range));
        let clients = workload::start_paced(&layout, &ranges, "x", pace, Vec::new())?;
        self.await_writes(&clients).await?;
        Ok(clients)
    }

    async fn await_writes(&mut self, clients: &Workload) -> anyhow::Result<()> {
        let before = clients.counts();
        let have_grown = async |_: &Self| clients.counts().iter().zip(&before).all(|(a, b)| a > b);
        self.until("all clients write", have_grown).await
    }

    /// Stops the clients, and reads each list through the proxy of the other site.
    fn stop_clients(&self, clients: Workload) -> anyhow::Result<(History, judge::Lists)> {
        let (history, mut lists) = (clients.stop()?, BTreeMap::new());
        for (lane, _) in &history.lanes {
            let mut proxies = self.cluster.layout().proxies();
            let other = proxies.find(|it| it.addr != lane.proxy);
            let other = &other.context("no other proxy")?.addr;
            for key in lane.kind.lists() {
                let list = read_list(other, key, Instant::now() + PATIENCE)?;
                lists.insert(key.clone(), list);
            }
        }
        Ok((history, lists))
    }
}
