//! The recent requests of all workers, for `MONITOR`. They are recorded only while being read.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use codis_core::api::{MonitorBatch, MonitorFilter, MonitoredRequest};

/// Recording ends this long after the last read.
const UNREAD_MAX: Duration = Duration::from_secs(5);
/// The memory of the kept requests.
const RING_BYTES_MAX: usize = 32 * 1024 * 1024;
/// A read ends once its requests have this size.
const BATCH_BYTES_MAX: usize = 4 * 1024 * 1024;

/// A bounded ring of requests. A cursor is the number of the next request.
#[derive(Debug)]
pub(crate) struct Recording {
    is_on: AtomicBool,
    ring: Mutex<Ring>,
}

#[derive(Debug)]
struct Ring {
    /// The number of the oldest request.
    first: u64,
    requests: VecDeque<Arc<MonitoredRequest>>,
    bytes: usize,
    read_at: Instant,
}

impl Ring {
    fn end(&self) -> u64 {
        self.first + self.requests.len() as u64
    }
}

fn size(request: &MonitoredRequest) -> usize {
    let args = request.args.iter().map(|it| it.len() + 40).sum::<usize>();
    size_of::<MonitoredRequest>() + request.addr.len() + request.name.len() + args
}

impl Recording {
    /// `first` should be random, so that the cursor of another process is recognized.
    pub(crate) fn new(first: u64) -> Self {
        Self {
            is_on: AtomicBool::new(false),
            ring: Mutex::new(Ring {
                first,
                requests: VecDeque::new(),
                bytes: 0,
                read_at: Instant::now(),
            }),
        }
    }

    fn ring(&self) -> MutexGuard<'_, Ring> {
        self.ring.lock().unwrap_or_else(PoisonError::into_inner)
    }

    #[inline]
    pub(crate) fn is_on(&self) -> bool {
        self.is_on.load(Ordering::Relaxed)
    }

    /// Adds a request. The oldest ones make room.
    pub(crate) fn add(&self, request: MonitoredRequest) {
        let mut ring = self.ring();
        if !self.is_on() {
            return;
        }
        ring.bytes += size(&request);
        ring.requests.push_back(Arc::new(request));
        while ring.bytes > RING_BYTES_MAX
            && let Some(oldest) = ring.requests.pop_front()
        {
            ring.bytes -= size(&oldest);
            ring.first += 1;
        }
    }

    /// Starts or continues the recording, and returns the requests from `cursor` on.
    pub(crate) fn read(&self, cursor: Option<u64>, filter: &MonitorFilter) -> MonitorBatch {
        let mut ring = self.ring();
        self.is_on.store(true, Ordering::Relaxed);
        ring.read_at = Instant::now();
        let wanted = cursor.unwrap_or(ring.end());
        let has_gap = !(ring.first..=ring.end()).contains(&wanted);
        let start = if has_gap { ring.first } else { wanted };
        let unread = ring.requests.range((start - ring.first) as usize..);
        let unread: Vec<_> = unread.cloned().collect();
        drop(ring);
        let (mut cursor, mut requests, mut bytes) = (start, Vec::new(), 0);
        for request in unread {
            cursor += 1;
            if filter.matches(&request) {
                bytes += size(&request);
                requests.push(Arc::unwrap_or_clone(request));
            }
            if bytes >= BATCH_BYTES_MAX {
                break;
            }
        }
        MonitorBatch {
            cursor,
            requests,
            has_gap,
        }
    }

    /// Ends a recording that has no reader, and frees it.
    pub(crate) fn expire(&self, now: Instant) {
        let mut ring = self.ring();
        if self.is_on() && now.saturating_duration_since(ring.read_at) >= UNREAD_MAX {
            self.is_on.store(false, Ordering::Relaxed);
            // One number is skipped, so that every earlier cursor finds a gap.
            (ring.first, ring.bytes) = (ring.end() + 1, 0);
            let requests = std::mem::take(&mut ring.requests);
            drop((ring, requests));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reader_learns_of_every_gap() {
        let (recording, all) = (Recording::new(100), MonitorFilter::default());
        let request = |bytes| MonitoredRequest {
            args: vec!["x".repeat(bytes)],
            ..MonitoredRequest::default()
        };
        recording.add(request(1));
        let read = |cursor| {
            let batch = recording.read(cursor, &all);
            (batch.cursor, batch.requests.len(), batch.has_gap)
        };
        assert_eq!(read(None), (100, 0, false));
        recording.add(request(1));
        assert_eq!(read(Some(100)), (101, 1, false));
        assert_eq!(read(Some(999)), (101, 1, true));
        (0..2).for_each(|_| recording.add(request(RING_BYTES_MAX / 2)));
        assert_eq!(read(Some(101)), (103, 1, true));
        recording.expire(Instant::now() + UNREAD_MAX);
        assert!(!recording.is_on());
        assert_eq!(read(Some(103)), (104, 0, true));
    }
}
