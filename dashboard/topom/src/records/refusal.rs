//! Why an edit is refused, in the words that clients of Codis know.

use codis_core::model::ActionState;

/// A rule that an edit would break.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs, reason = "the text of each variant says what it means")]
pub enum Refusal {
    #[error("proxy_write_ack can't be {0}, and nothing was changed: {1}")]
    WriteAck(codis_core::write_ack::WriteAck, String),
    #[error("invalid group id = {0}, out of range")]
    GroupIdOutOfRange(i64),
    #[error("group-[{0}] already exists")]
    GroupExists(u32),
    #[error("group-[{0}] doesn't exist")]
    GroupMissing(i64),
    #[error("group-[{0}] isn't empty")]
    GroupNotEmpty(u32),
    #[error("group-[{0}] is empty")]
    GroupEmpty(u32),
    #[error("group-[{0}] is promoting")]
    GroupPromoting(u32),
    #[error("group-[{group}] is promoting index = {index}")]
    GroupPromotingOther { group: u32, index: usize },
    #[error("group-[{0}] isn't promoting")]
    GroupNotPromoting(u32),
    #[error("group-[{group}] doesn't have server-[{server}]")]
    NotInGroup { group: u32, server: String },
    #[error("group-[{0}] can't promote master")]
    AlreadyMaster(u32),
    #[error("group-[{0}] can't remove master, still in use")]
    MasterInUse(u32),
    #[error(
        "slots-migration is running = {0}: slots of this group are migrating; repeat the command \
         when `codis-admin slots list` shows no migration"
    )]
    MigrationRunning(usize),
    #[error("invalid server address")]
    BadServerAddress,
    #[error("server-[{0}] already exists")]
    ServerExists(String),
    #[error("server-[{0}] doesn't exist")]
    ServerMissing(String),
    #[error("server-[{0}] action already exist")]
    SyncExists(String),
    #[error("server-[{0}] action doesn't exist")]
    SyncMissing(String),
    #[error("server-[{0}] action state is invalid")]
    SyncState(String),
    #[error("slot-[{0}] doesn't exist")]
    SlotMissing(i64),
    #[error("slot-[{0}] action already exists")]
    SlotBusy(u16),
    #[error("invalid slot-[{slot}] action = {}", state_name(*.state))]
    SlotWithAction { slot: u16, state: ActionState },
    #[error("slot-[{slot}] already in group-[{group}]")]
    SlotInGroup { slot: u16, group: u32 },
    #[error("invalid slot range [{0},{1}]")]
    SlotRange(i64, i64),
    #[error("slot-[{0}] action doesn't exist")]
    ActionMissing(u16),
    #[error("slot-[{0}] action isn't pending")]
    ActionStarted(u16),
    #[error("slot-[{0}] action state is invalid")]
    ActionState(u16),
    #[error(
        "slot-[{0}] had no group before: wait for its migration to end, then use slots-assign to \
         take it offline"
    )]
    NoWayBack(u16),
    #[error("slot-[{0}] has already migrated: queue a new migration to return it")]
    SlotMoved(u16),
    #[error(
        "group-[{group}] has outdated keys of slot-[{slot}], which are being deleted: try again in \
         a few seconds"
    )]
    SlotOutdated { slot: u16, group: u32 },
    #[error("no other group serves slot-[{slot}], so group-[{group}] may have its only keys")]
    SlotNotElsewhere { slot: u16, group: u32 },
    #[error("not all slots are online")]
    NotAllOnline,
    #[error("server-[{0}] has no maxmemory: set it, or rebalance by slots")]
    NoMaxmemory(String),
    #[error("server-[{0}] hasn't been polled yet: try again in a few seconds")]
    NotPolled(String),
    #[error("group of slot-[{0}] should be 0")]
    SlotNotOffline(u16),
    #[error("invalid sentinel address")]
    BadSentinelAddress,
    #[error("the servers cannot keep more settings: remove one (codis-admin server unset NAME)")]
    TooManySettings,
    #[error("no process of the product is on that host: name one of {0}")]
    HostMissing(String),
    #[error("the host is needed: {0}. Repair that first (codis-admin status), or use --force")]
    HostNeeded(String),
    #[error("invalid host: write it as in the addresses of its processes, without a port")]
    BadHost,
    #[error("invalid zone: expected {}", codis_core::placement::ZONE_FORM)]
    BadZone,
    #[error("a product can have at most {0} hosts with zones, and as many spares")]
    TooManyPlaces(usize),
    #[error("server-[{server}] can't be added: it belongs to group-[{group}]")]
    SpareInGroup { server: String, group: u32 },
    #[error("server-[{0}] is no spare: see codis-admin spare list")]
    SpareMissing(String),
    #[error("sentinel-[{0}] already exists")]
    SentinelExists(String),
    #[error("sentinel-[{0}] not found")]
    SentinelMissing(String),
    #[error("proxy-[{0}] already exists")]
    ProxyExists(String),
    #[error("proxy-[{0}] doesn't exist")]
    ProxyMissing(String),
    #[error("invalid databases: expected numbers or ranges, such as 1,3,5-9")]
    BadDatabases,
    #[error("at most {} databases can be pinned", super::cluster::PINS_MAX)]
    TooManyPins,
    #[error("slot-[{0}] is offline: assign it to a group first")]
    SlotOffline(u16),
    #[error("group-[{0}] has no slots: migrate a slot to it first")]
    GroupWithoutSlots(u32),
    #[error("all slots are offline: assign them to groups first")]
    NoSlotsToPin,
    #[error(
        "slot-[{0}] is migrating, or its old keys are not deleted yet: pins change only while no \
         slot migrates; try again later"
    )]
    PinsWhileMigrating(u16),
    #[error("pins are being changed: try again in a few seconds")]
    PinsChanging,
    #[error(
        "proxy-[{0}] does not respond in time, and the slot fence does not cover it: repair it, or \
         stop its process and then remove it (codis-admin proxy remove {0} --force)"
    )]
    ProxyNotHeld(String),
    #[error("the records have changed meanwhile: repeat this command")]
    RecordsChanged,
    #[error("no valid group could be found")]
    NoGroup,
}

/// The stored name of a state.
pub(crate) const fn state_name(state: ActionState) -> &'static str {
    match state {
        ActionState::Nothing => "",
        ActionState::Pending => "pending",
        ActionState::Preparing => "preparing",
        ActionState::Prepared => "prepared",
        ActionState::Migrating => "migrating",
        ActionState::Finished => "finished",
        ActionState::Syncing => "syncing",
        ActionState::Synced => "synced",
        ActionState::SyncedFailed => "synced_failed",
    }
}
