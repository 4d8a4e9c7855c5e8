//! Ephemeral nodes, which ZooKeeper deletes when their session ends.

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

/// The delay before a failed read of the node is retried.
const LOOK_RETRY: Duration = Duration::from_millis(500);
/// How many times deletion is attempted when the node changes concurrently.
const END_TRIES: u32 = 3;
/// The version that matches any version of a node.
const ANY_VERSION: i32 = -1;

/// How many times the node is checked per session timeout. A server reports its sessions to the
/// ensemble's leader twice per tick, and a session lasts at least two ticks. So by the end of a
/// round, the leader knows what the server received at its start.
const ROUNDS: u32 = 4;

/// An ephemeral node of ours.
pub(crate) struct Node {
    own: Own,
    renewer: Renewer,
    /// Runs the cleanup that a destructor cannot await.
    runtime: Handle,
    /// The claim of a lock, held until the node is deleted.
    claim: Option<Claim>,
}

/// The session and the data that identify a node as ours.
#[derive(Clone)]
struct Own {
    connection: Arc<Connection>,
    /// Keeps the session alive.
    client: Client,
    path: String,
    value: Vec<u8>,
    /// Whether the owner relies on mutual exclusion.
    is_lock: bool,
}

impl Node {
    /// Creates a node that announces a process. An existing node must satisfy `expected`, and is
    /// replaced.
    pub(super) async fn create(
        connection: &Arc<Connection>,
        path: &str,
        value: &[u8],
        expected: Expected<'_>,
    ) -> Result<Self, Error> {
        Self::make(connection, ("create", false), path, value, expected).await
    }

    /// Like `create`, for a lock.
    pub(super) async fn lock(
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
        // Either the current session created the node, or the node is about to be deleted, which
        // the renewer detects.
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
        // The leader's latest news of the session may be the client's last ping, which was sent up
        // to an eighth of a timeout ago and took up to a quarter to reach it. On a slow network,
        // the read before the transaction counts as a full round.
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

    /// Holds the claim until the node is deleted, or its deletion has failed.
    pub(super) fn claimed(mut self, claim: Claim) -> Self {
        self.claim = Some(claim);
        self
    }
}

impl Own {
    /// Watches the node, and checks it [`ROUNDS`] times per session timeout; `before` is its
    /// creation time. Returns the reason when the node is lost.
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

    /// Extends the lease after a request sent at `sent` has proved that the node is ours.
    ///
    /// The ensemble's leader expires a session that has not been reported to it within the timeout.
    /// Our server reports it with a delay, so a proof extends the lease only from the *previous*
    /// round, which has reached the leader by then. `before` is when that round was sent.
    fn extend(&self, before: &mut Instant, sent: Instant, validity: &Validity) {
        let session = self.client.session_timeout();
        if sent >= *before + session / ROUNDS {
            validity.extend(*before + session);
            *before = sent;
        }
    }

    /// Proves once per round that the node is ours, until a proof fails.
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

    /// Checks that the ensemble can commit for our session. The request is sent immediately, so
    /// that the next read sees the state after it.
    ///
    /// A server serves reads until it notices that it is cut off from its leader, and a leader
    /// until it notices that it is cut off from its followers. Neither can commit meanwhile, and an
    /// ensemble commits nothing for an expired session. So a lock is proved by a commit that
    /// changes nothing.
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

    /// Deletes the node if it is still ours. If another process has written to it, that value is
    /// moved to a persistent node, so that it outlives our session.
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
