//! Begins and ends each kind of fault.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use codis_cluster::hosts::Defect;
use codis_cluster::layout::{Host, Member};
use codis_cluster::process::Process;
use codis_cluster::programs::Programs;
use codis_cluster::query;
use codis_core::resp::Value;
use codis_peers::session::Session;

use super::{Fault, MOVING, Stage, moving_slot};
use crate::combined::burst::BUSY_SCRIPT;
use crate::combined::fault::{master, replica};
use crate::workload::{SlotRange, key_in};

/// Returns the Redis 8 that `scripts/peers` puts beside cargo's output.
fn redis_8() -> anyhow::Result<PathBuf> {
    let file = Programs::beside_this()?
        .dir
        .with_file_name("peers/redis-8/server");
    let missing = || format!("{} is missing: run scripts/peers", file.display());
    file.canonicalize().with_context(missing)
}

impl Stage<'_> {
    pub(super) async fn inject(&mut self, fault: &Fault) -> anyhow::Result<()> {
        self.facts.note(fault.to_string());
        self.active.push((fault.clone(), Instant::now()));
        if !fault.is_planned()
            && let Some(failovers) = &mut self.failovers
        {
            failovers.begin_fault();
        }
        match fault {
            Fault::Kill(member) => self.cluster.process(&member.addr)?.kill(),
            Fault::Stop(member) => self.disable(member)?.kill(),
            Fault::Terminate(member) => self.disable(member)?.terminate(),
            Fault::BadDisk(host, defect) => self.cluster.hosts()?.damage_disk(*host, *defect)?,
            Fault::Freeze(member) => self.cluster.process(&member.addr)?.freeze(),
            Fault::Stranger(_) | Fault::Swap(_) => self.take_addresses(fault)?,
            Fault::StopMaster(group) => self.stop_master(*group).await?,
            Fault::Upgrade(member) => self.cluster.replace_program(member, redis_8()?)?,
            Fault::SlowFsync(member, time) => {
                let tracer = self.cluster.delay_fsync(member, *time).await?;
                self.tracers.insert(member.addr.clone(), tracer);
            }
            Fault::Distance(host, time) => {
                self.cluster.hosts()?.set_round_trip(*host, Some(*time))?
            }
            Fault::Evict(member) => {
                self.configure(member, "maxmemory-policy", "volatile-random")?;
                self.configure(member, "maxmemory", "32mb")?;
            }
            Fault::Pin(db) => self.command(format!("db pin {db}")),
            Fault::PowerOff(hosts) => self.power_off(hosts)?,
            Fault::EmptyDisk(host) => {
                self.cluster.empty_disk(*host)?;
                self.damage(*host, None);
            }
            Fault::FullDisk(host) => self.cluster.hosts()?.set_disk_full(*host, true)?,
            Fault::SlowDisk(host) => self.cluster.hosts()?.set_disk_slow(*host, true)?,
            Fault::Partition(_) => self.apply_partitions()?,
            Fault::Limit(member, limit) => self.configure(member, limit.setting().0, "1")?,
            Fault::SlowRead(group) => self.read_slowly(*group)?,
            Fault::PreferredReplica(group) => {
                let spare = self.cluster.layout().spare().servers.swap_remove(0);
                query::ask(&spare, &["CONFIG", "SET", "replica-priority", "10"]).await?;
                self.cluster.add_replica(*group).await?;
            }
            Fault::Move(from, to) => {
                let slot = moving_slot(&self.cluster.layout().groups[*from as usize - 1]);
                let owners = self.facts.owners.entry(from + MOVING).or_default();
                owners.push(*to);
                self.command(format!("--slot-action --create --sid={slot} --gid={to}"));
            }
            Fault::Switchover(group) => self.promote(*group, "").await,
            Fault::ForcePromote(group) => {
                self.facts.forced.insert(*group);
                self.promote(*group, "--force").await;
            }
            Fault::ForceRemoveProxy(proxy) => {
                self.facts.removed_proxies.push(proxy.addr.clone());
                self.command(format!("--remove-proxy --addr={} --force", proxy.admin));
            }
            Fault::ForceRemoveSentinel(sentinel) => {
                self.command(format!("--sentinel-del --addr={} --force", sentinel.addr));
            }
        }
        Ok(())
    }

    pub(super) fn heal(&mut self, fault: &Fault) -> anyhow::Result<()> {
        // A removed sentinel is added again only when all faults have ended.
        if matches!(fault, Fault::ForceRemoveSentinel(_)) {
            return Ok(());
        }
        let index = self.active.iter().position(|(it, _)| it == fault);
        let since = index.map(|index| self.active.remove(index).1);
        match fault {
            Fault::SlowFsync(member, _) => drop(self.tracers.remove(&member.addr)),
            Fault::Distance(host, _) => self.cluster.hosts()?.set_round_trip(*host, None)?,
            Fault::Evict(member) => {
                // A change of the role has closed the connection.
                self.consoles.remove(&member.addr);
                self.configure(member, "maxmemory", "0")?;
            }
            Fault::Stop(it) | Fault::Terminate(it) => self.cluster.set_disabled(it, false),
            Fault::Stranger(_) | Fault::Swap(_) => self.return_addresses(fault),
            Fault::Freeze(member) => self.cluster.process(&member.addr)?.thaw(),
            Fault::PowerOff(hosts) => {
                for host in hosts {
                    self.cluster.power_on(*host)?;
                }
            }
            Fault::FullDisk(host) => {
                self.cluster.hosts()?.set_disk_full(*host, false)?;
                self.damage(*host, since);
            }
            Fault::SlowDisk(host) | Fault::BadDisk(host, Defect::Hung) => {
                self.cluster.hosts()?.set_disk_slow(*host, false)?;
            }
            Fault::BadDisk(host, defect) => {
                match defect {
                    Defect::Dead => self.cluster.empty_disk(*host)?,
                    _ => self.cluster.power_off(&[*host])?,
                }
                self.cluster.power_on(*host)?;
                self.damage(*host, since);
            }
            Fault::Partition(_) => self.apply_partitions()?,
            Fault::Limit(member, limit) => {
                let (key, value) = limit.setting();
                self.configure(member, key, value)?;
            }
            _ => return Ok(()),
        }
        self.facts.note(format!("end of: {fault}"));
        Ok(())
    }

    pub(super) fn apply_partitions(&mut self) -> anyhow::Result<()> {
        let mut filters = Vec::new();
        for (fault, _) in &self.active {
            if let Fault::Partition(partition) = fault
                && (self.flap.0 || !partition.is_flapping)
            {
                filters.extend(partition.filters());
            }
        }
        self.cluster.hosts()?.filter(&filters)
    }

    fn disable(&mut self, member: &Member) -> anyhow::Result<&mut Process> {
        self.cluster.set_disabled(member, true);
        self.cluster.process(&member.addr)
    }

    async fn stop_master(&mut self, group: u32) -> anyhow::Result<()> {
        let record = self.topology().await.remove(&group);
        let master = record.and_then(|it| self.cluster.layout().at(&it.master).cloned());
        let master = master.context("no sentinel names the master")?;
        self.old_masters.insert(group, master.addr.clone());
        Box::pin(self.inject(&Fault::Stop(master))).await
    }

    fn power_off(&mut self, hosts: &[Host]) -> anyhow::Result<()> {
        let now = Instant::now();
        self.cluster.power_off(hosts)?;
        for host in hosts {
            // A server that was stopped or stalled has not synced its last writes since then.
            let stalls = |(fault, _): &&(Fault, Instant)| match fault {
                Fault::Stop(it) | Fault::Freeze(it) => it.host == *host,
                Fault::FullDisk(it) | Fault::SlowDisk(it) => it == host,
                _ => false,
            };
            let since = self.active.iter().find(stalls).map(|(_, since)| *since);
            self.damage(*host, since.or(Some(now)));
        }
        Ok(())
    }

    /// Starts a command without waiting for it: the next fault may meet it.
    pub(super) fn command(&mut self, line: String) {
        let operator = self.operator.clone();
        self.commands.spawn(async move {
            let printed = operator.run(&line).await;
            let result = if printed.is_ok { "done" } else { "refused" };
            format!("codis-admin {line}: {result} {}", printed.notes.trim())
        });
    }

    async fn promote(&mut self, group: u32, flag: &str) {
        let records = self.topology().await;
        let second = replica(group).addr;
        let is_master = records.get(&group).is_some_and(|it| it.master == second);
        let mut addr = if is_master {
            master(group).addr
        } else {
            second
        };
        if let Some(record) = records.get(&group) {
            self.old_masters.insert(group, record.master.clone());
            if let Some([member]) = record.in_sync.as_deref() {
                addr = member.clone();
            }
        }
        self.command(format!(
            "--promote-server --gid={group} --addr={addr} {flag}"
        ));
    }

    fn configure(&mut self, server: &Member, key: &str, value: &str) -> anyhow::Result<()> {
        let console = self.consoles.entry(server.addr.clone());
        let console = console.or_insert_with(|| Session::new(server.addr.clone()));
        let answer = console
            .call(&["CONFIG", "SET", key, value])
            .answer
            .map(drop);
        answer.map_err(|text| anyhow::anyhow!("set {key} at {}: {text}", server.name()))
    }

    fn read_slowly(&mut self, group: u32) -> anyhow::Result<()> {
        let layout = self.cluster.layout();
        let slots = layout.groups[group as usize - 1].slots;
        let key = key_in(SlotRange { group, slots }, "slow", 0);
        let proxy = layout.proxies().next().context("no proxy")?.addr.clone();
        let down_after = self.cluster.planner().settings().down_after;
        let micros = (down_after + Duration::from_secs(2)).as_micros();
        self.facts.failovers_max = Some(1);
        self.commands.spawn_blocking(move || {
            let words = ["EVAL_RO", BUSY_SCRIPT, "1", &key, &micros.to_string()];
            let answer = Session::new(proxy).call_as(&words, Value::as_int).answer;
            format!("the slow read returned {answer:?}")
        });
        Ok(())
    }
}
