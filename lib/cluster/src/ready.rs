//! When a member of a cluster is ready to be configured.

use std::time::Duration;

use crate::Cluster;
use crate::layout::{Member, PRODUCT, Role};

/// How long all processes together may take; a server may have data to load.
pub(crate) const READY_MAX: Duration = Duration::from_secs(60);

/// Checks `member` once.
pub(crate) async fn check(cluster: &Cluster, member: &Member) -> anyhow::Result<()> {
    let control = cluster.control();
    match member.role {
        Role::Redis { .. } | Role::Sentinel | Role::Proxy => {
            cluster.planner().spec(member).probe().check().await?;
        }
        // It answers before it leads, and before it knows who does.
        Role::Dashboard => {
            let who = control.who(&member.addr).await?;
            anyhow::ensure!(
                who.leading || who.leader.is_some(),
                "it does not lead and has found no leader"
            );
        }
        Role::FrontEnd => {
            let products = control.products(&member.addr).await?;
            anyhow::ensure!(
                products.iter().any(|product| product == PRODUCT),
                "it lists {products:?}, but not {PRODUCT}"
            );
        }
    }
    Ok(())
}
