//! Warnings that are found before there is a log.

use std::sync::{Arc, Mutex, PoisonError};

/// A list that clones share: who reads the settings fills it, who starts the log writes it there.
#[derive(Clone, Debug, Default)]
pub struct Warnings(Arc<Mutex<Vec<String>>>);

impl Warnings {
    /// Adds one.
    pub fn push(&self, text: impl Into<String>) {
        let mut list = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        list.push(text.into());
    }

    /// Takes all of them out.
    pub fn take(&self) -> Vec<String> {
        std::mem::take(&mut self.0.lock().unwrap_or_else(PoisonError::into_inner))
    }
}
