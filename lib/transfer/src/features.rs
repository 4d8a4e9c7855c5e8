//! The differences between servers that change how keys are copied.

use codis_core::server_version::ServerVersion;

use crate::caveats::has_unknown_module;
use crate::link::field;
use crate::obstacle::Unsupported;
use crate::read::Kind;

/// A major and a minor version.
type Version = (u32, u32);

/// The features of a server.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Features {
    /// Fields of a hash may have a TTL, which `HSCAN` does not show.
    pub has_field_ttls: bool,
    /// It is a node of a Redis Cluster, and refuses a command with keys of two of its slots.
    pub is_cluster: bool,
    /// Its own version.
    pub version: Option<ServerVersion>,
    /// A key of any type may hold something that only its dump has.
    pub needs_dumps: bool,
    /// The version of Redis whose commands it has. Valkey reports 7.2, from which it was forked.
    redis: Version,
    valkey: Option<Version>,
}

impl Features {
    /// Parses the text of `INFO`.
    pub(crate) fn of(info: &str) -> Self {
        let version = |name| -> Option<Version> {
            let mut parts = field(info, name)?.split('.').map(str::parse);
            Some((parts.next()?.ok()?, parts.next()?.ok()?))
        };
        let (redis, valkey) = (version("redis_version"), version("valkey_version"));
        let version = ServerVersion::read(|name| field(info, name));
        // Since Redis 8.6, a module can attach its own data to any key.
        let has_attachments = redis >= Some((8, 6)) && has_unknown_module(info);
        Self {
            version,
            needs_dumps: has_attachments || !version.is_some_and(ServerVersion::is_known),
            has_field_ttls: match valkey {
                Some(version) => version >= (9, 0),
                None => redis.is_none_or(|version| version >= (7, 4)),
            },
            is_cluster: field(info, "cluster_enabled") == Some("1"),
            redis: redis.unwrap_or_default(),
            valkey,
        }
    }

    /// Returns true if it has the commands of Redis 6.2, such as `SET ... PXAT` and `XTRIM MINID`.
    pub(crate) fn has_redis_6_2(self) -> bool {
        self.redis >= (6, 2)
    }

    /// Returns true if streams count their added and read entries.
    pub(crate) fn has_stream_counters(self) -> bool {
        self.redis >= (7, 0)
    }

    /// Returns true if it has `CLIENT NO-TOUCH`.
    pub(crate) fn has_no_touch(self) -> bool {
        self.redis >= (7, 2)
    }

    /// Returns true if streams have settings for idempotent producers.
    pub(crate) fn has_stream_settings(self) -> bool {
        self.redis >= (8, 6)
    }

    /// Returns true if members of a set may have a TTL, which `SSCAN` does not show.
    pub(crate) fn has_member_ttls(self) -> bool {
        self.redis >= (8, 11)
    }

    /// Returns the TTLs that elements of this kind may have, if it cannot store them.
    pub(crate) fn lacks_ttls_of(self, kind: Kind) -> Option<Unsupported> {
        match kind {
            Kind::ExpiringHash if !self.has_field_ttls => Some(Unsupported::FieldTtls),
            Kind::ExpiringSet if !self.has_member_ttls() => Some(Unsupported::MemberTtls),
            _ => None,
        }
    }

    /// Returns true if it has `BLESS`.
    pub(crate) fn has_eviction_flags(self) -> bool {
        self.redis >= (8, 11)
    }

    /// Returns true if it would crash on some elements in the dumps of `source`.
    pub(crate) fn misreads(self, source: Self) -> bool {
        let versions = self.version.zip(source.version);
        versions.is_some_and(|(own, source)| !own.reads_elements_of(source))
    }

    /// Returns true if it has `HSETEX`.
    pub(crate) fn has_hsetex(self) -> bool {
        self.redis >= (8, 0) || self.valkey >= Some((9, 0))
    }

    /// Returns true if it has all commands of `source`.
    pub(crate) fn includes(self, source: Self) -> bool {
        self.redis >= source.redis && self.valkey >= source.valkey
    }
}
