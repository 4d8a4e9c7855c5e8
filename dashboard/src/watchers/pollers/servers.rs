//! One Redis server: `INFO` and `maxmemory`, and who its master is.

use std::sync::Arc;
use std::time::Duration;

use codis_core::addr::Addr;
use codis_core::api::{EVICTION_FIELD, Limited, WRITERS_FIELD};
use codis_core::sickness;
use codis_core::sickness::DISK_IS_FULL;
use codis_core::time::Time;
use codis_topom::servers::writers::Writers;
use futures_util::future::join_all;
use tokio::time::Instant;

use super::kernel::KernelProbe;
use super::{ANSWER_MAX, Followed, causes, commands};
use crate::term::context::Context;
use crate::term::polls::aged::Failure;
use codis_runtime::identity;
use codis_runtime::peer::{Connection, Error, Info, diagnose};

/// How often a group is asked that has a new master.
const SETTLE_EVERY: Duration = Duration::from_millis(30);
/// How long the search for a cause may delay a poll.
const CAUSE_MAX: Duration = Duration::from_millis(250);

fn is_disk_low(context: &Context, addr: &str) -> bool {
    let mut all = crate::watchers::replication::usage(context).into_iter();
    all.any(|(server, usage)| server == addr && usage.of == Limited::Disk && usage.is_low())
}

/// Keeps a full disk in the errors of a server that is down. Only some polls meet its starts.
fn name_full_disk(failure: &mut Failure, is_full: &mut bool) {
    match failure {
        Failure::Error(text) if text.contains(DISK_IS_FULL) => *is_full = true,
        Failure::Error(text) if *is_full => *text = format!("{text}; last seen: {DISK_IS_FULL}"),
        _ => {}
    }
}

/// Polls the server until the task is aborted.
pub(crate) async fn poll(context: Arc<Context>, addr: String) {
    let turn = context.polls.pace().turn();
    let mut connection = None;
    let mut kernel = None::<KernelProbe<'_>>;
    let mut followed = Followed::default();
    let (mut is_full, mut of_disk) = (None, None::<sickness::Sickness>);
    let (mut writers, origin) = (Writers::default(), Instant::now());
    loop {
        let begun = std::time::Instant::now();
        let asked = tokio::time::timeout(ANSWER_MAX, ask(&context, &addr, &mut connection)).await;
        let mut asked = asked.unwrap_or(Err(Error::TimedOut { addr: addr.clone() }));
        if let Ok(info) = &mut asked {
            let cause = tokio::time::timeout(CAUSE_MAX, causes::find(&context, &addr, info)).await;
            if let Ok(Some((name, value))) = cause {
                info.push(name, &value);
            }
            let now = Time::from_origin(origin.elapsed());
            add_writers(&context, &addr, info, (&mut writers, now)).await;
            let (was_sick, probed) = (
                of_disk.is_some(),
                context.polls.notes().slow.get(&addr).copied(),
            );
            of_disk = crate::watchers::replication::sickness(&context, &addr);
            if let Some(found) = of_disk.filter(|_| !was_sick) {
                tracing::warn!(peer = addr, cause = found.as_str(), "a process is sick");
            }
            if let Some(found) = of_disk.or(probed) {
                info.push(sickness::FIELD, found.as_str());
            }
            if crate::watchers::replication::has_ambiguous_files(&context, &addr) {
                info.push(sickness::AMBIGUOUS_FIELD, "1");
            }
            if context.settings.migration_allow_eviction {
                info.push(EVICTION_FIELD, "1");
            }
        }
        let master = asked.as_ref().ok().and_then(master_in);
        let run_id = asked.as_ref().ok().and_then(|info| info.field("run_id"));
        let run_id = run_id.map(str::to_owned);
        let mut outcome = diagnose(asked).await.map_err(Failure::from);
        match &mut outcome {
            Ok(_) => is_full = None,
            Err(failure) => {
                let is_full = is_full.get_or_insert_with(|| is_disk_low(&context, &addr));
                name_full_disk(failure, is_full);
            }
        }
        let is_silent = matches!(outcome, Err(Failure::TimedOut));
        context.polls.handle_server(&addr, outcome, begun);
        kernel = kernel.filter(|probe| is_silent && probe.is_connected());
        if is_silent && kernel.is_none() {
            kernel = KernelProbe::open(&context, &addr).await;
        }
        if let Some(run_id) = run_id {
            commands::ask(&context, &addr, &run_id).await;
        }
        if let Some(master) = master {
            followed.identify(&context, &master).await;
        }
        context.polls.pace().next_of_server(turn).await;
    }
}

/// Adds the clients that write to a master directly.
async fn add_writers(
    context: &Context,
    addr: &str,
    info: &mut Info,
    (writers, now): (&mut Writers, Time),
) {
    let changes = info
        .field("rdb_changes_since_last_save")
        .and_then(|it| it.parse().ok());
    let (Some(changes), Some("master")) = (changes, info.field("role")) else {
        *writers = Writers::default();
        return;
    };
    let list = async {
        let mut peer = context.connect(addr, CAUSE_MAX).await?;
        peer.call::<String>(redis::cmd("CLIENT").arg(&["LIST", "TYPE", "normal"]))
            .await
    };
    if writers.poll_due(now, changes)
        && let Ok(list) = tokio::time::timeout(CAUSE_MAX, list).await
    {
        writers.handle_sample(now, changes, &list.unwrap_or_default());
    }
    if let Some(clients) = writers.describe() {
        info.push(WRITERS_FIELD, &clients);
    }
}

/// Polls the servers of a group until all that answer replicate its master, or until `deadline`, so
/// that statistics read after a promotion show its result.
pub(crate) async fn settle(context: &Context, group: u32, deadline: Instant) {
    loop {
        let cluster = context.state.cluster();
        let Ok(record) = cluster.group(group) else {
            return;
        };
        let master = cluster.master(group);
        let servers = record.servers.iter();
        let asked = servers.map(|server| follows(context, &server.addr, master, deadline));
        let settled = join_all(asked).await.into_iter().all(|follows| follows);
        if settled || Instant::now() + SETTLE_EVERY >= deadline {
            return;
        }
        tokio::time::sleep(SETTLE_EVERY).await;
    }
}

/// Whether a server is the master or follows it. One that does not answer is not waited for.
async fn follows(context: &Context, addr: &str, master: &str, deadline: Instant) -> bool {
    let begun = std::time::Instant::now();
    let mut connection = None;
    let asked = tokio::time::timeout_at(deadline, ask(context, addr, &mut connection)).await;
    let Ok(Ok(info)) = asked else {
        return true;
    };
    let followed = master_in(&info).and_then(|addr| context.polls.on_record(&addr));
    let is_settled = match followed {
        None => addr == master && info.field("role") == Some("master"),
        Some(followed) => followed == master,
    };
    context.polls.handle_server(addr, Ok(info), begun);
    is_settled
}

/// Returns the master of a replica whose link is up, without parsing all of `INFO`.
fn master_in(info: &Info) -> Option<String> {
    let port = info.field("master_port")?.parse().ok()?;
    let is_up = info.field("master_link_status") == Some("up");
    is_up.then(|| Addr::new(info.field("master_host").unwrap_or_default(), port).to_string())
}

async fn ask(
    context: &Context,
    addr: &str,
    connection: &mut Option<Connection>,
) -> Result<Info, Error> {
    if let Some(mut open) = connection.take() {
        match open.full_info().await {
            // A promotion cuts all connections of a server, so a lost one says nothing about it.
            Err(Error::Broken { .. }) => {}
            Err(error) if !error.is_state() => return Err(error),
            answer => {
                *connection = Some(open);
                return answer;
            }
        }
    }
    let mut open = Connection::open_as(addr, &context.settings.server_login()).await?;
    let info = open.full_info().await?;
    if let Some(peer) = open
        .peer_addr()
        .filter(|_| identity::expected(addr).is_some())
    {
        // Its replicas name it by this address.
        context.polls.learn_verified(&peer.to_string(), addr);
    }
    *connection = Some(open);
    Ok(info)
}
