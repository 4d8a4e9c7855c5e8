//! The dashboard's HTTP API, compatible with Codis 3.2.

mod actions;
mod audit;
mod audited;
mod backups;
mod call;
mod description;
mod groups;
mod guard;
mod health;
mod inspect;
mod leader;
mod mappings;
mod open;
mod operations;
mod outcome;
mod pins;
mod placement;
mod proxies;
mod records;
mod sentinels;
mod slots;
mod zones;

use std::sync::Arc;

use arc_swap::ArcSwap;
use axum::Router;
use axum::middleware::from_fn_with_state;
use axum::response::{IntoResponse as _, Redirect, Response};
use axum::routing::{any, get, put};
use codis_core::model::Topom;
use codis_core::xauth;
use codis_runtime::http::ok;
use codis_runtime::shutdown::Shutdown;
use codis_runtime::telemetry;

use crate::base::counters::Counters;
use crate::base::failure::{Failure, Kind, with_warnings};
use crate::term::audit::AuditLog;
use crate::term::context::Context;
use crate::term::standby::Standby;
use crate::term::state::Audit;
use call::{Authorized, Call};
pub(crate) use guard::guard;

/// The current role of this dashboard.
#[derive(Clone, Debug)]
pub(crate) enum Role {
    /// It has not yet tried to become the leader.
    Starting,
    /// Another dashboard is the leader, or there is none.
    Standby(Arc<Standby>),
    /// It is the leader.
    Leading(Arc<Context>),
    /// It is shutting down.
    Closed,
}

/// The state behind the API, in any role. Clones share it.
#[derive(Clone, Debug)]
pub(crate) struct App {
    inner: Arc<Inner>,
}

#[derive(Debug)]
struct Inner {
    model: Topom,
    xauth: String,
    role: ArcSwap<Role>,
    shutdown: Shutdown,
    log: telemetry::Handle,
    counters: Counters,
    audit: AuditLog,
}

impl App {
    /// Creates the state of a dashboard that is not online yet.
    pub(crate) fn new(
        model: Topom,
        shutdown: Shutdown,
        log: telemetry::Handle,
        counters: Counters,
        audit: AuditLog,
    ) -> Self {
        let xauth = xauth::dashboard(&model.product_name);
        Self {
            inner: Arc::new(Inner {
                model,
                xauth,
                role: ArcSwap::from_pointee(Role::Starting),
                shutdown,
                log,
                counters,
                audit,
            }),
        }
    }

    /// Sets the current role.
    pub(crate) fn set_role(&self, role: Role) {
        self.inner.role.store(Arc::new(role));
    }

    /// Returns the current role.
    pub(crate) fn role(&self) -> Arc<Role> {
        self.inner.role.load_full()
    }

    /// Returns the record that identifies this dashboard.
    pub(crate) fn model(&self) -> &Topom {
        &self.inner.model
    }

    /// Returns the counters.
    pub(crate) fn counters(&self) -> &Counters {
        &self.inner.counters
    }

    /// Returns the audit log.
    pub(crate) fn audit(&self) -> &AuditLog {
        &self.inner.audit
    }

    /// Returns the context of the current term, if this dashboard is the leader.
    pub(crate) fn leading(&self) -> Option<Arc<Context>> {
        self.context().ok()
    }

    /// Returns the reason as an error if calls would be refused now.
    pub(crate) fn readiness(&self) -> Result<(), String> {
        match &*self.role() {
            Role::Standby(standby) => standby.readiness(),
            Role::Starting | Role::Leading(_) | Role::Closed => self
                .context()
                .map(drop)
                .map_err(|failure| failure.to_string()),
        }
    }

    fn context(&self) -> Result<Arc<Context>, Failure> {
        match &*self.role() {
            Role::Leading(context) => Ok(context.clone()),
            Role::Closed => Err(Kind::NoLeader.failure("use of closed topom")),
            Role::Starting => Err(Kind::NoLeader
                .failure("topom is not online: this dashboard is waiting for its coordinator")),
            // The call arrived while this dashboard was still the leader.
            Role::Standby(_) => Err(Kind::NoLeader
                .failure("topom is not online: this dashboard is no longer the leader; try again")),
        }
    }

    fn check(&self, xauth: &str) -> Result<(), Failure> {
        if xauth == self.inner.xauth {
            Ok(())
        } else {
            Err(Failure::wrong_xauth())
        }
    }
}

/// The result of a handler.
type Reply = Result<Response, Failure>;

/// Builds the router with all routes.
pub(crate) fn router(app: App) -> Router {
    let api = Router::new()
        .merge(open::routes())
        .route("/xping/{xauth}", get(async |_: Authorized| ok()))
        .route("/reload/{xauth}", put(reload))
        .route("/shutdown/{xauth}", put(shutdown))
        .route("/loglevel/{xauth}/{value}", put(loglevel))
        .route("/write-ack/{xauth}/{mode}", put(write_ack))
        .merge(groups::routes())
        .merge(proxies::routes())
        .merge(sentinels::routes())
        .merge(slots::routes())
        .merge(actions::routes())
        .merge(outcome::routes())
        .merge(pins::routes())
        .merge(audit::routes())
        .merge(health::routes())
        .merge(inspect::routes())
        .merge(operations::routes())
        .merge(placement::routes())
        .merge(zones::routes())
        .merge(records::routes())
        .merge(description::routes())
        .merge(backups::routes())
        .layer(from_fn_with_state(app.clone(), audited::audited))
        .merge(inspect::queries())
        .merge(backups::queries())
        .merge(records::queries());
    Router::new()
        .route("/", get(async || found("/topom")))
        .route("/debug", any(no_profiler))
        .route("/debug/{*page}", any(no_profiler))
        .merge(open::pages())
        .merge(health::pages())
        .merge(leader::routes())
        .nest("/api/topom", api)
        .route_layer(from_fn_with_state(app.clone(), leader::by_role))
        .layer(from_fn_with_state(app.clone(), audited::counted))
        .with_state(app)
}

/// Answers below `/debug`, where Codis 3.2 serves the Go profiler.
async fn no_profiler() -> Response {
    const HINT: &str = "no profiler here: run `perf record -g -p PID` on the host, \
                        or read /metrics\n";
    (axum::http::StatusCode::NOT_IMPLEMENTED, HINT).into_response()
}

/// Redirects with `302`, like Codis 3.2. axum has helpers only for the other redirect codes.
fn found(to: &str) -> Response {
    let mut response = Redirect::temporary(to).into_response();
    *response.status_mut() = axum::http::StatusCode::FOUND;
    response
}

async fn reload(call: Call) -> Reply {
    let reloaded = call.context.state.reload().await;
    done(
        reloaded
            .map(drop)
            .map_err(|error| match call.context.lease.is_denied() {
                true => Kind::Deposed.failure(error.to_string()),
                false => error.into(),
            }),
    )
}

async fn shutdown(authorized: Authorized) -> Reply {
    authorized
        .app
        .inner
        .shutdown
        .request(format!("PUT shutdown from {}", authorized.audit.who));
    Ok(ok())
}

async fn write_ack(call: Call) -> Reply {
    let mode = match call.text("mode")? {
        "file" => None,
        mode => Some(
            mode.parse()
                .map_err(|why| Failure::new(format!("invalid mode: {why}, or \"file\"")))?,
        ),
    };
    done(crate::peers::write_ack::store(call.context.clone(), call.audit(), mode).await)
}

async fn loglevel(authorized: Authorized) -> Reply {
    authorized
        .app
        .inner
        .log
        .set_level(authorized.text("value")?.parse().map_err(Failure::of)?);
    Ok(ok())
}

/// Confirms a change, with warnings.
fn warned(warnings: Vec<String>) -> Response {
    with_warnings(ok(), warnings)
}

/// Like [`done`], with warnings that apply if the change is stored.
fn done_with(outcome: Result<(), Failure>, warnings: Vec<String>) -> Reply {
    match outcome {
        Err(late) if late.kind() == Kind::ProxiesBehind => Err(late.with_warnings(warnings)),
        outcome => outcome.map(|()| warned(warnings)),
    }
}

/// Converts the outcome of a change into a response.
fn done(outcome: Result<(), Failure>) -> Reply {
    outcome?;
    Ok(ok())
}

impl Call {
    /// Like [`Self::edit`], for a change that [`Self::judge`] must see first.
    async fn edit_judged(
        self,
        change: impl FnOnce(&mut codis_topom::judge::Product),
        decide: impl Fn(&codis_topom::Cluster) -> codis_topom::Edit + Send + 'static,
    ) -> Reply {
        // No flag overrides a refusal, so that comes first.
        decide(&self.context.state.cluster())?;
        let warnings = self.judge(change)?;
        self.edit(decide).await?;
        Ok(warned(warnings))
    }

    /// Applies a change that depends only on the records.
    async fn edit(
        self,
        decide: impl FnOnce(&codis_topom::Cluster) -> codis_topom::Edit + Send + 'static,
    ) -> Reply {
        let Audit { who, what } = self.authorized.audit;
        self.context.state.edit(Audit { who, what }, decide).await?;
        Ok(ok())
    }
}
