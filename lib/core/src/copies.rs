//! How the copies of a group compare with its restarted master
//! (`docs/design/0055-which-copy-wins.md`).
//!
//! A sentinel decides that, and publishes it as a [`Verdict`]. Its peers and the status read it.

mod waiting;

use std::fmt;

use serde::{Deserialize, Serialize};

pub use self::waiting::Waiting;
use crate::addr::Addr;
use crate::api::MasterFields;

/// The field of `SENTINEL MASTER` with a [`Verdict`] as JSON.
pub const FIELD: &str = "restart-verdict";

/// How a copy compares with the master.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Order {
    /// It has each acknowledged write that the master has, and probably more.
    Newer(Reason),
    /// The master has each acknowledged write that it has.
    NotNewer(Reason),
    /// Either may have writes that the other lacks.
    Unknown(Doubt),
}

/// What shows an order, from the strongest kind to the weakest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Reason {
    /// It is certain.
    Proof(Proof),
    /// One append-only file continues the other by so many commands. The files are compared by
    /// sampled checksums, so a job that repeats its commands can fool this.
    Tails(u64),
    /// It is likely.
    Hint(Hint),
}

/// Evidence that cannot mislead.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Proof {
    /// The master has the files of its last clean stop.
    Seal,
    /// The copy was in the in-sync set, and has kept running.
    RunningMember,
    /// The copy has a checkpoint of the master that the master's files lack.
    #[serde(rename = "lost-offset")]
    Checkpoint,
    /// The offsets of the copy and of the master, in one replication stream.
    Offsets(u64, u64),
    /// The copy has synced with the restarted master.
    Synced,
}

/// Evidence that is usually right.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Hint {
    /// One server has come back with shorter or older files than it had, and the other has not.
    WholeFiles,
    /// The master had each write on its disk before it replied, and nothing shows an old disk.
    SyncedMaster,
    /// One server's files are much later than the other's, by their checkpoints or their times.
    FileTimes,
    /// The key counts of the copy and of the master.
    Keys(u64, u64),
}

/// Why an order is unknown.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Doubt {
    /// The copy has not answered.
    Silent,
    /// Nothing that both servers show can be compared.
    Incomparable,
    /// The copy seems to have more, but it was not in sync. The master may have deleted that since.
    Lagged,
    /// The master has lost writes, and this replica has kept running.
    KeptRunning,
    /// This replica has later commands by its tail, but much older files.
    Contradictory,
}

/// Whether a replica that the sentinels cannot promote keeps the master parked.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Hold {
    /// It does not.
    #[default]
    None,
    /// It does until a majority of the sentinels has answered without evidence.
    Doubt,
    /// It does at this sentinel. Others that know more may still decide.
    Suspicion,
    /// It does at each sentinel that learns of this, until an operator decides.
    Evidence,
}

/// One replica beside the restarted master.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Compared {
    /// Its address.
    pub addr: Addr,
    /// How its data compares.
    pub order: Order,
    /// Whether the master waits because of it.
    pub hold: Hold,
}

/// What one sentinel has concluded about the last restart of a master.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
pub struct Verdict {
    /// The run of the master that it has judged; empty while a report is missing.
    #[serde(skip_serializing_if = "String::is_empty")]
    pub run_id: String,
    /// The replicas, while the restart is being checked.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub copies: Vec<Compared>,
    /// The master is known to have started with an old disk.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_old_disk: bool,
    /// The milliseconds since the group has continued in doubt, and the standby replicas whose
    /// order was unknown then.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub opened_in_doubt: Option<(u64, Vec<Addr>)>,
}

impl Verdict {
    /// Reads the fields of `SENTINEL MASTER`. Returns `None` if they have no readable verdict.
    pub fn of(monitor: &MasterFields) -> Option<Self> {
        // Serde would also fill the fields from an array, in their order.
        let object = monitor.get(FIELD).filter(|it| it.starts_with('{'))?;
        serde_json::from_str(object).ok()
    }
}

impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&serde_json::to_string(self).map_err(|_| fmt::Error)?)
    }
}

impl Order {
    /// Returns true if the copy is newer, for any reason.
    pub const fn is_newer(self) -> bool {
        matches!(self, Self::Newer(_))
    }

    /// Returns true if the copy is certainly newer.
    pub const fn is_proven_newer(self) -> bool {
        matches!(self, Self::Newer(Reason::Proof(_)))
    }

    /// Returns true if the copy seems to have more, even if that does not count against the master.
    pub const fn shows_more(self) -> bool {
        matches!(
            self,
            Self::Newer(_) | Self::Unknown(Doubt::Lagged | Doubt::KeptRunning)
        )
    }
}

/// Continues a sentence that begins with the address of the copy.
impl fmt::Display for Order {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (is_newer, reason) = match *self {
            Self::Newer(reason) => (true, reason),
            Self::NotNewer(reason) => (false, reason),
            Self::Unknown(doubt) => return f.write_str(doubt.text()),
        };
        f.write_str(match (reason, is_newer) {
            (Reason::Proof(Proof::Offsets(copy, master)), _) => {
                return write!(
                    f,
                    "has the replication stream up to {copy}, the master up to {master}"
                );
            }
            (Reason::Tails(lead), true) => {
                return write!(f, "has {lead} later commands in its append-only file");
            }
            (Reason::Tails(0), false) => "has the same last commands as the master",
            (Reason::Tails(lead), false) => {
                return write!(f, "lacks the master's last {lead} commands");
            }
            (Reason::Hint(Hint::Keys(copy, master)), _) => {
                return write!(f, "has {copy} keys, the master {master}");
            }
            (Reason::Proof(Proof::Seal), _) => "has no more than the master's last clean stop",
            (Reason::Proof(Proof::RunningMember), _) => {
                "was in sync and has kept running, the master has not"
            }
            (Reason::Proof(Proof::Checkpoint), _) => "has writes that the master's files have lost",
            (Reason::Proof(Proof::Synced), _) => "has already synced with the restarted master",
            (Reason::Hint(Hint::WholeFiles), true) => {
                "has its whole append-only file, the master has not"
            }
            (Reason::Hint(Hint::WholeFiles), false) => "has lost more of its files than the master",
            (Reason::Hint(Hint::SyncedMaster), _) => "has no more than the master has synced",
            (Reason::Hint(Hint::FileTimes), true) => "has later files than the master",
            (Reason::Hint(Hint::FileTimes), false) => "has older files than the master",
        })
    }
}

impl Doubt {
    const fn text(self) -> &'static str {
        match self {
            Self::Silent => "has not answered",
            Self::Incomparable => "cannot be compared with the master",
            Self::Lagged => "seems to have more, but was not in sync",
            Self::Contradictory => "seems to have later commands, but has older files",
            Self::KeptRunning => "has kept running while the master lost writes",
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn monitor(fields: &[(&str, &str)]) -> MasterFields {
        let owned = |(name, value): &(&str, &str)| ((*name).to_owned(), (*value).to_owned());
        fields.iter().map(owned).collect()
    }

    #[test]
    fn a_verdict_keeps_its_text() {
        let text = r#"{"run-id":"r","copies":[{"addr":"e:1","order":{"newer":{"tails":3}},"#
            .to_owned()
            + r#""hold":"evidence"}],"opened-in-doubt":[9,["e:1"]]}"#;
        let verdict = Verdict::of(&monitor(&[(FIELD, &text)])).unwrap();
        assert_eq!(verdict.copies[0].order, Order::Newer(Reason::Tails(3)));
        assert_eq!(verdict.to_string(), text);
        assert_eq!(Verdict::default().to_string(), "{}");
    }

    #[test]
    fn an_array_is_no_verdict() {
        for text in ["[]", r#"["r"]"#] {
            assert_eq!(Verdict::of(&monitor(&[(FIELD, text)])), None);
        }
    }

    proptest! {
        #[test]
        fn a_field_that_cannot_be_read_is_no_permission(text in r#"[\[\]a-z",:0-9]{0,24}"#) {
            prop_assert_eq!(Verdict::of(&monitor(&[(FIELD, &text)])), None);
        }
    }
}
