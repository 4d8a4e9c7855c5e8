//! Which settings a server needs for its syncs, and how the previous values are restored.

use std::time::Duration;

use codis_core::api::SyncPhase;
use codis_core::buffers::{LIMIT_SETTING, Limit, MIB, Memory, Report, share};
use codis_core::server_settings::{
    CLIENTS_LIMIT, NORMAL_LIMIT, NOTE_SETTING, REPLICA_LIMIT, Values, read_pairs, reported,
    write_pairs,
};

use super::{Group, Reading, Replication, Room, Server, Sync};
use crate::servers::settings::warning;

/// The settings in a [`Config`].
pub const SETTINGS: [&str; 9] = [
    NOTE_SETTING,
    LIMIT_SETTING,
    APPENDS,
    BACKLOG,
    DELAY,
    LAZY_FLUSH,
    REWRITE,
    SAVE,
    TRACKED,
];

/// The further settings in a [`Config`].
pub const FURTHER_SETTINGS: [&str; 4] = [CLIENTS_LIMIT, DISKLESS, DIR, SNAPSHOT_NAME];

pub(super) const APPENDS: &str = "appendonly";
pub(super) const DIR: &str = "dir";
pub(super) const DISKLESS: &str = "repl-diskless-sync";
pub(super) const SNAPSHOT_NAME: &str = "dbfilename";
const BACKLOG: &str = "repl-backlog-size";
const DELAY: &str = "repl-diskless-sync-delay";
const LAZY_FLUSH: &str = "replica-lazy-flush";
const REWRITE: &str = "auto-aof-rewrite-percentage";
const SAVE: &str = "save";
const TRACKED: &str = "tracking-table-max-keys";

/// The start of the word in a server's note that has the previous values.
const PREVIOUS_PREFIX: &str = "codis-previous:";
/// Redis 6.2 breaks a line of over 1,024 bytes when it rewrites its file.
const NOTE_BYTES_MAX: usize = 1000;
/// The delays of the attempts of a sync that cannot fit, in seconds.
const DELAYS: [&str; 4] = ["31", "61", "121", "241"];
/// A delay is ended this long before the server would end it with a diskless fork.
const DELAY_MARGIN: Duration = Duration::from_secs(8);
/// Less data is forked and flushed too quickly to delay a sync.
const LARGE: u64 = 16 * MIB;
/// The backlog that even a small server is assumed to have room for.
const UNKNOWN_BACKLOG_MAX: u64 = 64 * MIB;
/// The names of ended waits that a server may track, besides as many as there are live ones.
const ABANDONED_MAX: u64 = 4096;
/// The last digits of a limit of tracked names that the product has chosen.
const TRACKED_MARK: u64 = 379;
/// How long a sync may suspend rewrites, while the append-only file grows.
const SUSPEND_MAX: Duration = Duration::from_secs(15 * 60);

/// What a server has reported besides its `INFO`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Config {
    /// Its values of [`SETTINGS`] and of a few more, as far as it has them.
    pub values: Values,
    /// What its companion has measured, if that differs from the note.
    pub report: Option<Report>,
}

impl Config {
    pub(super) fn get(&self, name: &str) -> Option<&str> {
        self.values.get(name).map(String::as_str)
    }

    /// Returns true if `codis-server-start` has noted the server's memory.
    pub fn has_companion(&self) -> bool {
        self.memory().is_some()
    }

    pub(super) fn memory(&self) -> Option<Memory> {
        let noted = Memory::read(self.get(NOTE_SETTING)?)?;
        Some(self.report.map_or(noted, |it| it.memory))
    }

    pub(super) fn reply_limit(&self) -> Option<String> {
        let limit = reported(NORMAL_LIMIT, self.get(LIMIT_SETTING)?)?;
        warning(NORMAL_LIMIT, &limit).map(|_| limit)
    }

    pub(super) fn clients_limit(&self) -> Option<String> {
        let limit = self.get(CLIENTS_LIMIT)?;
        warning(CLIENTS_LIMIT, limit).map(|_| limit.to_owned())
    }

    fn limit(&self) -> Option<Limit> {
        Limit::parse(&reported(REPLICA_LIMIT, self.get(LIMIT_SETTING)?)?)
    }

    /// Returns the limit of replicas, unless an operator has chosen it.
    pub(super) fn open_limit(&self, group: &Group) -> Option<Limit> {
        let is_stored = group.stored.contains_key(REPLICA_LIMIT);
        self.limit().filter(|it| it.is_replaceable() && !is_stored)
    }

    /// Returns the size at which the buffer of a replica overflows at this rate of writes.
    pub(super) fn overflows_at(&self, reading: &Reading, rate: u64) -> u64 {
        let mut limit = self.limit().unwrap_or(Limit::DEFAULT);
        if reading.shares_backlog && limit.hard > 0 {
            limit.hard = limit.hard.max(self.get(BACKLOG).map_or(0, number));
        }
        limit.reached_at(rate)
    }
}

/// One server, and what its settings depend on.
struct Case<'a> {
    all: &'a Replication,
    group: &'a Group,
    addr: &'a str,
    server: &'a Server,
    room: Room,
    /// The size of the group's data.
    data: u64,
    is_master: bool,
    /// The unfinished syncs that it takes part in, by replica.
    syncs: Vec<(&'a str, &'a Sync)>,
}

/// Returns the changes for the server at `addr`.
pub(super) fn changes(all: &Replication, group: &Group, addr: &str) -> Vec<(&'static str, String)> {
    let server = all.servers.get(addr).filter(|it| it.config_at.is_some());
    let (Some(server), Some(room)) = (server, all.rooms.get(addr)) else {
        return Vec::new();
    };
    let is_master = group.servers.first().is_some_and(|it| it == addr);
    let involved = group.servers.iter().filter(|it| is_master || *it == addr);
    let syncs = involved.filter_map(|it| Some((it.as_str(), all.syncs.get(it)?)));
    let of_master = all.master(group).map_or(0, |it| it.reading.data);
    let case = Case {
        all,
        group,
        addr,
        server,
        room: *room,
        data: of_master.max(server.reading.data),
        is_master,
        syncs: syncs.filter(|it| it.1.phase < SyncPhase::Saving).collect(),
    };
    let limit = case
        .limit()
        .map(|it| (LIMIT_SETTING, format!("slave {it}")));
    limit.into_iter().chain(case.temporary()).collect()
}

impl Case<'_> {
    /// Returns the new limit of replicas, if it should change.
    fn limit(&self) -> Option<Limit> {
        let (reading, room) = (&self.server.reading, self.room);
        let present = self.server.config.open_limit(self.group)?;
        // Only a sync ends by itself. A replica that is always too slow must not take all memory.
        let (buffered, free, sharers) = match self.syncs.is_empty() {
            false => (reading.buffered(), room.free, room.syncing),
            true => {
                let free = room.free.saturating_add(reading.excess);
                (reading.shared_backlog(), free, room.sharers)
            }
        };
        let mut wanted = Limit::choose(buffered, free, sharers);
        let tolerated = wanted.hard.saturating_sub(buffered) / 4;
        // Before Redis 7, a partial sync that exceeds the limit is repeated without end.
        let backlog = self.server.config.get(BACKLOG).map_or(0, number);
        let least = if reading.shares_backlog {
            0
        } else {
            backlog + backlog / 8
        };
        wanted.hard = wanted.hard.max(least);
        // Assumed memory is no reason to lower the limit.
        if !self.server.config.has_companion() && wanted.hard <= Limit::DEFAULT.hard {
            return (present != Limit::DEFAULT).then_some(Limit::DEFAULT);
        }
        let is_close = present.hard.abs_diff(wanted.hard) <= tolerated && present.hard >= least;
        (!present.is_chosen() || !is_close).then_some(wanted)
    }

    /// Returns the changes of the settings whose previous value is in the note, and of the note.
    fn temporary(&self) -> Vec<(&'static str, String)> {
        let config = &self.server.config;
        let Some(note) = config.get(NOTE_SETTING) else {
            return Vec::new();
        };
        let noted = read_pairs(note, PREVIOUS_PREFIX);
        let (mut during, mut after, mut changes) = (noted.clone(), Values::new(), Vec::new());
        for name in [BACKLOG, DISKLESS, DELAY, LAZY_FLUSH, REWRITE, SAVE, TRACKED] {
            let Some(present) = config.get(name) else {
                continue;
            };
            let previous = noted.get(name).filter(|_| is_ours(name, present));
            if self.group.stored.contains_key(name) {
                // An operator may have stored the temporary value, and unset it later.
                after.extend(previous.map(|it| (name.to_owned(), it.clone())));
                continue;
            }
            let previous = previous.map_or(present, String::as_str);
            let wanted = self.wanted(name, present, previous);
            let wanted = wanted.unwrap_or_else(|| previous.to_owned());
            if wanted != previous {
                during.insert(name.to_owned(), previous.to_owned());
                after.insert(name.to_owned(), previous.to_owned());
            }
            if wanted != present {
                changes.push((name, wanted));
            }
        }
        let text = |values| write_pairs(note, PREVIOUS_PREFIX, values);
        if text(&during).len() > NOTE_BYTES_MAX && during != noted {
            changes.retain(|it| noted.contains_key(it.0));
            return changes;
        }
        let first = (during != noted).then(|| (NOTE_SETTING, text(&during)));
        let last = (after != during).then(|| (NOTE_SETTING, text(&after)));
        first.into_iter().chain(changes).chain(last).collect()
    }

    /// Returns the value that a setting needs now; `None` if that is the previous one.
    fn wanted(&self, name: &str, present: &str, previous: &str) -> Option<String> {
        let is_full_sync = |sync: &Sync| {
            (sync.attempts() > 0 || sync.phase == SyncPhase::Starting)
                && self.all.now.since(sync.began) < SUSPEND_MAX
        };
        let is_syncing = self.data >= LARGE && self.syncs.iter().any(|it| is_full_sync(it.1));
        // A server without a note would write the suspension into its operator's file.
        let config = &self.server.config;
        let suspends = is_syncing && config.get(APPENDS) == Some("yes") && config.has_companion();
        let has_room = present == "yes" || self.room.free >= self.data / 2;
        let value = match name {
            BACKLOG => return self.backlog(number(present), number(previous)),
            TRACKED => return self.tracked(number(present), number(previous)),
            DELAY => self.delay().filter(|it| number(it) > number(previous)),
            DISKLESS => {
                let needs_file = self.all.needs_file(self.group, self.addr);
                (needs_file && !self.backs_off()).then_some("no")
            }
            LAZY_FLUSH => (is_syncing && !self.is_master && has_room).then_some("yes"),
            REWRITE => suspends.then_some("0"),
            _ => suspends.then_some(""),
        };
        value.map(str::to_owned)
    }

    /// Returns true while [`Self::delay`] must have its effect, which needs the diskless mode.
    fn backs_off(&self) -> bool {
        let delay = self.delay().map(|it| Duration::from_secs(number(it)));
        let waited = self.syncs.iter().map(|it| it.1.waited(self.all.now)).max();
        delay.is_some_and(|delay| waited.unwrap_or_default() + DELAY_MARGIN < delay)
    }

    /// Returns a limit that makes the server drop the names which no proxy listens to any longer.
    /// It drops random ones, and a proxy asks again for those that it needs.
    fn tracked(&self, present: u64, previous: u64) -> Option<String> {
        let (total, live) = (self.server.reading.tracked, self.all.tracked_keys?);
        let limit = match present == previous {
            true if total > live.saturating_mul(2).saturating_add(ABANDONED_MAX) => {
                live.next_multiple_of(1000) + TRACKED_MARK
            }
            false if total > present => present,
            true | false => return None,
        };
        (previous == 0 || limit < previous).then(|| limit.to_string())
    }

    /// Returns the delay of a master whose syncs all keep failing.
    fn delay(&self) -> Option<&'static str> {
        let attempts = self.syncs.iter().map(|(addr, sync)| {
            match sync.buffer_shortage(&self.all.scene(self.group, addr)?) {
                Some(_) => usize::try_from(sync.attempts().saturating_sub(2)).ok(),
                // Nothing shows when another cause has ended, so its delay stays short.
                None => sync.keeps_disconnecting().then_some(0),
            }
        });
        // `None` is the lowest, so a sync that can fit is not delayed.
        let step = attempts.min()?.filter(|_| self.is_master)?;
        DELAYS.get(step).or(DELAYS.last()).copied()
    }

    fn backlog(&self, present: u64, least: u64) -> Option<String> {
        let (reading, writes) = (&self.server.reading, self.all.writes.get(&self.group.id)?);
        let unused = [reading.backlog, reading.excess].into_iter();
        let unused = unused.fold(self.room.free, u64::saturating_add);
        let by_memory = share(unused, self.room.sharers);
        let quarter = reading.maxmemory / 4;
        let by_maxmemory = match reading.maxmemory {
            0 => u64::MAX,
            all if reading.is_cache => (3 * quarter)
                .saturating_sub(self.data)
                .clamp(all / 20, quarter),
            all => {
                let reserved = quarter.max(writes.burst().saturating_add(quarter / 5));
                quarter.min(all.saturating_sub(self.data).saturating_sub(reserved))
            }
        };
        // Before Redis 7, a partial sync must fit into the limit.
        let config = &self.server.config;
        let by_limit = match reading.shares_backlog || config.open_limit(self.group).is_some() {
            true => u64::MAX,
            false => config.overflows_at(reading, 0) / 8 * 7,
        };
        // A server without a companion may have a limit that the dashboard cannot see.
        let by_data = match config.has_companion() {
            true => u64::MAX,
            false => (self.data / 4).max(UNKNOWN_BACKLOG_MAX),
        };
        let most = by_memory.min(by_maxmemory).min(by_limit).min(by_data);
        let sized = |demand: u64| demand.saturating_mul(2).min(most);
        let is_present = |addr: &String| {
            let replica = self.all.servers.get(addr);
            replica.is_some_and(|it| it.silence.is_none() && it.reading.is_linked)
                && !self.all.syncs.contains_key(addr)
        };
        let is_complete = self.group.servers.iter().skip(1).all(is_present);
        let (demand, peak) = (writes.demand(), writes.peak(self.all.now));
        let size = if self.all.span.is_zero() || self.group.servers.len() < 2 {
            least
        } else if present / 2 > by_memory || present > by_maxmemory.saturating_add(quarter / 5) {
            most.min(present)
        } else if !is_complete && !reading.shares_backlog {
            present
        } else if sized(demand) > present.saturating_add(present / 4) {
            sized(demand)
        } else {
            let quiet = peak
                .map(sized)
                .filter(|it| is_complete && *it < present / 2);
            quiet.unwrap_or(present)
        };
        let size = size / MIB * MIB;
        (size > least).then(|| (size + 1).to_string())
    }
}

/// Returns true if a server with this note has a value of the dashboard's own choice for `name`.
pub fn is_temporary(note: &str, name: &str) -> bool {
    read_pairs(note, PREVIOUS_PREFIX).contains_key(name)
}

/// Returns true if this can be a value that [`Case::wanted`] has returned.
fn is_ours(name: &str, value: &str) -> bool {
    match name {
        BACKLOG => number(value) % MIB == 1,
        DELAY => DELAYS.contains(&value),
        DISKLESS => value == "no",
        LAZY_FLUSH => value == "yes",
        REWRITE => value == "0",
        TRACKED => number(value) % 1000 == TRACKED_MARK,
        _ => value.is_empty(),
    }
}

fn number(text: &str) -> u64 {
    text.parse().unwrap_or(0)
}
