//! Applies the options of `init` to a new or an existing layout.

use std::path::Path;

use anyhow::{Context as _, bail, ensure};
use codis_core::paths::check_product_name;
use codis_core::units::ByteSize;

use super::hosts::{Named, resolve};
use crate::apply::cluster::{
    Cluster, Coordinator, Host, Role, is_certificate_name, is_master_name,
};
use crate::command::Init;
use crate::setup::folder::State;
use crate::setup::layout::{Layout, Machine};
use crate::setup::refuse;

const DATA_DEFAULT: ByteSize = ByteSize::from_mib(1024);
const HOSTS_MAX: usize = 256;

pub(crate) fn new_layout(command: &Init, folder: &Path) -> anyhow::Result<Layout> {
    ensure!(
        !command.hosts.is_empty() && !command.confirm_ca,
        "there is no folder {}. For a new cluster, name its hosts too. Otherwise run this beside \
         the folder, or see \"A lost folder\" in docs/lost-folder.md",
        folder.display()
    );
    let name = folder.file_name().unwrap_or_default().to_string_lossy();
    ensure!(
        name.parse::<std::net::Ipv4Addr>().is_err(),
        "the first argument is the name of the cluster, and the hosts follow it"
    );
    ensure!(
        check_product_name(&name).is_ok(),
        "the folder names the cluster, and {name:?} may have only letters, digits, `_`, `.` and `-`"
    );
    ensure!(
        !command.shard,
        "there is no folder {}, and a new cluster is sharded without --shard",
        folder.display()
    );
    ensure!(
        !command.unsharded || command.groups.is_none_or(|it| it == 1),
        "an unsharded cluster has one group: remove --groups, or --unsharded"
    );
    let cluster = Cluster {
        unsharded: command.unsharded.then_some(true),
        name: name.into_owned(),
        is_cache: command.cache,
        uses_tls: command.tls,
        sentinel_masters: sentinel_masters(command)?,
        proxy_names: proxy_names(command, command.tls)?,
        coordinator: coordinator(command)?,
        ..Cluster::default()
    };
    let machines = resolve(&named(command)?, &[])?;
    let mut layout = Layout::new(cluster, &machines, command.pin_db0)?;
    // With nothing to shard, a third host has another copy.
    let (groups, replicas) = match command.pin_db0 || command.unsharded {
        true => (1, 2),
        false => (layout.server_hosts().len(), 1),
    };
    let replicas = command.replicas.map_or(replicas, usize::from);
    layout.add_groups(command.groups.map_or(groups, usize::from), replicas)?;
    layout.size_for(data(command)?.unwrap_or(DATA_DEFAULT));
    if command.cache {
        layout.prefer_speed();
    }
    refuse(&layout.wanted.problems(&layout.cluster))?;
    Ok(layout)
}

/// Changes an existing layout. Returns the host that it has replaced.
pub(crate) fn change(
    command: &Init,
    layout: &mut Layout,
    state: &mut State,
) -> anyhow::Result<Option<Host>> {
    check_fixed(command, layout)?;
    let lost = command.replace.as_deref().map(|it| replace(it, layout));
    let lost = lost.transpose()?;
    let added = add_hosts(command, layout)?;
    let has_shrunk = command
        .remove
        .as_deref()
        .map(|it| remove(it, command, layout));
    let has_shrunk = has_shrunk.transpose()?.unwrap_or(false);
    let is_sharding = command.shard && layout.wanted.groups.len() == 1;
    add_groups(command, layout, added)?;
    if command.cache && !layout.cluster.is_cache {
        layout.cluster.is_cache = true;
        layout.prefer_speed();
    }
    if !command.sentinel_masters.is_empty() {
        layout.cluster.sentinel_masters = sentinel_masters(command)?;
    }
    if !command.proxy_names.is_empty() {
        layout.cluster.proxy_names = proxy_names(command, layout.cluster.uses_tls)?;
    }
    let is_new = |it: &ByteSize| is_sharding || has_shrunk || state.data != Some(*it);
    if let Some(data) = data(command)?.filter(is_new) {
        layout.size_for(data);
        state.data = Some(data);
    }
    refuse(&layout.wanted.problems(&layout.cluster))?;
    withhold_proxies(command, layout, state, lost.as_ref())?;
    Ok(lost)
}

/// Returns false if the host is removed already.
fn remove(text: &str, command: &Init, layout: &mut Layout) -> anyhow::Result<bool> {
    if let Some(host) = Named::parse(text)?.find(&layout.cluster).cloned() {
        return layout
            .remove(&host, command.groups.map(usize::from))
            .map(|()| true);
    }
    let hosts: Vec<String> = layout.cluster.hosts.iter().map(Host::label).collect();
    ensure!(
        layout
            .cluster
            .removed
            .iter()
            .any(|it| it.host().is_named(text)),
        "{text} is not one of the hosts: {}",
        hosts.join(" ")
    );
    Ok(false)
}

/// Until the new CA is confirmed, no proxy may have a certificate from it.
fn withhold_proxies(
    command: &Init,
    layout: &mut Layout,
    state: &mut State,
    lost: Option<&Host>,
) -> anyhow::Result<()> {
    let Some(unconfirmed) = &mut state.unconfirmed_ca else {
        return Ok(());
    };
    (unconfirmed.certified).retain(|it| lost.is_none_or(|lost| lost.address != *it));
    for host in &mut layout.cluster.hosts {
        let mut addresses = host.replaces.iter().chain([&host.address]);
        let has_proxy =
            host.has(Role::Proxy) || addresses.any(|it| unconfirmed.withheld.contains(it));
        if has_proxy && command.confirm_ca {
            host.roles.insert(Role::Proxy);
        } else if has_proxy && !unconfirmed.certified.contains(&host.address) {
            host.roles.remove(&Role::Proxy);
            unconfirmed.withheld.insert(host.address);
        }
    }
    state.unconfirmed_ca.take_if(|_| command.confirm_ca);
    ensure!(
        layout.cluster.hosts_with(Role::Proxy).count() >= 2,
        "too few proxies have a certificate of the old CA: give secrets/tls-ca.pem to all \
         applications, and add --confirm-ca"
    );
    Ok(())
}

fn proxy_names(command: &Init, uses_tls: bool) -> anyhow::Result<Vec<String>> {
    ensure!(
        uses_tls || command.proxy_names.is_empty(),
        "--proxy-names is only for a cluster with --tls"
    );
    ensure!(
        command.proxy_names.iter().all(|it| is_certificate_name(it)),
        "--proxy-names takes DNS names and IP addresses without ports, separated by commas"
    );
    Ok(command
        .proxy_names
        .iter()
        .map(|it| it.to_ascii_lowercase())
        .collect())
}

/// Adds the groups that the options ask for, or else one for each added host.
fn add_groups(command: &Init, layout: &mut Layout, added_hosts: usize) -> anyhow::Result<()> {
    let count = layout.wanted.groups.len();
    let wanted = command.groups.map(usize::from);
    ensure!(
        wanted.is_none_or(|it| it >= count) && (!command.unsharded || count == 1),
        "the cluster has {count} groups: to remove one, delete it in cluster.toml, and run `apply \
         --prune`"
    );
    let mut default = count + added_hosts;
    if command.unsharded {
        layout.cluster.unsharded = Some(true);
    } else if command.shard && (count == 1 || layout.cluster.unsharded == Some(true)) {
        ensure!(
            !layout.pins_db0(),
            "database 0 is pinned, so it stays in one group: to add groups for the other \
             databases, use --groups"
        );
        ensure!(
            wanted != Some(1),
            "a sharded cluster has two groups or more: raise --groups"
        );
        layout.cluster.unsharded = Some(false);
        default = layout.server_hosts().len();
    }
    if layout.cluster.unsharded == Some(true) {
        ensure!(
            wanted.is_none_or(|it| it == count),
            "the cluster is unsharded: to add groups, use --shard"
        );
        return Ok(());
    }
    let replicas = command
        .replicas
        .map_or_else(|| replicas(layout), usize::from);
    // A repeated command line has the old number beside a new host.
    layout.add_groups(wanted.unwrap_or(default).saturating_sub(count), replicas)
}

/// Refuses the options that cannot change an existing folder.
fn check_fixed(command: &Init, layout: &Layout) -> anyhow::Result<()> {
    let Layout { wanted, cluster } = layout;
    let is_sharding = command.shard && wanted.groups.len() == 1;
    let coordinator = coordinator(command)?;
    let changes = [
        ("--tls", command.tls && !cluster.uses_tls),
        ("--pin-db0", command.pin_db0 && !layout.pins_db0()),
        (
            "the coordinator",
            coordinator.is_some() && coordinator != cluster.coordinator,
        ),
        (
            "--replicas",
            command
                .replicas
                .is_some_and(|it| usize::from(it) != replicas(layout) && !is_sharding),
        ),
    ];
    match changes.into_iter().find(|it| it.1) {
        None => Ok(()),
        Some((what, _)) => bail!(
            "{what} differs from the existing folder. If no host has joined yet, delete the \
             folder. Otherwise see \"Change the description\" in docs/reference/hosts.md"
        ),
    }
}

/// Returns the number of replicas of the last group.
fn replicas(layout: &Layout) -> usize {
    let last = layout.wanted.groups.values().last();
    last.map_or(1, |it| it.len().saturating_sub(1))
}

/// Returns how many hosts were added.
fn add_hosts(command: &Init, layout: &mut Layout) -> anyhow::Result<usize> {
    let (known, new): (Vec<_>, Vec<_>) =
        (named(command)?.into_iter()).partition(|it| it.find(&layout.cluster).is_some());
    let is_named = |host: &&Host| {
        known
            .iter()
            .any(|it| it.find(&layout.cluster) == Some(host))
    };
    if let Some(host) = layout.cluster.hosts.iter().find(|it| !is_named(it)) {
        ensure!(
            known.is_empty() || new.is_empty(),
            "the cluster also has the host {0}. To add a host, name only that one. To replace a \
             lost one, use --replace {0}=NEW",
            host.label()
        );
    }
    for named in &known {
        let zone = named
            .find(&layout.cluster)
            .and_then(|it| layout.wanted.zone_of(it));
        ensure!(
            named.zone().is_none_or(|it| Some(it) == zone),
            "a host has another zone already: change [zones] in cluster.toml"
        );
    }
    let addresses: Vec<_> = layout.cluster.hosts.iter().map(|it| it.address).collect();
    for machine in resolve(&new, &addresses)? {
        layout.add_host(&machine)?;
    }
    Ok(new.len())
}

/// Returns the lost host. After an interrupted run, the layout has its successor already.
fn replace(text: &str, layout: &mut Layout) -> anyhow::Result<Host> {
    let (old, new) = match text.split_once('=') {
        Some((old, new)) => (old, Some(Named::parse(new)?)),
        None => (text, None),
    };
    let named = Named::parse(old)?;
    let Some(lost) = named.find(&layout.cluster).cloned() else {
        let successor = new.as_ref().and_then(|it| it.find(&layout.cluster));
        let both = successor.zip(named.address());
        let (successor, address) = both
            .filter(|it| it.0.replaces.contains(&it.1))
            .with_context(|| {
                let hosts: Vec<String> = layout.cluster.hosts.iter().map(Host::label).collect();
                format!("{old} is not one of the hosts: {}", hosts.join(" "))
            })?;
        return Ok(Host {
            address,
            name: None,
            ..successor.clone()
        });
    };
    let others = layout.cluster.hosts.iter().map(|it| it.address);
    let others: Vec<_> = others.filter(|it| *it != lost.address).collect();
    let machine = resolve(new.as_slice(), &others)?.pop();
    let machine = machine.unwrap_or_else(|| Machine {
        address: lost.address,
        name: lost.name.clone(),
        zone: None,
    });
    layout.replace(lost.address, &machine)?;
    Ok(lost)
}

fn named(command: &Init) -> anyhow::Result<Vec<Named>> {
    ensure!(
        command.hosts.len() <= HOSTS_MAX,
        "name at most {HOSTS_MAX} hosts"
    );
    command.hosts.iter().map(|it| Named::parse(it)).collect()
}

fn data(command: &Init) -> anyhow::Result<Option<ByteSize>> {
    ensure!(
        command.data.is_none_or(|it| it >= ByteSize::from_mib(1)),
        "--data is less than a megabyte: add a unit, as in 12gb"
    );
    Ok(command.data)
}

fn sentinel_masters(command: &Init) -> anyhow::Result<Vec<String>> {
    ensure!(
        command.sentinel_masters.iter().all(|it| is_master_name(it)),
        "--sentinel-masters takes names of letters, digits and `._-:`, separated by commas"
    );
    Ok(command.sentinel_masters.clone())
}

fn coordinator(command: &Init) -> anyhow::Result<Option<Coordinator>> {
    let mut given = Coordinator::KINDS
        .into_iter()
        .zip([&command.etcd, &command.zookeeper]);
    let Some((kind, addr)) = given.find_map(|(kind, addr)| Some((kind, addr.clone()?))) else {
        return Ok(None);
    };
    ensure!(
        Coordinator::is_addr(&addr),
        "--{kind} takes host:port,host:port. Put a login into CODIS_{}_AUTH",
        kind.to_uppercase()
    );
    Ok(Some(Coordinator { kind, addr }))
}
