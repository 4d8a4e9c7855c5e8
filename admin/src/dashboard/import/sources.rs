//! The sources of an import: servers, all masters of a Redis Cluster, or an RDB file.

use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail, ensure};
use codis_runtime::peer::{Error, Fields, Login, Peer};
use redis::Value;

const ANSWER_MAX: Duration = Duration::from_secs(5);
/// How long loading a file may take.
const LOAD_MAX: Duration = Duration::from_secs(3600);

/// A server whose data is imported.
#[derive(Debug)]
pub struct Source {
    pub addr: String,
    /// What [`identity`] was at the start.
    identity: String,
    /// The process that serves a file. It is killed with this value.
    loaded: Option<Loaded>,
}

#[derive(Debug)]
struct Loaded {
    process: Child,
    _folder: tempfile::TempDir,
}

impl Drop for Loaded {
    fn drop(&mut self) {
        let _ended = self.process.kill();
        let _status = self.process.wait();
    }
}

/// A source may have lost keys, or passed them to a server that is not followed. Another try would
/// delete their copies.
#[derive(Debug, thiserror::Error)]
#[error(
    "{0} has restarted, or has another role or other slots of its cluster: check its data and \
     import again; the product keeps the keys that were copied"
)]
pub struct Changed(String);

impl Source {
    async fn new(addr: String, login: &Login, loaded: Option<Loaded>) -> anyhow::Result<Self> {
        let identity = identity(&addr, login).await?;
        Ok(Self {
            addr,
            identity,
            loaded,
        })
    }

    /// Fails with [`Changed`] if the server is not the one that it was at the start.
    pub async fn check(&self, login: &Login) -> anyhow::Result<()> {
        let is_same = identity(&self.addr, login).await? == self.identity;
        ensure!(is_same, Changed(self.addr.clone()));
        Ok(())
    }

    /// Ends the pause. If that fails, the pause ends by its timeout.
    pub async fn resume(&self, login: &Login) {
        if self.loaded.is_none()
            && let Ok(mut peer) = Peer::connect_as(&self.addr, login, ANSWER_MAX).await
        {
            let mut resume = redis::cmd("CLIENT");
            let _resumed = peer.call::<Value>(resume.arg("UNPAUSE")).await;
        }
    }

    /// Pauses writes at the server. Redis before 6.2 does not support it.
    pub async fn pause(&self, login: &Login, span: Duration) -> anyhow::Result<()> {
        if self.loaded.is_some() {
            return Ok(());
        }
        let mut peer = Peer::connect_as(&self.addr, login, ANSWER_MAX).await?;
        let mut pause = redis::cmd("CLIENT");
        pause
            .arg("PAUSE")
            .arg(span.as_millis().to_string())
            .arg("WRITE");
        match peer.call::<Value>(&pause).await {
            Ok(_) => Ok(()),
            Err(Error::Refused(_)) => {
                eprintln!(
                    "codis-admin: {} can't pause its clients: what they write from now on is lost",
                    self.addr
                );
                Ok(())
            }
            Err(error) => Err(error.into()),
        }
    }
}

/// The fields of `INFO`.
pub async fn info(addr: &str, login: &Login) -> anyhow::Result<Fields> {
    let mut peer = Peer::connect_as(addr, login, ANSWER_MAX).await?;
    Ok(peer.info().await?)
}

/// The run id and the role of a server, and its slots if it is a node of a cluster.
async fn identity(addr: &str, login: &Login) -> anyhow::Result<String> {
    let mut peer = Peer::connect_as(addr, login, ANSWER_MAX).await?;
    let info = peer.info().await?;
    let field = |name: &str| info.get(name).map_or("", String::as_str);
    let nodes: String = match field("cluster_enabled") {
        "1" => peer.call(redis::cmd("CLUSTER").arg("NODES")).await?,
        _ => String::new(),
    };
    let own = nodes.lines().find(|line| line.contains(" myself,"));
    let slots = own.and_then(|line| line.splitn(9, ' ').nth(8));
    Ok([field("run_id"), field("role"), slots.unwrap_or_default()].join(" "))
}

/// The servers in `from`: an RDB file, or addresses separated by commas.
pub async fn open(from: &str, login: &Login) -> anyhow::Result<Vec<Source>> {
    if Path::new(from).is_file() {
        return Ok(vec![load(Path::new(from)).await?]);
    }
    let mut sources = Vec::new();
    for addr in from
        .split(',')
        .map(str::trim)
        .filter(|addr| !addr.is_empty())
    {
        let mut peer = Peer::connect_as(addr, login, ANSWER_MAX).await;
        let peer = peer.as_mut().map_err(|error| error.clone());
        let peer = peer.with_context(|| format!("read from {addr}"))?;
        let info = peer.info().await?;
        let is = |name: &str, value: &str| info.get(name).is_some_and(|it| it == value);
        ensure!(!is("redis_mode", "sentinel"), "{addr} is a sentinel");
        let found = if is("cluster_enabled", "1") {
            cluster(peer, addr).await?
        } else {
            vec![addr.to_owned()]
        };
        for addr in found {
            if sources.iter().all(|source: &Source| source.addr != addr) {
                sources.push(Source::new(addr, login, None).await?);
            }
        }
    }
    ensure!(!sources.is_empty(), "--from names no server and no file");
    Ok(sources)
}

/// The masters of a Redis Cluster.
async fn cluster(peer: &mut Peer, addr: &str) -> anyhow::Result<Vec<String>> {
    let nodes: String = peer.call(redis::cmd("CLUSTER").arg("NODES")).await?;
    let host = addr.rsplit_once(':').map_or(addr, |(host, _)| host);
    let master = |line: &str| {
        let mut words = line.split(' ');
        let (_, place, flags) = (words.next()?, words.next()?, words.next()?);
        let has_slots = words.nth(5).is_some();
        if !flags.contains("master") || !has_slots {
            return None;
        }
        let place = place.split(['@', ',']).next()?;
        let (of, port) = place.rsplit_once(':')?;
        // A node may list itself without a host.
        let of = if of.is_empty() { host } else { of };
        Some(format!("{of}:{port}"))
    };
    let masters: Vec<String> = nodes.lines().filter_map(master).collect();
    ensure!(
        !masters.is_empty(),
        "the cluster of {addr} has no master with slots"
    );
    Ok(masters)
}

/// Starts a server that loads a file: it reads all versions of the format up to its own.
async fn load(file: &Path) -> anyhow::Result<Source> {
    let folder = tempfile::tempdir()?;
    let link = folder.path().join("dump.rdb");
    std::os::unix::fs::symlink(file.canonicalize()?, &link)?;
    let listener = std::net::TcpListener::bind("127.0.0.1:0")?;
    let port = listener.local_addr()?.port();
    drop(listener);
    let mut command = Command::new("redis-server");
    command
        .args(["--bind", "127.0.0.1", "--port", &port.to_string()])
        .args(["--save", "", "--appendonly", "no", "--dir"])
        .arg(folder.path())
        .stdin(Stdio::null())
        .stdout(Stdio::null());
    let process = command
        .spawn()
        .context("start redis-server to load the file")?;
    let mut loaded = Loaded {
        process,
        _folder: folder,
    };
    let addr = format!("127.0.0.1:{port}");
    let deadline = Instant::now() + LOAD_MAX;
    while !is_loaded(&addr).await {
        if let Some(status) = loaded.process.try_wait()? {
            bail!(
                "redis-server can't load {} ({status}): the file is damaged, or of a newer version",
                file.display()
            );
        }
        ensure!(
            Instant::now() < deadline,
            "{} is not loaded in time",
            file.display()
        );
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    Source::new(addr, &Login::default(), Some(loaded)).await
}

async fn is_loaded(addr: &str) -> bool {
    match Peer::connect(addr, "", ANSWER_MAX).await {
        Ok(mut peer) => peer
            .info()
            .await
            .is_ok_and(|info: Fields| info.get("loading").is_some_and(|it| it == "0")),
        Err(_) => false,
    }
}

/// The number of keys of all sources.
pub async fn keys(sources: &[Source], login: &Login) -> anyhow::Result<usize> {
    let mut keys = 0;
    for source in sources {
        let info = info(&source.addr, login).await?;
        let dbs = info.iter().filter(|(name, _)| name.starts_with("db"));
        let of = |text: &str| {
            text.strip_prefix("keys=")?
                .split(',')
                .next()?
                .parse::<usize>()
                .ok()
        };
        keys += dbs.filter_map(|(_, text)| of(text)).sum::<usize>();
    }
    Ok(keys)
}
