//! Which servers have the commands that move slots.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use super::{Polls, held};

/// How long a server's answer is cached.
const KNOWN_FOR: Duration = Duration::from_secs(10);

/// By address, with when it was asked.
#[derive(Debug, Default)]
pub(crate) struct Movers(Mutex<BTreeMap<String, (Instant, bool)>>);

impl Polls {
    /// Returns whether a server has the commands, if that is cached.
    pub(crate) fn is_mover(&self, addr: &str) -> Option<bool> {
        let known = held(&self.movers.0);
        let (at, is_mover) = known.get(addr)?;
        (at.elapsed() < KNOWN_FOR).then_some(*is_mover)
    }

    /// Caches whether a server has the commands.
    pub(crate) fn handle_mover(&self, addr: &str, is_mover: bool) {
        let mut known = held(&self.movers.0);
        known.retain(|_, (at, _)| at.elapsed() < KNOWN_FOR);
        known.insert(addr.to_owned(), (Instant::now(), is_mover));
    }
}
