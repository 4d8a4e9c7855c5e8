//! Starting and stopping a proxy: listeners, worker threads, control side.

pub(crate) mod handover;
pub(crate) mod inherit;
mod workers;

use std::fs;
use std::os::fd::{AsFd, OwnedFd};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use anyhow::Context;
use codis_core::{model, xauth};
use codis_runtime::shutdown::Shutdown;
use codis_runtime::tls::Tls;
use codis_runtime::{host, http, telemetry};
use tokio::sync::Mutex;
use tokio::task::JoinHandle;

use crate::control::discovery;
use crate::control::jodis::{self, Registration};
use crate::control::metrics::SAMPLE_PERIOD;
use crate::control::{Control, admin, peers, report};
use crate::data::net::socket::{self, Bound, Listener, Purpose, Wanted};
use crate::data::shared::tls_port::TlsPort;
use crate::data::shared::{Shared, users};
use crate::settings::Settings;
pub(crate) use inherit::Inherited;
use workers::WorkerPool;
pub(crate) use workers::abort_when_a_worker_panics;

/// How long clients wait in the queue of an inherited socket for the proxy to come online. After
/// that they get an error.
const ONLINE_MAX: Duration = Duration::from_secs(10);
/// How often shutdown checks whether the workers have ended.
const STOP_POLL: Duration = Duration::from_millis(5);

/// What the command line adds to the settings.
#[derive(Debug, Default)]
pub struct Options {
    /// Worker threads at the start.
    pub workers: usize,
    /// Worker threads that there may be later; never fewer than `workers`.
    pub workers_max: usize,
    /// The admin address to advertise.
    pub host_admin: Option<String>,
    /// The client address to advertise.
    pub host_proxy: Option<String>,
    /// Changes the log level.
    pub log: Option<telemetry::Handle>,
    /// Listening sockets that another process opened.
    pub inherited: Option<Inherited>,
}

/// A running proxy.
#[derive(Debug)]
pub struct Proxy {
    /// Its control side.
    pub control: Arc<Control>,
    /// Where clients connect.
    pub addr: Bound,
    /// Where the clients of `proxy_pinned_database` connect.
    pub pinned_addr: Option<Bound>,
    /// Where clients connect with TLS.
    pub tls_addr: Option<Bound>,
    /// Where the admin API listens.
    pub admin_addr: std::net::SocketAddr,
    pool: Arc<Mutex<WorkerPool>>,
    growing: JoinHandle<()>,
    /// Dropping it ends the thread that asks other proxies.
    _inquiries: tokio::sync::oneshot::Sender<()>,
    /// Dropping it ends the thread of the Sentinel port.
    sentinel_port: Option<discovery::Port>,
    admin: Admin,
    /// The files of Unix sockets, to be removed at the end.
    files: Vec<SocketFile>,
}

/// The admin API, before and while it is served.
#[derive(Debug)]
struct Admin {
    /// Taken when serving begins.
    listener: Option<tokio::net::TcpListener>,
    /// The same socket, for a successor.
    copy: OwnedFd,
    serving: Option<JoinHandle<()>>,
    /// Stops the admin API. That happens after shutdown is requested, so that `/ready` can report
    /// it.
    end: Shutdown,
}

impl Admin {
    fn new(listener: tokio::net::TcpListener) -> std::io::Result<Self> {
        Ok(Self {
            copy: listener.as_fd().try_clone_to_owned()?,
            listener: Some(listener),
            serving: None,
            end: Shutdown::new(),
        })
    }
}

impl Proxy {
    /// Binds, and starts the workers and the admin API. Clients are refused until a dashboard, or
    /// [`Control::start`], brings the proxy online.
    ///
    /// # Errors
    /// An address cannot be bound or advertised, or a thread does not start.
    pub async fn start(
        settings: Settings,
        options: Options,
        shutdown: Shutdown,
    ) -> anyhow::Result<Self> {
        let mut proxy = Self::prepare(settings, options, shutdown).await?;
        proxy.serve_admin();
        Ok(proxy)
    }

    /// As [`Proxy::start`], but admin calls wait in the queue until [`Proxy::serve_admin`].
    ///
    /// # Errors
    /// Those of [`Proxy::start`].
    pub async fn prepare(
        settings: Settings,
        mut options: Options,
        shutdown: Shutdown,
    ) -> anyhow::Result<Self> {
        let settings = &settings;
        let workers = options.workers.max(1);
        let workers_max = options.workers_max.max(workers);
        let inherited = options.inherited.take().unwrap_or_default();
        let had_clients = !inherited.clients.is_empty();
        let mut listeners = inherited.clients;
        let certificates = settings.client_port_tls()?;
        let mut listen = |purpose| {
            let counts = (workers, workers_max);
            listen_for_clients(settings, &mut listeners, purpose, counts)
        };
        let addr = listen(Purpose::Main)?;
        let mut listen_if_set = |purpose| {
            let is_set = !address(settings, purpose).is_empty();
            is_set.then(|| listen(purpose)).transpose()
        };
        let pinned_addr = listen_if_set(Purpose::Pinned).context("proxy_pinned_addr")?;
        let tls_addr = listen_if_set(Purpose::Tls).context("proxy_tls_addr")?;
        let sentinel_addr = listen_if_set(Purpose::Sentinel).context("proxy_sentinel_addr")?;
        let listener = listen_for_admin(settings, inherited.admin).await?;
        let admin_addr = listener
            .local_addr()
            .context("address of the admin listener")?;
        let model = identity(settings, &options, (&addr, tls_addr.as_ref()), admin_addr)?;
        tracing::info!(
            proxy = model.proxy_addr,
            pinned = pinned_addr.as_ref().map(tracing::field::display),
            tls = tls_addr.as_ref().map(tracing::field::display),
            sentinel = sentinel_addr.as_ref().map(tracing::field::display),
            admin = model.admin_addr,
            workers,
            "starting"
        );
        let jodis = Registration::prepare(settings, &model).await?;
        let tls = tls_addr.as_ref().zip(certificates);
        let shared = share(settings, workers_max, tls, sentinel_addr.as_ref()).await?;
        if had_clients {
            wait_with_accepting(shared.clone());
        }
        let control = Control::new(shared.clone(), model, shutdown, options.log, jodis);
        let inquiries = peers::start(control.clone()).context("start the thread for inquiries")?;
        let sentinel_port = discovery::Port::start(&control, &listeners)?;
        let pool = WorkerPool::start(shared, listeners, workers).await?;
        let pool = Arc::new(Mutex::new(pool));
        let addrs = pinned_addr.iter().chain([&addr]);
        Ok(Self {
            control,
            files: addrs.filter_map(SocketFile::of).collect(),
            addr,
            pinned_addr,
            tls_addr,
            admin_addr,
            _inquiries: inquiries,
            sentinel_port,
            growing: tokio::spawn(workers::grow(pool.clone())),
            pool,
            admin: Admin::new(listener)?,
        })
    }

    /// Answers admin calls and sends reports from now on.
    pub fn serve_admin(&mut self) {
        let Some(listener) = self.admin.listener.take() else {
            return;
        };
        report::start(&self.control);
        let router = admin::router(self.control.clone());
        let control = self.control.clone();
        let end = self.admin.end.clone();
        self.admin.serving = Some(tokio::spawn(async move {
            let mut ticks = tokio::time::interval(SAMPLE_PERIOD);
            let sampling = async {
                loop {
                    ticks.tick().await;
                    control.metrics.sample();
                    control.shared.recording.expire(Instant::now());
                }
            };
            tokio::select! {
                served = http::serve(listener, router, end) => {
                    if let Err(error) = served {
                        tracing::error!(%error, "admin API failed");
                    }
                }
                () = sampling => {}
                () = control.clone().check_masters() => {}
            }
        }));
    }

    /// Shuts down in stages. `/ready` has been failing since the request; the jodis record is
    /// removed; after a delay no new clients are accepted; requests in flight get their replies;
    /// the workers end.
    pub async fn stop(mut self) {
        // Clients that look for a proxy now must not find this one.
        self.control.update_standing();
        self.control.jodis.leave().await;
        let shared = self.control.shared.clone();
        let settings = shared.settings.clone();
        let handed_over = shared.handed_over.load(Ordering::Relaxed);
        if handed_over {
            // The successor answers admin calls.
            self.admin.end.request("handed over");
        } else {
            tokio::time::sleep(settings.drain_delay.duration()).await;
        }
        self.growing.abort();
        let mut pool = self.pool.lock().await;
        // The workers close the last copies once the queues are empty.
        pool.listeners.clear();
        if let Some(port) = &self.sentinel_port {
            port.stop_accepting();
        }
        shared.stopping.store(true, Ordering::Relaxed);
        shared.wake_workers();
        let deadline = Instant::now() + settings.drain_timeout.duration();
        while !pool.is_done() && Instant::now() < deadline {
            tokio::time::sleep(STOP_POLL).await;
        }
        if !pool.is_done() {
            let cut = shared.alive.load(Ordering::Relaxed);
            tracing::warn!(
                sessions = cut,
                "drain_timeout expired: closing the remaining sessions"
            );
        }
        if !handed_over {
            self.files.drain(..).for_each(SocketFile::remove);
        }
        self.admin.end.request("drained");
        if let Some(serving) = self.admin.serving.take() {
            let _ = serving.await;
        }
    }
}

/// Returns the address that the settings have for a purpose; empty for none.
fn address(settings: &Settings, purpose: Purpose) -> &str {
    match purpose {
        Purpose::Main => &settings.proxy_addr,
        Purpose::Pinned => &settings.proxy_pinned_addr,
        Purpose::Tls => &settings.proxy_tls.addr,
        Purpose::Sentinel => &settings.proxy_sentinel.addr,
        Purpose::Unused(_) => "",
    }
}

/// Opens the sockets for a purpose, unless `listeners` has inherited them. Returns their address.
fn listen_for_clients(
    settings: &Settings,
    listeners: &mut Vec<Listener>,
    purpose: Purpose,
    (workers, workers_max): (usize, usize),
) -> anyhow::Result<Bound> {
    if let Some(inherited) = listeners.iter().find(|it| it.purpose == purpose) {
        return inherited.bound().context("address of the client listener");
    }
    // One thread serves the Sentinel port.
    let is_shared = purpose != Purpose::Sentinel;
    let is_tcp_beside_unix = purpose == Purpose::Tls && settings.proto_type.starts_with("unix");
    let mut opened = socket::bind(Wanted {
        proto: if is_tcp_beside_unix {
            "tcp"
        } else {
            &settings.proto_type
        },
        address: address(settings, purpose),
        mode: settings.unix_mode(),
        count: if is_shared { workers } else { 1 },
        may_grow: is_shared && workers_max > workers,
    })?;
    let bound = opened[0].bound();
    opened.iter_mut().for_each(|it| it.purpose = purpose);
    listeners.append(&mut opened);
    bound.context("address of the client listener")
}

async fn listen_for_admin(
    settings: &Settings,
    inherited: Option<std::net::TcpListener>,
) -> anyhow::Result<tokio::net::TcpListener> {
    Ok(match inherited {
        Some(held) => tokio::net::TcpListener::from_std(held)?,
        None => http::bind(&host::to_listen(&settings.admin_addr)).await?,
    })
}

/// Creates the state of the workers, with the users and the optional ports.
async fn share(
    settings: &Settings,
    workers_max: usize,
    tls: Option<(&Bound, Arc<Tls>)>,
    sentinel_addr: Option<&Bound>,
) -> anyhow::Result<Arc<Shared>> {
    let mut shared = Shared::new(Arc::new(settings.clone()), workers_max);
    shared.sentinel_port = sentinel_addr.map(Bound::port);
    if let Some((addr, tls)) = tls {
        let port = TlsPort::start(addr.port(), tls, workers_max);
        shared.tls_port = Some(Arc::new(port.context("start the threads for handshakes")?));
    }
    let shared = Arc::new(shared);
    load_users(&shared).await?;
    Ok(shared)
}

/// Loads `proxy_acl_file` if it is set, and follows its changes.
async fn load_users(shared: &Arc<Shared>) -> anyhow::Result<()> {
    if shared.settings.has_users() {
        let loaded = users::file::load(shared.clone()).await;
        loaded.context("proxy_acl_file")?;
        tokio::spawn(users::file::watch(Arc::downgrade(shared)));
    }
    Ok(())
}

/// Leaves clients in the accept queue until the proxy is online, for at most [`ONLINE_MAX`].
fn wait_with_accepting(shared: Arc<Shared>) {
    shared.accepting.send_replace(false);
    tokio::spawn(async move {
        tokio::time::sleep(ONLINE_MAX).await;
        shared.accepting.send_replace(true);
    });
}

/// A socket file, identified by its inode.
#[derive(Debug)]
struct SocketFile {
    path: PathBuf,
    inode: (u64, u64),
}

impl SocketFile {
    fn of(bound: &Bound) -> Option<Self> {
        let Bound::Unix(path) = bound else {
            return None;
        };
        let inode = inode(path)?;
        let path = path.clone();
        Some(Self { path, inode })
    }

    /// Removes it, unless another process has put its own there.
    fn remove(self) {
        if inode(&self.path) == Some(self.inode) {
            let _ = fs::remove_file(&self.path);
        }
    }
}

fn inode(path: &Path) -> Option<(u64, u64)> {
    let meta = fs::symlink_metadata(path).ok()?;
    Some((meta.dev(), meta.ino()))
}

fn identity(
    settings: &Settings,
    options: &Options,
    (addr, tls_addr): (&Bound, Option<&Bound>),
    admin_addr: std::net::SocketAddr,
) -> anyhow::Result<model::Proxy> {
    let (listen, admin) = (addr.to_string(), admin_addr.to_string());
    let proxy_addr = match addr {
        Bound::Tcp(addr) => {
            let published = host::advertise(*addr, options.host_proxy.as_deref())?;
            // Clients that discover the proxy must not be sent to a port that refuses them.
            let host = published.strip_suffix(&format!(":{}", addr.port()));
            match host.zip(tls_addr).filter(|_| settings.proxy_tls.only) {
                Some((host, tls_addr)) => format!("{host}:{}", tls_addr.port()),
                None => published,
            }
        }
        Bound::Unix(_) => options.host_proxy.clone().unwrap_or_else(|| listen.clone()),
    };
    let token = xauth::proxy_token(&hardware(), &settings.product_name, &listen, &admin);
    Ok(model::Proxy {
        jodis_path: jodis::path(settings, &token).unwrap_or_default(),
        token,
        start_time: host::start_time_text().to_owned(),
        admin_addr: host::advertise(admin_addr, options.host_admin.as_deref())?,
        proto_type: settings.proto_type.clone(),
        proxy_addr,
        product_name: settings.product_name.clone(),
        pid: std::process::id(),
        pwd: host::working_dir(),
        sys: host::sys(),
        hostname: host::hostname(),
        datacenter: settings.proxy_datacenter.clone(),
        ..model::Proxy::default()
    })
}

/// Returns what distinguishes this host in a token. A container may inherit the hardware address of
/// another one with its IP address, so there the host name counts too.
fn hardware() -> Vec<String> {
    let macs = host::macs();
    // Docker derives these from the IP address, which repeats on each host.
    let is_docker = !macs.is_empty() && macs.iter().all(|it| it.starts_with("02:42:"));
    let name = (is_docker || std::process::id() == 1).then(host::hostname);
    macs.into_iter().chain(name).collect()
}
