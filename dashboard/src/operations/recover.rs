//! `records/recover` and `records/keep`: collects what the running product knows.
//! [`codis_topom::recover`] decides what follows from it.

pub(crate) mod holds;
mod masters;
pub(crate) mod unlisted;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use codis_core::addr::Addr;
use codis_core::api::{ProxyStats, Recovery, RecoveryRequest};
use codis_core::paths::monitored_group;
use codis_core::stamp::{ProductId, Stamp};
use codis_runtime::{host, peer, sentinels};
use codis_topom::Cluster;
use codis_topom::recover::{self, Attempt, Evidence, ProxyEvidence, SentinelEvidence};
use codis_topom::sentinels::watchlist::{self, stamps};
use futures_util::future::join_all;

use crate::base::failure::Failure;
use crate::peers::addresses::resolve_ip;
use crate::peers::witnesses;
use crate::term::context::Context;
use crate::term::polls::names::addr_of;
use crate::term::state::Audit;

/// How long a sentinel or a server may take to answer.
const ANSWER_MAX: Duration = Duration::from_secs(3);
/// After this time, a stopped dashboard or proxy no longer seems to run.
const STOPPED_AFTER: Duration = Duration::from_millis(3200);
/// The most processes that are asked.
const WITNESSES_MAX: usize = 1000;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    Proxy,
    Sentinel,
    Either,
}

enum Answer {
    /// With whether a leader calls it, and the address of another dashboard that does.
    Proxy(Box<ProxyEvidence>, bool, Option<String>),
    Sentinel(SentinelEvidence),
}

/// Compares the records with the running product, and stores the result if that is confirmed.
pub(crate) async fn recover(
    context: &Context,
    audit: Audit,
    request: RecoveryRequest,
) -> Result<Recovery, Failure> {
    // A new leader needs a moment to ask the sentinels.
    if context.lease.objection().is_none() {
        let _ = tokio::time::timeout(ANSWER_MAX, context.lease.until_sentinels_answer()).await;
    }
    let cluster = context.state.cluster();
    let from = request.from.as_deref();
    let gathered = gather_unowned(context, &cluster, from).await?;
    recover_by(context, audit, request, &cluster, gathered).await
}

/// Like [`recover`], with the result of [`gather`] for these records.
async fn recover_by(
    context: &Context,
    audit: Audit,
    request: RecoveryRequest,
    cluster: &Cluster,
    (mut evidence, witnesses): (Evidence, Vec<String>),
) -> Result<Recovery, Failure> {
    evidence.names = names(cluster, &evidence).await;
    let trust = context.lease.trust();
    let mut attempt = Attempt::begin(cluster, trust, request, evidence).map_err(Failure::new)?;
    masters::until_confirmed(context, cluster, &attempt).await?;
    let masters = attempt.masters(&witnesses).map_err(Failure::new)?;
    let unread = masters::read(context, &masters, &mut attempt).await;
    let (mode, at) = (context.settings.write_ack(), host::now_rfc3339());
    let decision = attempt.finish(&unread, mode, at).map_err(Failure::new)?;
    let is_stored = decision.edit.is_some();
    if let Some(edit) = decision.edit {
        match decision.by_operator {
            true => context.state.confirm(audit, edit).await?,
            false => context.state.recover(audit, edit).await?,
        };
    }
    Ok(Recovery {
        witnesses,
        is_stored,
        ..decision.report
    })
}

/// Makes the witnesses accept the records as they are.
pub(crate) async fn keep(
    context: &Context,
    audit: Audit,
    request: RecoveryRequest,
) -> Result<Recovery, Failure> {
    let cluster = context.state.cluster();
    let (evidence, witnesses) = gather_unowned(context, &cluster, request.from.as_deref()).await?;
    if request.confirm {
        let decide = move |it: &Cluster| Ok(vec![recover::keep(it, &evidence)]);
        context.state.confirm(audit, decide).await?;
    }
    Ok(Recovery {
        witnesses,
        is_stored: request.confirm,
        ..Recovery::default()
    })
}

/// Like [`gather`], but fails if what it finds may belong to another running dashboard.
async fn gather_unowned(
    context: &Context,
    cluster: &Cluster,
    from: Option<&str>,
) -> Result<(Evidence, Vec<String>), Failure> {
    from.map_or(Ok(()), crate::peers::names::check_length)?;
    let (mut evidence, mut lines) = gather(context, cluster, from).await?;
    if evidence.other_user().is_some() {
        tokio::time::sleep(STOPPED_AFTER).await;
        (evidence, lines) = gather(context, cluster, from).await?;
    }
    let refusal = evidence.other_user().map(Failure::new);
    refusal.map_or(Ok((evidence, lines)), Err)
}

/// Asks the processes on record, the one that objects, the one at `from`, and all that they know.
/// Also returns a line about each.
async fn gather(
    context: &Context,
    cluster: &Cluster,
    from: Option<&str>,
) -> Result<(Evidence, Vec<String>), Failure> {
    let mut next = first_witnesses(context, cluster, from);
    let (mut evidence, mut lines, mut asked) = (Evidence::default(), Vec::new(), BTreeSet::new());
    // The id of the first process that has one: that at `from`, or else the one that objects.
    let mut id: Option<ProductId> = None;
    while !next.is_empty() && asked.len() < WITNESSES_MAX {
        next.retain(|it| asked.insert(it.0.clone()));
        let wave = std::mem::take(&mut next);
        let answers = join_all(wave.iter().map(|(addr, kind)| ask(context, addr, *kind))).await;
        for ((addr, _), answer) in wave.iter().zip(answers) {
            let mut note = |kind: &str, stamp: Stamp| {
                id = id.or(stamp.id);
                let shown = ProductId::format_optional(stamp.id);
                lines.push(format!(
                    "{kind} {addr}: id {shown}, version {}",
                    stamp.version
                ));
            };
            match answer {
                Ok(Answer::Proxy(found, is_led, rival)) => {
                    let conflict = cluster.stamp().conflict(found.stamp);
                    evidence.rival = evidence.rival.or(conflict.and(rival));
                    let is_listed = cluster.proxy(&found.record.token).is_ok();
                    if is_led && !is_listed && found.stamp.id != cluster.stamp().id {
                        evidence.led_proxy = Some(addr.clone());
                    }
                    note("proxy", found.stamp);
                    next.extend(of_kind(found.peers.iter().flatten(), Kind::Proxy));
                    next.extend(of_kind(&found.sentinels, Kind::Sentinel));
                    evidence.proxies.push(*found);
                }
                Ok(Answer::Sentinel(found)) => {
                    note("sentinel", found.stamp);
                    next.extend(of_kind(&found.peers, Kind::Sentinel));
                    evidence.sentinels.push(found);
                }
                Err(why) if from == Some(addr) => {
                    return Err(Failure::new(format!(
                        "{addr} answers neither as a proxy of this product nor as a sentinel: {why}"
                    )));
                }
                Err(why) => lines.push(format!("{addr}: {why}")),
            }
        }
    }
    let own = cluster.stamp();
    let mut proxies = evidence.proxies.iter();
    let own_proxy = proxies.find(|it| own.id.is_some() && it.stamp.id == own.id);
    evidence.own_proxy = own_proxy.map(|it| it.record.admin_addr.clone());
    evidence.retain(id);
    let shown = ProductId::format_optional(own.id);
    lines.insert(0, format!("records: id {shown}, version {}", own.version));
    Ok((evidence, lines))
}

fn first_witnesses(
    context: &Context,
    cluster: &Cluster,
    from: Option<&str>,
) -> Vec<(String, Kind)> {
    let objection = context.lease.objection().map(|it| it.witness);
    let objecting = objection.as_deref().and_then(|it| it.split(' ').nth(1));
    let objecting = objecting.filter(|it| it.parse::<Addr>().is_ok());
    let named = from.into_iter().chain(objecting);
    let named = named.map(|it| (it.to_owned(), Kind::Either));
    let proxies = cluster.proxies().map(|it| &it.admin_addr);
    let sentinels = &cluster.sentinel().servers;
    named
        .chain(of_kind(proxies, Kind::Proxy))
        .chain(of_kind(sentinels, Kind::Sentinel))
        .collect()
}

fn of_kind<'a>(
    addrs: impl IntoIterator<Item = &'a String>,
    kind: Kind,
) -> impl Iterator<Item = (String, Kind)> {
    addrs.into_iter().map(move |it| (it.clone(), kind))
}

async fn ask(context: &Context, addr: &str, kind: Kind) -> Result<Answer, String> {
    // A sentinel logs an HTTP request as an attack, so it is asked first.
    let as_sentinel = match kind {
        Kind::Proxy => Err(String::new()),
        Kind::Sentinel | Kind::Either => {
            let asked = ask_sentinel(context, addr).await;
            asked.map(Answer::Sentinel).map_err(|it| it.to_string())
        }
    };
    match as_sentinel {
        Err(_) if kind != Kind::Sentinel => ask_proxy(context, addr).await,
        answer => answer,
    }
}

async fn ask_proxy(context: &Context, addr: &str) -> Result<Answer, String> {
    let api = &context.proxies;
    let read = async {
        let record = api.meet(addr).await?;
        let (known, is_current) = witnesses::read_proxy(context, addr).await?;
        let slots = api.open(addr, "slots").await?;
        let stats: ProxyStats = api.open(addr, "stats").await?;
        Ok((record, known, is_current, slots, stats))
    };
    let read: Result<_, codis_runtime::http::ClientError> = read.await;
    let (record, known, is_current, slots, stats) = read.map_err(|it| it.to_string())?;
    if record.product_name != context.settings.product_name {
        return Err(format!("it belongs to product {}", record.product_name));
    }
    let found = ProxyEvidence {
        record,
        stamp: known.stamp,
        revision: stats.table_revision,
        slots,
        behind: known.behind,
        opened: known.opened,
        sentinels: stats.sentinels.servers,
        peers: is_current.then_some(known.peers),
        write_ack: stats.write_ack.unwrap_or(0),
        is_fenced: stats.fenced,
    };
    let rival = known
        .dashboards
        .into_iter()
        .find(|it| *it != context.model.admin_addr);
    Ok(Answer::Proxy(Box::new(found), known.is_led, rival))
}

async fn ask_sentinel(context: &Context, addr: &str) -> Result<SentinelEvidence, peer::Error> {
    let (product, login) = (
        &context.settings.product_name,
        context.settings.sentinel_login(),
    );
    let (mut peer, _) = match peer::first_login(addr, &login, ANSWER_MAX).await {
        Err(peer::Error::WrongPassword { .. }) => (
            sentinels::connect(addr, &login, ANSWER_MAX).await?,
            BTreeMap::new(),
        ),
        met => met?,
    };
    let seen = watchlist::of_product(product, peer.masters().await?);
    let mut found = SentinelEvidence {
        addr: addr.to_owned(),
        stamp: stamps::of(&seen, None).0,
        ..SentinelEvidence::default()
    };
    let mut peers = BTreeSet::new();
    for (name, fields) in seen {
        let group = monitored_group(product, &name).unwrap_or_default();
        let replicas = peer.slaves(&name).await?;
        found
            .replicas
            .insert(group, replicas.iter().filter_map(addr_of).collect());
        let mut command = redis::cmd("SENTINEL");
        let others: Vec<peer::Fields> = peer.call(command.arg("SENTINELS").arg(&name)).await?;
        peers.extend(others.iter().filter_map(addr_of));
        found.monitors.insert(group, fields);
    }
    found.peers = peers.into_iter().collect();
    Ok(found)
}

/// Returns the host names in the records and the slot tables, by the address that each resolves to.
async fn names(cluster: &Cluster, evidence: &Evidence) -> BTreeMap<String, String> {
    let servers = cluster
        .groups()
        .flat_map(|it| &it.servers)
        .map(|it| &it.addr);
    let mut all = BTreeSet::from_iter(servers.chain(&cluster.sentinel().servers));
    for slot in evidence.proxies.iter().flat_map(|it| &it.slots) {
        all.extend(slot.server_ids.keys().chain([&slot.backend_addr]));
    }
    let resolve = async |name: &String| {
        let addr: Addr = name.parse().ok()?;
        let ip = resolve_ip(&addr).await.ok()?;
        let numeric = Addr::new(ip, addr.port()).to_string();
        (numeric != *name).then(|| (numeric, name.clone()))
    };
    join_all(all.into_iter().map(resolve))
        .await
        .into_iter()
        .flatten()
        .collect()
}
