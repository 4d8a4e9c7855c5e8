//! Deprecated aliases of public items.

use codis_core::addr::Addr;
use codis_core::time::Time;

use crate::machine::Machine;

/// An alias of [`crate::refresh`].
#[deprecated(note = "use `refresh`")]
pub mod anew {
    use std::time::Duration;

    /// An alias of [`crate::refresh::HELD_MAX`].
    pub const HELD_MAX: Duration = crate::refresh::HELD_MAX;
}

impl Machine {
    /// An alias of [`Self::refresh_info`].
    #[deprecated(note = "use `refresh_info`")]
    pub fn ask_anew(&mut self, now: Time, name: &str) {
        self.refresh_info(now, name);
    }

    /// An alias of [`Self::has_fresh_info`].
    #[deprecated(note = "use `has_fresh_info`")]
    pub fn has_spoken(&self, name: &str, to: Option<&Addr>, since: Time) -> bool {
        self.has_fresh_info(name, to, since)
    }

    /// An alias of [`Self::reconnect_sentinels`].
    #[deprecated(note = "use `reconnect_sentinels`")]
    pub fn greet_sentinels_anew(&mut self, now: Time) {
        self.reconnect_sentinels(now);
    }
}
