//! The phases of a pass.
//!
//! ```text
//! Gathering --> Snapshot ------------> Draining --> CatchingUp
//!     |            | abandoned           ^
//!     +--------> Scanning ---------------+
//! ```

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use codis_core::time::Time;

use crate::ledger::Key;
use crate::read::Read;
use crate::scan::Page;

/// A sparse scan collects this many keys before they are read.
const FOUND_MIN: usize = 100;
/// Keys are sparse if less than one of this many is wanted.
pub(crate) const SPARSE_BELOW: usize = 8;

/// What a pass is doing.
#[derive(Debug)]
pub(crate) enum Phase {
    /// It collects requests for slots; `None` before the first one.
    Gathering(Option<Window>),
    /// It takes the keys from a snapshot.
    Snapshot {
        /// The last key so far. The target may have only some of its elements.
        last: Option<Key>,
    },
    /// It finds the keys by `SCAN`.
    Scanning(Scan),
    /// All keys are found, and the last ones are being read.
    Draining,
    /// All keys are at the targets, but not at their replicas.
    CatchingUp(CatchUp),
}

impl Phase {
    /// Starts to scan these databases.
    pub(super) fn scan(dbs: VecDeque<u32>) -> Self {
        if dbs.is_empty() {
            return Self::Draining;
        }
        Self::Scanning(Scan {
            dbs,
            cursor: "0".to_owned(),
            is_sparse: false,
            is_in_flight: false,
            found: Vec::new(),
        })
    }

    /// Returns true if the pass may still find keys.
    pub(crate) const fn is_searching(&self) -> bool {
        matches!(self, Self::Snapshot { .. } | Self::Scanning(_))
    }
}

/// The time in which a pass accepts more slots.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Window {
    /// When the first request arrived.
    pub opened: Time,
    /// When the pass may begin.
    pub closes: Time,
}

/// The wait for the replicas of the targets.
#[derive(Debug)]
pub(crate) struct CatchUp {
    pub began: Time,
    /// When they are checked next.
    pub due: Time,
    pub goals: Goals,
}

/// The offset that the replicas of each target must reach; `None` until a check has set it.
pub(crate) type Goals = BTreeMap<usize, Option<u64>>;

/// The position of a scan.
#[derive(Debug)]
pub(super) struct Scan {
    /// The databases that are left.
    dbs: VecDeque<u32>,
    /// The cursor in the first of them.
    cursor: String,
    /// Most scanned keys belong to other slots.
    is_sparse: bool,
    /// The reply to the last `SCAN` is outstanding.
    is_in_flight: bool,
    /// Scanned keys whose read is not queued yet.
    found: Vec<Bytes>,
}

impl Scan {
    /// Returns the read of the next page, unless one is in flight.
    pub(crate) fn next_read(&mut self) -> Option<Read> {
        let db = *self.dbs.front().filter(|_| !self.is_in_flight)?;
        self.is_in_flight = true;
        Some(Read::Scan {
            db,
            cursor: self.cursor.clone(),
            is_sparse: self.is_sparse,
        })
    }

    /// Advances past a page. Returns the keys that are due to be read.
    pub(super) fn advance(&mut self, page: Page) -> Vec<Bytes> {
        self.is_sparse = is_sparse(&page);
        self.is_in_flight = false;
        self.found.extend(page.keys);
        self.cursor = page.cursor;
        if self.cursor == "0" {
            self.dbs.pop_front();
        } else if self.is_sparse && self.found.len() < FOUND_MIN {
            return Vec::new();
        }
        std::mem::take(&mut self.found)
    }

    /// Returns true after the last page of the last database.
    pub(super) fn is_done(&self) -> bool {
        self.dbs.is_empty()
    }
}

/// Returns true if most keys of a page belong to other slots.
const fn is_sparse(page: &Page) -> bool {
    page.keys.len() < page.found / SPARSE_BELOW
}
