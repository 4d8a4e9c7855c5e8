//! The slow log over HTTP.

use codis_core::api::SlowRequest;

use super::Control;
use crate::data::stats::slow::{self, Entry};

/// An entry as the admin API shows it.
pub(crate) type Shown = SlowRequest;

impl From<&Entry> for Shown {
    fn from(entry: &Entry) -> Self {
        let text = |bytes: &Vec<u8>| String::from_utf8_lossy(bytes).into_owned();
        Self {
            id: entry.id,
            time: entry.time,
            usecs: entry.micros,
            args: entry.args.iter().map(text).collect(),
            client: entry.client.clone(),
            name: text(&entry.name),
            backend: entry.backend.clone(),
            proxy: String::new(),
        }
    }
}

impl Control {
    /// The latest slow requests, newest first.
    pub(crate) fn slow_log(&self, max: usize) -> Vec<Shown> {
        let entries = slow::latest(self.shared.slow(), max);
        entries.iter().map(|entry| Shown::from(&**entry)).collect()
    }

    /// Clears the slow log.
    pub(crate) fn reset_slow_log(&self) {
        slow::reset(self.shared.slow());
    }
}
