//! Signals to this process, one after the other.

use std::fmt;
use std::future;
use std::io;

use futures_util::StreamExt as _;
pub use signal_hook::consts::{SIGHUP, SIGINT, SIGTERM};

/// Signals that are waited for.
pub struct Signals(signal_hook_tokio::Signals);

impl Signals {
    /// Waits for `signals` from now on: none of them ends the process by itself any more. Must be
    /// called inside a tokio runtime.
    ///
    /// # Errors
    /// The system refuses.
    pub fn listen(signals: &[i32]) -> io::Result<Self> {
        signal_hook_tokio::Signals::new(signals).map(Self)
    }

    /// The next signal. A call that is dropped loses none.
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

/// What a signal is called, such as `SIGTERM`.
pub fn name(signal: i32) -> &'static str {
    signal_hook::low_level::signal_name(signal).unwrap_or("a signal")
}
