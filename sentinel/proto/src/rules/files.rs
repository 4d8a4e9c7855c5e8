//! What a restart has done to the append-only files of a server.

use std::time::Duration;

use codis_core::identity::Checkpoint;

/// The precision of the modification times of files.
pub(crate) const TIME_SLACK: Duration = Duration::from_secs(1);
/// The kernel takes the times of files from a coarse clock.
const FILE_TIME_LAG: Duration = Duration::from_millis(20);

/// A server's files after a restart, beside what it had reported before.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Files {
    /// The sentinel has no earlier report.
    #[default]
    Unknown,
    /// They have all that was reported. Later writes may still be missing.
    Whole,
    /// They are shorter, or older by this time.
    Cut(Duration),
}

impl Files {
    /// Returns the state of files that have `lost` so many bytes, and gone back by `setback`.
    pub fn of(lost: Option<u64>, setback: Duration) -> Self {
        match lost {
            _ if lost > Some(0) || setback > TIME_SLACK => Self::Cut(setback),
            Some(_) => Self::Whole,
            None => Self::Unknown,
        }
    }

    /// Corrects the state of a master's files by the checkpoints that they have `lost`. With
    /// `is_conclusive`, the master has synced each write, and the sentinel has a checkpoint of it.
    #[must_use]
    pub fn by_checkpoints(self, lost: Option<Duration>, is_conclusive: bool) -> Self {
        match (lost, self) {
            // The loss of the last moment already takes a whole period between two checkpoints.
            (Some(lost), _) => Self::Cut(lost.saturating_sub(2 * Checkpoint::PERIOD)),
            // Checkpoints show each loss of synced writes, and a clock may have been set.
            (None, Self::Cut(_)) if is_conclusive => Self::Unknown,
            (None, files) => files,
        }
    }

    const fn setback(self) -> Duration {
        match self {
            Self::Cut(setback) => setback,
            Self::Unknown | Self::Whole => Duration::ZERO,
        }
    }

    /// Returns true if these files have gone further back in time than the `other` ones.
    pub(super) fn is_older_than(self, other: Self) -> bool {
        self.setback() > other.setback().saturating_add(TIME_SLACK)
    }

    /// Returns true if these files have lost more than the `other` ones.
    pub(super) fn is_worse_than(self, other: Self) -> bool {
        self.is_older_than(other) || matches!((self, other), (Self::Cut(_), Self::Whole))
    }
}

/// The sizes of the files in the last report before a restart, and in the first one after it.
#[derive(Clone, Copy, Debug, Default)]
pub struct Sizes {
    /// The earlier size and the later one.
    pub bytes: (u64, u64),
    /// The server's clock in the earlier report.
    pub seen_at: Option<Duration>,
    /// When the files were last rewritten.
    pub rewritten_at: Option<Duration>,
    /// The start has shown the time of their last write. It may still be unable to show a rewrite.
    pub is_dated: bool,
}

impl Sizes {
    /// Returns the bytes that the restart has taken; `None` if the two files may be different ones.
    pub fn lost(self) -> Option<u64> {
        let times = self.seen_at.zip(self.rewritten_at);
        let is_rewritten = times.is_some_and(|(seen, at)| at + FILE_TIME_LAG >= seen);
        let lost = self.bytes.0.saturating_sub(self.bytes.1);
        let may_be_others = self.is_dated && self.rewritten_at.is_none();
        (!is_rewritten && (lost == 0 || !may_be_others)).then_some(lost)
    }
}
