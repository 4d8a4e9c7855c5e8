//! What a command receives, and what it returns.

use std::cell::Cell;
use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;

use bytes::Bytes;
use codis_core::api::{ClientInfo, Risk};
use codis_core::command::{Access, Args, Command, Name, Script};
use codis_core::pins::Pins;
use codis_core::resp::{Protocol, Value};
use codis_core::slot::SlotId;

use super::keyspace::Writes;
use super::tracking::Tracking;
use super::transaction::Queue;
use crate::data::jobs::transaction::Watch;
use crate::data::jobs::{self, Job};
use crate::data::reply::{self, Outcome, ReplyChange};
use crate::data::routing::split::Kind;
use crate::data::shared::Shared;
use crate::data::shared::pubsub::Tally;
use crate::data::shared::users::{Account, Identity};
use crate::data::stats::census;
use crate::route::{BackendId, Table};
use crate::settings::Settings;

/// What is to happen with a request.
#[derive(Debug)]
#[cfg_attr(test, derive(PartialEq))]
pub(crate) enum Action {
    /// The proxy answers it.
    Reply(Bytes, Outcome),
    /// It goes unchanged to the server of a slot.
    Forward(Access, SlotId),
    /// It goes to servers in another way.
    Send(Access, Destination),
    /// A job runs it. All earlier requests must have their replies: see [`Call::barrier`].
    Run(Job),
    /// It stays in the buffer, and is interpreted again when the session is woken.
    Wait,
    /// The session sends this reply and closes.
    Close(Bytes),
    /// A browser sent it. The session closes without a reply, because commands may follow.
    RejectHttp,
}

impl Action {
    pub(super) const fn answer(reply: Bytes) -> Self {
        Self::Reply(reply, Outcome::Answered)
    }

    pub(super) const fn refuse(reply: Bytes) -> Self {
        Self::Reply(reply, Outcome::Refused)
    }
}

/// Where a request goes that is not simply for one slot.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Destination {
    /// Each key goes to its server.
    Split(Kind),
    /// To the one server that has all of these slots.
    Together(Vec<SlotId>),
    /// To the first master that is reachable.
    AnyMaster,
    /// To every master, with the text of the script if it is a `SCRIPT LOAD`.
    AllMasters(Script, Bytes),
    /// To the master of a slot, as a message for a channel or a shard channel.
    Publish(SlotId),
    /// This request replaces it, and goes to this server.
    Server(BackendId, Bytes),
}

/// What the commands of one client have set.
#[derive(Debug, Default)]
pub(crate) struct ClientState {
    pub db: u16,
    /// The database that the client knows as 0.
    pub first_db: u16,
    pub protocol: Protocol,
    /// Its reads do not count as uses of their keys.
    pub is_no_touch: bool,
    pub authenticated: bool,
    /// The proxy has a `proxy_acl_file`.
    pub has_users: bool,
    pub failed_logins: u8,
    pub name: Option<Rc<[u8]>>,
    pub library: Option<Box<Library>>,
    /// `None` unless the client has subscribed recently.
    pub subscriptions: Option<Rc<Tally>>,
    pub writes: Writes,
    /// The open transaction.
    pub queue: Option<Box<Queue>>,
    pub watch: Option<Rc<Watch>>,
    pub tracking: Option<Box<Tracking>>,
    /// True once `MONITOR` has succeeded. Dropping it ends the output.
    pub monitor: Option<Rc<Cell<bool>>>,
    pub last_command: Option<Command>,
}

impl ClientState {
    /// Returns the state of a new connection.
    pub(crate) fn new(settings: &Settings) -> Self {
        Self {
            authenticated: settings.is_open(),
            has_users: settings.has_users(),
            ..Self::default()
        }
    }

    /// Returns the selected database under the number that the client uses for it.
    pub(super) const fn shown_db(&self) -> u16 {
        if self.db == self.first_db { 0 } else { self.db }
    }

    pub(super) fn is_monitoring(&self) -> bool {
        self.monitor.as_ref().is_some_and(|it| it.get())
    }

    /// Discards the open transaction and the watched keys.
    pub(crate) fn end_transaction(&mut self) {
        (self.queue, self.watch) = (None, None);
    }

    /// Returns the memory of the open transaction.
    pub(crate) fn queued_bytes(&self) -> usize {
        self.queue.as_ref().map_or(0, |queue| queue.bytes)
    }

    /// Sets the name. An empty one removes it.
    pub(super) fn set_name(&mut self, name: &[u8]) {
        self.name = (!name.is_empty()).then(|| Rc::from(name));
    }
}

/// What `CLIENT SETINFO` has set.
#[derive(Debug, Default)]
pub(crate) struct Library {
    pub name: Vec<u8>,
    pub version: Vec<u8>,
}

/// What a command may ask about its connection and the proxy.
pub(crate) trait Environment {
    fn shared(&self) -> &Shared;

    /// Returns the routes of this worker.
    fn table(&self) -> Arc<Table>;

    fn client_id(&self) -> u64;

    /// Describes the connection, without what its commands have set.
    fn connection(&self) -> ClientInfo;

    /// Returns the client's user. There is none before the login, or without `proxy_acl_file`.
    fn identity(&self) -> Option<Rc<Identity>>;

    fn log_in(&self, account: Option<Arc<Account>>);

    fn log_out(&self);

    /// Returns true if all earlier requests of the client have their replies.
    fn is_answered(&self) -> bool;

    /// Changes which requests get replies, starting with the current one.
    fn change_replies(&self, change: ReplyChange);

    /// Returns false if the queue to the master of `slot` is full. The session is woken later.
    fn has_room_at(&self, slot: SlotId, client: &ClientState) -> bool;

    /// Counts the current request, once however often it is interpreted.
    fn note_risk(&self, kind: census::Kind, client: &ClientState);

    /// Keeps the script of an `EVAL`.
    fn see_script(&self, text: &[u8]);

    /// Loads a kept script of an `EVAL` on all masters, ahead of the client's next request.
    fn spread_script(&self, name: &[u8], client: &ClientState);

    /// Returns true while the proxy is finding out whether the servers support RESP3.
    fn is_probing_resp3(&self) -> bool;
}

/// One request, and the state of its client.
pub(crate) struct Call<'a> {
    /// The bytes that `places` refer to.
    pub bytes: &'a [u8],
    /// Where the arguments are, name first.
    pub places: &'a [Range<usize>],
    pub client: &'a mut ClientState,
    pub pins: &'a Pins,
    pub env: &'a dyn Environment,
}

impl Args for Call<'_> {
    #[inline]
    fn count(&self) -> usize {
        self.places.len()
    }

    #[inline]
    fn get(&self, index: usize) -> &[u8] {
        self.arg(index).unwrap_or_default()
    }
}

impl<'a> Call<'a> {
    #[inline]
    pub(super) fn arg(&self, index: usize) -> Option<&'a [u8]> {
        Some(&self.bytes[self.places.get(index)?.clone()])
    }

    /// Returns an argument as text for an error.
    pub(super) fn arg_text(&self, index: usize) -> String {
        String::from_utf8_lossy(self.get(index)).into_owned()
    }

    pub(super) fn settings(&self) -> &'a Settings {
        &self.env.shared().settings
    }

    /// Iterates over the arguments, name first.
    pub(super) fn args(&self) -> impl Iterator<Item = &'a [u8]> + use<'a> {
        let bytes = self.bytes;
        self.places.iter().map(move |place| &bytes[place.clone()])
    }

    /// Returns a copy of the request for a job.
    pub(super) fn request(&self) -> Bytes {
        jobs::encode(&self.args().collect::<Vec<_>>())
    }

    /// Returns the slot that the client's database is pinned to.
    #[inline]
    pub(super) fn pin(&self) -> Option<SlotId> {
        self.pins.slot(self.client.db)
    }

    /// Returns the slots of the request's keys in a database, sorted.
    pub(super) fn slots_in(&self, db: u16, command: Command) -> Vec<SlotId> {
        self.pins
            .slot(db)
            .map_or_else(|| command.slots(self), |slot| vec![slot])
    }

    /// Returns all slots, if one master owns them. Its databases are then whole.
    pub(super) fn all_slots_together(&self) -> Option<Vec<SlotId>> {
        let all = Vec::from_iter(SlotId::all());
        self.env.table().common_master(&all).map(|_| all)
    }

    /// Records a request in database `db` that may depend on one group.
    pub(super) fn note_risk(&self, risk: Risk, db: u16, command: Command) {
        let kind = census::Kind {
            risk,
            db,
            command: command.name(),
            contents: census::Contents::default(),
        };
        self.env.note_risk(kind, self.client);
    }

    /// Returns which servers may run a command. A replica may lack what is watched or tracked.
    #[inline]
    pub(super) fn access(&self, command: Command) -> Access {
        match command.access() {
            Access::Read if self.client.watch.is_some() || self.client.tracking.is_some() => {
                Access::ReadMaster
            }
            access => access,
        }
    }

    /// Waits until all earlier requests have their replies, and then calls `decide`.
    pub(super) fn barrier(&mut self, decide: impl FnOnce(&mut Self) -> Action) -> Action {
        if self.env.is_answered() {
            decide(self)
        } else {
            Action::Wait
        }
    }

    /// Returns Redis's error if the number of arguments is wrong.
    pub(super) fn check_arity(&self, command: Command) -> Result<(), Bytes> {
        if command.takes(self.count()) {
            return Ok(());
        }
        let mut name = Name::shown(self.get(0));
        if name != command.name() && !command.name().is_empty() {
            name = format!("{name}|{}", command.name());
        }
        Err(reply::wrong_arguments(&name.to_ascii_lowercase()))
    }

    /// Returns true if the client's user may not see all keys of a database.
    pub(super) fn hides_keys(&self, db: u16) -> bool {
        let sees_all = |it: Rc<Identity>| it.account.user.sees_all_keys(db.into());
        self.client.has_users && !self.env.identity().is_some_and(sees_all)
    }

    /// Refuses the command.
    pub(super) fn not_allowed(&self) -> Action {
        Action::refuse(reply::not_allowed(&Name::shown(self.get(0))))
    }

    /// Encodes a reply in the client's protocol.
    pub(super) fn encode(&self, value: &Value) -> Bytes {
        value.to_bytes_as(self.client.protocol)
    }

    /// Encodes a text for people, which RESP3 marks as such.
    pub(super) fn verbatim(&self, text: &str) -> Bytes {
        self.encode(&Value::verbatim(Bytes::copy_from_slice(text.as_bytes())))
    }
}
