//! What a service manager and a power switch do to the processes of a cluster.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use rustix::process::{Pid, setpriority_process};

use crate::Cluster;
use crate::hosts::Hosts;
use crate::layout::{Host, Member};
use crate::process::{Plan, Process, describe};
use crate::programs::on_path;
use crate::spec::Spec;

const STRANGER_DATA: &str = "*3\r\n$3\r\nSET\r\n$8\r\nstranger\r\n$1\r\n1\r\n";

impl Cluster {
    /// Restarts each process `delay` after it was seen to have ended, unless it is disabled or its
    /// host has no power. Returns one line for each end and each start. Call it regularly.
    ///
    /// # Errors
    /// A process cannot be started.
    pub fn supervise(&mut self, delay: Duration) -> anyhow::Result<Vec<String>> {
        let mut lines = Vec::new();
        for ended in self.ended() {
            let (name, host) = (ended.member.name(), ended.member.host);
            let is_off = self.hosts.as_ref().is_some_and(|hosts| hosts.is_off(host));
            if is_off || self.disabled.contains(&name) {
                self.restarts.remove(&name);
                continue;
            }
            let due = *self.restarts.entry(name.clone()).or_insert_with(|| {
                let (how, seconds) = (describe(ended.status), delay.as_secs());
                lines.push(format!("{name} ended ({how}); restart in {seconds} s"));
                Instant::now() + delay
            });
            if Instant::now() >= due {
                self.restarts.remove(&name);
                self.restart(&ended.member.addr)?;
                lines.push(format!("{name} started"));
            }
        }
        Ok(lines)
    }

    /// Sets whether [`Self::supervise`] leaves `member` down after it has ended.
    pub fn set_disabled(&mut self, member: &Member, is_disabled: bool) {
        if is_disabled {
            self.disabled.insert(member.name());
        } else {
            self.disabled.remove(&member.name());
        }
    }

    /// Kills `member`; [`Self::supervise`] then starts `program` on the same files.
    ///
    /// # Errors
    /// It is no member of this cluster.
    pub fn replace_program(&mut self, member: &Member, program: PathBuf) -> anyhow::Result<()> {
        self.planner.replaced.insert(member.name(), program);
        self.process(&member.addr).map(Process::kill)
    }

    /// Starts a process at the address of `member`, which must be down: the server `heir` of the
    /// same host with its own disk, or else an unrelated Redis with the key `stranger`.
    ///
    /// # Errors
    /// The cluster runs on loopback, or the process does not start.
    pub fn occupy(&mut self, member: &Member, heir: Option<&Member>) -> anyhow::Result<Process> {
        let plan = match heir {
            Some(heir) => {
                let mut plan = self.planner.plan(heir)?;
                plan.args
                    .extend(["--port".to_owned(), member.addr.port().to_string()]);
                plan
            }
            None => {
                let dir = self.planner.dir(member).join("stranger");
                std::fs::create_dir_all(&dir)?;
                std::fs::write(dir.join("appendonly.aof"), STRANGER_DATA)?;
                let spec = Spec::server("redis-server", dir, &member.addr).unprotected();
                spec.set("appendonly", "yes").plan()?
            }
        };
        Ok(self.hosts()?.on(member.host, plan).start()?)
    }

    /// Raises the priority of the running servers, so that a slow command takes about equally long
    /// at each of them, as on hosts with their own processors.
    ///
    /// # Errors
    /// This process is not root.
    pub fn prioritize_servers(&self) -> anyhow::Result<()> {
        let servers = self
            .layout
            .redis()
            .filter_map(|it| self.processes.get(&it.name()));
        for pid in servers.filter_map(|it| Pid::from_raw(it.pid().cast_signed())) {
            setpriority_process(Some(pid), -10).context("raise the priority of a server")?;
        }
        Ok(())
    }

    /// Delays each `fsync` of `member` until the returned process ends.
    ///
    /// # Errors
    /// `strace` is missing, or cannot attach to the process.
    pub async fn delay_fsync(
        &mut self,
        member: &Member,
        delay: Duration,
    ) -> anyhow::Result<Process> {
        let (pid, micros) = (self.process(&member.addr)?.pid(), delay.as_micros());
        let calls = "fsync,fdatasync";
        let args = format!("-f -p {pid} -e trace={calls} -e inject={calls}:delay_enter={micros}");
        let dir = self.planner.dir(member);
        let plan = Plan {
            program: on_path("strace").context("strace is not in PATH: install that package")?,
            args: args.split(' ').map(str::to_owned).collect(),
            env: Vec::new(),
            log: dir.join("strace.log"),
            dir,
        };
        let (mut tracer, deadline) = (plan.start()?, Instant::now() + Duration::from_secs(10));
        while !tracer.log().contains(" attached") {
            let may_attach = tracer.status().is_none() && Instant::now() < deadline;
            anyhow::ensure!(may_attach, "strace did not attach: {}", tracer.log_tail(3));
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        Ok(tracer)
    }

    /// The networks and disks of the hosts.
    ///
    /// # Errors
    /// The cluster runs on loopback.
    pub fn hosts(&mut self) -> anyhow::Result<&mut Hosts> {
        let hosts = self.hosts.as_mut();
        hosts.context("the hosts of a cluster on loopback have no network or disk of their own")
    }

    /// Cuts the power of `hosts`: their peers see only silence, and their disks lose what was not
    /// written out.
    ///
    /// # Errors
    /// The cluster runs on loopback, or a tool fails.
    pub fn power_off(&mut self, hosts: &[Host]) -> anyhow::Result<()> {
        self.hosts()?.switch_off(hosts)?;
        for host in hosts {
            self.kill_all_on(*host)?;
        }
        for host in hosts {
            self.hosts()?.disk(*host)?.restart()?;
        }
        Ok(())
    }

    /// Restores the power of `host`; [`Self::supervise`] then starts its processes.
    ///
    /// # Errors
    /// The cluster runs on loopback, or a tool fails.
    pub fn power_on(&mut self, host: Host) -> anyhow::Result<()> {
        self.hosts()?.switch_on(host)?;
        self.start_etcd_on(host)
    }

    /// Kills the processes of `host` and replaces its disk with an empty one.
    ///
    /// # Errors
    /// The cluster runs on loopback, or a tool fails.
    pub fn empty_disk(&mut self, host: Host) -> anyhow::Result<()> {
        self.kill_all_on(host)?;
        self.hosts()?.disk(host)?.empty()
    }

    /// Kills every process, which is faster than [`Self::stop`] when the data is not needed.
    pub fn kill(&mut self) {
        self.processes.clear();
        self.etcd.clear();
    }

    fn kill_all_on(&mut self, host: Host) -> anyhow::Result<()> {
        // A process that waits for a stalled disk cannot end.
        self.hosts()?.set_disk_slow(host, false)?;
        if let Some(mut process) = self.etcd.remove(&host) {
            process.kill();
        }
        for member in self.layout.members.iter().filter(|it| it.host == host) {
            if let Some(process) = self.processes.get_mut(&member.name()) {
                process.kill();
            }
        }
        Ok(())
    }
}
