//! Commands that are not in the table.

use super::keys::Args;
use super::row::{self, Row};

/// The row for unknown commands.
static UNKNOWN: Row = row::write("", -1, row::KEY);

/// The row for names that a server may take for another command, and for names with the prefix of
/// slot migration commands, which a newer server may support.
static REFUSED: Row = inspected(row::refuse(""));
const INTERNAL_PREFIX: &[u8] = b"SLOTS";

/// `STRALGO`, which only Redis 6 has.
static STRALGO: Row = inspected(UNKNOWN);

/// `STRALGO LCS ... KEYS key key ...`, by the number of words between `LCS` and `KEYS`.
static STRALGO_KEYS: [Row; 6] = [two(3), two(4), two(5), two(6), two(7), two(8)];

const fn inspected(row: Row) -> Row {
    Row {
        is_inspected: true,
        ..row
    }
}

const fn two(first: u8) -> Row {
    row::write("", -1, row::range(first, first as i8 + 1, 1))
}

/// Returns the row for a name that the table lacks.
#[cold]
pub(super) fn find(name: &[u8]) -> &'static Row {
    let start = name.get(..INTERNAL_PREFIX.len());
    if start.is_some_and(|it| it.eq_ignore_ascii_case(INTERNAL_PREFIX)) || name.contains(&0) {
        &REFUSED
    } else if name.eq_ignore_ascii_case(b"STRALGO") {
        &STRALGO
    } else {
        &UNKNOWN
    }
}

/// Returns the row for a request of `STRALGO`; `None` if its keys cannot be located for certain.
pub(super) fn stralgo<A: Args + ?Sized>(args: &A) -> Option<&'static Row> {
    let (mut at, mut row) = (2, &UNKNOWN);
    while at < args.count() {
        at += match &args.get(at).to_ascii_uppercase()[..] {
            b"KEYS" => {
                row = STRALGO_KEYS.get(at - 2)?;
                3
            }
            b"STRINGS" => 3,
            other if other.contains(&0) => return None,
            _ => 1,
        };
    }
    Some(row)
}
