//! The released forms of public items, as adapters. No other module uses them.

pub(crate) mod rules;

use codis_core::addr::Addr;
use codis_core::time::Time;

use crate::effect::Effect;
use crate::fence::{Output, Response};
use crate::machine::Machine;

/// An alias of [`crate::refresh`].
#[deprecated(note = "use `refresh`")]
pub mod anew {
    use std::time::Duration;

    /// An alias of [`crate::refresh::HELD_MAX`].
    pub const HELD_MAX: Duration = crate::refresh::HELD_MAX;
}

impl Machine {
    /// Fences the orders of each master with an in-sync set, as a new machine does.
    pub const fn enable_fence(&mut self) {
        self.core.has_fence = true;
    }

    /// Like [`Self::poll_output`], for a shell that executes only effects. The machine then has no
    /// order fence, so only timers protect against late orders.
    pub fn poll_effect(&mut self) -> Option<Effect> {
        self.disable_fence();
        loop {
            match self.poll_output()? {
                Output::Effect(effect) => return Some(effect),
                Output::Request { link, id, .. } => {
                    self.handle_response(self.core.now, link, id, Response::Unsupported);
                }
            }
        }
    }

    /// Makes the machine act like a sentinel from before the order fence.
    #[doc(hidden)]
    pub const fn disable_fence(&mut self) {
        self.core.has_fence = false;
    }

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
