//! The progress of a migration, for display.

/// The progress of a migrating slot. Its state and its groups are in its record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Progress {
    /// The id of the slot.
    pub slot: u16,
    /// The database whose keys are being migrated.
    pub db: u32,
    /// The keys left in that database after the last command.
    pub left: Option<u64>,
    /// The number of consecutive failed attempts.
    pub failures: u32,
    /// The error of the last failed attempt.
    pub error: String,
}
