//! The cursor of `SCAN` (`docs/design/0024-the-cursor-of-scan.md`).
//!
//! Groups are scanned one after the other. The cursor holds the whole state of a scan, so any proxy
//! can continue it, and has 53 bits, so JavaScript clients can keep it in a number. It claims that
//! the keys of all groups before its own have been returned, and those of its own group up to the
//! server's cursor. [`decode`] moves it back as far as changes of the table have made that untrue.
//!
//! If the dashboard numbers groups and arrivals, the cursor has the fields `INDEX`, `ARRIVAL` and
//! `EPOCH`. Otherwise `HASHED` is set, and it has `RANK` and `HASH`.

#[cfg(test)]
mod tests;

use super::owners::Owner;

/// A range of bits of the cursor.
#[derive(Clone, Copy)]
struct Field {
    shift: u32,
    bits: u32,
}

const SERVER: Field = Field::new(0, 26);
const EPOCH: Field = Field::new(26, 8);
const ARRIVAL: Field = Field::new(34, 10);
const INDEX: Field = Field::new(44, 8);
const HASH: Field = Field::new(26, 16);
const RANK: Field = Field::new(42, 10);
const HASHED: Field = Field::new(52, 1);

impl Field {
    const fn new(shift: u32, bits: u32) -> Self {
        Self { shift, bits }
    }

    const fn max(self) -> u64 {
        (1 << self.bits) - 1
    }

    const fn get(self, cursor: u64) -> u64 {
        (cursor >> self.shift) & self.max()
    }

    /// Returns the low bits of `value` in the place of this field.
    const fn put(self, value: u64) -> u64 {
        (value & self.max()) << self.shift
    }
}

/// Where a scan continues.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Position {
    /// An index into the owners.
    pub rank: usize,
    /// The cursor for the master of that owner.
    pub server: u64,
}

impl Position {
    const fn start_of(rank: usize) -> Self {
        Self { rank, server: 0 }
    }

    /// Returns true if a cursor can express progress from here to the server's cursor `next`.
    ///
    /// A server counts with reversed bits, so dropping the high bits of its cursor repeats a few
    /// buckets and skips none.
    pub(crate) const fn is_passed_by(self, next: u64) -> bool {
        next == 0 || SERVER.put(next) != self.server
    }
}

/// Returns where `cursor` continues. A cursor that cannot be interpreted restarts the scan.
///
/// `owners` must not be empty, and none of their slots may be locked or migrating: such a slot
/// could still arrive with a number that is not above the newest one.
pub(super) fn decode(cursor: u64, owners: &[Owner]) -> Position {
    let found = match (is_numbered(owners), cursor >> HASHED.shift) {
        (true, 0) => decode_numbered(cursor, owners),
        (false, 1) => decode_hashed(cursor, owners),
        _ => None,
    };
    found.unwrap_or(Position::start_of(0))
}

fn decode_numbered(cursor: u64, owners: &[Owner]) -> Option<Position> {
    let (index, newest) = (INDEX.get(cursor), newest_arrival(owners));
    let changes = newest.wrapping_sub(ARRIVAL.get(cursor)) & ARRIVAL.max();
    // The table is older than the cursor, or so much newer that it cannot be distinguished.
    if changes > ARRIVAL.max() / 2 {
        return None;
    }
    let seen = newest.checked_sub(changes)?;
    let is_due = |it: &Owner| u64::from(it.index) >= index || u64::from(it.arrival) > seen;
    let rank = owners.iter().position(is_due)?;
    let owner = &owners[rank];
    if u64::from(owner.index) != index {
        // Without a change, the cursor's group would still own its slots.
        return (changes > 0).then_some(Position::start_of(rank));
    }
    // A server's cursor is valid only in the process that returned it.
    let has_same_master = owner.epoch.0 & EPOCH.max() == EPOCH.get(cursor);
    let continues = has_same_master && u64::from(owner.arrival) <= seen;
    let server = if continues { SERVER.get(cursor) } else { 0 };
    Some(Position { rank, server })
}

fn decode_hashed(cursor: u64, owners: &[Owner]) -> Option<Position> {
    let (rank, server) = (RANK.get(cursor) as usize, SERVER.get(cursor));
    let is_same = rank < owners.len() && hash(owners) & HASH.max() == HASH.get(cursor);
    is_same.then_some(Position { rank, server })
}

/// Returns the cursor for the client after the master of `owners[rank]` has returned `next`.
pub(super) fn encode(rank: usize, next: u64, owners: &[Owner]) -> u64 {
    let rank = rank + usize::from(next == 0);
    let Some(owner) = owners.get(rank) else {
        return 0;
    };
    let state = if is_numbered(owners) {
        INDEX.put(owner.index.into())
            | ARRIVAL.put(newest_arrival(owners))
            | EPOCH.put(owner.epoch.0)
    } else {
        HASHED.put(1) | RANK.put(rank as u64) | HASH.put(hash(owners))
    };
    state | SERVER.put(next)
}

/// Returns true if each owner has an index of its own that fits into a cursor.
fn is_numbered(owners: &[Owner]) -> bool {
    let fits = |owner: &Owner| (1..=INDEX.max()).contains(&owner.index.into());
    owners.iter().all(fits) && owners.is_sorted_by(|one, next| one.index < next.index)
}

fn newest_arrival(owners: &[Owner]) -> u64 {
    let arrivals = owners.iter().map(|owner| u64::from(owner.arrival));
    arrivals.max().unwrap_or(0)
}

/// FNV-1a over the masters and their slots. Every proxy must compute the same value.
fn hash(owners: &[Owner]) -> u64 {
    let mut hash: u64 = 0xcbf2_9ce4_8422_2325;
    let mut add = |bytes: &[u8]| {
        for byte in bytes {
            hash = (hash ^ u64::from(*byte)).wrapping_mul(0x100_0000_01b3);
        }
    };
    for owner in owners {
        add(owner.address.as_bytes());
        add(&owner.epoch.0.to_le_bytes());
        for slot in &owner.slots {
            add(&slot.get().to_le_bytes());
        }
    }
    hash ^ (hash >> 16) ^ (hash >> 32) ^ (hash >> 48)
}
