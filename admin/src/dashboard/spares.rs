//! `spare list`, `spare add` and `spare remove`.

use codis_core::api::SpareStatus;

use super::Dashboard;
use crate::command::SpareCommand;
use crate::output::{Answer, table};

pub(crate) async fn run(dashboard: &Dashboard, command: &SpareCommand) -> anyhow::Result<Answer> {
    match command {
        SpareCommand::List => {
            let spares = dashboard.leaders_status("spares").await?.spares;
            Answer::lines(spare_table(&spares), &spares)
        }
        SpareCommand::Add { addr, force } => {
            let query = force.then_some("force=1");
            dashboard.put_with_query("spare/add", &[addr], query).await
        }
        SpareCommand::Remove { addr } => dashboard.put("spare/remove", &[addr]).await,
    }
}

pub(crate) fn spare_table(spares: &[SpareStatus]) -> String {
    let row = |it: &SpareStatus| {
        let group = (it.group != 0).then(|| it.group.to_string());
        vec![
            it.addr.clone(),
            super::hosts::or_dash(&it.zone),
            it.state.as_str().to_owned(),
            group.unwrap_or_else(|| "-".to_owned()),
            it.detail.clone(),
        ]
    };
    table(
        "SPARE ZONE STATE GROUP DETAIL",
        spares.iter().map(row).collect(),
    )
}
