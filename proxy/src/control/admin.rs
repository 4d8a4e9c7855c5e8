//! The admin API of Codis 3.2, plus health checks, metrics and the slow log.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use axum::Router;
use axum::extract::rejection::QueryRejection;
use axum::extract::{Path, Query, Request, State};
use axum::http::{HeaderMap, StatusCode, header};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse, Response};
use axum::routing::{any, get, post, put};
use codis_core::api::{ClientFilter, HotQuery, Membership, MonitorPoll, Slot};
use codis_core::model;
use codis_core::records::{DASHBOARD_HEADER, TERM_HEADER, Term};
use codis_core::stamp::{PRODUCT_HEADER, ProductId};
use codis_core::table::LAYOUT_HEADER;
use codis_core::write_ack::WriteAck;
use codis_runtime::http::{ApiError, Guard, Guarded, JsonBody, Standard, json, ok};
use codis_runtime::metrics::Metrics;
use codis_runtime::telemetry::{InvalidLevel, Level};

use super::Control;
use super::discovery::Question;
use super::fill_order::FillNumber;
use super::metrics::FLAG_ALL;
use super::prometheus::ProxyCollector;
use super::readiness::judge::Traffic;
use super::witness::Sender;
use crate::data::shared::inquiries::Signal;
use crate::data::shared::pause::PauseOrder;
use crate::settings::ACKS_TOO_LATE;

type Api = State<Arc<Control>>;
type Answer = Result<Response, ApiError>;

/// The response below `/debug`, where Codis 3.2 serves the Go profiler.
const NO_PROFILER: &str = "no profiler is built in: run `perf record -g -p PID` on the host, \
                           or see /metrics\n";
/// The default number of slow log entries to return.
const SLOW_SHOWN: usize = 128;

/// Returns all routes, behind the access guard.
pub(crate) fn router(control: Arc<Control>) -> Guarded {
    let (settings, model) = (control.settings(), &control.model);
    let guard = Guard::new(&settings.admin_auth, &settings.admin_hosts)
        .with_address(&settings.admin_addr)
        .with_address(&model.admin_addr)
        .with_address(&model.proxy_addr);
    guard.over(routes(control))
}

fn routes(control: Arc<Control>) -> Router {
    let metrics = Metrics::new("proxy");
    let collector = Box::new(ProxyCollector(control.clone()));
    metrics.register(|registry| registry.register_collector(collector));
    let asked = control.clone();
    let (remarking, mut standard) = (control.clone(), Standard::new(metrics));
    standard = standard
        .ready(move || asked.readiness())
        .remark(move || remarking.remarks());
    if let Some(log) = &control.log {
        standard = standard.log(log.clone());
    }
    Router::new()
        .route("/", get(to_overview))
        .route("/ready/reads", get(ready_for_reads))
        .route("/proxy", get(overview))
        .route("/proxy/model", get(model))
        .route("/proxy/stats", get(stats))
        .route("/proxy/slots", get(slots))
        .route("/proxy/witness", get(witness))
        .route("/proxy/announcement", get(announcement))
        .route("/api/proxy/model", get(model))
        .route("/api/proxy/xping/{xauth}", get(xping))
        .route("/api/proxy/stats/{xauth}", get(basic_stats))
        .route("/api/proxy/stats/{xauth}/{flags}", get(flagged_stats))
        .route("/api/proxy/slots/{xauth}", get(checked_slots))
        .route("/api/proxy/slots/digest/{xauth}", get(slots_digest))
        .route("/api/proxy/start/{xauth}", put(start))
        .route("/api/proxy/stats/reset/{xauth}", put(reset_stats))
        .route("/api/proxy/forcegc/{xauth}", put(force_gc))
        .route("/api/proxy/shutdown/{xauth}", put(shutdown))
        .route("/api/proxy/loglevel/{xauth}/{level}", put(log_level))
        .route("/api/proxy/fillslots/{xauth}", put(fill_slots))
        .route("/api/proxy/fence/{xauth}/{stalls}", put(lift_fence))
        .route("/api/proxy/write-ack/{xauth}/{replicas}", put(write_ack))
        .route("/api/proxy/sentinels/{xauth}", put(sentinels))
        .route("/api/proxy/sentinels/{xauth}/rewatch", put(rewatch))
        .route("/api/proxy/slowlog/{xauth}", get(slow_log))
        .route("/api/proxy/slowlog/{xauth}/{max}", get(short_slow_log))
        .route("/api/proxy/slowlog/reset/{xauth}", put(reset_slow_log))
        .route("/api/proxy/membership/{xauth}", put(membership))
        .route("/api/proxy/keys/hot/{xauth}", post(hot_keys))
        .route("/api/proxy/db/check/{xauth}", post(risks::<false>))
        .route("/api/proxy/db/recheck/{xauth}", post(risks::<true>))
        .route("/api/proxy/clients/{xauth}", post(clients::<false>))
        .route("/api/proxy/clients/kill/{xauth}", post(clients::<true>))
        .route("/api/proxy/clients/signal/{xauth}", post(signal))
        .route("/api/proxy/scripts/{xauth}", post(scripts))
        .route("/api/proxy/clients/pause/{xauth}", post(pause))
        .route("/api/proxy/cut/{xauth}", post(cut))
        .route("/api/proxy/monitor/{xauth}", post(monitor))
        .route("/debug", any(no_profiler))
        .route("/debug/{*page}", any(no_profiler))
        .route_layer(middleware::from_fn_with_state(control.clone(), of_term))
        .with_state(control)
        .merge(standard.routes())
}

/// Refuses requests from a dashboard that is no longer the leader. A request without a term comes
/// from Codis 3.2 or a tool, and is allowed.
async fn of_term(State(control): Api, request: Request, next: Next) -> Response {
    if let Some(Ok(caller)) = request
        .headers()
        .get(DASHBOARD_HEADER)
        .map(|it| it.to_str())
    {
        control.note_caller(request.uri().path(), caller);
    }
    let claimed = request.headers().get(TERM_HEADER);
    let claimed = claimed.and_then(|claimed| claimed.to_str().ok()?.parse().ok());
    if let Some(claimed) = claimed
        && let Err(stale) = control.check_term(request.uri().path(), Term(claimed))
    {
        tracing::warn!("call refused: {stale}");
        return ApiError::from(stale).into_response();
    }
    next.run(request).await
}

/// Redirects with the same status as Codis 3.2.
async fn to_overview() -> Response {
    (StatusCode::FOUND, [(header::LOCATION, "/proxy")]).into_response()
}

async fn ready_for_reads(State(control): Api) -> (StatusCode, String) {
    match control.readiness_for(Traffic::Reads) {
        Ok(()) => {
            let remarks = control.remarks().map(|lines| lines + "\n");
            let body = format!("ready\n{}", remarks.unwrap_or_default());
            (StatusCode::OK, body)
        }
        Err(why) => (
            StatusCode::SERVICE_UNAVAILABLE,
            format!("not ready: {why}\n"),
        ),
    }
}

async fn no_profiler() -> Response {
    (StatusCode::NOT_IMPLEMENTED, NO_PROFILER).into_response()
}

async fn overview(State(control): Api) -> Response {
    json(&control.overview())
}

async fn model(State(control): Api) -> Response {
    json(&control.model)
}

async fn stats(State(control): Api) -> Response {
    json(&control.stats(FLAG_ALL))
}

async fn slots(State(control): Api) -> Response {
    json(&control.shared.table.load().wire())
}

async fn witness(State(control): Api) -> Response {
    json(&control.testimony())
}

async fn announcement(State(control): Api, Query(question): Query<Question>) -> Response {
    json(&control.announce(question).await)
}

async fn xping(State(control): Api, Path(xauth): Path<String>) -> Answer {
    control.check_xauth(&xauth)?;
    control.check_open()?;
    Ok(ok())
}

async fn basic_stats(State(control): Api, Path(xauth): Path<String>) -> Answer {
    control.check_xauth(&xauth)?;
    Ok(json(&control.stats_for_dashboard(0)))
}

async fn flagged_stats(
    State(control): Api,
    Path((xauth, flags)): Path<(String, String)>,
) -> Answer {
    control.check_xauth(&xauth)?;
    let flags: i64 = flags.parse()?;
    Ok(json(&control.stats_for_dashboard(flags)))
}

async fn checked_slots(State(control): Api, Path(xauth): Path<String>) -> Answer {
    control.check_xauth(&xauth)?;
    Ok(json(&control.shared.table.load().wire()))
}

async fn slots_digest(State(control): Api, Path(xauth): Path<String>) -> Answer {
    control.check_xauth(&xauth)?;
    let slots = control.shared.table.load().wire();
    Ok(json(&codis_core::api::slots_digest(&slots)))
}

async fn start(State(control): Api, Path(xauth): Path<String>) -> Answer {
    control.check_xauth(&xauth)?;
    control.check_open()?;
    control.start_calls.fetch_add(1, Ordering::Relaxed);
    control.start();
    Ok(ok())
}

async fn reset_stats(State(control): Api, Path(xauth): Path<String>) -> Answer {
    control.check_xauth(&xauth)?;
    control.metrics.reset();
    Ok(ok())
}

/// There is no garbage to collect.
async fn force_gc(State(control): Api, Path(xauth): Path<String>) -> Answer {
    control.check_xauth(&xauth)?;
    Ok(ok())
}

async fn shutdown(State(control): Api, Path(xauth): Path<String>) -> Answer {
    control.check_xauth(&xauth)?;
    control.check_open()?;
    control.close("admin API");
    Ok(ok())
}

async fn log_level(State(control): Api, Path((xauth, level)): Path<(String, String)>) -> Answer {
    control.check_xauth(&xauth)?;
    let level: Level = level
        .parse()
        .map_err(|_: InvalidLevel| ApiError::new("invalid loglevel"))?;
    if let Some(log) = &control.log {
        log.set_level(level);
    }
    Ok(ok())
}

async fn fill_slots(
    State(control): Api,
    Path(xauth): Path<String>,
    headers: HeaderMap,
    number: Result<Query<FillNumber>, QueryRejection>,
    body: Result<JsonBody<Vec<Slot>>, ApiError>,
) -> Response {
    let filled = async {
        control.check_xauth(&xauth)?;
        let JsonBody(slots) = body?;
        // A Codis 3.2 dashboard sends no number.
        let number = number.ok().map(|Query(number)| number);
        let layout = headers.get(LAYOUT_HEADER);
        let layout = layout.map(|text| text.to_str().unwrap_or_default().parse());
        let id = headers.get(PRODUCT_HEADER);
        let id = id.map(|text| ProductId::parse_optional(text.to_str().unwrap_or_default()));
        let sender = id.transpose()?.map_or(Sender::Unknown, Sender::Product);
        let filled = control.fill_from(sender, slots, number, layout.transpose()?);
        filled.await?;
        Ok::<_, ApiError>(ok())
    };
    filled.await.into_response()
}

/// The dashboard confirms that the routes are current, as of the given number of stalls.
async fn lift_fence(State(control): Api, Path((xauth, stalls)): Path<(String, String)>) -> Answer {
    control.check_xauth(&xauth)?;
    control.check_open()?;
    control.lift_fence(stalls.parse()?);
    Ok(ok())
}

/// The dashboard sets how many replicas must have a write in this product.
async fn write_ack(State(control): Api, Path((xauth, replicas)): Path<(String, String)>) -> Answer {
    control.check_xauth(&xauth)?;
    control.check_open()?;
    // The sentinels announce in-sync sets, so `sync` only ends the wait for a number of replicas.
    let replicas = replicas.parse::<WriteAck>()?.replicas();
    if replicas > 0 && !control.settings().has_time_for_acks() {
        let text = format!("proxy_write_ack_timeout of this proxy: {ACKS_TOO_LATE}");
        return Err(ApiError::new(text));
    }
    control.set_write_ack(replicas.into());
    Ok(ok())
}

async fn sentinels(
    State(control): Api,
    Path(xauth): Path<String>,
    body: Result<JsonBody<model::Sentinel>, ApiError>,
) -> Response {
    let watched = || {
        control.check_xauth(&xauth)?;
        control.check_open()?;
        let JsonBody(sentinel) = body?;
        check_addresses(&sentinel.servers)?;
        control.watch(sentinel.servers);
        Ok::<_, ApiError>(ok())
    };
    watched().into_response()
}

fn check_addresses(servers: &[String]) -> Result<(), ApiError> {
    for server in servers {
        server.parse::<codis_core::addr::Addr>()?;
    }
    Ok(())
}

async fn rewatch(State(control): Api, Path(xauth): Path<String>) -> Result<Response, ApiError> {
    control.check_xauth(&xauth)?;
    control.check_open()?;
    control.rewatch();
    Ok(ok())
}

async fn slow_log(State(control): Api, Path(xauth): Path<String>) -> Answer {
    control.check_xauth(&xauth)?;
    Ok(json(&control.slow_log(SLOW_SHOWN)))
}

async fn short_slow_log(State(control): Api, Path((xauth, max)): Path<(String, String)>) -> Answer {
    control.check_xauth(&xauth)?;
    Ok(json(&control.slow_log(max.parse()?)))
}

async fn reset_slow_log(State(control): Api, Path(xauth): Path<String>) -> Answer {
    control.check_xauth(&xauth)?;
    control.reset_slow_log();
    Ok(ok())
}

async fn membership(
    State(control): Api,
    Path(xauth): Path<String>,
    JsonBody(membership): JsonBody<Membership>,
) -> Answer {
    control.check_xauth(&xauth)?;
    control.check_open()?;
    control.set_membership(membership);
    Ok(ok())
}

async fn hot_keys(
    State(control): Api,
    Path(xauth): Path<String>,
    JsonBody(query): JsonBody<HotQuery>,
) -> Answer {
    control.check_xauth(&xauth)?;
    aside(move || Ok(json(&control.hot_keys(query.seconds)))).await
}

async fn risks<const RESETS: bool>(State(control): Api, Path(xauth): Path<String>) -> Answer {
    control.check_xauth(&xauth)?;
    Ok(json(&control.risks(RESETS)))
}

async fn clients<const KILLS: bool>(
    State(control): Api,
    Path(xauth): Path<String>,
    JsonBody(filter): JsonBody<ClientFilter>,
) -> Answer {
    control.check_xauth(&xauth)?;
    let clients = control.census(&filter, KILLS).await?;
    aside(move || Ok(json(&clients))).await
}

async fn signal(
    State(control): Api,
    Path(xauth): Path<String>,
    JsonBody(signal): JsonBody<Signal>,
) -> Answer {
    control.check_xauth(&xauth)?;
    Ok(json(&control.signal(&signal).await?))
}

async fn scripts(
    State(control): Api,
    Path(xauth): Path<String>,
    JsonBody(names): JsonBody<Vec<String>>,
) -> Answer {
    control.check_xauth(&xauth)?;
    Ok(json(&control.exchange_scripts(&names)))
}

async fn pause(
    State(control): Api,
    Path(xauth): Path<String>,
    JsonBody(order): JsonBody<PauseOrder>,
) -> Answer {
    control.check_xauth(&xauth)?;
    control.pause(order)?;
    Ok(ok())
}

async fn cut(
    State(control): Api,
    Path(xauth): Path<String>,
    JsonBody(order): JsonBody<codis_core::api::CutPause>,
) -> Answer {
    control.check_xauth(&xauth)?;
    Ok(json(&control.pause_for_cut(order).await?))
}

async fn monitor(
    State(control): Api,
    Path(xauth): Path<String>,
    JsonBody(poll): JsonBody<MonitorPoll>,
) -> Answer {
    control.check_xauth(&xauth)?;
    aside(move || Ok(json(&control.recent_requests(&poll)?))).await
}

/// Builds a long answer on another thread, so that it does not delay the renewal of leases.
async fn aside(answer: impl FnOnce() -> Answer + Send + 'static) -> Answer {
    tokio::task::spawn_blocking(answer).await?
}
