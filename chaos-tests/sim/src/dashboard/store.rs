//! The client of the store. It reads all records, finishes an edit that another leader left
//! incomplete, and writes batches, in the same order as the real client.

use std::collections::VecDeque;

use codis_topom::{Change, Records};

use crate::store::take;
use crate::wire::{Section, StoreAnswer, StoreCall, TermRecord, Write};

/// Writes of one commit: small, so that some edits need several.
pub(crate) const COMMIT_WRITES_MAX: usize = 4;

/// The next step of a store operation.
#[derive(Debug)]
pub(crate) enum Step<T> {
    /// Send this call.
    Ask(StoreCall),
    /// The operation has succeeded.
    Done(T),
    /// Another dashboard leads.
    Fenced,
    /// The store failed.
    Failed,
}

/// An atomic batch of writes.
#[derive(Debug)]
pub(crate) struct Batch {
    guard: TermRecord,
    rest: VecDeque<Vec<Write>>,
}

impl Batch {
    /// The writes for `changes`; none when there is nothing to store.
    pub(super) fn new(guard: TermRecord, changes: &[Change]) -> Option<Self> {
        let stored = |change: &&Change| change.is_stored();
        let records: Vec<Change> = changes.iter().filter(stored).cloned().collect();
        if records.is_empty() {
            return None;
        }
        if records.len() <= COMMIT_WRITES_MAX {
            let all = records.into_iter().map(Box::new).map(Write::Record);
            let all = all.collect();
            let rest = VecDeque::from([all]);
            return Some(Self { guard, rest });
        }
        let mut batch = Self::carry_out(guard, records.clone());
        batch.rest.push_front(vec![Write::Edit(records)]);
        Some(batch)
    }

    /// Returns the writes that apply a stored edit.
    pub(crate) fn carry_out(guard: TermRecord, changes: Vec<Change>) -> Self {
        let writes = changes.into_iter().map(Box::new).map(Write::Record);
        let writes: Vec<Write> = writes.chain([Write::ForgetEdit]).collect();
        let rest = writes.chunks(COMMIT_WRITES_MAX).map(<[Write]>::to_vec);
        let rest = rest.collect();
        Self { guard, rest }
    }

    /// The next commit, or the end.
    pub(crate) fn next(&mut self) -> Step<()> {
        match self.rest.pop_front() {
            Some(writes) => Step::Ask(StoreCall::Commit {
                guard: self.guard,
                writes,
            }),
            None => Step::Done(()),
        }
    }

    /// Handles the result of a commit.
    pub(crate) fn handle(&mut self, answer: Option<StoreAnswer>) -> Step<()> {
        match answer {
            Some(StoreAnswer::Done) => self.next(),
            Some(StoreAnswer::Changed) => Step::Fenced,
            Some(_) | None => Step::Failed,
        }
    }
}

/// Reads all records, section by section.
#[derive(Debug)]
pub(crate) struct Loader {
    guard: TermRecord,
    finishing: Option<Batch>,
    section: usize,
    records: Records,
}

impl Loader {
    /// Returns a loader and its first call.
    pub(super) fn new(guard: TermRecord) -> (Self, StoreCall) {
        let loader = Self {
            guard,
            finishing: None,
            section: 0,
            records: Records::default(),
        };
        (loader, StoreCall::ReadEdit)
    }

    /// Handles a response, and returns the next step.
    pub(crate) fn handle(&mut self, answer: Option<StoreAnswer>) -> Step<Records> {
        if let Some(batch) = &mut self.finishing {
            match batch.handle(answer) {
                Step::Ask(call) => return Step::Ask(call),
                Step::Fenced => return Step::Fenced,
                Step::Failed => return Step::Failed,
                Step::Done(()) => self.finishing = None,
            }
            return self.read();
        }
        match answer {
            Some(StoreAnswer::Edit(None)) => self.read(),
            Some(StoreAnswer::Edit(Some(changes))) => {
                let mut batch = Batch::carry_out(self.guard, changes);
                let first = batch.next();
                self.finishing = Some(batch);
                match first {
                    Step::Ask(call) => Step::Ask(call),
                    Step::Done(()) | Step::Fenced | Step::Failed => Step::Failed,
                }
            }
            Some(StoreAnswer::Records(found)) => {
                for change in found {
                    take(&mut self.records, change);
                }
                self.section += 1;
                self.read()
            }
            Some(_) | None => Step::Failed,
        }
    }

    fn read(&mut self) -> Step<Records> {
        match Section::ALL.get(self.section) {
            Some(section) => Step::Ask(StoreCall::Read(*section)),
            None => Step::Done(std::mem::take(&mut self.records)),
        }
    }
}
