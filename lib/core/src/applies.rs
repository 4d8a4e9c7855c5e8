//! Whether a replica applies all that its master writes.
//!
//! A replica skips a command that it cannot run, and still advances its offset. So neither a mark
//! nor an offset proves that it has a write (`docs/design/0027-keeping-members.md`).

use std::collections::BTreeSet;
use std::fmt;

/// The last version that Redis and Valkey have in common.
const FORK: (u32, u32) = (7, 2);

/// The commands that a master replicates although it has answered with an error, each with the
/// counter of that error. A replica with the same data fails in the same way.
const EXPECTED_ERRORS: [(&str, &str); 5] = [
    ("bf.add", ANY_ERROR),
    ("bf.insert", ANY_ERROR),
    ("bf.madd", ANY_ERROR),
    ("cms.incrby", "errorstat_CMS_"),
    ("topk.incrby", "errorstat_TopK_"),
];
const ANY_ERROR: &str = "errorstat_ERR";
const UNEXPECTED: &str = "unexpected_error_replies";

/// Returns the arguments of the `INFO` that [`Abilities::read`] needs, if the default sections in
/// `info` may not suffice: the server has the module of such commands.
pub fn detailed_sections(info: &str) -> Option<&'static [&'static str]> {
    let is_old = info.contains("redis_version:6.");
    let sections: &[&str] = match is_old {
        true => &["all"],
        false => &["default", "commandstats"],
    };
    info.contains("\nmodule:name=bf,").then_some(sections)
}

/// Returns the names of the modules in the text of `INFO`.
pub fn modules(info: &str) -> BTreeSet<&str> {
    let lines = info
        .lines()
        .filter_map(|it| it.strip_prefix("module:name="));
    lines.filter_map(|it| it.split(',').next()).collect()
}

/// What a server's `INFO` says about the commands that it can run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Abilities {
    /// `None` if the server reports no version.
    pub version: Option<Version>,
    /// `unexpected_error_replies`: replicated commands that have failed in this process, without
    /// those that have failed at the master too.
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
    /// Reads `INFO`; see [`detailed_sections`]. `field` returns the value of a field.
    pub fn read<'a>(field: impl Fn(&str) -> Option<&'a str>) -> Self {
        let version = |name, is_valkey| {
            let mut parts = field(name)?.split('.').map(str::parse);
            let number = (parts.next()?.ok()?, parts.next()?.ok()?);
            Some(Version { number, is_valkey })
        };
        let failed: u64 = field(UNEXPECTED)
            .and_then(|it| it.parse().ok())
            .unwrap_or(0);
        Self {
            version: version("valkey_version", true).or_else(|| version("redis_version", false)),
            skipped: unexplained(failed, &field),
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

/// Returns true if this master has counted errors of its clients that would later be taken for
/// skipped writes. Its statistics must be reset when it becomes a replica.
pub fn has_expected_errors<'a>(field: impl Fn(&str) -> Option<&'a str>) -> bool {
    field("role") == Some("master") && field("cmdstat_info").is_some() && expected(&field).0 > 0
}

/// Returns how many of the `failed` replicated commands are not [`EXPECTED_ERRORS`].
fn unexplained<'a>(failed: u64, field: &impl Fn(&str) -> Option<&'a str>) -> u64 {
    if failed == 0 {
        return 0;
    }
    // A former master has also counted its clients' errors, which must not hide a skipped write.
    match expected(field) {
        (_, errors) if errors == failed => 0,
        (calls, _) => failed.checked_sub(calls).unwrap_or(failed),
    }
}

/// Returns the number of calls that have failed with [`EXPECTED_ERRORS`], and of their errors.
fn expected<'a>(field: &impl Fn(&str) -> Option<&'a str>) -> (u64, u64) {
    let counter = |name: &str, key: &str| {
        let value = field(name)?.split(',').find_map(|it| it.strip_prefix(key));
        value?.parse::<u64>().ok()
    };
    let (mut calls, mut errors) = (0_u64, 0_u64);
    for (command, error) in &EXPECTED_ERRORS {
        // Versions of the module differ in the case of their commands.
        let names = [(*command).to_owned(), command.to_ascii_uppercase()];
        let of_command = |name: &String| counter(&format!("cmdstat_{name}"), "failed_calls=");
        let count = counter(error, "count=").unwrap_or(0);
        let own = names.iter().find_map(of_command).unwrap_or(0).min(count);
        // A command with its own kind of error can give one for each item.
        let has_own_kind = own > 0 && *error != ANY_ERROR;
        calls = calls.saturating_add(own);
        errors = errors.saturating_add(if has_own_kind { count } else { own });
    }
    (calls, errors)
}

/// What a server's `INFO` says about the keys that it would keep as a master.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Capacity {
    /// The memory that counts towards its limit.
    pub used: u64,
    /// `maxmemory`; 0 is no limit.
    pub limit: u64,
    /// Its policy is not `noeviction`.
    pub evicts: bool,
    /// It evicts keys without an expiry too.
    pub evicts_all: bool,
}

impl Capacity {
    /// Reads the section `memory`.
    pub fn read<'a>(field: impl Fn(&str) -> Option<&'a str>) -> Self {
        let number = |name| field(name).and_then(|it| it.parse().ok()).unwrap_or(0_u64);
        // A replica that is promoted no longer counts these.
        let buffers = ["mem_not_counted_for_evict", "mem_clients_normal"].map(number);
        let used = number("used_memory");
        let policy = field("maxmemory_policy").unwrap_or_default();
        Self {
            used: buffers.into_iter().fold(used, u64::saturating_sub),
            limit: number("maxmemory"),
            evicts: !["", "noeviction"].contains(&policy),
            evicts_all: policy.starts_with("allkeys"),
        }
    }

    /// Returns true if this replica has no room for the data that `master` keeps. A replica ignores
    /// its limit, and may be a little above one that its master has too.
    pub fn is_too_small(self, master: Self) -> bool {
        let settings = |it: Self| (it.limit, it.evicts, it.evicts_all);
        let is_alike = settings(self) == settings(master);
        self.limit > 0 && self.used > self.limit.saturating_add(self.limit / 10) && !is_alike
    }

    /// Returns true if this replica would evict keys that its master keeps. An unknown master may
    /// be above the same limit, unless it can evict every key.
    pub fn would_evict(self, master: Option<Self>) -> bool {
        let master = master.or_else(|| self.evicts_all.then(Self::default));
        self.evicts && master.is_some_and(|it| self.is_too_small(it))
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
    fn only_a_listed_error_of_a_listed_command_is_excused() {
        let skipped = |rest| server(&format!("unexpected_error_replies:3 {rest}")).skipped;
        let failed = "cmdstat_bf.add:calls=9,rejected_calls=5,failed_calls=2";
        assert_eq!(skipped(format!("{failed} errorstat_ERR:count=7")), 1);
        assert_eq!(skipped(format!("{failed} errorstat_WRONGTYPE:count=3")), 3);
        assert_eq!(skipped("errorstat_ERR:count=3".to_owned()), 3, "no module");
        let former_master = "cmdstat_bf.add:failed_calls=1000 errorstat_ERR:count=1003";
        assert_eq!(skipped(former_master.to_owned()), 3);
        let items = "cmdstat_CMS.INCRBY:failed_calls=1 errorstat_CMS_:count=3";
        assert_eq!(skipped(items.to_owned()), 0);
    }

    #[test]
    fn a_replica_is_too_small_only_with_a_limit_of_its_own() {
        let of = |used, limit, evicts| Capacity {
            used,
            limit,
            evicts,
            evicts_all: false,
        };
        let (volatile, mut all) = (of(300, 100, true), of(300, 100, true));
        all.evicts_all = true;
        assert!(all.would_evict(Some(volatile)) && all.would_evict(None));
        assert!(!volatile.would_evict(None));
        assert!(of(200, 100, true).is_too_small(of(200, 0, false)));
        assert!(of(200, 100, true).is_too_small(of(200, 100, false)));
        assert!(!of(200, 100, true).is_too_small(of(100, 100, true)));
        assert!(!of(105, 100, true).is_too_small(of(105, 0, false)));
    }

    #[test]
    fn a_skipped_command_counts_with_any_version() {
        let skipping = server("redis_version:7.0.15 unexpected_error_replies:3");
        let clean = server("redis_version:7.0.15 unexpected_error_replies:0");
        assert_eq!(skipping.defect(clean), Some(Defect::Skipped(3)));
        assert_eq!(clean.defect(skipping), None);
    }
}
