//! The settings of servers, drained hosts, and the balance of masters.

use std::collections::BTreeMap;

use axum::Router;
use axum::extract::RawQuery;
use axum::routing::{get, put};
use codis_core::server_settings::ALLOWED;
use codis_runtime::http::json;
use codis_topom::edit;

use super::audited::is_forced;
use super::call::Call;
use super::health::{Given, options};
use super::{App, Reply, warned};
use crate::base::failure::Failure;
use crate::operations::{hosts, server_settings};

/// Returns these routes.
pub(crate) fn routes() -> Router<App> {
    Router::new()
        .route("/server/allowed/{xauth}", get(allowed))
        .route("/server/set/{xauth}/{gid}/{name}/{text}", put(set))
        .route("/server/unset/{xauth}/{gid}/{name}", put(unset))
        .route("/host/drain/{xauth}/{host}", put(drain))
        .route("/host/resume/{xauth}/{host}", put(resume))
        .route("/group/balance/{xauth}", get(plan_balance))
        .route("/group/balance/{xauth}", put(balance))
}

async fn allowed(_: Call) -> Reply {
    let described = ALLOWED.iter().map(|it| (it.name, it.kind.to_string()));
    Ok(json(&BTreeMap::from_iter(described)))
}

async fn set(call: Call, RawQuery(query): RawQuery) -> Reply {
    let what = (call.group_or_all()?, call.text("name")?, call.text("text")?);
    let is_forced = is_forced(query.as_deref())?;
    Ok(warned(
        server_settings::set(&call.context, call.audit(), what, is_forced).await?,
    ))
}

async fn unset(call: Call, RawQuery(query): RawQuery) -> Reply {
    let what = (call.group_or_all()?, call.text("name")?);
    let is_forced = is_forced(query.as_deref())?;
    Ok(warned(
        server_settings::unset(&call.context, call.audit(), what, is_forced).await?,
    ))
}

async fn drain(call: Call, RawQuery(query): RawQuery, given: Given) -> Reply {
    let what = (call.text("host")?.to_owned(), options(given)?.note);
    let is_forced = is_forced(query.as_deref())?;
    Ok(warned(
        hosts::drain(&call.context, call.audit(), what, is_forced).await?,
    ))
}

async fn resume(call: Call) -> Reply {
    let host = call.text("host")?.to_owned();
    if !call
        .context
        .state
        .cluster()
        .maintenance()
        .drained
        .contains_key(&host)
    {
        let text = format!("host `{host}` is not drained: see codis-admin host list");
        return Err(Failure::new(text));
    }
    call.edit(move |cluster| Ok(edit::drain_host(cluster, host, None)))
        .await
}

async fn plan_balance(call: Call) -> Reply {
    Ok(json(&hosts::plan_balance(&call.context)))
}

async fn balance(call: Call) -> Reply {
    let moves = hosts::plan_balance(&call.context);
    hosts::switch(&call.context, &call.audit(), moves.clone()).await?;
    Ok(json(&moves))
}
