//! Checks that after the faults all sentinels agree on one running master, which all replicas
//! follow.

use codis_core::addr::Addr;
use codis_core::epoch::Epoch;

use crate::moment::Moment;
use crate::node::Node;
use crate::view::View;

/// Checks one group, given its sentinels' numbers and views, and its running servers. The error
/// says what is missing.
pub(crate) fn judge(
    name: &str,
    views: &[(usize, Option<View>)],
    alive: &[&Node],
    now: Moment,
) -> Result<(), String> {
    let mut agreed: Option<(Epoch, Addr)> = None;
    for (who, view) in views {
        let view = view
            .as_ref()
            .ok_or_else(|| format!("s{who} does not monitor {name}"))?;
        let held = (view.epoch, view.master.clone());
        match &agreed {
            None => agreed = Some(held),
            Some(first) if *first == held => {}
            Some(first) => {
                return Err(format!("{name}: s{who} names {held:?}, another {first:?}"));
            }
        }
    }
    let (_, master) = agreed.ok_or("no sentinel is running")?;
    servers(name, &master, alive, now)?;
    for (who, view) in views
        .iter()
        .filter_map(|(who, it)| Some((who, it.as_ref()?)))
    {
        let seen = sentinel(view, views.len() - 1, &master, alive);
        seen.map_err(|text| format!("{name} at s{who}: {text}"))?;
    }
    Ok(())
}

fn servers(name: &str, master: &Addr, alive: &[&Node], now: Moment) -> Result<(), String> {
    let node = alive.iter().find(|node| node.addr == *master);
    let node = node.ok_or_else(|| format!("{name}: the master {master} is dead"))?;
    if !node.is_master() {
        return Err(format!("{name}: {master} follows {:?}", node.follows));
    }
    for node in alive {
        if now < node.loading_until {
            return Err(format!("{name}: {} is loading", node.addr));
        }
        if node.addr == *master {
            continue;
        }
        if node.follows.as_ref() != Some(master) {
            return Err(format!(
                "{name}: {} follows {:?}, not {master}",
                node.addr, node.follows
            ));
        }
        if !node.link_up() {
            return Err(format!("{name}: {} has no link to {master}", node.addr));
        }
    }
    Ok(())
}

fn sentinel(view: &View, peers: usize, master: &Addr, alive: &[&Node]) -> Result<(), String> {
    if view.down {
        return Err("the master is flagged down".to_owned());
    }
    if let Some(state) = view.failover {
        return Err(format!("a failover is in {state}"));
    }
    for node in alive.iter().filter(|node| node.addr != *master) {
        let mut known = view.replicas.iter();
        match known.find(|(addr, _)| *addr == node.addr) {
            None => return Err(format!("replica {} is unknown", node.addr)),
            Some((_, true)) => return Err(format!("replica {} is flagged down", node.addr)),
            Some((_, false)) => {}
        }
    }
    let known = view.peers.len();
    if known != peers {
        return Err(format!("{known} of {peers} other sentinels are known"));
    }
    match view.peers.iter().find(|(_, down)| *down) {
        Some((addr, _)) => Err(format!("sentinel {addr} is flagged down")),
        None => Ok(()),
    }
}
