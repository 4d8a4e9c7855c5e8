//! `zone continue`: ends the wait of all groups whose restarted master stays parked for a standby.

use std::time::Duration;

use anyhow::{Context as _, bail};
use codis_core::api::Stats;
use codis_core::copies::Waiting;
use codis_core::escape::shell_word;
use codis_core::model::{Group, Topom};
use codis_core::sites::Role;
use serde::Serialize;
use tokio::time::{Instant, sleep};

use crate::command::GroupCommand;
use crate::dashboard::hosts::or_dash;
use crate::dashboard::{Dashboard, groups};
use crate::output::{Answer, note, printable, table};

/// How long the chosen servers have to accept writes.
const OPEN_MAX: Duration = Duration::from_secs(30);
const POLL: Duration = Duration::from_millis(200);

/// What the command does with one group.
#[derive(Debug, Serialize)]
struct Step {
    group: u32,
    /// The parked master.
    from: String,
    /// The server whose data the group keeps; empty if the zone has none with data.
    to: String,
    /// What is known of each replica.
    copies: String,
}

pub(super) async fn run(
    dashboard: &Dashboard,
    zone: &str,
    confirm: bool,
) -> anyhow::Result<Answer> {
    let model: Topom = dashboard.get_path("/api/topom/model").await?;
    let (stats, product) = (dashboard.fresh_stats().await?, &model.product_name);
    let servers = stats.group.models.iter().flat_map(|group| &group.servers);
    let mut zones =
        servers.map(|server| stats.placement.zone_at(&server.addr, &stats.group.models));
    if !zones.any(|known| known == Some(zone)) {
        bail!("no server is in zone {zone}: see codis-admin zone list");
    }
    let all = stats.group.models.iter();
    let steps = Vec::from_iter(all.filter_map(|group| step(&stats, product, group, zone)));
    if steps.is_empty() {
        check_others(&stats)?;
        let text = "no group waits for a standby replica\n".to_owned();
        return Answer::lines(text, &steps);
    }
    if !confirm {
        let notes = "Nothing was changed. Add --confirm to continue these groups.\n";
        return Answer::lines_and_notes(describe(&steps), notes.to_owned(), &steps);
    }
    if let Some(Step { group, .. }) = steps.iter().find(|step| step.to.is_empty()) {
        note(&describe(&steps));
        bail!(
            "no server of group {group} answers with data in zone {zone}: start one, or follow \
             the advice of codis-admin status for that group first"
        );
    }
    for step in &steps {
        let done = carry_out(dashboard, product, step, zone).await;
        let group = step.group;
        done.with_context(|| {
            format!("cannot continue group {group}, so the later ones still wait")
        })?;
    }
    let stats = await_masters(dashboard, &steps).await?;
    let checked = check_others(&stats).inspect_err(|_| note(&describe(&steps)));
    checked.context("the listed groups have continued")?;
    let notes = "These groups have continued.\n".to_owned();
    Answer::lines_and_notes(describe(&steps), notes, &steps)
}

/// Returns `None` unless the group waits.
fn step(stats: &Stats, product: &str, group: &Group, zone: &str) -> Option<Step> {
    let waiting = Waiting::of(stats, product, group)?;
    let master = &group.servers.first()?.addr;
    let to = match stats.placement.role(zone) {
        Role::Standby => waiting.best_in(stats, zone),
        _ => waiting.best_at_active_site(stats, master),
    };
    Some(Step {
        group: group.id,
        from: master.clone(),
        to: to.unwrap_or_default(),
        copies: waiting.describe(),
    })
}

async fn carry_out(
    dashboard: &Dashboard,
    product: &str,
    step: &Step,
    zone: &str,
) -> anyhow::Result<()> {
    // The earlier groups have taken time. One that has opened meanwhile may have new writes.
    let stats = dashboard.fresh_stats().await?;
    let group = stats.group.models.iter().find(|it| it.id == step.group);
    let now = group.and_then(|group| self::step(&stats, product, group, zone));
    if now.is_none_or(|now| (&now.from, &now.to) != (&step.from, &step.to)) {
        bail!("its state has changed: run the command again");
    }
    let (server, force) = (step.to.clone(), true);
    let command = match step.to == step.from {
        true => GroupCommand::Replicate {
            server,
            cancel: false,
            force,
        },
        false => GroupCommand::Promote {
            group: step.group,
            server,
            force,
            prints_listing: false,
        },
    };
    groups::run(dashboard, &command, false).await.map(drop)
}

/// Returns the groups with servers whose master does not answer in that role.
fn without_master(stats: &Stats) -> impl Iterator<Item = u32> {
    let is_down = |group: &&Group| {
        group.servers.first().is_some_and(|master| {
            let poll = stats.group.stats.get(&master.addr);
            poll.and_then(|poll| poll.stats.get("role"))
                .is_none_or(|role| role != "master")
        })
    };
    stats
        .group
        .models
        .iter()
        .filter(is_down)
        .map(|group| group.id)
}

/// Fails if a group is down for another reason, as when its empty master does not start.
fn check_others(stats: &Stats) -> anyhow::Result<()> {
    let Some(group) = without_master(stats).next() else {
        return Ok(());
    };
    let (groups, placement) = (&stats.group.models, &stats.placement);
    let servers = groups
        .iter()
        .filter(|it| it.id == group)
        .flat_map(|it| &it.servers);
    let has_keys = |addr: &&str| stats.server_poll(addr).up().is_some_and(|it| it.has_keys());
    let copies = Vec::from_iter(servers.map(|it| it.addr.as_str()).filter(has_keys));
    let is_standby = |addr: &&str| placement.role_at(addr, groups) == Role::Standby;
    let last = copies.first().filter(|_| copies.iter().all(is_standby));
    match last.and_then(|addr| placement.zone_at(addr, groups)) {
        Some(zone) => bail!(
            "group {group} has no master, and only the standby zone answers with its data. If the \
             active site has lost its disks, run codis-admin zone takeover {}",
            shell_word(zone)
        ),
        None => bail!(
            "group {group} has no master, and this command cannot continue it: follow the advice \
             of codis-admin status"
        ),
    }
}

/// Waits until each of these groups has an open master. The order to open one is only queued.
async fn await_masters(dashboard: &Dashboard, steps: &[Step]) -> anyhow::Result<Stats> {
    let deadline = Instant::now() + OPEN_MAX;
    loop {
        let stats = dashboard.fresh_stats().await?;
        let is_listed = |group: &u32| steps.iter().any(|step| step.group == *group);
        let Some(group) = without_master(&stats).find(is_listed) else {
            return Ok(stats);
        };
        if Instant::now() >= deadline {
            bail!("group {group} still has no master: see codis-admin status");
        }
        sleep(POLL).await;
    }
}

fn describe(steps: &[Step]) -> String {
    let row = |step: &Step| {
        vec![
            step.group.to_string(),
            step.from.clone(),
            or_dash(&step.to),
            printable(&step.copies).to_string(),
        ]
    };
    table(
        "GROUP MASTER KEEPS REPLICAS",
        steps.iter().map(row).collect(),
    )
}
