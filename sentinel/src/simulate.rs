//! `SENTINEL SIMULATE-FAILURE`: exits at one of two points in a failover, so that an operator can
//! test how the other sentinels react.

/// Exit status of a simulated failure.
pub(crate) const EXIT_STATUS: i32 = 99;

/// The failures to simulate.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub(crate) struct Simulated {
    /// Exit after winning an election.
    pub after_election: bool,
    /// Exit after the promoted replica has become master.
    pub after_promotion: bool,
}

/// The reply to `SENTINEL SIMULATE-FAILURE`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Reply {
    /// `OK`.
    Done,
    /// The list of [`Simulated::NAMES`], in reply to `HELP`.
    Names,
}

/// The error for an unknown failure name.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Unknown;

impl Simulated {
    /// The names of the failures.
    pub(crate) const NAMES: [&str; 2] = ["crash-after-election", "crash-after-promotion"];

    /// Replaces the enabled failures with those in `words`. Fails at an unknown word; the words
    /// before it stay in effect.
    pub(crate) fn set(&mut self, words: &[String]) -> Result<Reply, Unknown> {
        *self = Self::default();
        for word in words {
            match word.to_ascii_lowercase().as_str() {
                "crash-after-election" => self.after_election = true,
                "crash-after-promotion" => self.after_promotion = true,
                "help" => return Ok(Reply::Names),
                _ => return Err(Unknown),
            }
        }
        Ok(Reply::Done)
    }

    /// Returns the flags as INFO shows them.
    pub(crate) fn bits(self) -> u8 {
        u8::from(self.after_election) + 2 * u8::from(self.after_promotion)
    }

    /// Returns true if the process must exit after this event.
    pub(crate) fn strikes_at(self, event: &str) -> bool {
        match event {
            "+elected-leader" => self.after_election,
            "+promoted-slave" => self.after_promotion,
            _ => false,
        }
    }
}
