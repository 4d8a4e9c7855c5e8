//! `MULTI`, `EXEC`, `DISCARD` and `WATCH`. The proxy queues the commands itself, so a server sees
//! nothing of a transaction before `EXEC`.

mod slots;

use std::collections::BTreeSet;
use std::ops::Range;
use std::rc::Rc;

use bytes::Bytes;
use codis_core::api::Risk;
use codis_core::command::{
    self, Access, Acl, Args, Client, Command, Handling, Local, Script, Special,
};
use codis_core::pins::Pins;
use codis_core::slot::SlotId;

use super::call::{Action, Call};
use crate::data::jobs::Job;
use crate::data::jobs::keyspace::members::Scan;
use crate::data::jobs::keyspace::visible::Listing;
use crate::data::jobs::transaction::{Code, Need, Remote, Step, Transaction, Watch};
use crate::data::reply::{self, Outcome};
use crate::data::routing::split::Kind;
use crate::data::stats::census::Contents;

const QUEUED: Bytes = Bytes::from_static(b"+QUEUED\r\n");
const PREVIOUS_ERRORS: Bytes =
    Bytes::from_static(b"-EXECABORT Transaction discarded because of previous errors.\r\n");
/// The largest transaction.
const QUEUE_BYTES_MAX: usize = 512 * 1024 * 1024;
/// A smaller transaction is accepted whatever `session_max_buffered` is.
const SMALL_BYTES_MAX: usize = 64 * 1024;
/// The commands of a transaction that the proxy answers, and the size of their replies. They run
/// without a pause, and a short one such as `COMMAND` has a long reply.
const DEFERRED_MAX: usize = 1024;
const DEFERRED_BYTES_MAX: usize = 4 * 1024 * 1024;
const TOO_MANY_DEFERRED: &str = "ERR the commands that the proxy answers exceed 1024, or 4 MiB of \
                                 replies, in one transaction: send them outside of it";
/// The memory of a queued command besides its bytes.
const OVERHEAD_BYTES: usize = 128;

/// The commands since `MULTI`.
#[derive(Debug, Default)]
pub(crate) struct Queue {
    commands: Vec<Queued>,
    pub bytes: usize,
    /// The number of commands that the proxy answers.
    deferred: usize,
    /// A command was refused, so `EXEC` runs nothing.
    is_aborted: bool,
    /// The reply to all commands after one that a single Redis would have queued. A library that
    /// throws at that error may never end the transaction, and would take `QUEUED` for a success.
    failure: Option<Bytes>,
    /// The database of the next command.
    pub(super) db: u16,
    pins: Vec<(u16, Option<SlotId>)>,
    /// The slot of the first key.
    first_slot: Option<SlotId>,
    /// The slots of all keys.
    slots: BTreeSet<SlotId>,
    contents: Contents,
    /// The version of the users' rules at `MULTI`.
    rules: u64,
}

impl Queue {
    pub(crate) fn len(&self) -> usize {
        self.commands.len()
    }

    pub(crate) fn may_write(&self) -> bool {
        let writes = |it: &Remote| it.access == Access::Write;
        let mut commands = self.commands.iter();
        commands.any(|it| matches!(it, Queued::Step(Step::Remote(it)) if writes(it)))
    }

    fn abort(&mut self) {
        self.is_aborted = true;
        (self.commands, self.bytes, self.deferred) = (Vec::new(), 0, 0);
    }

    fn rely_on(&mut self, db: u16, pins: &Pins) {
        let pin = (db, pins.slot(db));
        if !self.pins.contains(&pin) {
            self.pins.push(pin);
        }
    }
}

#[derive(Debug)]
enum Queued {
    Step(Step),
    /// A command that the proxy answers at `EXEC`, and the places of its arguments.
    Deferred(Bytes, Vec<Range<usize>>),
}

impl Call<'_> {
    /// Handles a command of this family outside of a transaction.
    pub(super) fn transaction(&mut self, kind: command::Transaction, command: Command) -> Action {
        use command::Transaction::{Discard, Exec, Multi, Unwatch, Watch};
        if let Err(error) = self.check_arity(command) {
            return Action::answer(error);
        }
        Action::answer(match kind {
            Multi => {
                let db = self.client.db;
                self.client.queue = Some(Box::new(Queue {
                    db,
                    rules: self.env.shared().users.version(),
                    ..Queue::default()
                }));
                reply::OK
            }
            Exec => reply::error("ERR EXEC without MULTI"),
            Discard => reply::error("ERR DISCARD without MULTI"),
            Unwatch => {
                self.client.watch = None;
                reply::OK
            }
            Watch => return self.barrier(|call| call.watch(command)),
        })
    }

    fn watch(&mut self, command: Command) -> Action {
        let (slots, raw) = (self.slots_in(self.client.db, command), self.request());
        let watch: Rc<Watch> = self.client.watch.get_or_insert_default().clone();
        if self.pin().is_none() && watch.is_apart(&slots) {
            self.note_risk(Risk::Fails, self.client.db, command);
        }
        Action::Run(Job::new(|task| async move {
            watch.add(&task, slots, raw).await
        }))
    }

    /// Sends a read past a hold that is waiting for the client's watch.
    #[inline(never)]
    pub(super) fn read_in_hold(&mut self, command: Command) -> Option<Action> {
        let is_keyed = matches!(command.handling(), Handling::Forward | Handling::Split(_));
        if !is_keyed || command.access() == Access::Write || self.client.tracking.is_some() {
            return None;
        }
        let [slot] = self.slots_in(self.client.db, command)[..] else {
            return None;
        };
        let watch = self.client.watch.clone();
        let watch = watch.filter(|watch| watch.delays(&self.env.table(), slot))?;
        if Scan::is(command) {
            let scan = Scan(self.args().map(Bytes::copy_from_slice).collect());
            return Some(
                self.run_job(move |task, _| async move { watch.scan(task, slot, scan).await }),
            );
        }
        Some(self.run_job(move |task, raw| async move { watch.read(&task, slot, raw).await }))
    }

    /// Handles any command after `MULTI`.
    #[inline(never)]
    pub(super) fn in_transaction(&mut self, command: Command) -> Action {
        use command::Transaction::{Discard, Exec, Multi, Watch};
        let checked = self.check_arity(command);
        match (command.handling(), checked) {
            (Handling::Transaction(Exec), Ok(())) => self.barrier(Self::exec),
            (Handling::Transaction(Exec), Err(error)) => {
                self.client.end_transaction();
                Action::answer(reply::aborted(&error[b"-ERR ".len()..]))
            }
            (_, Err(error)) => self.abort(error, Outcome::Answered),
            (Handling::Transaction(Discard), _) => {
                // With several groups, one of its commands would have got an error.
                let queue = self.client.queue.as_deref();
                if let Some(queue) = queue.filter(|it| !it.is_aborted && !self.may_split()) {
                    self.note_transaction(queue, None);
                }
                self.client.end_transaction();
                Action::answer(reply::OK)
            }
            (Handling::Transaction(Multi), _) => {
                Action::answer(reply::error("ERR MULTI calls can not be nested"))
            }
            (Handling::Transaction(Watch), _) => {
                Action::answer(reply::error("ERR WATCH inside MULTI is not allowed"))
            }
            (Handling::Local(local @ (Local::Quit | Local::Reset)), _) => {
                self.local(local, command)
            }
            _ => self.enqueue(command),
        }
    }

    /// Replies with an error. If a transaction is open, its `EXEC` will run nothing.
    pub(super) fn abort(&mut self, error: Bytes, outcome: Outcome) -> Action {
        if let Some(queue) = &mut self.client.queue {
            queue.abort();
        }
        Action::Reply(error, outcome)
    }

    fn enqueue(&mut self, command: Command) -> Action {
        if let Some(failure) = self.client.queue.as_ref().and_then(|it| it.failure.clone()) {
            return Action::refuse(failure);
        }
        let Some(mut queue) = self.client.queue.take() else {
            return self.not_allowed();
        };
        let queued = self.admit(&mut queue, command);
        let refusal = queued.map(|it| queue.commands.push(it)).err();
        if refusal.is_some() || queue.is_aborted {
            queue.abort();
        }
        queue.failure = refusal.as_deref().map(reply::not_queued);
        self.client.queue = Some(queue);
        refusal.map_or(Action::answer(QUEUED), Action::refuse)
    }

    /// Returns what a command becomes in a transaction, or why it cannot be a part of one.
    fn admit(&self, queue: &mut Queue, command: Command) -> Result<Queued, Bytes> {
        queue.bytes += OVERHEAD_BYTES + self.args().map(|arg| arg.len() + 16).sum::<usize>();
        let max = self.env.shared().buffered_max();
        if queue.bytes > max.clamp(SMALL_BYTES_MAX, QUEUE_BYTES_MAX) {
            return Err(reply::error(
                "ERR the transaction exceeds 512 MiB or session_max_buffered: divide it",
            ));
        }
        let local = |reply| Ok(Queued::Step(Step::Local(reply)));
        let slots = match command.handling() {
            Handling::Transaction(_) => return local(reply::OK),
            Handling::Local(Local::Select) => {
                let selected = self.selected_db().map(|db| queue.db = db);
                return local(selected.err().unwrap_or(reply::OK));
            }
            Handling::Local(Local::Acl(part)) if self.lacks_users(part) => {
                return Err(reply::not_allowed("ACL"));
            }
            Handling::Local(kind) if is_deferred(kind) => return self.deferred(queue),
            _ if self.lacks_pin(queue.db) => return Err(self.not_pinned()),
            Handling::Databases(kind) => {
                let (slots, dbs) = self.slots_in_both(queue.db, kind, command)?;
                dbs.into_iter().for_each(|db| queue.rely_on(db, self.pins));
                slots
            }
            _ => self.queued_slots(queue.db, command)?,
        };
        queue.rely_on(queue.db, self.pins);
        queue.bytes += slots.capacity() * size_of::<SlotId>();
        let split = match command.handling() {
            Handling::Split(split) => Some(Kind::from(split)),
            _ => None,
        };
        let split = split.filter(|kind| kind.is_divisible(self));
        queue.slots.extend(&slots);
        if !slots.is_empty() {
            queue.contents.add(match command.handling() {
                Handling::Special(Special::Script(_)) => "SCRIPT",
                _ => command.name(),
            });
        }
        let checked = self.check_group(queue, &slots, split.is_some());
        if self.may_split() && split.is_none() && slots.len() > 1 {
            self.note_risk(Risk::Fails, queue.db, command);
        } else if checked.is_err() {
            self.note_transaction(queue, None);
        }
        checked?;
        Ok(Queued::Step(Step::Remote(Remote {
            raw: self.request(),
            db: queue.db,
            access: command.access(),
            slots,
            split,
            listing: Listing::of(command),
            need: self.need(command),
        })))
    }

    /// Returns what a command needs of the server process that runs it.
    fn need(&self, command: Command) -> Option<Need> {
        let name = || Bytes::copy_from_slice(self.get(1));
        if command.handling() == Handling::Special(Special::Script(Script::Load)) {
            // A later command of the transaction may call it.
            self.env.see_script(self.get(2));
            return Some(Need::Copies);
        }
        match command.name() {
            "EVALSHA" | "EVALSHA_RO" => Some(Need::Code(Code::Script(name()))),
            "FCALL" | "FCALL_RO" => Some(Need::Code(Code::Function(name()))),
            _ if Scan::is(command) => {
                let words = self.args().map(Bytes::copy_from_slice);
                Some(Need::Cursor(Scan(words.collect())))
            }
            _ => None,
        }
    }

    fn deferred(&self, queue: &mut Queue) -> Result<Queued, Bytes> {
        queue.deferred += 1;
        if queue.deferred > DEFERRED_MAX {
            return Err(reply::error(TOO_MANY_DEFERRED));
        }
        let end = self.places.last().map_or(0, |place| place.end);
        let bytes = Bytes::copy_from_slice(&self.bytes[..end]);
        Ok(Queued::Deferred(bytes, self.places.to_vec()))
    }

    /// Returns true if a large transaction has to stay here, where it counts for
    /// `session_max_buffered`, because the queue to one of its masters is full.
    fn lacks_room(&self) -> bool {
        let queue = self.client.queue.as_deref();
        let Some(queue) = queue.filter(|it| it.bytes > SMALL_BYTES_MAX) else {
            return false;
        };
        let home = queue
            .slots
            .is_empty()
            .then(|| self.pin().unwrap_or_default());
        let mut slots = queue.slots.iter().copied().chain(home);
        slots.any(|slot| !self.env.has_room_at(slot, self.client))
    }

    fn exec(&mut self) -> Action {
        if self.lacks_room() {
            return Action::Wait;
        }
        let may_split = self.may_split();
        let (queue, watch) = (self.client.queue.take(), self.client.watch.take());
        let Some(queue) = queue.filter(|queue| !queue.is_aborted) else {
            return Action::answer(PREVIOUS_ERRORS);
        };
        if !may_split {
            self.note_transaction(&queue, watch.as_deref());
        }
        let remote = queue.commands.iter().filter_map(|queued| match queued {
            Queued::Step(Step::Remote(command)) => Some(command),
            Queued::Step(Step::Local(_)) | Queued::Deferred(..) => None,
        });
        if let Err(error) = self.recheck(queue.rules, remote) {
            return Action::answer(reply::aborted(&error));
        }

        let steps = match self.steps(queue.commands) {
            Ok(steps) => steps,
            Err(error) => return Action::refuse(reply::aborted(&error)),
        };
        let transaction = Transaction {
            steps,
            home: self.pin().unwrap_or_default(),
            last_db: queue.db,
            pins: queue.pins,
            may_split,
        };
        Action::Run(Job::new(|task| async move {
            transaction.run(task, watch.as_deref()).await
        }))
    }

    /// Answers the deferred commands.
    fn steps(&mut self, commands: Vec<Queued>) -> Result<Vec<Step>, Bytes> {
        let mut reply_bytes = 0;
        let step = |queued| match queued {
            Queued::Step(step) => Ok(step),
            Queued::Deferred(bytes, places) => {
                let reply = self.answer_deferred(&bytes, &places);
                reply_bytes += reply.len();
                if reply_bytes > DEFERRED_BYTES_MAX {
                    return Err(reply::error(TOO_MANY_DEFERRED));
                }
                Ok(Step::Local(reply))
            }
        };
        commands.into_iter().map(step).collect()
    }

    fn answer_deferred(&mut self, bytes: &[u8], places: &[Range<usize>]) -> Bytes {
        let (pins, env) = (self.pins, self.env);
        let call = Call {
            bytes,
            places,
            client: self.client,
            pins,
            env,
        };
        let again = Call {
            client: call.client,
            ..call
        };
        match super::interpret(again).1 {
            Action::Reply(reply, _) => reply,
            // The only one that would wait for other threads.
            _ if call.get(1).eq_ignore_ascii_case(b"LIST") => call.list_own_client(),
            _ => reply::error("ERR Command not allowed inside a transaction"),
        }
    }
}

/// Returns true for a command that the proxy answers at `EXEC`.
const fn is_deferred(local: Local) -> bool {
    if let Local::Acl(part) = local {
        return !matches!(part, Acl::Load | Acl::Change);
    }
    matches!(
        local,
        Local::Command
            | Local::Lolwut
            | Local::SlotsMapping
            | Local::SlowLog
            | Local::Client(
                Client::GetName
                    | Client::Id
                    | Client::Info
                    | Client::List
                    | Client::NoEvict
                    | Client::SetInfo
                    | Client::SetName
            )
    )
}
