//! Groups and their servers.

use std::time::Duration;

use axum::Router;
use axum::extract::RawQuery;
use axum::routing::{get, put};
use codis_runtime::http::json;
use codis_topom::groups::inquiry::Silent;
use codis_topom::{Cluster, Refusal, edit};

use super::audited::is_forced;
use super::call::Call;
use super::{App, Reply, done};
use crate::base::failure::Failure;
use crate::operations::groups::{self, NewServer};
use crate::operations::{maintenance, promote};

/// How long a server may take to answer INFO.
const INFO_MAX: Duration = Duration::from_secs(1);

/// Returns the routes of groups.
pub(crate) fn routes() -> Router<App> {
    Router::new()
        .route("/group/create/{xauth}/{gid}", put(create))
        .route("/group/remove/{xauth}/{gid}", put(remove))
        .route("/group/resync/{xauth}/{gid}", put(resync))
        .route("/group/resync-all/{xauth}", put(resync_all))
        .route("/group/add/{xauth}/{gid}/{addr}", put(add))
        .route("/group/add/{xauth}/{gid}/{addr}/{datacenter}", put(add))
        .route("/group/del/{xauth}/{gid}/{addr}", put(del))
        .route("/group/promote/{xauth}/{gid}/{addr}", put(promote))
        .route(
            "/group/replica-groups/{xauth}/{gid}/{addr}/{value}",
            put(replica_groups),
        )
        .route(
            "/group/replica-groups-all/{xauth}/{value}",
            put(replica_groups_all),
        )
        .route("/group/action/create/{xauth}/{addr}", put(create_sync))
        .route("/group/action/remove/{xauth}/{addr}", put(remove_sync))
        .route("/group/info/{addr}", get(info))
}

async fn create(call: Call) -> Reply {
    let gid = call.integer("gid")?;
    call.edit(move |cluster| edit::create_group(cluster, gid))
        .await
}

async fn remove(call: Call) -> Reply {
    let gid = call.group()?;
    call.edit(move |cluster| edit::remove_group(cluster, gid))
        .await
}

async fn resync(call: Call) -> Reply {
    done(
        groups::resync(
            &call.context,
            call.audit(),
            vec![call.group()?],
            call.patience,
        )
        .await,
    )
}

async fn resync_all(call: Call) -> Reply {
    done(groups::resync_all(&call.context, call.audit()).await)
}

async fn add(call: Call, RawQuery(query): RawQuery) -> Reply {
    let to = NewServer {
        group: call.group()?,
        addr: call.text("addr")?.to_owned(),
        datacenter: call.text("datacenter").unwrap_or_default().to_owned(),
    };
    let force = is_forced(query.as_deref())?;
    let warnings = groups::add_server(&call.context, call.audit(), to, force).await?;
    Ok(super::warned(warnings))
}

async fn del(call: Call) -> Reply {
    let (gid, addr) = (call.group()?, call.text("addr")?.to_owned());
    let removed = addr.clone();
    let decide = move |cluster: &Cluster| edit::remove_server(cluster, gid, &addr);
    let context = call.context.clone();
    let reply = call.edit_judged(|it| it.remove(&removed), decide).await?;
    // It may have been a spare. One that is down drops the mark at its start.
    let release =
        async move { crate::peers::spare_marks::release(&context, &removed, false).await };
    drop(tokio::spawn(release));
    Ok(reply)
}

/// With `force`, the caller asserts that a master that does not answer is dead.
async fn promote(call: Call, RawQuery(query): RawQuery) -> Reply {
    let whom = (call.group()?, call.text("addr")?.to_owned());
    maintenance::check_promotion(&call.context, &call.audit(), whom.0)?;
    crate::operations::hosts::check_promotion(&call.context, &whom)?;
    let silent = match is_forced(query.as_deref())? {
        true => Silent::IsDead,
        false => Silent::MayLive,
    };
    let warnings = call.accept(crate::operations::hosts::harms_of_promotion(
        &call.context,
        &whom,
    ))?;
    let promoted = promote::promote(&call.context, call.audit(), whom, silent).await;
    super::done_with(promoted, warnings)
}

async fn replica_groups(call: Call) -> Reply {
    let (gid, addr, value) = (
        call.group()?,
        call.text("addr")?.to_owned(),
        call.flag("value")?,
    );
    call.edit(move |cluster| edit::replica_groups(cluster, gid, &addr, value))
        .await
}

async fn replica_groups_all(call: Call) -> Reply {
    let value = call.flag("value")?;
    call.edit(move |cluster| edit::replica_groups_all(cluster, value))
        .await
}

async fn create_sync(call: Call, RawQuery(query): RawQuery) -> Reply {
    let addr = call.text("addr")?.to_owned();
    let (context, is_forced) = (call.context.clone(), is_forced(query.as_deref())?);
    if !is_forced {
        edit::create_sync(&context.state.cluster(), &addr)?;
        crate::peers::witnesses::confirm_master(&context, &addr).await?;
    }
    call.edit(move |cluster| {
        let changes = edit::create_sync(cluster, &addr)?;
        // Noted with the edit, so that the force of one request never applies to another.
        let forced = &mut context.polls.notes().forced_syncs;
        match is_forced {
            true => forced.insert(addr.clone()),
            false => forced.remove(&addr),
        };
        Ok(changes)
    })
    .await
}

async fn remove_sync(call: Call) -> Reply {
    let addr = call.text("addr")?.to_owned();
    call.edit(move |cluster| edit::remove_sync(cluster, &addr))
        .await
}

/// Returns the INFO of one of the product's servers. Any other address is refused, because the
/// password would be sent to whatever listens there.
async fn info(call: Call) -> Reply {
    let addr = call.text("addr")?;
    if call.context.state.cluster().find_server(addr).is_none() {
        return Err(Refusal::ServerMissing(addr.to_owned()).into());
    }
    let asked = async {
        call.context
            .connect(addr, INFO_MAX)
            .await?
            .full_info()
            .await
    };
    let info = asked.await.map_err(Failure::of)?;
    Ok(json(&info.fields()))
}
