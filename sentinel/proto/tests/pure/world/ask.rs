//! Queries and helpers for tests of a [`World`].

use codis_core::lease::{Answer, Claim};

use super::*;

impl World {
    /// Sends a proxy's claim about the monitored master to sentinel `n`.
    pub(crate) fn lease(&mut self, n: usize, holder: &str, claim: Claim) -> Answer {
        self.counter += 1;
        self.lease_late(n, (holder, self.counter), claim)
    }

    /// Raises the lease floor of the monitored master at sentinel `n`, as a dashboard does.
    pub(crate) fn fence(
        &mut self,
        n: usize,
        epoch: Epoch,
        floor: &str,
    ) -> codis_core::lease::FenceVerdict {
        let machine = &mut self.sentinels[n].machine;
        let verdict = machine.fence(self.now, NAME, epoch, floor.parse().unwrap());
        self.drain(n);
        verdict
    }

    /// Like [`World::lease`], with an explicit request number that may be out of order.
    pub(crate) fn lease_late(&mut self, n: usize, request: (&str, u64), claim: Claim) -> Answer {
        let machine = &mut self.sentinels[n].machine;
        let answers = machine.lease(self.now, request, &[(NAME.to_owned(), claim)]);
        self.drain(n);
        answers[0]
    }

    pub(crate) fn config_epoch(&self, n: usize) -> Epoch {
        let current = self.sentinels[n].machine.current(NAME);
        current.map_or(Epoch::ZERO, |(epoch, _)| epoch)
    }

    pub(crate) fn master_at(&self, n: usize) -> Addr {
        self.sentinels[n].machine.current(NAME).unwrap().1.clone()
    }

    /// Returns true if every running sentinel reports this master.
    pub(crate) fn all_say(&self, addr: &Addr) -> bool {
        let running = (0..self.sentinels.len()).filter(|n| self.sentinels[*n].running);
        running.into_iter().all(|n| self.master_at(n) == *addr)
    }

    /// Runs until every sentinel has discovered all peers and replicas.
    pub(crate) fn settle(&mut self) {
        let (peers, replicas) = (self.sentinels.len() - 1, self.servers.len() - 1);
        self.until(ms(3000), "discovery", |world| {
            world.sentinels.iter().all(|it| {
                let view = it.machine.master(world.now, NAME).unwrap();
                (view.other_sentinels, view.replicas) == (peers, replicas)
            })
        });
        self.run(ms(2500));
    }

    pub(crate) fn first(&self, what: &str) -> Option<(Time, usize)> {
        let found = self
            .events
            .iter()
            .find(|(_, _, text)| text.starts_with(what));
        found.map(|(at, n, _)| (*at, *n))
    }

    pub(crate) fn count(&self, what: &str) -> usize {
        let hits = self
            .events
            .iter()
            .filter(|(_, _, text)| text.starts_with(what));
        hits.count()
    }

    /// Returns the cause of each failover that its leader completed.
    pub(crate) fn causes(&self) -> Vec<&str> {
        let led = self.failovers.iter().filter(|it| it.2.outcome == "end");
        led.map(|(_, _, record)| record.cause.as_str()).collect()
    }

    /// Returns one sentinel's events, without times.
    pub(crate) fn said(&self, n: usize) -> Vec<&str> {
        let own = self.events.iter().filter(|(_, by, _)| *by == n);
        own.map(|(_, _, text)| text.as_str()).collect()
    }

    pub(crate) fn log(&self) -> String {
        let line = |(at, n, text): &(Time, usize, String)| format!("{at:?} s{n} {text}\n");
        self.events.iter().map(line).collect()
    }
}
