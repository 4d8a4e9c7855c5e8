//! The programs that are measured, and how each is started: with one worker thread by default.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::Context as _;
use codis_cluster::process::Plan;
use codis_cluster::programs::on_path;
use codis_cluster::spec::Spec;
use codis_core::addr::Addr;
use codis_core::api::Slot;
use codis_core::slot::SLOTS;

/// The file with certificate and key, in the folder of a contender with TLS.
pub(crate) const CERTIFICATE_FILE: &str = "tls.pem";

/// A program that serves the load.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Contender {
    /// Our proxy, with this many worker threads.
    Ours(u16),
    /// Another build of our proxy, with this many worker threads.
    Baseline(u16),
    /// twemproxy; its program is called nutcracker.
    Twemproxy,
    /// haproxy, which forwards bytes to one server without parsing them.
    Haproxy,
    /// No proxy: one server.
    Direct,
    /// Our proxy with one worker thread, whose clients use TLS.
    OursTls,
    /// haproxy, whose clients use TLS.
    HaproxyTls,
    /// GET through our proxy with `proxy_read_ack`, in a cluster with in-sync sets.
    ConfirmedGet,
    /// SET through the same proxy.
    ConfirmedSet,
}

/// The paths of the programs.
#[derive(Clone, Debug)]
pub struct Programs {
    /// Our proxy.
    pub proxy: PathBuf,
    /// Another build of it.
    pub baseline: Option<PathBuf>,
    /// redis-server.
    pub redis: PathBuf,
    /// twemproxy.
    pub nutcracker: PathBuf,
    /// haproxy.
    pub haproxy: PathBuf,
}

impl Programs {
    /// Uses the given builds of our proxy, and finds the other programs in `PATH`.
    ///
    /// # Errors
    /// A program is missing.
    pub fn find(proxy: PathBuf, baseline: Option<PathBuf>) -> anyhow::Result<Self> {
        for file in [Some(&proxy), baseline.as_ref()].into_iter().flatten() {
            if !file.is_file() {
                anyhow::bail!("{} is missing: build it with `make build`", file.display());
            }
        }
        let tool = |name: &str| {
            let sbin = Path::new("/usr/sbin").join(name);
            on_path(name)
                .or_else(|| sbin.is_file().then_some(sbin))
                .with_context(|| format!("{name} is not in PATH: install it with `make setup`"))
        };
        Ok(Self {
            proxy,
            baseline,
            redis: tool("redis-server")?,
            nutcracker: tool("nutcracker")?,
            haproxy: tool("haproxy")?,
        })
    }
}

impl Contender {
    /// All of them, in the order in which they are shown.
    pub const ALL: [Self; 11] = [
        Self::Ours(1),
        Self::Ours(2),
        Self::Baseline(1),
        Self::Baseline(2),
        Self::Twemproxy,
        Self::Haproxy,
        Self::Direct,
        Self::OursTls,
        Self::HaproxyTls,
        Self::ConfirmedGet,
        Self::ConfirmedSet,
    ];

    /// Its name on the command line and in results.
    pub fn name(self) -> String {
        match self {
            Self::Ours(1) => "ours".to_owned(),
            Self::Ours(workers) => format!("ours-{workers}"),
            Self::Baseline(1) => "baseline".to_owned(),
            Self::Baseline(workers) => format!("baseline-{workers}"),
            Self::Twemproxy => "twemproxy".to_owned(),
            Self::Haproxy => "haproxy".to_owned(),
            Self::Direct => "direct".to_owned(),
            Self::OursTls => "ours-tls".to_owned(),
            Self::HaproxyTls => "haproxy-tls".to_owned(),
            Self::ConfirmedGet => "confirmed-get".to_owned(),
            Self::ConfirmedSet => "confirmed-set".to_owned(),
        }
    }

    /// The contender of that name.
    ///
    /// # Errors
    /// There is none; the error lists them.
    pub fn named(name: &str) -> anyhow::Result<Self> {
        let found = Self::ALL.into_iter().find(|one| one.name() == name);
        let names = Self::ALL.map(Self::name).join(", ");
        found.with_context(|| format!("unknown contender `{name}`: expected one of {names}"))
    }

    /// Whether it has more than one worker thread.
    pub(crate) const fn has_many_workers(self) -> bool {
        matches!(self, Self::Ours(2..) | Self::Baseline(2..))
    }

    /// Returns true if its clients use TLS. Its connections to servers never do.
    pub(crate) const fn has_tls(self) -> bool {
        matches!(self, Self::OursTls | Self::HaproxyTls)
    }

    /// Returns true if it needs a whole cluster.
    pub(crate) const fn is_confirmed(self) -> bool {
        matches!(self, Self::ConfirmedGet | Self::ConfirmedSet)
    }

    /// Returns the plan to start it at `addr`, in front of `servers`, with its files below `dir`. A
    /// direct server needs none.
    ///
    /// # Errors
    /// `dir` cannot be written, or the contender needs a whole cluster.
    pub fn plan(
        self,
        programs: &Programs,
        addr: &Addr,
        servers: &[Addr],
        dir: &Path,
    ) -> anyhow::Result<Option<Plan>> {
        let tls = self.has_tls().then(|| tls_addr(addr));
        let ours = |program: &PathBuf, workers| {
            ours(program, (addr, tls.as_ref()), servers, workers, dir).map(Some)
        };
        let (program, args) = match self {
            Self::Ours(workers) => return ours(&programs.proxy, workers),
            Self::OursTls => return ours(&programs.proxy, 1),
            Self::Baseline(workers) => {
                let program = programs.baseline.as_ref();
                let program =
                    program.context("no other build of codis-proxy given: add --baseline")?;
                return ours(program, workers);
            }
            Self::Twemproxy => (&programs.nutcracker, twemproxy(addr, servers, dir)?),
            Self::Haproxy | Self::HaproxyTls => {
                let args = haproxy((addr, tls.as_ref()), &servers[0], dir)?;
                (&programs.haproxy, args)
            }
            Self::Direct => return Ok(None),
            Self::ConfirmedGet | Self::ConfirmedSet => {
                anyhow::bail!("{} needs a whole cluster", self.name())
            }
        };
        Ok(Some(Plan {
            program: program.clone(),
            args,
            dir: dir.to_owned(),
            env: Vec::new(),
            log: dir.join("log"),
        }))
    }
}

/// Returns the TLS port of the contender at `addr`.
pub(crate) fn tls_addr(addr: &Addr) -> Addr {
    Addr::new(addr.host(), addr.port() + 2)
}

fn ours(
    program: &Path,
    (addr, tls): (&Addr, Option<&Addr>),
    servers: &[Addr],
    workers: u16,
    dir: &Path,
) -> anyhow::Result<Plan> {
    let slots = (0..SLOTS as u16).map(|id| {
        let server = usize::from(id) % servers.len();
        Slot {
            id,
            backend_addr: servers[server].to_string(),
            backend_addr_group_id: server as u32 + 1,
            ..Slot::default()
        }
    });
    let slots: Vec<_> = slots.collect();
    let slots = write(&dir.join("slots.json"), &serde_json::to_string(&slots)?)?;
    let admin = Addr::new(addr.host(), addr.port() + 1);
    let mut proxy = Spec::proxy(program, dir, "bench", addr, admin)
        .set_number("proxy_max_clients", 15_000)
        .arg(format!("--fillslots={slots}"))
        .arg(format!("--ncpu={workers}"))
        .arg("--log-level=WARN");
    if let Some(tls) = tls {
        let file = dir.join(CERTIFICATE_FILE);
        proxy = proxy
            .set("proxy_tls_addr", tls)
            .set("tls_cert_file", file.display())
            .set("tls_key_file", file.display());
    }
    Ok(proxy.plan()?)
}

fn twemproxy(addr: &Addr, servers: &[Addr], dir: &Path) -> anyhow::Result<Vec<String>> {
    let servers = servers.iter().map(|server| format!("   - {server}:1\n"));
    let config = format!(
        "bench:\n  listen: {addr}\n  hash: fnv1a_64\n  distribution: modula\n  redis: true\n  \
         preconnect: true\n  backlog: 4096\n  auto_eject_hosts: false\n  servers:\n{}",
        servers.collect::<String>()
    );
    let config = write(&dir.join("nutcracker.yml"), &config)?;
    let words = [
        ("--conf-file", config),
        ("--stats-addr", addr.host().to_owned()),
        ("--stats-port", (addr.port() + 1).to_string()),
        ("--mbuf-size", "16384".to_owned()),
        ("--verbose", "4".to_owned()),
        ("--output", dir.join("log").to_string_lossy().into_owned()),
        ("--pid-file", dir.join("pid").to_string_lossy().into_owned()),
    ];
    let words = words.into_iter();
    Ok(words
        .map(|(flag, value)| format!("{flag}={value}"))
        .collect())
}

fn haproxy(
    (addr, tls): (&Addr, Option<&Addr>),
    server: &Addr,
    dir: &Path,
) -> anyhow::Result<Vec<String>> {
    let mut config = format!(
        "global\n  nbthread 1\n  maxconn 4000\ndefaults\n  mode tcp\n  timeout connect 5s\n  \
         timeout client 300s\n  timeout server 300s\nlisten bench\n  bind {addr}\n  \
         server redis {server}\n"
    );
    if let Some(tls) = tls {
        let file = dir.join(CERTIFICATE_FILE);
        config += &format!("  bind {tls} ssl crt '{}'\n", file.display());
    }
    let config = write(&dir.join("haproxy.cfg"), &config)?;
    Ok(vec!["-f".to_owned(), config, "-db".to_owned()])
}

fn write(file: &Path, text: &str) -> anyhow::Result<String> {
    fs::write(file, text).with_context(|| format!("write {}", file.display()))?;
    Ok(file.to_string_lossy().into_owned())
}
