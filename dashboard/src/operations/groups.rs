//! Groups: adding a server, and sending a group's slots again.

mod probe;

pub(crate) use probe::probe;

use std::time::Duration;

use codis_core::addr::Addr;
use codis_core::stamp::UNWITNESSED;
use codis_runtime::host;
use codis_topom::{Cluster, Refusal, edit, identities};

use crate::base::failure::Failure;
use crate::term::context::Context;
use crate::term::state::{Audit, Behind};

/// How long an API call waits for proxies that may serve clients. An operator's call ends within a
/// second, whatever hangs.
pub const WAIT_MAX: Duration = codis_topom::dashboard::PUSH_MAX;

/// A server and where it goes.
#[derive(Clone, Debug)]
pub struct NewServer {
    /// The group.
    pub group: u32,
    /// Its address.
    pub addr: String,
    /// Its data centre, or nothing.
    pub datacenter: String,
}

/// Adds a server that answers as a Redis server, and returns warnings for the operator. `force`
/// overrides the findings that do not rule the server out, and accepts another process in place of
/// a server of the group that has an id.
pub async fn add_server(
    context: &Context,
    audit: Audit,
    to: NewServer,
    force: bool,
) -> Result<Vec<String>, Failure> {
    let NewServer {
        group,
        addr,
        datacenter,
    } = to;
    if !addr.parse::<Addr>().is_ok_and(|parsed| parsed.port() > 0) {
        return Err(Refusal::BadServerAddress.into());
    }
    let (probe, id) = probe::probe(context, group, &addr).await?;
    let cluster = context.state.cluster();
    let replaces = force
        && cluster
            .ids_of(group)
            .any(|it| *it.0 == addr && Some(it.1) != id);
    if !replaces {
        edit::check_add_server(&cluster, group, &addr)?;
    } else if let Some(owner) = id.and_then(|id| cluster.server_with(id)) {
        return Err(Failure::new(format!(
            "server-[{addr}] has the disk of server-[{owner}]: remove that one first (group/del)"
        )));
    }
    let warnings = probe.judge(&addr, group, force).map_err(Failure::new)?;
    for warning in &warnings {
        tracing::warn!(who = %audit.who, group, force, "{warning}");
    }
    if probe
        .findings
        .iter()
        .any(|it| matches!(it, codis_topom::admission::Finding::Owned { .. }))
    {
        crate::peers::spare_marks::release(context, &addr, true).await?;
    }
    let at = host::now_rfc3339();
    let decide = move |cluster: &Cluster| {
        let mut changes = match replaces {
            true => Vec::new(),
            false => edit::add_server(cluster, group, &addr, &datacenter, &at)?,
        };
        changes.extend(identities::set_id(cluster, group, &addr, id));
        Ok(changes)
    };
    context.state.edit(audit, decide).await?;
    Ok(warnings)
}

/// Sends every proxy the slots of a group again, then clears its mark.
pub async fn resync(context: &Context, audit: Audit, group: u32) -> Result<(), Failure> {
    resync_within(context, audit, group, WAIT_MAX).await
}

/// Like [`resync`], with a time limit for the proxies.
pub(crate) async fn resync_within(
    context: &Context,
    audit: Audit,
    group: u32,
    limit: Duration,
) -> Result<(), Failure> {
    let view = context.state.view();
    view.cluster.group(group)?;
    let slots = view.cluster.slot_ids(group);
    context.state.refill(slots.clone()).await?;
    settled_within(context, &slots, view.revision, limit).await?;
    context
        .state
        .edit(audit, move |cluster| edit::mark_synced(cluster, group))
        .await?;
    Ok(())
}

/// Like [`resync`], for all groups at once.
pub async fn resync_all(context: &Context, audit: Audit) -> Result<(), Failure> {
    let view = context.state.view();
    let groups: Vec<u32> = view.cluster.groups().map(|group| group.id).collect();
    let slots = groups.iter().flat_map(|id| view.cluster.slot_ids(*id));
    let slots: Vec<u16> = slots.collect();
    context.state.refill(slots.clone()).await?;
    settled(context, &slots, view.revision).await?;
    for group in groups {
        context
            .state
            .edit(audit.clone(), move |cluster| {
                edit::mark_synced(cluster, group)
            })
            .await?;
    }
    Ok(())
}

/// Waits until the proxies that may serve clients hold these slots, for a bounded time.
///
/// # Errors
/// It names the first one that does not. It is sent them as soon as it answers.
pub async fn settled(context: &Context, slots: &[u16], revision: u64) -> Result<(), Failure> {
    settled_within(context, slots, revision, WAIT_MAX).await
}

/// Like [`settled`], with the time limit `limit`.
///
/// # Errors
/// As [`settled`].
pub async fn settled_within(
    context: &Context,
    slots: &[u16],
    revision: u64,
    limit: Duration,
) -> Result<(), Failure> {
    let behind = context.state.push(slots.to_vec(), revision, limit).await;
    match behind.iter().find(|behind| behind.peer.blocks()) {
        None => Ok(()),
        Some(Behind { token, .. }) if !context.lease.is_witnessed() => Err(Failure::new(format!(
            "proxy-[{token}] resync slots failed: {UNWITNESSED}"
        ))),
        Some(Behind { token, .. }) => {
            Err(Failure::new(format!("proxy-[{token}] resync slots failed")))
        }
    }
}
