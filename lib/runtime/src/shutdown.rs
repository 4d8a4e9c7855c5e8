//! Graceful shutdown in stages.
//!
//! All tasks of a daemon share one [`Shutdown`], which a signal or an admin call requests. The
//! tasks that wait on [`Shutdown::requested`] then stop in the order that `main` chooses. Each
//! stage has a deadline ([`Shutdown::within`]), so that a stuck peer cannot keep the process alive.
//! A second signal ends the process immediately.

use std::future::Future;
use std::io;
use std::process;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::watch;

use crate::signals::{self, SIGHUP, SIGINT, SIGTERM, Signals};

/// The exit code after a second signal: 128 + SIGINT.
pub const EXIT_CUT_SHORT: i32 = 130;

/// A request to stop that all tasks of a daemon see. Clones share it.
#[derive(Clone, Debug)]
pub struct Shutdown {
    reason: Arc<watch::Sender<Option<String>>>,
}

impl Shutdown {
    /// A shutdown that only [`Shutdown::request`] triggers.
    pub fn new() -> Self {
        Self {
            reason: Arc::new(watch::Sender::new(None)),
        }
    }

    /// A shutdown that SIGTERM and SIGINT trigger too. SIGHUP then only reopens the log. Must be
    /// called inside a tokio runtime.
    ///
    /// # Errors
    /// The signal handlers cannot be installed.
    pub fn on_signals() -> io::Result<Self> {
        let shutdown = Self::new();
        let mut signals = Signals::listen(&[SIGTERM, SIGINT, SIGHUP])?;
        let watched = shutdown.clone();
        tokio::spawn(async move {
            loop {
                let signal = signals.next().await;
                if signal == SIGHUP {
                    crate::telemetry::reopen();
                    continue;
                }
                let name = signals::name(signal);
                if watched.is_requested() {
                    tracing::warn!(signal = name, "second stop signal, exiting immediately");
                    process::exit(EXIT_CUT_SHORT);
                }
                watched.request(name);
            }
        });
        Ok(shutdown)
    }

    /// Requests the stop. The first reason is the one that is kept.
    pub fn request(&self, reason: impl Into<String>) {
        let reason = reason.into();
        self.reason.send_if_modified(|held| {
            let first = held.is_none();
            if first {
                tracing::info!(reason, "shutdown requested");
                *held = Some(reason);
            }
            first
        });
    }

    /// Whether the stop has been requested.
    pub fn is_requested(&self) -> bool {
        self.reason.borrow().is_some()
    }

    /// Returns the reason, if shutdown has been requested.
    pub fn reason(&self) -> Option<String> {
        self.reason.borrow().clone()
    }

    /// Waits until the stop is requested. The future does not borrow `self`.
    pub fn requested(&self) -> impl Future<Output = ()> + Send + use<> {
        let mut seen = self.reason.subscribe();
        // The sender lives as long as the future, so waiting cannot fail early.
        let sender = self.reason.clone();
        async move {
            let _ = seen.wait_for(Option::is_some).await;
            drop(sender);
        }
    }

    /// Runs one stage of the shutdown. If it exceeds `limit`, logs a warning and returns `None`.
    pub async fn within<T>(
        limit: Duration,
        stage: &str,
        work: impl Future<Output = T>,
    ) -> Option<T> {
        let done = tokio::time::timeout(limit, work).await.ok();
        if done.is_none() {
            tracing::warn!(stage, ?limit, "shutdown stage timed out");
        }
        done
    }
}

impl Default for Shutdown {
    fn default() -> Self {
        Self::new()
    }
}
