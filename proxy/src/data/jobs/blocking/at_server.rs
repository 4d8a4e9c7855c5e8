//! Blocks at the master, on an exclusive connection.
//!
//! A blocked pop is a write that may happen at any time. So it counts as in flight, and is recalled
//! as soon as a slot is held or the lease is gone. A recall uses `CLIENT UNBLOCK`, and only the
//! reply on the blocked connection counts: closing that connection could lose an element.

use std::time::Duration;

use bytes::Bytes;
use codis_core::command::Access;
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};

use super::Waiter;
use crate::data::backend::exclusive::{Exclusive, InFlight, Share};
use crate::data::backend::retry;
use crate::data::jobs::Order;
use crate::data::jobs::task::is_null;
use crate::data::reply::{self, Failure};
use crate::route::BackendId;

/// The first and the longest pause between two `CLIENT UNBLOCK`. It finds nothing to unblock while
/// the command has not arrived.
const UNBLOCK_PAUSES: [Duration; 2] = [Duration::from_millis(1), Duration::from_millis(100)];
/// How long a former master may still deliver an element that it has popped.
const GRACE: Duration = Duration::from_secs(1);
/// The pause after a failed attempt.
const RETRY: Duration = Duration::from_millis(50);

/// The result of one attempt.
pub(super) enum Step {
    Reply(Bytes),
    Again,
    /// The client has to wait in the proxy.
    Impossible,
}

/// The last `CLIENT UNBLOCK` of a connection.
enum Unblock {
    Answered,
    InFlight(oneshot::Receiver<bool>),
    /// One may still arrive.
    Lost,
}

impl Waiter {
    pub(super) async fn block_at_server(&mut self) -> Result<Step, Failure> {
        let is_apart = self.task.table().common_master(&self.slots).is_none();
        if self.place.is_some() || (is_apart && !self.request.is_move()) || self.has_line() {
            return Ok(Step::Impossible);
        }
        let Some(master) = self.await_master().await? else {
            return Ok(Step::Again);
        };
        let Some(reservation) = self.task.backends().reserve(master, Share::Most) else {
            return Ok(Step::Impossible);
        };
        let connect = reservation.connect(self.task.db, self.task.lane.protocol);
        let connection = match self.task.unless_cut(master, &self.slots, connect).await {
            Ok(connection) => connection,
            Err(reason) => return Ok(self.retry(reply::backend_failure(&reason)).await),
        };
        let step = if !self.is_ready(master) {
            Step::Again
        } else if connection.can_unblock() && self.count() {
            return Ok(self.block(connection).await);
        } else {
            Step::Impossible
        };
        connection.release();
        Ok(step)
    }

    /// Returns the master once it is ready, or `None` if the wait has ended otherwise.
    async fn await_master(&mut self) -> Result<Option<BackendId>, Failure> {
        let master = tokio::select! {
            biased;
            master = self.task.master(&self.slots, self.request.access) => master,
            () = self.task.session.ending() => return Ok(None),
            // Without any answer from a server, a timeout would be a guess.
            () = self.interrupted(), if self.was_empty => return Ok(None),
        };
        match master {
            Ok(master) => Ok(Some(master)),
            Err(failure) if failure.0 != reply::cross_group() => {
                self.retry(failure.0).await;
                Ok(None)
            }
            Err(failure) if self.request.is_move() => Err(failure),
            Err(_) => Ok(None),
        }
    }

    fn is_ready(&self, master: BackendId) -> bool {
        self.task.ready_master(&self.slots, self.request.access) == Ok(Some(master))
    }

    async fn retry(&mut self, error: Bytes) -> Step {
        self.failure = Some(Failure::failed(error));
        sleep(RETRY).await;
        Step::Again
    }

    async fn block(&mut self, mut connection: Exclusive) -> Step {
        let (backends, master) = (self.task.backends().clone(), connection.backend());
        let witness = backends.witness(master, (self.task.db, self.task.lane));
        let mut in_flight = Some(backends.in_flight(self.slots.clone()));
        let mut unblock = Unblock::Answered;
        let reply = match self
            .exchange(&mut connection, &mut in_flight, &mut unblock)
            .await
        {
            Ok(reply) => reply,
            Err(reason) => {
                drop((connection, in_flight));
                self.was_empty = true;
                return self.retry(reply::backend_failure(&reason)).await;
            }
        };
        let is_new = retry::lacks_replicas(&reply) && backends.is_new(master);
        // While this proxy was paused, a migration may have deleted the stream and its group.
        let is_stale = reply.starts_with(b"-") && !self.is_ready(master);
        let is_replica = retry::is_not_executed(&reply) || retry::is_demoted(&reply);
        if is_new || is_stale || is_replica || self.outlasts(&reply) {
            drop((connection, in_flight));
            return self.retry(reply).await;
        }
        release(connection, unblock);
        if is_null(&reply) {
            self.was_empty = true;
            return Step::Again;
        }
        if self.request.access == Access::Write && !reply.starts_with(b"-") {
            let order = Order::new(self.slots.to_vec(), Access::Write, self.request.encode());
            if let Some(witness) = witness {
                let (request, confirmed) = self.task.request(order);
                backends.confirm_exclusive((master, witness), request, reply.clone());
                drop(in_flight);
                // Without a confirmation the element may be delivered twice, but is not lost.
                let _ = confirmed.await;
            }
        }
        Step::Reply(reply)
    }

    /// Sends the command, and returns its reply, which is a null after a recall.
    async fn exchange(
        &self,
        connection: &mut Exclusive,
        in_flight: &mut Option<InFlight>,
        unblock: &mut Unblock,
    ) -> Result<Bytes, String> {
        let master = connection.backend();
        let raw = self.request.encode();
        self.task
            .unless_cut(master, &self.slots, connection.send(&raw))
            .await?;
        let rerouted = async {
            while self.is_ready(master) {
                self.task.backends().changed.notified().await;
            }
        };
        tokio::select! {
            biased;
            reply = connection.reply() => return reply,
            () = rerouted => {}
            () = self.interrupted() => {}
        }
        let mut recall = std::pin::pin!(self.recall(connection, unblock));
        let ended = async { Ok((&mut recall).await) };
        match self.task.unless_cut(master, &self.slots, ended).await {
            Ok(result) => result,
            Err(reason) => {
                *in_flight = None;
                timeout(GRACE, recall).await.unwrap_or(Err(reason))
            }
        }
    }

    /// Unblocks the connection, and returns its reply.
    async fn recall(
        &self,
        connection: &mut Exclusive,
        unblock: &mut Unblock,
    ) -> Result<Bytes, String> {
        let [mut pause, pause_max] = UNBLOCK_PAUSES;
        let mut is_lost = false;
        loop {
            self.task.router.local.tick();
            let mut answered = connection.unblock(self.task.lane);
            tokio::select! {
                biased;
                reply = connection.reply() => {
                    *unblock = if is_lost { Unblock::Lost } else { Unblock::InFlight(answered) };
                    return reply;
                }
                answer = &mut answered => is_lost |= answer != Ok(true),
            }
            *unblock = if is_lost {
                Unblock::Lost
            } else {
                Unblock::Answered
            };
            if let Ok(reply) = timeout(pause, connection.reply()).await {
                return reply;
            }
            pause = pause_max.min(pause * 2);
        }
    }
}

/// Returns a connection to the pool once no `CLIENT UNBLOCK` can hit its next command.
fn release(connection: Exclusive, unblock: Unblock) {
    match unblock {
        Unblock::Answered => connection.release(),
        Unblock::InFlight(answered) => drop(tokio::task::spawn_local(async move {
            if timeout(GRACE, answered).await == Ok(Ok(true)) {
                connection.release();
            }
        })),
        Unblock::Lost => {}
    }
}
