//! `server set`, `server unset` and `server settings`.

use std::collections::BTreeMap;

use codis_core::server_settings::{ALLOWED, Setting, parse};

use super::{Dashboard, groups};
use crate::command::ServerCommand;
use crate::output::{Answer, table};

pub(crate) async fn run(
    dashboard: anyhow::Result<Dashboard>,
    command: &ServerCommand,
) -> anyhow::Result<Answer> {
    let scope = |group: &Option<u32>| group.unwrap_or(0).to_string();
    match command {
        ServerCommand::Settings { allowed: true } => {
            let all = BTreeMap::from_iter(ALLOWED.iter().map(|it| (it.name, it.kind.to_string())));
            let rows = all
                .iter()
                .map(|(name, kind)| vec![(*name).to_owned(), kind.clone()]);
            Answer::lines(table("NAME VALUES", rows.collect()), &all)
        }
        ServerCommand::Settings { allowed: false } => {
            let stored = dashboard?.fresh_stats().await?.server_settings;
            let own = stored
                .groups
                .iter()
                .map(|(id, values)| (id.to_string(), values));
            let mut rows = Vec::new();
            for (group, values) in [("all".to_owned(), &stored.all)].into_iter().chain(own) {
                rows.extend(
                    values
                        .iter()
                        .map(|it| vec![group.clone(), it.0.clone(), it.1.clone()]),
                );
            }
            Answer::lines(table("GROUP NAME VALUE", rows), &stored)
        }
        ServerCommand::Set {
            name,
            value,
            group,
            force,
        } => {
            // Checked here too, so that a password does not reach the dashboard's logs.
            parse(name, value)?;
            let parameters = [&*scope(group), &name.to_ascii_lowercase(), value.trim()];
            groups::put_forced(&dashboard?, *force, "server/set", &parameters).await
        }
        ServerCommand::Unset { name, group, force } => {
            Setting::find_all(name)?;
            let parameters = [&*scope(group), &name.to_ascii_lowercase()];
            groups::put_forced(&dashboard?, *force, "server/unset", &parameters).await
        }
    }
}
