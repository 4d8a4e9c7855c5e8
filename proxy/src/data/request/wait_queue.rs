//! The queue in which requests wait, whatever they wait for: a connection, a lease, a held or
//! migrating slot, or a server that refused them.
//!
//! It keeps the order, counts the bytes and finds what has expired. The owner of each queue has its
//! limits, and the error for a request that exceeds them.

use std::collections::VecDeque;

use super::Request;

/// Requests, oldest first. An entry `T` may carry more than its request.
#[derive(Debug)]
pub(crate) struct WaitQueue<T = Request> {
    entries: VecDeque<T>,
    bytes: usize,
}

impl<T> Default for WaitQueue<T> {
    fn default() -> Self {
        Self {
            entries: VecDeque::new(),
            bytes: 0,
        }
    }
}

impl<T: AsRef<Request>> WaitQueue<T> {
    /// Returns the number of requests.
    pub(crate) fn len(&self) -> usize {
        self.entries.len()
    }

    /// Returns true if no request waits.
    pub(crate) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Returns the total size of the requests.
    pub(crate) const fn bytes(&self) -> usize {
        self.bytes
    }

    /// Returns the first request.
    pub(crate) fn front(&self) -> Option<&Request> {
        self.entries.front().map(T::as_ref)
    }

    /// Iterates over the requests in order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Request> {
        self.entries.iter().map(T::as_ref)
    }

    /// Appends an entry.
    #[inline]
    pub(crate) fn push(&mut self, entry: T) {
        self.bytes += entry.as_ref().raw.len();
        self.entries.push_back(entry);
    }

    /// Adds an entry that is older than all others.
    pub(crate) fn push_front(&mut self, entry: T) {
        self.bytes += entry.as_ref().raw.len();
        self.entries.push_front(entry);
    }

    /// Adds an entry to a queue that is ordered by tickets, behind those with the same ticket.
    pub(crate) fn insert(&mut self, entry: T) {
        let request = entry.as_ref();
        self.bytes += request.raw.len();
        let is_earlier = |other: &T| other.as_ref().ticket <= request.ticket;
        let place = self.entries.partition_point(is_earlier);
        self.entries.insert(place, entry);
    }

    /// Puts all of `older` in front, in its order.
    pub(crate) fn prepend(&mut self, older: Self) {
        for entry in older.entries.into_iter().rev() {
            self.push_front(entry);
        }
    }

    /// Removes the first entry.
    #[inline]
    pub(crate) fn pop(&mut self) -> Option<T> {
        let entry = self.entries.pop_front()?;
        self.bytes -= entry.as_ref().raw.len();
        if self.entries.is_empty() {
            // The next entry takes the first place again, which is still in the CPU cache.
            self.entries.clear();
        }
        Some(entry)
    }

    /// Removes the entries for which `test` holds, and returns them in order.
    pub(crate) fn take_if(&mut self, test: impl Fn(&Request) -> bool) -> Vec<T> {
        if !self.iter().any(&test) {
            return Vec::new();
        }
        let mut taken = Vec::new();
        for entry in std::mem::take(self).entries {
            if test(entry.as_ref()) {
                taken.push(entry);
            } else {
                self.push(entry);
            }
        }
        taken
    }

    /// Removes the entries that have waited for more than `limit` microseconds at `now`.
    pub(crate) fn take_expired(&mut self, now: u64, limit: u64) -> Vec<T> {
        self.take_if(|request| now.saturating_sub(request.since) > limit)
    }

    /// Frees the memory beyond `kept` entries.
    pub(crate) fn shrink_to(&mut self, kept: usize) {
        self.entries.shrink_to(kept);
    }
}

impl WaitQueue {
    /// Restarts the hold of every request at `now`.
    pub(crate) fn restart_holds(&mut self, now: u64) {
        for request in &mut self.entries {
            request.since = now;
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    /// The ticket is also the size and the start of the hold.
    fn request(ticket: u64) -> Request {
        let raw = Bytes::from(vec![0; ticket as usize]);
        Request {
            ticket,
            ..Request::internal(raw, ticket)
        }
    }

    fn tickets(queue: &WaitQueue) -> Vec<u64> {
        let tickets: Vec<u64> = queue.iter().map(|it| it.ticket).collect();
        assert_eq!(queue.bytes() as u64, tickets.iter().sum::<u64>());
        tickets
    }

    #[test]
    fn every_change_keeps_the_order_and_the_count_of_bytes() {
        let (mut queue, mut older) = (WaitQueue::default(), WaitQueue::default());
        [7, 5, 6]
            .into_iter()
            .for_each(|it| queue.insert(request(it)));
        queue.push(request(8));
        queue.push_front(request(4));
        [2, 3].into_iter().for_each(|it| older.push(request(it)));
        queue.prepend(older);
        assert_eq!(tickets(&queue), [2, 3, 4, 5, 6, 7, 8]);
        let odd = queue.take_if(|it| it.ticket % 2 == 1);
        assert!(odd.iter().map(|it| it.ticket).eq([3, 5, 7]));
        assert_eq!(queue.pop().unwrap().ticket, 2);
        assert_eq!(tickets(&queue), [4, 6, 8]);
    }

    #[test]
    fn a_request_expires_after_its_limit_unless_its_hold_restarts() {
        let mut queue = WaitQueue::default();
        [1, 2, 3].into_iter().for_each(|it| queue.push(request(it)));
        assert_eq!(queue.take_expired(12, 10).len(), 1);
        queue.restart_holds(12);
        assert!(queue.take_expired(22, 10).is_empty());
        assert_eq!(tickets(&queue), [2, 3]);
    }
}
