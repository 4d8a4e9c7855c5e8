//! What a service manager and a power switch do to the processes of a cluster.

use std::time::{Duration, Instant};

use anyhow::Context as _;

use crate::Cluster;
use crate::hosts::Hosts;
use crate::layout::{Host, Member};
use crate::process::describe;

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
            self.hosts()?.disk(*host)?.lose_cache()?;
        }
        Ok(())
    }

    /// Restores the power of `host`; [`Self::supervise`] then starts its processes.
    ///
    /// # Errors
    /// The cluster runs on loopback, or a tool fails.
    pub fn power_on(&mut self, host: Host) -> anyhow::Result<()> {
        self.hosts()?.switch_on(host)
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
    }

    fn kill_all_on(&mut self, host: Host) -> anyhow::Result<()> {
        // A process that waits for a stalled disk cannot end.
        self.hosts()?.set_disk_slow(host, false)?;
        for member in self.layout.members.iter().filter(|it| it.host == host) {
            if let Some(process) = self.processes.get_mut(&member.name()) {
                process.kill();
            }
        }
        Ok(())
    }
}
