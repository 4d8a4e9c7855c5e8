//! Sentinels of the product.

use super::{Dashboard, flag, views};
use crate::command::SentinelCommand;
use crate::output::Answer;

/// Runs a command for sentinels.
pub(crate) async fn run(
    dashboard: &Dashboard,
    command: &SentinelCommand,
) -> anyhow::Result<Answer> {
    match command {
        SentinelCommand::List => views::sentinels(dashboard).await,
        SentinelCommand::Add { addr } => dashboard.put("sentinels/add", &[addr]).await,
        SentinelCommand::Remove { addr, force } => {
            dashboard
                .put_judged("sentinels/del", &[addr, flag(*force)], *force)
                .await
        }
        SentinelCommand::Resync => dashboard.put("sentinels/resync-all", &[]).await,
    }
}
