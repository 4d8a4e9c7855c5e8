//! Groups and their servers.

use anyhow::Context;
use codis_runtime::http::change::{Code, Outcome};

use super::{Dashboard, flag, hosts, listings, views};
use crate::apply;
use crate::changes::Failed;
use crate::command::GroupCommand;
use crate::output::Answer;

/// Runs a command for groups.
pub(crate) async fn run(
    dashboard: &Dashboard,
    command: &GroupCommand,
    as_json: bool,
) -> anyhow::Result<Answer> {
    let put = async |call, group: &u32, more: &[&str]| {
        let group = group.to_string();
        dashboard.put(call, &[&[&*group], more].concat()).await
    };
    match command {
        GroupCommand::List => views::groups(dashboard).await,
        GroupCommand::Create { group } => put("group/create", group, &[]).await,
        GroupCommand::Remove { group } => put("group/remove", group, &[]).await,
        GroupCommand::Resync { group: Some(group) } => put("group/resync", group, &[]).await,
        GroupCommand::Resync { group: None } => dashboard.put("group/resync-all", &[]).await,
        GroupCommand::AddServer {
            group,
            server,
            datacenter,
            force,
        } => add_server(dashboard, *group, server, datacenter.as_deref(), *force).await,
        GroupCommand::RemoveServer {
            group,
            server,
            force,
        } => remove_server(dashboard, *group, server, *force).await,
        GroupCommand::Replicate {
            server,
            cancel: true,
            ..
        } => dashboard.put("group/action/remove", &[server]).await,
        GroupCommand::Replicate { server, force, .. } => {
            put_forced(dashboard, *force, "group/action/create", &[server]).await
        }
        GroupCommand::Reads {
            allow,
            group,
            server,
            ..
        } => allow_reads(dashboard, group.zip(server.as_deref()), *allow).await,
        GroupCommand::Promote {
            group,
            server,
            force,
            prints_listing,
        } => {
            promote(dashboard, *group, server, *force).await?;
            match prints_listing {
                true => listings::groups(dashboard).await,
                false => views::groups(dashboard).await,
            }
        }
        GroupCommand::Pause {
            group,
            seconds,
            note,
        } => {
            let (path, note) = ([&*group.to_string(), &seconds.to_string()], note.as_deref());
            dashboard.put_with_note("group/pause", &path, note).await
        }
        GroupCommand::Balance { dry_run } => hosts::balance(dashboard, *dry_run).await,
        &GroupCommand::Drain {
            group,
            dry_run,
            force,
        } => Box::pin(apply::drain(dashboard, group, dry_run, force, as_json)).await,
        GroupCommand::Resume { group } => put("group/resume", group, &[]).await,
    }
}

async fn allow_reads(
    dashboard: &Dashboard,
    server: Option<(u32, &str)>,
    allow: bool,
) -> anyhow::Result<Answer> {
    let Some((group, server)) = server else {
        return dashboard
            .put("group/replica-groups-all", &[flag(allow)])
            .await;
    };
    let parameters = [&group.to_string(), server, flag(allow)];
    dashboard.put("group/replica-groups", &parameters).await
}

/// Promotes a replica; with `force` even if the master does not respond.
async fn promote(
    dashboard: &Dashboard,
    group: u32,
    server: &str,
    force: bool,
) -> anyhow::Result<Answer> {
    let parameters = [&group.to_string(), server];
    let outcome = match force {
        true => put_forced(dashboard, force, "group/promote", &parameters).await,
        false => {
            dashboard
                .put_judged("group/promote", &parameters, force)
                .await
        }
    };
    // The route has the text of Codis 3.2, which does not say that the promotion has taken place.
    outcome.map_err(|error| match error.downcast_ref() {
        Some(Failed {
            outcome: Outcome::Stored,
            code: Some(Code::ProxiesBehind),
            ..
        }) => {
            error.context("the server was promoted, but a proxy has not confirmed the new master")
        }
        _ => error,
    })
}

async fn add_server(
    dashboard: &Dashboard,
    group: u32,
    server: &str,
    datacenter: Option<&str>,
    force: bool,
) -> anyhow::Result<Answer> {
    let group = group.to_string();
    let parameters = Vec::from_iter([&*group, server].into_iter().chain(datacenter));
    put_forced(dashboard, force, "group/add", &parameters).await
}

async fn remove_server(
    dashboard: &Dashboard,
    group: u32,
    server: &str,
    force: bool,
) -> anyhow::Result<Answer> {
    let parameters = [&group.to_string(), server];
    dashboard.put_judged("group/del", &parameters, force).await
}

/// Sends a change, with or without `--force`.
pub(crate) async fn put_forced(
    dashboard: &Dashboard,
    force: bool,
    call: &str,
    parameters: &[&str],
) -> anyhow::Result<Answer> {
    if !force {
        return dashboard.put(call, parameters).await;
    }
    let path = format!("{}?force=1", dashboard.path(call, parameters));
    dashboard
        .change(&path, None)
        .await
        .with_context(|| format!("{call} {} with force", parameters.join(" ")))?;
    Ok(Answer::Done)
}
