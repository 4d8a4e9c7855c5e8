//! Refuses a cluster in which a program runs that is too old
//! (`docs/design/0064-supported-versions.md`).

use codis_core::release::Release;
use codis_runtime::peer::Peer;
use futures_util::future::join_all;
use serde_json::Value;

use super::layout::Layout;
use super::running::ANSWER_MAX;
use super::secrets::{Secret, Secrets};
use crate::apply::cluster::{DASHBOARD_PORT, PROXY_ADMIN_PORT, Role};
use crate::changes::Changes;
use crate::command::Common;
use crate::dashboard::releases::{TooOld, old_dashboards};

/// Asks the programs themselves, so it needs no dashboard. The TLS policy must be set.
pub(crate) async fn check(
    layout: &Layout,
    secrets: &Secrets,
    admin_password: &str,
    common: &Common,
) -> Result<(), TooOld> {
    let client = crate::client(admin_password, common, &Changes::default()).within(ANSWER_MAX);
    let dashboards = layout.cluster.addrs(Role::Dashboard, DASHBOARD_PORT);
    let proxies = layout.cluster.addrs(Role::Proxy, PROXY_ADMIN_PORT);
    let proxies = proxies.iter().map(async |addr| {
        let overview = client.get::<Value>(addr, "/proxy").await.ok()?;
        let release = Release::of(overview["version"].as_str()?);
        (release == Release::TooOld).then(|| format!("proxy {addr}"))
    });
    let password = secrets.get(Secret::Sentinel).unwrap_or_default();
    let sentinels = layout.wanted.all_sentinels().iter().map(async |addr| {
        let mut sentinel = Peer::connect(addr, password, ANSWER_MAX).await.ok()?;
        let release = Release::of_sentinel(&sentinel.info().await.ok()?);
        (release == Release::TooOld).then(|| format!("sentinel {addr}"))
    });
    let (mut found, proxies, sentinels) = tokio::join!(
        old_dashboards(&client, &dashboards),
        join_all(proxies),
        join_all(sentinels)
    );
    found.extend(proxies.into_iter().chain(sentinels).flatten());
    TooOld::refuse(found)
}
