//! The Redis servers of a set: their state, and the commands sent to them.
//!
//! Each has a task that polls `INFO` and holds a second, idle connection. That connection closes
//! when the server's process exits, which is thus noticed immediately: a master that restarts empty
//! overwrites its replicas within a second.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use codis_core::addr::Addr;
use codis_core::probes::is_tls_failure;
use codis_runtime::peer::{self, Fields, Login, Peer};
use tokio::io::AsyncReadExt as _;
use tokio::net::TcpStream;
use tokio::sync::Notify;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};

use super::duty::{Facts, Seen, Servers as View};

/// How long a server may take to answer.
const ANSWER_MAX: Duration = Duration::from_secs(1);
/// The interval between polls of a server.
const PERIOD: Duration = Duration::from_millis(250);
/// The interval between connection attempts.
const RETRY: Duration = Duration::from_millis(100);
/// How long a master pauses writes while its replica catches up.
const HANDOVER_MAX: Duration = Duration::from_secs(2);

/// The last observed state of the servers of a set.
#[derive(Debug)]
pub(crate) struct Servers {
    login: Login,
    shared: Arc<Shared>,
    tasks: BTreeMap<String, JoinHandle<()>>,
}

#[derive(Debug, Default)]
struct Shared {
    seen: Mutex<View>,
    news: Notify,
}

impl Servers {
    /// Creates an empty set whose servers accept `login`.
    pub(super) fn new(login: Login) -> Self {
        Self {
            login,
            shared: Arc::default(),
            tasks: BTreeMap::new(),
        }
    }

    /// Replaces the set of polled servers.
    pub(crate) fn watch(&mut self, addrs: &BTreeSet<String>) {
        self.tasks.retain(|addr, task| {
            let is_kept = addrs.contains(addr);
            if !is_kept {
                task.abort();
                self.shared.seen().remove(addr);
            }
            is_kept
        });
        for addr in addrs {
            if !self.tasks.contains_key(addr) {
                let (shared, login) = (self.shared.clone(), self.login.clone());
                let task = tokio::spawn(poll(addr.clone(), login, shared));
                self.tasks.insert(addr.clone(), task);
            }
        }
    }

    /// Returns the last state of each server, except those that have not answered yet.
    pub(crate) fn seen(&self) -> View {
        self.shared.seen().clone()
    }

    /// Waits until the state of a server changes.
    pub(crate) async fn changed(&self) {
        self.shared.news.notified().await;
    }

    /// Makes a server a replica of `master`, or a master, and saves that in its settings file.
    ///
    /// # Errors
    /// It refused, or did not answer.
    pub(crate) async fn follow(&self, addr: &str, master: Option<&str>) -> Result<(), peer::Error> {
        let mut server = self.point(addr, master).await?;
        let kept: Result<String, _> = server.call(redis::cmd("CONFIG").arg("REWRITE")).await;
        if let Err(error) = kept {
            tracing::debug!(
                server = addr,
                "role not saved in the settings file: {error}"
            );
        }
        Ok(())
    }

    /// Like [`Self::follow`], but does not save the role.
    ///
    /// # Errors
    /// It refused, or did not answer.
    pub(crate) async fn point(
        &self,
        addr: &str,
        master: Option<&str>,
    ) -> Result<Peer, peer::Error> {
        let mut server = Peer::connect_as(addr, &self.login, ANSWER_MAX).await?;
        self.give_password(&mut server).await?;
        let mut order = redis::cmd("SLAVEOF");
        match master.map(str::parse::<Addr>) {
            None => order.arg("NO").arg("ONE"),
            Some(Ok(master)) => order.arg(master.host()).arg(master.port()),
            Some(Err(error)) => return Err(peer::Error::Refused(error.to_string())),
        };
        let _: String = server.call(&order).await?;
        self.refresh(addr, &mut server).await;
        Ok(server)
    }

    /// Makes `from` hand over to its replica `to` without losing a write. Requires Redis 6.2.
    ///
    /// # Errors
    /// The master refused, or the replica did not become master in time.
    pub(crate) async fn hand_over(&self, from: &str, to: &str) -> Result<(), peer::Error> {
        let refused = |error: codis_core::addr::ParseError| peer::Error::Refused(error.to_string());
        let successor: Addr = to.parse().map_err(refused)?;
        let mut master = Peer::connect_as(from, &self.login, ANSWER_MAX).await?;
        self.give_password(&mut master).await?;
        let host = replica_host(&master.info().await?, &successor);
        // The master will replicate this address, and its replica may not listen there.
        let called = Addr::new(host.as_str(), successor.port()).to_string();
        let mut replica = Peer::connect_as(&called, &self.login, ANSWER_MAX).await?;
        let mut order = redis::cmd("FAILOVER");
        order.arg("TO").arg(host).arg(successor.port());
        order.arg("TIMEOUT").arg(ANSWER_MAX.as_millis() as u64);
        let _: String = master.call(&order).await?;
        if let Err(error) = promoted(&mut replica).await {
            // Until the abort, the master accepts neither writes nor another role change.
            let mut abort = redis::cmd("FAILOVER");
            if let Err(error) = master.call::<String>(abort.arg("ABORT")).await {
                tracing::debug!(from, "no hand-over to abort: {error}");
            }
            return Err(error);
        }
        self.refresh(from, &mut master).await;
        self.refresh(to, &mut replica).await;
        Ok(())
    }

    /// A replica needs the password of its master.
    async fn give_password(&self, server: &mut Peer) -> Result<(), peer::Error> {
        let Some(password) = self.login.masterauth().filter(|it| !it.is_empty()) else {
            return Ok(());
        };
        let mut order = redis::cmd("CONFIG");
        order.arg("SET").arg("masterauth").arg(password);
        server.call::<String>(&order).await.map(drop)
    }

    /// Polls again, so that the next decision sees the effect of a command.
    async fn refresh(&self, addr: &str, server: &mut Peer) {
        if let Ok(fields) = server.info().await
            && self.tasks.contains_key(addr)
        {
            self.shared.publish(addr, read(&fields));
        }
    }
}

impl Drop for Servers {
    fn drop(&mut self) {
        self.tasks.values().for_each(JoinHandle::abort);
    }
}

impl Shared {
    fn seen(&self) -> MutexGuard<'_, View> {
        self.seen.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn publish(&self, addr: &str, seen: Seen) {
        let old = self.seen().insert(addr.to_owned(), seen.clone());
        if old.as_ref() != Some(&seen) {
            self.news.notify_one();
        }
    }
}

/// Polls a server until the task is aborted.
async fn poll(addr: String, login: Login, shared: Arc<Shared>) {
    let mut trouble = String::new();
    loop {
        let error = match timeout(ANSWER_MAX, TcpStream::connect(&addr)).await {
            Ok(Ok(wire)) => match connect(&addr, &login).await {
                Ok(server) => match poll_while_connected(&addr, server, wire, &shared).await {
                    // The next attempt shows whether the process has exited.
                    None => {
                        trouble.clear();
                        continue;
                    }
                    Some(error) => error.to_string(),
                },
                Err(error) => error.to_string(),
            },
            Ok(Err(error)) if error.kind() == io::ErrorKind::ConnectionRefused => {
                shared.publish(&addr, Seen::Gone);
                sleep(RETRY).await;
                continue;
            }
            Ok(Err(error)) => format!("{addr}: {error}"),
            Err(_) => format!("{addr}: no answer in time"),
        };
        let seen = match is_tls_failure(&error) {
            true => Seen::Unverified,
            false => Seen::Silent,
        };
        shared.publish(&addr, seen);
        if error != trouble {
            tracing::warn!("cannot read the state of a server: {error}");
            trouble = error;
        }
        sleep(RETRY).await;
    }
}

/// Connects and sends a first command, because only that shows some failures of TLS.
async fn connect(addr: &str, login: &Login) -> Result<Peer, peer::Error> {
    let greet = async {
        let mut server = Peer::connect_as(addr, login, ANSWER_MAX).await?;
        server.info_text().await.map(|_| server)
    };
    peer::diagnose(greet.await).await
}

/// Polls a server until a connection closes or another error occurs.
async fn poll_while_connected(
    addr: &str,
    mut server: Peer,
    mut wire: TcpStream,
    shared: &Shared,
) -> Option<peer::Error> {
    loop {
        match server.info().await {
            Ok(fields) => shared.publish(addr, read(&fields)),
            Err(peer::Error::Broken { .. }) => return None,
            Err(error) => return Some(error),
        }
        // No data ever arrives, so the read completes only when the connection closes.
        if timeout(PERIOD, wire.read_u8()).await.is_ok() {
            return None;
        }
    }
}

/// Waits until a replica is a master.
async fn promoted(replica: &mut Peer) -> Result<(), peer::Error> {
    let deadline = Instant::now() + HANDOVER_MAX;
    while replica.info().await?.get("role").map(String::as_str) != Some("master") {
        if Instant::now() > deadline {
            let addr = replica.addr().to_owned();
            return Err(peer::Error::TimedOut { addr });
        }
        sleep(Duration::from_millis(10)).await;
    }
    Ok(())
}

/// Returns the host by which a master knows its replica: that of the connection, which differs if a
/// host has several addresses or is configured by name.
fn replica_host(master: &Fields, replica: &Addr) -> String {
    let entry = |(name, value): (&String, &String)| {
        name.strip_prefix("slave")?.parse::<u32>().ok()?;
        let field = |key: &str| {
            let mut fields = value.split(',').filter_map(|field| field.split_once('='));
            fields
                .find(|(name, _)| *name == key)
                .map(|(_, value)| value.to_owned())
        };
        let port = field("port")?.parse::<u16>().ok()?;
        field("ip").filter(|_| port == replica.port())
    };
    let hosts: Vec<String> = master.iter().filter_map(entry).collect();
    match hosts.as_slice() {
        [only] => only.clone(),
        _ => replica.host().to_owned(),
    }
}

/// Parses `INFO`.
fn read(fields: &Fields) -> Seen {
    let text = |name: &str| fields.get(name).map(String::as_str).unwrap_or_default();
    if text("loading") == "1" {
        return Seen::Loading;
    }
    let number = |name: &str| text(name).parse().ok();
    let id = |name: &str| text(name).to_owned();
    let is_none = |id: &String| id.bytes().all(|byte| byte == b'0');
    // `db0:keys=1,expires=0,avg_ttl=0`
    let keys = |(name, value): (&String, &String)| {
        name.strip_prefix("db")?.parse::<u32>().ok()?;
        value
            .split(',')
            .next()?
            .strip_prefix("keys=")?
            .parse::<u64>()
            .ok()
    };
    Seen::Serving(Facts {
        run_id: id("run_id"),
        history: id("master_replid"),
        earlier: Some(id("master_replid2")).filter(|id| !is_none(id)),
        offset: number("slave_repl_offset")
            .or_else(|| number("master_repl_offset"))
            .unwrap_or(0),
        follows: peer::master_of(fields),
        is_linked: text("master_link_status") == "up",
        keys: fields.iter().filter_map(keys).sum(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fields(rows: &[(&str, &str)]) -> Fields {
        let owned = |(name, value): &(&str, &str)| ((*name).to_owned(), (*value).to_owned());
        rows.iter().map(owned).collect()
    }

    #[test]
    fn a_replica_is_called_as_its_master_does() {
        let replica: Addr = "redis-b:6380".parse().unwrap();
        let one = "ip=10.0.0.2,port=6380,state=online,offset=1,lag=0";
        let other = "ip=10.0.0.3,port=6379,state=online,offset=1,lag=0";
        let master = fields(&[("slave0", one), ("slave1", other), ("slave_x", one)]);
        assert_eq!(replica_host(&master, &replica), "10.0.0.2");
        let master = fields(&[("slave0", one), ("slave1", one)]);
        assert_eq!(replica_host(&master, &replica), "redis-b");
        assert_eq!(replica_host(&Fields::new(), &replica), "redis-b");
    }

    #[test]
    fn info_becomes_facts() {
        let none = "0".repeat(40);
        let master = fields(&[
            ("run_id", "r"),
            ("role", "master"),
            ("master_replid", "h"),
            ("master_replid2", &none),
            ("master_repl_offset", "7"),
            ("db0", "keys=1,expires=0,avg_ttl=0"),
            ("db3", "keys=2,expires=1,avg_ttl=9"),
        ]);
        let facts = Facts {
            run_id: "r".to_owned(),
            history: "h".to_owned(),
            offset: 7,
            keys: 3,
            ..Facts::default()
        };
        assert_eq!(read(&master), Seen::Serving(facts.clone()));
        let mut replica = master;
        replica.extend(fields(&[
            ("master_host", "::1"),
            ("master_port", "6379"),
            ("master_link_status", "up"),
            ("slave_repl_offset", "6"),
            ("master_replid2", "e"),
        ]));
        let facts = Facts {
            earlier: Some("e".to_owned()),
            offset: 6,
            follows: Some("[::1]:6379".to_owned()),
            is_linked: true,
            ..facts
        };
        assert_eq!(read(&replica), Seen::Serving(facts));
        replica.extend(fields(&[("loading", "1")]));
        assert_eq!(read(&replica), Seen::Loading);
    }
}
