//! Polls servers and sentinels. Each has its own task that polls once a second, so one that hangs
//! delays no other. Servers are polled less often while no client reads their statistics. The
//! dashboard's machine polls the proxies.

mod causes;
mod certificates;
mod commands;
pub(crate) mod coordinators;
mod delays;
mod followed;
mod kernel;
mod losses;
mod probes;
pub(crate) mod sentinels;
mod servers;
pub(crate) mod spares;

use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::join;
use tokio::task::JoinSet;

pub(crate) use followed::Followed;
pub(crate) use sentinels::monitored;
pub(crate) use servers::settle;

use self::delays::Kind;
use crate::base::task_per_key::Keyed;
use crate::term::context::Context;

/// How long an answer may take.
pub(crate) const ANSWER_MAX: Duration = Duration::from_secs(1);

/// Runs a poller for each server, spare and sentinel on record.
pub(crate) async fn watch(context: Arc<Context>) {
    let mut others = JoinSet::new();
    others.spawn(probes::run(context.clone()));
    others.spawn(losses::poll(context.clone()));
    others.spawn(certificates::poll(context.clone()));
    others.spawn(coordinators::poll(context.clone()));
    let (mut servers, mut sentinels) = (Keyed::default(), Keyed::default());
    let (mut idle, mut proxies) = (Keyed::default(), Keyed::default());
    let timed = |addr: &String, kind| delays::poll(context.clone(), addr.clone(), kind);
    let mut views = context.state.subscribe();
    loop {
        let cluster = views.borrow_and_update().cluster.clone();
        context.polls.retain(&cluster);
        let addrs = cluster.groups().flat_map(|group| &group.servers);
        servers.update(addrs.map(|server| server.addr.clone()), |addr| {
            tokio::spawn(
                join(
                    timed(&addr, Kind::Server),
                    servers::poll(context.clone(), addr),
                )
                .map(drop),
            )
        });
        idle.update(cluster.placement().idle().cloned(), |addr| {
            tokio::spawn(spares::poll(context.clone(), addr))
        });
        let addrs = cluster.sentinel().servers.iter().cloned();
        sentinels.update(addrs, |addr| {
            tokio::spawn(
                join(
                    timed(&addr, Kind::Sentinel),
                    sentinels::poll(context.clone(), addr),
                )
                .map(drop),
            )
        });
        let addrs = cluster.proxies().map(|it| it.admin_addr.clone());
        proxies.update(addrs, |addr| tokio::spawn(timed(&addr, Kind::Proxy)));
        if views.changed().await.is_err() {
            return;
        }
    }
}
