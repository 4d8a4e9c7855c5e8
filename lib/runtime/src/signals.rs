//! Receives the signals of this process as a stream.

use std::fmt;
use std::future;
use std::io;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock};

use futures_util::StreamExt as _;
pub use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};

/// The signals that ask a process to stop.
const STOPS: [i32; 2] = [SIGTERM, SIGINT];

/// For each of [`STOPS`], true until the process listens for it.
static IS_UNHANDLED: LazyLock<[Arc<AtomicBool>; 2]> =
    LazyLock::new(|| STOPS.map(|_| Arc::new(AtomicBool::new(true))));

/// Makes SIGTERM and SIGINT end process 1 as they end any other process, until it listens for them
/// or executes another program. The kernel drops a signal for which process 1 has no handler.
pub fn exit_as_init() {
    if std::process::id() != 1 {
        return;
    }
    for (signal, is_unhandled) in STOPS.into_iter().zip(IS_UNHANDLED.clone()) {
        signal_hook::flag::register_conditional_shutdown(signal, 128 + signal, is_unhandled)
            .expect("SIGTERM and SIGINT can be caught");
    }
}

/// A stream of signals.
pub struct Signals(signal_hook_tokio::Signals);

impl Signals {
    /// Starts receiving `signals`, which no longer terminate the process. Must be called inside a
    /// tokio runtime.
    ///
    /// # Errors
    /// The signal handlers cannot be installed.
    pub fn listen(signals: &[i32]) -> io::Result<Self> {
        let listener = signal_hook_tokio::Signals::new(signals)?;
        for (signal, is_unhandled) in STOPS.iter().zip(&*IS_UNHANDLED) {
            is_unhandled.fetch_and(!signals.contains(signal), Ordering::SeqCst);
        }
        Ok(Self(listener))
    }

    /// Waits for the next signal. This is cancel safe.
    pub async fn next(&mut self) -> i32 {
        match self.0.next().await {
            Some(signal) => signal,
            None => future::pending().await,
        }
    }
}

impl fmt::Debug for Signals {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("Signals")
    }
}

/// Returns the name of a signal, such as `SIGTERM`.
pub fn name(signal: i32) -> &'static str {
    signal_hook::low_level::signal_name(signal).unwrap_or("a signal")
}
