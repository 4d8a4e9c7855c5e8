//! Decides whether the running product confirms the master on record.
//!
//! A command that replaces a server's data relies on that master. The records alone do not suffice,
//! because the dashboard may have missed a failover.

use codis_core::api::ProxySentinels;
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

/// A server that may have replaced the master on record, in a failover that the records lack.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rival {
    /// The server at this place of its group is a master with keys.
    Serves(usize),
    /// The one at this place does not answer.
    Silent(usize),
}

/// Returns true if `other` may have replaced the master on record in a failover that the records
/// lack. `master` is `None` if it does not answer.
pub(crate) fn may_have_succeeded(master: Option<&Standing>, other: &Standing) -> bool {
    other.serves && master.is_none_or(|it| it.history_before != other.history)
}

/// Returns true if `other` continues the history of `master`, so it has replaced that one.
pub fn has_succeeded(master: Option<&Standing>, other: Option<&Standing>) -> bool {
    let both = master.zip(other);
    both.is_some_and(|(old, new)| !old.history.is_empty() && old.history == new.history_before)
}

/// Returns the rival of a group's master. `servers` is in the order of the group, and has `None`
/// for each server that does not answer. Silence counts only while no sentinel monitors the group.
pub fn rival(servers: &[Option<Standing>], is_monitored: bool) -> Option<Rival> {
    let master = servers.first()?.as_ref();
    let others = || servers.iter().enumerate().skip(1);
    let serves =
        |it: &Option<Standing>| it.as_ref().is_some_and(|it| may_have_succeeded(master, it));
    let serving = others().find(|it| serves(it.1));
    let silent = others().find(|it| it.1.is_none() && !is_monitored);
    serving
        .map(|it| Rival::Serves(it.0))
        .or(silent.map(|it| Rival::Silent(it.0)))
}

/// Returns true if the proxies would know of each master that has acknowledged a write of `group`.
/// `proxies` has `None` for each proxy on record that does not answer.
///
/// A proxy that has had no lease may have restarted since such a write.
pub fn proxies_remember(proxies: &[Option<ProxySentinels>], group: u32) -> bool {
    let remembers = |it: &Option<ProxySentinels>| {
        it.as_ref()
            .is_some_and(|it| it.leased.contains(&group) && !it.masters.is_empty())
    };
    !proxies.is_empty() && proxies.iter().all(remembers)
}

/// What the sentinels on record show of one group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Monitors {
    /// Those that answer with a monitor.
    pub present: usize,
    /// Those that answer without one.
    pub absent: usize,
    /// Those that do not answer.
    pub silent: usize,
}

impl Monitors {
    /// Returns true if those that answer include a voter of each failover.
    pub const fn remember(self) -> bool {
        self.present > self.absent + self.silent
    }

    /// Returns true if no majority grants leases, so that a master can be recorded without an
    /// election. `leases` says of each proxy whether it holds one; `None` if it does not answer.
    pub fn are_idle(self, leases: &[Option<bool>]) -> bool {
        let may_grant = self.present + self.silent > self.absent;
        !self.remember() && (!may_grant || leases.iter().all(|it| *it == Some(false)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn silent_sentinels_are_idle_only_if_each_proxy_says_so() {
        let of = |present, absent, silent| Monitors {
            present,
            absent,
            silent,
        };
        assert!(of(1, 2, 0).are_idle(&[None]) && of(0, 2, 1).are_idle(&[None]));
        assert!(of(1, 0, 2).are_idle(&[Some(false)]));
        assert!(!of(1, 1, 1).are_idle(&[Some(false), None]));
        assert!(!of(1, 0, 2).are_idle(&[Some(true)]));
        assert!(!of(2, 0, 1).are_idle(&[Some(false)]));
    }

    fn server(serves: bool, history: &str, before: &str) -> Option<Standing> {
        Some(Standing {
            serves,
            history: history.to_owned(),
            history_before: before.to_owned(),
        })
    }

    #[test]
    fn only_a_replica_or_the_predecessor_is_no_rival() {
        let master = || server(true, "b", "a");
        assert_eq!(rival(&[master(), server(false, "b", "")], false), None);
        assert_eq!(rival(&[master(), server(true, "a", "")], false), None);
        let successor = [master(), None, server(true, "c", "b")];
        assert_eq!(rival(&successor, true), Some(Rival::Serves(2)));
        assert_eq!(rival(&[None, master()], true), Some(Rival::Serves(1)));
        assert_eq!(rival(&[master(), None], false), Some(Rival::Silent(1)));
        assert_eq!(rival(&[master(), None], true), None);
    }

    #[test]
    fn the_proxies_remember_only_if_each_has_had_a_lease() {
        let proxy = |leased: &[u32]| {
            Some(ProxySentinels {
                masters: [("1".to_owned(), "a:1".to_owned())].into(),
                leased: leased.to_vec(),
                ..ProxySentinels::default()
            })
        };
        assert!(proxies_remember(&[proxy(&[1]), proxy(&[1, 2])], 1));
        assert!(!proxies_remember(&[proxy(&[1]), proxy(&[2])], 1));
        assert!(!proxies_remember(&[proxy(&[1]), None], 1));
        assert!(!proxies_remember(&[], 1));
    }
}
