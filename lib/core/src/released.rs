//! The released forms of public items, as adapters.

use crate::identity::MISMATCH;
use crate::probes::{Cause, Fault, Schedule, is_refused_login};
use crate::time::Time;

impl Schedule {
    /// Records the outcome of a probe that `began` then.
    pub fn record(&mut self, began: Time, name: &str, outcome: Result<(), String>) {
        self.record_outcome(began, name, outcome.map_err(Fault::from));
    }
}

impl From<String> for Fault {
    fn from(text: String) -> Self {
        let cause = cause_in(&text);
        Self { cause, text }
    }
}

/// Guesses the cause of a failed probe for a program that reports only its text.
pub(crate) fn cause_in(error: &str) -> Cause {
    let has = |parts: &[&str]| parts.iter().any(|part| error.contains(part));
    if crate::findings::is_tls_failure(error) {
        Cause::Tls
    } else if is_refused_login(error) {
        Cause::Login
    } else if has(&[MISMATCH]) {
        Cause::Identity
    } else if has(&[
        "max number of clients",
        "closed",
        "reset",
        "eof",
        "Broken pipe",
    ]) {
        Cause::Closed
    } else {
        Cause::Network
    }
}
