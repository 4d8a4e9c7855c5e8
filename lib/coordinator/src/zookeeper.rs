//! ZooKeeper as the store.
//!
//! Records use the same nodes and ACLs as in Codis 3.2. Locks and ephemeral records are ephemeral
//! nodes of this handle's session.

mod claim;
mod connection;
mod nodes;
mod record;
mod tunnel;

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use futures_util::future::try_join_all;
use zookeeper_client::{CreateMode, Error as Fault, EventType, OneshotWatcher};

use codis_runtime::secret::Secret;

use super::backend::User;
use super::error::{DIRECTORY, RECORD, kind};
use super::watch::Notifier;
use super::{
    Backend, Coordinator, Credentials, Ephemeral, Error, Expected, Guard, Lock, LockError,
    OpenError, Shared, Takeover, Watch, Write, check_commit, check_value, path,
};
use claim::Claims;
use connection::Connection;
use nodes::{Batch, look, see};
use record::Node;

/// The names, flags and help of this backend.
pub(super) const BACKEND: Backend = Backend {
    names: &["zookeeper", "zk"],
    value: "ADDR",
    help: "Addresses of ZooKeeper, to use it as the coordinator",
    user: Some(User {
        flag: "zookeeper-auth",
        alias: "zookeeper_auth",
        help: "user:password for ZooKeeper; visible in `ps`, so prefer CODIS_ZOOKEEPER_AUTH, or \
               CODIS_ZOOKEEPER_AUTH_FILE with a file name",
        secret: Secret::of("CODIS_ZOOKEEPER_AUTH"),
    }),
    has_sessions: true,
    open: |addr, auth, session| {
        Box::pin(async move {
            let auth = Credentials::parse(auth)?;
            Ok(Arc::new(ZooKeeper::open(addr, auth, session)?) as Shared)
        })
    },
};

/// The delay before a broken watch is recreated.
const WATCH_RETRY: Duration = Duration::from_secs(1);
/// How many times locking is attempted when the record changes concurrently.
const LOCK_TRIES: u32 = 5;
/// How many reads of a directory's records are pipelined.
const READ_AT_ONCE: usize = 128;

/// A store in ZooKeeper. Clones share the session.
#[derive(Clone, Debug)]
pub(crate) struct ZooKeeper {
    connection: Arc<Connection>,
    claims: Claims,
}

/// An existing record at the path of a lock.
struct Found {
    record: Vec<u8>,
    owner: Owner,
}

/// The session that owns an ephemeral node, if any.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Owner {
    Nobody,
    /// The session that this process uses now.
    Us,
    Other,
}

impl ZooKeeper {
    /// Creates a store at `addr`, `host:port,host:port/root?ca=FILE&cert=FILE&key=FILE`, without
    /// connecting. `session` is how long locks and ephemeral records outlive a dead process, within
    /// the limits of the server.
    ///
    /// # Errors
    /// The address is not valid, or a file that it names cannot be used.
    pub(crate) fn open(
        addr: &str,
        auth: Option<Credentials>,
        session: Duration,
    ) -> Result<Self, OpenError> {
        let connection = Connection::parse(addr, auth, session)?;
        Ok(Self {
            connection: Arc::new(connection),
            claims: Claims::default(),
        })
    }

    async fn write(
        &self,
        operation: &'static str,
        path: &str,
        expected: Expected<'_>,
        value: Option<&[u8]>,
    ) -> Result<(), Error> {
        path::check(path)?;
        check_value(path, value.unwrap_or_default())?;
        let write = Write {
            path,
            expected,
            value,
        };
        let batch = Batch {
            operation,
            writes: &[write],
            guards: &[],
            mode: CreateMode::Persistent,
        };
        batch.run(&self.connection).await.map(drop)
    }
}

#[async_trait]
impl Coordinator for ZooKeeper {
    async fn members(&self) -> Vec<crate::Member> {
        self.connection.members().await
    }

    async fn create(&self, path: &str, value: &[u8]) -> Result<(), Error> {
        self.write("create", path, Expected::Missing, Some(value))
            .await
    }

    async fn update(&self, path: &str, value: &[u8]) -> Result<(), Error> {
        self.write("update", path, Expected::Anything, Some(value))
            .await
    }

    async fn delete(&self, path: &str) -> Result<(), Error> {
        self.write("delete", path, Expected::Anything, None).await
    }

    async fn read(&self, path: &str) -> Result<Option<Vec<u8>>, Error> {
        path::check(path)?;
        match look(&self.connection, "read", path).await? {
            Some((_, stat)) if stat.num_children > 0 => Err(kind("read", path, DIRECTORY)),
            found => Ok(found.map(|(value, _)| value)),
        }
    }

    async fn list(&self, path: &str) -> Result<Vec<String>, Error> {
        path::check(path)?;
        let dir = path.to_owned();
        let asked = self.connection.call("list", path, |client| async move {
            client.get_children(&dir).await
        });
        let (names, stat) = match asked.await? {
            Ok(found) => found,
            Err(Fault::NoNode) => return Ok(Vec::new()),
            Err(fault) => return Err(self.connection.explain("list", path, &fault)),
        };
        if names.is_empty() && stat.data_length > 0 {
            return Err(kind("list", path, RECORD));
        }
        let mut children: Vec<_> = names.iter().map(|name| format!("{path}/{name}")).collect();
        children.sort();
        Ok(children)
    }

    async fn lock(&self, path: &str, value: &[u8], takeover: Takeover) -> Result<Lock, LockError> {
        path::check(path)?;
        check_value(path, value)?;
        let Some(claim) = self.claims.claim(path) else {
            let found = look(&self.connection, "lock", path).await?;
            let (path, record) = (path.to_owned(), found.map(|(record, _)| record));
            return Err(LockError::Held { path, record });
        };
        for _ in 0..LOCK_TRIES {
            let found = self.found(path).await?;
            let expected = match &found {
                None => Expected::Missing,
                Some(found) if found.owner == Owner::Other => {
                    let (path, record) = (path.to_owned(), Some(found.record.clone()));
                    return Err(LockError::Held { path, record });
                }
                Some(Found { record, owner }) => {
                    // A node of our session with our value is left over from an unanswered attempt.
                    // With another value, another process has overwritten it.
                    let is_ours = *owner == Owner::Us && record == value;
                    if !is_ours && takeover == Takeover::Refuse {
                        let (path, record) = (path.to_owned(), record.clone());
                        return Err(LockError::Stale { path, record });
                    }
                    Expected::Value(record)
                }
            };
            match Node::lock(&self.connection, path, value, expected).await {
                Ok(node) => return Ok(Lock::new(path, node.claimed(claim))),
                Err(Error::Exists { .. } | Error::Changed { .. }) => {}
                Err(error) => return Err(error.into()),
            }
        }
        let path = path.to_owned();
        Err(Error::Changed { path }.into())
    }

    async fn read_dir(&self, path: &str) -> Result<Vec<(String, Vec<u8>)>, Error> {
        let children = self.list(path).await?;
        let session = self.connection.session("read all of", path).await?;
        let mut records = Vec::with_capacity(children.len());
        for chunk in children.chunks(READ_AT_ONCE) {
            let asked =
                self.connection
                    .call_on(&session, "read all of", path, |client| async move {
                        try_join_all(chunk.iter().map(|path| see(&client, path))).await
                    });
            let seen = asked
                .await?
                .map_err(|fault| self.connection.explain("read all of", path, &fault))?;
            for (path, seen) in chunk.iter().zip(seen) {
                if let Some((value, stat)) = seen
                    && stat.num_children == 0
                {
                    records.push((path.clone(), value));
                }
            }
        }
        Ok(records)
    }

    async fn commit(&self, writes: &[Write<'_>], guards: &[Guard<'_>]) -> Result<(), Error> {
        check_commit(writes, guards)?;
        let batch = Batch {
            operation: "commit",
            writes,
            guards,
            mode: CreateMode::Persistent,
        };
        batch.run(&self.connection).await.map(drop)
    }

    async fn create_ephemeral(
        &self,
        path: &str,
        value: &[u8],
        replacing: Option<&[u8]>,
    ) -> Result<Ephemeral, Error> {
        path::check(path)?;
        check_value(path, value)?;
        let expected = replacing.map_or(Expected::Missing, Expected::Value);
        let node = Node::create(&self.connection, path, value, expected).await?;
        Ok(Ephemeral::new(path, node))
    }

    async fn watch(&self, path: &str) -> Result<Watch, Error> {
        path::check(path)?;
        let armed = self.arm(path).await?;
        let (store, path) = (self.clone(), path.to_owned());
        Ok(Watch::spawn(|notifier| {
            store.forward_events(path, armed, notifier)
        }))
    }
}

impl ZooKeeper {
    /// Returns the record at `path` and its owner.
    async fn found(&self, path: &str) -> Result<Option<Found>, Error> {
        let asked = self.connection.call("lock", path, |client| async move {
            let seen = see(&client, path).await?;
            Ok(seen.map(|(record, stat)| Found {
                record,
                owner: match stat.ephemeral_owner {
                    0 => Owner::Nobody,
                    own if own == client.session_id().0 => Owner::Us,
                    _ => Owner::Other,
                },
            }))
        });
        asked
            .await?
            .map_err(|fault| self.connection.explain("lock", path, &fault))
    }
}

/// One-shot watches on the node and, if it exists, on its children.
type Armed = (OneshotWatcher, Option<OneshotWatcher>);

impl ZooKeeper {
    async fn arm(&self, path: &str) -> Result<Armed, Error> {
        let node = path.to_owned();
        let asked = self.connection.call("watch", path, |client| async move {
            let (_, own) = client.check_and_watch_stat(&node).await?;
            match client.list_and_watch_children(&node).await {
                Ok((_, children)) => Ok((own, Some(children))),
                Err(Fault::NoNode) => Ok((own, None)),
                Err(fault) => Err(fault),
            }
        });
        asked
            .await?
            .map_err(|fault| self.connection.explain("watch", path, &fault))
    }

    /// Re-arms the watches before signalling a change, so that none is missed in between.
    async fn forward_events(self, path: String, mut armed: Armed, notifier: Notifier) {
        loop {
            let (own, children) = armed;
            let children = async {
                match children {
                    Some(children) => children.changed().await,
                    None => std::future::pending().await,
                }
            };
            let event = tokio::select! {
                event = own.changed() => event,
                event = children => event,
            };
            if event.event_type == EventType::Session && !event.session_state.is_terminated() {
                tokio::time::sleep(WATCH_RETRY).await;
            }
            armed = loop {
                match self.arm(&path).await {
                    Ok(armed) => break armed,
                    Err(_) => tokio::time::sleep(WATCH_RETRY).await,
                }
            };
            notifier.notify();
        }
    }
}
