//! Predicts what a request costs its server, from earlier requests.
//!
//! Each command and script has a mean. An expensive request is also remembered by its bytes, so a
//! hot key is known whichever client asks for it, and does not raise the mean of its command. A
//! session that uses a command much more cheaply than the others gets a mean of its own.

use std::hash::{DefaultHasher, Hash, Hasher};

use crate::data::backend::retry;

/// The most commands and scripts with a mean of their own.
const KINDS_MAX: usize = 64;
/// The places for expensive requests. A newer request replaces the one in its place.
const EXPENSIVE_MAX: usize = 256;
/// The places for the means of sessions, which are replaced in the same way.
const OWN_MAX: usize = 256;
/// From this execution time or reply size on, a request is remembered.
const EXPENSIVE: Usage = Usage {
    micros: 5_000,
    reply_bytes: 64 * 1024,
};
/// How long the requests of a command are looked up after its last expensive one.
const EXPENSIVE_FOR: u64 = 600_000_000;
/// What is assumed of a command that has not been measured.
const UNKNOWN: Usage = Usage {
    micros: 250,
    reply_bytes: 128,
};
/// The size that stands for the constant work of each request.
const OVERHEAD_BYTES: usize = 32;
/// A request that is expected to take this long is always timed.
const SLOW_MICROS: u32 = 1_000;
/// Of other requests, one for each command is timed in this period.
const TIMING_PERIOD: u64 = 5_000;
/// Longer execution times count as this, so that a step of the server's clock is soon forgotten.
const MICROS_MAX: u32 = 1_000_000;
/// The bytes at the start of a request, or of a script, that identify it.
const PREFIX_BYTES: usize = 256;
/// The nanoseconds that any request takes, besides its execution and its bytes.
pub(super) const REQUEST_NANOS: u64 = 2_000;
/// A command is *steady* once this many timings in a row were at most [`STEADY_MICROS`].
const STEADY_TIMINGS: u8 = 3;
const STEADY_MICROS: u32 = 50;
/// The bit that makes a letter lower case, for each of 8 bytes.
const LOWER_CASE: u64 = u64::from_le_bytes([0x20; 8]);

/// What a request takes of the window.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Cost {
    /// Its execution time, or 0 if that depends only on its bytes.
    pub micros: u32,
    /// Its size and that of its reply.
    pub bytes: u32,
}

impl Cost {
    #[inline]
    pub(super) fn bytes_of(request: usize, reply: usize) -> u32 {
        u32::try_from(request + reply + OVERHEAD_BYTES).unwrap_or(u32::MAX)
    }
}

/// The prediction for one request.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Estimate {
    pub(super) cost: Cost,
    /// The index of its command.
    kind: u8,
    /// It is based on the same request, not on a mean.
    is_known: bool,
    /// Its command has repeatedly measured as fast.
    pub(super) is_steady: bool,
    /// The server may close the link because of it.
    pub breaks_link: bool,
}

impl Estimate {
    /// Returns how long it occupies a link on which a byte takes `byte_nanos`, in nanoseconds.
    #[inline]
    pub(crate) const fn weight(self, byte_nanos: u64) -> u64 {
        REQUEST_NANOS + self.cost.micros as u64 * 1000 + self.cost.bytes as u64 * byte_nanos
    }

    /// Returns it with at most `bytes`, unless this very request is known to need more.
    pub(crate) fn at_most(mut self, bytes: usize) -> Self {
        if !self.is_known {
            self.cost.bytes = self.cost.bytes.min(Cost::bytes_of(bytes, 0));
        }
        self
    }

    /// Returns its execution time.
    pub(crate) const fn micros(self) -> u64 {
        self.cost.micros as u64
    }

    pub(super) const fn is_slow(self) -> bool {
        self.cost.micros >= SLOW_MICROS
    }
}

/// Identifies a request after its bytes are gone.
#[derive(Clone, Copy, Debug)]
pub(super) struct Subject {
    kind: usize,
    fingerprint: u64,
}

impl Subject {
    pub(super) fn new(estimate: Estimate, raw: &[u8]) -> Self {
        let mut hasher = DefaultHasher::new();
        (raw.len(), &raw[..raw.len().min(PREFIX_BYTES)]).hash(&mut hasher);
        Self {
            kind: estimate.kind.into(),
            fingerprint: hasher.finish(),
        }
    }

    const fn place(self) -> usize {
        self.fingerprint as usize % EXPENSIVE_MAX
    }
}

#[derive(Clone, Copy, Debug, Default)]
struct Usage {
    micros: u32,
    reply_bytes: u32,
}

/// A command, a script, or the transactions that start with one command.
#[derive(Debug)]
struct Kind {
    id: u64,
    mean: Usage,
    /// The mean execution time is measured, not assumed.
    is_measured: bool,
    /// How many of the last timings were fast.
    fast_timings: u8,
    next_timing: u64,
    has_expensive_until: u64,
}

#[derive(Clone, Copy, Debug, Default)]
struct Expensive {
    fingerprint: u64,
    last: Usage,
    breaks_link: bool,
}

/// The mean execution time of one command for one session.
#[derive(Clone, Copy, Debug, Default)]
struct Own {
    session: u64,
    /// The id of the command.
    kind: u64,
    micros: u32,
}

impl Own {
    const fn place(session: u64, kind: u64) -> usize {
        (mix(kind, session.wrapping_mul(0x9e37_79b9_7f4a_7c15)) >> 32) as usize % OWN_MAX
    }
}

/// What one connection has learnt.
#[derive(Debug, Default)]
pub(crate) struct Costs {
    kinds: Vec<Kind>,
    /// Empty until the first expensive request.
    expensive: Vec<Expensive>,
    /// Empty until the first session differs from the others.
    own: Vec<Own>,
    /// The server lacks or denies `TIME`, so only sizes count.
    lacks_clock: bool,
    /// Until then, several large replies together may make the server close the link.
    has_limit_until: u64,
}

impl Costs {
    /// Predicts the cost of an encoded request.
    #[inline(always)]
    pub(crate) fn estimate(&mut self, raw: &[u8], now: u64) -> Estimate {
        let id = kind_id(raw);
        let index = self.kinds.iter().position(|kind| kind.id == id);
        let index = index.unwrap_or_else(|| self.add_kind(id, raw));
        let kind = &self.kinds[index];
        let mean = Estimate {
            cost: self.cost_of(raw, kind.mean),
            kind: index as u8,
            is_known: false,
            is_steady: kind.fast_timings >= STEADY_TIMINGS,
            breaks_link: false,
        };
        if now < kind.has_expensive_until {
            self.look_up(mean, raw, now)
        } else {
            mean
        }
    }

    /// Lowers an estimate to what its command has taken for this session.
    #[inline]
    pub(crate) fn for_session(&self, mut estimate: Estimate, session: u64) -> Estimate {
        if estimate.cost.micros > STEADY_MICROS && !estimate.is_known {
            let kind = self.kinds[usize::from(estimate.kind)].id;
            let own = self.own.get(Own::place(session, kind));
            if let Some(own) = own.filter(|own| (own.session, own.kind) == (session, kind)) {
                estimate.cost.micros = estimate.cost.micros.min(own.micros);
            }
        }
        estimate
    }

    #[inline]
    fn cost_of(&self, raw: &[u8], usage: Usage) -> Cost {
        Cost {
            micros: if self.lacks_clock { 0 } else { usage.micros },
            bytes: Cost::bytes_of(raw.len(), usage.reply_bytes as usize),
        }
    }

    #[inline(never)]
    fn look_up(&self, mean: Estimate, raw: &[u8], now: u64) -> Estimate {
        self.find(Subject::new(mean, raw))
            .map_or(mean, |known| Estimate {
                cost: self.cost_of(raw, known.last),
                is_known: true,
                breaks_link: known.breaks_link
                    || (now < self.has_limit_until
                        && known.last.reply_bytes >= EXPENSIVE.reply_bytes),
                ..mean
            })
    }

    fn find(&self, subject: Subject) -> Option<&Expensive> {
        let entry = self.expensive.get(subject.place());
        entry.filter(|entry| entry.fingerprint == subject.fingerprint)
    }

    #[cold]
    fn add_kind(&mut self, id: u64, raw: &[u8]) -> usize {
        let is_cheap = retry::is_cheap_command(next_word(raw).0);
        let kind = Kind {
            id,
            mean: Usage {
                micros: if is_cheap { 0 } else { UNKNOWN.micros },
                ..UNKNOWN
            },
            is_measured: false,
            fast_timings: 0,
            next_timing: 0,
            has_expensive_until: 0,
        };
        if self.kinds.len() < KINDS_MAX {
            self.kinds.push(kind);
            return self.kinds.len() - 1;
        }
        // Replies in flight then count for the wrong command, which later ones correct.
        let index = (id >> 56) as usize % KINDS_MAX;
        self.kinds[index] = kind;
        index
    }

    pub(super) const fn set_has_clock(&mut self, has_clock: bool) {
        self.lacks_clock = !has_clock;
    }

    /// Returns true if a request is to be timed. With `is_late`, the estimates have proved wrong.
    pub(super) fn start_timing(&mut self, estimate: Estimate, is_late: bool, now: u64) -> bool {
        let kind = &mut self.kinds[usize::from(estimate.kind)];
        let is_due = now >= kind.next_timing;
        if is_due {
            kind.next_timing = now + TIMING_PERIOD;
        }
        is_due || is_late || estimate.is_slow()
    }

    /// Records the size of a reply.
    #[inline]
    pub(super) fn handle_size(&mut self, estimate: Estimate, raw: &[u8], len: usize, now: u64) {
        let len = u32::try_from(len).unwrap_or(u32::MAX);
        if estimate.is_known || len >= EXPENSIVE.reply_bytes {
            let (entry, was_known) = self.remember(Subject::new(estimate, raw), now);
            (entry.last.reply_bytes, entry.breaks_link) = (len, false);
            if was_known {
                return;
            }
        }
        let mean = &mut self.kinds[usize::from(estimate.kind)].mean;
        mean.reply_bytes = blend(mean.reply_bytes, len);
    }

    /// Records an execution time of a request of `session`.
    pub(super) fn handle_time(&mut self, subject: Subject, session: u64, micros: u64, now: u64) {
        let micros = micros.clamp(1, MICROS_MAX.into()) as u32;
        self.handle_own_time(subject, session, micros);
        let fast_timings = &mut self.kinds[subject.kind].fast_timings;
        *fast_timings = match micros <= STEADY_MICROS {
            true => fast_timings.saturating_add(1),
            false => 0,
        };
        if micros >= EXPENSIVE.micros || self.find(subject).is_some() {
            let (entry, _) = self.remember(subject, now);
            let before = std::mem::replace(&mut entry.last.micros, micros);
            if before >= EXPENSIVE.micros {
                return;
            }
        }
        let kind = &mut self.kinds[subject.kind];
        kind.mean.micros = match std::mem::replace(&mut kind.is_measured, true) {
            true => blend(kind.mean.micros, micros),
            false => micros,
        };
    }

    /// Only a session that differs takes a place, so that a crowd of others does not evict it.
    fn handle_own_time(&mut self, subject: Subject, session: u64, micros: u32) {
        let Kind { id: kind, mean, .. } = self.kinds[subject.kind];
        let place = Own::place(session, kind);
        match self.own.get_mut(place) {
            Some(own) if (own.session, own.kind) == (session, kind) => {
                own.micros = blend(own.micros, micros);
            }
            Some(_) | None if micros < mean.micros / 2 && mean.micros > STEADY_MICROS => {
                self.own.resize(OWN_MAX, Own::default());
                self.own[place] = Own {
                    session,
                    kind,
                    micros,
                };
            }
            Some(_) | None => {}
        }
    }

    /// Records that the server has closed a link for the same reads again.
    pub(crate) const fn handle_output_limit(&mut self, now: u64) {
        self.has_limit_until = now + EXPENSIVE_FOR;
    }

    /// Records that the server may have closed a link because of this request.
    pub(crate) fn handle_broken_link(&mut self, raw: &[u8], now: u64) {
        let subject = Subject::new(self.estimate(raw, now), raw);
        self.remember(subject, now).0.breaks_link = true;
    }

    /// Returns the entry of an expensive request, and whether it has existed before.
    #[inline(never)]
    fn remember(&mut self, subject: Subject, now: u64) -> (&mut Expensive, bool) {
        let was_known = self.find(subject).is_some();
        let kind = &mut self.kinds[subject.kind];
        kind.has_expensive_until = now + EXPENSIVE_FOR;
        self.expensive.resize(EXPENSIVE_MAX, Expensive::default());
        let entry = &mut self.expensive[subject.place()];
        if !was_known {
            *entry = Expensive {
                fingerprint: subject.fingerprint,
                last: kind.mean,
                breaks_link: false,
            };
        }
        (entry, was_known)
    }
}

/// Moves a mean by a quarter towards a sample.
#[inline]
const fn blend(mean: u32, sample: u32) -> u32 {
    ((mean as u64 * 3 + sample as u64) / 4) as u32
}

/// Hashes the name of the command. For `EVAL`, `FCALL` and `MULTI`, the next word counts too.
#[inline]
fn kind_id(raw: &[u8]) -> u64 {
    short_kind_id(raw).unwrap_or_else(|| any_kind_id(raw))
}

/// The fast path of [`kind_id`] for most requests: up to nine words, and a name of up to 8 bytes.
#[inline]
pub(super) fn short_kind_id(raw: &[u8]) -> Option<u64> {
    let [_, _, _, _, b'$', len @ b'2'..=b'8', b'\r', _, name @ ..] = *raw.first_chunk::<16>()?
    else {
        return None;
    };
    let name_bits = u64::MAX >> (64 - 8 * (len - b'0'));
    let name = u64::from_le_bytes(name) & name_bits;
    (!is_qualified(name)).then(|| mix(0, name))
}

#[inline(never)]
pub(super) fn any_kind_id(raw: &[u8]) -> u64 {
    let pack = |bytes: &[u8]| {
        bytes
            .iter()
            .rfold(0, |word, byte| word << 8 | u64::from(*byte))
    };
    let hash = |id, word: &[u8]| {
        word.chunks(8)
            .take(PREFIX_BYTES / 8)
            .map(pack)
            .fold(id, mix)
    };
    let (name, rest) = next_word(raw);
    if name.get(..2).map(pack).is_some_and(is_qualified) {
        hash(hash(0, name), next_word(rest).0)
    } else {
        hash(0, name)
    }
}

/// Returns true if the next word decides what a command with this start of its name costs.
#[inline]
const fn is_qualified(name: u64) -> bool {
    let [first, second, ..] = (name | LOWER_CASE).to_le_bytes();
    matches!(&[first, second], b"ev" | b"fc" | b"mu")
}

/// Adds 8 bytes to a hash, regardless of their case.
#[inline]
const fn mix(id: u64, bytes: u64) -> u64 {
    (id.rotate_left(29) ^ (bytes | LOWER_CASE)).wrapping_mul(0x9e37_79b9_7f4a_7c15)
}

/// Returns the first bulk string and what follows it; both are empty if there is none.
#[inline]
pub(crate) fn next_word(raw: &[u8]) -> (&[u8], &[u8]) {
    let mut bytes = raw.iter();
    bytes.find(|byte| **byte == b'$');
    let digits = bytes.by_ref().take_while(|byte| byte.is_ascii_digit());
    let len = digits.fold(0_usize, |len, digit| {
        len.wrapping_mul(10).wrapping_add(usize::from(digit - b'0'))
    });
    // The digits have ended at CR, which leaves LF.
    bytes.next();
    bytes.as_slice().split_at_checked(len).unwrap_or_default()
}
