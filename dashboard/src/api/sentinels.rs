//! Sentinels.

use std::time::Duration;

use axum::Router;
use axum::routing::{get, put};
use codis_runtime::http::json;
use codis_topom::Refusal;

use super::call::Call;
use super::{App, Reply, done};
use crate::base::failure::{Failure, Kind};
use crate::watchers::pollers::monitored;
use crate::watchers::sentinels;
use codis_runtime::peer::Peer;

/// How long a sentinel may take to answer.
const INFO_MAX: Duration = Duration::from_secs(1);

/// Returns the routes of sentinels.
pub(crate) fn routes() -> Router<App> {
    Router::new()
        .route("/sentinels/add/{xauth}/{addr}", put(add))
        .route("/sentinels/del/{xauth}/{addr}/{force}", put(del))
        .route("/sentinels/resync-all/{xauth}", put(resync_all))
        .route("/sentinels/info/{addr}", get(info))
        .route("/sentinels/info/{addr}/monitored", get(watched))
}

async fn add(call: Call) -> Reply {
    let addr = call.text("addr")?.to_owned();
    done(sentinels::add(&call.context, call.audit(), addr).await)
}

async fn del(call: Call) -> Reply {
    let (addr, force) = (call.text("addr")?.to_owned(), call.flag("force")?);
    let mut warnings = call.judge(|it| it.remove(&addr))?;
    warnings.extend(crate::peers::withheld::check_removal(&call.context).await?);
    if !call.context.lease.is_witnessed() {
        let text = "the sentinels have not confirmed the records; if those were restored from a \
                    copy, or the status shows records-unconfirmed, check them with codis-admin \
                    records recover";
        warnings.push(text.to_owned());
    }
    let removed = sentinels::remove(&call.context, call.audit(), addr.clone(), force).await;
    let stays = call
        .context
        .state
        .cluster()
        .sentinel()
        .servers
        .contains(&addr);
    removed.map_err(|failure| failure.or_kind(Kind::undone_if(stays)))?;
    Ok(super::warned(warnings))
}

async fn resync_all(call: Call) -> Reply {
    done(sentinels::resync_all(&call.context, call.audit()).await)
}

async fn info(call: Call) -> Reply {
    let mut peer = connect(&call).await?;
    let fields = peer.info().await.map_err(Failure::of)?;
    Ok(json(&fields))
}

async fn watched(call: Call) -> Reply {
    let mut peer = connect(&call).await?;
    let found = monitored(&mut peer, &call.context.settings.product_name).await;
    Ok(json(&found.map_err(Failure::of)?))
}

/// Connects to one of the product's sentinels. Any other address is refused.
async fn connect(call: &Call) -> Result<Peer, Failure> {
    let addr = call.text("addr")?;
    if !call
        .context
        .state
        .cluster()
        .sentinel()
        .servers
        .iter()
        .any(|known| known == addr)
    {
        return Err(Refusal::SentinelMissing(addr.to_owned()).into());
    }
    let connected = Peer::connect_as(addr, &call.context.settings.sentinel_login(), INFO_MAX).await;
    connected.map_err(Failure::of)
}
