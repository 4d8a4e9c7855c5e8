//! Whether a replica applies all that its master writes.
//!
//! A replica skips a command that it cannot run, and still advances its offset. So neither a mark
//! nor an offset proves that it has a write (`docs/design/0027-keeping-members.md`).

use std::fmt;

/// The last version that Redis and Valkey have in common.
const FORK: (u32, u32) = (7, 2);

/// What a server's `INFO` says about the commands that it can run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Abilities {
    /// `None` if the server reports no version.
    pub version: Option<Version>,
    /// `unexpected_error_replies`: replicated commands that have failed in this process.
    pub skipped: u64,
}

/// The family and the minor version of a server. Older versions sort first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Version {
    number: (u32, u32),
    is_valkey: bool,
}

/// Why a replica may lack writes that it has confirmed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Defect {
    /// Its version lacks commands that the master's may replicate.
    #[error("it runs {replica}, which cannot apply all writes of {master}")]
    Version {
        /// The replica's version.
        replica: Version,
        /// The master's version.
        master: Version,
    },
    /// It has skipped this many commands.
    #[error("it has failed to apply {0} replicated commands")]
    Skipped(u64),
}

impl Abilities {
    /// Reads the sections `server` and `stats`. `field` returns the value of a field.
    pub fn read<'a>(field: impl Fn(&str) -> Option<&'a str>) -> Self {
        let version = |name, is_valkey| {
            let mut parts = field(name)?.split('.').map(str::parse);
            let number = (parts.next()?.ok()?, parts.next()?.ok()?);
            Some(Version { number, is_valkey })
        };
        let skipped = field("unexpected_error_replies").and_then(|it| it.parse().ok());
        Self {
            version: version("valkey_version", true).or_else(|| version("redis_version", false)),
            skipped: skipped.unwrap_or(0),
        }
    }

    /// Returns why this server's confirmations do not count as a replica of `master`.
    pub fn defect(self, master: Self) -> Option<Defect> {
        match self.version.zip(master.version) {
            Some((replica, master)) if !replica.applies(master) => {
                Some(Defect::Version { replica, master })
            }
            _ => (self.skipped > 0).then_some(Defect::Skipped(self.skipped)),
        }
    }
}

impl Version {
    fn applies(self, master: Self) -> bool {
        self.number >= master.number
            && (self.is_valkey == master.is_valkey || master.number <= FORK)
    }
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let family = if self.is_valkey { "Valkey" } else { "Redis" };
        write!(f, "{family} {}.{}", self.number.0, self.number.1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn server(info: &str) -> Abilities {
        let fields = || info.split(' ').filter_map(|it| it.split_once(':'));
        Abilities::read(|name| fields().find(|it| it.0 == name).map(|it| it.1))
    }

    #[test]
    fn a_replica_needs_the_commands_of_its_master() {
        let redis = |it| server(&format!("redis_version:{it}"));
        let valkey = |it| server(&format!("redis_version:7.2.4 valkey_version:{it}"));
        for (replica, master, applies) in [
            (redis("7.0.2"), redis("7.0.15"), true),
            (redis("8.10.0"), redis("8.8.0"), true),
            (redis("7.0.15"), redis("7.2.0"), false),
            (valkey("9.0.0"), redis("7.2.9"), true),
            (valkey("9.0.0"), redis("7.4.0"), false),
            (valkey("8.1.0"), valkey("9.0.0"), false),
            (redis("8.8.0"), valkey("8.0.0"), false),
            (redis("x"), redis("7.0.0"), true),
        ] {
            let defect = replica.defect(master);
            assert_eq!(defect.is_none(), applies, "{replica:?} of {master:?}");
        }
    }

    #[test]
    fn a_skipped_command_counts_with_any_version() {
        let skipping = server("redis_version:7.0.15 unexpected_error_replies:3");
        let clean = server("redis_version:7.0.15 unexpected_error_replies:0");
        assert_eq!(skipping.defect(clean), Some(Defect::Skipped(3)));
        assert_eq!(clean.defect(skipping), None);
    }
}
