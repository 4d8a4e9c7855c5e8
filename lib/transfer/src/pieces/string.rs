//! Large strings, such as bitmaps, which are read from the first byte to the last.
//!
//! Writes to the copied part are forwarded. What they do to later bytes is overwritten by a later
//! piece.

use std::ops::Range;

use codis_core::command::Args;

use super::{Followed, PIECE_BYTES};
use crate::meaning::number;

/// A field of `BITFIELD` touches at most this many bytes.
const FIELD_BYTES: u64 = 9;

/// The part of a string that the target has.
#[derive(Clone, Debug, Default)]
pub(crate) struct Prefix {
    len: u64,
}

impl Prefix {
    /// Follows a command. `None` if it may replace the string.
    pub(crate) fn follow<A: Args + ?Sized>(&mut self, args: &A) -> Option<Followed> {
        let first: u64 = match args.get(0).to_ascii_uppercase().as_slice() {
            b"APPEND" => return Some(Followed::Noted),
            b"SETRANGE" => number(args.get(2))?,
            b"SETBIT" => number::<u64>(args.get(2))? / 8,
            b"BITFIELD" => self.follow_fields(args)?,
            _ => return None,
        };
        Some(if first < self.len {
            Followed::Forward
        } else {
            Followed::Noted
        })
    }

    /// Returns the first byte of all fields. The target would compute a wrong value for a field
    /// that it has only in part, so such a field is read again.
    fn follow_fields<A: Args + ?Sized>(&mut self, args: &A) -> Option<u64> {
        let is_write =
            |at: &usize| matches!(&args.get(*at).to_ascii_uppercase()[..], b"SET" | b"INCRBY");
        let mut first = u64::MAX;
        for at in (2..args.count()).filter(is_write) {
            let bits: u64 = number(args.get(at + 1).get(1..)?)?;
            let start = match args.get(at + 2) {
                [b'#', index @ ..] => bits.checked_mul(number(index)?)?,
                offset => number(offset)?,
            };
            if start.checked_add(bits)?.div_ceil(8) > self.len {
                self.len = self.len.min(start / 8);
            }
            first = first.min(start / 8);
        }
        Some(first)
    }

    /// The bytes to read next. They overlap the prefix, which may lose a field meanwhile.
    pub(crate) const fn plan(&self) -> Range<u64> {
        self.len.saturating_sub(FIELD_BYTES)..self.len + PIECE_BYTES as u64
    }

    /// The target has got `len` bytes of a range. Returns whether it has the whole string.
    pub(crate) const fn extend(&mut self, range: &Range<u64>, len: usize) -> bool {
        if range.start > self.len {
            return false;
        }
        self.len = range.start + len as u64;
        self.len < range.end
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use Followed::{Forward, Noted};

    #[test]
    fn writes_to_the_prefix_are_forwarded_and_a_field_across_its_end_is_read_again() {
        for (command, followed, len) in [
            ("SETBIT k 799 1", Some(Forward), 100),
            ("SETBIT k 800 1", Some(Noted), 100),
            ("SETRANGE k 99 abc", Some(Forward), 100),
            ("APPEND k abc", Some(Noted), 100),
            ("BITFIELD set INCRBY u16 #49 1", Some(Forward), 100),
            ("BITFIELD k GET u8 0 INCRBY u16 #50 1", Some(Noted), 100),
            ("bitfield k OVERFLOW SAT incrby i16 785 1", Some(Noted), 98),
            ("BITFIELD k SET u9 792 1 SET u1 0 1", Some(Forward), 99),
            ("SET k v", None, 100),
        ] {
            let (mut prefix, words) = (Prefix { len: 100 }, command.split(' ').collect::<Vec<_>>());
            assert_eq!(prefix.follow(words.as_slice()), followed, "{command}");
            assert_eq!(prefix.len, len, "{command}");
        }
    }

    #[test]
    fn a_piece_that_leaves_a_gap_does_not_count() {
        let mut prefix = Prefix { len: 100 };
        assert!(!prefix.extend(&(101..200), 5));
        assert!(!prefix.extend(&(100..200), 100));
        assert!(prefix.extend(&(200..300), 0));
    }
}
