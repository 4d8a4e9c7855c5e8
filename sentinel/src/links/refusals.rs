//! Finds the other sentinels that would refuse a request for their vote.
//!
//! The machine asks for votes only when a master is down, which is too late to learn of a wrong
//! password or a missing right. So each connection to a sentinel regularly asks about a master that
//! does not exist. `INFO` shows the result, and the machine never sees it.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use codis_core::resp::{Value, encode_command};

/// The time between two questions on one connection. A new connection asks at once.
pub(super) const PERIOD: Duration = Duration::from_secs(5);
/// A refusal ends after this time unless it is repeated, since its sentinel may be gone.
const LASTS: Duration = Duration::from_secs(12);

/// The time of the last refusal, by the id of the sentinel.
static REFUSED: Mutex<BTreeMap<String, Instant>> = Mutex::new(BTreeMap::new());

fn refused() -> MutexGuard<'static, BTreeMap<String, Instant>> {
    let mut refused = REFUSED.lock().unwrap_or_else(PoisonError::into_inner);
    refused.retain(|_, at| at.elapsed() < LASTS);
    refused
}

/// Returns the encoded question.
pub(super) fn question() -> Vec<u8> {
    let mut bytes = Vec::new();
    let words = ["SENTINEL", "is-master-down-by-addr", "?", "0", "0", "*"];
    encode_command(&mut bytes, &words);
    bytes
}

/// Records the answer of the sentinel `id`.
pub(super) fn note_answer(id: &str, answer: &Value) {
    let is_refusal = |error: &str| error.starts_with("NOAUTH") || error.starts_with("NOPERM");
    match answer.as_error().is_some_and(|error| is_refusal(&error)) {
        true => refused().insert(id.to_owned(), Instant::now()),
        false => refused().remove(id),
    };
}

/// Returns the ids of the sentinels that refuse this one.
pub(crate) fn refusing_sentinels() -> Vec<String> {
    Vec::from_iter(refused().keys().cloned())
}
