//! Drains hosts, keeps masters off them, and balances masters. [`codis_topom::placement::hosts`]
//! decides.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use codis_core::addr::host_of;
use codis_core::api::{Overview, Stats, Status, Switchover};
use codis_core::model::Group;
use codis_core::records::Drain;
use codis_core::sickness::Sickness;
use codis_core::topology::parking;
use codis_runtime::peer::{Error, Fields};
use codis_topom::edit::{self, Lent};
use codis_topom::groups::inquiry::Silent;
use codis_topom::judge::{self, Product};
use codis_topom::placement::hosts::{self, Hosts, Others};
use codis_topom::{Cluster, Refusal};
use futures_util::{StreamExt as _, stream};
use tokio::time::{Instant, sleep};

use crate::base::failure::{Failure, Kind};
use crate::operations::{groups, promote};
use crate::peers::identities::setting;
use crate::peers::servers;
use crate::term::context::Context;
use crate::term::polls::unixtime;
use crate::term::state::Audit;
use crate::watchers::placement::others;
use crate::watchers::{replication, stats};

const CHECK_EVERY: Duration = Duration::from_millis(500);
/// The pause after a switchover has failed, since each attempt may hold writes.
const RETRY_PAUSE: Duration = Duration::from_secs(10);
/// How long a drain waits for its effects.
const DRAIN_MAX: Duration = Duration::from_secs(45);
/// How long the proxies may take to confirm a new master.
const CONFIRM_MAX: Duration = Duration::from_secs(5);
const SWITCHOVERS_AT_ONCE: usize = 4;
/// Those groups serve no client, so their promotions delay none.
const TAKEOVERS_AT_ONCE: usize = 64;

/// The product as of the last polls.
struct Polled(Status, Stats);

impl Polled {
    fn read(context: &Context) -> Self {
        let overview: Overview = stats::overview(context);
        let stats = overview.stats.clone();
        Self(Status::of(overview, unixtime()), stats)
    }

    fn hosts<'a>(&'a self, cluster: &'a Cluster) -> Hosts<'a> {
        Hosts {
            status: &self.0,
            stats: &self.1,
            drained: cluster
                .maintenance()
                .drained
                .keys()
                .map(String::as_str)
                .collect(),
        }
    }

    /// Returns what still keeps a drained host in use.
    fn remaining(&self, host: &str) -> Vec<String> {
        let product = Product::observed(&self.0, &self.1);
        let groups = self.0.groups.iter();
        let groups = groups.filter(|it| product.groups[&it.id].is_used);
        let masters = groups.filter_map(|it| Some((it.id, it.servers.first()?)));
        let masters = masters.filter(|it| host_of(&it.1.addr) == host);
        let masters = masters.map(|(id, it)| format!("{} is the master of group {id}", it.addr));
        let proxies = self
            .0
            .proxies
            .iter()
            .filter(|it| host_of(&it.admin_addr) == host);
        let ready = proxies.filter_map(|proxy| {
            let figures = self.1.proxy.stats.get(&proxy.token)?.stats.as_ref()?;
            let advice = figures
                .membership
                .map_or(", and too old to change that", |_| "");
            let text = format!("proxy {} is ready{advice}", proxy.admin_addr);
            (figures.ready != Some(false)).then_some(text)
        });
        let unsaved = self.1.unsaved_beside(host).into_iter();
        let unsaved = unsaved.map(|it| format!("{it} is still writing its append-only file"));
        masters.chain(ready).chain(unsaved).collect()
    }
}

/// Returns what a change would break, as of the last polls.
pub(crate) fn harms(context: &Context, change: impl FnOnce(&mut Product)) -> Vec<String> {
    let (polled, cluster) = (Polled::read(context), context.state.cluster());
    let hosts = polled.hosts(&cluster);
    let mut before = hosts.product(&Others::default(), None);
    hosts
        .evacuations()
        .iter()
        .for_each(|it| before.promote(&it.to));
    let mut after = before.clone();
    change(&mut after);
    let harms = judge::harms(&before, &after);
    harms.iter().map(ToString::to_string).collect()
}

/// Checks and records a drain, and waits for its effects. Returns warnings.
pub(crate) async fn drain(
    context: &Context,
    audit: Audit,
    (host, note): (String, String),
    is_forced: bool,
) -> Result<Vec<String>, Failure> {
    crate::watchers::pollers::coordinators::check(context).await;
    let (others, polled) = (others(context), Polled::read(context));
    let drain = Drain {
        by: audit.who.name().to_owned(),
        at: unixtime(),
        note,
    };
    let name = host.clone();
    let decide = move |cluster: &Cluster| {
        let mut hosts = polled.hosts(cluster);
        let known = hosts.known(&others);
        let mut retired = cluster.placement().retired.keys();
        if !known.contains(name.as_str()) && !retired.any(|it| host_of(it) == name) {
            return Err(Refusal::HostMissing(Vec::from_iter(known).join(", ")));
        }
        hosts.drained.insert(&name);
        let obstacles = hosts.obstacles(&name, &others);
        if !obstacles.is_empty() && !is_forced {
            return Err(Refusal::HostNeeded(obstacles.join("; ")));
        }
        Ok(edit::drain_host(cluster, name.clone(), Some(drain)))
    };
    context.state.edit(audit, decide).await?;
    let deadline = Instant::now() + DRAIN_MAX;
    loop {
        sleep(CHECK_EVERY).await;
        let (polled, cluster) = (Polled::read(context), context.state.cluster());
        let remaining = polled.remaining(&host);
        let is_stuck = is_forced && polled.hosts(&cluster).evacuations().is_empty();
        if remaining.is_empty() || is_stuck {
            return Ok(remaining);
        }
        if Instant::now() >= deadline {
            return Err(Kind::Partial.failure(format!(
                "do not stop {host} yet: {}. The drain continues; see codis-admin status, and \
                 repeat this command",
                remaining.join("; ")
            )));
        }
    }
}

/// Returns true if a process of the product is on this host.
pub(crate) fn is_known(context: &Context, host: &str) -> bool {
    let hosts = stats::status(context).hosts;
    hosts.iter().any(|it| it.host == host)
}

/// Refuses to move a master that serves to a drained host, or to a zone that it would leave again.
/// Refuses to replace a lost one by an empty server, if a standby may have keys.
pub(crate) fn check_promotion(
    context: &Context,
    (group, server): &(u32, String),
) -> Result<(), Failure> {
    let cluster = context.state.cluster();
    let is_drained = |addr| cluster.maintenance().drained.contains_key(host_of(addr));
    let (master, host) = (cluster.master(*group), host_of(server));
    let zone = |addr: &str| cluster.zone_at(addr).unwrap_or_default();
    let is_parked = |info: Fields| info.get("master_addr") == Some(&parking().to_string());
    let why = if context.polls.server(master).is_none_or(is_parked) {
        let Some(standby) = emptied_standby(context, *group, server) else {
            return Ok(());
        };
        format!(
            "{server} has no keys, so the standby replica {standby} would lose its own: promote \
             that one, or run codis-admin zone takeover {}. If it is permanently lost, remove it \
             from the group first",
            zone(&standby)
        )
    } else if is_drained(server) && !is_drained(master) {
        format!(
            "host {host} is drained, so it gets no master: run codis-admin host resume {host} first"
        )
    } else if cluster.is_distant(server) {
        let zone = zone(server);
        format!("{server} is in the standby zone {zone}: run codis-admin zone switch {zone}")
    } else if cluster.role_at(server) > cluster.role_at(master) && !is_drained(master) {
        let zone = zone(master);
        format!("the masters stay in zone {zone}: run codis-admin zone prefer {zone} --unset first")
    } else {
        return Ok(());
    };
    Err(Failure::new(why))
}

/// Returns a standby replica that may have keys, if `server` answers and has none.
fn emptied_standby(context: &Context, group: u32, server: &str) -> Option<String> {
    let has_keys = |addr: &str| Some(!context.polls.fields_with(addr, "db")?.is_empty());
    let cluster = context.state.cluster();
    let mut addrs = cluster.group(group).ok()?.servers.iter().map(|it| &it.addr);
    let holder = addrs.find(|addr| cluster.is_distant(addr) && has_keys(addr) != Some(false))?;
    (has_keys(server) == Some(false)).then(|| holder.clone())
}

/// Returns why a promotion would do harm. A newer version is no reason: upgrades need that.
pub(crate) fn harms_of_promotion(
    context: &Context,
    (group, server): &(u32, String),
) -> Vec<String> {
    let (Polled(_, stats), cluster) = (Polled::read(context), context.state.cluster());
    let [old, new] = [cluster.master(*group), server].map(|it| judge::Server::polled(it, &stats));
    Vec::from_iter(judge::of_successor(&old, &new).map(|it| it.1))
}

/// Returns the switchovers that would spread the masters evenly.
pub(crate) fn plan_balance(context: &Context) -> Vec<Switchover> {
    Polled::read(context)
        .hosts(&context.state.cluster())
        .balance()
}

/// Runs switchovers. Fails with the first error, after all have ended.
pub(crate) async fn switch(
    context: &Arc<Context>,
    audit: &Audit,
    moves: Vec<Switchover>,
) -> Result<(), Failure> {
    promote_all(context, audit, moves, Silent::MayLive).await
}

/// Like [`switch`]. `silent` decides whether masters that do not answer may be replaced at a loss.
pub(crate) async fn promote_all(
    context: &Arc<Context>,
    audit: &Audit,
    moves: Vec<Switchover>,
    silent: Silent,
) -> Result<(), Failure> {
    let switch = |Switchover { group, to, .. }: Switchover| async move {
        let whom = (group, to.clone());
        let mut outcome = promote::promote(context, audit.clone(), whom, silent).await;
        if outcome
            .as_ref()
            .is_err_and(|late| late.kind() == Kind::ProxiesBehind)
        {
            // The route returns its switchovers only if it succeeds, so its caller cannot wait.
            let view = context.state.view();
            let slots = view.cluster.slot_ids(group);
            outcome = groups::settled(context, &slots, view.revision, CONFIRM_MAX).await;
        }
        outcome.map_err(|error| {
            error
                .kind()
                .failure(format!("cannot promote {to}: {error}"))
        })
    };
    let at_once = match silent == Silent::IsDead {
        true => TAKEOVERS_AT_ONCE,
        false => SWITCHOVERS_AT_ONCE,
    };
    let switched = stream::iter(moves.clone())
        .map(switch)
        .buffer_unordered(at_once);
    let outcomes: Vec<_> = switched.collect().await;
    let Some(failure) = outcomes.into_iter().find_map(Result::err) else {
        return Ok(());
    };
    let cluster = context.state.cluster();
    let made = moves
        .iter()
        .filter(|one| cluster.master(one.group) == one.to);
    let made =
        Vec::from_iter(made.map(|one| format!("{} was promoted in group {}", one.to, one.group)));
    // The traces of the request do not tell its switchovers apart.
    let kind = match made.len() {
        0 => failure.kind(),
        count if count == moves.len() => Kind::Partial,
        _ => Kind::Unanswered,
    };
    Err(kind.failure(failure.to_string()).with_warnings(made))
}

/// Moves the masters off drained hosts and full disks, and to the zones with the best role, until
/// the term ends.
pub(crate) async fn evacuate(context: Arc<Context>) {
    loop {
        sleep(CHECK_EVERY).await;
        let cluster = context.state.cluster();
        let drained = &cluster.maintenance().drained;
        let mut masters = cluster.groups().map(|it| cluster.master(it.id));
        let has_better_zone = |group: &Group| {
            let role = cluster.role_at(cluster.master(group.id));
            let mut servers = group.servers.iter();
            servers.any(|it| cluster.role_at(&it.addr) < role)
        };
        let has_full_disk = |group: &Group| {
            replication::sickness(&context, cluster.master(group.id)) == Some(Sickness::DiskFull)
        };
        let (what, warning) = if masters.any(|it| drained.contains_key(host_of(it))) {
            ("host/drain", "a master stays on a drained host")
        } else if cluster.groups().any(has_full_disk) {
            ("group/full-disk", "a master stays on its full disk")
        } else if cluster.groups().any(has_better_zone) {
            ("zone/switch", "a master stays in its zone")
        } else {
            continue;
        };
        let moves = Polled::read(&context).hosts(&cluster).relocations();
        if let Err(error) = switch(&context, &Audit::own(what), moves).await {
            tracing::warn!(%error, "{warning}; retrying");
            sleep(RETRY_PAUSE).await;
        }
    }
}

/// Makes the replicas of drained hosts the last choice of a failover, until the term ends.
pub(crate) async fn rank_replicas(context: Arc<Context>) {
    let mut tried: BTreeMap<String, (bool, Instant)> = BTreeMap::new();
    // A master's INFO has no priority, so that of a promoted replica is remembered.
    let mut last: BTreeMap<String, u32> = BTreeMap::new();
    loop {
        sleep(CHECK_EVERY).await;
        tried.retain(|_, (_, at)| at.elapsed() < RETRY_PAUSE);
        let cluster = context.state.cluster();
        // A promotion through stock sentinels restores the priorities that it has found.
        let groups = cluster.groups();
        let groups = groups.filter(|it| edit::lent(&cluster, it.id, Lent::Promotion).is_empty());
        let addrs: Vec<&String> = groups
            .flat_map(|it| &it.servers)
            .map(|it| &it.addr)
            .collect();
        last.retain(|addr, _| cluster.find_server(addr).is_some());
        for addr in addrs {
            let is_drained = cluster.maintenance().drained.contains_key(host_of(addr));
            last.extend(context.polls.priority(addr).map(|it| (addr.clone(), it)));
            let polled = last.get(addr).copied();
            if polled.is_none_or(|it| hosts::priority(it, is_drained) == it)
                || tried.get(addr).is_some_and(|it| it.0 == is_drained)
            {
                continue;
            }
            tried.insert(addr.clone(), (is_drained, Instant::now()));
            match rank(&context, addr, is_drained).await {
                Ok(wanted) => drop(last.insert(addr.clone(), wanted)),
                Err(error) => {
                    tracing::warn!(server = addr, %error, "cannot set its priority; retrying");
                }
            }
        }
    }
}

/// Corrects the priority of a server, and returns it.
async fn rank(context: &Context, addr: &str, is_drained: bool) -> Result<u32, Error> {
    let mut peer = context.connect(addr, servers::ANSWER_MAX).await?;
    let present = setting(&mut peer, "slave-priority").await?;
    let present = present.and_then(|it| it.parse().ok()).unwrap_or(0);
    let wanted = hosts::priority(present, is_drained);
    if wanted == present {
        return Ok(wanted);
    }
    let what = if is_drained {
        "host/drain"
    } else {
        "host/resume"
    };
    servers::set_priority(context, &Audit::own(what), addr, wanted).await?;
    Ok(wanted)
}
