//! What the workers share for the handshakes of TLS clients.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use codis_runtime::tls::Tls;
use rustix::process::{Resource, getrlimit, nice};
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::sync::Semaphore;

use crate::data::stats::log_limit::LogLimit;
use crate::data::stats::tls::Reason;

/// The most handshakes in progress. They also get at most a quarter of the limit of open files.
const HANDSHAKES_MAX: u64 = 2048;
const THREADS_MAX: usize = 8;
/// On a busy processor, a handshake thread gets a third of the time that a worker gets.
pub(crate) const NICENESS: i32 = 5;

/// The certificates of the TLS port, and the threads that run its handshakes.
#[derive(Debug)]
pub struct TlsPort {
    /// The port of `proxy_tls_addr`.
    pub(crate) number: u16,
    pub(crate) tls: Arc<Tls>,
    pub(in crate::data) threads: Handle,
    /// One permit for each handshake in progress.
    pub(in crate::data) permits: Arc<Semaphore>,
    /// Limits the log lines of each [`Reason`].
    pub(in crate::data) logged: [LogLimit; Reason::ALL.len()],
    permits_max: usize,
    /// The handshakes that are running. Their permits are released later, by a worker.
    running: AtomicUsize,
    runtime: Option<Runtime>,
}

impl TlsPort {
    /// Starts one thread for every two workers.
    ///
    /// # Errors
    /// A thread does not start.
    pub fn start(number: u16, tls: Arc<Tls>, workers: usize) -> io::Result<Self> {
        let runtime = Builder::new_multi_thread()
            .worker_threads(workers.div_ceil(2).clamp(1, THREADS_MAX))
            .thread_name("tls-handshakes")
            .on_thread_start(|| {
                // Linux keeps a priority for each thread.
                let _ = nice(NICENESS);
            })
            .enable_all()
            .build()?;
        let files = getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX);
        let permits_max = (files / 4).clamp(1, HANDSHAKES_MAX) as usize;
        Ok(Self {
            number,
            tls,
            threads: runtime.handle().clone(),
            permits: Arc::new(Semaphore::new(permits_max)),
            logged: Default::default(),
            permits_max,
            running: AtomicUsize::new(0),
            runtime: Some(runtime),
        })
    }

    /// Counts a handshake while it runs.
    pub(in crate::data) async fn count<T>(&self, handshake: impl Future<Output = T>) -> T {
        self.running.fetch_add(1, Ordering::Relaxed);
        let outcome = handshake.await;
        self.running.fetch_sub(1, Ordering::Relaxed);
        outcome
    }

    /// Returns true if running handshakes use more than half of the permits.
    pub(in crate::data) fn is_crowded(&self) -> bool {
        self.running.load(Ordering::Relaxed) > self.permits_max / 2
    }
}

impl Drop for TlsPort {
    fn drop(&mut self) {
        // Dropping a runtime blocks, which is not allowed in a task.
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}
