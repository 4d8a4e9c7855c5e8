//! Proxies.

use axum::Router;
use axum::routing::put;

use super::call::Call;
use super::{App, Reply, done};
use crate::base::failure::Kind;

/// Returns the routes of proxies.
pub(crate) fn routes() -> Router<App> {
    Router::new()
        .route("/proxy/create/{xauth}/{addr}", put(create))
        .route("/proxy/online/{xauth}/{addr}", put(online))
        .route("/proxy/reinit/{xauth}/{token}", put(reinit))
        .route("/proxy/remove/{xauth}/{token}/{force}", put(remove))
}

async fn create(call: Call) -> Reply {
    let addr = call.text("addr")?;
    done(call.context.state.register(call.audit(), addr, true).await)
}

async fn online(call: Call) -> Reply {
    let addr = call.text("addr")?;
    done(call.context.state.register(call.audit(), addr, false).await)
}

async fn reinit(call: Call) -> Reply {
    let token = call.text("token")?;
    let started = call.context.state.start(call.audit(), token).await;
    // A proxy on record still gets its slots when it answers.
    done(
        started.map_err(|failure| match call.context.state.cluster().proxy(token) {
            Ok(_) => failure.or_kind(Kind::Unanswered),
            Err(_) => failure,
        }),
    )
}

async fn remove(call: Call) -> Reply {
    let force = call.flag("force")?;
    let token = call.text("token")?;
    let (state, cluster) = (&call.context.state, call.context.state.cluster());
    let removed = cluster.proxies().find(|it| it.token == token);
    let warnings = call.judge(|it| it.remove(removed.map_or("", |it| &it.admin_addr)))?;
    let removed = state.remove_proxy(call.audit(), token, force).await;
    let after = state.cluster();
    let stays = after.proxy(token).is_ok() && !after.leaving_proxies().proxies.contains_key(token);
    removed.map_err(|failure| failure.or_kind(Kind::undone_if(stays)))?;
    Ok(super::warned(warnings))
}
