//! Which servers have each write on disk before they reply (`docs/design/0060-who-syncs.md`).
//!
//! `codis-server-start` *supplies* [`ALWAYS`] unless the operator's file has a value. The dashboard
//! *relaxes* the replicas among those servers, and a leader *restores* the value before it names a
//! master.

use crate::identity::INFO_FIELD;
use crate::server_settings::read_note;

/// The setting of a server.
pub const SETTING: &str = "appendfsync";
/// Its value at a server that has each write on disk before it replies.
pub const ALWAYS: &str = "always";
/// Its value at a relaxed replica.
pub const RELAXED: &str = "everysec";
/// The setting that suspends [`SETTING`] during a rewrite.
pub const SKIPS_SETTING: &str = "no-appendfsync-on-rewrite";
/// The directory in a server's [`INFO_FIELD`] which shows that its start has supplied the value.
pub const SUPPLIED: &str = "fsync-supplied";
/// The directory there which shows that its previous run synced each write.
pub const SYNCED: &str = "synced";
/// The field of `SENTINEL MASTER` with the run ids of the servers at which that sentinel can
/// restore the value, separated by commas.
pub const RESTORES_FIELD: &str = "restores-fsync";

/// The oldest version that is known to sync its file when it gets [`ALWAYS`]. Redis 6.2 does so
/// only at its next write.
const SYNCS_AT_ONCE_SINCE: [u32; 3] = [7, 0, 15];

/// What a server's `INFO` shows of its syncs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Shown {
    /// It has an append-only file, and its start has supplied the value.
    pub is_supplied: bool,
    /// Its reply to a restore follows a sync of its file.
    pub syncs_at_once: bool,
    /// A sync in the background has not finished. Redis 7.0 counts that one as done.
    pub is_pending: bool,
    /// Its previous run had each write on disk before it replied.
    pub was_synced: bool,
}

impl Shown {
    /// Reads the fields of `INFO`.
    pub fn read<'a>(field: impl Fn(&str) -> Option<&'a str>) -> Self {
        let path = field(INFO_FIELD).unwrap_or_default();
        let has = |name| path.split('/').any(|it| it == name);
        let version = field("redis_version").unwrap_or_default().split('.');
        Self {
            is_supplied: has(SUPPLIED) && field("aof_enabled") == Some("1"),
            syncs_at_once: version
                .map_while(|it| it.parse::<u32>().ok())
                .ge(SYNCS_AT_ONCE_SINCE),
            is_pending: field("aof_pending_bio_fsync").is_some_and(|it| it != "0"),
            was_synced: has(SYNCED),
        }
    }
}

/// Returns true if a server with a supplied value needs a restore before it is a master. It has
/// `value` now. A weaker value of the cluster's settings in its `note` stays in force.
pub fn is_relaxed(value: &str, note: &str) -> bool {
    value != ALWAYS && read_note(note).get(SETTING).is_none_or(|it| it == ALWAYS)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn shown(text: &str) -> Shown {
        let fields = Vec::from_iter(text.split(' ').filter_map(|it| it.split_once(':')));
        Shown::read(|name| fields.iter().find(|it| it.0 == name).map(|it| it.1))
    }

    #[test]
    fn only_a_server_with_an_append_only_file_has_a_supplied_value() {
        let path = "config_file:/a/fsync-supplied/../synced/../redis.conf";
        assert!(shown(&format!("{path} aof_enabled:1")).is_supplied);
        assert!(!shown(&format!("{path} aof_enabled:0")).is_supplied);
        assert!(shown(path).was_synced);
        let other = shown("config_file:/unsynced/fsync-supplied.conf aof_enabled:1");
        assert_eq!(other, Shown::default());
    }

    #[test]
    fn old_and_unknown_versions_do_not_sync_at_once() {
        let syncs = |it: &str| shown(&format!("redis_version:{it}")).syncs_at_once;
        assert!(["7.0.15", "7.2.4", "8.10.0"].into_iter().all(syncs));
        assert!(!["6.2.20", "7.0.9", "7", "", "x.9.9"].into_iter().any(syncs));
    }

    #[test]
    fn a_weaker_value_of_the_cluster_is_not_restored() {
        assert!(is_relaxed("everysec", ""));
        assert!(is_relaxed("everysec", "codis-settings:appendfsync=always"));
        assert!(!is_relaxed("always", ""));
        assert!(!is_relaxed(
            "no",
            "codis-parks codis-settings:appendfsync=no"
        ));
    }
}
