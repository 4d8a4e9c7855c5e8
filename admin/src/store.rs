//! Actions on the coordinator's records, with no dashboard in between.

mod check;
mod convert;
mod dump;
mod file;
mod legacy;
mod plan;
mod records;
mod restore;

pub(crate) use convert::run as convert;
pub(crate) use file::read as read_file;

use anyhow::Context;
use codis_coordinator::Named;
use codis_core::model::Topom;
use codis_core::paths;
use serde::Serialize;

use crate::command::StoreAction;
use crate::output::Answer;
use crate::verbose_client::VerboseClient;

use records::Records;

/// A row of `--dashboard-list`.
#[derive(Serialize)]
struct ListRow {
    name: String,
    dashboard: String,
}

/// Runs one action on the store. Only a restore contacts a dashboard, to check that none is
/// running.
///
/// # Errors
/// The store cannot be read or written.
pub(crate) async fn run(
    client: VerboseClient,
    named: &Named,
    action: &StoreAction,
    verbose: bool,
) -> anyhow::Result<Answer> {
    let Named { name, addr, auth } = named;
    let store = codis_coordinator::open(name, addr, auth.as_deref().unwrap_or_default())
        .await
        .with_context(|| format!("cannot open the coordinator --{name}={addr}"))?;
    let records = Records::new(store, verbose);
    match action {
        StoreAction::List => list(&records).await,
        StoreAction::RemoveLock(product) => {
            paths::check_product_name(product)?;
            records.delete(&paths::topom(product)).await?;
            Ok(Answer::Done)
        }
        StoreAction::Dump(product) => dump::run(&records, product).await,
        StoreAction::DumpLegacy(product) => legacy::run(&records, product).await,
        StoreAction::Restore(options) => restore::run(&client, &records, options).await,
    }
}

async fn list(records: &Records) -> anyhow::Result<Answer> {
    let mut rows = Vec::new();
    for path in records.list(paths::ROOT).await? {
        let name = path.rsplit('/').next().unwrap_or_default().to_owned();
        let record: Option<Topom> = records.read(&paths::topom(&name)).await?;
        rows.push(ListRow {
            name,
            dashboard: record.unwrap_or_default().admin_addr,
        });
    }
    Answer::json(&rows)
}
