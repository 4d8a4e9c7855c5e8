//! Lists, pins and migrates databases.

use anyhow::Context as _;
use codis_core::api::DatabaseStatus;

use super::Dashboard;
use super::actions::queue;
use crate::changes::failed_to;
use crate::command::{Databases, DbCommand};
use crate::output::{Answer, table};

/// Runs a command for databases.
pub(crate) async fn run(dashboard: &Dashboard, command: &DbCommand) -> anyhow::Result<Answer> {
    match command {
        DbCommand::Check(check) => super::sharding::run(dashboard, check).await,
        DbCommand::List => {
            let databases = DatabaseStatus::all(&dashboard.stats().await?);
            let rows = databases.iter().map(cells).collect();
            Answer::lines(table("DB SLOT GROUP MIGRATING-TO KEYS", rows), &databases)
        }
        DbCommand::Pin { dbs, slot, group } => {
            let slot = slot.map(|slot| format!("?slot={slot}"));
            let query = slot.or(group.map(|group| format!("?group={group}")));
            change(dashboard, "pin", dbs, &query.unwrap_or_default()).await
        }
        DbCommand::Unpin { dbs } => change(dashboard, "unpin", dbs, "").await,
        DbCommand::Move {
            db,
            to,
            wait,
            force,
        } => {
            let slot = dashboard.fresh_stats().await?.pins.slot(*db);
            let slot = slot.with_context(|| {
                format!("database {db} is not pinned: its keys migrate with `slots move`")
            })?;
            queue(
                dashboard,
                ("create", &[slot.get().into(), *to]),
                *to,
                (*wait, *force),
            )
            .await
        }
    }
}

async fn change(
    dashboard: &Dashboard,
    verb: &str,
    dbs: &[Databases],
    query: &str,
) -> anyhow::Result<Answer> {
    let dbs: Vec<&str> = dbs.iter().map(Databases::as_str).collect();
    let dbs = dbs.join(",");
    let path = dashboard.path(&format!("db/{verb}"), &[&dbs]) + query;
    let outcome = dashboard.change(&path, None).await;
    outcome.map_err(failed_to(format!("{verb} database {dbs}")))?;
    Ok(Answer::Done)
}

fn cells(database: &DatabaseStatus) -> Vec<String> {
    fn cell(value: Option<impl ToString>, absent: &str) -> String {
        value.map_or_else(|| absent.to_owned(), |value| value.to_string())
    }
    vec![
        database.db.to_string(),
        cell(database.slot, "all"),
        cell(database.group, "all"),
        cell(database.migrating_to, ""),
        cell(database.keys, "?"),
    ]
}
