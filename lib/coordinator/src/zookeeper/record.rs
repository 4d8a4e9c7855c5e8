//! Ephemeral nodes: they go when the session ends.

use std::sync::Arc;
use std::time::{Duration, Instant};

use async_trait::async_trait;
use futures_util::future::try_join;
use tokio::runtime::Handle;
use tokio::time::timeout;
use zookeeper_client::{Client, CreateMode, Error as Fault, EventType};

use super::claim::Claim;
use super::connection::{Connection, is_about_connection};
use super::nodes::{Batch, look};
use crate::hold::{OwnedRecord, Renewer, Validity};
use crate::{Error, Expected, Write};

/// The pause before a node is looked at again after a failure.
const LOOK_RETRY: Duration = Duration::from_millis(500);
/// How often an end is tried while others change the node.
const END_TRIES: u32 = 3;
/// What ZooKeeper takes for "whatever its version".
const ANY_VERSION: i32 = -1;

/// How often a node is asked for in the time of a session. A server reports its sessions to the
/// leader of the ensemble twice a tick, and a session lasts for two ticks at least: after one of
/// these parts the leader has what the server received at its beginning.
const ROUNDS: u32 = 4;

/// An ephemeral node of ours.
pub struct Node {
    own: Own,
    renewer: Renewer,
    /// Where a destructor runs what it cannot wait for.
    runtime: Handle,
    /// That of a lock, until the node is gone.
    claim: Option<Claim>,
}

/// What makes a node ours: its session and its data.
#[derive(Clone)]
struct Own {
    connection: Arc<Connection>,
    /// Keeps the session alive.
    client: Client,
    path: String,
    value: Vec<u8>,
    /// Whether somebody relies on being the only one.
    is_lock: bool,
}

impl Node {
    /// Makes a node that says that somebody is there; one that is found must hold what is expected,
    /// and is replaced.
    pub async fn create(
        connection: &Arc<Connection>,
        path: &str,
        value: &[u8],
        expected: Expected<'_>,
    ) -> Result<Self, Error> {
        Self::make(connection, ("create", false), path, value, expected).await
    }

    /// The same for a lock.
    pub async fn lock(
        connection: &Arc<Connection>,
        path: &str,
        value: &[u8],
        expected: Expected<'_>,
    ) -> Result<Self, Error> {
        Self::make(connection, ("lock", true), path, value, expected).await
    }

    async fn make(
        connection: &Arc<Connection>,
        (operation, is_lock): (&'static str, bool),
        path: &str,
        value: &[u8],
        expected: Expected<'_>,
    ) -> Result<Self, Error> {
        let began = Instant::now();
        let write = Write {
            path,
            expected,
            value: Some(value),
        };
        let batch = Batch {
            operation,
            writes: &[write],
            guards: &[],
            mode: CreateMode::Ephemeral,
        };
        let sent = batch.run(connection).await?;
        // The session that made the node is the current one, or the node is about to go; the keeper
        // finds out.
        let asked = connection.call(operation, path, |client| async move { Ok(client) });
        let client = asked
            .await?
            .map_err(|fault| connection.explain(operation, path, &fault))?;
        let own = Own {
            connection: connection.clone(),
            client,
            path: path.to_owned(),
            value: value.to_vec(),
            is_lock,
        };
        // The leader may know of nothing after the client's last ping, an eighth of a session ago,
        // which took up to a quarter to reach it. Over a slow network the look before the
        // transaction is such a round by itself.
        let session = own.client.session_timeout();
        let mut until = sent + session / 2;
        if sent - began >= session / ROUNDS {
            until = until.max(began + session);
        }
        let kept = own.clone();
        Ok(Self {
            renewer: Renewer::spawn(until, |validity| kept.kept(sent, validity)),
            own,
            runtime: Handle::current(),
            claim: None,
        })
    }

    /// Keeps the claim until the node is gone, or nobody knows.
    pub fn claimed(mut self, claim: Claim) -> Self {
        self.claim = Some(claim);
        self
    }
}

impl Own {
    /// Watches the node, and asks for it [`ROUNDS`] times in the time of a session; `before` is
    /// when it was made. Ends with the reason why it is lost.
    async fn kept(self, mut before: Instant, validity: Arc<Validity>) -> String {
        let session = self.client.session_id().0;
        loop {
            let sent = Instant::now();
            let looked = try_join(self.agreed(), self.client.get_and_watch_data(&self.path));
            let fault = match looked.await {
                Ok(((), (_, stat, _))) if stat.ephemeral_owner != session => {
                    return "it belongs to another session".to_owned();
                }
                Ok(((), (value, _, _))) if value != self.value => {
                    return "it was changed".to_owned();
                }
                Ok(((), (_, _, watcher))) => {
                    self.extend(&mut before, sent, &validity);
                    let event = tokio::select! {
                        event = watcher.changed() => event,
                        fault = self.extended(&mut before, &validity) => {
                            tracing::debug!(path = self.path, %fault, "cannot read the node");
                            tokio::time::sleep(LOOK_RETRY).await;
                            continue;
                        }
                    };
                    if event.event_type == EventType::Session && event.session_state.is_terminated()
                    {
                        return format!("the session ended: {}", event.session_state);
                    }
                    continue;
                }
                Err(fault) => fault,
            };
            if fault == Fault::NoNode {
                return "it was deleted".to_owned();
            }
            let state = self.client.state();
            if state.is_terminated() {
                return format!("the session ended: {state}");
            }
            if !is_about_connection(&fault) {
                tracing::debug!(path = self.path, %fault, "cannot watch the node");
            }
            tokio::time::sleep(LOOK_RETRY).await;
        }
    }

    /// Extends the lease by what was sent at `sent` and proved that the node is ours.
    ///
    /// The leader of the ensemble ends a session that was not reported to it for its time. The
    /// server that we use reports it, so a proof extends the lease from the round *before*, which
    /// has reached the leader by then. `before` is when that was sent.
    fn extend(&self, before: &mut Instant, sent: Instant, validity: &Validity) {
        let session = self.client.session_timeout();
        if sent >= *before + session / ROUNDS {
            validity.extend(*before + session);
            *before = sent;
        }
    }

    /// Proves again and again that the node is ours, while that works.
    async fn extended(&self, before: &mut Instant, validity: &Validity) -> Fault {
        let session = self.client.session_timeout();
        loop {
            tokio::time::sleep_until((*before + session / ROUNDS).into()).await;
            let sent = Instant::now();
            let proof = try_join(self.agreed(), self.client.check_stat(&self.path));
            match timeout(session, proof).await {
                Ok(Ok(((), Some(stat)))) if stat.ephemeral_owner == self.client.session_id().0 => {
                    self.extend(before, sent, validity);
                }
                Ok(Ok(_)) => return Fault::NoNode,
                Ok(Err(fault)) => return fault,
                Err(_) => return Fault::Timeout,
            }
        }
    }

    /// Whether the ensemble commits something for our session. It is asked at once, so that what is
    /// asked for next is seen as it is after that.
    ///
    /// A server answers reads for as long as it has not noticed that it is cut off from its leader,
    /// and a leader for as long as it has not noticed that it is cut off from the others. Neither
    /// commits anything meanwhile, and no ensemble commits anything for a session that it ended. So
    /// a lock is proved by a commit that changes nothing.
    fn agreed(&self) -> impl Future<Output = Result<(), Fault>> + Send + '_ {
        let asked = self.is_lock.then(|| {
            let mut writer = self.client.new_multi_writer();
            let added = writer.add_check_version(&self.path, ANY_VERSION);
            added.map(|()| writer.commit())
        });
        async move {
            if let Some(answer) = asked {
                answer?.await?;
            }
            Ok(())
        }
    }

    /// Deletes the node if it is still ours. Somebody else's data in it would go with our session,
    /// so it gets a node of its own.
    async fn end(self) -> Result<(), Error> {
        let session = self.client.session_id().0;
        let mut outcome = Ok(());
        for _ in 0..END_TRIES {
            let found = look(&self.connection, "remove", &self.path).await?;
            let Some((data, _)) = found.filter(|(_, stat)| stat.ephemeral_owner == session) else {
                return Ok(());
            };
            outcome = if data == self.value {
                self.write(&data, None).await
            } else {
                self.leave(&data).await
            };
            match &outcome {
                Err(Error::Changed { .. }) => {}
                _ => return outcome,
            }
        }
        outcome
    }

    async fn write(&self, held: &[u8], value: Option<&[u8]>) -> Result<(), Error> {
        let expected = Expected::Value(held);
        self.change("remove", expected, value).await
    }

    async fn change(
        &self,
        operation: &'static str,
        expected: Expected<'_>,
        value: Option<&[u8]>,
    ) -> Result<(), Error> {
        let write = Write {
            path: &self.path,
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

    async fn leave(&self, data: &[u8]) -> Result<(), Error> {
        self.write(data, None).await?;
        match self.change("leave", Expected::Missing, Some(data)).await {
            Err(Error::Exists { .. }) => Ok(()),
            outcome => outcome,
        }
    }
}

#[async_trait]
impl OwnedRecord for Node {
    async fn release(self: Box<Self>) -> Result<(), Error> {
        let Self {
            own,
            renewer,
            claim,
            ..
        } = *self;
        drop(renewer);
        let ended = own.end().await;
        drop(claim);
        ended
    }

    fn abandon(self: Box<Self>) {
        let Self {
            own,
            renewer,
            runtime,
            claim,
        } = *self;
        drop(renewer);
        runtime.spawn(async move {
            if let Err(error) = own.end().await {
                tracing::debug!(%error, "released record not deleted: it expires with its session");
            }
            drop(claim);
        });
    }

    async fn lost(&self) -> String {
        self.renewer.lost().await
    }

    fn valid_until(&self) -> Instant {
        self.renewer.valid_until()
    }
}
