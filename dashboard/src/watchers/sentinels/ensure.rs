//! Syncs one sentinel with the records: reads its monitors, compares them by
//! [`codis_topom::sentinels::watchlist`], and sends the commands that correct them.

use std::collections::BTreeMap;

use codis_core::release::Release;
use codis_core::time::Time;
use codis_topom::Cluster;
use codis_topom::dashboard::{Input, Task};
use codis_topom::placement::sites;
use codis_topom::sentinels::watchlist::{
    self, Leasing, Options, Order, Plan, Wanted, Watchlist, stamps,
};
use codis_topom::sentinels::write_ack;
use redis::Value;

use super::command::command;
use super::epoch;
use super::wanted::{add_polled, wanted};
use crate::base::config::Settings;
use crate::base::failure::Failure;
use crate::peers::withheld;
use crate::peers::{orders, witnesses};
use crate::term::context::Context;
use crate::term::state::Audit;
use codis_runtime::peer::{Error, Fields, Peer};
use codis_runtime::sentinels;

/// One sentinel and what is remembered of it.
#[derive(Debug)]
pub(crate) struct SentinelSync {
    addr: String,
    list: Watchlist,
    /// The removed sentinels in numbers, separated by commas.
    removed: String,
}

impl SentinelSync {
    /// A sentinel of which nothing is known yet.
    pub(super) fn new(addr: &str) -> Self {
        Self {
            addr: addr.to_owned(),
            list: Watchlist::default(),
            removed: String::new(),
        }
    }

    /// Resolves the addresses of the removed sentinels.
    pub(super) async fn resolve_removed(&mut self, cluster: &Cluster) {
        self.removed = super::wanted::removed_sentinels(cluster).await;
    }

    fn site_orders(
        &self,
        context: &Context,
        cluster: &Cluster,
        seen: &BTreeMap<String, Fields>,
    ) -> Vec<Order> {
        let product = (context.settings.product_name.as_str(), cluster);
        sites::orders(product, &context.polls.aliases(), &self.removed, seen)
    }

    /// Returns true if this is the process that was last configured.
    pub(crate) fn is_process(&self, run_id: &str) -> bool {
        self.list.is_process(run_id)
    }

    /// Returns the differences, based on a poll of the sentinel.
    pub(crate) fn compare(
        &mut self,
        now: Time,
        wanted: &[Wanted],
        (context, cluster): (&Context, &Cluster),
        seen: &BTreeMap<String, Fields>,
    ) -> Plan {
        let options = options(&context.settings, cluster);
        let mut plan = self.list.compare(now, wanted, &options, seen, false);
        plan.orders.extend(stamps::recorded_masters(wanted, seen));
        plan.orders.extend(stamp_orders(context, cluster, seen));
        plan.orders.extend(self.site_orders(context, cluster, seen));
        self.list.handle_plan(now, &plan);
        plan
    }

    /// Reads the sentinel's monitors and corrects what differs from `cluster`. With `at_once`, a
    /// wrong master is replaced without waiting for the sentinel's peers.
    pub(super) async fn ensure(
        &mut self,
        context: &Context,
        audit: &Audit,
        now: Time,
        (cluster, at_once): (&Cluster, bool),
    ) -> Result<(), Error> {
        let settings = &context.settings;
        let mut wanted = wanted(context, cluster).await?;
        add_polled(context, cluster, &mut wanted);
        let mut peer = connect(&self.addr, settings).await?;
        let mut seen = self.examine(context, audit, &mut peer).await?;
        let newer;
        let (mut cluster, mut held) = (cluster, BTreeMap::new());
        if wanted.iter().any(|one| !seen.contains_key(&one.name)) {
            held = adopt_first(context, audit, &seen).await?;
            newer = context.state.cluster();
            cluster = &newer;
            wanted = self::wanted(context, cluster).await?;
            add_polled(context, cluster, &mut wanted);
            wanted.retain(|it| !held.contains_key(&it.name));
        }
        let recorded = stamps::recorded_masters(&wanted, &seen);
        if record_masters(context, audit, &mut peer, &recorded).await? {
            seen = monitors(settings, &mut peer).await?;
        }
        // Only a monitor that exists shows which options it has, so a new one needs a second pass.
        // Writes to its group wait for that.
        for _ in 0..2 {
            let plan = self
                .list
                .compare(now, &wanted, &options(settings, cluster), &seen, at_once);
            for order in &plan.orders {
                if self.list.is_moot(order) {
                    continue;
                }
                let taken = give(context, audit, &mut peer, order).await?;
                self.list.handle_told(order, taken);
            }
            if let Some(order) = self.list.raise(&wanted, &seen) {
                let taken = give(context, audit, &mut peer, &order).await?;
                self.list.handle_told(&order, taken);
            }
            self.list.handle_plan(now, &plan);
            seen = monitors(settings, &mut peer).await?;
            let is_monitor = |order: &Order| matches!(order, Order::Monitor { .. });
            if !plan.orders.iter().any(is_monitor) {
                break;
            }
        }
        self.resolve_removed(cluster).await;
        for order in self.site_orders(context, cluster, &seen) {
            give(context, audit, &mut peer, &order).await?;
        }
        let stamp = stamp_orders(context, cluster, &seen);
        if store_stamp(context, audit, &mut peer, &stamp).await? {
            seen = monitors(settings, &mut peer).await?;
            witnesses::testify_sentinel(context, &self.addr, &seen).await;
        }
        self.report_leasing(context, &seen).await;
        held.into_values()
            .next()
            .map_or(Ok(()), |why| Err(Error::Refused(why)))
    }

    /// Returns the sentinel's monitors, after the machine has learnt what they show.
    async fn examine(
        &mut self,
        context: &Context,
        audit: &Audit,
        peer: &mut Peer,
    ) -> Result<BTreeMap<String, Fields>, Error> {
        let info = peer.info().await?;
        let release = Release::of_sentinel(&info);
        self.refuse_stock(context, audit, release).await?;
        let run_id = info.get("run_id").map_or("", String::as_str);
        self.list.handle_connected(run_id);
        let seen = monitors(&context.settings, peer).await?;
        witnesses::testify_sentinel(context, &self.addr, &seen).await;
        witnesses::check_sentinel(context, &self.addr, &seen).map_err(Error::Refused)?;
        // The floors that it has before any order show whether it has kept its state.
        self.report_leasing(context, &seen).await;
        Ok(seen)
    }

    /// Takes the monitors from a stock sentinel that has replaced ours under `"sync"`, because it
    /// could promote any replica. One that is only too old still votes, so it gets the orders.
    async fn refuse_stock(
        &self,
        context: &Context,
        audit: &Audit,
        release: Release,
    ) -> Result<(), Error> {
        if release == Release::Foreign
            && let Err(why) = crate::peers::write_ack::check_sentinel(context, &self.addr, release)
        {
            forget(context, audit, &self.addr).await?;
            return Err(Error::Refused(why));
        }
        Ok(())
    }

    /// Reports to the dashboard's machine whether the sentinel can fence slot tables.
    pub(crate) async fn report_leasing(&self, context: &Context, seen: &BTreeMap<String, Fields>) {
        let (leasing, floor) = Leasing::of(seen);
        let input = Input::Leasing {
            sentinel: self.addr.clone(),
            leasing,
            floor,
        };
        context.state.happened(input).await;
    }
}

/// A connection to a sentinel.
async fn connect(addr: &str, settings: &Settings) -> Result<Peer, Error> {
    let limit = settings.sentinel_client_timeout.duration();
    sentinels::connect(addr, &settings.sentinel_login(), limit).await
}

/// Adopts the failovers that only proxies know, before a sentinel gets new monitors. Returns the
/// monitors that must wait, each with the reason.
async fn adopt_first(
    context: &Context,
    audit: &Audit,
    seen: &BTreeMap<String, Fields>,
) -> Result<BTreeMap<String, String>, Error> {
    // A proxy that answers later than this may have missed the adoption.
    let proxies = withheld::proxies(context);
    let adopted = context.state.run(audit.clone(), Task::AdoptFromProxies);
    let refused = |failure: Failure| Error::Refused(failure.to_string());
    adopted.await.map_err(refused)?;
    Ok(withheld::monitors(context, seen, &proxies).await)
}

/// Returns the sentinel's monitors of this product.
async fn monitors(settings: &Settings, peer: &mut Peer) -> Result<BTreeMap<String, Fields>, Error> {
    Ok(watchlist::of_product(
        &settings.product_name,
        peer.masters().await?,
    ))
}

/// Sends the masters on record. Returns false if there are none.
async fn record_masters(
    context: &Context,
    audit: &Audit,
    peer: &mut Peer,
    all: &[Order],
) -> Result<bool, Error> {
    for order in all {
        // A stock sentinel gets only the floor.
        let outcome = give(context, audit, peer, order).await;
        optional(outcome.map(|_| Value::Nil))?;
    }
    Ok(!all.is_empty())
}

fn stamp_orders(
    context: &Context,
    cluster: &Cluster,
    seen: &BTreeMap<String, Fields>,
) -> Vec<Order> {
    let stamp = stamps::to_store(cluster.stamp(), context.lease.is_witnessed());
    stamps::orders(stamp, seen)
}

/// Sends the orders that store the stamp. Returns false if there are none.
async fn store_stamp(
    context: &Context,
    audit: &Audit,
    peer: &mut Peer,
    all: &[Order],
) -> Result<bool, Error> {
    for order in all {
        match command(order).filter(|_| stamps::is_version_only(order)) {
            // The change that has raised the version is in the audit log already.
            Some(command) => {
                orders::may_order(context)?;
                peer.call::<Value>(&command).await?;
            }
            None => drop(give(context, audit, peer, order).await?),
        }
    }
    Ok(!all.is_empty())
}

/// Makes one sentinel forget the product.
pub(crate) async fn forget(context: &Context, audit: &Audit, addr: &str) -> Result<(), Error> {
    let settings = &context.settings;
    let mut peer = connect(addr, settings).await?;
    let seen = monitors(settings, &mut peer).await?;
    if witnesses::check_sentinel(context, addr, &seen).is_err() {
        // These monitors are not ours.
        return Ok(());
    }
    for name in seen.into_keys() {
        give(context, audit, &mut peer, &Order::Remove { name }).await?;
    }
    Ok(())
}

fn options(settings: &Settings, cluster: &Cluster) -> Options {
    Options {
        quorum: settings.sentinel_quorum,
        parallel_syncs: settings.sentinel_parallel_syncs,
        down_after: settings.sentinel_down_after.duration(),
        refused_after: settings.sentinel_refused_after.duration(),
        unreachable_after: settings.sentinel_unreachable_after.duration(),
        lease: settings.ha_lease.duration(),
        master_wait: settings.sentinel_master_wait.duration(),
        sentinels: cluster.sentinel().servers.len(),
        write_ack: write_ack::mode(cluster, settings.write_ack())
            .replicas()
            .into(),
        sync: cluster.fence().sync,
        min_sync: settings.ha_min_sync,
        unclean_after: settings.ha_unclean_after.duration(),
        failover_timeout: settings.sentinel_failover_timeout.duration(),
        auth_pass: settings.monitor_login().password,
        notification_script: settings.sentinel_notification_script.clone(),
        client_reconfig_script: settings.sentinel_client_reconfig_script.clone(),
    }
}

/// Sends one order. Returns false if the sentinel does not support it.
async fn give(
    context: &Context,
    audit: &Audit,
    peer: &mut Peer,
    order: &Order,
) -> Result<bool, Error> {
    let told = match command(order) {
        Some(mut command) => {
            // Without a user the option stays as it is: sentinels before Redis 6 do not know it.
            let user = context.settings.monitor_login().user;
            if matches!(order, Order::Password { .. }) && !user.is_empty() {
                command.arg("auth-user").arg(user);
            }
            orders::give::<Value>(context, audit, peer, &command).await
        }
        None => Ok(Value::Nil),
    };
    match order {
        // Two rounds may run concurrently; the second one finds the work done.
        Order::Monitor { .. } => tolerate(told, "Duplicate"),
        Order::Remove { .. } => tolerate(told, "No such master"),
        Order::Set { .. } | Order::Password { .. } => told.map(|_| true),
        // Redis 5 and later refuse scripts over the wire unless their own file allows it; failover
        // works without them. A stock sentinel refuses the floor, which is an extension.
        Order::Script { .. } | Order::Floor { .. } => optional(told),
        Order::Epoch { epoch } => optional(epoch::raise(context, audit, peer, *epoch).await),
    }
}

/// Takes a refusal that says `text` for success.
fn tolerate(outcome: Result<Value, Error>, text: &str) -> Result<bool, Error> {
    match outcome {
        Err(error) if !(error.is_refusal() && error.to_string().contains(text)) => Err(error),
        Ok(_) | Err(_) => Ok(true),
    }
}

/// Takes a refusal for a no.
fn optional(outcome: Result<Value, Error>) -> Result<bool, Error> {
    match outcome {
        Ok(_) => Ok(true),
        Err(error) if error.is_refusal() => Ok(false),
        Err(error) => Err(error),
    }
}
