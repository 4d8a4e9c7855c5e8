//! Two servers with all keys, and the contenders in front of them, on addresses of one run.

use std::io::{Read as _, Write as _};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use codis_cluster::process::Process;
use codis_cluster::query;
use codis_cluster::spec::Spec;
use codis_core::addr::Addr;
use rustls::{ClientConfig, RootCertStore};

use super::contender::{CERTIFICATE_FILE, Contender, Programs, tls_addr};
use super::load::{self, Command, Endpoint, Script, Stop, Work};

/// The timeout for a program to start answering.
const START_MAX: Duration = Duration::from_secs(30);
/// The interval between attempts to reach it.
const START_POLL: Duration = Duration::from_millis(20);
/// Ports of the servers; contenders are above.
const SERVER_PORTS: [u16; 2] = [6379, 6380];
const CONTENDER_PORT: u16 = 19000;
/// Requests in one write while keys are loaded.
const PRELOAD_BATCH: u32 = 500;

/// The running servers of a benchmark.
#[derive(Debug)]
pub(crate) struct Arena {
    programs: Programs,
    dir: PathBuf,
    host: String,
    servers: Vec<Process>,
    addrs: Vec<Addr>,
    /// The certificate and key of all contenders with TLS, and the clients that trust them.
    certificate: (String, Arc<ClientConfig>),
    stop: Stop,
}

/// A running contender.
#[allow(missing_docs, reason = "the names are self-explanatory")]
#[derive(Debug)]
pub(crate) struct Entrant {
    pub contender: Contender,
    pub endpoint: Endpoint,
    /// The processes of the servers behind it.
    pub server_pids: Vec<u32>,
    pid: Option<u32>,
    /// Its process, unless that belongs to a cluster.
    process: Option<Process>,
}

impl Entrant {
    /// Returns a contender that uses the proxy `pid` of a running cluster.
    pub(crate) fn of_cluster(
        contender: Contender,
        addr: SocketAddr,
        pid: u32,
        servers: Vec<u32>,
    ) -> Self {
        Self {
            contender,
            endpoint: addr.into(),
            server_pids: servers,
            pid: Some(pid),
            process: None,
        }
    }

    /// The process; a direct server has none.
    pub(crate) const fn pid(&self) -> Option<u32> {
        self.pid
    }

    /// The last lines of its log.
    pub(crate) fn log_tail(&self) -> String {
        let process = self.process.as_ref();
        process.map_or_else(String::new, |process| process.log_tail(10))
    }
}

impl Drop for Arena {
    fn drop(&mut self) {
        self.stop.request();
    }
}

impl Arena {
    /// Starts the servers with their files below `dir`.
    ///
    /// # Errors
    /// A server does not come up.
    pub(crate) async fn up(programs: Programs, dir: &Path, works: &[Work]) -> anyhow::Result<Self> {
        let mut arena = Self {
            programs,
            dir: dir.to_owned(),
            host: own_host(),
            servers: Vec::new(),
            addrs: Vec::new(),
            certificate: certificate(own_host())?,
            stop: Stop::default(),
        };
        for port in SERVER_PORTS {
            let addr = Addr::new(arena.host.as_str(), port);
            let home = dir.join(format!("redis-{port}"));
            let server = Spec::server(&arena.programs.redis, home, &addr);
            arena
                .servers
                .push(server.in_memory().unprotected().start()?);
            arena.addrs.push(addr);
        }
        for (server, addr) in arena.servers.iter_mut().zip(&arena.addrs) {
            answers(server, addr, &["PING"]).await?;
        }
        for (addr, work) in arena
            .addrs
            .iter()
            .flat_map(|a| works.iter().map(move |w| (a, w)))
        {
            preload(socket_addr(addr)?, work).with_context(|| format!("load keys into {addr}"))?;
        }
        Ok(arena)
    }

    /// Stops the loads of this run.
    pub(crate) const fn stop(&self) -> &Stop {
        &self.stop
    }

    /// The directory of its files.
    pub(crate) fn dir(&self) -> &Path {
        &self.dir
    }

    fn server_pids(&self) -> Vec<u32> {
        self.servers.iter().map(Process::pid).collect()
    }

    /// Starts a contender in front of the servers; ready when it answers a GET of `work`.
    ///
    /// # Errors
    /// The contender does not start.
    pub(crate) async fn enter(&self, contender: Contender, work: &Work) -> anyhow::Result<Entrant> {
        let place = Contender::ALL.iter().position(|one| *one == contender);
        let port = CONTENDER_PORT + 10 * place.unwrap_or(Contender::ALL.len()) as u16;
        let addr = Addr::new(self.host.as_str(), port);
        let dir = self.dir.join(contender.name());
        std::fs::create_dir_all(&dir)?;
        let (pem, client) = &self.certificate;
        if contender.has_tls() {
            std::fs::write(dir.join(CERTIFICATE_FILE), pem)?;
        }
        let Some(plan) = contender.plan(&self.programs, &addr, &self.addrs, &dir)? else {
            return Ok(Entrant {
                contender,
                endpoint: socket_addr(&self.addrs[0])?.into(),
                server_pids: self.server_pids(),
                pid: None,
                process: None,
            });
        };
        let mut process = plan.start().with_context(|| contender.name())?;
        let up = answers(&mut process, &addr, &["GET", &work.key(0)]).await;
        up.with_context(|| contender.name())?;
        let endpoint = match contender.has_tls() {
            true => Endpoint {
                addr: socket_addr(&tls_addr(&addr))?,
                tls: Some(client.clone()),
            },
            false => socket_addr(&addr)?.into(),
        };
        Ok(Entrant {
            contender,
            endpoint,
            server_pids: self.server_pids(),
            pid: Some(process.pid()),
            process: Some(process),
        })
    }
}

/// Returns a self-signed certificate with its ECDSA P-256 key, and a client that trusts it.
fn certificate(host: String) -> anyhow::Result<(String, Arc<ClientConfig>)> {
    let made = rcgen::generate_simple_self_signed([host])?;
    let mut roots = RootCertStore::empty();
    roots.add(made.cert.der().clone())?;
    let client = ClientConfig::builder().with_root_certificates(roots);
    let pem = made.cert.pem() + &made.signing_key.serialize_pem();
    Ok((pem, Arc::new(client.with_no_client_auth())))
}

/// An address that no other run uses at the same time.
fn own_host() -> String {
    let pid = std::process::id();
    format!("127.78.{}.{}", pid / 250 % 250, 1 + pid % 250)
}

/// Waits until the process answers `words` with something other than an error or null.
async fn answers(process: &mut Process, addr: &Addr, words: &[&str]) -> anyhow::Result<()> {
    let deadline = Instant::now() + START_MAX;
    loop {
        let answer = match query::ask(addr, words).await {
            Ok(redis::Value::Nil) => "no value".to_owned(),
            Ok(_) => return Ok(()),
            Err(error) => error.to_string(),
        };
        if process.status().is_some() || Instant::now() >= deadline {
            let log = process.log_tail(10);
            anyhow::bail!("{addr} does not answer: {answer}; its log ends:\n{log}");
        }
        tokio::time::sleep(START_POLL).await;
    }
}

pub(crate) fn socket_addr(addr: &Addr) -> anyhow::Result<SocketAddr> {
    addr.to_string().parse().with_context(|| addr.to_string())
}

/// Writes every key of `work` into one server, or through a proxy.
pub(crate) fn preload(server: SocketAddr, work: &Work) -> anyhow::Result<()> {
    const REPLY: &[u8] = b"+OK\r\n";
    let set = Script::new(Work {
        command: Command::Set,
        keys: 1,
        ..*work
    });
    let mut stream = load::connect(server, Ipv4Addr::UNSPECIFIED)?;
    stream.set_read_timeout(Some(START_MAX))?;
    for first in (0..work.keyspace).step_by(PRELOAD_BATCH as usize) {
        let (mut out, end) = (Vec::new(), work.keyspace.min(first + PRELOAD_BATCH));
        for number in first..end {
            set.write(number, &mut out);
        }
        stream.write_all(&out)?;
        let mut replies = vec![0; REPLY.len() * (end - first) as usize];
        stream.read_exact(&mut replies)?;
        if replies.chunks(REPLY.len()).any(|reply| reply != REPLY) {
            anyhow::bail!("SET failed: {}", replies.escape_ascii());
        }
    }
    Ok(())
}
