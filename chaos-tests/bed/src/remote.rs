//! A process behind a relay, which a test can make hang.

use codis_peers::relay::{Mode, Relay};
use rustix::process::Signal;

use crate::process::Process;

/// How a peer hangs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hang {
    /// Its process is stopped; its kernel still accepts connections.
    Stopped,
    /// Its relay is in this mode.
    Behind(Mode),
}

/// A process and the relay in front of it.
pub struct Remote {
    pub process: Process,
    pub net: Relay,
}

impl Remote {
    pub fn addr(&self) -> &str {
        &self.net.addr
    }

    pub async fn hang(&self, how: Hang) {
        match how {
            Hang::Stopped => self.process.signal(Signal::STOP),
            Hang::Behind(mode) => self.net.make(mode).await,
        }
    }

    /// Ends the hang.
    pub async fn go_on(&self) {
        self.process.signal(Signal::CONT);
        self.net.make(Mode::Pass).await;
    }
}
