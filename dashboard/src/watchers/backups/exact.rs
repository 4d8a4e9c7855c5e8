//! Takes a cut that shows one instant, while the proxies pause writes.

use std::collections::BTreeMap;
use std::time::Duration;

use codis_core::api::{CutPause, CutQuery, PROXY_IS_LOST, TakenCut};
use codis_core::model::Proxy;
use codis_runtime::http::ClientError;
use codis_topom::groups::inquiry::ServerState;
use codis_topom::slots::cut::first_missing;
use futures_util::future::join_all;
use tokio::time::{Instant, timeout};

use super::positions::{self, Reading};
use crate::base::failure::Failure;
use crate::peers::servers::knock;
use crate::term::context::Context;

/// The longest pause.
const PAUSE_MAX: Duration = Duration::from_secs(1);
/// How long a process may take to answer outside the pause.
const ANSWER_MAX: Duration = Duration::from_secs(1);
/// Heartbeats and expiring keys move the positions too, so a reading is repeated this often.
const READINGS_MAX: usize = 8;
/// A proxy that has been silent for so long is not expected to return in time for a backup.
const SILENCE_MAX: Duration = Duration::from_secs(5);

/// What a proxy has answered.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Answer {
    /// Whether its pause lasts.
    Lasts(bool),
    /// Both of its ports refuse connections. It has stopped, or is behind a firewall.
    Absent,
    Failed(String),
}

/// Takes a cut. Writes are paused only if that can make it exact.
pub(crate) async fn cut(context: &Context, query: CutQuery) -> Result<TakenCut, Failure> {
    let pause = Duration::from_millis(query.pause_ms).min(PAUSE_MAX);
    let proxies = Vec::from_iter(context.state.cluster().proxies().cloned());
    let id = codis_runtime::identity::random().map_err(|it| Failure::new(it.to_string()))?;
    // This also opens the connections.
    let before = ask_all(context, &proxies, CutPause::End(id), ANSWER_MAX);
    let (before, reading) = tokio::join!(before, positions::read(context, ANSWER_MAX));
    let mut reading = reading?;
    let mut doubt = (failure(&before).or_else(|| substitute(&reading)))
        .or_else(|| pause.is_zero().then(|| "writes were not paused".to_owned()));
    let mut paused_us = None;
    if doubt.is_none() {
        let began = Instant::now();
        let exact = paused(context, &proxies, id, pause).await;
        paused_us = u64::try_from(began.elapsed().as_micros()).ok();
        match exact {
            Ok(exact) if !exact.cut.missing.is_empty() => doubt = substitute(&exact),
            Ok(exact) => (doubt, reading) = (check(context, &exact, &proxies).await, exact),
            Err(why) => doubt = Some(why),
        }
    }
    if let Some(missing) = first_missing(&reading.cut).filter(|_| !query.partial) {
        return Err(Failure::new(missing.to_string()));
    }
    Ok(TakenCut {
        doubt: doubt.unwrap_or_default(),
        paused_us,
        records: context.store.dump(&reading.cluster),
        cut: reading.cut,
    })
}

/// Takes a cut within a pause that each running proxy confirms.
async fn paused(
    context: &Context,
    proxies: &[Proxy],
    id: u64,
    pause: Duration,
) -> Result<Reading, String> {
    let (end, millis) = (Instant::now() + pause, pause.as_millis() as u64);
    let begun = ask_all(context, proxies, CutPause::Begin { id, millis }, pause).await;
    let late = begun
        .iter()
        .find(|it| ![Answer::Lasts(true), Answer::Absent].contains(it.1));
    let reading = match late {
        Some((addr, _)) => Err(format!(
            "proxy {addr} has not finished its requests in time"
        )),
        None => {
            let absent = begun.iter().find(|it| *it.1 == Answer::Absent);
            read_at_rest(context, end, absent.map(|it| &**it.0)).await
        }
    };
    let ended = ask_all(context, proxies, CutPause::End(id), ANSWER_MAX).await;
    let reading = reading?;
    match ended.iter().find(|(addr, it)| begun.get(*addr) != Some(it)) {
        Some((addr, _)) => Err(format!("the pause of proxy {addr} has not lasted")),
        None => Ok(reading),
    }
}

/// Reads the positions. An `absent` proxy may still write, so two readings must then agree.
async fn read_at_rest(
    context: &Context,
    end: Instant,
    absent: Option<&str>,
) -> Result<Reading, String> {
    let read = async || {
        let left = end.saturating_duration_since(Instant::now());
        positions::read(context, left)
            .await
            .map_err(|it| it.to_string())
    };
    let offsets = |it: &Reading| Vec::from_iter(it.cut.groups.values().map(|it| it.offset));
    let mut reading = read().await?;
    let Some(addr) = absent else {
        return Ok(reading);
    };
    for _ in 0..READINGS_MAX {
        let earlier = std::mem::replace(&mut reading, read().await?);
        if offsets(&earlier) == offsets(&reading) {
            return Ok(reading);
        }
    }
    Err(format!(
        "proxy {addr} refuses connections, and writes continue"
    ))
}

/// Returns why a cut within a pause is not exact.
async fn check(context: &Context, reading: &Reading, paused: &[Proxy]) -> Option<String> {
    if !context.state.cluster().proxies().eq(paused) {
        return Some("a proxy has started meanwhile".to_owned());
    }
    let others = reading.cut.groups.iter().flat_map(|(id, it)| {
        let servers = reading
            .cluster
            .group(*id)
            .into_iter()
            .flat_map(|it| &it.servers);
        servers.skip(1).map(|server| (&server.addr, &it.history))
    });
    let succeeds = async |(addr, history): (&String, &String)| {
        let (report, _) = positions::report(context, addr, ANSWER_MAX).await?;
        let is_successor = report.is_master && report.previous?.0 == *history;
        is_successor.then(|| format!("{addr} may have replaced its master"))
    };
    let asked = Vec::from_iter(others.map(succeeds));
    let successor = join_all(asked).await.into_iter().flatten().next();
    substitute(reading).or(successor)
}

fn substitute(reading: &Reading) -> Option<String> {
    let missing = reading.cut.missing.keys().next().copied();
    let group = missing.or(reading.substituted)?;
    Some(format!("the master of group {group} does not answer"))
}

fn failure(answers: &BTreeMap<String, Answer>) -> Option<String> {
    answers.iter().find_map(|(addr, answer)| match answer {
        Answer::Failed(why) => Some(format!("proxy {addr} {why}")),
        Answer::Lasts(_) | Answer::Absent => None,
    })
}

/// Returns true if the proxy's port for clients refuses connections.
async fn refuses_clients(proxy: &Proxy, limit: Duration) -> bool {
    timeout(limit, knock(&proxy.proxy_addr)).await == Ok(ServerState::Gone)
}

/// Returns the answers by admin address.
async fn ask_all(
    context: &Context,
    proxies: &[Proxy],
    order: CutPause,
    limit: Duration,
) -> BTreeMap<String, Answer> {
    let ask = async |proxy: &Proxy| {
        let answer = match timeout(limit, context.proxies.query(proxy, "cut", &order)).await {
            Ok(Ok(lasts)) => Answer::Lasts(lasts),
            Ok(Err(error)) if error.is_refused() && refuses_clients(proxy, limit).await => {
                Answer::Absent
            }
            Ok(Err(ClientError::Status { code: 404, .. })) => {
                Answer::Failed("is too old to pause writes".to_owned())
            }
            Ok(Err(ClientError::Remote(why))) => Answer::Failed(format!("refuses: {why}")),
            Ok(Err(_)) | Err(_)
                if context.polls.proxy_silence(&proxy.token) > Some(SILENCE_MAX) =>
            {
                Answer::Failed(PROXY_IS_LOST.to_owned())
            }
            Ok(Err(_)) | Err(_) => Answer::Failed("does not answer".to_owned()),
        };
        (proxy.admin_addr.clone(), answer)
    };
    join_all(proxies.iter().map(ask))
        .await
        .into_iter()
        .collect()
}
