//! Distinguishes current peers from old and foreign ones
//! (`docs/design/0064-supported-versions.md`).

use std::collections::BTreeMap;

use crate::api::ProxyStats;

/// The field with the version in the `INFO` of a sentinel or a proxy.
pub(crate) const VERSION_FIELD: &str = "codis_version";
/// How an operator upgrades a cluster with a program that is too old.
pub const UPGRADE_ADVICE: &str = "upgrade the cluster to 0.6.0 first, or stop it for the upgrade: \
                                  see \"An older cluster\" in docs/upgrade.md";
/// The major and the minor number of the last release.
const OLDEST: (u32, u32) = (0, 6);

/// What kind of program a peer is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Release {
    /// Codis HA, in the last release or a later version.
    Current,
    /// Codis HA, before the last release.
    TooOld,
    /// Another product, such as Codis 3.2 or Redis Sentinel.
    Foreign,
}

impl Release {
    /// Reads a version that begins with `MAJOR.MINOR.`. That of Codis 3.2 begins with a date.
    pub fn of(version: &str) -> Self {
        let mut numbers = version.splitn(3, '.').map(str::parse::<u32>);
        match (numbers.next(), numbers.next(), numbers.next()) {
            (Some(Ok(major)), Some(Ok(minor)), Some(_)) if (major, minor) < OLDEST => Self::TooOld,
            (Some(Ok(_)), Some(Ok(_)), Some(_)) => Self::Current,
            _ => Self::Foreign,
        }
    }

    /// Reads the fields of a sentinel's `INFO`.
    pub fn of_sentinel(info: &BTreeMap<String, String>) -> Self {
        let version = info.get(VERSION_FIELD);
        version.map_or(Self::Foreign, |it| Self::of(it))
    }

    /// Reads the statistics that a proxy sends to its dashboard.
    pub fn of_proxy(stats: &ProxyStats) -> Self {
        match &stats.version {
            Some(version) => Self::of(version),
            None if stats.write_ack.is_some() => Self::TooOld,
            None => Self::Foreign,
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_version_is_current_from_the_last_release_on() {
        for (version, expected) in [
            (env!("CARGO_PKG_VERSION"), Release::Current),
            ("0.6.0", Release::Current),
            ("0.6.0 (d04e40da)", Release::Current),
            ("0.10.0+git20270109", Release::Current),
            ("1.0.0", Release::Current),
            ("0.5.0 (5556b79c)", Release::TooOld),
            ("0.1.0", Release::TooOld),
            (
                "2018-11-04 16:22:35 +0800 @de1ad02 @3.2.2",
                Release::Foreign,
            ),
            ("unknown version", Release::Foreign),
            ("0.6", Release::Foreign),
            ("", Release::Foreign),
        ] {
            assert_eq!(Release::of(version), expected, "{version}");
        }
    }

    #[test]
    fn a_peer_without_a_version_is_never_current() {
        let of = |json| Release::of_proxy(&serde_json::from_str(json).unwrap());
        assert_eq!(of(r#"{"online":true}"#), Release::Foreign);
        assert_eq!(of(r#"{"write_ack":0}"#), Release::TooOld);
        assert_eq!(of(r#"{"version":"0.6.0"}"#), Release::Current);
        let stock = [("redis_version".to_owned(), "7.0.15".to_owned())];
        assert_eq!(Release::of_sentinel(&stock.into()), Release::Foreign);
    }

    proptest! {
        #[test]
        fn the_rest_of_a_version_changes_nothing(minor in 0_u32..12, rest in ".{0,20}") {
            let is_current = Release::of(&format!("0.{minor}.{rest}")) == Release::Current;
            prop_assert_eq!(is_current, minor >= OLDEST.1);
        }
    }
}
