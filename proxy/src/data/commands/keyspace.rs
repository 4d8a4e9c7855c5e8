//! Commands for all keys of a database, and `WAIT`.

use bytes::Bytes;
use codis_core::command::{Args as _, Command, Handling, Keyspace};
use codis_core::slot::SlotId;

use super::call::{Action, Call};
use crate::data::jobs::keyspace::members::Scan;
use crate::data::jobs::keyspace::visible::Listing;
use crate::data::jobs::keyspace::wait::{self, Wait};
use crate::data::jobs::keyspace::{keys, scan, writes};
use crate::data::jobs::{Answer, Job, Task};
use crate::data::reply;
use crate::route::{SLOT_WORDS, SlotSet};

/// What `WAIT` needs to know about the earlier writes of a client.
#[derive(Debug, Default)]
pub(crate) struct Writes {
    /// Their slots; `None` before the first one.
    slots: Option<Box<SlotSet>>,
    /// The version of the table at the first one that no `WAIT` has confirmed.
    pub since: Option<u64>,
}

impl Call<'_> {
    pub(super) fn keyspace(&mut self, kind: Keyspace, command: Command) -> Action {
        if let Err(error) = self.check_arity(command) {
            return Action::answer(error);
        }
        if let Err(error) = self.check_flush(command).and(self.check_patterns(command)) {
            return Action::refuse(error);
        }
        match (kind, self.pin()) {
            (Keyspace::Scan, _) => {
                let args = self.args().skip(1).map(Bytes::copy_from_slice).collect();
                self.run_job(|task, _| scan::scan(task, args))
            }
            (Keyspace::Wait | Keyspace::WaitAof, _) => self.wait_for_writes(),
            (Keyspace::FlushAll, _) | (Keyspace::FlushDb, None) => {
                self.note_write_everywhere();
                self.run_job(writes::flush)
            }
            (Keyspace::Keys, Some(slot)) if self.hides_keys(self.client.db) => {
                self.run_job(move |task, raw| Listing::Keys.forward(task, slot, raw))
            }
            (Keyspace::RandomKey, Some(_)) if self.hides_keys(self.client.db) => {
                self.run_job(|task, _| keys::scan_for_key(task))
            }
            (_, Some(slot)) => Action::Forward(command.access(), slot),
            (Keyspace::Keys, None) => self.run_job(keys::keys),
            (Keyspace::DbSize, None) => self.run_job(|task, _| keys::size(task)),
            (Keyspace::RandomKey, None) => self.run_job(|task, _| keys::random_key(task)),
        }
    }

    /// `HSCAN`, `SSCAN` and `ZSCAN`.
    #[inline(never)]
    pub(super) fn scan_members(&mut self, command: Command) -> Action {
        if let Err(error) = self.check_arity(command) {
            return Action::answer(error);
        }
        self.barrier(|call| {
            let slot = call.pin().unwrap_or_else(|| command.slot(call));
            let scan = Scan(call.args().map(Bytes::copy_from_slice).collect());
            Action::Run(Job::new(move |task| scan.run(task, slot)))
        })
    }

    /// Refuses `FLUSHDB` and `FLUSHALL` unless they are allowed.
    pub(super) fn check_flush(&self, command: Command) -> Result<(), Bytes> {
        let name = command.name();
        if matches!(name, "FLUSHALL" | "FLUSHDB") && !self.settings().proxy_allow_flush {
            return Err(reply::error(&format!(
                "ERR handle request, command '{name}' is not allowed: set proxy_allow_flush"
            )));
        }
        Ok(())
    }

    /// Runs `steps` with a copy of the request, once the earlier requests are answered.
    pub(super) fn run_job<F>(&mut self, steps: impl FnOnce(Task, Bytes) -> F + 'static) -> Action
    where
        F: Future<Output = Answer> + 'static,
    {
        self.barrier(|call| {
            let raw = call.request();
            Action::Run(Job::new(move |task| steps(task, raw)))
        })
    }

    fn wait_for_writes(&mut self) -> Action {
        let writes = &self.client.writes;
        let slots = match (
            writes.slots.as_deref().filter(|it| !it.is_empty()),
            self.pin(),
        ) {
            (Some(written), _) => SlotId::all()
                .filter(|it| written.contains(it.get()))
                .collect(),
            (None, Some(pin)) => vec![pin],
            (None, None) => SlotId::all().collect(),
        };
        let request = Wait {
            args: self.args().map(Bytes::copy_from_slice).collect(),
            slots,
            has_written: writes.slots.is_some(),
            since: writes.since,
        };
        self.run_job(|task, _| wait::wait(task, request))
    }

    /// Records a write for a later `WAIT`.
    #[inline]
    pub(super) fn note_write(&mut self, command: Command, action: &Action) {
        let (env, writes) = (self.env, &mut self.client.writes);
        writes.since.get_or_insert_with(|| env.table().version);
        let slots = writes.slots.get_or_insert_default();
        match action {
            Action::Forward(_, slot) => slots.insert(slot.get()),
            _ => self.note_written_keys(command),
        }
    }

    #[inline(never)]
    fn note_written_keys(&mut self, command: Command) {
        let db = self
            .client
            .queue
            .as_ref()
            .map_or(self.client.db, |it| it.db);
        let slots = match command.handling() {
            _ if !command.takes(self.count()) => return,
            Handling::Local(_)
            | Handling::PubSub(_)
            | Handling::Special(_)
            | Handling::Transaction(_) => return,
            Handling::Databases(kind) => {
                self.slots_in_both(db, kind, command).unwrap_or_default().0
            }
            _ => self.slots_in(db, command),
        };
        // A script without keys may write to any.
        if slots.is_empty() {
            return self.note_write_everywhere();
        }
        let written = self.client.writes.slots.get_or_insert_default();
        slots.iter().for_each(|it| written.insert(it.get()));
    }

    pub(super) fn note_write_everywhere(&mut self) {
        self.client.writes.slots = Some(Box::new(SlotSet([u64::MAX; SLOT_WORDS])));
    }
}
