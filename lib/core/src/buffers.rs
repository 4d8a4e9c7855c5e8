//! The output buffer limits of a server, and the memory that its buffers may take.
//!
//! See `docs/design/0032-large-groups.md`.

use std::fmt;

use crate::server_settings::replace_word;
use crate::sickness::Sickness;

/// The setting that has the limits of all classes of clients.
pub const LIMIT_SETTING: &str = "client-output-buffer-limit";
/// One mebibyte.
pub const MIB: u64 = 1 << 20;

/// The seconds of a limit that the product has chosen. Without a soft limit they have no effect.
const CHOSEN_SECONDS: u64 = 7379;
/// A lower limit would disconnect a replica that is in sync.
const LIMIT_MIN: u64 = 16 * MIB;
const MEMORY_PREFIX: &str = "codis-memory:";
const SICK_PREFIX: &str = ";sick:";
/// It follows the sickness, so that a reader without it still finds the figures.
const AMBIGUOUS_SUFFIX: &str = ";ambiguous";
const DISK_PREFIX: &str = ";disk:";

/// The limit of one class of clients. It displays as the server reports it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limit {
    /// The bytes at which a client is disconnected; 0 is no limit.
    pub hard: u64,
    /// The bytes that a client may exceed for `seconds`; 0 is no limit.
    pub soft: u64,
    /// See `soft`.
    pub seconds: u64,
}

impl Limit {
    /// The limit of replicas that Redis and Valkey have by default.
    pub const DEFAULT: Self = Self {
        hard: 256 * MIB,
        soft: 64 * MIB,
        seconds: 60,
    };

    /// Returns the product's limit for the replicas of a server that has `buffered` bytes for
    /// them, and shares `free` bytes with `sharers` servers, including itself.
    pub fn choose(buffered: u64, free: u64, sharers: u64) -> Self {
        let floor = (free / 2).clamp(LIMIT_MIN, Self::DEFAULT.hard);
        let hard = buffered.saturating_add(share(free, sharers)).max(floor);
        Self {
            hard: hard.next_multiple_of(MIB),
            soft: 0,
            seconds: CHOSEN_SECONDS,
        }
    }

    /// Reads the three numbers that a server reports.
    pub fn parse(text: &str) -> Option<Self> {
        let numbers: Option<Vec<u64>> = text.split(' ').map(|it| it.parse().ok()).collect();
        let [hard, soft, seconds] = numbers?.try_into().ok()?;
        Some(Self {
            hard,
            soft,
            seconds,
        })
    }

    /// Returns true if the product has chosen this limit.
    pub const fn is_chosen(self) -> bool {
        self.soft == 0 && self.seconds == CHOSEN_SECONDS
    }

    /// Returns true if the product may replace this limit. Many files only repeat the default.
    pub fn is_replaceable(self) -> bool {
        self.is_chosen() || self == Self::DEFAULT
    }

    /// Returns the size at which a buffer overflows that grows by `rate` bytes a second.
    pub fn reached_at(self, rate: u64) -> u64 {
        let soft = self.soft.saturating_add(rate.saturating_mul(self.seconds));
        let limits = [(self.hard, self.hard), (self.soft, soft)].into_iter();
        let set = limits.filter(|it| it.0 > 0).map(|it| it.1);
        set.min().unwrap_or(u64::MAX)
    }
}

impl fmt::Display for Limit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {} {}", self.hard, self.soft, self.seconds)
    }
}

/// Returns the part of the free memory that one buffer may take. The rest is for the data that the
/// same writes add, and for the pages that they make a fork copy.
pub fn share(free: u64, sharers: u64) -> u64 {
    free / 4 / sharers.max(1)
}

/// Returns the part of a pool of memory that servers may use.
pub const fn usable(bytes: u64) -> u64 {
    bytes - bytes / 16
}

/// The memory of a server, as `codis-server-start` has found it. It displays as a word of the
/// server's note.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Memory {
    /// The same for all servers on one kernel, whatever their addresses.
    pub host: u32,
    /// The bytes that other processes leave to it, including those that it uses.
    pub available: u64,
    /// The id and the limit of the control group with the lowest limit.
    pub container: Option<(u32, u64)>,
}

impl Memory {
    /// Finds it among the words of a note.
    pub fn read(note: &str) -> Option<Self> {
        let mut words = note.split(' ');
        let word = words.find_map(|it| it.strip_prefix(MEMORY_PREFIX))?;
        let numbers: Option<Vec<u32>> = word.split(',').map(|it| it.parse().ok()).collect();
        let (host, available, container) = match numbers?[..] {
            [host, available] => (host, available, None),
            [host, available, id, limit] => (host, available, Some((id, u64::from(limit) * MIB))),
            _ => return None,
        };
        Some(Self {
            host,
            available: u64::from(available) * MIB,
            container,
        })
    }

    /// Returns a note that has it.
    pub fn write(self, note: &str) -> String {
        replace_word(note, MEMORY_PREFIX, Some(&self.to_string()))
    }
}

impl fmt::Display for Memory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{MEMORY_PREFIX}{},{}", self.host, self.available / MIB)?;
        self.container
            .map_or(Ok(()), |(id, limit)| write!(f, ",{id},{}", limit / MIB))
    }
}

/// What the companion of a server has measured last. It displays as the name of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Report {
    /// It replaces that in the note.
    pub memory: Memory,
    /// The free bytes in the directory of the data.
    pub disk: Option<u64>,
    /// The size of that disk.
    pub disk_size: Option<u64>,
    /// What is wrong with it.
    pub sickness: Option<Sickness>,
    /// A start has kept a copy of files with a torn transaction whose end is ambiguous.
    pub is_ambiguous: bool,
}

impl Report {
    /// Finds the newest one in a reply to `CLIENT LIST`.
    pub fn find(clients: &str) -> Option<Self> {
        let read = |name: &str| {
            let (name, sickness) = name.split_once(SICK_PREFIX).unwrap_or((name, ""));
            let (memory, disk) = name.split_once(DISK_PREFIX).unwrap_or((name, ""));
            let (disk, size) = disk.split_once('/').unwrap_or((disk, ""));
            let bytes = |text: &str| text.parse().ok().map(|it: u32| u64::from(it) * MIB);
            Some(Self {
                memory: Memory::read(memory)?,
                disk: bytes(disk),
                disk_size: bytes(size),
                sickness: Sickness::named(sickness.trim_end_matches(AMBIGUOUS_SUFFIX)),
                is_ambiguous: sickness.ends_with(AMBIGUOUS_SUFFIX),
            })
        };
        let names = clients
            .rsplit(' ')
            .filter_map(|it| it.strip_prefix("name="));
        names.filter_map(read).next()
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.memory)?;
        if let Some(free) = self.disk {
            write!(f, "{DISK_PREFIX}{}", free / MIB)?;
            self.disk_size
                .map_or(Ok(()), |it| write!(f, "/{}", it / MIB))?;
        }
        let sickness = self.sickness.map_or("", Sickness::as_str);
        match (sickness, self.is_ambiguous) {
            ("", false) => Ok(()),
            (_, false) => write!(f, "{SICK_PREFIX}{sickness}"),
            (_, true) => write!(f, "{SICK_PREFIX}{sickness}{AMBIGUOUS_SUFFIX}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn a_chosen_limit_leaves_most_of_the_free_memory() {
        let mebibytes = |buffered, free, sharers| {
            let limit = Limit::choose(buffered * MIB, free * MIB, sharers);
            assert!(limit.is_replaceable());
            assert_eq!(Limit::parse(&limit.to_string()), Some(limit));
            limit.hard / MIB
        };
        assert_eq!(mebibytes(0, 16_000, 2), 2000);
        assert_eq!(mebibytes(900, 400, 1), 1000);
        assert_eq!(mebibytes(0, 800, 2), 256, "the default, while it fits");
        assert_eq!(mebibytes(0, 100, 1), 50);
        assert_eq!(mebibytes(0, 0, 0), 16, "never 0, which is no limit");
    }

    #[test]
    fn a_soft_limit_ends_a_slow_sync_first() {
        assert_eq!(Limit::DEFAULT.reached_at(MIB), 124 * MIB);
        assert_eq!(Limit::DEFAULT.reached_at(5 * MIB), 256 * MIB);
        assert_eq!(Limit::parse("0 0 0").unwrap().reached_at(MIB), u64::MAX);
    }

    proptest! {
        #[test]
        fn any_note_is_read_or_ignored(word in "([0-9]{0,11},?){0,5}", flags: [bool; 2]) {
            if let Some(memory) = Memory::read(&format!("other {MEMORY_PREFIX}{word}")) {
                prop_assert_eq!(Memory::read(&memory.write("codis-memory:1,2")), Some(memory));
                let (disk, disk_size) = (Some(7 * MIB), Some(9 * MIB));
                let (sickness, is_ambiguous) = (flags[0].then_some(Sickness::DiskSlow), flags[1]);
                let report = Report { memory, disk, disk_size, sickness, is_ambiguous };
                let clients = format!("id=1 name= age=1\nid=2 name={report} age=2\n");
                prop_assert_eq!(Report::find(&clients), Some(report));
            }
        }
    }
}
