//! The rules of a run. After every step, `safety` and `judgement` check the sentinels, `records`
//! the store, and `history` the clients. `liveness` is checked after the faults have stopped.

pub(crate) mod history;
pub(crate) mod judgement;
pub(crate) mod liveness;
pub(crate) mod records;
pub(crate) mod safety;

use std::fmt;

pub(crate) use history::History;
pub(crate) use judgement::Judgement;
pub(crate) use safety::Safety;

use crate::moment::Moment;

/// A rule that a run must not break.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Rule {
    /// One leader for each (master, epoch).
    OneLeader,
    /// A leader has the votes of a majority and of the quorum.
    Majority,
    /// One vote for each (sentinel, master, epoch), across crashes.
    OneVote,
    /// A vote is on disk before it is sent or counted.
    DurableVote,
    /// Epochs never decrease.
    EpochFell,
    /// A config epoch names one address.
    OneAddress,
    /// One server is promoted for each (master, epoch), by the leader.
    OnePromotion,
    /// A failover starts only when the quorum sees the master down.
    Quorum,
    /// A server is never made a replica of itself or of a server in another group.
    Order,
    /// The contract between machine and shell.
    Contract,
    /// The machine panicked.
    Panic,
    /// No instance is down sooner than down-after after its last valid reply.
    EarlyDown,
    /// No sentinel marks an instance down or fails over in TILT.
    Tilt,
    /// A failover causes no other one.
    Again,
    /// A split vote is decided within a bounded time.
    Undecided,
    /// A master that refuses writes is replaced in time, if that is configured.
    Refusal,
    /// A master that restarts with less data is not followed while a replica has it.
    LostData,
    /// An acknowledged write is read, and a new master has it if a replica had confirmed it.
    LostWrite,
    /// No proxy writes at an old epoch after a new master was promoted.
    StaleWrite,
    /// After the faults stop, all processes agree in time.
    Liveness,
    /// When nothing else is wrong, failover is fast.
    Slow,
    /// A dashboard that does not lead changes nothing in the store.
    StaleCommit,
    /// Terms only increase, and each belongs to one dashboard.
    Term,
    /// A slot's record makes only valid transitions, and changes its owner only at the end of a
    /// migration or in a reversal.
    Transition,
    /// The epoch of a group never decreases.
    Epoch,
    /// No proxy serves a slot by routes that do not show all of its keys.
    Stranded,
    /// A key is on one group.
    TwoOwners,
    /// With leases, a write is acknowledged only from the current master of the slot's owner.
    OneWriter,
    /// No full sync, sweep, server start or replacement destroys the last copy of a write.
    LastCopy,
    /// A replica that is behind is not promoted before the master has had time to return.
    EarlyPromotion,
    /// The master and the members of an in-sync set have every acknowledged write, and only a
    /// member is promoted without a report.
    InSync,
    /// No server obeys an order after a later leader has named it in an in-sync set.
    LateOrder,
    /// No server has two attempts of one write.
    AtMostOnce,
    /// A healthy replica joins its in-sync set and stays, despite slow commands, links and disks.
    Redundancy,
    /// A promotion that loses more than the last moments is reported.
    SilentLoss,
    /// Writes resume with a majority of the sentinels and one good server of each group.
    Recovery,
    /// A lost proxy takes no later job, and no job is taken for a client that gets no hint of it.
    LostJob,
    /// A job is claimed once, unless a master outside the in-sync set takes over.
    DoubleClaim,
    /// A subscriber that lacks an acknowledged message is closed in time.
    SilentGap,
    /// A transaction runs only where its script is.
    HalfTransaction,
    /// A scan returns every element.
    ShortScan,
    /// A cached value of a former master is invalidated in time.
    StaleCache,
    /// A read under a lease returns nothing older than what was acknowledged before it began.
    StaleRead,
    /// No promotion of a member takes back what a confirmed read has returned.
    TakenBack,
    /// A read does not return a later write of its own client.
    Reordered,
    /// No request, replica or role reaches a server that has inherited the address of another.
    WrongServer,
    /// A server is in one group or in the pool, and is replaced only if most sentinels miss it.
    Replacement,
    /// A server of a standby zone is no member, and only an operator promotes it.
    Standby,
    /// A takeover loses no write from before the time that it announces, and is refused while the
    /// masters may serve.
    Takeover,
}

/// A broken rule.
#[allow(missing_docs, reason = "the names are self-explanatory")]
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Violation {
    /// The virtual time of the violation.
    pub at: Moment,
    pub rule: Rule,
    /// A description for the report.
    pub text: String,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} at {}: {}", self.rule, self.at, self.text)
    }
}
