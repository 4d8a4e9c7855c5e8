//! Processes that answer, but do their job badly or not at all (`docs/design/0042-sick-hosts.md`).
//!
//! The status, the judge of planned changes and the spares all use these definitions.

use crate::api::{ProxyReport, Stats};

/// Why a server is down. It says so during a start, and the dashboard adds it to later errors.
pub const DISK_IS_FULL: &str = "its disk is full";

/// The field of `INFO` with the name of a [`Sickness`]. The dashboard adds it for a server.
pub const FIELD: &str = "codis_sickness";
/// The field of `INFO` that the dashboard adds for a server whose files had an ambiguous end of a
/// torn transaction.
pub const AMBIGUOUS_FIELD: &str = "codis_ambiguous_files";
/// What the companion adds to `min-replicas-to-write` during [`Sickness::DiskFull`].
pub const REFUSING_REPLICAS: u32 = 7_379_000;

/// What is wrong with a process that answers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Sickness {
    /// Its disk refuses writes.
    DiskFails,
    /// Its disk does not answer.
    DiskHangs,
    /// Its disk has only the reserve left, so it refuses writes as a master.
    DiskFull,
    /// It spends most of its time waiting for its disk.
    DiskSlow,
    /// Its network loses packets.
    LosesPackets,
    /// It pauses often, and is not busy.
    Stalls,
    /// Its disk has free bytes, but no free inode.
    NoInodes,
}

impl Sickness {
    const ALL: [Self; 7] = [
        Self::DiskFails,
        Self::DiskHangs,
        Self::DiskFull,
        Self::DiskSlow,
        Self::LosesPackets,
        Self::Stalls,
        Self::NoInodes,
    ];

    /// Returns its name in [`FIELD`].
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::DiskFails => "disk-fails",
            Self::DiskHangs => "disk-hangs",
            Self::DiskFull => "disk-full",
            Self::DiskSlow => "disk-slow",
            Self::LosesPackets => "loses-packets",
            Self::Stalls => "stalls",
            Self::NoInodes => "no-inodes",
        }
    }

    /// Returns the one of that name.
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|it| it.as_str() == name)
    }

    /// Reads the `INFO` of a server or a sentinel.
    pub fn of<'a>(field: impl Fn(&str) -> Option<&'a str>) -> Option<Self> {
        let refuses = field("sentinel_disk_refuses") == Some("1");
        let named = field(FIELD).and_then(Self::named);
        match refuses && named != Some(Self::NoInodes) {
            true => Some(Self::DiskFails),
            false => named,
        }
    }

    /// Returns true if a sentinel with it cannot vote, and a server cannot keep a copy.
    pub const fn disables(self) -> bool {
        matches!(self, Self::DiskFails | Self::DiskHangs | Self::NoInodes)
    }
}

impl Stats {
    /// Returns what is wrong with the server or sentinel at this address.
    pub fn sickness(&self, addr: &str) -> Option<Sickness> {
        let server = self.group.stats.get(addr).map(|it| &it.stats);
        let info = server.or_else(|| Some(&self.sentinels.stats.get(addr)?.stats))?;
        Sickness::of(|name| info.get(name).map(String::as_str))
    }

    /// Returns true if the sentinel at this address monitors groups, but does not vote yet.
    pub fn is_rejoining(&self, addr: &str) -> bool {
        let poll = self.sentinel_poll(addr).up();
        poll.is_some_and(|it| {
            it.stats.contains_key("sentinel_rejoining") && !it.sentinel.is_empty()
        })
    }

    /// Returns true if the process at this address answers, but cannot do its job. For a proxy,
    /// that is the admin address of one that is not ready while another one is.
    pub fn is_disabled(&self, addr: &str) -> bool {
        let is_ready = |it: &ProxyReport| it.stats.as_ref()?.ready;
        let Some(proxy) = self.proxy.models.iter().find(|it| it.admin_addr == addr) else {
            return self.sickness(addr).is_some_and(Sickness::disables)
                || self.is_rejoining(addr)
                || self.is_isolated(addr);
        };
        let mut findings = self
            .findings
            .iter()
            .flatten()
            .flat_map(|it| it.with_consequences());
        self.proxy.stats.get(&proxy.token).and_then(is_ready) == Some(false)
            && self
                .proxy
                .stats
                .values()
                .any(|it| is_ready(it) == Some(true))
            && findings.any(|it| it.object == addr)
    }
}
