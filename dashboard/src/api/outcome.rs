//! The outcome of a change that has succeeded, and the route that waits for the proxies
//! (`docs/design/0048-outcomes-of-changes.md`).

use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::RawQuery;
use axum::routing::get;
use codis_core::addr::host_of;
use codis_runtime::http::change::{Code, Confirmation, Outcome, ProxyBehind};
use codis_runtime::http::json;
use tokio::time::{Instant, sleep};

use super::{App, Call, Reply};
use crate::base::failure::{Failure, Traces};
use crate::term::context::Context;

/// The beginnings of the routes whose changes each proxy must confirm.
const FOR_PROXIES: &[&str] = &[
    "db/pin/",
    "db/unpin/",
    "group/balance",
    "group/del/",
    "group/promote/",
    "group/replica-groups",
    "group/resync",
    "records/",
    "reload",
    "sentinels/resync-all",
    "slots/assign",
    "zone/switch/",
    "zone/takeover/",
];
/// Those of them that change only masters, which a proxy with leases learns from the sentinels.
const OF_MASTERS: &[&str] = &["group/balance", "group/promote/", "zone/switch/"];
/// Those that store work which the dashboard does after its answer.
const QUEUED: &[&str] = &[
    "group/action/create/",
    "host/drain/",
    "host/resume/",
    "sentinels/add/",
    "sentinels/del/",
    "server/",
    "slots/action/cancel",
    "slots/action/create",
    "slots/action/discard",
    "slots/rebalance/",
    "write-ack/",
    "zone/role/",
    "zone/skip",
];
/// Those of them that must reach each proxy, and so cannot end while one does not answer.
const QUEUED_FOR_PROXIES: &[&str] = &["host/drain/", "host/resume/", "sentinels/"];
/// Those that also succeed if they only return a plan.
const PLANS: &[&str] = &["records/", "slots/rebalance/0"];
/// How long such a change waits for a proxy with leases that answers its polls.
const FENCED_MAX: Duration = Duration::from_secs(3);
const POLL: Duration = Duration::from_millis(50);

/// Returns the route that waits for the proxies.
pub(crate) fn routes() -> Router<App> {
    Router::new().route("/confirm/{xauth}", get(confirm))
}

/// Returns the outcome of the request `what`, which has succeeded.
pub(crate) async fn of_success(app: &App, what: &str, traces: Traces) -> (Outcome, Option<Code>) {
    let is_among = |routes: &[&str]| routes.iter().any(|route| what.starts_with(route));
    let have_all = async || {
        let context = app.leading()?;
        let behind = behind(&context, Duration::ZERO).await.ok()?;
        behind.is_empty().then_some(())
    };
    if is_among(PLANS) && !traces.has_stored && traces.orders == 0 {
        (Outcome::Refused, None)
    } else if is_among(QUEUED) {
        let has_silent = |context: Arc<Context>| {
            let cluster = context.state.cluster();
            // The drain of a host does not depend on the other proxies of a standby zone.
            let host = what
                .strip_prefix("host/")
                .and_then(|it| it.split('/').nth(1));
            let is_concerned = |addr: &str| {
                host.is_none_or(|host| host == host_of(addr) || cluster.site_at(addr).is_none())
            };
            let mut proxies = cluster.proxies().filter(|it| is_concerned(&it.admin_addr));
            proxies.any(|proxy| is_silent(&context, &proxy.token))
        };
        let is_stuck = is_among(QUEUED_FOR_PROXIES) && app.leading().is_some_and(has_silent);
        (Outcome::Stored, is_stuck.then_some(Code::ProxiesBehind))
    } else if is_among(FOR_PROXIES) && have_all().await.is_none() {
        (Outcome::Stored, Some(Code::ProxiesBehind))
    } else {
        (Outcome::Confirmed, None)
    }
}

async fn confirm(call: Call, RawQuery(query): RawQuery) -> Reply {
    let mut pairs = query.iter().flat_map(|query| query.split('&'));
    let after = pairs.find_map(|it| it.strip_prefix("after="));
    let is_of_masters = after.is_some_and(|it| OF_MASTERS.iter().any(|of| it.starts_with(of)));
    let (began, context) = (Instant::now(), &call.context);
    let deadline = began + call.patience;
    let is_fenced = |token: &str| {
        let is_over = is_silent(context, token) || began.elapsed() >= FENCED_MAX;
        is_of_masters && is_over && context.state.cluster().is_covered(token)
    };
    let mut answer = Confirmation::default();
    loop {
        // The dashboard's own wait would not end for a fenced proxy.
        let limit = match is_of_masters {
            true => POLL,
            false => deadline - Instant::now(),
        };
        answer.behind = behind(context, limit).await?;
        for proxy in answer.behind.iter_mut().filter(|it| it.may_serve) {
            proxy.is_fenced = is_fenced(&proxy.token);
            proxy.may_serve = !proxy.is_fenced;
        }
        if !answer.behind.iter().any(|proxy| proxy.may_serve) || Instant::now() >= deadline {
            return Ok(json(&answer));
        }
        sleep(POLL).await;
    }
}

fn is_silent(context: &Context, token: &str) -> bool {
    context.polls.proxy_answers(token) == Some(false)
}

/// Returns the proxies that lack the present routes after at most `limit`, and those whose last
/// poll has failed or shows other sentinels.
async fn behind(context: &Context, limit: Duration) -> Result<Vec<ProxyBehind>, Failure> {
    let view = context.state.view();
    let slots = view.cluster.slots().iter().map(|slot| slot.id).collect();
    let unfilled = context.state.push(slots, view.revision, limit).await?;
    let (cluster, shown) = (context.state.cluster(), context.state.shown());
    let lacks_sentinels = |token: &str| {
        let (wanted, polled) = (cluster.sentinel(), context.polls.proxy_masters(token));
        polled.map_or(wanted.out_of_sync, |polled| {
            polled.servers != wanted.servers
        })
    };
    let behind = cluster.proxies().filter_map(|proxy| {
        let liveness = match unfilled.iter().find(|other| other.token == proxy.token) {
            Some(unfilled) => unfilled.peer,
            None if lacks_sentinels(&proxy.token) || is_silent(context, &proxy.token) => {
                shown.proxies.get(&proxy.token)?.peer
            }
            None => return None,
        };
        let mut behind = ProxyBehind::default();
        behind.token.clone_from(&proxy.token);
        behind.admin_addr.clone_from(&proxy.admin_addr);
        behind.may_serve = liveness.blocks();
        Some(behind)
    });
    Ok(behind.collect())
}
