//! The benchmark, in its smallest form.

#![allow(clippy::unwrap_used, reason = "a test that cannot continue fails")]

mod shapes;
