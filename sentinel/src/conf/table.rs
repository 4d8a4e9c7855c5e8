//! The settings of a master that have one plain value.
//!
//! The reader of the file, its writer and `SENTINEL SET` share this table, so a value that is set
//! at run time can always be read back from the file.

use std::time::Duration;

use codis_core::sites::{REMOVED_OPTION, SITES_OPTION};
use codis_core::stamp::ProductId;
use codis_core::table::Floor;
use codis_sentinel_proto::settings::{MasterSettings, WriteCheck};

use super::directives::{PRIMARY_REBOOT, lease};
use super::server::{number, yes_no};

/// One directive, which is also an option of `SENTINEL SET`.
#[derive(Clone, Copy)]
pub(crate) struct Setting {
    pub name: &'static str,
    /// Parses and stores a value. An error says what is expected.
    pub set: fn(&mut MasterSettings, &str) -> Result<(), String>,
    /// Formats the value for the file.
    pub get: fn(&MasterSettings) -> String,
}

/// Builds a [`Setting`] from its name, its field, its parser and optionally its formatter.
macro_rules! setting {
    ($name:literal, $field:ident, $parse:expr) => {
        setting!($name, $field, $parse, ToString::to_string)
    };
    ($name:literal, $field:ident, $parse:expr, $format:expr) => {
        Setting {
            name: $name,
            set: |settings, text| $parse(text).map(|value| settings.$field = value),
            get: |settings| $format(&settings.$field),
        }
    };
}

/// The settings that Redis Sentinel writes before scripts and credentials, in its order.
pub(super) const STANDARD: [Setting; 3] = [
    setting!(
        "down-after-milliseconds",
        down_after,
        millis::<1>,
        as_millis
    ),
    setting!("failover-timeout", failover_timeout, millis::<1>, as_millis),
    setting!("parallel-syncs", parallel_syncs, count::<1>),
];

/// The setting that Redis Sentinel writes after them.
pub(super) const REBOOT: Setting = setting!(
    "master-reboot-down-after-period",
    reboot_down_after,
    millis::<0>,
    as_millis
);

/// The settings that Redis Sentinel does not have, in the order in which they are written.
pub(super) const EXTENSIONS: &[Setting] = &[
    setting!("forget-after", forget_after, millis::<0>, as_millis),
    setting!(
        "refused-after-milliseconds",
        refused_after,
        millis::<0>,
        as_millis
    ),
    setting!(
        "unreachable-after-milliseconds",
        unreachable_after,
        unreachable_after,
        as_millis
    ),
    setting!("lease-milliseconds", lease, lease, as_millis),
    setting!("lease-floor", lease_floor, floor),
    setting!(
        "master-wait-milliseconds",
        master_wait,
        millis::<0>,
        as_millis
    ),
    setting!("product-sentinels", product_sentinels, count::<0>),
    Setting {
        name: "product-servers",
        set: |settings, text| text.parse().map(|list| settings.product_servers = list),
        get: |settings| settings.product_servers.to_string(),
    },
    Setting {
        name: SITES_OPTION,
        set: |settings, text| text.parse().map(|list| settings.product_sites = list),
        get: |settings| settings.product_sites.to_string(),
    },
    Setting {
        name: REMOVED_OPTION,
        set: |settings, text| (text.parse()).map(|list| settings.removed_sentinels = list),
        get: |settings| settings.removed_sentinels.to_string(),
    },
    setting!("product-ids", product_ids, str::parse),
    setting!("product-id", product_id, product_id, as_product_id),
    setting!("product-version", product_version, version),
    setting!("write-ack-replicas", write_ack, count::<0>),
    setting!("write-ack-sync", write_ack_sync, yes_no, as_yes_no),
    setting!("servers-fsync-always", fsync_always, yes_no, as_yes_no),
    setting!("failover-paused-until", paused_until, unix_time),
    setting!("in-sync-min", in_sync_min, members),
    setting!(
        "unclean-after-milliseconds",
        unclean_after,
        millis::<0>,
        as_millis
    ),
    setting!(
        "master-lost-data-failover",
        lost_data_failover,
        yes_no,
        as_yes_no
    ),
    setting!("master-write-check", write_check, write_check, as_word),
    setting!("script-stdin-json", script_stdin_json, yes_no, as_yes_no),
];

/// Looks up a setting by its lower-case name.
pub(crate) fn find(name: &str) -> Option<Setting> {
    if name == REBOOT.name || name == PRIMARY_REBOOT {
        return Some(REBOOT);
    }
    let mut others = STANDARD.iter().chain(EXTENSIONS);
    others.find(|setting| setting.name == name).copied()
}

fn millis<const MIN: u64>(text: &str) -> Result<Duration, String> {
    number(text, MIN, i64::MAX as u64).map(Duration::from_millis)
}

fn as_millis(duration: &Duration) -> String {
    duration.as_millis().to_string()
}

pub(super) fn as_yes_no(is_yes: &bool) -> String {
    if *is_yes { "yes" } else { "no" }.to_owned()
}

/// Parses a count, which Redis stores as a 32-bit signed integer.
pub(crate) fn count<const MIN: u32>(text: &str) -> Result<u32, String> {
    number(text, MIN, i32::MAX as u32)
}

fn unreachable_after(text: &str) -> Result<Duration, String> {
    match text {
        "0" => Ok(Duration::ZERO),
        _ => number(text, 300, 60_000).map(Duration::from_millis),
    }
}

fn members(text: &str) -> Result<u8, String> {
    number(text, 0, u8::MAX)
}

fn unix_time(text: &str) -> Result<u64, String> {
    number(text, 0, i64::MAX as u64)
}

fn product_id(text: &str) -> Result<Option<ProductId>, String> {
    ProductId::parse_optional(text).map_err(|error| error.to_string())
}

fn as_product_id(id: &Option<ProductId>) -> String {
    ProductId::format_optional(*id)
}

fn version(text: &str) -> Result<u64, String> {
    text.parse().map_err(|_| "expected a number".to_owned())
}

fn floor(text: &str) -> Result<Floor, String> {
    let expected = |_| format!("`{text}`: must be a revision such as 3.12, or 'unknown'");
    text.parse().map_err(expected)
}

fn write_check(text: &str) -> Result<WriteCheck, String> {
    WriteCheck::parse(text).ok_or_else(|| "argument must be 'no', 'report' or 'yes'".into())
}

fn as_word(check: &WriteCheck) -> String {
    check.as_str().to_owned()
}
