//! The kinds of split commands, and which of their arguments are divided among the parts.

use std::ops::Range;

use codis_core::command::{Args, Split};

/// Each part repeats the options of `MSETEX`, so their number and their length are limited.
const OPTIONS_MAX: usize = 8;
const OPTION_BYTES_MAX: usize = 32;

/// How the replies of the parts become one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// `MGET`: arrays, interleaved in key order.
    Gather,
    /// `MSET`: the last `+OK`.
    Set,
    /// `MSETEX`: the last 1.
    SetEx,
    /// `DEL`, `EXISTS`, `UNLINK`, `TOUCH`: integers, summed.
    Count,
}

impl From<Split> for Kind {
    fn from(split: Split) -> Self {
        match split {
            Split::Mget => Self::Gather,
            Split::Mset => Self::Set,
            Split::MsetEx => Self::SetEx,
            Split::Del | Split::Unlink | Split::Exists | Split::Touch => Self::Count,
        }
    }
}

impl Kind {
    /// Arguments for one key.
    pub(crate) const fn stride(self) -> usize {
        match self {
            Self::Gather | Self::Count => 1,
            Self::Set | Self::SetEx => 2,
        }
    }

    /// Returns the indexes of the keys and values in a request of `count` arguments, of which
    /// `first` follows the name. The range is empty if `MSETEX` has a bad number of keys.
    pub fn words(self, count: usize, first: &[u8]) -> Range<usize> {
        if self != Self::SetEx {
            return 1..count;
        }
        let text = std::str::from_utf8(first).ok();
        let text = text.filter(|it| !it.starts_with(['0', '+']));
        let end = text.and_then(|it| it.parse::<usize>().ok()?.checked_add(1)?.checked_mul(2));
        2..end.filter(|end| *end <= count).unwrap_or(2)
    }

    /// Returns true if a request has whole keys, and its parts together do what it does.
    pub(crate) fn is_divisible<A: Args + ?Sized>(self, args: &A) -> bool {
        let words = self.words(args.count(), args.get(1));
        !words.is_empty()
            && words.len().is_multiple_of(self.stride())
            && only_expire(args, words.end)
    }
}

/// Returns true if the options from index `at` only set an expiry. Any other, such as `NX`, may
/// depend on all keys.
fn only_expire<A: Args + ?Sized>(args: &A, mut at: usize) -> bool {
    let mut options = at..args.count();
    if options.len() > OPTIONS_MAX || options.any(|it| args.get(it).len() > OPTION_BYTES_MAX) {
        return false;
    }
    while at < args.count() {
        at += match &args.get(at).to_ascii_uppercase()[..] {
            b"KEEPTTL" => 1,
            b"EX" | b"PX" | b"EXAT" | b"PXAT" => 2,
            _ => return false,
        };
    }
    true
}
