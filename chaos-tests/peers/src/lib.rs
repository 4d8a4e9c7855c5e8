//! Network peers for tests and drills.
//!
//! - [`client`]: one blocking RESP connection. [`session`] reconnects it and times each command.
//! - [`load`]: clients that run until they are stopped, their history, and its checker.
//! - [`fake`]: a server that runs a script for each request.
//! - [`relay`]: a TCP relay that delays, holds, drops or resets traffic.
//!
//! Functions that return no `Result` panic on an I/O error, which fails the calling test.

#![forbid(unsafe_code)]

pub mod client;
pub mod fake;
pub mod load;
pub mod relay;
pub mod session;

use std::sync::LazyLock;

use tokio::runtime::{Builder, Runtime};

/// One thread for the fake servers and relays that must run while their caller blocks.
static BACKGROUND: LazyLock<Runtime> = LazyLock::new(|| {
    let mut builder = Builder::new_multi_thread();
    let builder = builder.worker_threads(1).thread_name("peers").enable_all();
    builder.build().expect("start a runtime")
});
