//! Client requests that wait for the disk, a name lookup or the machine.

use std::collections::BTreeMap;

use codis_core::epoch::Epoch;
use codis_core::resp::Value;
use codis_sentinel_proto::Opinion;
use codis_sentinel_proto::ids::{PersistId, RequestId, SentinelId};
use tokio::sync::oneshot;

use crate::port::{Answer, Request};

const NOT_SAVED: &str = "ERR Failed to save config file. Check server logs.";

type Waiter = oneshot::Sender<Answer>;

#[derive(Debug, Default)]
pub(super) struct Waits {
    durable: BTreeMap<PersistId, Vec<(Value, Waiter)>>,
    asked: BTreeMap<RequestId, Waiter>,
    /// Requests that wait for a lookup, keyed by the host name in lower case.
    named: BTreeMap<String, Vec<Request>>,
    last_request: u64,
    /// The last snapshot that is on disk.
    saved: PersistId,
    /// The last snapshot whose write has finished, successfully or not.
    tried: PersistId,
}

/// Sends an answer, unless the client has disconnected.
pub(super) fn respond(waiter: Waiter, answer: Answer) {
    let _ = waiter.send(answer);
}

impl Waits {
    /// Replies once a snapshot is on disk, or with an error if its write fails.
    pub(super) fn until_persisted(&mut self, id: PersistId, value: Value, waiter: Waiter) {
        if id <= self.saved {
            respond(waiter, value.into());
        } else if id <= self.tried {
            respond(waiter, Value::error(NOT_SAVED).into());
        } else {
            self.durable.entry(id).or_default().push((value, waiter));
        }
    }

    /// Answers the clients that wait for this snapshot or an earlier one.
    pub(super) fn persisted(&mut self, id: PersistId, ok: bool) {
        self.tried = self.tried.max(id);
        if ok {
            self.saved = self.saved.max(id);
        }
        let later = self.durable.split_off(&PersistId(id.0 + 1));
        let reached = std::mem::replace(&mut self.durable, later);
        for (value, waiter) in reached.into_values().flatten() {
            let value = if ok { value } else { Value::error(NOT_SAVED) };
            respond(waiter, value.into());
        }
    }

    /// Returns true if a snapshot's write has finished, successfully or not.
    pub(super) fn is_settled(&self, id: PersistId) -> bool {
        id <= self.tried
    }

    /// Holds a request until a name is resolved.
    pub(super) fn until_resolved(&mut self, host: &str, request: Request) {
        let waiting = self.named.entry(host.to_ascii_lowercase()).or_default();
        waiting.push(request);
    }

    /// Removes and returns the requests that waited for a name.
    pub(super) fn resolved(&mut self, host: &str) -> Vec<Request> {
        let waiting = self.named.remove(&host.to_ascii_lowercase());
        waiting.unwrap_or_default()
    }

    /// Holds a peer's request until the machine answers it.
    pub(super) fn until_answered(&mut self, waiter: Waiter) -> RequestId {
        self.last_request += 1;
        let id = RequestId(self.last_request);
        self.asked.insert(id, waiter);
        id
    }

    /// Sends the machine's answer to a peer.
    pub(super) fn answered(&mut self, id: RequestId, opinion: Option<Opinion>) {
        let Some(waiter) = self.asked.remove(&id) else {
            return;
        };
        let value = opinion.map_or_else(|| Value::error(NOT_SAVED), render_opinion);
        respond(waiter, value.into());
    }
}

/// Renders the three elements of Redis Sentinel's reply, followed by the config epoch and in-sync
/// set if the opinion has them.
fn render_opinion(opinion: Opinion) -> Value {
    let number = |epoch: Epoch| Value::Integer(i64::try_from(epoch.0).unwrap_or(i64::MAX));
    let leader = opinion.leader.as_ref().map_or("*", SentinelId::as_str);
    let mut values = vec![
        Value::Integer(i64::from(opinion.down)),
        Value::bulk(leader.to_owned().into_bytes()),
        number(opinion.leader_epoch),
    ];
    if let Some(known) = opinion.configuration {
        values.push(number(known.epoch));
        values.extend(
            known
                .set
                .map(|set| Value::bulk(set.to_string().into_bytes())),
        );
    }
    Value::array(values)
}
