//! Deliberate defects, which prove that the checks detect them.
//!
//! Only the simulated shells are defective, in what they pass to the product's code or do with its
//! results. The product has no switch for any of this.

/// A deliberate defect.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum Sabotage {
    /// Nothing.
    #[default]
    None,
    /// The shell of a sentinel confirms a snapshot before the disk has it.
    LyingDisk,
    /// After a crash it starts from the first snapshot.
    Amnesia,
    /// It votes for every candidate.
    YesMan,
    /// It loses questions.
    DropQuestions,
    /// It loses orders to servers.
    DropOrders,
    /// It reads every answer of a peer as "the master is down".
    Hearsay,
    /// Its disk takes half a second for every write.
    SlowDisk,
    /// It reports a failed write to disk as successful.
    Deny,
    /// It hides the replies to PING from the machine.
    Deaf,
    /// It loses the PINGs to a server that became master.
    DropPings,
    /// It reports TILT after each stall, but keeps acting.
    Blind,
    /// It leaves out what servers say of their data.
    HideData,
    /// Its answers leave out the vote.
    Mute,
    /// It does not notice that a state was lost.
    Unmarked,
    /// It hides the servers' replication offsets from the machine.
    HideOffsets,
    /// It hides from the machine that a server refuses writes.
    HideRefusals,
    /// Its machine treats each lease as released, and votes at once.
    HastyVote,
    /// It grants every lease, even after a vote.
    EagerLease,
    /// It grants leases whatever the epoch of the proxy.
    AnyEpoch,
    /// Proxies count a lease from the answer, and not from their request.
    LateCount,
    /// The store does not look at the guards of commits.
    NoGuard,
    /// Proxies do not lock slots.
    NoLock,
    /// No step waits for the proxies.
    NoWait,
    /// A proxy's slots are never compared with what they should be.
    TrustLiars,
    /// Proxies announce the stall fence and have none.
    NoFence,
    /// Proxies accept commands of any term.
    NoTerms,
    /// Proxies apply fills while requests are in flight on the old routes.
    NoDrain,
    /// Proxies apply fills in any order.
    NoStamps,
    /// The next leader reuses the term of the previous one.
    SameTerm,
    /// A step is recorded as the one after it.
    SkipStep,
    /// A promotion waits neither for the proxies nor for the data.
    Rash,
    /// A promotion treats a master that does not answer as dead.
    Hasty,
    /// A promotion is recorded under an epoch that was there before.
    OldEpoch,
    /// A migration finishes without checking whether its source has keys left.
    NoSource,
    /// A copy is not completed while its slot is held.
    NoLastKeys,
    /// A group's outdated keys of a slot are not deleted.
    NoSweep,
    /// The owner of a slot deletes its keys when their copy is complete, before the flip.
    EarlySweep,
    /// Lease requests reach the sentinels without the revision of the slot table.
    AnyRevision,
    /// The rule that ends a copy sees the replicas that the master lists, not the recorded ones.
    ListedReplicas,
    /// A sweep trusts any master of the new owner whose replicas are in sync.
    UnprovenSweep,
    /// The start decision sees data on every disk.
    NeverEmpty,
    /// A proxy that has restarted sees that the product uses leases only when a majority of the
    /// sentinels has answered it.
    UnannouncedLeases,
    /// Sentinels do not wait for a master whose replicas are behind.
    NoPatience,
    /// A flip continues although the sentinels do not confirm the epoch of its source.
    AnySourceEpoch,
    /// The reports of promotions that lose data are dropped.
    HideLosses,
    /// A replica outside the in-sync set is promoted like a member: at once, and without a report.
    AnyMember,
    /// Every replica shows the offset of its master, so it joins before it has caught up.
    EarlyJoin,
    /// A proxy stops waiting for a late member without asking the sentinels.
    LoneRemoval,
    /// After a failover, a proxy resends its writes whatever the marks show.
    BlindResend,
    /// A replica shows the same ids after a restart, so it stays a member.
    SameRunId,
    /// During a failover every replica appears to be level with the others, and to follow the
    /// promoted one at once.
    BlindKeep,
    /// A sentinel vouches for every member that it reaches.
    BlindVouch,
    /// No sentinel excuses a member, or vouches for it.
    NoExcuses,
    /// A proxy sends pops that wait at the server.
    PopsAtServer,
    /// It resolves an unconfirmed claim like a pop.
    ClaimsAsPops,
    /// It counts a link as failing only while it has no connection.
    NoProbes,
    /// It ignores how the link to a replaced master has ended.
    SilentSwitch,
    /// It ignores which master the marker of a promotion names.
    AnyMarker,
    /// It keeps its subscribers without a lease.
    UnleasedSubscribers,
    /// It assumes that servers have every script.
    UncheckedCalls,
    /// It sends a transaction on any connection after the check of its script.
    UnboundCalls,
    /// Its cursors name the same process for every server.
    PlainCursors,
    /// Its clients keep their caches without a lease.
    UnleasedCaches,
    /// It reads without a lease, whatever its setting.
    UnleasedReads,
    /// It ignores `proxy_read_ack`.
    UnconfirmedReads,
    /// It does not note that a write has followed a read.
    NeverOvertaken,
    /// Sentinels see the expected id in every INFO.
    SentinelsSkipIds,
    /// Proxies check no ids.
    ProxiesSkipIds,
    /// Dashboards check no ids.
    BoardsSkipIds,
    /// Replicas log in anywhere.
    Unbound,
    /// A server finds its group by its address.
    StartsByAddress,
    /// A dashboard does not see the versions that proxies and sentinels have.
    NoWitnesses,
    /// A dashboard does not see which replicas the sentinels hear, nor their in-sync sets.
    OwnEyes,
    /// No sentinel has the order fence, although orders arrive late.
    UnfencedOrders,
    /// A server keeps the marked connections that a leader closes.
    NoKills,
    /// A leader does not see that a server is relaxed.
    NoRestore,
    /// No server keeps checkpoints.
    NoCheckpoints,
    /// No start shows them, or when its files were rewritten, or that they were synced.
    UnseenRewrites,
    /// A dashboard does not tell the sentinels which servers are in a standby zone.
    NoSites,
    /// The ages of replicas are computed as if each had the offset of its master.
    LevelStandby,
    /// A replica in a standby zone reports no offset and no key.
    HiddenStandby,
}

impl Sabotage {
    /// The safeguards that the command line can switch off, by name.
    pub const FIXES: [(&str, Self); 44] = [
        ("table-fence", Self::AnyRevision),
        ("recorded-replicas", Self::ListedReplicas),
        ("sweep-proof", Self::UnprovenSweep),
        ("empty-start", Self::NeverEmpty),
        ("lease-mode", Self::UnannouncedLeases),
        ("master-return", Self::NoPatience),
        ("source-epoch", Self::AnySourceEpoch),
        ("loss-report", Self::HideLosses),
        ("members-only", Self::AnyMember),
        ("catch-up", Self::EarlyJoin),
        ("majority-removal", Self::LoneRemoval),
        ("proven-resends", Self::BlindResend),
        ("run-ids", Self::SameRunId),
        ("kept-members", Self::BlindKeep),
        ("vouch-probe", Self::BlindVouch),
        ("excuses", Self::NoExcuses),
        ("waits-in-proxy", Self::PopsAtServer),
        ("confirmed-claims", Self::ClaimsAsPops),
        ("link-probes", Self::NoProbes),
        ("link-ending", Self::SilentSwitch),
        ("marker-tenure", Self::AnyMarker),
        ("subscriber-lease", Self::UnleasedSubscribers),
        ("script-check", Self::UncheckedCalls),
        ("script-binding", Self::UnboundCalls),
        ("cursor-process", Self::PlainCursors),
        ("cache-lease", Self::UnleasedCaches),
        ("read-lease", Self::UnleasedReads),
        ("read-ack", Self::UnconfirmedReads),
        ("read-order", Self::NeverOvertaken),
        ("sentinel-ids", Self::SentinelsSkipIds),
        ("proxy-ids", Self::ProxiesSkipIds),
        ("dashboard-ids", Self::BoardsSkipIds),
        ("group-user", Self::Unbound),
        ("start-ids", Self::StartsByAddress),
        ("witnesses", Self::NoWitnesses),
        ("loss-agreement", Self::OwnEyes),
        ("order-fence", Self::UnfencedOrders),
        ("order-kills", Self::NoKills),
        ("fsync-restore", Self::NoRestore),
        ("checkpoints", Self::NoCheckpoints),
        ("rewrite-marks", Self::UnseenRewrites),
        ("site-list", Self::NoSites),
        ("replica-ages", Self::LevelStandby),
        ("standby-lead", Self::HiddenStandby),
    ];

    /// The name of the safeguard that it switches off, if the command line has one.
    pub(crate) fn fix(self) -> Option<&'static str> {
        let found = Self::FIXES.iter().find(|(_, sabotage)| *sabotage == self);
        found.map(|(name, _)| *name)
    }
}
