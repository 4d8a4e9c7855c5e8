//! The newest entries of the audit log.

use std::sync::Arc;

use axum::Router;
use axum::extract::RawQuery;
use axum::routing::get;
use codis_runtime::http::json;

use super::call::Authorized;
use super::{App, Reply};
use crate::base::failure::Failure;
use crate::term::audit::{Entry, Of, RECENT_MAX};

/// The default number of entries returned.
const SHOWN: usize = 100;

/// Returns the routes of the audit log.
pub(crate) fn routes() -> Router<App> {
    Router::new()
        .route("/audit/{xauth}", get(newest))
        .route("/audit/{xauth}/{n}", get(newest))
}

/// A standby has an audit log too, with the calls that it refused or forwarded.
async fn newest(authorized: Authorized, RawQuery(query): RawQuery) -> Reply {
    let n = match authorized.text("n") {
        Err(_) => SHOWN,
        Ok(_) => {
            let n = authorized.integer("n")?;
            let most = RECENT_MAX as i64;
            if !(1..=most).contains(&n) {
                let text = format!("invalid n = {n}, expected 1 to {most}");
                return Err(Failure::new(text));
            }
            usize::try_from(n).unwrap_or(SHOWN)
        }
    };
    let (log, of) = (authorized.app.audit(), of(query.as_deref())?);
    if authorized.app.leading().is_some() {
        log.has_read().await;
    }
    let entries = match of {
        None => log.recent(n),
        Some(of) => log.recent_of(of, n),
    };
    let entries: Vec<&Entry> = entries.iter().map(Arc::as_ref).collect();
    Ok(json(&entries))
}

/// Parses the filter: `of=acts`, `of=steps`, or both by default.
fn of(query: Option<&str>) -> Result<Option<Of>, Failure> {
    let mut pairs = query.unwrap_or_default().split('&');
    match pairs.find_map(|pair| pair.strip_prefix("of=")) {
        None => Ok(None),
        Some("acts") => Ok(Some(Of::Acts)),
        Some("steps") => Ok(Some(Of::Steps)),
        Some(_) => Err(Failure::new("invalid of, expected acts or steps")),
    }
}
