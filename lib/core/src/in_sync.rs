//! The in-sync set of a group: the replicas that have every acknowledged write
//! (`docs/design/0019-the-in-sync-set.md`).
//!
//! A set names processes and a stream of writes, not addresses. The *run id* of a server changes at
//! each restart, which may lose the end of its files. The *replication id* changes when a server is
//! promoted, or copies another master in full. Either way, a server at the same address may lack
//! writes.

pub mod marks;
pub mod outcome;
pub mod vouch;

use std::fmt;
use std::num::NonZeroU32;
use std::str::FromStr;
use std::time::Duration;

use crate::addr::Addr;

/// Ends the name of a lease holder that waits for the members of a set.
pub const HOLDER_SUFFIX: &str = "+sync";
/// The same for a holder that also accepts [`crate::lease::Verdict::Drain`].
pub const DRAINING_SUFFIX: &str = "+drain+sync";
/// A proxy reports a member for which a write has waited this long, unless a sentinel excuses it.
pub(crate) const LATE_AFTER: Duration = Duration::from_millis(500);
/// The size limit of a set.
pub const MEMBERS_MAX: usize = 16;

/// A replica process.
#[allow(missing_docs, reason = "the names are self-explanatory")]
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Member {
    /// Its run id. After a restart it is no member, whatever its disk has.
    pub run_id: String,
    pub addr: Addr,
}

/// The set of one epoch.
///
/// As text: `min/run id/replication id`, then `/run id@address` for each member.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct InSyncSet {
    /// With fewer members, proxies refuse writes.
    pub min: u8,
    /// The run id of the master.
    pub master: String,
    /// The replication id of the master; empty before Redis 4.
    pub history: String,
    /// The replicas.
    pub members: Vec<Member>,
}

/// Returns true if the dashboard may make a server a replica of a confirmed master.
///
/// `set` and `master` are the replication ids of the set and of its master, if that answers.
/// `continued` is the id that the server continues. One that continues the set's id may
/// have been promoted.
///
/// The order makes that server drop its data. If the master has another id, it has restarted, and
/// the server may have the last copy. If the server was promoted, it may have newer writes than the
/// master on record.
pub fn may_replicate<Id: Copy + Eq>(set: Id, master: Option<Id>, continued: Option<Id>) -> bool {
    master == Some(set) && continued != Some(set)
}

impl InSyncSet {
    /// Returns true if the process with this run id is a member.
    pub fn has(&self, run_id: &str) -> bool {
        self.members.iter().any(|member| member.run_id == run_id)
    }

    /// Returns true if the set has too few members to accept writes.
    ///
    /// An operator has chosen to refuse writes rather than acknowledge them with fewer copies.
    pub fn is_short(&self) -> bool {
        self.members.len() < usize::from(self.min)
    }

    /// Returns true if the master still has the writes that it executed under `earlier`, so that
    /// this set may acknowledge them.
    ///
    /// A write can wait in the proxy across an election. If the master has restarted or was
    /// replaced meanwhile, the new members could confirm a stream that lacks this write.
    pub fn continues(&self, earlier: &Self) -> bool {
        self.master == earlier.master && self.history == earlier.history
    }

    /// Returns a checksum that the sets share which [continue](Self::continues) each other.
    pub fn lineage(&self) -> NonZeroU32 {
        NonZeroU32::MIN | crc32fast::hash(format!("{}/{}", self.master, self.history).as_bytes())
    }

    /// Returns the addresses of the members.
    pub fn addrs(&self) -> Vec<Addr> {
        self.members
            .iter()
            .map(|member| member.addr.clone())
            .collect()
    }
}

/// Returns true if an id from `INFO` can be part of a set.
///
/// A separator in an id would change the meaning of the set's text.
pub fn is_id(text: &str) -> bool {
    text.len() <= 64 && text.bytes().all(|byte| byte.is_ascii_alphanumeric())
}

/// Text that is not an in-sync set.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid in-sync set")]
pub struct Invalid;

impl fmt::Display for InSyncSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}/{}", self.min, self.master, self.history)?;
        let mut members = self.members.iter();
        members.try_for_each(|member| write!(f, "/{}@{}", member.run_id, member.addr))
    }
}

impl FromStr for InSyncSet {
    type Err = Invalid;

    fn from_str(text: &str) -> Result<Self, Invalid> {
        let id = |text: &str| is_id(text).then(|| text.to_owned()).ok_or(Invalid);
        let member = |text: &str| {
            let (run_id, addr) = text.split_once('@').ok_or(Invalid)?;
            let (run_id, addr) = (id(run_id)?, addr.parse().map_err(|_| Invalid)?);
            Ok(Member { run_id, addr })
        };
        let parts: Vec<&str> = text.split('/').collect();
        match parts.as_slice() {
            [min, master, history, members @ ..] if members.len() <= MEMBERS_MAX => Ok(Self {
                min: min.parse().map_err(|_| Invalid)?,
                master: id(master)?,
                history: id(history)?,
                members: members
                    .iter()
                    .copied()
                    .map(member)
                    .collect::<Result<_, _>>()?,
            }),
            _ => Err(Invalid),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rng::SplitMix64;

    const TEXT: &str = "1/a1/f0/b2@10.0.0.2:6379/c3@[::1]:6380";

    #[test]
    fn only_the_master_of_the_set_gets_a_replica() {
        assert!(may_replicate(1, Some(1), None) && may_replicate(1, Some(1), Some(0)));
        assert!(!may_replicate(1, None, None), "the master is down");
        assert!(!may_replicate(1, Some(2), None), "it has restarted");
        assert!(!may_replicate(1, Some(1), Some(1)), "it has a successor");
    }

    #[test]
    fn text_round_trips() {
        for text in [TEXT, "0/a1/"] {
            assert_eq!(text.parse::<InSyncSet>().unwrap().to_string(), text);
        }
        for text in ["", "0/a1", "x/a1/f0", "0/a 1/f0", "0/a1/f0/b2", "0/a/f/b@c"] {
            assert_eq!(text.parse::<InSyncSet>(), Err(Invalid), "{text}");
        }
    }

    #[test]
    fn damaged_text_is_refused_or_round_trips() {
        let mut rng = SplitMix64::new(19);
        for _ in 0..5_000 {
            let mut bytes = TEXT.as_bytes().to_vec();
            let mut index = |len: usize| rng.within(0..=len as u64 - 1) as usize;
            for _ in 0..3 {
                bytes[index(TEXT.len())] = b"/@:[]0a, "[index(9)];
            }
            if let Ok(set) = String::from_utf8(bytes).unwrap().parse::<InSyncSet>() {
                assert_eq!(set.to_string().parse(), Ok(set));
            }
        }
    }
}
