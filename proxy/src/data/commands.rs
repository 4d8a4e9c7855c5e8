//! Decides what happens to one request: it is refused, answered here, or sent to servers.
//!
//! `interpret` reads the arguments, updates the `ClientState` and returns an `Action`. It
//! performs no I/O and touches no buffer; the client layer carries the action out.

mod acl;
mod across;
mod blocking;
mod call;
mod client;
mod cluster;
mod databases;
mod handshake;
mod keyspace;
mod local;
mod lua;
pub(crate) mod mapping;
mod others;
mod patterns;
mod permit;
mod pubsub;
mod slowlog;
mod special;
#[cfg(test)]
mod tests;
mod tracking;
mod transaction;

use codis_core::command::{
    self, Access, Args, Command, CrossSlot, Handling, Keys, Name, NotAllowed,
};

pub(crate) use self::call::{Action, Call, ClientState, Destination, Environment};
use crate::data::jobs::blocking::Form;
use crate::data::jobs::keyspace::members::Scan;
use crate::data::reply::{self, Outcome};
use crate::data::routing::split::Kind;
use crate::data::stats::counters::{COMMAND_BAD, COMMAND_UNKNOWN};

/// Returns the index of the command's counters, and what is to happen.
#[inline]
pub(crate) fn interpret(mut call: Call<'_>) -> (u16, Action) {
    let Ok(command) = command::lookup(call.get(0)) else {
        let refusal = call.abort(reply::BAD_COMMAND_LENGTH, Outcome::Refused);
        return (COMMAND_BAD as u16, refusal);
    };
    let counters = command.index().unwrap_or(COMMAND_UNKNOWN) as u16;
    let action = match command.resolve(&call) {
        Ok(command) if call.client.has_users => call.permitted(command),
        Ok(command) => call.proceed(command),
        Err(_) if command.is_http() => Action::RejectHttp,
        Err(refusal) => call.abort(explain(&call, command, &call, &refusal), Outcome::Refused),
    };
    (counters, action)
}

/// Returns the error for a request that `Command::resolve` has refused.
#[cold]
fn explain<A: Args + ?Sized>(
    call: &Call<'_>,
    command: Command,
    args: &A,
    refusal: &NotAllowed,
) -> bytes::Bytes {
    if command.name() == "SENTINEL" {
        return reply::no_sentinel(call.env.shared().sentinel_port);
    }
    let zero_byte = command.check_words(args).err();
    reply::error(&zero_byte.map_or_else(|| refusal.to_string(), |it| it.to_string()))
}

impl Call<'_> {
    /// Handles a command that the rules of the client's user allow.
    #[inline(always)]
    fn proceed(&mut self, command: Command) -> Action {
        self.note(command);
        let action = if self.client.tracking.is_some() {
            self.tracked(command)
        } else {
            self.run(command)
        };
        if command.access() == Access::Write {
            self.note_write(command, &action);
        }
        action
    }

    /// Records what later commands depend on, whether this one is sent now or queued.
    #[inline]
    fn note(&mut self, command: Command) {
        self.client.last_command = Some(command);

        if matches!(command.keys(), Keys::Counted { .. }) {
            self.note_script(command);
        }
    }

    #[inline(always)]
    fn run(&mut self, command: Command) -> Action {
        if self.client.subscriptions.is_some()
            && let Some(action) = self.subscriber_command(command)
        {
            return action;
        }
        if self.client.queue.is_some() {
            return self.in_transaction(command);
        }
        if self.client.watch.is_some()
            && self.client.authenticated
            && let Some(action) = self.read_in_hold(command)
        {
            return action;
        }
        match command.handling() {
            Handling::Local(local) => self.local(local, command),
            _ if !self.client.authenticated => Action::answer(reply::NO_AUTH),
            _ if self.lacks_pin(self.client.db) => Action::refuse(self.not_pinned()),
            Handling::Forward if Scan::is(command) => self.scan_members(command),
            Handling::Forward => self.forward(command),
            Handling::Unblocked => match command::block_option(self) {
                None => self.forward(command),
                Some(option) => self.block(Form::Streams { option }, command),
            },
            Handling::Blocking(kind) => self.block(Form::Pop(kind), command),
            Handling::Transaction(kind) => self.transaction(kind, command),
            Handling::Databases(kind) => self.databases(kind, command),
            Handling::PubSub(kind) => self.pubsub(kind, command),
            Handling::Keyspace(kind) => self.keyspace(kind, command),
            Handling::Split(split) => self.split(split, command),
            Handling::Special(special) => self.special(special, command),
            // `Command::resolve` has replaced or refused these.
            Handling::Parts(_) | Handling::Refuse => Action::answer(reply::NO_AUTH),
        }
    }

    #[inline]
    fn forward(&self, command: Command) -> Action {
        if let Some(slot) = self.pin() {
            return Action::Forward(self.access(command), slot);
        }
        match command.only_slot(self) {
            Ok(slot) => Action::Forward(self.access(command), slot),
            Err(CrossSlot) => self.forward_cross_slot(command),
        }
    }

    /// Returns true if the client came through `proxy_pinned_addr`, and `db` is its database 0
    /// but is sharded.
    #[inline]
    fn lacks_pin(&self, db: u16) -> bool {
        db != 0 && db == self.client.first_db && self.pins.slot(db).is_none()
    }

    #[cold]
    fn not_pinned(&self) -> bytes::Bytes {
        let db = self.client.first_db;
        let text = format!(
            "ERR proxy_pinned_addr serves database {db}, which is not pinned: run codis-admin db \
             pin {db}"
        );
        reply::error(&text)
    }

    fn split(&self, split: command::Split, command: Command) -> Action {
        let kind = Kind::from(split);
        let is_divisible = kind.is_divisible(self);
        if !is_divisible && kind == Kind::SetEx {
            self.forward(command)
        } else if !is_divisible {
            Action::answer(reply::wrong_arguments(&Name::shown(self.get(0))))
        } else if let Some(slot) = self.pin() {
            Action::Forward(self.access(command), slot)
        } else if kind.words(self.count(), self.get(1)).len() == kind.stride() {
            Action::Forward(self.access(command), command.slot(self))
        } else {
            Action::Send(self.access(command), Destination::Split(kind))
        }
    }
}
