//! Whether the process behind a link has shown that it is the expected server.

use codis_core::identity::{Mismatch, ServerId};

use crate::effect::Command;

/// The identity check of a link's command connection.
#[derive(Debug, Default)]
pub(crate) struct Identity {
    is_required: bool,
    /// The id in the last INFO on this connection, if there was one and it passed.
    passed: Option<Option<ServerId>>,
    /// The server has shown its id at the address that is being dialled, on another link.
    is_awaited: bool,
    /// Why the last check failed, on any connection.
    mismatch: Option<Mismatch>,
}

impl Identity {
    pub(crate) const fn require(&mut self, is_required: bool) {
        self.is_required = is_required;
    }

    pub(crate) const fn is_required(&self) -> bool {
        self.is_required
    }

    pub(crate) const fn is_trusted(&self) -> bool {
        !self.is_required || self.passed.is_some()
    }

    /// Records that the next connection goes to where the server was just seen.
    pub(crate) const fn await_server(&mut self) {
        self.is_awaited = true;
    }

    /// Returns true if the server's id, and not only a resolver, has confirmed its address.
    pub(crate) const fn is_located(&self) -> bool {
        self.is_required && (self.is_awaited || self.passed.is_some())
    }

    /// Returns the id that the process has shown, once it has answered.
    pub(crate) const fn shown(&self) -> Option<Option<ServerId>> {
        self.passed
    }

    /// Returns true if the last check has failed.
    pub(crate) const fn is_mismatch(&self) -> bool {
        self.mismatch.is_some()
    }

    /// Returns true if `command` may be sent. A busy server answers INFO only after SCRIPT KILL.
    pub(crate) const fn allows(&self, command: &Command) -> bool {
        self.is_trusted() || matches!(command, Command::Ping | Command::Info | Command::ScriptKill)
    }

    /// Records the result of a check. Returns true if it differs from the last one.
    pub(crate) fn note(&mut self, shown: Option<ServerId>, mismatch: Option<Mismatch>) -> bool {
        self.passed = mismatch.is_none().then_some(shown);
        std::mem::replace(&mut self.mismatch, mismatch) != mismatch
    }

    /// Records that the connection has closed.
    pub(crate) const fn reset(&mut self) {
        (self.passed, self.is_awaited) = (None, false);
    }
}
