//! The sub-commands for backups.

use std::fmt;
use std::str::FromStr;

use clap::{Args, Subcommand};
use codis_backup::slots::SlotSet;
use codis_core::units::ByteSize;
use jiff::fmt::temporal::Pieces;
use jiff::{Timestamp, Zoned};

use super::values::seconds;

pub(crate) const BACKUP_HELP: &str = "\
TARGET is a folder or s3://BUCKET/PREFIX. S3 uses AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY,
AWS_REGION and AWS_ENDPOINT, or AWS_PROFILE. The password of the servers is in CODIS_PRODUCT_AUTH
or CODIS_PRODUCT_AUTH_FILE. For an ACL user, set CODIS_PRODUCT_AUTH_USER and
CODIS_PRODUCT_AUTH_PASS.

Examples:
  codis-admin backup create /var/backups/codis/demo
  codis-admin backup follow s3://backups/demo
  codis-admin backup restore s3://backups/demo --time 14:04:30 --missing --confirm
  codis-admin backup prune s3://backups/demo --keep 7d --confirm";

/// A command for backups.
#[derive(Debug, Subcommand)]
#[expect(clippy::large_enum_variant, reason = "a process has one")]
pub(crate) enum BackupCommand {
    /// Save the records and all keys as of one instant
    Create(Writing),
    /// Save all writes until it is stopped, so that any second can be restored
    Follow {
        #[allow(missing_docs, reason = "a comment would replace the help")]
        #[command(flatten)]
        writing: Writing,
        /// Begin a new backup with new snapshots at least this often
        #[arg(long, value_name = "DURATION", default_value = "24h", value_parser = period)]
        base_every: u64,
    },
    /// List the backups, and the times that can be restored
    List {
        /// A folder, or s3://BUCKET/PREFIX
        target: String,
    },
    /// Check the files of the backups, and load them into a temporary server
    Verify {
        /// A folder, or s3://BUCKET/PREFIX
        target: String,
        /// Only this backup
        #[arg(long)]
        id: Option<String>,
    },
    /// Copy the keys of a backup into the cluster; other keys stay
    Restore(BackupRestore),
    /// Delete old backups
    Prune {
        /// A folder, or s3://BUCKET/PREFIX
        target: String,
        /// A time such as 4w, 7d, 12h or 30m (minutes), or a number of backups
        #[arg(long)]
        keep: Keep,
        /// Delete them [default: only list them]
        #[arg(long)]
        confirm: bool,
    },
    /// Remove a target that is no longer used from the status; its files stay
    Forget {
        /// The target, as the status names it
        target: String,
    },
    /// Let prune delete a backup that it keeps beyond the retention
    Release {
        /// A folder, or s3://BUCKET/PREFIX
        target: String,
        /// The backup
        #[arg(long)]
        id: String,
    },
}

/// The arguments of the commands that write backups.
#[derive(Args, Debug)]
pub(crate) struct Writing {
    /// A folder, or s3://BUCKET/PREFIX
    pub target: String,
    /// Accept a target whose backups are of a lost cluster with the same name
    #[arg(long)]
    pub adopt: bool,
    /// Adopt it even while that cluster still writes to it
    #[arg(long, requires = "adopt")]
    pub force: bool,
    /// The local disk space for writes that are not in the target yet
    #[arg(long, value_name = "SIZE", default_value = "2gb")]
    pub spool_max: ByteSize,
}

/// The arguments of `backup restore`.
#[derive(Args, Debug)]
pub(crate) struct BackupRestore {
    /// A folder, or s3://BUCKET/PREFIX
    pub target: String,
    /// The backup, as of its start [default: the newest time]
    #[arg(long, conflicts_with = "time")]
    pub id: Option<String>,
    /// 14:04:30 or '2026-03-01 14:04:30', local or with Z or +02:00; or seconds since 1970
    #[arg(long, value_parser = |text: &str| time(text, &Zoned::now()))]
    pub time: Option<Timestamp>,
    /// Which one, from 1, if the target has that time more than once
    #[arg(long, value_name = "N", requires = "time")]
    pub occurrence: Option<usize>,
    /// Take the slots that were not saved at that time from the last time that has them
    #[arg(long)]
    pub mixed: bool,
    /// Only these slots, such as 0-340,700
    #[arg(long)]
    pub slots: Option<SlotSet>,
    /// Only this database
    #[arg(long, value_name = "N")]
    pub db: Option<u16>,
    /// Only the keys that match this pattern, as in SCAN
    #[arg(long = "match", value_name = "PATTERN")]
    pub pattern: Option<String>,
    /// Only the keys that the cluster lacks
    #[arg(long)]
    pub missing: bool,
    /// Write the keys [default: only count them]
    #[arg(long)]
    pub confirm: bool,
    /// Also the writes after the last restore point; they are not of one instant
    #[arg(long, conflicts_with_all = ["id", "time"])]
    pub newer: bool,
}

/// Which backups `prune` keeps.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Keep {
    /// This many of the newest.
    Count(usize),
    /// Those that reach into this many last seconds.
    Seconds(u64),
}

impl FromStr for Keep {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        match text.parse() {
            Ok(0) => Err("at least one backup is kept"),
            Ok(count) => Ok(Self::Count(count)),
            Err(_) => period(text).map(Self::Seconds),
        }
    }
}

impl fmt::Display for Keep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (count, unit) = match *self {
            Self::Count(count) => (count as u64, "backup"),
            Self::Seconds(all) => {
                let mut units = [(86_400, "day"), (3600, "hour"), (60, "minute")].into_iter();
                units
                    .find(|it| all % it.0 == 0)
                    .map_or((all, "second"), |it| (all / it.0, it.1))
            }
        };
        match count {
            1 => write!(f, "the last {unit}"),
            _ => write!(f, "the last {count} {unit}s"),
        }
    }
}

impl BackupCommand {
    /// Returns true if it calls the dashboard.
    pub(crate) const fn needs_dashboard(&self) -> bool {
        !matches!(
            self,
            Self::List { .. } | Self::Verify { .. } | Self::Prune { .. } | Self::Release { .. }
        )
    }
}

/// Parses a duration that may have weeks and days, into seconds.
fn period(mut text: &str) -> Result<u64, &'static str> {
    let (invalid, mut total) = (
        "expected a duration such as 30m (minutes), 12h, 7d or 4w",
        0,
    );
    for (unit, length) in [('w', 7 * 86_400), ('d', 86_400)] {
        if let Some((count, rest)) = text.split_once(unit) {
            total += u64::from(count.parse::<u16>().or(Err(invalid))?) * length;
            text = rest;
        }
    }
    if !text.is_empty() {
        total = total.saturating_add(seconds(text).or(Err(invalid))?);
    }
    (1..=u64::from(u32::MAX))
        .contains(&total)
        .then_some(total)
        .ok_or(invalid)
}

/// Parses a time. One without a date is the last such time before `now`.
fn time(text: &str, now: &Zoned) -> Result<Timestamp, String> {
    let invalid = "expected 14:04:30, '2026-03-01 14:04:30' or 2026-03-01T14:04:30Z";
    let text = text.trim();
    // Shorter numbers would be dates or times of day.
    if let Some(seconds) = text
        .trim_start_matches('@')
        .parse::<f64>()
        .ok()
        .filter(|it| *it >= 1e9)
    {
        return Timestamp::from_millisecond((seconds * 1000.0) as i64)
            .map_err(|_| invalid.to_owned());
    }
    let text = text
        .replace(" UTC", "Z")
        .replace(" +", "+")
        .replace(" -", "-");
    let of_day = format!("1970-01-01T{}", text.trim_start_matches(['T', 't']));
    let dated = Pieces::parse(&text).ok();
    let has_date = dated.is_some();
    let pieces = dated
        .or_else(|| Pieces::parse(&of_day).ok())
        .ok_or(invalid)?;
    let zone = match pieces.to_numeric_offset() {
        Some(offset) => Some(offset.to_time_zone()),
        None => pieces.to_time_zone().map_err(|it| it.to_string())?,
    };
    let (now, time) = (
        zone.map_or(now.clone(), |it| now.with_time_zone(it)),
        pieces.time().unwrap_or_default(),
    );
    let date = match has_date {
        true => pieces.date(),
        false if time > now.time() => now.date().yesterday().or(Err(invalid))?,
        false => now.date(),
    };
    now.time_zone()
        .to_ambiguous_timestamp(date.to_datetime(time))
        .unambiguous()
        .map_err(|_| "the clocks change at that time: add the offset, such as +02:00".to_owned())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn now() -> Zoned {
        let zone = jiff::tz::TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").unwrap();
        "2026-03-01T13:00:00Z"
            .parse::<Timestamp>()
            .unwrap()
            .to_zoned(zone)
    }

    #[test]
    fn a_time_without_a_zone_is_local_and_in_the_past() {
        for (text, expected) in [
            ("13:05", "2026-03-01T12:05:00Z"),
            ("14:05:30", "2026-02-28T13:05:30Z"),
            ("2026-02-01 14:05:30", "2026-02-01T13:05:30Z"),
            ("2026-02-01T14:05:30+02:00", "2026-02-01T12:05:30Z"),
            ("14:04:55+02:00", "2026-03-01T12:04:55Z"),
            ("14:04:55 -0500", "2026-02-28T19:04:55Z"),
            ("12:30 UTC", "2026-03-01T12:30:00Z"),
            ("2026-02-01 14:05:30.25+05:30", "2026-02-01T08:35:30.25Z"),
            ("1772366400.5", "2026-03-01T12:00:00.5Z"),
        ] {
            assert_eq!(time(text, &now()).unwrap().to_string(), expected);
        }
        assert!(
            time("2025-10-26 02:30", &now())
                .unwrap_err()
                .contains("offset")
        );
    }

    #[test]
    fn a_retention_says_what_it_means() {
        let said = ["6m", "1w2d", "1"].map(|it| it.parse::<Keep>().unwrap().to_string());
        assert_eq!(
            said,
            ["the last 6 minutes", "the last 9 days", "the last backup"]
        );
    }

    proptest! {
        #[test]
        fn any_text_is_parsed_or_refused(text in "[0-9dhms:. TZe@+-]{0,24}", days in 1..999_u64) {
            drop((time(&text, &now()), text.parse::<Keep>()));
            prop_assert_eq!(format!("{days}d1h").parse(), Ok(Keep::Seconds(days * 86_400 + 3600)));
        }
    }
}
