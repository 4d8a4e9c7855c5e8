//! Detects the fragments that evictions cause at a target (`docs/design/0039-caches.md`).
//!
//! A server never evicts within a transaction. So each write that builds on an earlier one runs
//! between two `EXISTS`, whose replies show whether the key had vanished.
//!
//! A cache also answers `OOM` for a moment while it frees large values. Such keys are read again.

use std::collections::{HashMap, HashSet, VecDeque};
use std::time::{Duration, Instant};

use bytes::Bytes;
use codis_core::resp::{RequestScanner, Value};

use super::{PROBE_KEY, Target};
use crate::ages::Age;
use crate::error::{Error, Refusal};
use crate::format;
use crate::ledger::Key;
use crate::link::limits;
use crate::obstacle::Obstacle;
use crate::request::Failure;

/// How long a cache may refuse writes, and how often one key.
const FULL_MAX: Duration = Duration::from_secs(5);
const REFUSALS_MAX: u32 = 10;
/// The number of keys whose refusals are counted.
const REFUSED_KEYS_MAX: usize = 100_000;
/// Restores a key from the server's own dump, since only `RESTORE` sets an age.
const SET_AGE: &[u8] = b"local key = KEYS[1] \
    local dump, ttl = redis.pcall('DUMP', key), redis.pcall('PTTL', key) \
    if type(dump) == 'string' and type(ttl) == 'number' and ttl ~= 0 and ttl < 2^46 then \
    redis.pcall('RESTORE', key, string.format('%.0f', math.max(ttl, 0)), dump, 'REPLACE', \
    ARGV[1], ARGV[2]) end";

/// What the commands of a transaction do to their key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Write {
    /// They delete it, and may create it again.
    Replace,
    /// They build on the previous transaction of a key that is copied in pieces.
    Extend,
    /// They change a complete copy.
    Change,
}

/// The transactions in flight at a target that evicts keys.
#[derive(Debug, Default)]
pub(crate) struct Guards {
    in_flight: VecDeque<(Key, Write)>,
    /// The keys in pieces that their last transaction has left empty.
    empty: HashSet<Key>,
    /// The keys that must be read again.
    fragments: Vec<(Key, Write)>,
    /// The number of replies so far.
    answered: u64,
    /// The keys of the other writes in flight, by the number of their reply.
    unguarded: VecDeque<(u64, Key)>,
    is_in_transaction: bool,
    /// A write has got `OOM` since the last wait for room.
    is_full: bool,
    /// How many of these waits each key has caused, and the number of the last one.
    refusals: HashMap<Key, (u32, u64)>,
    waits: u64,
    has_scripts: bool,
}

impl Guards {
    pub(super) fn new(has_scripts: bool) -> Self {
        Self {
            has_scripts,
            ..Self::default()
        }
    }

    /// Records the keys of a command, behind which `awaited` replies are outstanding in all.
    pub(crate) fn note_command(&mut self, db: u32, command: &[u8], awaited: usize) {
        let mut scanner = RequestScanner::new(limits());
        if self.is_in_transaction || scanner.scan(command).is_err() {
            return;
        }
        let mut words = scanner.args().iter().map(|it| &command[it.clone()]);
        let is_mset = words
            .next()
            .is_some_and(|it| it.eq_ignore_ascii_case(b"MSET"));
        let keys = words.step_by(2).take(if is_mset { usize::MAX } else { 1 });
        let number = self.answered + awaited as u64;
        self.unguarded
            .extend(keys.map(|key| (number, (db, key.into()))));
    }

    /// Takes the next reply. Returns the keys that must be read again.
    ///
    /// # Errors
    /// The text of an error that ends the copy.
    fn take(&mut self, reply: &Value) -> Result<Vec<(Key, Write)>, String> {
        self.answered += 1;
        let (error, mut keys) = (reply.as_error(), Vec::new());
        while let Some((_, key)) = self.unguarded.pop_front_if(|it| it.0 == self.answered) {
            match error {
                Some(_) => keys.push((key, Write::Replace)),
                None => drop(self.refusals.remove(&key)),
            }
        }
        let Some(error) = error else {
            // Only the reply to `EXEC` is an array.
            return Ok(Vec::from_iter(
                reply
                    .as_array()
                    .map(|it| self.check(it))
                    .transpose()?
                    .flatten(),
            ));
        };
        match error.strip_prefix("EXECABORT ") {
            // Any other cause of the previous errors has ended the copy.
            Some(cause) if cause.contains("previous errors") || cause.contains(" OOM ") => {
                keys.extend(self.in_flight.pop_front())
            }
            None if Refusal::of(&error) == Refusal::OutOfMemory => {}
            _ => return Err(error.into_owned()),
        }
        self.is_full = true;
        for (key, _) in &keys {
            let (count, wait) = self.refusals.entry(key.clone()).or_default();
            *count += u32::from(std::mem::replace(wait, self.waits) != self.waits);
        }
        Ok(keys)
    }

    /// Checks the reply to the oldest `EXEC`. Returns its key if that may be a fragment now.
    ///
    /// # Errors
    /// A command has failed although it did not depend on the key.
    fn check(&mut self, replies: &[Value]) -> Result<Option<(Key, Write)>, String> {
        let (key, write) = self.in_flight.pop_front().ok_or("unexpected array")?;
        let exists = |reply: Option<&Value>| reply == Some(&Value::Integer(1));
        let was_empty = self.empty.remove(&key) && write == Write::Extend;
        if write != Write::Change && !exists(replies.last()) {
            self.empty.insert(key.clone());
        }
        match (write, replies.iter().find_map(Value::as_error)) {
            (Write::Replace, Some(error)) => Err(error.into_owned()),
            (Write::Replace, None) => Ok(None),
            (_, None) if was_empty || exists(replies.first()) => Ok(None),
            _ => Ok(Some((key, write))),
        }
    }
}

impl Target {
    /// Returns true if the server may evict copies.
    pub(crate) const fn is_cache(&self) -> bool {
        self.guards.is_some()
    }

    /// Runs `queue`, which queues commands for one key. At a cache they form a transaction.
    pub(crate) fn guarded<T>(
        &mut self,
        (db, key): (u32, &[u8]),
        write: Write,
        queue: impl FnOnce(&mut Self) -> T,
    ) -> T {
        let Some(guards) = &mut self.guards else {
            return queue(self);
        };
        guards.in_flight.push_back(((db, key.into()), write));
        guards.is_in_transaction = true;
        let exists = [&b"EXISTS"[..], &self.name_for_pieces(key)];
        self.push(db, &["MULTI"]);
        self.push(db, &exists);
        let result = queue(self);
        self.push(db, &exists);
        self.push(db, &["EXEC"]);
        if let Some(guards) = &mut self.guards {
            guards.is_in_transaction = false;
        }
        result
    }

    /// Marks copies as just used. Returns those that the server has evicted.
    pub(crate) async fn touch(&mut self, db: u32, mut keys: Vec<Bytes>) -> Vec<Bytes> {
        if keys.is_empty() || !self.enter(db).await {
            return Vec::new();
        }
        let replies = self.link.ask_each(&keys, &[&[b"TOUCH"]]).await;
        let mut counts = replies.iter().flatten().map(Value::as_int);
        keys.retain(|_| counts.next() == Some(Some(0)));
        self.note(replies.map(drop));
        keys
    }

    /// Takes the keys that must be read again.
    pub(crate) fn take_fragments(&mut self) -> Vec<(Key, Write)> {
        let guards = self.guards.as_mut();
        guards.map_or_else(Vec::new, |it| std::mem::take(&mut it.fragments))
    }

    /// Gives a key that commands have just built its age, in the same transaction.
    pub(crate) fn set_age(&mut self, db: u32, key: &[u8], (measure, value): Age) {
        if self.guards.as_ref().is_some_and(|it| it.has_scripts) && self.features.has_redis_6_2() {
            self.push(
                db,
                &[
                    b"EVAL",
                    SET_AGE,
                    b"1",
                    key,
                    measure.word(),
                    value.to_string().as_bytes(),
                ],
            );
        }
    }

    /// Checks the next reply.
    pub(super) fn check_reply(&mut self, reply: &Value) -> Result<(), String> {
        let Some(guards) = &mut self.guards else {
            return reply.as_error().map_or(Ok(()), |it| Err(it.into_owned()));
        };
        for (key, write) in guards.take(reply)? {
            self.note_fragment(key, write);
        }
        Ok(())
    }

    /// Waits until a cache that has refused a write takes one. All commands must be answered.
    pub(super) async fn wait_for_room(&mut self) {
        let Some(guards) = self
            .guards
            .as_mut()
            .filter(|it| it.is_full && self.failure.is_none())
        else {
            return;
        };
        let is_hopeless = guards.refusals.values().any(|it| it.0 >= REFUSALS_MAX);
        (guards.is_full, guards.waits) = (false, guards.waits + 1);
        if guards.refusals.len() > REFUSED_KEYS_MAX {
            guards.refusals.clear();
        }
        let began = Instant::now();
        while !is_hopeless && began.elapsed() < FULL_MAX {
            tokio::time::sleep(Duration::from_millis(20)).await;
            match self
                .link
                .call(&[b"RESTORE", PROBE_KEY, b"0", &format::probe(0)])
                .await
            {
                Err(error) if error.refusal() == Some(Refusal::OutOfMemory) => {}
                Err(Error::Refused { .. }) => return,
                outcome => return self.note(outcome.map(drop)),
            }
        }
        self.fail(Failure::Stopped(Obstacle::Full(self.addr().to_owned())));
    }

    pub(super) fn note_fragment(&mut self, key: Key, write: Write) {
        self.unstage(key.0, &key.1);
        if let Some(guards) = &mut self.guards {
            guards.fragments.push((key, write));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Write::{Change, Extend, Replace};
    use super::*;

    /// Each step has the replies to both `EXISTS`.
    fn ends_in_fragment(steps: &[(Write, i64, i64)]) -> bool {
        let mut guards = Guards::default();
        steps.iter().fold(false, |_, &(write, before, after)| {
            guards.in_flight.push_back((Key::default(), write));
            guards
                .check(&[before, after].map(Value::Integer))
                .unwrap()
                .is_some()
        })
    }

    #[test]
    fn the_keys_of_a_write_that_gets_oom_are_read_again() {
        let (mut guards, mut command) = (Guards::default(), Vec::new());
        codis_core::resp::encode_command(&mut command, &["MSET", "a", "1", "b", "2"]);
        guards.note_command(0, &command, 2);
        guards.in_flight.push_back((Key::default(), Change));
        let mut take =
            |text: &'static str| guards.take(&Value::Error(text.into())).map(|it| it.len());
        let oom = "OOM command not allowed when used memory > 'maxmemory'.";
        assert_eq!([take(oom), take(oom)], [Ok(0), Ok(2)]);
        assert_eq!(
            take("EXECABORT Transaction discarded because of previous errors."),
            Ok(1)
        );
        assert!(take("NOPERM").is_err());
    }

    #[test]
    fn only_a_key_that_its_own_pieces_have_left_empty_may_be_absent() {
        assert!(!ends_in_fragment(&[
            (Replace, 1, 0),
            (Extend, 0, 0),
            (Extend, 0, 1)
        ]));
        assert!(!ends_in_fragment(&[(Change, 1, 0)]));
        assert!(ends_in_fragment(&[
            (Replace, 0, 0),
            (Extend, 0, 1),
            (Extend, 0, 1)
        ]));
        assert!(ends_in_fragment(&[(Replace, 0, 0), (Change, 0, 0)]));
    }
}
