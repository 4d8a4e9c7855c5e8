//! Asks all proxies for their hot keys, their clients and their requests, and merges the answers.

use std::collections::BTreeMap;
use std::time::Duration;

use codis_core::api::{
    ClientFilter, ClientInfo, ClientLoad, ClientQuery, ClientRanking, HotKeys, HotQuery, KeyLoad,
    MonitorBatch, MonitorPoll, MonitorQuery, MonitorReport, RiskReport, ShardingCheck,
};
use codis_core::model::Proxy;
use codis_runtime::http::ClientError;
use futures_util::future::join_all;
use tokio::time::{Instant, sleep};

use crate::base::failure::{Failure, Kind};
use crate::term::context::Context;

/// The time over which the load of clients is measured.
const CLIENT_PERIOD: Duration = Duration::from_secs(1);

/// The answers by admin address, and why the other proxies have none.
type Answers<T> = (Vec<(String, T)>, BTreeMap<String, String>);

async fn ask_all<T, F>(context: &Context, ask: impl Fn(Proxy) -> F) -> Answers<T>
where
    F: Future<Output = Result<T, ClientError>>,
{
    let proxies: Vec<Proxy> = context.state.cluster().proxies().cloned().collect();
    let outcomes = join_all(proxies.iter().cloned().map(ask)).await;
    let (mut answers, mut missing) = (Vec::new(), BTreeMap::new());
    for (proxy, outcome) in proxies.into_iter().zip(outcomes) {
        let why = match outcome {
            Ok(answer) => {
                answers.push((proxy.admin_addr, answer));
                continue;
            }
            Err(ClientError::Status { code: 404, .. }) => "it is too old: upgrade it".to_owned(),
            Err(error) => error.to_string(),
        };
        missing.insert(proxy.admin_addr, why);
    }
    (answers, missing)
}

pub(crate) async fn hot_keys(context: &Context, query: HotQuery) -> Result<HotKeys, Failure> {
    let cluster = context.state.cluster();
    if !(1..=HotQuery::SECONDS_MAX).contains(&query.seconds) {
        return Err(Failure::new(
            "invalid seconds: proxies keep from 1 s to 15 min",
        ));
    }
    query.group.map(|it| cluster.group(it)).transpose()?;
    let api = &context.proxies;
    let ask = |proxy| async move { api.query::<Vec<KeyLoad>>(&proxy, "keys/hot", &query).await };
    let (answers, missing) = ask_all(context, ask).await;
    let place = |mut load: KeyLoad| {
        load.slot = cluster
            .pins()
            .slot(load.db)
            .map_or(load.slot, |it| it.get());
        load.group = cluster.slot(load.slot).ok()?.group_id;
        query
            .group
            .is_none_or(|it| it == load.group)
            .then_some(load)
    };
    let loads = answers.into_iter().flat_map(|it| it.1).filter_map(place);
    Ok(HotKeys {
        missing,
        ..HotKeys::rank(loads, query.limit)
    })
}

/// Asks what would break if the slots were on several groups. With `resets`, the proxies first
/// forget what they have counted.
pub(crate) async fn check_sharding(context: &Context, resets: bool) -> ShardingCheck {
    let (api, what) = (
        &context.proxies,
        if resets { "db/recheck" } else { "db/check" },
    );
    let ask = |proxy| async move { api.query::<RiskReport>(&proxy, what, &()).await };
    let (reports, missing) = ask_all(context, ask).await;
    ShardingCheck::new(reports, missing)
}

pub(crate) async fn clients(context: &Context, query: &ClientQuery) -> ClientRanking {
    let ask = |proxy: Proxy| async move {
        let list = || {
            context
                .proxies
                .query::<Vec<ClientInfo>>(&proxy, "clients", &query.filter)
        };
        let before = list().await?;
        let began = Instant::now();
        sleep(CLIENT_PERIOD).await;
        let after = list().await?;
        let seconds = began.elapsed().as_secs_f64();
        Ok(ClientLoad::between(
            &proxy.admin_addr,
            (&before, after),
            seconds,
        ))
    };
    let (answers, missing) = ask_all(context, ask).await;
    let loads = answers.into_iter().flat_map(|it| it.1).collect();
    ClientRanking {
        missing,
        ..ClientRanking::of(loads, query)
    }
}

/// Closes the clients that match at all proxies, and returns them.
pub(crate) async fn kill(
    context: &Context,
    filter: &ClientFilter,
) -> Result<Vec<ClientInfo>, Failure> {
    context.order()?;
    let ask = |proxy| async move {
        match context.proxies.query(&proxy, "clients/kill", filter).await {
            // A proxy that is not running has no clients.
            Err(error) if error.is_refused() => Ok(Vec::new()),
            outcome => outcome,
        }
    };
    let (answers, missing) = ask_all(context, ask).await;
    let closed: Vec<ClientInfo> = answers.into_iter().flat_map(|it| it.1).collect();
    let has_all = !filter.ids.is_empty() && closed.len() == filter.ids.len();
    match (closed.len(), missing.first_key_value()) {
        (count, Some((proxy, why))) if !has_all => Err(Kind::Unanswered.failure(format!(
            "closed {count} connections, but others may match at proxy {proxy}: {why}"
        ))),
        (0, _) => Err(Failure::new(
            "no client matches: see codis-admin client list",
        )),
        _ => Ok(closed),
    }
}

pub(crate) async fn monitor(context: &Context, query: &MonitorQuery) -> MonitorReport {
    let ask = |proxy: Proxy| async move {
        let poll = MonitorPoll {
            cursor: query.cursors.get(&proxy.admin_addr).copied(),
            filter: query.filter.clone(),
            is_for_client: false,
        };
        context
            .proxies
            .query::<MonitorBatch>(&proxy, "monitor", &poll)
            .await
    };
    let (answers, missing) = ask_all(context, ask).await;
    let mut report = MonitorReport {
        cursors: query.cursors.clone(),
        missing,
        ..MonitorReport::default()
    };
    for (addr, mut batch) in answers {
        report.gaps.extend(batch.has_gap.then(|| addr.clone()));
        report.cursors.insert(addr, batch.cursor);
        report.requests.append(&mut batch.requests);
    }
    report.requests.sort_by_key(|it| it.time_us);
    report
}
