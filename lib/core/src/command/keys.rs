//! Which arguments of a command are keys.
//!
//! [`Keys`] is the specification of a command, and [`Keys::positions`] applies it to a request.
//! Most commands have one key at a fixed position, which needs no computation. A malformed request
//! (an invalid key count, or more keys than arguments) has no positions; it is forwarded, and the
//! server reports the error.

use std::iter::{Chain, StepBy, successors};
use std::ops::Range;
use std::option;

use crate::slot::SlotId;

/// Where the keys of a command are. Argument 0 is the name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Keys {
    /// The command has no keys.
    None,
    /// The argument with this index.
    One(u8),
    /// Every `step`-th argument from `first` to `last`.
    Range {
        /// The index of the first key.
        first: u8,
        /// The index of the last key. A negative one counts from the end: -1 is the last argument.
        last: i8,
        /// The distance between keys.
        step: u8,
    },
    /// Argument `count` is the number of keys, which follow it at every `step`-th argument.
    Counted {
        /// The index of an additional destination key; 0 if there is none.
        store: u8,
        /// The index of the key count.
        count: u8,
        /// The distance between keys.
        step: u8,
    },
    /// The first half of what follows the word `STREAMS`.
    Streams,
    /// Argument 1, and the argument after the last of `words`, if there is one.
    Stored {
        /// The index of the first option.
        from: u8,
        /// Options that name a destination, in upper case.
        words: &'static [&'static str],
        /// Other options with their number of values, so that no value is mistaken for an option.
        valued: &'static [(&'static str, u8)],
        /// The options among `valued` whose value is a pattern that selects more keys.
        patterns: &'static [&'static str],
    },
}

/// The arguments of a request, name first.
pub trait Args {
    /// Returns the number of arguments, including the name.
    fn count(&self) -> usize;

    /// Returns an argument, or an empty slice if the index is out of range.
    fn get(&self, index: usize) -> &[u8];
}

impl<T: AsRef<[u8]>> Args for [T] {
    fn count(&self) -> usize {
        self.len()
    }

    fn get(&self, index: usize) -> &[u8] {
        self.get(index).map_or(&[], AsRef::as_ref)
    }
}

/// Indexes of keys in the order in which Redis lists them.
pub(crate) type Positions =
    Chain<Chain<option::IntoIter<usize>, StepBy<Range<usize>>>, option::IntoIter<usize>>;

impl Keys {
    /// Returns true if a request may have several keys.
    pub const fn may_be_several(self) -> bool {
        !matches!(self, Self::None | Self::One(_))
    }

    /// Returns the index of the argument that routes a request: a key, or argument 1 for a command
    /// without keys. Returns 0 if that depends on the request.
    pub const fn route(self) -> u8 {
        match self {
            Self::None | Self::Stored { .. } => 1,
            Self::One(key) => key,
            Self::Range { first, .. } => first,
            Self::Counted { count, .. } => count + 1,
            Self::Streams => 0,
        }
    }

    /// The indexes of all keys of a request; `None` when it is malformed.
    pub fn positions<A: Args + ?Sized>(self, args: &A) -> Option<Positions> {
        let len = args.count();
        match self {
            Self::None => Some(positions(None, 0..0, 1, None)),
            Self::One(key) => {
                let key = usize::from(key);
                Some(positions(None, key.min(len)..len.min(key + 1), 1, None))
            }
            Self::Range { first, last, step } => {
                let end = match usize::try_from(last) {
                    Ok(last) => len.min(last + 1),
                    Err(_) => (len + 1).saturating_sub(usize::from(last.unsigned_abs())),
                };
                let first = usize::from(first).min(end);
                Some(positions(None, first..end, step, None))
            }
            Self::Counted { store, count, step } => {
                let (count, step) = (usize::from(count), usize::from(step));
                let first = count + 1;
                let end = counted(args.get(count))?
                    .checked_mul(step)?
                    .checked_add(first)
                    .filter(|end| *end <= len)?;
                let store = (store > 0).then_some(usize::from(store));
                Some(positions(store, first..end, step as u8, None))
            }
            Self::Streams => {
                let first = self.last_option(args, &["STREAMS"])? + 1;
                let half = (len - first) / 2;
                let even = (len - first).is_multiple_of(2) && half > 0;
                even.then(|| positions(None, first..first + half, 1, None))
            }
            Self::Stored { words, .. } => {
                let stored = self.last_option(args, words).map(|option| option + 1);
                let stored = stored.filter(|key| *key < len);
                let first = 1.min(len)..len.min(2);
                Some(positions(None, first, 1, stored))
            }
        }
    }

    /// Returns true if a pattern in the request may select keys outside `slot`.
    pub(super) fn has_stray_patterns<A: Args + ?Sized>(self, args: &A, slot: SlotId) -> bool {
        let Self::Stored { patterns, .. } = self else {
            return false;
        };
        let has_pattern = |at: &usize| patterns.iter().any(|word| is(args, *at, word));
        let mut options = self.options(args).filter(has_pattern);
        options.any(|option| is_stray(args.get(option + 1), slot))
    }

    /// Returns the indexes of the options of a command whose keys depend on them, without their
    /// values. An unknown option counts as one word, so that none after it is missed.
    pub fn options<A: Args + ?Sized>(self, args: &A) -> impl Iterator<Item = usize> {
        let (first, stores, valued) = match self {
            Self::Streams => (1, &[][..], STREAM_OPTIONS),
            Self::Stored {
                from,
                words,
                valued,
                ..
            } => (usize::from(from), words, valued),
            Self::None | Self::One(_) | Self::Range { .. } | Self::Counted { .. } => {
                (args.count(), &[][..], &[][..])
            }
        };
        let next = move |&at: &usize| {
            let is_store = stores.iter().any(|word| is(args, at, word));
            let option = valued.iter().find(|(word, _)| is(args, at, word));
            let values = option.map_or(usize::from(is_store), |(_, values)| usize::from(*values));
            let is_last = matches!(self, Self::Streams) && is(args, at, "STREAMS");
            (!is_last).then_some(at + 1 + values)
        };
        successors(Some(first), next).take_while(|at| *at < args.count())
    }

    /// Returns the index of the last option among `words`, which is the one that a server uses.
    fn last_option<A: Args + ?Sized>(self, args: &A, words: &[&str]) -> Option<usize> {
        let is_wanted = |at: &usize| words.iter().any(|word| is(args, *at, word));
        self.options(args).filter(is_wanted).last()
    }

    /// The index of the argument that routes a request, which may be beyond its end.
    pub(super) fn route_of<A: Args + ?Sized>(self, args: &A) -> usize {
        match self {
            // A request without keys is routed like an empty key.
            Self::Streams => {
                let option = self.last_option(args, &["STREAMS"]);
                option.map_or(args.count(), |at| at + 1)
            }
            Self::None
            | Self::One(_)
            | Self::Range { .. }
            | Self::Counted { .. }
            | Self::Stored { .. } => usize::from(self.route()),
        }
    }
}

fn positions(
    first: Option<usize>,
    range: Range<usize>,
    step: u8,
    last: Option<usize>,
) -> Positions {
    let range = range.step_by(usize::from(step.max(1)));
    first.into_iter().chain(range).chain(last)
}

/// Parses a key count as strictly as Redis: no sign, space or leading zero.
fn counted(digits: &[u8]) -> Option<usize> {
    let plain = digits == b"0"
        || (digits.first().is_some_and(|first| *first != b'0')
            && digits.iter().all(u8::is_ascii_digit));
    let text = std::str::from_utf8(digits).ok().filter(|_| plain)?;
    text.parse().ok()
}

fn is<A: Args + ?Sized>(args: &A, index: usize, word: &str) -> bool {
    args.get(index).eq_ignore_ascii_case(word.as_bytes())
}

/// Returns true if a pattern may select keys outside `slot`. All its keys are in one slot if a hash
/// tag precedes the `*`; without a `*` it selects no keys.
fn is_stray(pattern: &[u8], slot: SlotId) -> bool {
    let Some(star) = memchr::memchr(b'*', pattern) else {
        return false;
    };
    let fixed = &pattern[..star];
    let open = memchr::memchr(b'{', fixed);
    let has_tag = open.is_some_and(|open| memchr::memchr(b'}', &fixed[open..]).is_some());
    !has_tag || SlotId::of_key(fixed) != slot
}

/// The options of `XREAD` and `XREADGROUP` that have values, with their number.
const STREAM_OPTIONS: &[(&str, u8)] = &[("BLOCK", 1), ("CLAIM", 1), ("COUNT", 1), ("GROUP", 2)];

/// Returns the index of the option `BLOCK` in an `XREAD` or `XREADGROUP` request.
pub fn block_option<A: Args + ?Sized>(args: &A) -> Option<usize> {
    Keys::Streams.last_option(args, &["BLOCK"])
}

/// Returns the index of the option `GROUP` in an `XREADGROUP` request.
pub fn group_option<A: Args + ?Sized>(args: &A) -> Option<usize> {
    Keys::Streams.last_option(args, &["GROUP"])
}

#[cfg(test)]
mod tests;
