//! Routes that pin databases to slots, and unpin them.

use axum::Router;
use axum::extract::RawQuery;
use axum::routing::put;
use codis_topom::slots::pins::{PinChange, Place, parse_databases};

use super::call::Call;
use super::{App, Reply, done};
use crate::base::failure::Failure;

/// Returns the routes of pins.
pub(crate) fn routes() -> Router<App> {
    Router::new()
        .route("/db/pin/{xauth}/{dbs}", put(pin))
        .route("/db/unpin/{xauth}/{dbs}", put(unpin))
}

async fn pin(call: Call, RawQuery(query): RawQuery) -> Reply {
    let pairs = query.as_deref().unwrap_or_default().split('&');
    let number = |name: &str| {
        let mut pairs = pairs.clone().filter_map(|pair| pair.split_once('='));
        let value = pairs.find(|(key, _)| *key == name).map(|it| it.1.parse());
        value
            .transpose()
            .map_err(|_| Failure::new(format!("invalid {name}")))
    };
    let place = match (number("slot")?, number("group")?) {
        (None, None) => Place::Anywhere,
        (Some(slot), None) => Place::Slot(slot),
        (None, Some(group)) => Place::Group(group),
        (Some(_), Some(_)) => return Err(Failure::new("expected slot or group, not both")),
    };
    change(call, place).await
}

async fn unpin(call: Call) -> Reply {
    change(call, Place::Sharded).await
}

async fn change(call: Call, place: Place) -> Reply {
    let databases = parse_databases(call.text("dbs")?)?;
    let change = PinChange { databases, place };
    done(call.context.state.change_pins(call.audit(), change).await)
}
