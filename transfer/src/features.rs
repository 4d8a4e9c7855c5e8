//! The differences between servers that change how keys are copied.

use crate::link::field;

/// The features of a server.
#[derive(Clone, Copy, Debug, Default)]
pub struct Features {
    /// Fields of a hash may have a TTL, which `HSCAN` does not show.
    pub has_field_ttls: bool,
    /// It is a node of a Redis Cluster, and refuses a command with keys of two of its slots.
    pub is_cluster: bool,
    /// It has `SET ... PXAT` and `UNLINK`, which the logs of newer servers contain.
    pub has_pxat: bool,
}

impl Features {
    /// By the text of `INFO`.
    pub fn of(info: &str) -> Self {
        let version = |name| -> Option<(u32, u32)> {
            let mut parts = field(info, name)?.split('.').map(str::parse);
            Some((parts.next()?.ok()?, parts.next()?.ok()?))
        };
        Self {
            has_field_ttls: match version("valkey_version") {
                Some(version) => version >= (9, 0),
                None => version("redis_version").is_none_or(|version| version >= (7, 4)),
            },
            has_pxat: version("redis_version") >= Some((6, 2)),
            is_cluster: field(info, "cluster_enabled") == Some("1"),
        }
    }
}
