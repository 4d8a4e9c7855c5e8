//! Decides what becomes of the requests that a failover has cut off
//! (`docs/design/0040-writes-in-flight.md`).
//!
//! The proxy has sent writes to the old master, and has not acknowledged them. Each may or may not
//! have reached the promoted member. Sending one again that it has would run it twice.
//! Acknowledging one that it lacks would lose it. So the proxy does either only with a proof, and
//! otherwise answers that the outcome is unknown.
//!
//! The promoted member has a prefix of each *link*, which is one TCP connection to the old master.
//! A *mark* follows each batch of writes, and the member delivers those that it has received. So
//! marks show where that prefix ends, to within one batch. A *position* counts the bytes of the
//! requests.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::ops::Range;

use super::InSyncSet;
use super::marks::{Marks, Witness};

/// What a client gets for such a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The reply of the new master, to which it is sent again.
    Resend,
    /// The reply of the old master, once the new set confirms it.
    Deliver,
    /// An error.
    Unknown,
}

/// What a write could do to a master.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Risk {
    /// Nothing: its time depends only on its arguments.
    Cheap,
    /// Block it, if its keys are large.
    Slow,
    /// Block it, crash it or publish a message.
    Opaque,
}

/// How far a write has got at the old master.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reach {
    /// The kernel of the master's host has not acknowledged its bytes.
    Unreceived,
    /// The link has ended without a reply.
    Lost,
    /// The host has received it, and the master has stopped answering.
    Hung,
    /// The proxy has its reply.
    Answered,
}

/// Decides about the requests of one link, newest first. Without a proof, all writes are unknown.
#[derive(Debug, Default)]
pub struct Resolver {
    /// The new master has the requests that end within these positions.
    present: Range<u64>,
    /// It has none that ends after this position.
    absent_after: Option<u64>,
    /// By session: the end of its last request that has run, or may have.
    ran: BTreeMap<u64, u64>,
}

impl Resolver {
    /// Takes the marks at the end of the link, and the witness of the process that `new` names as
    /// its master. Returns `None` if they prove nothing.
    pub fn new(marks: &Marks, witness: &Witness, old: &InSyncSet, new: &InSyncSet) -> Option<Self> {
        let sample = witness.sample.as_ref()?;
        // The marks were seen at one process. They say nothing about a new master that is another
        // process, or that has copied another stream since. One outside the old set may even lack
        // acknowledged writes, so that no resent write would run on the data that its client has
        // seen. And its sample must be from after its promotion, or more writes of the old master
        // could still arrive.
        let is_successor = old.has(&new.master)
            && sample.is_master
            && sample.history == new.history
            && sample.previous.as_ref()?.0 == old.history;
        // A mark of a later link can arrive although the end of this link never did. It would make
        // those writes seem present.
        let is_of_link = witness.seen <= marks.last();
        // Up to here, the subscription may have missed marks, or the master may have lost writes.
        let after = witness.whole_after.max(marks.void_to());
        (is_successor && is_of_link).then(|| Self {
            present: after + 1..witness.seen + 1,
            // The first mark that the member lacks although the old master has certainly accepted
            // it, or would have. A refused mark is missing too, but later writes may have run.
            // `grown_at` bounds when the old stream ended.
            absent_after: marks.first_certain(after.max(witness.seen), witness.grown_at),
            ran: BTreeMap::new(),
        })
    }

    /// Records a request that has run and is not judged here, such as an answered read.
    pub fn note_run(&mut self, session: u64, end: u64) {
        let last = self.ran.entry(session).or_default();
        *last = end.max(*last);
    }

    /// Judges a write. `risk` is `None` if it must not be sent again, as after one such attempt.
    ///
    /// The caller keeps the session's order: after an [`Outcome::Unknown`] it sends no later write,
    /// unless the new master [has](Self::has) this one.
    pub fn write(
        &mut self,
        (session, end): (u64, u64),
        reach: Reach,
        risk: Option<Risk>,
    ) -> Outcome {
        if !self.lacks(end) {
            self.note_run(session, end);
            return self.deliver(end, reach);
        }
        // The write itself may be what has stopped the old master. Sending it again would then stop
        // the new one too, and each later one. A message that it has published would also be
        // repeated. One that the host has probably never received is an unlikely cause. In each
        // case, only the marks prove that the new master lacks it.
        let is_harmless = risk.is_some_and(|risk| match risk {
            Risk::Cheap => true,
            Risk::Slow => reach != Reach::Hung,
            Risk::Opaque => reach == Reach::Unreceived,
        });
        // If a later request of its session has run, this one would run after it, and could undo
        // it.
        match is_harmless && !self.is_overtaken(session, end) {
            true => Outcome::Resend,
            false => Outcome::Unknown,
        }
    }

    /// Judges a read that must not see the later writes of its session.
    pub fn read(&self, (session, end): (u64, u64), reach: Reach) -> Outcome {
        match self.is_overtaken(session, end) {
            true => self.deliver(end, reach),
            false => Outcome::Resend,
        }
    }

    /// Returns true if the new master provably has the request that ends at this position.
    pub fn has(&self, end: u64) -> bool {
        self.present.contains(&end)
    }

    /// Returns true if a write that is not resent may be reported as not executed.
    ///
    /// A write that the old master has answered did run, and clients may have acted on it.
    pub fn is_unexecuted(&self, end: u64, reach: Reach) -> bool {
        self.lacks(end) && reach != Reach::Answered
    }

    fn lacks(&self, end: u64) -> bool {
        self.absent_after.is_some_and(|mark| end > mark)
    }

    fn is_overtaken(&self, session: u64, end: u64) -> bool {
        self.ran.get(&session) > Some(&end)
    }

    /// The old master's reply is valid only if the new master has that request.
    fn deliver(&self, end: u64, reach: Reach) -> Outcome {
        match reach == Reach::Answered && self.has(end) {
            true => Outcome::Deliver,
            false => Outcome::Unknown,
        }
    }
}
