//! `zone`: the roles of zones, switches and takeovers.

mod waiting;

use anyhow::{Context as _, bail};
use codis_core::api::{GroupTakeover, Takeover, ZoneRole};
use codis_core::sites::Role;

use super::hosts::or_dash;
use super::{Dashboard, flag, with_advice};
use crate::changes::failed_to;
use crate::command::ZoneCommand;
use crate::output::{Answer, note, printable, table, zoned_time};

pub(crate) async fn run(dashboard: &Dashboard, command: &ZoneCommand) -> anyhow::Result<Answer> {
    match command {
        ZoneCommand::List => list(dashboard).await,
        ZoneCommand::Standby { zone, unset, force } => {
            assign(dashboard, (zone, Role::Standby), *unset, *force).await
        }
        ZoneCommand::Prefer { zone, unset } => {
            assign(dashboard, (zone, Role::Preferred), *unset, false).await
        }
        ZoneCommand::Switch { zone, force } => {
            let path = forced(dashboard.path("zone/switch", &[zone]), *force);
            let switched = dashboard.put_path(&path).await;
            let _: String = switched.map_err(failed_to(format!("switch to {zone}")))?;
            list(dashboard).await
        }
        ZoneCommand::Takeover {
            zone,
            confirm,
            force,
        } => take_over(dashboard, zone, confirm.then_some(*force)).await,
        ZoneCommand::Continue { zone, confirm } => waiting::run(dashboard, zone, *confirm).await,
        ZoneCommand::Skip { force } => {
            let query = format!("force={}", flag(*force));
            dashboard
                .put_with_query("zone/skip", &[], Some(&query))
                .await
        }
    }
}

fn forced(path: String, force: bool) -> String {
    format!("{path}?force={}", flag(force))
}

/// Sets the role of a zone, or unsets that role.
async fn assign(
    dashboard: &Dashboard,
    (zone, role): (&str, Role),
    unset: bool,
    force: bool,
) -> anyhow::Result<Answer> {
    let present = dashboard.fresh_stats().await?.placement.role(zone);
    // Only these two end a standby, because writes then wait for that zone.
    if present == Role::Standby && role != Role::Standby {
        bail!(
            "{zone} is a standby zone: run codis-admin zone switch {zone}, or codis-admin zone \
             standby {zone} --unset"
        );
    } else if unset && ![role, Role::Active].contains(&present) {
        bail!("{zone} is no standby zone: see codis-admin zone list");
    }
    let role = if unset { Role::Active } else { role };
    let (parameters, query) = ([zone, role.as_str()], format!("force={}", flag(force)));
    dashboard
        .put_with_query("zone/role", &parameters, Some(&query))
        .await
}

async fn list(dashboard: &Dashboard) -> anyhow::Result<Answer> {
    let status = dashboard.leaders_status("zones").await?;
    if status.hosts.is_empty() && !status.groups.is_empty() {
        bail!("a dashboard of Codis 3.2 has no zones: upgrade it");
    }
    Answer::lines(zone_table(&status.zone_roles), &status.zone_roles)
}

pub(crate) fn zone_table(zones: &[ZoneRole]) -> String {
    let row = |row: &ZoneRole| {
        let unknown = Vec::from_iter(row.unknown_groups.iter().map(u32::to_string)).join(", ");
        let behind = match row.behind_seconds {
            Some(seconds) => format!("at most {seconds} s"),
            None if unknown.is_empty() => "-".to_owned(),
            None => format!("unknown for group {unknown}"),
        };
        vec![
            row.zone.clone(),
            row.role.as_str().to_owned(),
            row.masters.to_string(),
            row.replicas.to_string(),
            behind,
        ]
    };
    let header = "ZONE ROLE MASTERS REPLICAS BEHIND";
    table(header, zones.iter().map(row).collect())
}

/// Shows a takeover, and carries it out if `force` is given.
async fn take_over(
    dashboard: &Dashboard,
    zone: &str,
    force: Option<bool>,
) -> anyhow::Result<Answer> {
    let path = dashboard.path("zone/takeover", &[zone]);
    let plan = with_advice(dashboard.get_path(&path).await);
    let plan: Takeover = plan.with_context(|| format!("cannot take over with {zone}"))?;
    let Some(force) = force else {
        let notes = match plan.obstacles.is_empty() {
            true => "Nothing was changed. Add --confirm to take over.\n".to_owned(),
            false => format!(
                "Nothing was changed. A takeover would be refused, because {}. Repair that, or \
                 add --confirm --force.\n",
                printable(&plan.obstacles.join("; "))
            ),
        };
        return Answer::lines_and_notes(describe(&plan), notes, &plan);
    };
    match dashboard.put_path(&forced(path, force)).await {
        Ok(done) => Answer::lines(describe(&done), &done),
        Err(error) => {
            // A repetition no longer lists the groups that this attempt has promoted.
            note(&describe(&plan));
            Err(failed_to(format!("take over with {zone}"))(error))
        }
    }
}

fn describe(plan: &Takeover) -> String {
    if plan.groups.is_empty() {
        return "all masters are in that zone\n".to_owned();
    }
    let row = |row: &GroupTakeover| {
        let mut loss = match row.missing_since {
            Some(since) => format!("writes since {}", zoned_time(since.saturating_mul(1000))),
            None => "writes since an unknown time".to_owned(),
        };
        if row.may_lack_slots {
            loss += ", and all keys of slots that have migrated without the standby";
        }
        vec![
            row.group.to_string(),
            row.from.clone(),
            or_dash(&row.to),
            loss,
        ]
    };
    let header = "GROUP FROM TO MAY-BE-MISSING";
    table(header, plan.groups.iter().map(row).collect())
}
