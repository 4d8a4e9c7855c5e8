//! Decides when a link sends to a master that syncs before it replies
//! (`docs/design/0062-group-commit.md`).
//!
//! Such a master reads one TLS record from a connection, syncs, and replies. A second record waits
//! for that at the server, and then needs a sync of its own. So requests wait in the proxy instead,
//! where later ones can join them.

/// The most that a server reads from one connection between two syncs.
pub(crate) const RECORD_BYTES: usize = 16 * 1024;
/// The pause between two questions whether the master syncs.
const ASK_PAUSE: u64 = 1_000_000;
/// The pause after the master has refused that question.
const REFUSED_PAUSE: u64 = 600_000_000;
/// The longest wait for the clients of the previous batch.
const LINGER_MAX: u64 = 2_000;
/// The most batches without such a wait, after waits that have not paid.
const SKIPS_MAX: u32 = 127;

/// A set of sessions. Some share a bit, which can only end a wait early.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Clients(u128);

impl Clients {
    #[inline]
    const fn add(&mut self, session: u64) {
        // A prime, because the ids of a worker's sessions may be a fixed step apart.
        self.0 |= 1 << (session % 127);
    }

    const fn len(self) -> u32 {
        self.0.count_ones()
    }

    const fn without(self, others: Self) -> Self {
        Self(self.0 & !others.0)
    }
}

/// The writes among the requests that a link sends at once.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Writes {
    /// The bytes of the link at the end of the first one and of the last one; 0 without any.
    first: u64,
    last: u64,
    clients: Clients,
}

impl Writes {
    /// Adds a write that ends at this byte of the link.
    #[inline]
    pub(crate) const fn add(&mut self, session: u64, end: u64) {
        if self.first == 0 {
            self.first = end;
        }
        self.last = end;
        self.clients.add(session);
    }

    pub(crate) const fn is_empty(&self) -> bool {
        self.last == 0
    }
}

/// What a link does with the requests that wait.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Plan {
    /// It sends all that its window admits.
    SendAll,
    /// It sends at most this many bytes, which fill whole records.
    Send(usize),
    /// It sends nothing before the next reply or request.
    AwaitReply,
    /// The same, but at most until this time.
    WaitUntil(u64),
}

/// The requests that have arrived since the queue was last empty.
#[derive(Clone, Copy, Debug, Default)]
struct Waiting {
    clients: Clients,
    requests: u64,
    has_write: bool,
}

/// A wait for the clients of the previous batch, most of which send their next request soon.
#[derive(Clone, Copy, Debug)]
struct Linger {
    since: u64,
    expected: Clients,
    returned: Clients,
    /// The number of requests that waited when it first delayed a write.
    delayed: Option<u64>,
}

/// The batches of one link.
#[derive(Debug, Default)]
pub(crate) struct Batches {
    is_tls: bool,
    /// The round trip to the kernel of the master.
    distance: u64,
    syncs: bool,
    ask_at: u64,
    /// The least recent delay of a write, without the distance.
    sync: Option<u64>,
    /// The end of the write whose delay is being measured, and when it was sent.
    timed: Option<(u64, u64)>,
    /// The unanswered writes, and when the last one was sent.
    in_flight: Option<(Writes, u64)>,
    waiting: Waiting,
    linger: Option<Linger>,
    /// The batches that pass before the next linger, and their number after the last one.
    skips: u32,
    pause: u32,
}

impl Batches {
    /// Starts a link. It does not collect until its master is known to sync.
    pub(crate) fn new(is_tls: bool, distance: u64) -> Self {
        Self {
            is_tls,
            distance,
            ..Self::default()
        }
    }

    /// Returns true if requests may have to wait. Without TLS they collect in the server's socket.
    #[inline]
    pub(crate) const fn collects(&self) -> bool {
        self.syncs && self.is_tls
    }

    /// Returns how long the master takes for one batch, if it syncs.
    #[inline]
    pub(crate) fn sync(&self) -> Option<u64> {
        self.sync.filter(|_| self.syncs)
    }

    /// Returns true if the unanswered writes belong to several clients.
    pub(crate) fn has_several_writers(&self) -> bool {
        self.in_flight
            .is_some_and(|(writes, _)| writes.clients.len() > 1)
    }

    /// Records the master's answer to the question whether it syncs.
    pub(crate) const fn handle_setting(&mut self, syncs: bool) {
        self.syncs = syncs;
    }

    /// Records that the master will not answer that question. With TLS, collecting for a master
    /// that does not sync costs far less than the opposite mistake.
    pub(crate) const fn handle_refusal(&mut self, now: u64) {
        (self.syncs, self.ask_at) = (self.is_tls, now + REFUSED_PAUSE);
    }

    /// Records a client's request that has been queued.
    #[inline]
    pub(crate) const fn handle_request(&mut self, session: u64, is_write: bool) {
        self.waiting.clients.add(session);
        self.waiting.requests += 1;
        self.waiting.has_write |= is_write;
        if let Some(linger) = &mut self.linger {
            linger.returned.add(session);
        }
    }

    /// Decides about `bytes` of waiting requests. Call it only if the link [collects].
    ///
    /// [collects]: Self::collects
    pub(crate) fn plan(&mut self, now: u64, bytes: usize) -> Plan {
        let (sync, full) = (self.sync.unwrap_or(0), bytes / RECORD_BYTES * RECORD_BYTES);
        let Some((_, sent_at)) = self.in_flight else {
            return self.plan_linger(now, full > 0);
        };
        // A distant master would idle while its reply and the next batch travel.
        let due = (!self.is_near()).then_some(sent_at + sync);
        match due {
            Some(due) if due <= now => Plan::SendAll,
            _ if full > 0 => Plan::Send(full),
            Some(due) => Plan::WaitUntil(due),
            None => Plan::AwaitReply,
        }
    }

    fn is_near(&self) -> bool {
        self.sync.is_some_and(|sync| 2 * self.distance <= sync)
    }

    fn plan_linger(&mut self, now: u64, is_full: bool) -> Plan {
        let Some(linger) = self.linger.as_mut().filter(|_| self.waiting.has_write) else {
            return Plan::SendAll;
        };
        let (sync, missing) = (
            self.sync.unwrap_or(0),
            linger.expected.without(linger.returned),
        );
        let until = linger.since + (sync * 3 / 4).min(LINGER_MAX);
        // Many clients do not begin to wait for few.
        let least = linger.delayed.map_or(self.waiting.clients.len(), |_| 1);
        if now < until && missing.len() >= least && !is_full {
            linger.delayed.get_or_insert(self.waiting.requests);
            return Plan::WaitUntil(until);
        }
        if let Some(delayed) = linger.delayed {
            // A request that has joined saves the rest of a sync. A delayed one has missed the
            // previous batch too, so its client pays for two lingers.
            let joined = self.waiting.requests.saturating_sub(delayed);
            let waited = now - linger.since;
            if joined * sync.saturating_sub(waited) > 2 * delayed * waited {
                self.pause /= 2;
            } else {
                self.pause = (2 * self.pause + 1).min(SKIPS_MAX);
                self.skips = self.pause;
            }
        }
        self.linger = None;
        Plan::SendAll
    }

    /// Records that the link has sent all that waited.
    #[inline]
    pub(crate) fn handle_drained(&mut self) {
        self.waiting = Waiting::default();
    }

    /// Records a batch with writes, after which `unanswered` bytes are in flight. Returns true if
    /// the master is to be asked whether it syncs, because that matters now.
    pub(crate) fn handle_sent(&mut self, now: u64, mut writes: Writes, unanswered: usize) -> bool {
        let earlier = self.in_flight.map(|(earlier, _)| earlier.clients);
        writes.clients.0 |= earlier.unwrap_or_default().0;
        (self.in_flight, self.linger) = (Some((writes, now)), None);
        self.timed.get_or_insert((writes.first, now));
        let matters = self.syncs
            || (self.is_tls && earlier.is_some())
            || (unanswered > RECORD_BYTES && writes.clients.len() > 1);
        let asks = matters && now >= self.ask_at;
        if asks {
            self.ask_at = now + ASK_PAUSE;
        }
        asks
    }

    /// Records that all requests are answered that end before this byte of the link.
    #[inline]
    pub(crate) fn handle_replies(&mut self, now: u64, before: u64) {
        if let Some((_, sent_at)) = self.timed.take_if(|(end, _)| *end < before) {
            // A slow command or a queue at the server says little about the next batch.
            let most = self.sync.map_or(u64::MAX, |sync| sync + sync / 8 + 1);
            self.sync = Some((now - sent_at).saturating_sub(self.distance).min(most));
        }
        let Some((writes, _)) = self.in_flight.take_if(|(it, _)| it.last < before) else {
            return;
        };
        if self.skips > 0 {
            self.skips -= 1;
        } else if self.collects() && self.is_near() {
            self.linger = Some(Linger {
                since: now,
                expected: writes.clients,
                returned: self.waiting.clients,
                delayed: None,
            });
        }
    }
}

#[cfg(test)]
mod tests;
