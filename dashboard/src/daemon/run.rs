//! A dashboard from start to stop.
//!
//! The port is bound first, so that a second dashboard on the same address fails at once. From then
//! on calls are answered: by this one when it leads, else by the one that does.

use std::sync::Arc;

use anyhow::Context as _;
use axum::Router;
use codis_core::model::Topom;
use codis_core::xauth;
use codis_runtime::http::{self, Standard};
use codis_runtime::metrics::Metrics;
use codis_runtime::shutdown::Shutdown;
use codis_runtime::{build, host, telemetry};
use tokio::sync::watch;

use crate::api::{self, App};
use crate::base::config::Settings;
use crate::base::counters::Counters;
use crate::base::options::Options;
use crate::base::store::Store;
use crate::daemon::metrics;
use crate::daemon::owner::{Owner, Parts};
use crate::term::audit::{AuditLog, Persister};
use crate::term::lock;
use crate::term::standby::Standby;

/// Runs a dashboard until shutdown is requested.
///
/// # Errors
/// It could not start: the port or the store. Or a part of it broke later.
pub(crate) async fn run(
    settings: Settings,
    options: Options,
    log: telemetry::Handle,
) -> anyhow::Result<()> {
    let shutdown = Shutdown::on_signals().context("cannot install signal handlers")?;
    let listener = http::bind(&settings.admin_addr).await?;
    let model = model(
        &settings,
        listener.local_addr()?,
        options.host_admin.as_deref(),
    )?;
    options.common.base.started();
    tracing::info!(version = build::version(), config = %settings.shown(), "starting");
    let (name, addr) = (&settings.coordinator_name, &settings.coordinator_addr);
    let lease = settings.leader_lease.duration();
    let auth = &settings.coordinator_auth;
    let coordinator = codis_coordinator::open_with(name, addr, auth, lease).await?;
    if options.remove_lock {
        lock::remove(&coordinator, &model, &settings.admin_auth).await?;
    }
    let registry = Metrics::new("dashboard");
    let counters = Counters::register(&registry);
    let audit = open_audit_log(&settings, &registry)?;
    let app = App::new(
        model.clone(),
        shutdown.clone(),
        log.clone(),
        counters.clone(),
        audit.clone(),
    );
    metrics::watch(&registry, app.clone());
    let router = routes(&app, registry, log);
    let guard = api::guard(&settings, options.host_admin.as_deref(), &app);
    let server = http::serve(listener, guard.over(router), shutdown.clone());
    let server = tokio::spawn(server);

    let records = Store::new(coordinator.clone(), &model.product_name, None);
    let standby = Arc::new(Standby::new(
        settings.clone(),
        model.clone(),
        records,
        counters.forwards.clone(),
    ));
    let (leads, led) = watch::channel(false);
    let persister = Persister::start(&audit, &coordinator, &model, led.clone());
    let standing_by = tokio::spawn(stand_by(standby.clone(), led));
    let parts = Parts {
        settings,
        model,
        coordinator,
        counters,
        audit: audit.clone(),
        standby,
    };
    let owner = Owner::new(parts, app, leads).start(shutdown.clone());
    let outcome = owner.await.context("state machine failed").flatten();
    standing_by.abort();
    shutdown.request("the dashboard has stopped");
    // Requests in flight have their own deadline in there.
    let served = server.await.context("http server")?;
    persister.end().await;
    audit.flush();
    outcome.and(served.context("http server"))
}

/// Runs the tasks that work while another dashboard leads.
async fn stand_by(standby: Arc<Standby>, leads: watch::Receiver<bool>) {
    tokio::join!(
        standby.keep_reading(leads.clone()),
        standby.keep_asking(leads.clone()),
        standby.keep_checking_members(leads.clone()),
        standby.keep_probing(leads),
    );
}

/// The API, and the pages that every daemon has.
fn routes(app: &App, registry: Metrics, log: telemetry::Handle) -> Router {
    let ready = app.clone();
    let standard = Standard::new(registry)
        .ready(move || ready.readiness())
        .log(log);
    api::router(app.clone()).merge(standard.routes())
}

fn model(
    settings: &Settings,
    bound: std::net::SocketAddr,
    wanted: Option<&str>,
) -> anyhow::Result<Topom> {
    let product = &settings.product_name;
    Ok(Topom {
        token: xauth::dashboard_token(&host::macs(), product, &bound.to_string()),
        start_time: host::start_time_text().to_owned(),
        admin_addr: host::advertise(bound, wanted)?,
        product_name: product.clone(),
        pid: std::process::id(),
        pwd: host::working_dir(),
        sys: host::sys(),
    })
}

/// Opens the audit log, and watches its disk together with the other resources.
fn open_audit_log(
    settings: &crate::base::config::Settings,
    registry: &Metrics,
) -> anyhow::Result<AuditLog> {
    let bytes_max = settings.audit_log_max_bytes.bytes().unsigned_abs();
    let audit = AuditLog::open(&settings.audit_log, bytes_max)?;
    audit.register(registry);
    let written = Some(&settings.audit_log).filter(|it| !it.is_empty());
    codis_runtime::usage::watch(Vec::from_iter(written.map(Into::into)));
    Ok(audit)
}
