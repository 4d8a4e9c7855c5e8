//! The differences between sources that change how they are read.

use crate::link::field;

/// The features of a source.
#[derive(Clone, Copy, Debug, Default)]
pub struct Features {
    /// Fields of a hash may have a TTL, which `HSCAN` does not show.
    pub has_field_ttls: bool,
    /// It is a node of a Redis Cluster, and refuses a command with keys of two of its slots.
    pub is_cluster: bool,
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
            is_cluster: field(info, "cluster_enabled") == Some("1"),
        }
    }
}
