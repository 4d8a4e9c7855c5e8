//! A number that a master sends along with its writes (`docs/design/0065-checkpoints.md`).

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use super::{ServerId, find_in_path};

/// A point in the writes of one master.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Checkpoint {
    /// The server that has published it.
    pub master: ServerId,
    /// It is higher than each earlier number on that server's disk.
    pub number: u64,
}

/// A text that is no checkpoint.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("not a checkpoint")]
pub struct InvalidCheckpoint;

impl Checkpoint {
    /// The channel of the [`Announcement`]s. Each sentinel has subscribed to it.
    pub const CHANNEL: &str = "__sentinel__:hello";
    /// The time between two checkpoints of a master that is written constantly.
    pub const PERIOD: Duration = Duration::from_secs(1);

    /// Returns the next checkpoint of a `master` whose disk has this `reach`.
    pub fn after(master: ServerId, reach: u64, since_1970: Duration) -> Self {
        let now = u64::try_from(since_1970.as_millis()).unwrap_or(0);
        // The difference of two numbers stays about a time while the clock is behind.
        let number = now.max(reach.saturating_add(Self::PERIOD.as_millis() as u64));
        Self { master, number }
    }

    /// Returns by how much it is above the `reach` of a disk, if that is the disk of its master.
    /// Such a disk has lost writes.
    pub fn lead_over(self, disk: Option<ServerId>, reach: u64) -> Option<Duration> {
        let is_above = disk == Some(self.master) && self.number > reach;
        is_above.then(|| Duration::from_millis(self.number - reach))
    }
}

impl fmt::Display for Checkpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.master, self.number)
    }
}

impl FromStr for Checkpoint {
    type Err = InvalidCheckpoint;

    fn from_str(text: &str) -> Result<Self, InvalidCheckpoint> {
        let (master, number) = text.split_once('-').ok_or(InvalidCheckpoint)?;
        Ok(Self {
            master: master.parse().or(Err(InvalidCheckpoint))?,
            number: number.parse().or(Err(InvalidCheckpoint))?,
        })
    }
}

/// The message with a checkpoint. It has no comma, so no sentinel takes it for a hello.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Announcement {
    /// The checkpoint.
    pub checkpoint: Checkpoint,
    /// The process at which it was published.
    pub run_id: String,
}

impl Announcement {
    const PREFIX: &str = "codis-checkpoint:";
}

impl fmt::Display for Announcement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}{}:{}", Self::PREFIX, self.checkpoint, self.run_id)
    }
}

impl FromStr for Announcement {
    type Err = InvalidCheckpoint;

    fn from_str(text: &str) -> Result<Self, InvalidCheckpoint> {
        let fields = text.strip_prefix(Self::PREFIX);
        let fields = fields.and_then(|it| it.split_once(':'));
        let is_word = |it: &str| it.bytes().all(|byte| byte.is_ascii_alphanumeric());
        let (checkpoint, run_id) = fields.filter(|it| is_word(it.1)).ok_or(InvalidCheckpoint)?;
        Ok(Self {
            checkpoint: checkpoint.parse()?,
            run_id: run_id.to_owned(),
        })
    }
}

/// How far the files of a server reach.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Reached {
    /// The last checkpoint that they cover; `None` if they are older than all that are on record.
    pub last: Option<Checkpoint>,
    /// They lack each checkpoint of their own server with a higher number.
    pub reach: u64,
    /// They were rewritten after `last`. A full sync does that too, so they may have much more.
    pub is_rewritten: bool,
}

impl Reached {
    /// The starts of the names of the directories that show its fields.
    pub const PREFIXES: [&str; 3] = ["checkpoint-", "reach-", "beyond-"];

    /// Returns the state after a further checkpoint.
    #[must_use]
    pub fn then(self, checkpoint: Checkpoint) -> Self {
        Self {
            last: Some(checkpoint),
            reach: self.reach.max(checkpoint.number),
            is_rewritten: false,
        }
    }

    /// Returns the names of the directories that show it.
    pub fn names(self) -> impl Iterator<Item = String> {
        let [last, reach, beyond] = Self::PREFIXES;
        let names = [
            self.last.map(|it| format!("{last}{it}")),
            Some(format!("{reach}{}", self.reach)),
            (self.is_rewritten).then(|| format!("{beyond}{}", self.reach)),
        ];
        names.into_iter().flatten()
    }

    /// Reads those directories in a path. Returns `None` for a server without checkpoints.
    pub fn of_path(path: &str) -> Option<Self> {
        // The operator's directories precede that of the id, and may have any name.
        let (_, path) = path.rsplit_once(super::ID_PREFIX)?;
        let [last, reach, beyond] = Self::PREFIXES;
        Some(Self {
            is_rewritten: find_in_path::<u64>(path, beyond).is_some(),
            last: find_in_path(path, last),
            reach: find_in_path(path, reach)?,
        })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_clock_that_was_set_back_lowers_no_number() {
        let next = |reach, secs| Checkpoint::after(ServerId(1), reach, Duration::from_secs(secs));
        assert_eq!(next(5, 9).number, 9000);
        assert_eq!(next(9000, 2).number, 10_000);
    }

    #[test]
    fn only_a_checkpoint_of_the_same_disk_shows_a_loss() {
        let (master, number) = (ServerId(1), 10);
        let checkpoint = Checkpoint { master, number };
        let lead = |id, reach| checkpoint.lead_over(Some(ServerId(id)), reach);
        assert_eq!(lead(1, 7), Some(Duration::from_millis(3)));
        assert_eq!([lead(1, 10), lead(2, 7)], [None; 2]);
    }

    proptest! {
        #[test]
        fn texts_are_read_as_written(id: u64, number: u64, run_id in "[0-9a-f]{0,40}") {
            let checkpoint = Checkpoint { master: ServerId(id), number };
            let message = Announcement { checkpoint, run_id };
            prop_assert_eq!(message.to_string().parse(), Ok(message));
            let is_rewritten = id.is_multiple_of(2);
            let reached = Reached { is_rewritten, ..Reached::default().then(checkpoint) };
            let names = Vec::from_iter(reached.names()).join("/../");
            let path = format!("/reach-1/server-id-{}/{names}/../redis.conf", ServerId(id));
            prop_assert_eq!(Reached::of_path(&path), Some(reached));
        }

        #[test]
        fn no_hello_is_an_announcement(text in "(codis-checkpoint:)?[-:0-9a-f]{0,30},.{0,20}") {
            prop_assert!(text.parse::<Announcement>().is_err());
        }
    }
}
