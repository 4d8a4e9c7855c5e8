//! The released forms of commands, as adapters of the types that have all flags.

use clap::error::ErrorKind;
use clap::{ArgMatches, Args, Command, Error, FromArgMatches};
use codis_backup::slots::SlotSet;
use jiff::Timestamp;

use crate::command::BackupRestore;

/// The arguments of `backup restore`.
#[derive(Debug)]
pub struct Restoring {
    /// A folder, or s3://BUCKET/PREFIX
    pub target: String,
    /// The backup, as of its start [default: the newest time]
    pub id: Option<String>,
    /// 14:04:30 or '2026-03-01 14:04:30', local or with Z or +02:00; or seconds since 1970
    pub time: Option<Timestamp>,
    /// Which one, from 1, if the target has that time more than once
    pub occurrence: Option<usize>,
    /// Take the slots that were not saved at that time from the last time that has them
    pub mixed: bool,
    /// Only these slots, such as 0-340,700
    pub slots: Option<SlotSet>,
    /// Only this database
    pub db: Option<u16>,
    /// Only the keys that match this pattern, as in SCAN
    pub pattern: Option<String>,
    /// Only the keys that the cluster lacks
    pub missing: bool,
    /// Write the keys [default: only count them]
    pub confirm: bool,
}

impl From<&Restoring> for BackupRestore {
    fn from(released: &Restoring) -> Self {
        Self {
            target: released.target.clone(),
            id: released.id.clone(),
            time: released.time,
            occurrence: released.occurrence,
            mixed: released.mixed,
            slots: released.slots,
            db: released.db,
            pattern: released.pattern.clone(),
            missing: released.missing,
            confirm: released.confirm,
            newer: false,
        }
    }
}

impl TryFrom<BackupRestore> for Restoring {
    /// The flag that this form lacks.
    type Error = &'static str;

    fn try_from(all: BackupRestore) -> Result<Self, &'static str> {
        let BackupRestore {
            target,
            id,
            time,
            occurrence,
            mixed,
            slots,
            db,
            pattern,
            missing,
            confirm,
            newer,
        } = all;
        let released = Self {
            target,
            id,
            time,
            occurrence,
            mixed,
            slots,
            db,
            pattern,
            missing,
            confirm,
        };
        (!newer).then_some(released).ok_or("--newer")
    }
}

impl Args for Restoring {
    fn augment_args(command: Command) -> Command {
        BackupRestore::augment_args(command)
    }

    fn augment_args_for_update(command: Command) -> Command {
        BackupRestore::augment_args_for_update(command)
    }
}

impl FromArgMatches for Restoring {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, Error> {
        let all = BackupRestore::from_arg_matches(matches)?;
        all.try_into().map_err(unsupported)
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), Error> {
        let mut all = BackupRestore::from(&*self);
        all.update_from_arg_matches(matches)?;
        *self = all.try_into().map_err(unsupported)?;
        Ok(())
    }
}

fn unsupported(flag: &str) -> Error {
    let text = format!("this program does not support {flag}");
    Error::raw(ErrorKind::UnknownArgument, text)
}
