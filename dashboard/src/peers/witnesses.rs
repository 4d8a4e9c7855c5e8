//! Asks proxies and sentinels what they know about the records and the masters.
//!
//! The machine decides what follows from their stamps, and [`codis_topom::sentinels::confirm`] from
//! their masters.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use codis_core::api::{ProxyWitness, SentinelStats, Slot};
use codis_core::epoch::Epoch;
use codis_core::in_sync;
use codis_core::paths::monitor_name;
use codis_core::stamp::{Conflict, Stamp};
use codis_runtime::http::ClientError;
use codis_runtime::{beat, peer};
use codis_topom::Cluster;
use codis_topom::dashboard::{Input, Task, Testimony, Witness};
use codis_topom::sentinels::adopt;
use codis_topom::sentinels::confirm::{self, Unconfirmed, Word};
use codis_topom::sentinels::watchlist::{Fields, stamps};
use codis_topom::servers::orders::Order;
use tokio::time::Instant;

use crate::base::failure::Failure;
use crate::peers::orders::fence;
use crate::peers::withheld::standing;
use crate::term::context::Context;
use crate::term::polls::names::addr_of;
use crate::term::state::Audit;

/// How long a command waits for the polls to confirm a master.
const CONFIRM_MAX: Duration = Duration::from_secs(3);
/// How often the polls are read meanwhile.
const CONFIRM_EVERY: Duration = Duration::from_millis(50);
/// How often the masters of the proxies are compared with the records.
const ADOPT_EVERY: Duration = Duration::from_secs(1);
/// How often the version in the coordinator is compared with that in memory.
const COMPARE_EVERY: Duration = Duration::from_secs(2);

/// Reads what a proxy knows about the records. The flag is false for Codis 3.2, which knows
/// nothing.
pub(crate) async fn read_proxy(
    context: &Context,
    addr: &str,
) -> Result<(ProxyWitness, bool), ClientError> {
    match context.proxies.open(addr, "witness").await {
        Err(error) if error.is_answer() => Ok((ProxyWitness::default(), false)),
        read => read.map(|it| (it, true)),
    }
}

/// Passes the stamp of a proxy that need not be on record to the machine.
///
/// # Errors
/// It does not answer, or must not receive the slots of these records.
pub(crate) async fn examine_proxy(context: &Context, addr: &str) -> Result<(), String> {
    let read = read_proxy(context, addr).await;
    let (known, _) = read.map_err(|error| error.to_string())?;
    let (cluster, witness) = (context.state.cluster(), Witness::Proxy(addr.to_owned()));
    let conflict = cluster.stamp().conflict(known.stamp);
    let is_listed = cluster.proxies().any(|it| it.admin_addr == addr);
    if conflict == Some(Conflict::Foreign) && known.is_led && !is_listed {
        let text = "it serves another product with this name; use another product_name, or run \
                    codis-admin records recover if the dashboard of that product has just stopped";
        return Err(text.to_owned());
    }
    if let Some(conflict) = conflict {
        testify(context, witness, (known.stamp, None)).await;
        return Err(refusal(
            conflict,
            addr,
            "restart it without its ha_cache file",
        ));
    }
    // A proxy without a stamp may be the last one that has the slot table.
    if known.stamp.id.is_none() && cluster.stamp().version == 0 && !has_servers(&cluster) {
        let slots: Vec<Slot> = context
            .proxies
            .open(addr, "slots")
            .await
            .unwrap_or_default();
        if slots.iter().any(|it| !it.backend_addr.is_empty()) {
            return Err(refusal(Conflict::Foreign, addr, "restart it"));
        }
    }
    Ok(())
}

fn has_servers(cluster: &Cluster) -> bool {
    cluster.groups().any(|it| !it.servers.is_empty())
}

/// Checks that a sentinel with these monitors may be configured from the records.
///
/// # Errors
/// It has seen newer records, or those of another product.
pub(crate) fn check_sentinel(
    context: &Context,
    addr: &str,
    seen: &BTreeMap<String, Fields>,
) -> Result<(), String> {
    let cluster = context.state.cluster();
    let own = cluster.stamp();
    let conflict = own.conflict(stamps::of(seen, own.id).0);
    let was_removed = cluster.placement().removed_sentinels().any(|it| it == addr);
    if was_removed && conflict == Some(Conflict::Newer) {
        return Err(format!(
            "it was removed by force, and knows records that these lack. After a takeover, those \
             are the lost site's: stop it, delete its state directory, and start it again. \
             Otherwise run codis-admin records recover --from {addr}"
        ));
    }
    let reuse = "use another product_name or other sentinels";
    conflict.map_or(Ok(()), |it| Err(refusal(it, addr, reuse)))
}

fn refusal(conflict: Conflict, addr: &str, otherwise: &str) -> String {
    let recover = format!("run codis-admin records recover --from {addr}");
    match conflict {
        Conflict::Newer => format!("it has seen newer records than these; {recover}"),
        Conflict::Foreign => format!(
            "it belongs to other records of a product with this name. If those are lost, \
             {recover}; otherwise {otherwise}"
        ),
    }
}

/// Passes a stamp, and the version on a sentinel's disk, to the machine.
pub(crate) async fn testify(
    context: &Context,
    witness: Witness,
    (stamp, stored): (Stamp, Option<u64>),
) {
    let testimony = Testimony {
        witness,
        stamp,
        stored,
    };
    context.state.happened(Input::Testified(testimony)).await;
}

/// Passes the stamp of a sentinel with these monitors to the machine.
pub(crate) async fn testify_sentinel(
    context: &Context,
    addr: &str,
    seen: &BTreeMap<String, Fields>,
) {
    let shown = stamps::of(seen, context.state.cluster().stamp().id);
    testify(context, Witness::Sentinel(addr.to_owned()), shown).await;
}

/// Returns the groups whose master on record the last polls do not confirm.
pub(crate) fn unconfirmed(context: &Context, cluster: &Cluster) -> BTreeMap<u32, Unconfirmed> {
    unconfirmed_by(context, cluster, |_| true)
}

/// Like [`unconfirmed`], but only with the sentinels that count.
fn unconfirmed_by(
    context: &Context,
    cluster: &Cluster,
    counts: fn(&SentinelStats) -> bool,
) -> BTreeMap<u32, Unconfirmed> {
    if !cluster.has_sentinels() {
        return BTreeMap::new();
    }
    let polls = &context.polls;
    let sentinels = cluster.sentinel().servers.iter();
    let sentinels =
        Vec::from_iter(sentinels.filter_map(|it| Some((it, polls.shared_sentinel(it)?))));
    let claims = proxy_claims(context, cluster);
    let check = |group: u32| {
        let name = monitor_name(&context.settings.product_name, group);
        let word = |addr: &str, fields: &Fields| {
            let epoch = fields.get("config-epoch").and_then(|it| it.parse().ok());
            let is_same = polls.is_about(fields, cluster.master(group));
            Word {
                witness: format!("sentinel {addr}"),
                other: addr_of(fields).filter(|_| !is_same),
                epoch: Epoch(epoch.unwrap_or(0)),
            }
        };
        let words = sentinels.iter().filter(|it| counts(&it.1));
        let words = words.map(|(addr, it)| Some(word(addr, &it.sentinel.get(&name)?.master)));
        let of_proxies = claims.get(&group).map_or(&[][..], Vec::as_slice);
        let checked = confirm::master(cluster, group, &Vec::from_iter(words), of_proxies);
        Some((group, checked.err()?))
    };
    cluster.groups().filter_map(|it| check(it.id)).collect()
}

/// Returns the masters that proxies hold instead of those on record, by group.
fn proxy_claims(context: &Context, cluster: &Cluster) -> BTreeMap<u32, Vec<Word>> {
    let mut claims: BTreeMap<u32, Vec<Word>> = BTreeMap::new();
    for proxy in cluster.proxies() {
        let held = context
            .polls
            .proxy_masters(&proxy.token)
            .unwrap_or_default();
        for claim in adopt::others_at_proxy(cluster, &held, |it| context.polls.on_record(it)) {
            claims.entry(claim.group).or_default().push(Word {
                witness: format!("proxy {}", proxy.admin_addr),
                other: Some(claim.master),
                epoch: claim.epoch,
            });
        }
    }
    claims
}

/// Waits briefly until the master of a server's group is confirmed.
///
/// # Errors
/// It is not, so the server must not be made its replica.
pub(crate) async fn confirm_master(context: &Context, server: &str) -> Result<(), Failure> {
    if context.state.cluster().placement().uses_spares()
        && let Ok(mut peer) = context
            .connect(server, crate::peers::servers::ANSWER_MAX)
            .await
        && let Ok(Some(product)) = crate::peers::spare_marks::foreign(context, &mut peer).await
    {
        return Err(Failure::new(format!(
            "server-[{server}] belongs to another cluster, [{product}]; remove it from this one"
        )));
    }
    let deadline = Instant::now() + CONFIRM_MAX;
    loop {
        let Some(why) = objection(context, server).await else {
            return Ok(());
        };
        if Instant::now() >= deadline {
            return Err(Failure::new(format!(
                "server-[{server}] may have the newest data, and keeps its role: {why}; \
                 --force changes the role anyway"
            )));
        }
        tokio::time::sleep(CONFIRM_EVERY).await;
    }
}

/// Returns why `server` must not follow the master on record, with advice.
async fn objection(context: &Context, server: &str) -> Option<String> {
    let cluster = context.state.cluster();
    let group = cluster.find_server(server)?.0.id;
    if let Some(why) = unconfirmed(context, &cluster).remove(&group) {
        return Some(format!(
            "{why}. Make sure that this dashboard reaches the sentinels"
        ));
    }
    let master = cluster.master(group);
    let has_set = cluster.fence().sync && cluster.has_sentinels() && cluster.is_in_use(group);
    if !has_set {
        return None;
    }
    if server == master {
        let opened = fence::open(context, server, Some(Order::Lead), None, CONFIRM_MAX).await;
        return opened.err().map(|it| peer::Error::from(it).to_string());
    }
    // A sentinel that has lost its state may have forgotten a failover.
    let votes = |it: &SentinelStats| !it.stats.contains_key("sentinel_rejoining");
    if let Some(why) = unconfirmed_by(context, &cluster, votes).remove(&group) {
        return Some(format!(
            "{why}. Repeat the command when the others have rejoined"
        ));
    }
    let (of_master, of_server) = tokio::join!(standing(context, master), standing(context, server));
    let monitor = monitor_name(&context.settings.product_name, group);
    let is_safe = context.polls.newest_set(&monitor).is_some_and(|set| {
        in_sync::may_replicate(
            &set.history,
            of_master.as_ref().map(|it| &it.history),
            of_server
                .as_ref()
                .map(|it| &it.history_before)
                .filter(|it| !it.is_empty()),
        )
    });
    (!is_safe).then(|| {
        format!(
            "the master {master} may lack acknowledged writes. Repeat the command when the \
             group accepts writes again"
        )
    })
}

/// Adopts the masters that only proxies report, until the term ends.
pub(crate) async fn adopt_from_proxies(context: Arc<Context>) {
    loop {
        beat::next(ADOPT_EVERY).await;
        let cluster = context.state.cluster();
        let is_newer = |(group, words): (&u32, &Vec<Word>)| {
            words.iter().any(|it| it.epoch > cluster.epoch(*group))
        };
        let may_store = cluster.has_sentinels() && context.store.health().error.is_none();
        if may_store && proxy_claims(&context, &cluster).iter().any(is_newer) {
            let adopted = context
                .state
                .run(Audit::own("adopt"), Task::AdoptFromProxies);
            if let Err(error) = adopted.await {
                tracing::warn!(%error, "cannot adopt the master that a proxy reports");
            }
        }
    }
}

/// Reloads the records if the coordinator goes back in time, until the term ends.
pub(crate) async fn watch_store(context: Arc<Context>) {
    loop {
        beat::next(COMPARE_EVERY).await;
        let own = context.state.cluster().stamp().version;
        if context.store.version().await.is_ok_and(|it| it < own)
            && let Err(error) = context.state.reload().await
        {
            tracing::warn!(%error, "the records have gone back in time, and cannot be reloaded");
        }
    }
}
