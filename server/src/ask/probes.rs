//! Asks the other servers of the group for their data.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use codis_core::addr::Addr;
use codis_core::probes::is_tls_failure;
use codis_runtime::peer::{Login, Peer, diagnose};
use tokio::task::JoinSet;

use super::{ANSWER_MAX, Starting};
use crate::admit::{Probed, replica_at_risk};
use crate::decide::Decision;
use crate::followers;

/// Refuses the start if a server with data tries to follow this one, or if that is unknown.
pub(super) async fn check_followers(server: &Starting<'_>) -> Option<Decision> {
    let replicas = match followers::find(server.endpoint.local(), server.tls).await {
        Ok(replicas) => replicas,
        Err(why) => return Some(Decision::AskAgain(why)),
    };
    let probed = probe_all(replicas.iter().collect(), server.login).await;
    replica_at_risk(&replicas, &probed).map(Decision::AskAgain)
}

/// Returns why a master that may lack its last writes must not open: a replica has followed its
/// previous run and has not restarted since, or that is unknown.
pub(super) async fn check_linked(server: &Starting<'_>) -> Option<String> {
    let replicas = match followers::find(server.endpoint.local(), server.tls).await {
        Ok(replicas) => replicas,
        Err(why) => return Some(why),
    };
    let mut linked = Vec::new();
    for addr in replicas {
        let ask = async {
            let mut peer = Peer::connect_as(&addr.to_string(), server.login, ANSWER_MAX).await?;
            peer.info().await
        };
        let since = ask
            .await
            .ok()
            .and_then(|mut it| it.remove("master_link_down_since_seconds"));
        if since.is_none_or(|it| it != "-1") {
            linked.push(addr);
        }
    }
    replica_at_risk(
        &linked,
        &probe_all(linked.iter().collect(), server.login).await,
    )
}

/// Probes several servers concurrently, and omits those that do not answer.
pub(super) async fn probe_all(addrs: BTreeSet<&Addr>, login: &Login) -> BTreeMap<Addr, Probed> {
    let mut asked = JoinSet::new();
    for addr in addrs {
        let (addr, login) = (addr.clone(), login.clone());
        asked.spawn(async move { probe(&addr, &login).await.map(|probed| (addr, probed)) });
    }
    asked.join_all().await.into_iter().flatten().collect()
}

/// What another server reports, if it answers in time.
pub(crate) async fn probe(addr: &Addr, login: &Login) -> Option<Probed> {
    let ask = async {
        let mut peer = Peer::connect_as(&addr.to_string(), login, ANSWER_MAX).await?;
        peer.info_text().await
    };
    let text = diagnose(ask.await).await.inspect_err(|error| {
        if is_tls_failure(&error.to_string()) {
            tracing::warn!("cannot ask another server for its data: {error}");
        }
    });
    let text = text.ok()?;
    let field = |name: &str| text.lines().find_map(|line| line.strip_prefix(name));
    field("# Keyspace")?;
    let databases = text.lines().filter(|line| line.starts_with("db"));
    let counts = databases.filter_map(|line| line.split_once(":keys=")?.1.split(',').next());
    Some(Probed {
        keys: counts
            .map(|it| it.parse::<u64>().ok())
            .sum::<Option<u64>>()?,
        loading: field("loading:")? != "0",
        uptime: Duration::from_secs(field("uptime_in_seconds:")?.parse().ok()?),
    })
}
