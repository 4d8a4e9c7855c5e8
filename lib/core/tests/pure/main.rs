//! Tests of what other programs rely on: the bytes of stored records, and a codec that survives any
//! input.

#![allow(clippy::unwrap_used, reason = "a test that cannot go on panics")]

mod fuzz;
mod golden;
