//! The kinds of findings. `docs/troubleshooting.md` describes each.

macro_rules! codes {
    ($($variant:ident $name:literal,)+) => {
        /// The kind of a finding.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Code {
            $(#[doc = concat!("`", $name, "`")] $variant,)+
        }

        impl Code {
            /// All codes.
            pub const ALL: &[Self] = &[$(Self::$variant,)+];

            /// Returns its name in JSON and in metrics.
            pub const fn as_str(self) -> &'static str {
                match self {
                    $(Self::$variant => $name,)+
                }
            }
        }
    };
}

codes! {
    NoDashboard "no-dashboard",
    NoLeader "no-leader",
    Settling "settling",
    HostDown "host-down",
    HostDrained "host-drained",
    TlsFails "tls-fails",
    WrongServer "wrong-server",
    GroupLost "group-lost",
    GroupEmpty "group-empty",
    GroupOutOfSync "group-out-of-sync",
    GroupUnbound "group-unbound",
    GroupOverloaded "group-overloaded",
    FailoverPaused "failover-paused",
    NoFailover "no-failover",
    MasterDown "master-down",
    MasterFollows "master-follows",
    MasterRefuses "master-refuses",
    MasterElsewhere "master-elsewhere",
    MemoryFull "memory-full",
    SaveFails "save-fails",
    SettingDiffers "setting-differs",
    SettingSkipped "setting-skipped",
    DataLost "data-lost",
    NoReplica "no-replica",
    SingleCopy "single-copy",
    TooFewReplicas "too-few-replicas",
    SyncPending "sync-pending",
    ReplicaDown "replica-down",
    ReplicaStrays "replica-strays",
    ReplicaSyncing "replica-syncing",
    ReplicaBehind "replica-behind",
    ReplicaIncompatible "replica-incompatible",
    ReplicaHidden "replica-hidden",
    SyncFailed "sync-failed",
    NoGroup "no-group",
    SlotsOffline "slots-offline",
    SlotsLost "slots-lost",
    SlotsMove "slots-move",
    MigrationFails "migration-fails",
    CopyInDoubt "copy-in-doubt",
    NoProxy "no-proxy",
    OneProxy "one-proxy",
    ProxyDown "proxy-down",
    ProxyFails "proxy-fails",
    ProxyBehind "proxy-behind",
    ProxyUnfollowing "proxy-unfollowing",
    ProxyMissesReplica "proxy-misses-replica",
    ProxyNotFenced "proxy-not-fenced",
    RequestsFail "requests-fail",
    NoSentinels "no-sentinels",
    NoQuorum "no-quorum",
    NoSpareSentinel "no-spare-sentinel",
    SentinelDown "sentinel-down",
    SentinelDiffers "sentinel-differs",
    MasterDownThere "master-down-there",
    CertificateExpires "certificate-expires",
    CertificateInvalid "certificate-invalid",
    CertificateNotLoaded "certificate-not-loaded",
    UsersNotLoaded "users-not-loaded",
    BrokenInvariant "broken-invariant",
    RecordsOutdated "records-outdated",
    RecordsRecovered "records-recovered",
    SentinelClone "sentinel-clone",
    WritesInDoubt "writes-in-doubt",
    DiskFull "disk-full",
    ConnectionsFull "connections-full",
    CoordinatorFails "coordinator-fails",
    ClockDiffers "clock-differs",
    BackupStale "backup-stale",
    BackupGap "backup-gap",
    SharedHost "shared-host",
    SharedZone "shared-zone",
    CoordinatorMemberDown "coordinator-member-down",
    Replacing "replacing",
    ReplacementBlocked "replacement-blocked",
    ServerReplaced "server-replaced",
    SpareUnfit "spare-unfit",
    NoSpare "no-spare",
    DirectWrites "direct-writes",
    CrossSlot "cross-slot",
    DiskFails "disk-fails",
    ProcessSlow "process-slow",
    TornTransaction "torn-transaction",
    OneDashboard "one-dashboard",
    ProxyUnlisted "proxy-unlisted",
    RecordsUnconfirmed "records-unconfirmed",
    QuotaUnknown "quota-unknown",
    OrdersUnfenced "orders-unfenced",
    ReplyLimit "reply-limit",
    ConnectionFails "connection-fails",
    TooOld "too-old",
    LinkDown "link-down",
    ZoneLost "zone-lost",
    ZoneSwitching "zone-switching",
    StandbyBehind "standby-behind",
    SentinelRejoining "sentinel-rejoining",
    SentinelRemoved "sentinel-removed",
    UsersDiffer "users-differ",
    RotationUnfinished "rotation-unfinished",
}

impl Code {
    /// Returns the id of the finding about `object`.
    pub fn id(self, object: &str) -> String {
        match object {
            "" => self.as_str().to_owned(),
            object => format!("{}:{object}", self.as_str()),
        }
    }

    /// Returns true if the finding reports a past event, and ends only by time.
    pub const fn is_past(self) -> bool {
        matches!(
            self,
            Self::BackupGap
                | Self::CrossSlot
                | Self::DataLost
                | Self::RecordsRecovered
                | Self::WritesInDoubt
        )
    }

    /// Returns true if waiting does not end the finding. A process that does not answer may still
    /// be starting, so its finding is not among them.
    pub const fn needs_operator(self) -> bool {
        matches!(
            self,
            Self::BrokenInvariant
                | Self::CertificateExpires
                | Self::CertificateInvalid
                | Self::CertificateNotLoaded
                | Self::TooOld
                | Self::GroupEmpty
                | Self::HostDrained
                | Self::NoGroup
                | Self::NoSpare
                | Self::ReplicaHidden
                | Self::ReplicaIncompatible
                | Self::ReplyLimit
                | Self::SentinelClone
                | Self::ServerReplaced
                | Self::SettingSkipped
                | Self::SharedHost
                | Self::SharedZone
                | Self::SlotsLost
                | Self::SlotsOffline
                | Self::TornTransaction
                | Self::UsersDiffer
                | Self::UsersNotLoaded
        )
    }
}
