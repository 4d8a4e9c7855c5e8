//! Reads how recently or how often clients have used keys. A replica does not see their reads.

use std::collections::{HashMap, VecDeque};
use std::time::Duration;

use bytes::Bytes;
use codis_core::time::Time;

use crate::error::Error;
use crate::link::Link;

/// A key that has been idle for longer is not watched.
const HOT_SECONDS: i64 = 60;
/// The memory of all watched keys, and that of one besides its name.
const HOT_BYTES_MAX: usize = 32 << 20;
const KEY_BYTES: usize = 64;
/// Idle times count in seconds, and the copy's own read may have reset them.
const SLACK: Duration = Duration::from_millis(1500);

/// What a server records about the use of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Measure {
    IdleTime,
    Frequency,
}

/// The use of one key.
pub(crate) type Age = (Measure, i64);

impl Measure {
    /// Returns the measure of a server with this `maxmemory-policy`.
    pub(crate) fn of(policy: &str) -> Self {
        if policy.ends_with("-lfu") {
            Self::Frequency
        } else {
            Self::IdleTime
        }
    }

    /// Returns its name in `OBJECT` and in `RESTORE`.
    pub(crate) const fn word(self) -> &'static [u8] {
        match self {
            Self::IdleTime => b"IDLETIME",
            Self::Frequency => b"FREQ",
        }
    }

    /// Returns the ages that a master reports. Its connection is in database 0 before and after.
    pub(crate) async fn read(
        self,
        master: &mut Link,
        db: u32,
        keys: &[Bytes],
    ) -> Result<HashMap<Bytes, Age>, Error> {
        let selects = db != 0;
        if selects {
            master.push(&["SELECT", &db.to_string()]);
        }
        for key in keys {
            master.push(&[b"OBJECT", self.word(), key]);
        }
        if selects {
            master.push(&["SELECT", "0"]);
        }
        master.flush().await?;
        master.expect(selects.into()).await?;
        let mut ages = HashMap::with_capacity(keys.len());
        for key in keys {
            let age = master.receive().await?.as_int();
            ages.extend(age.map(|it| (key.clone(), (self, it))));
        }
        master.expect(selects.into()).await?;
        Ok(ages)
    }
}

/// Copied keys that clients may keep reading. Reads are not replicated, so their copies age.
#[derive(Debug, Default)]
pub(crate) struct HotKeys {
    batches: VecDeque<HotBatch>,
    bytes: usize,
}

/// Keys whose ages were read together.
#[derive(Debug)]
pub(crate) struct HotBatch {
    pub db: u32,
    pub keys: Vec<Bytes>,
    read_at: Time,
}

impl HotBatch {
    /// Returns true if a client has used a key since its last age was read.
    pub(crate) fn is_used(&self, now: Time, (_, idle): Age) -> bool {
        Duration::from_secs(idle.unsigned_abs()) + SLACK < now.since(self.read_at)
    }

    fn bytes(&self) -> usize {
        self.keys.iter().map(|it| KEY_BYTES + it.len()).sum()
    }
}

impl HotKeys {
    /// Watches those keys that were used recently. A frequency decays too slowly to need that.
    pub(crate) fn add(&mut self, read_at: Time, db: u32, ages: &HashMap<Bytes, Age>) {
        let hot = ages
            .iter()
            .filter(|it| matches!(it.1, (Measure::IdleTime, ..HOT_SECONDS)));
        // A name shares its buffer with a whole reply.
        let keys = hot.map(|it| Bytes::copy_from_slice(it.0)).collect();
        let batch = HotBatch { db, keys, read_at };
        if !batch.keys.is_empty() && self.bytes < HOT_BYTES_MAX {
            self.bytes += batch.bytes();
            self.batches.push_back(batch);
        }
    }

    /// Takes the oldest batch, if a use of its keys could show by now.
    pub(crate) fn take_due(&mut self, now: Time) -> Option<HotBatch> {
        let batch = self
            .batches
            .pop_front_if(|it| now.since(it.read_at) > 2 * SLACK)?;
        self.bytes -= batch.bytes();
        Some(batch)
    }
}
