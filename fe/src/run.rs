//! Starts and stops the front end.

use std::sync::Arc;

use anyhow::Context as _;
use codis_runtime::http::{self, Standard};
use codis_runtime::metrics::Metrics;
use codis_runtime::shutdown::Shutdown;
use codis_runtime::{build, telemetry};

use super::assets::Assets;
use super::cli::Options;
use super::directory::{Directory, Source};
use super::serve::{self, Counters, Fe};

/// Serves until shutdown is requested.
///
/// # Errors
/// The port, the assets or the coordinator's address cannot be used. An unreachable coordinator or
/// an unreadable file is not an error: the read is retried.
pub(crate) async fn run(options: Options, log: telemetry::Handle) -> anyhow::Result<()> {
    let shutdown = Shutdown::on_signals().context("cannot install signal handlers")?;
    let assets = match &options.assets_dir {
        Some(dir) => Assets::of_dir(dir)?,
        None => Assets::embedded(),
    };
    let (guard, login) = (options.guard()?, options.login()?);
    let listen = options.listen.as_deref().context("--listen is missing")?;
    let listener = http::bind(listen).await?;
    let source = source(&options).await?;
    tracing::info!(version = build::version(), products = %source, "starting");
    let metrics = Metrics::new("fe");
    let counters = Counters::register(&metrics);
    let directory = Arc::new(Directory::new(source, counters.clone()));
    let ready = directory.clone();
    let standard = Standard::new(metrics).ready(move || ready.probe()).log(log);
    directory.refresh().await;
    if let (Some(_), Err(trouble)) = (&options.dashboard_list, directory.readiness()) {
        options.base.show(&format!("codis-fe: {trouble}"));
    }
    options.base.started();
    let fe = Fe::new(directory, assets, counters)
        .guarded(guard)
        .with_login(login);
    let router = serve::router(fe, standard.routes());
    http::serve(listener, router, shutdown)
        .await
        .context("http server")
}

async fn source(options: &Options) -> anyhow::Result<Source> {
    if let Some(file) = &options.dashboard_list {
        return Ok(Source::File(file.clone()));
    }
    if let Some(named) = options.store.named()? {
        let (name, addr) = (named.name, named.addr);
        let store = codis_coordinator::open(name, &addr, &named.auth.unwrap_or_default())
            .await
            .with_context(|| format!("--{name}={addr}"))?;
        let shown = format!("{name} {addr}");
        return Ok(Source::Store { store, shown });
    }
    anyhow::bail!(
        "no list of clusters given: add one of --dashboard-list=FILE, {}",
        codis_coordinator::usage()
    )
}
