//! Makes a replication stream independent of the time at which it is replayed.
//!
//! A replica expires nothing for the commands of its master, with these exceptions. Redis 6.2
//! replicates relative TTLs. `HPERSIST` and `HSETEX FXX` of Redis 8 skip a field whose deadline has
//! passed. `XADD` of Redis 8.6 drops an entry whose producer has recently sent the same id.

use codis_core::resp::{Limits, ProtocolError, RequestScanner, encode_command};

/// A deadline in the year 3000. Redis refuses those above 2^46.
const NEVER_MS: &[u8] = b"32503680000000";

/// Why a replay cannot continue.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum Stop {
    /// It continues after [`Replay::set_times`].
    #[error("the stream has a relative TTL, and no later cut")]
    NeedsTimes,
    /// The bytes are no commands.
    #[error("the stream is invalid: {0}")]
    Invalid(#[from] ProtocolError),
}

/// Rewrites a stream that arrives in pieces.
#[derive(Debug)]
pub struct Replay {
    scanner: RequestScanner,
    pending: Vec<u8>,
    /// The bytes of the stream that are not rewritten yet.
    left: u64,
    times: Vec<(u64, i64)>,
    sorted: Option<Vec<u8>>,
}

impl Replay {
    /// Creates one for a stream of `len` bytes.
    pub fn new(len: u64) -> Self {
        Self {
            scanner: scanner(),
            pending: Vec::new(),
            left: len,
            times: Vec::new(),
            sorted: None,
        }
    }

    /// Sets the cuts in order: the number of bytes after each, and its time.
    pub fn set_times(&mut self, times: Vec<(u64, i64)>) {
        self.times = times;
    }

    /// Returns true if the whole stream is rewritten.
    pub const fn is_done(&self) -> bool {
        self.left == 0
    }

    /// Returns the last key that `SORT` has stored from fields of hashes. A Valkey master hides
    /// an expired field from that command, and a replica does not.
    pub fn sorted_from_fields(&self) -> Option<&[u8]> {
        self.sorted.as_deref()
    }

    /// Takes the next bytes, and writes the commands that are complete.
    ///
    /// # Errors
    /// See [`Stop`].
    pub fn push(&mut self, bytes: &[u8], output: &mut Vec<u8>) -> Result<(), Stop> {
        self.pending.extend_from_slice(bytes);
        let (mut rest, mut words, mut outcome) = (&self.pending[..], Vec::new(), Ok(()));
        while let Some(len) = self.scanner.scan(rest)? {
            words.clear();
            words.extend(self.scanner.args().iter().map(|it| &rest[it.clone()]));
            let left = self.left.saturating_sub(len as u64);
            if let Some(ttl_ms) = relative_ttl_ms(&words) {
                let Some(cut) = self.times.get(self.times.partition_point(|it| it.0 > left)) else {
                    outcome = Err(Stop::NeedsTimes);
                    break;
                };
                let deadline = cut.1.saturating_add(ttl_ms).to_string();
                output.extend_from_slice(&rest[..len]);
                encode_command(output, &[b"PEXPIREAT", words[1], deadline.as_bytes()]);
            } else if !rewrite(&words, output) {
                output.extend_from_slice(&rest[..len]);
            }
            if let Some(key) = sorted_from_fields(&words) {
                self.sorted = Some(key.to_vec());
            }
            self.scanner.reset();
            (rest, self.left) = (&rest[len..], left);
        }
        self.pending.drain(..self.pending.len() - rest.len());
        outcome
    }
}

/// Returns a scanner without limits, as a server has accepted these commands.
pub(crate) fn scanner() -> RequestScanner {
    RequestScanner::new(Limits {
        array_len_max: 1 << 31,
        bulk_bytes_max: 1 << 40,
        ..Limits::default()
    })
}

fn is(word: &[u8], wanted: &str) -> bool {
    word.eq_ignore_ascii_case(wanted.as_bytes())
}

fn sorted_from_fields<'a>(command: &[&'a [u8]]) -> Option<&'a [u8]> {
    let options = command.get(2..).filter(|_| is(command[0], "SORT"))?;
    let has_field = |word: &&[u8]| word.windows(2).any(|it| it == b"->");
    let store = options.windows(2).rfind(|it| is(it[0], "STORE"))?;
    options.iter().any(has_field).then_some(store[1])
}

/// Writes the commands that replace this one. Returns false if it stays as it is.
fn rewrite(command: &[&[u8]], output: &mut Vec<u8>) -> bool {
    match *command {
        [name, ..]
            if ["PING", "PUBLISH", "REPLCONF"]
                .iter()
                .any(|it| is(name, it)) => {}
        [name, key, ref fields @ ..] if is(name, "HPERSIST") => {
            let extend: [&[u8]; 4] = [b"HPEXPIREAT", key, NEVER_MS, b"XX"];
            encode_command(output, &[&extend, fields].concat());
            encode_command(output, command);
        }
        [name, _, ref rest @ ..] if is(name, "HSETEX") => {
            // The condition has held at the master.
            let mut options = rest.iter().take_while(|it| !is(it, "FIELDS"));
            let Some(place) = options.position(|it| is(it, "FXX")) else {
                return false;
            };
            encode_command(
                output,
                &[&command[..place + 2], &rest[place + 1..]].concat(),
            );
        }
        [name, ..] if is(name, "XADD") => {
            let Some((option, id)) = idempotence(command) else {
                return false;
            };
            // The master replaces `*` with the id of the new entry. For a duplicate, it has added
            // nothing and sends the command as it was.
            if id != b"*" {
                encode_command(
                    output,
                    &[&command[..option.start], &command[option.end..]].concat(),
                );
            }
        }
        _ => return false,
    }
    true
}

/// Returns the place of `IDMP` or `IDMPAUTO` with its arguments in an `XADD`, and the entry's id.
fn idempotence<'a>(command: &[&'a [u8]]) -> Option<(std::ops::Range<usize>, &'a [u8])> {
    let (mut place, mut option) = (2, None);
    loop {
        let word = *command.get(place)?;
        let is_any = |names: &[&str]| names.iter().any(|name| is(word, name));
        place += if is_any(&["IDMP", "IDMPAUTO"]) {
            let length = if is(word, "IDMP") { 3 } else { 2 };
            option = Some(place..place + length);
            length
        } else if is_any(&["MAXLEN", "MINID", "LIMIT"]) {
            let has_sign = command
                .get(place + 1)
                .is_some_and(|it| matches!(*it, b"=" | b"~"));
            2 + usize::from(has_sign)
        } else if is_any(&["NOMKSTREAM", "KEEPREF", "DELREF", "ACKED"]) {
            1
        } else {
            // Any word may follow the id as a field.
            return Some((option?, word));
        };
    }
}

/// Returns the TTL that a command sets, if that counts from the time at which it runs.
pub(crate) fn relative_ttl_ms(command: &[&[u8]]) -> Option<i64> {
    let [name, _, first, options @ ..] = command else {
        return None;
    };
    let is_relative_dump =
        || is(name, "RESTORE") && !options.iter().skip(1).any(|it| is(it, "ABSTTL"));
    let (ttl, unit_ms) = if is(name, "SET") {
        options.windows(2).find_map(|it| {
            let unit_ms = is(it[0], "PX").then_some(1);
            Some((&it[1], unit_ms.or(is(it[0], "EX").then_some(1000))?))
        })?
    } else if is(name, "EXPIRE") || is(name, "SETEX") {
        (first, 1000)
    } else if is(name, "PEXPIRE") || is(name, "PSETEX") || is_relative_dump() {
        (first, 1)
    } else {
        return None;
    };
    let ttl: i64 = str::from_utf8(ttl).ok()?.parse().ok()?;
    ttl.checked_mul(unit_ms).filter(|it| *it > 0)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn stream(lines: &str) -> Vec<u8> {
        let mut bytes = Vec::new();
        for line in lines.split("; ") {
            encode_command(&mut bytes, &Vec::from_iter(line.split(' ')));
        }
        bytes
    }

    fn replayed(input: &[u8], times: &[(u64, i64)]) -> Option<Vec<u8>> {
        let (mut replay, mut output) = (Replay::new(input.len() as u64), Vec::new());
        for piece in input.chunks(7) {
            if replay.push(piece, &mut output) == Err(Stop::NeedsTimes) {
                replay.set_times(times.to_vec());
                replay.push(&[], &mut output).unwrap();
            }
        }
        replay.is_done().then_some(output)
    }

    #[test]
    fn a_relative_ttl_counts_from_the_next_cut() {
        let later = "set b EX px 7; RESTORE c 0 x; SET d v PXAT 5; HSETEX h FXX FIELDS 1 FXX v";
        let times = [(stream(later).len() as u64, 100), (0, 200)];
        let output = replayed(&stream(&format!("EXPIRE a 2; {later}")), &times);
        let expected = "EXPIRE a 2; PEXPIREAT a 2100; set b EX px 7; PEXPIREAT b 207; \
                        RESTORE c 0 x; SET d v PXAT 5; HSETEX h FIELDS 1 FXX v";
        assert_eq!(output.unwrap(), stream(expected));
    }

    #[test]
    fn the_master_has_decided_which_entries_are_duplicates() {
        let input = "XADD s IDMPAUTO p 1-0 f v; XADD s MAXLEN = 5 idmp p i ACKED 2-0 f v; \
                     XADD s IDMPAUTO p * f v; XADD s IDMP p i MAXLEN ~ 5 * f v; \
                     XADD s 3-0 IDMPAUTO v f v";
        let expected = "XADD s 1-0 f v; XADD s MAXLEN = 5 ACKED 2-0 f v; XADD s 3-0 IDMPAUTO v f v";
        assert_eq!(replayed(&stream(input), &[]).unwrap(), stream(expected));
    }

    proptest! {
        #[test]
        fn other_commands_stay_and_a_part_is_refused(
            arguments in prop::collection::vec(any::<Vec<u8>>(), 0..4),
            end: prop::sample::Index,
        ) {
            let mut input = Vec::new();
            encode_command(&mut input, &[vec![b"RPUSH".to_vec()], arguments].concat());
            prop_assert_eq!(&replayed(&input, &[(0, 0)]).unwrap(), &input);
            let part = &input[..1 + end.index(input.len() - 1)];
            prop_assert!(replayed(part, &[(0, 0)]).is_none());
        }
    }
}
