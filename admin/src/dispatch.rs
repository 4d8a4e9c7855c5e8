//! Passes each command that needs a dashboard to the module that runs it.

use crate::command::{
    Common, DashboardCommand, DbCommand, Format, GroupCommand, ImportCommand, Listing, SlotsCommand,
};
use crate::dashboard::{
    Dashboard, addresses, clients, databases, failovers, groups, hosts, keys, listings, logs,
    proxies, records, sentinels, servers, sharding, slots, spares, status, write_ack, zones,
};
use crate::output::Answer;
use crate::verbose_client::VerboseClient;
use crate::{apply, backup, import, kubernetes};

/// Runs one command on a dashboard.
///
/// # Errors
/// The dashboard refused the command or cannot be reached.
pub(crate) async fn run(
    client: VerboseClient,
    command: &DashboardCommand,
    common: &Common,
) -> anyhow::Result<Answer> {
    use DashboardCommand as Cmd;
    if let Cmd::Apply(command) = command {
        return Box::pin(apply::run(client, common, command)).await;
    }
    let addrs = addresses::parse(common.dashboard.as_deref().unwrap_or_default());
    if let Cmd::Backup(command) = command {
        let connect = async || Dashboard::connect(client, addrs?).await;
        return Box::pin(backup::run(connect, command)).await;
    }
    let addrs = addrs?;
    let as_json = common.output == Format::Json;
    if let Cmd::RollOut(command) = command {
        return Box::pin(kubernetes::run(client, addrs, command)).await;
    }
    let connected = connect(client, addrs, command, common).await;
    match command {
        Cmd::Apply(_) | Cmd::Backup(_) | Cmd::RollOut(_) => {
            unreachable!("they connect by themselves")
        }
        Cmd::Status => status::run(connected, common.watch.is_none()).await,
        Cmd::Ack {
            finding,
            note,
            undo,
        } => {
            let verb = if *undo { "unack" } else { "ack" };
            let (call, note) = (format!("findings/{verb}"), note.as_deref());
            connected?.put_with_note(&call, &[finding], note).await
        }
        Cmd::Failovers { group, has_header } => {
            failovers::run(&connected?, *group, *has_header).await
        }
        Cmd::Audit(filter) => logs::audit(&connected?, filter).await,
        Cmd::Slowlog { limit } => logs::slow(&connected?, *limit).await,
        Cmd::Keys(command) => keys::run(&connected?, command).await,
        Cmd::Client(command) => clients::run(&connected?, command).await,
        Cmd::Monitor(command) => clients::monitor(&connected?, command, as_json).await,
        Cmd::Server(command) => servers::run(connected, command).await,
        Cmd::Host(command) => hosts::run(&connected?, command).await,
        Cmd::Zone(command) => zones::run(&connected?, command).await,
        Cmd::Spare(command) => spares::run(&connected?, command).await,
        Cmd::Group(command) => groups::run(&connected?, command, as_json).await,
        Cmd::Slots(command) => slots::run(&connected?, command, as_json).await,
        Cmd::Db(command) => databases::run(&connected?, command).await,
        Cmd::Proxy(command) => proxies::run(&connected?, command, as_json).await,
        Cmd::Sentinel(command) => sentinels::run(&connected?, command).await,
        Cmd::Import(command) => run_import(&connected?, command, as_json).await,
        Cmd::Records(command) => records::run(&connected?, command).await,
        Cmd::WriteAck { mode } => write_ack::run(&connected?, mode).await,
        Cmd::Overview(part) => connected?.overview(part.as_deref()).await,
        Cmd::Listing(Listing::GroupRecords) => {
            Answer::json(&connected?.stats().await?.group.models)
        }
        Cmd::Listing(Listing::ProxyRecords) => {
            Answer::json(&connected?.stats().await?.proxy.models)
        }
        Cmd::Listing(Listing::Servers) => listings::groups(&connected?).await,
        Cmd::Listing(Listing::Proxies) => listings::proxies(&connected?).await,
        Cmd::Listing(Listing::Slots) => slots::status(&connected?).await,
        Cmd::Shutdown => connected?.put("shutdown", &[]).await,
        Cmd::Reload => connected?.reload().await,
        Cmd::LogLevel(level) => connected?.put("loglevel", &[level]).await,
    }
}

/// Finds the dashboard, and warns if the command may be the first to shard a database.
async fn connect(
    client: VerboseClient,
    addrs: Vec<String>,
    command: &DashboardCommand,
    common: &Common,
) -> anyhow::Result<Dashboard> {
    let dashboard = Dashboard::connect(client, addrs).await?;
    let dashboard = dashboard.with_checks(!common.has_old_flags);
    if spreads_slots(command) {
        sharding::warn(&dashboard).await;
    }
    Ok(dashboard)
}

/// Returns true if a command may put the slots of one group on several, if only for a while.
const fn spreads_slots(command: &DashboardCommand) -> bool {
    use SlotsCommand::{Assign, Move, Rebalance};
    matches!(
        command,
        DashboardCommand::Slots(Move { .. } | Rebalance { .. } | Assign { to: Some(_), .. })
            | DashboardCommand::Db(DbCommand::Move { .. })
            | DashboardCommand::Group(GroupCommand::Drain { .. })
    )
}

async fn run_import(
    dashboard: &Dashboard,
    command: &ImportCommand,
    as_json: bool,
) -> anyhow::Result<Answer> {
    match *command {
        ImportCommand::Verify(ref source) => import::verify(dashboard, source).await,
        ImportCommand::Run {
            ref source,
            cut_over,
            dry_run,
            ref accept,
        } => {
            let options = import::Options {
                cut_over,
                dry_run,
                as_json,
            };
            let accepted = codis_transfer::Accepted::Words(accept.iter().cloned().collect());
            import::run(dashboard, source, options, &accepted).await
        }
    }
}
