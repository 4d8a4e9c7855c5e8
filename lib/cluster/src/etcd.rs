//! The members of etcd of a cluster on isolated hosts.

use anyhow::Context as _;

use crate::Cluster;
use crate::hosts::disk_dir;
use crate::layout::{Host, Net};
use crate::probe::Probe;
use crate::process::Plan;
use crate::programs::on_path;
use crate::ready::READY_MAX;

const CLIENT_PORT: u16 = 2379;
const PEER_PORT: u16 = 2380;

/// Returns the address at which the member on `host` serves clients.
pub(crate) fn addr(net: Net, host: Host) -> String {
    format!("{}:{CLIENT_PORT}", net.ip(host))
}

impl Cluster {
    /// Starts all members, and waits for their quorum.
    pub(crate) async fn start_etcd(&mut self) -> anyhow::Result<()> {
        for host in self.planner.etcd_hosts.clone() {
            self.start_etcd_on(host)?;
        }
        for (host, process) in &mut self.etcd {
            let probe = Probe::http(addr(self.layout.net, *host), "/health");
            probe.wait(process, READY_MAX).await?;
        }
        Ok(())
    }

    /// Starts the member on `host`, if there is one and it does not run.
    pub(crate) fn start_etcd_on(&mut self, host: Host) -> anyhow::Result<()> {
        let (net, all) = (self.layout.net, &self.planner.etcd_hosts);
        if !all.contains(&host) || self.etcd.contains_key(&host) {
            return Ok(());
        }
        let peer = |host: Host| format!("http://{}:{PEER_PORT}", net.ip(host));
        let all = Vec::from_iter(all.iter().map(|it| format!("{}={}", it.name(), peer(*it))));
        let dir = self.state.join(host.name()).join("etcd");
        std::fs::create_dir_all(&dir)?;
        let data = disk_dir(&self.state, host).join("etcd");
        let plan = Plan {
            program: on_path("etcd").context("etcd is not in PATH: install etcd-server")?,
            args: vec![
                format!("--name={}", host.name()),
                format!("--data-dir={}", data.display()),
                format!("--listen-client-urls=http://{}", addr(net, host)),
                format!("--advertise-client-urls=http://{}", addr(net, host)),
                format!("--listen-peer-urls={}", peer(host)),
                format!("--initial-advertise-peer-urls={}", peer(host)),
                format!("--initial-cluster={}", all.join(",")),
            ],
            env: Vec::new(),
            log: dir.join("log"),
            dir,
        };
        let process = self.hosts()?.on(host, plan).start().context("start etcd")?;
        self.etcd.insert(host, process);
        Ok(())
    }
}
