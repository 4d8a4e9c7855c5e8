//! The nodes of a set in ZooKeeper.
//!
//! `PATH` is the watchdog's argument. Its children are the registered servers, ephemeral and
//! sequential, as twemproxy clients read them; its data is also for those clients. The watchdogs'
//! record is elsewhere, at `/codis-ha/PATH`, because clients treat every child of `PATH` as a
//! server.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use codis_core::json;
use tokio::sync::Notify;
use tokio::time::{sleep, timeout};
use zookeeper_client::{Acls, Client, CreateMode, Error as Fault, SessionState};

use super::duty::{Member, Queue, Record};

/// The data of a newly created set: all slots of the first of two sets.
const WEIGHT: &[u8] = br#"{"weight":"0-2047"}"#;
/// How long ZooKeeper may take to answer.
const ANSWER_MAX: Duration = Duration::from_secs(1);
/// The interval between reads.
const PERIOD: Duration = Duration::from_millis(250);
/// Silence after which another server of the ensemble is tried.
const SILENCE_MAX: Duration = Duration::from_secs(2);

/// The location of a set, and how to connect to it.
#[derive(Clone, Debug)]
pub(crate) struct Place {
    /// `host:port,host:port`, optionally followed by a root node.
    pub zookeeper: String,
    /// `user:password`, or empty.
    pub auth: String,
    /// How long a registration outlives its watchdog.
    pub session: Duration,
    /// The node of the set.
    pub path: String,
}

/// One snapshot of the nodes.
#[derive(Clone, Debug)]
pub(crate) struct Reading {
    /// What was read.
    pub queue: Queue,
    /// When the read began.
    pub began: Instant,
    client: Client,
    /// The names of this session's nodes.
    own: Vec<String>,
    /// The version of the record.
    version: Option<i32>,
}

/// Why a write failed.
#[allow(missing_docs, reason = "the names are self-explanatory")]
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    /// ZooKeeper refused it, or the connection broke.
    #[error("{path}: {fault}")]
    Fault { path: String, fault: Fault },
    /// A timeout; the write may still be applied.
    #[error("{0}: ZooKeeper did not answer in time")]
    TimedOut(String),
}

/// Reads the nodes continuously. Clones share the last snapshot.
#[derive(Clone, Debug)]
pub(crate) struct Reader {
    place: Place,
    addr: String,
    last: Arc<Mutex<Option<Reading>>>,
    wanted: Arc<Notify>,
    news: Arc<Notify>,
}

impl Place {
    fn record(&self) -> String {
        format!("/codis-ha{}", self.path)
    }

    async fn connect(&self) -> Result<Client, Fault> {
        let mut connector = Client::connector()
            .with_session_timeout(self.session)
            .with_connection_timeout(SILENCE_MAX.min(self.session * 2 / 5))
            // Later versions support the protocol of 3.4, which many such sets still use.
            .with_server_version(3, 4, 0)
            .with_fail_eagerly();
        if !self.auth.is_empty() {
            connector = connector.with_auth("digest", self.auth.as_bytes());
        }
        connector.connect(&self.zookeeper).await
    }

    /// Creates the node of the set if it does not exist.
    async fn prepare(&self, client: &Client) -> Result<(), Fault> {
        if client.check_stat(&self.path).await?.is_some() {
            return Ok(());
        }
        let mode = CreateMode::Persistent.with_acls(Acls::anyone_all());
        if let Some((parent, _)) = self.path.rsplit_once('/')
            && !parent.is_empty()
        {
            client.mkdir(parent, &mode).await?;
        }
        match client.create(&self.path, WEIGHT, &mode).await {
            Err(Fault::NodeExists) => Ok(()),
            Err(fault) => Err(fault),
            Ok(_) => {
                tracing::warn!(
                    path = self.path,
                    "created the node of the set with weight 0-2047: configure the range of this \
                     set"
                );
                Ok(())
            }
        }
    }
}

impl Reader {
    /// A reader for the watchdog of the server at `addr`.
    pub(super) fn new(place: Place, addr: &str) -> Self {
        Self {
            place,
            addr: addr.to_owned(),
            last: Arc::default(),
            wanted: Arc::default(),
            news: Arc::default(),
        }
    }

    /// Returns the last snapshot; `None` while ZooKeeper does not answer.
    pub(crate) fn last(&self) -> Option<Reading> {
        let last = self.last.lock().unwrap_or_else(PoisonError::into_inner);
        last.clone()
    }

    /// Waits for the next snapshot.
    pub(crate) async fn changed(&self) {
        self.news.notified().await;
    }

    /// Triggers an immediate read.
    pub(crate) fn hurry(&self) {
        self.wanted.notify_one();
    }

    fn publish(&self, reading: Option<Reading>) {
        *self.last.lock().unwrap_or_else(PoisonError::into_inner) = reading;
        self.news.notify_one();
    }

    /// Reads until the task is aborted.
    pub(crate) async fn run(self) {
        let mut trouble = String::new();
        loop {
            let Err(fault) = self.session(&mut trouble).await;
            self.publish(None);
            let error = fault.to_string();
            if error != trouble {
                tracing::warn!(
                    zookeeper = self.place.zookeeper,
                    "no session with ZooKeeper, all servers keep their roles: {error}"
                );
                trouble = error;
            }
            sleep(PERIOD).await;
        }
    }

    /// Runs one session until it ends.
    async fn session(&self, trouble: &mut String) -> Result<std::convert::Infallible, Fault> {
        let client = self.place.connect().await?;
        let prepared = timeout(self.place.session, self.place.prepare(&client)).await;
        prepared.unwrap_or(Err(Fault::Timeout))?;
        tracing::info!(zookeeper = self.place.zookeeper, "connected to ZooKeeper");
        trouble.clear();
        let mut is_read = true;
        loop {
            if client.state().is_terminated() {
                return Err(Fault::SessionExpired);
            }
            let reading = timeout(ANSWER_MAX, self.read(&client)).await;
            let reading = reading.unwrap_or(Err(Fault::Timeout));
            if let Err(fault) = &reading
                && is_read
            {
                tracing::warn!("cannot read the set, all servers keep their roles: {fault}");
            }
            is_read = reading.is_ok();
            self.publish(reading.ok());
            let _ = timeout(PERIOD, self.wanted.notified()).await;
        }
    }

    async fn read(&self, client: &Client) -> Result<Reading, Fault> {
        let began = Instant::now();
        let mut names = client.list_children(&self.place.path).await?;
        let number = |name: &String| member(name).map(|(_, number)| number);
        names.retain(|name| number(name).is_some());
        names.sort_by_key(number);
        let mut own = Vec::new();
        let mut members = Vec::new();
        for name in names {
            let Some((addr, _)) = member(&name) else {
                continue;
            };
            let mut is_ours = false;
            if addr == self.addr {
                let path = format!("{}/{name}", self.place.path);
                let stat = client.check_stat(&path).await?;
                is_ours = stat.is_some_and(|stat| stat.ephemeral_owner == client.session_id().0);
            }
            let addr = addr.to_owned();
            members.push(Member { addr, is_ours });
            if is_ours {
                own.push(name);
            }
        }
        let (record, version) = match client.get_data(&self.place.record()).await {
            Ok((text, stat)) => (json::decode::<Record>(&text).ok(), Some(stat.version)),
            Err(Fault::NoNode) => (None, None),
            Err(fault) => return Err(fault),
        };
        Ok(Reading {
            queue: Queue { members, record },
            began,
            client: client.clone(),
            own,
            version,
        })
    }

    /// Adds the server to the end of the queue.
    ///
    /// # Errors
    /// See [`Error`].
    pub(crate) async fn register(&self, reading: &Reading) -> Result<(), Error> {
        let path = format!("{}/{}-", self.place.path, self.addr);
        let mode = CreateMode::EphemeralSequential.with_acls(Acls::anyone_all());
        let made = async { reading.client.create(&path, b"", &mode).await };
        answer(reading, &path, made).await.map(drop)
    }

    /// Removes the server from the queue.
    ///
    /// # Errors
    /// See [`Error`].
    pub(crate) async fn withdraw(&self, reading: &Reading) -> Result<(), Error> {
        for name in &reading.own {
            let path = format!("{}/{name}", self.place.path);
            let deleted = async { reading.client.delete(&path, None).await };
            match answer(reading, &path, deleted).await {
                Err(Error::Fault {
                    fault: Fault::NoNode,
                    ..
                }) => {}
                outcome => outcome?,
            }
        }
        Ok(())
    }

    /// Replaces the record that was read, unless another watchdog has replaced it first; the next
    /// read then shows its record.
    ///
    /// # Errors
    /// See [`Error`].
    pub(super) async fn write(&self, reading: &Reading, record: &Record) -> Result<(), Error> {
        let (client, path, value) = (&reading.client, self.place.record(), json::encode(record));
        let written = async {
            match reading.version {
                Some(version) => client
                    .set_data(&path, &value, Some(version))
                    .await
                    .map(drop),
                None => {
                    let mode = CreateMode::Persistent.with_acls(Acls::anyone_all());
                    if let Some((parent, _)) = path.rsplit_once('/') {
                        client.mkdir(parent, &mode).await?;
                    }
                    client.create(&path, &value, &mode).await.map(drop)
                }
            }
        };
        match answer(reading, &path, written).await {
            Err(Error::Fault {
                fault: Fault::BadVersion | Fault::NodeExists | Fault::NoNode,
                ..
            }) => Ok(()),
            outcome => outcome,
        }
    }
}

/// Runs a call, unless the session is reconnecting: a request sent then would execute later, on a
/// state that has not been checked. The library sends a request on creation, so `call` creates it
/// only when polled.
async fn answer<T>(
    reading: &Reading,
    path: &str,
    call: impl Future<Output = Result<T, Fault>>,
) -> Result<T, Error> {
    let failed = |fault| Error::Fault {
        path: path.to_owned(),
        fault,
    };
    if reading.client.state() != SessionState::SyncConnected {
        return Err(failed(Fault::ConnectionLoss));
    }
    match timeout(ANSWER_MAX, call).await {
        Ok(outcome) => outcome.map_err(failed),
        Err(_) => Err(Error::TimedOut(path.to_owned())),
    }
}

/// Parses the address and sequence number from a node name, `HOST:PORT-0000000001`.
fn member(name: &str) -> Option<(&str, u64)> {
    let (addr, number) = name.rsplit_once('-')?;
    addr.contains(':').then_some(())?;
    Some((addr, number.parse().ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_addresses_with_a_number() {
        assert_eq!(
            member("10.0.0.1:6379-0000000001"),
            Some(("10.0.0.1:6379", 1))
        );
        assert_eq!(
            member("redis-a:6379-2147483648"),
            Some(("redis-a:6379", 2_147_483_648))
        );
        assert_eq!(member("[::1]:1-0000000010"), Some(("[::1]:1", 10)));
        for other in ["lock-0000000001", "10.0.0.1:6379", "a:1-x", ""] {
            assert_eq!(member(other), None, "{other}");
        }
    }
}
