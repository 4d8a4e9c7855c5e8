//! Reads the hosts of the command line, and resolves their names.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, ToSocketAddrs as _, UdpSocket};

use anyhow::{Context as _, bail, ensure};
use codis_core::placement::{ZONE_FORM, is_zone};

use crate::apply::cluster::{Cluster, Host, is_host_address, is_host_name};
use crate::setup::layout::Machine;

/// `ADDRESS`, `NAME` or `NAME=ADDRESS`, and `@ZONE`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Named {
    name: Option<String>,
    address: Option<Ipv4Addr>,
    zone: Option<String>,
}

impl Named {
    pub(super) fn parse(text: &str) -> anyhow::Result<Self> {
        let (host, zone) = match text.split_once('@') {
            Some((host, zone)) => (host, Some(zone.to_owned())),
            None => (text, None),
        };
        let (name, address) = match (host.split_once('='), host.parse::<Ipv4Addr>()) {
            (Some((name, address)), _) => (Some(name), Some(address.parse().ok())),
            (None, Ok(address)) => (None, Some(Some(address))),
            (None, Err(_)) => (Some(host), None),
        };
        let is_ipv6 = host.trim_matches(['[', ']']).parse::<Ipv6Addr>().is_ok();
        ensure!(!is_ipv6, "{text}: `init` supports only IPv4");
        ensure!(
            name.is_none_or(is_host_name) && address != Some(None),
            "invalid host {text:?}: expected an IPv4 address, a name or NAME=ADDRESS, without a \
             port, and spaces between the hosts"
        );
        let address = address.flatten();
        ensure!(
            address.is_none_or(is_host_address),
            "the other hosts cannot reach {text}. For a trial on one machine, run `codis-drill up`"
        );
        ensure!(
            zone.as_deref().is_none_or(is_zone),
            "invalid zone in {text:?}: expected {ZONE_FORM}"
        );
        Ok(Self {
            name: name.map(str::to_ascii_lowercase),
            address,
            zone,
        })
    }

    /// Returns the host that has this name and this address.
    pub(super) fn find<'a>(&self, cluster: &'a Cluster) -> Option<&'a Host> {
        cluster.hosts.iter().find(|host| {
            self.address.is_none_or(|it| it == host.address)
                && (self.name.is_none() || self.name == host.name)
        })
    }

    pub(crate) const fn address(&self) -> Option<Ipv4Addr> {
        self.address
    }

    pub(crate) fn zone(&self) -> Option<&String> {
        self.zone.as_ref()
    }
}

/// Finds the address of each host. `known` are those of other hosts of the cluster.
pub(crate) fn resolve(hosts: &[Named], known: &[Ipv4Addr]) -> anyhow::Result<Vec<Machine>> {
    let found = hosts.iter().map(|host| match (host.address, &host.name) {
        (None, Some(name)) => look_up(name),
        (address, _) => Ok(address),
    });
    let found = found.collect::<anyhow::Result<Vec<_>>>()?;
    let other = found.iter().flatten().chain(known).next().copied();
    let machine = |(host, address): (&Named, &Option<Ipv4Addr>)| {
        let name = host.name.as_deref().unwrap_or_default();
        let address = address.or_else(|| own_address(name, other?));
        Ok(Machine {
            address: address.with_context(|| {
                format!("{name} is a loopback address here: write it as {name}=ADDRESS")
            })?,
            name: host.name.clone(),
            zone: host.zone.clone(),
        })
    };
    hosts.iter().zip(&found).map(machine).collect()
}

/// Returns `None` if the name has only loopback addresses.
fn look_up(name: &str) -> anyhow::Result<Option<Ipv4Addr>> {
    let advice = format!("check its spelling, or write it as {name}=ADDRESS");
    let found = (name, 0).to_socket_addrs();
    let found = found.with_context(|| format!("cannot resolve {name}: {advice}"))?;
    let all = BTreeSet::from_iter(found.filter_map(|it| ipv4(it.ip())));
    let reachable: Vec<Ipv4Addr> = all
        .iter()
        .copied()
        .filter(|it| is_host_address(*it))
        .collect();
    match reachable[..] {
        [address] => Ok(Some(address)),
        [] if !all.is_empty() => Ok(None),
        [] => bail!("{name} has no IPv4 address: {advice}"),
        _ => bail!("{name} has several addresses: write it as {name}=ADDRESS"),
    }
}

/// Debian resolves a host's own name to 127.0.1.1. Returns the address from which this machine
/// reaches `other`, if it has that name. No packet is sent.
fn own_address(name: &str, other: Ipv4Addr) -> Option<Ipv4Addr> {
    let short = |name: &str| name.split('.').next().map(str::to_ascii_lowercase);
    if short(name) != short(&codis_runtime::host::hostname()) {
        return None;
    }
    let socket = UdpSocket::bind((Ipv4Addr::UNSPECIFIED, 0)).ok()?;
    socket.connect((other, 9)).ok()?;
    ipv4(socket.local_addr().ok()?.ip()).filter(|it| is_host_address(*it))
}

const fn ipv4(address: IpAddr) -> Option<Ipv4Addr> {
    match address {
        IpAddr::V4(address) => Some(address),
        IpAddr::V6(_) => None,
    }
}
