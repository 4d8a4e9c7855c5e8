//! Quorums of sentinels, ours beside those of other versions.

#![allow(clippy::unwrap_used, reason = "a test that cannot continue fails")]

mod clock;
mod runs;
