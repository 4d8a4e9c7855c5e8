//! Groups: adding a server, and sending a group's slots again.

mod probe;

pub(crate) use probe::probe;

use std::time::Duration;

use codis_core::addr::Addr;
use codis_core::stamp::UNWITNESSED;
use codis_runtime::host;
use codis_runtime::http::change::WAIT_SECONDS_MAX;
use codis_topom::groups::admission::Finding;
use codis_topom::servers::identities;
use codis_topom::{Cluster, Refusal, edit};

use crate::base::failure::{Failure, Kind};
use crate::term::context::Context;
use crate::term::state::{Audit, Behind, State};

/// How long an API call waits for proxies that may serve clients. An operator's call ends within a
/// second, whatever hangs.
pub const WAIT_MAX: Duration = codis_topom::dashboard::PUSH_MAX;
/// How long a resync continues after its answer. That outlasts the wait of its caller.
const LATE_MAX: Duration = Duration::from_secs(2 * WAIT_SECONDS_MAX);

/// A server and where it goes.
#[derive(Clone, Debug)]
pub(crate) struct NewServer {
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
pub(crate) async fn add_server(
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
    let judged = probe.judge(&addr, group, force);
    let warnings = judged.map_err(|why| kind_of_refusal(&probe.findings).failure(why))?;
    for warning in &warnings {
        tracing::warn!(who = %audit.who, group, force, "{warning}");
    }
    if probe
        .findings
        .iter()
        .any(|it| matches!(it, Finding::Owned { .. }))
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

/// Returns the kind of failure for a server that these findings rule out.
pub(crate) fn kind_of_refusal(findings: &[Finding]) -> Kind {
    let is_temporary = |finding: &Finding| matches!(finding, Finding::ProductsUnknown { .. });
    match findings.iter().any(is_temporary) {
        true => Kind::Other,
        false => Kind::Unfit,
    }
}

/// Runs [`resync`] for all groups at once.
pub(crate) async fn resync_all(context: &Context, audit: Audit) -> Result<(), Failure> {
    let groups = context
        .state
        .cluster()
        .groups()
        .map(|group| group.id)
        .collect();
    resync(context, audit, groups, WAIT_MAX).await
}

/// Sends every proxy the slots of these groups again, then clears their marks.
pub(crate) async fn resync(
    context: &Context,
    audit: Audit,
    groups: Vec<u32>,
    limit: Duration,
) -> Result<(), Failure> {
    let (state, view) = (context.state.clone(), context.state.view());
    let mut slots = Vec::new();
    for group in &groups {
        view.cluster.group(*group)?;
        slots.extend(view.cluster.slot_ids(*group));
    }
    state.refill(slots.clone()).await?;
    let Err(late) = settled(context, &slots, view.revision, limit).await else {
        return mark_synced(&state, audit, groups).await;
    };
    // The caller may wait longer, and only a resync clears the mark of a group that has drifted.
    context.lease.spawn(async move {
        let behind = state.push(slots, view.revision, LATE_MAX).await;
        if behind.is_ok_and(|all| !all.iter().any(|proxy| proxy.peer.blocks()))
            && let Err(error) = mark_synced(&state, audit, groups).await
        {
            tracing::warn!(%error, "group not marked as in sync");
        }
    });
    Err(late)
}

async fn mark_synced(state: &State, audit: Audit, groups: Vec<u32>) -> Result<(), Failure> {
    for group in groups {
        state
            .edit(audit.clone(), move |cluster| {
                edit::mark_synced(cluster, group)
            })
            .await?;
    }
    Ok(())
}

/// Waits at most `limit` until the proxies that may serve clients hold these slots.
///
/// # Errors
/// It names the first one that does not. It is sent them as soon as it answers.
///
/// # Errors
/// As [`settled`].
pub(crate) async fn settled(
    context: &Context,
    slots: &[u16],
    revision: u64,
    limit: Duration,
) -> Result<(), Failure> {
    let behind = context.state.push(slots.to_vec(), revision, limit).await?;
    match behind.iter().find(|behind| behind.peer.blocks()) {
        None => Ok(()),
        Some(Behind { token, .. }) if !context.lease.is_witnessed() => Err(Kind::ProxiesBehind
            .failure(format!(
                "proxy-[{token}] resync slots failed: {UNWITNESSED}"
            ))),
        Some(Behind { token, .. }) => {
            Err(Kind::ProxiesBehind.failure(format!("proxy-[{token}] resync slots failed")))
        }
    }
}
