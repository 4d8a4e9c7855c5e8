//! Does the daily work at the active site beside a standby, and then without one.

use std::time::{Duration, Instant};

use anyhow::Context as _;
use codis_cluster::layout::{EAST, WEST};
use codis_core::addr::Addr;
use codis_core::rng::SplitMix64;
use codis_peers::load::Workload;
use codis_peers::session::Session;

use super::{Sites, judge};
use crate::combined::Verdict;
use crate::workload::{self, key_in};

/// Group 1 gets so many values of [`VALUE_BYTES`], which the slow link carries in 80 s.
const VALUES: u32 = 400;
const VALUE_BYTES: usize = 100_000;
/// 4 Mbit/s.
const SLOW_BYTES_PER_SECOND: u32 = 500_000;
const STEPS: [&str; 5] = [
    "a replica's restart, with one copy",
    "a switchover",
    "a failover, with one copy",
    "a drain",
    "a backup",
];

/// The state of the standby.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Standby {
    Healthy,
    Off,
    /// Its replicas of group 1 are in a full sync that fills the link.
    Slow,
}

impl Standby {
    pub(crate) const fn draw(seed: u64) -> (Self, &'static str) {
        match seed % 3 {
            1 => (Self::Healthy, "the standby is healthy"),
            2 => (Self::Off, "the standby is off"),
            _ => (Self::Slow, "the standby syncs over a slow link"),
        }
    }
}

/// Returns the reply of a server as text; an empty one if it does not answer.
fn ask(addr: &Addr, words: &[&str]) -> String {
    let reply = Session::new(addr.clone()).call(words).answer;
    reply.map_or_else(|_| String::new(), |it| format!("{it:?}"))
}

fn is_receiving(replica: &Addr) -> bool {
    ask(replica, &["INFO", "replication"]).contains("master_sync_in_progress:1")
}

impl Sites {
    pub(super) async fn compare_work(&mut self, standby: Standby) -> anyhow::Result<Verdict> {
        self.fill_group()?;
        let slots = Vec::from_iter(self.cluster.layout().groups.iter().map(|it| it.slots.0));
        let clients = self.start_clients_at(&WEST, &slots).await?;
        self.await_standby("east").await?;
        self.impair(standby).await?;
        let with = self.work(&clients, standby == Standby::Slow).await?;
        self.remove_standby().await?;
        let without = self.work(&clients, false).await?;
        for ((step, with), without) in STEPS.iter().zip(with).zip(without) {
            self.facts.note(format!(
                "{step}: {with:.1?} with the standby, {without:.1?} without, ratio {:.2}",
                with.div_duration_f64(without)
            ));
        }
        let result = self.stop_clients(clients)?;
        Ok(judge::check(&result, None, &mut self.facts.broken))
    }

    /// Writes values that do not compress.
    fn fill_group(&self) -> anyhow::Result<()> {
        let mut session = Session::new(self.addr(&WEST, "codis-proxy")?);
        let (range, mut rng) = (
            workload::ranges(self.cluster.layout())[0],
            SplitMix64::new(1),
        );
        for number in 0..VALUES {
            let letters = (0..VALUE_BYTES).map(|_| char::from(b'!' + rng.below(90) as u8));
            let (key, value) = (key_in(range, "large", number), String::from_iter(letters));
            let reply = session.call(&["SET", &key, &value]).answer;
            reply.map_err(anyhow::Error::msg)?;
        }
        Ok(())
    }

    /// Returns the servers of a group that are in the standby zone.
    fn eastern(&self, index: usize) -> Vec<Addr> {
        let layout = self.cluster.layout();
        let is_eastern = |addr: &&Addr| layout.at(addr).is_some_and(|it| EAST.contains(&it.host));
        let servers = layout.groups[index].servers.iter();
        servers.filter(is_eastern).cloned().collect()
    }

    async fn impair(&mut self, standby: Standby) -> anyhow::Result<()> {
        match standby {
            Standby::Healthy => Ok(()),
            Standby::Off => self.cluster.power_off(&EAST),
            Standby::Slow => {
                let hosts = self.cluster.hosts()?;
                hosts.limit_rate(&WEST, &EAST, SLOW_BYTES_PER_SECOND)?;
                let replica = self.eastern(0).remove(0);
                self.cluster.kill_server(&replica)?;
                let receives = async |_: &Self| is_receiving(&replica);
                self.until("the standby receives a snapshot", receives)
                    .await
            }
        }
    }

    /// Ends the faults, and removes the standby's servers and its role.
    async fn remove_standby(&mut self) -> anyhow::Result<()> {
        self.cluster.hosts()?.filter(&[])?;
        for host in EAST {
            self.cluster.power_on(host)?;
        }
        self.await_standby("east").await?;
        for index in 0..self.cluster.layout().groups.len() {
            for addr in self.eastern(index) {
                let line = format!("group remove-server {} {addr}", index + 1);
                self.order(&WEST, &line).await?;
            }
        }
        self.order(&WEST, "zone standby east --unset").await?;
        let (servers, get) = (
            self.active().await?,
            ["CONFIG", "GET", "repl-diskless-sync"],
        );
        let are_restored = async |_: &Self| servers.iter().all(|it| ask(it, &get).contains("yes"));
        self.until("syncs are diskless again", are_restored).await
    }

    /// Returns the master of group 1, and its active replica.
    async fn active(&self) -> anyhow::Result<[Addr; 2]> {
        let (layout, stats) = (self.cluster.layout(), self.cluster.control().stats().await?);
        let group = stats.group.models.first().context("no group")?;
        let addrs = group.servers.iter().filter_map(|it| it.addr.parse().ok());
        let is_western = |addr: &Addr| layout.at(addr).is_some_and(|it| WEST.contains(&it.host));
        let western = Vec::from_iter(addrs.filter(is_western));
        western.try_into().ok().context("group 1 has changed")
    }

    /// Returns the time of each of the [`STEPS`].
    async fn work(
        &mut self,
        clients: &Workload,
        is_syncing: bool,
    ) -> anyhow::Result<Vec<Duration>> {
        let [master, replica] = self.active().await?;
        let mut times = vec![self.crash(&replica).await?];
        if is_syncing && !is_receiving(&self.eastern(0)[0]) {
            let text = "P4: the active replica has waited for the standby's sync";
            self.facts.broken.push(text.to_owned());
        }
        times.push(self.timed(&format!("group promote 1 {replica}")).await?);
        self.await_members(1).await?;
        anyhow::ensure!(self.active().await? == [replica.clone(), master]);
        times.push(self.crash(&replica).await?);
        // That host has the only active proxy, which keeps serving its clients.
        let host = self.cluster.layout().net.ip(WEST[1]);
        let [_, replica] = self.active().await?;
        if replica.host() == host {
            self.order(&WEST, &format!("group promote 1 {replica}"))
                .await?;
            self.await_members(1).await?;
        }
        times.push(self.timed(&format!("host drain {host} --force")).await?);
        self.order(&WEST, &format!("host resume {host}")).await?;
        let target = self.cluster.state().join("backups");
        times.push(
            self.timed(&format!("backup create {}", target.display()))
                .await?,
        );
        self.await_members(1).await?;
        self.await_writes(clients).await?;
        Ok(times)
    }

    /// Kills a server of group 1, and returns for how long the group has had one active copy.
    async fn crash(&mut self, server: &Addr) -> anyhow::Result<Duration> {
        let killed = self.cluster.kill_server(server)?;
        self.await_members(0).await?;
        self.await_members(1).await?;
        Ok(killed.elapsed())
    }

    async fn await_members(&mut self, count: usize) -> anyhow::Result<()> {
        let has_them = async |sites: &Self| {
            let stats = sites.cluster.control().stats().await.unwrap_or_default();
            let set = stats.write_ack.sets.get("1");
            set.is_some_and(|it| it.members.len() == count)
        };
        let what = format!("group 1 has {count} members");
        self.until(&what, has_them).await
    }

    async fn timed(&mut self, line: &str) -> anyhow::Result<Duration> {
        let began = Instant::now();
        self.order(&WEST, line).await?;
        Ok(began.elapsed())
    }
}
