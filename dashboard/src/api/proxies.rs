//! Proxies.

use axum::Router;
use axum::routing::put;

use super::call::Call;
use super::{App, Reply, done};

/// Returns the routes of proxies.
pub fn routes() -> Router<App> {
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
    done(call.context.state.start(call.audit(), token).await)
}

async fn remove(call: Call) -> Reply {
    let force = call.flag("force")?;
    let token = call.text("token")?;
    let (state, cluster) = (&call.context.state, call.context.state.cluster());
    let removed = cluster.proxies().find(|it| it.token == token);
    let warnings = call.judge(|it| it.remove(removed.map_or("", |it| &it.admin_addr)))?;
    done(state.remove_proxy(call.audit(), token, force).await)?;
    Ok(super::warned(warnings))
}
