//! Recent denials and failed logins, for `ACL LOG`.

use std::collections::VecDeque;
use std::time::Duration;

use codis_core::time::Time;

/// Equal events within this time are counted in one entry.
const MERGE_WITHIN: Duration = Duration::from_secs(60);

/// How many of the newest entries are searched for an equal one, as in Redis.
const MERGE_AMONG: usize = 10;

/// The maximum length of each text in an entry.
const TEXT_BYTES_MAX: usize = 1024;

/// The default number of entries.
pub const LEN_DEFAULT: usize = 128;

/// The upper limit for the configured number of entries.
pub const LEN_MAX: usize = 100_000;

/// Where a denied command was sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Context {
    /// Outside a transaction.
    TopLevel,
    /// Inside a transaction.
    Multi,
}

impl Context {
    /// Returns the `context` field of `ACL LOG`.
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::TopLevel => "toplevel",
            Self::Multi => "multi",
        }
    }
}

/// A denial or failed login.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// The sequence number.
    pub id: u64,
    /// How many equal events it counts.
    pub count: u64,
    /// `auth`, `command`, `key`, `channel` or `database`.
    pub reason: &'static str,
    /// Where the command was sent.
    pub context: Context,
    /// What was denied; for a failed login, the command that carried the password.
    pub object: String,
    /// The user, or the name that a failed login claimed.
    pub username: String,
    /// The client's `CLIENT LIST` line at the last event.
    pub client: String,
    /// The time of the first event.
    pub created: Moment,
    /// The time of the last event.
    pub updated: Moment,
}

/// A point in time on the monotonic clock and the wall clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Moment {
    /// Monotonic time, for ages.
    pub time: Time,
    /// Milliseconds since 1970.
    pub unix_ms: i64,
}

/// The entries, the newest first.
#[derive(Clone, Debug)]
pub struct Log {
    entries: VecDeque<Entry>,
    len_max: usize,
    next_id: u64,
}

impl Log {
    /// Creates an empty log that keeps `len_max` entries.
    pub fn new(len_max: usize) -> Self {
        Self {
            entries: VecDeque::new(),
            len_max: len_max.min(LEN_MAX),
            next_id: 0,
        }
    }

    /// Records an event outside a transaction; see [`Self::add_in`].
    pub fn add(
        &mut self,
        now: Moment,
        reason: &'static str,
        object: &str,
        username: &str,
        client: String,
    ) {
        self.add_in(Context::TopLevel, now, reason, object, username, client);
    }

    /// Records an event, or counts it in an equal entry of the last minute.
    pub fn add_in(
        &mut self,
        context: Context,
        now: Moment,
        reason: &'static str,
        object: &str,
        username: &str,
        client: String,
    ) {
        let (object, username) = (shortened(object), shortened(username));
        let alike = |entry: &Entry| {
            entry.reason == reason
                && entry.context == context
                && entry.object == object
                && entry.username == username
                && now.time.since(entry.updated.time) <= MERGE_WITHIN
        };
        let known = self.entries.iter().take(MERGE_AMONG).position(alike);
        let entry = known.and_then(|at| self.entries.remove(at));
        let mut entry = entry.unwrap_or_else(|| {
            self.next_id += 1;
            Entry {
                id: self.next_id - 1,
                count: 0,
                reason,
                context,
                object: object.to_owned(),
                username: username.to_owned(),
                client: String::new(),
                created: now,
                updated: now,
            }
        });
        entry.count += 1;
        entry.client = shortened(&client).to_owned();
        entry.updated = now;
        self.entries.push_front(entry);
        self.entries.truncate(self.len_max);
    }

    /// Returns the entries, newest first.
    pub fn iter(&self) -> impl Iterator<Item = &Entry> {
        self.entries.iter()
    }

    /// Removes all entries.
    pub fn clear(&mut self) {
        self.entries.clear();
    }
}

fn shortened(text: &str) -> &str {
    let end = text.floor_char_boundary(TEXT_BYTES_MAX);
    &text[..end]
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Moment {
        Moment {
            time: Time::from_origin(Duration::from_secs(seconds)),
            unix_ms: 1_000 * i64::try_from(seconds).unwrap(),
        }
    }

    #[test]
    fn equal_refusals_within_a_minute_are_one_entry() {
        let mut log = Log::new(3);
        log.add(at(0), "auth", "AUTH", "bob", "c1".into());
        log.add(at(5), "command", "info", "bob", "c1".into());
        log.add(at(50), "auth", "AUTH", "bob", "c2".into());
        let shown: Vec<_> = log.iter().map(|e| (e.id, e.count, e.reason)).collect();
        assert_eq!(shown, [(0, 2, "auth"), (1, 1, "command")]);
        let newest = log.iter().next().unwrap();
        assert_eq!((newest.created, newest.updated), (at(0), at(50)));
        assert_eq!(newest.client, "c2");
        log.add(at(111), "auth", "AUTH", "bob", "c1".into());
        assert_eq!(log.iter().next().unwrap().id, 2);
        log.clear();
        assert_eq!(log.iter().count(), 0);
    }

    #[test]
    fn the_log_is_bounded() {
        let mut log = Log::new(2);
        for name in ["a", "b", "c"] {
            log.add(at(0), "auth", "AUTH", name, "ü".repeat(5_000));
        }
        let names: Vec<&str> = log.iter().map(|e| e.username.as_str()).collect();
        assert_eq!(names, ["c", "b"]);
        assert!(log.iter().all(|e| e.client.len() <= TEXT_BYTES_MAX));
        Log::new(0).add(at(0), "auth", "AUTH", "a", String::new());
    }
}
