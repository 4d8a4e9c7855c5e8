//! The decisions on chosen and on random histories of a target.

#![allow(clippy::unwrap_used, clippy::result_large_err, reason = "tests")]

mod cases;
mod random;
mod world;
