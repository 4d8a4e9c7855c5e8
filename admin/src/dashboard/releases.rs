//! Finds the running programs from which no rolling upgrade starts
//! (`docs/design/0064-supported-versions.md`).

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::Context as _;
use codis_core::api::{Inventory, Overview, Stats};
use codis_core::release::{Release, UPGRADE_ADVICE};
use codis_runtime::http::ClientError;
use futures_util::future::join_all;

use super::Dashboard;
use crate::verbose_client::VerboseClient;

/// How long each of the other dashboards may take to answer.
const ANSWER_MAX: Duration = Duration::from_secs(3);

/// A cluster in which these programs are older than the last release.
#[derive(Debug, thiserror::Error)]
#[error("too old for a rolling upgrade: {}; {UPGRADE_ADVICE}", .0.join(", "))]
pub(crate) struct TooOld(Vec<String>);

impl TooOld {
    pub(crate) fn refuse(programs: Vec<String>) -> Result<(), Self> {
        match programs.is_empty() {
            true => Ok(()),
            false => Err(Self(programs)),
        }
    }
}

impl Dashboard {
    /// Names the dashboards, proxies and sentinels that are too old, and answer.
    pub(crate) async fn old_programs(&self) -> anyhow::Result<Vec<String>> {
        let overview = self.get_path::<Overview>("/topom").await;
        let overview = overview.context("cannot read the versions of the programs")?;
        Ok(match Release::of(&overview.version) {
            Release::Foreign => Vec::new(),
            Release::TooOld => vec![format!("dashboard {}", overview.model.admin_addr)],
            Release::Current => {
                let inventory = self.status().await?.inventory.unwrap_or_default();
                let addrs = BTreeSet::from_iter(self.addrs.iter().chain(&inventory.dashboards));
                let dashboards = old_dashboards(&self.client.within(ANSWER_MAX), addrs).await;
                [dashboards, old_members(&overview.stats, &inventory)].concat()
            }
        })
    }
}

async fn old_dashboards(
    client: &VerboseClient,
    addrs: impl IntoIterator<Item = &String>,
) -> Vec<String> {
    let asked = addrs.into_iter().map(async |addr| {
        let release = of_dashboard(client, addr).await.ok()?;
        (release == Release::TooOld).then(|| format!("dashboard {addr}"))
    });
    join_all(asked).await.into_iter().flatten().collect()
}

/// A standby passes `/topom` on to the leader, so only its metrics have its own version.
pub(crate) async fn of_dashboard(
    client: &VerboseClient,
    addr: &str,
) -> Result<Release, ClientError> {
    let metrics = client.get_text(addr, "/metrics").await?;
    Ok(version_in(&metrics).map_or(Release::Foreign, Release::of))
}

fn version_in(metrics: &str) -> Option<&str> {
    let line = metrics
        .lines()
        .find(|it| it.starts_with("codis_dashboard_build_info{"))?;
    line.split_once("version=\"")?.1.split('"').next()
}

/// Names the old proxies and sentinels. Only the inventory has the versions of proxies.
fn old_members(stats: &Stats, inventory: &Inventory) -> Vec<String> {
    let proxies = stats.proxy.models.iter().filter_map(|proxy| {
        let mut polled = stats.proxy.stats.get(&proxy.token)?.stats.clone()?;
        polled.version = inventory.proxies.get(&proxy.admin_addr)?.version.clone();
        (Release::of_proxy(&polled) == Release::TooOld)
            .then(|| format!("proxy {}", proxy.admin_addr))
    });
    let sentinels = stats.sentinels.stats.iter();
    let sentinels =
        sentinels.filter(|(_, poll)| Release::of_sentinel(&poll.stats) == Release::TooOld);
    let sentinels = sentinels.map(|(addr, _)| format!("sentinel {addr}"));
    proxies.chain(sentinels).collect()
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    #[test]
    fn only_old_programs_that_answer_are_named() {
        let tokens = ["old", "new", "codis", "down"];
        let models = tokens.map(|it| json!({"token": it, "admin_addr": it}));
        let ours = json!({"stats": {"write_ack": 0}});
        let sentinel = |version| json!({"stats": {"codis_version": version}});
        let stats = json!({
            "proxy": {
                "models": models,
                "stats": {"old": ours, "new": ours, "codis": {"stats": {}}, "down": {}},
            },
            "sentinels": {"stats": {"a": sentinel("0.5.0"), "b": sentinel("0.6.0"), "c": {}}},
        });
        let proxies = json!({"old": {}, "new": {"version": "0.6.0"}, "codis": {}, "down": {}});
        let inventory = from_value(json!({"proxies": proxies})).unwrap();
        let found = old_members(&from_value(stats).unwrap(), &inventory);
        assert_eq!(found, ["proxy old", "sentinel a"]);
    }
}
