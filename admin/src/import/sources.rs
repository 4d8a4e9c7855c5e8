//! The sources of an import: servers, all masters of a Redis Cluster, or files.

mod url;

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context as _, anyhow, bail, ensure};
use codis_core::probes::is_tls_failure;
use codis_runtime::peer::{Error, Fields, Login, Peer, diagnose};
use codis_runtime::secret::Secret;
use codis_runtime::tls::{self, Dialer};
use codis_transfer::Route;
use redis::Value;

use super::files::{self, Loaded};
use super::sentinels::Known;
use super::transfers::Transfers;
use crate::output::note;
use url::{Location, locate};

pub(crate) const ANSWER_MAX: Duration = Duration::from_secs(5);
/// The field of `INFO` that counts writes.
const CHANGES: &str = "rdb_changes_since_last_save";

/// A server whose data is imported.
#[derive(Debug)]
pub(crate) struct Source {
    pub addr: String,
    /// The address, or the path of a file.
    pub name: String,
    pub login: Login,
    pub sentinels: Known,
    /// What [`identity`] was at the start.
    identity: String,
    /// The write counters at the start, if the writes of the server cannot be followed.
    idle_since: Option<Writes>,
    /// The counters at the start, if keys can move between this server and other sources.
    transfers: Option<Transfers>,
    /// The process that serves a file.
    loaded: Option<Loaded>,
    /// This process may have paused the server.
    may_be_paused: AtomicBool,
}

/// Counters of a server that show whether it took writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Writes {
    /// Changes since the last snapshot.
    pub changes: u64,
    /// The time of that snapshot.
    saved: u64,
}

/// A source may have lost keys, or passed them to a server that is not followed. Another try would
/// delete their copies.
#[derive(Debug, thiserror::Error)]
#[error(
    "{0} has restarted, or has another role or other slots of its cluster: check its data and \
     import again; this cluster keeps the keys that were copied"
)]
pub(crate) struct Changed(String);

impl Source {
    async fn new(addr: String, login: Login) -> anyhow::Result<Self> {
        Ok(Self {
            identity: identity(&addr, &login).await?,
            name: addr.clone(),
            addr,
            login,
            idle_since: None,
            transfers: None,
            loaded: None,
            sentinels: Known::default(),
            may_be_paused: AtomicBool::new(false),
        })
    }

    async fn of_file(path: &str) -> anyhow::Result<Self> {
        Self::of_loaded(path, files::load(Path::new(path)).await?).await
    }

    pub(crate) async fn of_loaded(name: &str, loaded: Loaded) -> anyhow::Result<Self> {
        let mut source = Self::new(loaded.addr.clone(), loaded.login.clone()).await?;
        (source.name, source.loaded) = (name.to_owned(), Some(loaded));
        Ok(source)
    }

    pub(crate) fn server(&self) -> (&str, &Login) {
        (&self.addr, &self.login)
    }

    /// Returns the route of a copy to servers with this login.
    pub(crate) fn route(&self, target_login: &Login) -> Route {
        Route {
            master: self.addr.clone(),
            replica: None,
            login: self.login.clone(),
            target_login: target_login.clone(),
        }
    }

    /// Returns the run id of the server, or its address if it reports none.
    pub(crate) fn process(&self) -> &str {
        let run_id = self.identity.split(' ').next();
        run_id.filter(|it| !it.is_empty()).unwrap_or(&self.addr)
    }

    pub(crate) const fn is_file(&self) -> bool {
        self.loaded.is_some()
    }

    pub(crate) const fn may_exchange_keys(&self) -> bool {
        self.transfers.is_some()
    }

    /// Returns true if the source is copied without following its writes.
    pub(crate) const fn must_be_idle(&self) -> bool {
        self.idle_since.is_some()
    }

    /// Makes [`Self::check_idle`] fail after any write from now on.
    pub(crate) async fn require_idle(&mut self) -> anyhow::Result<()> {
        self.idle_since = Some(self.writes().await?);
        Ok(())
    }

    /// Fails if a source that must be idle may have taken a write.
    pub(crate) async fn check_idle(&self) -> anyhow::Result<()> {
        if let Some(before) = self.idle_since {
            ensure!(
                self.writes().await? == before,
                "{} took writes or saved a snapshot during the import, and refuses the commands \
                 that follow writes: stop its clients and import again, or import a backup of it",
                self.addr
            );
        }
        Ok(())
    }

    /// Returns the number of changes since the last snapshot, if the server reports it.
    pub(crate) async fn changes(&self) -> anyhow::Result<Option<u64>> {
        let info = info(&self.addr, &self.login).await?;
        Ok(info.get(CHANGES).and_then(|it| it.parse().ok()))
    }

    pub(crate) async fn writes(&self) -> anyhow::Result<Writes> {
        let info = info(&self.addr, &self.login).await?;
        let number = |name: &str| {
            let number = info.get(name).and_then(|it| it.parse().ok());
            number.with_context(|| {
                let addr = &self.addr;
                format!("INFO of {addr} has no {name} to detect writes by: import a backup of it")
            })
        };
        Ok(Writes {
            changes: number(CHANGES)?,
            saved: number("rdb_last_save_time")?,
        })
    }

    /// Returns the run id that the server had at the start.
    pub(crate) fn run_id(&self) -> &str {
        self.identity.split(' ').next().unwrap_or_default()
    }

    /// Fails with [`Changed`] if the server is not the one that it was at the start. Also fails
    /// if it may have exchanged keys with another source.
    pub(crate) async fn check(&self) -> anyhow::Result<()> {
        let is_same = identity(&self.addr, &self.login).await? == self.identity;
        ensure!(is_same, Changed(self.addr.clone()));
        match &self.transfers {
            Some(transfers) => transfers.check(self.server()).await,
            None => Ok(()),
        }
    }

    /// Ends a pause that this process started. If that fails, the pause ends by its timeout.
    pub(crate) async fn resume(&self) {
        if self.may_be_paused.load(Ordering::Relaxed)
            && let Err(error) = self.client_command(&["UNPAUSE"]).await
        {
            let addr = &self.addr;
            note(&format!(
                "codis-admin: writes may still be paused at {addr} ({error}): run `CLIENT UNPAUSE` \
                 there\n"
            ));
        }
        self.may_be_paused.store(false, Ordering::Relaxed);
    }

    /// Pauses writes at the server. Returns false if it refuses, as Redis before 6.2 does.
    pub(crate) async fn pause(&self, span: Duration) -> anyhow::Result<bool> {
        let millis = span.as_millis().to_string();
        let was_paused = self.may_be_paused.swap(true, Ordering::Relaxed);
        let Err(error) = self.client_command(&["PAUSE", &millis, "WRITE"]).await else {
            return Ok(true);
        };
        let error = codis_transfer::Error::of_peer(&self.addr, error);
        ensure!(error.is_unsupported(), error);
        self.may_be_paused.store(was_paused, Ordering::Relaxed);
        Ok(false)
    }

    async fn client_command(&self, words: &[&str]) -> Result<(), Error> {
        let mut peer = Peer::connect_as(&self.addr, &self.login, ANSWER_MAX).await?;
        let mut command = redis::cmd("CLIENT");
        peer.call::<Value>(command.arg(words)).await.map(drop)
    }
}

/// The fields of `INFO`.
pub(crate) async fn info(addr: &str, login: &Login) -> anyhow::Result<Fields> {
    let ask = async {
        Peer::connect_as(addr, login, ANSWER_MAX)
            .await?
            .info()
            .await
    };
    match diagnose(ask.await).await {
        Err(error) if error.is_state() => Err(codis_transfer::Error::of_peer(addr, error).into()),
        outcome => Ok(outcome?),
    }
}

/// The run id and the role of a server, and the epoch and the slots of a node of a cluster.
async fn identity(addr: &str, login: &Login) -> anyhow::Result<String> {
    let mut peer = Peer::connect_as(addr, login, ANSWER_MAX).await?;
    let info = peer.info().await?;
    let field = |name: &str| info.get(name).map_or("", String::as_str);
    let nodes: String = match field("cluster_enabled") {
        "1" => peer.call(redis::cmd("CLUSTER").arg("NODES")).await?,
        _ => String::new(),
    };
    let own = nodes.lines().find(|line| line.contains(" myself,"));
    let word = |at| own.and_then(|line| line.splitn(9, ' ').nth(at));
    // If a slot leaves and returns, only the epoch of one of its owners shows that.
    let [epoch, slots] = [6, 8].map(|at| word(at).unwrap_or_default());
    Ok([field("run_id"), field("role"), epoch, slots].join(" "))
}

/// Makes [`Source::check`] fail once keys may have moved between servers.
pub(crate) async fn count_transfers(sources: &mut [Source]) -> anyhow::Result<()> {
    let servers = sources.iter().filter(|it| !it.is_file()).count();
    for source in sources.iter_mut().filter(|it| !it.is_file()) {
        let info = info(&source.addr, &source.login).await?;
        let is_node = info.get("cluster_enabled").is_some_and(|it| it == "1");
        if is_node || servers > 1 {
            source.transfers = Some(Transfers::read(source.server(), is_node).await?);
        }
    }
    Ok(())
}

/// Opens the sources in `from`: a path, or addresses, URLs and paths separated by commas.
pub(crate) async fn open(from: &str, auth: &str) -> anyhow::Result<Vec<Source>> {
    if Path::new(from).exists() {
        return Ok(vec![Source::of_file(from).await?]);
    }
    // The pieces of a password must reach neither a resolver nor an error message.
    let is_piece = |it: &str| it.contains('@') && !it.contains("://") && !Path::new(it).exists();
    ensure!(
        !from.split(',').map(str::trim).any(is_piece),
        "a password in the source must be in a redis:// URL, with a comma written as %2C; or set \
         CODIS_FROM_AUTH instead"
    );
    let mut sources: Vec<Source> = Vec::new();
    for item in from.split(',').map(str::trim).filter(|it| !it.is_empty()) {
        if Path::new(item).exists() {
            sources.push(Source::of_file(item).await?);
            continue;
        }
        let location = locate(item, auth)?;
        let dialer = dialer(&location)?;
        let Location { addr, logins, .. } = location;
        tls::set_dialer(&addr, dialer.clone());
        let connected = connect(&addr, logins).await;
        let (mut peer, info, login) = connected.map_err(|error| unreadable(&addr, error))?;
        let is = |name: &str, value: &str| info.get(name).is_some_and(|it| it == value);
        ensure!(
            !is("redis_mode", "sentinel") && !is("server_mode", "sentinel"),
            "{addr} is a sentinel: name the master"
        );
        let found = if is("cluster_enabled", "1") {
            cluster(&mut peer, &addr).await?
        } else {
            vec![addr]
        };
        for addr in found {
            tls::set_dialer(&addr, dialer.clone());
            let source = Source::new(addr, login.clone()).await?;
            // One server may be listed under two addresses.
            let is_same = |it: &Source| {
                let has_run_id = !source.identity.starts_with(' ');
                it.addr == source.addr || (has_run_id && it.identity == source.identity)
            };
            if !sources.iter().any(is_same) {
                sources.push(source);
            }
        }
    }
    ensure!(
        !sources.is_empty(),
        "the source names no server and no file"
    );
    Ok(sources)
}

/// Returns the dialer that a URL asks for, or that of the product.
fn dialer(location: &Location) -> anyhow::Result<Dialer> {
    let Some(mut options) = location.tls.clone() else {
        return Ok(tls::redis_dialer(&location.addr));
    };
    options.key_file_pass = Secret::of("CODIS_FROM_KEY_FILE_PASS").read(None)?;
    Ok(options.dialer(options.redis)?)
}

/// Adds the context of a failed connection to a source, which for TLS is the syntax of a source.
fn unreadable(addr: &str, error: anyhow::Error) -> anyhow::Error {
    match is_tls_failure(&error.to_string()) {
        false => error.context(format!("read from {addr}")),
        true => anyhow!(
            "read from {error}. A source has TLS settings of its own: write redis://{addr} for \
             plaintext, or 'rediss://{addr}?ca=FILE&cert=FILE&key=FILE'"
        ),
    }
}

/// Connects with the first login that the server accepts.
async fn connect(addr: &str, logins: Vec<Login>) -> anyhow::Result<(Peer, Fields, Login)> {
    let mut refusal = String::new();
    for login in logins {
        let attempt = async {
            let mut peer = Peer::connect_as(addr, &login, ANSWER_MAX).await?;
            peer.info().await.map(|info| (peer, info))
        };
        match diagnose(attempt.await).await {
            Ok((peer, info)) => return Ok((peer, info, login)),
            Err(Error::WrongPassword { reason, .. }) => refusal = reason,
            Err(error) => return Err(error.into()),
        }
    }
    bail!("{refusal}: set CODIS_FROM_AUTH or --from-auth to PASSWORD or USER:PASSWORD")
}

/// The masters of a Redis Cluster.
async fn cluster(peer: &mut Peer, addr: &str) -> anyhow::Result<Vec<String>> {
    let nodes: String = peer.call(redis::cmd("CLUSTER").arg("NODES")).await?;
    let host = addr.rsplit_once(':').map_or(addr, |(host, _)| host);
    let is_tls = tls::redis_dialer(addr).mode() == tls::Mode::On;
    let master = |line: &str| {
        let mut words = line.split(' ');
        let (_, place, flags) = (words.next()?, words.next()?, words.next()?);
        let has_slots = words.nth(5).is_some();
        if !flags.contains("master") || !has_slots {
            return None;
        }
        // A certificate is more likely to have the announced name of a node than its address.
        let name = place
            .split(',')
            .nth(1)
            .filter(|it| is_tls && !it.is_empty());
        let place = place.split(['@', ',']).next()?;
        let (of, port) = place.rsplit_once(':')?;
        // A node may list itself without a host.
        let of = name.unwrap_or(if of.is_empty() { host } else { of });
        Some(format!("{of}:{port}"))
    };
    let masters: Vec<String> = nodes.lines().filter_map(master).collect();
    ensure!(
        !masters.is_empty(),
        "the cluster of {addr} has no master with slots"
    );
    Ok(masters)
}

/// The number of keys of all sources.
pub(crate) async fn keys(sources: &[Source]) -> anyhow::Result<usize> {
    let mut keys = 0;
    for source in sources {
        keys += keys_at(&source.addr, &source.login).await?;
    }
    Ok(keys)
}

/// The number of keys in all databases of a server.
pub(crate) async fn keys_at(addr: &str, login: &Login) -> anyhow::Result<usize> {
    let info = info(addr, login).await?;
    let dbs = info.iter().filter(|(name, _)| name.starts_with("db"));
    let counts = dbs.filter_map(|(_, text)| text.strip_prefix("keys=")?.split(',').next());
    Ok(counts.filter_map(|it| it.parse::<usize>().ok()).sum())
}
