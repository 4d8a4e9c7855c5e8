//! Requests for slots that migrate key by key.
//!
//! Only the source knows where the key of such a request is, so each request first has an exchange
//! with it ([`machine`]). The requests of one session for one slot form a *queue* and run one at a
//! time, from the first step to the reply, so retries cannot reorder them. Other slots and other
//! sessions are not affected.
//!
//! Queued requests count as waiting for a slot, in time (`slot_wait_timeout`) and in memory
//! (`slot_wait_bytes`). When a route changes, waiting requests are routed again. A step in progress
//! finishes first, and its result is ignored if the new route contradicts it. Steps that only move
//! keys may be sent twice; a wrapped write never is.

pub(crate) mod answer;
pub(crate) mod job;
pub(crate) mod machine;
pub(crate) mod queues;
pub(crate) mod words;
