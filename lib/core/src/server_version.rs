//! What is known of the exact version of a server (`docs/design/0066-whole-keys.md`).

use std::fmt;

/// The newest minor versions whose keys are known, of Redis and of Valkey.
const NEWEST: [[u32; 2]; 2] = [[8, 12], [9, 2]];
/// The lengths of the elements that two versions may encode differently.
pub const DISPUTED_LENGTHS: [usize; 3] = [16_378, 2_097_146, 268_435_450];

/// The family and the version of a server.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ServerVersion {
    /// It is Valkey, and not Redis.
    pub is_valkey: bool,
    /// The major, the minor and the patch number.
    pub number: [u32; 3],
}

impl ServerVersion {
    /// Reads `INFO`. Returns `None` if it has no version.
    pub fn read<'a>(field: impl Fn(&str) -> Option<&'a str>) -> Option<Self> {
        let valkey = field("valkey_version");
        Self::parse(valkey.or_else(|| field("redis_version"))?, valkey.is_some())
    }

    /// Reads a version such as `7.0.15`.
    pub fn parse(version: &str, is_valkey: bool) -> Option<Self> {
        let mut parts = version.split(['.', '-']).map(|it| it.parse().ok());
        let number = [parts.next()??, parts.next()??, parts.next()??];
        Some(Self { is_valkey, number })
    }

    /// Returns true if all that its keys can hold is known.
    pub fn is_known(self) -> bool {
        self.number[..2] <= NEWEST[usize::from(self.is_valkey)][..]
    }

    /// Returns a word for its minor version, such as `redis-8.14`.
    pub fn word(self) -> String {
        let [major, minor, _] = self.number;
        format!("{}-{major}.{minor}", self.family().to_lowercase())
    }

    /// Returns false if it crashes on an element of one of the [`DISPUTED_LENGTHS`] in the files or
    /// the dumps of `writer`.
    pub fn reads_elements_of(self, writer: Self) -> bool {
        let converts = match self.is_valkey {
            true => self.number >= [9, 1, 3],
            false => self.number >= [8, 8, 5],
        };
        match (self.is_narrow(), writer.is_narrow()) {
            (false, true) => converts && self.is_valkey == writer.is_valkey,
            (own, theirs) => own == theirs,
        }
    }

    /// Returns true if it ends such an element with a length field that is one byte shorter.
    pub const fn is_narrow(self) -> bool {
        match self.is_valkey {
            true => matches!(self.number, [8, 0, 8] | [9, 1, 0..=2]),
            false => matches!(self.number, [8, 8, 0..=4] | [8, 9, _] | [8, 10, 0..=3]),
        }
    }

    const fn family(self) -> &'static str {
        if self.is_valkey { "Valkey" } else { "Redis" }
    }
}

impl fmt::Display for ServerVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [major, minor, patch] = self.number;
        write!(f, "{} {major}.{minor}.{patch}", self.family())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// A version of Valkey begins with `v`.
    fn build(text: &str) -> ServerVersion {
        ServerVersion::parse(text.trim_start_matches('v'), text.starts_with('v')).unwrap()
    }

    #[test]
    fn a_later_minor_version_is_unknown() {
        let known = ["3.2.11", "8.12.9", "v7.2.5", "v9.2.7"];
        assert!(known.into_iter().all(|it| build(it).is_known()));
        let unknown = ["8.13.240", "9.0.0", "255.255.255", "v9.3.0-rc1", "v10.0.0"];
        assert!(!unknown.into_iter().any(|it| build(it).is_known()));
        assert_eq!(build("v10.1.2").word(), "valkey-10.1");
    }

    #[test]
    fn a_narrow_version_reads_only_its_own_kind_and_can_be_left() {
        for (writer, reader, reads) in [
            ("7.0.15", "8.8.0", false),
            ("7.0.15", "8.10.3", false),
            ("7.0.15", "v9.1.0", false),
            ("7.0.15", "v8.0.8", false),
            ("8.8.5", "8.10.0", false),
            ("v9.1.0", "v9.0.4", false),
            ("v8.0.8", "8.12.0", false),
            ("7.0.15", "8.8.5", true),
            ("7.0.15", "8.10.4", true),
            ("7.0.15", "v9.1.3", true),
            ("8.8.0", "8.10.3", true),
            ("8.8.0", "8.8.5", true),
            ("8.10.0", "8.12.0", true),
            ("v9.1.0", "v9.2.0", true),
        ] {
            let found = build(reader).reads_elements_of(build(writer));
            assert_eq!(found, reads, "{writer} to {reader}");
        }
    }

    proptest! {
        #[test]
        fn each_reads_its_own_files(text in "[0-9]{1,2}([.x-][0-9]{0,2}){0,3}", is_valkey: bool) {
            let build = ServerVersion::parse(&text, is_valkey);
            prop_assert!(build.is_none_or(|it| it.reads_elements_of(it)));
        }
    }
}
