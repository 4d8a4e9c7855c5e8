//! Decides whether the running product confirms the master on record.
//!
//! A command that replaces a server's data relies on that master. The records alone do not suffice,
//! because the dashboard may have missed a failover.

use codis_core::epoch::Epoch;

use crate::Cluster;

/// What a sentinel or a proxy takes for the master of a group.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Word {
    /// The address of the process.
    pub witness: String,
    /// The master's address; `None` if that is the master on record.
    pub other: Option<String>,
    /// The epoch of that master.
    pub epoch: Epoch,
}

/// Why the master on record is not confirmed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Unconfirmed {
    /// A process names another master at a higher epoch, or a proxy at the same one.
    #[error("{witness} names the master {master}, which may be newer than the one on record")]
    Newer {
        /// The process.
        witness: String,
        /// Its master.
        master: String,
    },
    /// Too few sentinels name the master on record.
    #[error("only {confirming} of {all} sentinels confirm the master on record")]
    NoMajority {
        /// Those that name it.
        confirming: usize,
        /// All on record.
        all: usize,
    },
}

/// Checks the master of a group. `sentinels` has an entry for each sentinel that answers: `None` if
/// it does not monitor the group.
///
/// # Errors
/// The master is not confirmed.
pub fn master(
    cluster: &Cluster,
    group: u32,
    sentinels: &[Option<Word>],
    proxies: &[Word],
) -> Result<(), Unconfirmed> {
    let epoch = cluster.epoch(group);
    let newer = sentinels.iter().flatten().filter(|it| it.epoch > epoch);
    // Sentinels that have lost their state may have used the epoch of a failover again.
    let rivals = proxies
        .iter()
        .filter(|it| it.epoch >= epoch && it.epoch > Epoch::ZERO);
    for word in newer.chain(rivals) {
        if let Some(master) = word.other.clone() {
            let witness = word.witness.clone();
            return Err(Unconfirmed::Newer { witness, master });
        }
    }
    // No client has written to a group without slots, so it need not wait for its monitors.
    let is_unused = !cluster.is_in_use(group);
    let confirms = |it: &&Option<Word>| it.as_ref().map_or(is_unused, |it| it.other.is_none());
    let confirming = sentinels.iter().filter(confirms).count();
    match cluster.sentinel().servers.len() {
        all if all > 0 && confirming <= all / 2 => Err(Unconfirmed::NoMajority { confirming, all }),
        _ => Ok(()),
    }
}

/// What a server says about its replication.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Standing {
    /// It has the master role, and keys.
    pub serves: bool,
    /// Its replication id.
    pub history: String,
    /// The id that this one continues.
    pub history_before: String,
}

/// Returns true if `other` may have replaced the master on record in a failover that the records
/// lack. `master` is `None` if it does not answer.
pub fn may_have_succeeded(master: Option<&Standing>, other: &Standing) -> bool {
    other.serves && master.is_none_or(|it| it.history_before != other.history)
}
