//! A star of veth links. Every packet between two hosts is forwarded by this process's namespace,
//! so one nftables transaction there changes all paths at once. Clients and the operator are in
//! that namespace too, and reach every host that has power.

use std::fs::File;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::Context as _;

use super::{run, text, unsafe_tun};
use crate::layout::{Host, Net};

/// What happens to a filtered packet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Block {
    /// It vanishes.
    Drop,
    /// Its sender gets a TCP reset.
    Reject,
    /// It vanishes with this probability, in percent.
    Lose(u8),
}

/// Packets in one direction that do not arrive.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Filter {
    /// Their senders.
    pub from: Vec<Host>,
    /// Their receivers.
    pub to: Vec<Host>,
    /// Only packets to this port.
    pub port: Option<u16>,
    /// What happens to them.
    pub block: Block,
}

#[derive(Debug)]
pub(crate) struct Network {
    net: Net,
    /// Holds one file for each host, on which its namespace is mounted.
    dir: PathBuf,
}

impl Network {
    pub(super) fn create(net: Net, dir: PathBuf) -> anyhow::Result<Self> {
        std::fs::write("/proc/sys/net/ipv4/ip_forward", "1")?;
        // A delayed packet arrives from another device than its sender's.
        for devices in ["all", "default"] {
            std::fs::write(format!("/proc/sys/net/ipv4/conf/{devices}/rp_filter"), "0")?;
        }
        // Without this route the router would report a host without power as unreachable.
        ip(&format!("link set lo up\nroute add blackhole {net}.0/24\n"))?;
        let network = Self { net, dir };
        for host in Host::ALL {
            network.connect(host)?;
        }
        Ok(network)
    }

    /// The flag of `nsenter` and `unshare` for the namespace of `host`.
    pub(crate) fn enter_flag(&self, host: Host) -> String {
        format!("--net={}", self.file(host))
    }

    pub(super) fn disconnect(&self, hosts: &[Host]) -> anyhow::Result<()> {
        let line = |host: &Host| format!("link set {} down\n", host.name());
        ip(&hosts.iter().map(line).collect::<String>())
    }

    pub(super) fn reconnect(&self, host: Host) -> anyhow::Result<()> {
        ip(&format!("link del {}\n", host.name()))?;
        run(&["umount", &self.file(host)], "")?;
        self.connect(host)
    }

    pub(super) fn filter(&self, filters: &[Filter]) -> anyhow::Result<()> {
        run(&["nft", "-f", "-"], &ruleset(self.net, filters))
    }

    pub(super) fn limit_rate(&self, from: &[Host], to: &[Host], bytes: u32) -> anyhow::Result<()> {
        let (from, to) = (set(self.net, from), set(self.net, to));
        // A delayed packet is forwarded twice, and must count once.
        let rule = format!(
            "add rule ip drill between ip saddr {{ {from} }} ip daddr {{ {to} }} \
             iifname != \"delay\" limit rate over {bytes} bytes/second drop\n"
        );
        run(&["nft", "-f", "-"], &(ruleset(self.net, &[]) + &rule))
    }

    /// Delays the packets between hosts of different `places`, or ends that.
    pub(super) fn set_round_trip(
        &self,
        places: &[&[Host]],
        time: Option<Duration>,
    ) -> anyhow::Result<()> {
        let verb = if time.is_some() { "add" } else { "del" };
        let mut rules = format!(
            "rule {verb} pref 1 iif delay lookup main\nrule {verb} pref 2 iif lo lookup main\n"
        );
        for place in places {
            let others = places.iter().filter(|it| *it != place).copied().flatten();
            for (from, to) in others.flat_map(|to| place.iter().map(move |from| (from, to))) {
                let (from, to) = (self.net.ip(*from), self.net.ip(*to));
                rules += &format!("rule {verb} pref 3 from {from} to {to} lookup 1\n");
            }
        }
        let Some(time) = time else {
            return ip(&format!("link del delay\n{rules}"));
        };
        unsafe_tun::create("delay", time / 2).context("create a device with /dev/net/tun")?;
        ip("link set delay up\nroute add default dev delay table 1\n")?;
        ip(&rules)
    }

    fn connect(&self, host: Host) -> anyhow::Result<()> {
        let (name, file, flag) = (host.name(), self.file(host), self.enter_flag(host));
        let (router, own) = (format!("{}.1", self.net), self.net.ip(host));
        File::create(&file)?;
        run(&["unshare", &flag, "true"], "")?;
        let link = ["ip", "link", "add", &name, "type", "veth", "peer", "name"];
        run(&[&link[..], &["eth0", "netns", &file]].concat(), "")?;
        ip(&format!(
            "address add {router} peer {own} dev {name}\nlink set {name} up\n"
        ))?;
        let inside = format!(
            "link set lo up\naddress add {own} peer {router} dev eth0\nlink set eth0 up\n\
             route add default via {router}\n"
        );
        run(&["nsenter", &flag, "ip", "-batch", "-"], &inside)
    }

    fn file(&self, host: Host) -> String {
        text(&self.dir.join(format!("{}.net", host.name())))
    }
}

fn ip(commands: &str) -> anyhow::Result<()> {
    run(&["ip", "-batch", "-"], commands)
}

fn set(net: Net, hosts: &[Host]) -> String {
    let addresses: Vec<_> = hosts.iter().map(|host| net.ip(*host)).collect();
    addresses.join(", ")
}

fn ruleset(net: Net, filters: &[Filter]) -> String {
    let mut text = "add table ip drill\n\
                    add chain ip drill between { type filter hook forward priority 0; }\n\
                    flush chain ip drill between\n"
        .to_owned();
    for filter in filters {
        let (from, to) = (set(net, &filter.from), set(net, &filter.to));
        let packets = match filter.port {
            Some(port) => format!("tcp dport {port}"),
            None => "ip protocol tcp".to_owned(),
        };
        let verdict = match filter.block {
            Block::Drop => "drop".to_owned(),
            Block::Reject => "reject with tcp reset".to_owned(),
            Block::Lose(percent) => format!("numgen random mod 100 < {percent} drop"),
        };
        text.push_str(&format!(
            "add rule ip drill between ip saddr {{ {from} }} ip daddr {{ {to} }} {packets} \
             {verdict}\n"
        ));
    }
    text
}
