//! The command line of codis-proxy: the flags of Codis 3.2.

use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::atomic::Ordering;
use std::time::Duration;

use anyhow::{Context as _, bail};
use clap::{ArgGroup, Parser};
use codis_core::api::Slot;
use codis_runtime::config::read_text;
use codis_runtime::daemon::{self, Common, Threads};
use codis_runtime::secret::{Secret, check_address};
use codis_runtime::shutdown::Shutdown;
use codis_runtime::tls::Role;
use sd_notify::NotifyState;

use crate::control::cache;
use crate::control::online::{Dashboard, bring_online, offer_witness, refresh_when_stale};
use crate::control::snapshot::Snapshot;
use crate::data::files_for_clients;
use crate::data::shared::users;
use crate::run::{self, Inherited, Proxy, handover};
use crate::settings::Settings;

/// The commented settings that `--default-config` prints.
const DEFAULT_CONFIG: &str = include_str!("../../conf/proxy.toml");
/// The default number of worker threads, if the machine has that many CPUs.
const WORKERS_DEFAULT_MAX: usize = 4;
/// The maximum number of worker threads.
const WORKERS_MAX: usize = 1024;

/// The delay between attempts to reach a dashboard while the proxy serves without one.
const ASK_AGAIN: Duration = Duration::from_secs(3);
/// How long the process waits at exit for the last routes to be written.
const CACHE_WRITE_MAX: Duration = Duration::from_secs(10);
/// The approximate number of files that a proxy opens besides client connections.
const FILES_BESIDE_CLIENTS: u64 = 64;

/// Proxy that forwards each Redis command to the master of its key's slot.
#[derive(Parser, Clone, Debug, Default)]
#[command(
    name = "codis-proxy",
    infer_long_args = true,
    disable_version_flag = true,
    group(
        ArgGroup::new("start")
            .args(codis_coordinator::flag_names())
            .args(["dashboard", "fillslots"])
    )
)]
pub(crate) struct Flags {
    /// What every daemon has
    #[command(flatten)]
    pub common: Common,
    /// Worker threads at the start, at most 1024; 0: one per CPU. Default: one per CPU, at most 4
    #[arg(long, value_name = "N", allow_negative_numbers = true)]
    pub ncpu: Option<i64>,
    /// Maximum worker threads under load; 0: no more than at the start. Default: as many as --ncpu,
    /// or one per CPU without --ncpu
    #[arg(long, value_name = "MAX", allow_negative_numbers = true)]
    pub max_ncpu: Option<i64>,
    /// Exit with an error if the limit of open files is lower than this
    #[arg(long, value_name = "N", allow_negative_numbers = true)]
    pub ulimit: Option<i64>,
    /// Replace the proxy that runs at proxy_handover, if there is one: take over its listening
    /// sockets and routes, so that no client is refused
    #[arg(long)]
    pub takeover: bool,
    /// Admin address to publish, if it differs from the one that the proxy listens on
    #[arg(long, value_name = "ADDR")]
    pub host_admin: Option<String>,
    /// Client address to publish, if it differs from the one that the proxy listens on
    #[arg(long, value_name = "ADDR")]
    pub host_proxy: Option<String>,
    /// Ask the dashboard at this address to bring the proxy online; several addresses are separated
    /// by commas
    #[arg(long, value_name = "ADDR")]
    pub dashboard: Option<String>,
    /// Find the dashboard in a coordinator and ask it
    #[command(flatten)]
    pub store: codis_coordinator::Flags,
    /// Read the slots from this file and go online without a dashboard
    #[arg(long, value_name = "FILE")]
    pub fillslots: Option<PathBuf>,
    /// Overrides product_name
    #[arg(long = "product_name", alias = "product-name", value_name = "NAME")]
    pub product_name: Option<String>,
    /// Overrides product_auth. Visible in `ps`: CODIS_PRODUCT_AUTH, or a file named by
    /// CODIS_PRODUCT_AUTH_FILE, is safer
    #[arg(long = "product_auth", alias = "product-auth", value_name = "AUTH")]
    pub product_auth: Option<String>,
    /// Overrides session_auth. Visible in `ps`: CODIS_SESSION_AUTH, or a file named by
    /// CODIS_SESSION_AUTH_FILE, is safer
    #[arg(long = "session_auth", alias = "session-auth", value_name = "AUTH")]
    pub session_auth: Option<String>,
}

impl daemon::Flags for Flags {
    fn common(&self) -> &Common {
        &self.common
    }

    fn check(&self) -> anyhow::Result<()> {
        settings(self)?.check_tls()
    }
}

/// Runs the program. Exits with 0 after a clean shutdown and 1 on any error, like Codis 3.2.
pub fn main() -> ExitCode {
    daemon::main(DEFAULT_CONFIG, start)
}

/// The settings: defaults, then the file, then the flags.
///
/// # Errors
/// The settings are invalid; the error lists all problems.
pub(crate) fn settings(flags: &Flags) -> anyhow::Result<Settings> {
    let mut document = flags.common.document()?;
    if let Some(name) = &flags.product_name {
        document.set("--product_name", "product_name", name);
    }
    for (secret, flag, key) in [
        (
            Secret::PRODUCT,
            flags.product_auth.as_deref(),
            "product_auth",
        ),
        (Secret::PRODUCT_USER, None, "product_auth_user"),
        (Secret::PRODUCT_PASS, None, "product_auth_pass"),
    ] {
        if let Some(empty) = secret.apply(flag, &mut document, key)? {
            empty.warn();
        }
    }
    let flag = flags.session_auth.as_deref();
    let empty = Secret::SESSION.apply(flag, &mut document, "session_auth")?;
    let port_secret = Secret::of("CODIS_PROXY_SENTINEL_AUTH");
    let port_empty = port_secret.apply(None, &mut document, "proxy_sentinel_auth")?;
    let settings = Settings::read(document)?;
    if let Some(empty) = port_empty.filter(|_| !settings.proxy_sentinel.addr.is_empty()) {
        empty.open_port()?;
    }
    let is_open = users::file::is_open(&settings).context("proxy_acl_file")?;
    match empty {
        Some(empty) if is_open => empty.open_port()?,
        Some(empty) => empty.warn(),
        None => {}
    }
    Ok(settings)
}

fn start(flags: &Flags) -> anyhow::Result<()> {
    let settings = settings(flags)?;
    let dashboard = dashboard(flags)?;
    check_ulimit(flags.ulimit)?;
    let slots = flags.fillslots.as_ref().map(read_slots).transpose()?;
    let base = &flags.common.base;
    let log = base.start_log()?;
    settings.tls.install(Role::Server)?;
    run::abort_when_a_worker_panics(Some(log.clone()));
    raise_file_limit(&settings);
    let cache = Some(&settings.ha_cache).filter(|it| !it.is_empty());
    codis_runtime::usage::watch(Vec::from_iter(cache.map(PathBuf::from)));
    let cpus = std::thread::available_parallelism().map_or(1, usize::from);
    let (workers, workers_max) = workers(flags, cpus);
    let options = run::Options {
        workers,
        workers_max,
        host_admin: flags.host_admin.clone(),
        host_proxy: flags.host_proxy.clone(),
        log: Some(log.clone()),
        inherited: None,
    };
    let run = serve(&settings, options, flags, dashboard, slots);
    // The control plane needs only one thread, which never serves clients.
    base.run(Threads::One, &log, run)
}

async fn serve(
    settings: &Settings,
    options: run::Options,
    flags: &Flags,
    dashboard: Option<Dashboard>,
    slots: Option<Vec<Slot>>,
) -> anyhow::Result<()> {
    let shutdown = Shutdown::on_signals().context("install signal handlers")?;
    let cached = read_cache(settings);
    let proxy = launch(settings, options, flags.takeover, &shutdown).await?;
    if let Some(cached) = &cached {
        proxy.control.remember(cached);
    }
    let control = proxy.control.clone();
    let keeping = (!settings.ha_cache.is_empty()).then(|| {
        let path = PathBuf::from(&settings.ha_cache);
        tokio::spawn(cache::keep(control.clone(), path, shutdown.clone()))
    });
    tokio::spawn(control.clone().keep_probing());
    proxy.offer_handover()?;
    flags.common.base.started();
    notify_supervisor(&[NotifyState::Ready]);
    if let Some(cached) = cached.filter(|_| slots.is_none()) {
        tokio::spawn(async move {
            if let Err(error) = cache::serve(control, cached).await {
                tracing::error!("{error:#}");
            }
        });
    }
    if let Some(dashboard) = dashboard.clone() {
        let control = proxy.control.clone();
        tokio::spawn(async move { offer_witness(&control, &dashboard).await });
    }
    let outcome = tokio::select! {
        () = shutdown.requested() => Ok(()),
        outcome = come_online(&proxy, settings, dashboard.clone(), &slots) => outcome,
    };
    if outcome.is_ok() {
        tokio::select! {
            () = shutdown.requested() => {}
            never = refresh_when_stale(&proxy.control, dashboard.as_ref()) => match never {},
        }
    } else {
        shutdown.request("not online");
    }
    notify_supervisor(&[NotifyState::Stopping]);
    proxy.stop().await;
    if let Some(keeping) = keeping {
        // Exiting during the write would leave a partial file behind.
        let _late_or_done = tokio::time::timeout(CACHE_WRITE_MAX, keeping).await;
    }
    outcome
}

/// Starts the proxy on its own sockets, on those of systemd, or on those of a predecessor.
async fn launch(
    settings: &Settings,
    mut options: run::Options,
    takeover: bool,
    shutdown: &Shutdown,
) -> anyhow::Result<Proxy> {
    options.inherited = Inherited::from_systemd(settings)?;
    let mut predecessor = None;
    if takeover && options.inherited.is_none() {
        match handover::take(settings).await? {
            Some((inherited, found)) => {
                options.inherited = Some(inherited);
                predecessor = Some(found);
            }
            None => tracing::info!("--takeover: no proxy to replace at proxy_handover"),
        }
    }
    let mut proxy = Proxy::prepare(settings.clone(), options, shutdown.clone()).await?;
    if let Some(predecessor) = predecessor {
        let snapshot = &predecessor.snapshot;
        let restored = proxy.control.restore(snapshot).await;
        restored.context("apply the routes of the old proxy")?;
        if !snapshot.sentinels.is_empty() {
            proxy.control.watch(snapshot.sentinels.clone());
        }
        if snapshot.online {
            proxy.control.start();
            proxy.control.inherit_standing();
        }
        if let Some(pid) = predecessor.pid() {
            proxy.control.predecessor.get_or_init(|| pid);
        }
        predecessor.dismiss().await;
    }
    proxy.serve_admin();
    Ok(proxy)
}

/// Returns the routes of the last run. An unusable file is logged and ignored.
fn read_cache(settings: &Settings) -> Option<Snapshot> {
    if settings.ha_cache.is_empty() {
        return None;
    }
    let read = cache::load(settings.ha_cache.as_ref(), &settings.product_name);
    read.unwrap_or_else(|error| {
        tracing::error!("ha_cache: {error:#}");
        None
    })
}

/// Notifies systemd, if it started this process.
fn notify_supervisor(state: &[NotifyState<'_>]) {
    if let Err(error) = sd_notify::notify(state) {
        tracing::warn!(%error, "cannot notify systemd");
    }
}

async fn come_online(
    proxy: &Proxy,
    settings: &Settings,
    dashboard: Option<Dashboard>,
    slots: &Option<Vec<Slot>>,
) -> anyhow::Result<()> {
    if let Some(slots) = slots {
        let filled = proxy.control.fill(slots.clone(), None).await;
        filled.context("fill slots")?;
        proxy.control.start();
    }
    let Some(dashboard) = dashboard else {
        return Ok(());
    };
    let admin_addr = &proxy.control.model.admin_addr;
    loop {
        match bring_online(&dashboard, settings, admin_addr).await {
            // The dashboard's resolver may still return the former address of this host.
            Ok(()) if proxy.control.start_calls.load(Ordering::Relaxed) == 0 => {
                tracing::warn!(
                    "the dashboard reached another proxy at {admin_addr}; retrying. If this \
                     continues, set --host-admin to an address that leads to this proxy"
                );
                tokio::time::sleep(ASK_AGAIN).await;
            }
            // A proxy that is already serving from known routes continues, and keeps retrying.
            Err(error) if proxy.control.is_online() => {
                tracing::warn!("serving without a dashboard: {error:#}");
                tokio::time::sleep(ASK_AGAIN).await;
            }
            asked => return asked,
        }
    }
}

/// The dashboard that the flags name, if they name one.
fn dashboard(flags: &Flags) -> anyhow::Result<Option<Dashboard>> {
    check_address(
        "--dashboard",
        flags.dashboard.as_deref().unwrap_or_default(),
    )?;
    let named = flags.store.named()?.map(|store| Dashboard::Coordinator {
        name: store.name.to_owned(),
        addr: store.addr,
        auth: store.auth.unwrap_or_default(),
    });
    Ok(flags.dashboard.clone().map(Dashboard::Address).or(named))
}

/// Returns the number of worker threads at the start and under load, given the number of CPUs. As
/// in Codis 3.2, any number is accepted, and one below 1 counts as 0.
fn workers(flags: &Flags, cpus: usize) -> (usize, usize) {
    let count = |number: i64| {
        let number = usize::try_from(number).ok().filter(|number| *number > 0);
        number.map(|number| number.min(WORKERS_MAX))
    };
    let most = flags.max_ncpu.and_then(count);
    let first = match flags.ncpu {
        Some(number) => count(number).unwrap_or(cpus),
        None => cpus.min(WORKERS_DEFAULT_MAX).min(most.unwrap_or(cpus)),
    };
    let may_grow = flags.ncpu.or(flags.max_ncpu).is_none();
    let last = if may_grow { cpus } else { first };
    (first, most.unwrap_or(last).max(first))
}

fn read_slots(path: &PathBuf) -> anyhow::Result<Vec<Slot>> {
    let text = read_text(path).with_context(|| format!("read {}", path.display()))?;
    codis_core::json::decode(text.as_bytes()).with_context(|| format!("read {}", path.display()))
}

fn check_ulimit(wanted: Option<i64>) -> anyhow::Result<()> {
    let limit = rustix::process::getrlimit(rustix::process::Resource::Nofile).current;
    let wanted = wanted.and_then(|wanted| u64::try_from(wanted).ok());
    match (wanted, limit) {
        (Some(wanted), Some(limit)) if limit < wanted => {
            bail!("the limit of open files is {limit}, --ulimit requires {wanted}: raise ulimit -n")
        }
        _ => Ok(()),
    }
}

/// Raises the limit of open files to its maximum, and warns if that is too low for the clients.
fn raise_file_limit(settings: &Settings) {
    use rustix::process::{Resource, getrlimit, setrlimit};
    let mut limit = getrlimit(Resource::Nofile);
    if limit.current != limit.maximum {
        limit.current = limit.maximum;
        if let Err(error) = setrlimit(Resource::Nofile, limit) {
            tracing::warn!(%error, "cannot raise the limit of open files");
        }
        limit = getrlimit(Resource::Nofile);
    }
    let needed = (settings.proxy_max_clients as u64).saturating_add(FILES_BESIDE_CLIENTS);
    if let Some(files) = limit.current.filter(|it| files_for_clients(*it) < needed) {
        tracing::warn!(
            files,
            clients = settings.proxy_max_clients,
            "the limit of open files is too low for proxy_max_clients: raise ulimit -n"
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_numbers_of_the_original_are_taken() {
        for (args, on_two, on_eight) in [
            (&[][..], (2, 2), (4, 8)),
            (&["--ncpu=3"], (3, 3), (3, 3)),
            (&["--ncpu=0"], (2, 2), (8, 8)),
            (&["--ncpu=-1"], (2, 2), (8, 8)),
            (&["--ncpu=02", "--max-ncpu=6"], (2, 6), (2, 6)),
            (&["--max-ncpu=3"], (2, 3), (3, 3)),
            (&["--max-ncpu=0"], (2, 2), (4, 4)),
            (&["--ncpu=5000"], (1024, 1024), (1024, 1024)),
            (&["--ncpu=4", "--max-ncpu=2", "--ulimit=-1"], (4, 4), (4, 4)),
        ] {
            let words = ["codis-proxy"].iter().chain(args);
            let flags = Flags::try_parse_from(words).unwrap();
            assert_eq!(workers(&flags, 2), on_two, "{args:?} on 2 CPUs");
            assert_eq!(workers(&flags, 8), on_eight, "{args:?} on 8 CPUs");
            assert!(check_ulimit(flags.ulimit).is_ok());
        }
    }
}
