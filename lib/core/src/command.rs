//! The command table: what a proxy does with each command, and which arguments are keys.
//!
//! Lookups are case-insensitive. An unknown command is not an error: it is treated as a write to
//! the key in argument 1 and forwarded, and the server validates it. The proxy refuses commands
//! that administer a server or would break a connection that many sessions share, and slot
//! migration commands. It also refuses a request that a server could read differently: see
//! [`Command::check_words`].
//!
//! Most requests cost one lookup and nothing else. Arguments are inspected only if the command may
//! have several keys, or if its handling depends on a sub-command or options.

mod about;
mod families;
mod index;
mod keys;
mod name;
mod row;
mod table;
mod unlisted;
mod words;

use crate::slot::SlotId;

pub use about::describe;
pub use families::{
    Acl, Blocking, Channels, Cluster, Databases, Function, Keyspace, Masters, PubSub, Transaction,
};
pub use keys::{Args, Keys, block_option, group_option};
pub use name::sentinel_subcommand;
pub use name::{BadName, NAME_LEN_MAX, Name};
pub(crate) use row::Parts;
use row::Row;
use table::TABLE;

/// The number of commands in the table. [`Command::index`] is below this.
pub const COUNT: usize = table::LEN;

/// Which server of a group may run a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// The master or a replica.
    Read,
    /// The master, although nothing is written: replicas may answer differently.
    ReadMaster,
    /// The master.
    Write,
}

/// What a proxy does with a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Handling {
    /// Sends it unchanged to the server that owns the key.
    Forward,
    /// Answers it without a server.
    Local(Local),
    /// Sends it to a server that is not chosen by a key.
    Special(Special),
    /// Sends one part to each server and merges the replies.
    Split(Split),
    /// Depends on the sub-command: see [`Command::resolve`].
    Parts(Parts),
    /// Forwards it unless it would block: see [`block_option`].
    Unblocked,
    /// Waits for an element.
    Blocking(Blocking),
    /// Begins, guards or ends a transaction.
    Transaction(Transaction),
    /// Publishes or subscribes.
    PubSub(PubSub),
    /// Runs it on every group that has keys of the database.
    Keyspace(Keyspace),
    /// Forwards it if one server has its keys in both databases.
    Databases(Databases),
    /// Refuses it, even before authentication.
    Refuse,
}

/// Commands that a proxy answers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Local {
    /// `ACL` with a sub-command, about the users of the proxy.
    Acl(Acl),
    /// `AUTH [user] password`.
    Auth,
    /// `CLIENT` with a sub-command.
    Client(Client),
    /// `COMMAND [sub-command ...]`.
    Command,
    /// `ECHO message`.
    Echo,
    /// `HELLO [version [AUTH user password] [SETNAME name]]`.
    Hello,
    /// `LOLWUT [...]`.
    Lolwut,
    /// `MONITOR`.
    Monitor,
    /// `QUIT`.
    Quit,
    /// `RESET`.
    Reset,
    /// `SELECT database`.
    Select,
    /// `SLOTSMAPPING [slot]`.
    SlotsMapping,
    /// `SLOWLOG` with a sub-command, about the proxy itself.
    SlowLog,
    /// `TIME`.
    Time,
}

/// Sub-commands of `CLIENT` that a proxy answers; the others are refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Client {
    /// `CACHING YES|NO`.
    Caching,
    /// `CAPA capability ...`: declares the client's capabilities.
    Capa,
    /// `GETNAME`.
    GetName,
    /// `GETREDIR`.
    GetRedir,
    /// `ID`.
    Id,
    /// `INFO`: describes this connection.
    Info,
    /// `KILL address`, or `KILL filter value ...`.
    Kill,
    /// `LIST [TYPE type | ID id ...]`.
    List,
    /// `NO-EVICT ON|OFF`.
    NoEvict,
    /// `NO-TOUCH ON|OFF`.
    NoTouch,
    /// `PAUSE milliseconds [WRITE|ALL]`.
    Pause,
    /// `REPLY ON|OFF|SKIP`.
    Reply,
    /// `SETINFO LIB-NAME|LIB-VER value`.
    SetInfo,
    /// `SETNAME name`.
    SetName,
    /// `TRACKING ON|OFF ...`.
    Tracking,
    /// `TRACKINGINFO`.
    TrackingInfo,
    /// `UNBLOCK id [TIMEOUT|ERROR]`.
    Unblock,
    /// `UNPAUSE`.
    Unpause,
}

/// Commands with special routing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Special {
    /// `PING [address [message]]`.
    Ping,
    /// `INFO [address [section]]`.
    Info,
    /// `SLOTSINFO address`.
    SlotsInfo,
    /// `SLOTSSCAN slot cursor ...`.
    SlotsScan,
    /// `SCRIPT` with a sub-command.
    Script(Script),
    /// `FUNCTION` with a sub-command.
    Function(Function),
    /// `CONFIG GET pattern ...`.
    ConfigGet,
    /// `CONFIG SET notify-keyspace-events flags`; other parameters are refused.
    ConfigSet,
    /// `ROLE`.
    Role,
    /// Another command whose replies from all masters are merged.
    Masters(Masters),
    /// A command of Redis Cluster.
    Cluster(Cluster),
}

/// Sub-commands of `SCRIPT` that apply to all servers; the others are refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Script {
    /// `EXISTS sha1 ...`: whether every server has the script.
    Exists,
    /// `FLUSH [ASYNC|SYNC]`.
    Flush,
    /// `LOAD script`.
    Load,
}

/// Multi-key commands whose keys may be in different groups.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Split {
    /// Replies with the values in key order.
    Mget,
    /// Alternating keys and values; replies `OK`.
    Mset,
    /// `MSETEX`: like [`Self::Mset`] unless it has a condition; replies 1.
    MsetEx,
    /// The integer replies are summed.
    Del,
    /// Like [`Self::Del`].
    Unlink,
    /// Like [`Self::Del`]; a key that is listed twice counts twice.
    Exists,
    /// Like [`Self::Del`].
    Touch,
}

/// A command that no client may run. The text is sent as an error reply.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("ERR handle request, command '{0}' is not allowed")]
pub struct NotAllowed(pub String);

/// A request has keys in several slots that are, or may soon be, on different servers. The text is
/// Redis Cluster's, and is sent as an error reply.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("CROSSSLOT Keys in request don't hash to the same slot")]
pub struct CrossSlot;

/// An entry of the command table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Command {
    row: &'static Row,
    index: u16,
}

/// The index of a command that is not in the table.
const UNLISTED: u16 = u16::MAX;

impl Command {
    /// Returns the name of the command or sub-command in upper case; empty for an unknown one.
    pub const fn name(&self) -> &'static str {
        self.row.name
    }

    /// Returns which servers may run the command.
    pub const fn access(&self) -> Access {
        self.row.access
    }

    /// Returns how the proxy handles the command.
    pub const fn handling(&self) -> Handling {
        self.row.handling
    }

    /// Returns which arguments are keys.
    pub const fn keys(&self) -> Keys {
        self.row.keys
    }

    /// Returns the position in the table, for counters; `None` for an unknown command.
    pub fn index(&self) -> Option<usize> {
        (self.index != UNLISTED).then_some(usize::from(self.index))
    }

    /// Returns true if the command accepts `args` arguments, including its name.
    pub fn takes(&self, args: usize) -> bool {
        let arity = usize::from(self.row.arity.unsigned_abs());
        if self.row.arity < 0 {
            args >= arity
        } else {
            args == arity
        }
    }

    /// Returns true if the name is part of an HTTP request. That indicates a cross-protocol attack:
    /// a web page made a browser send a request with arbitrary commands in its body.
    pub fn is_http(&self) -> bool {
        matches!(self.row.name, "POST" | "HOST:")
    }

    /// Returns the sub-commands that clients may send, if the command has any.
    pub fn parts(&self) -> impl Iterator<Item = Self> + use<> {
        let parts = self.row.parts();
        let index = self.index;
        parts.iter().map(move |row| Self { row, index })
    }

    /// Returns the entry for this particular request, if clients may send it. Inspects the
    /// arguments only if the name is not enough.
    ///
    /// # Errors
    /// The command or its sub-command is refused, or [`Self::check_words`] fails.
    #[inline]
    pub fn resolve<A: Args + ?Sized>(self, args: &A) -> Result<Self, NotAllowed> {
        if self.row.is_inspected {
            return self.decide(args);
        }
        Ok(self)
    }

    #[cold]
    fn decide<A: Args + ?Sized>(self, args: &A) -> Result<Self, NotAllowed> {
        if !matches!(self.row.handling, Handling::Parts(_) | Handling::Refuse) {
            let row = if self.index == UNLISTED {
                unlisted::stralgo(args)
            } else {
                self.check_words(args).ok().map(|()| self.row)
            };
            let command = row.map(|row| Self { row, ..self });
            return command.ok_or_else(|| NotAllowed(Name::shown(args.get(0))));
        }
        let is_named = |part: &Self| args.get(1).eq_ignore_ascii_case(part.name().as_bytes());
        let part = self.parts().find(is_named).filter(|part| {
            part.handling() != Handling::Special(Special::ConfigSet)
                || args.count() == 4 && args.get(2).eq_ignore_ascii_case(b"notify-keyspace-events")
        });
        part.ok_or_else(|| NotAllowed(Name::shown(args.get(0))))
    }

    /// Returns the slot that a request is routed by: that of its first key, or of argument 1 for a
    /// command without keys. A request that is too short is routed as if that argument were empty.
    #[inline]
    pub fn slot<A: Args + ?Sized>(&self, args: &A) -> SlotId {
        let index = match self.row.route {
            0 => self.row.keys.route_of(args),
            route => usize::from(route),
        };
        SlotId::of_key(args.get(index))
    }

    /// Like [`Self::slot`], but requires all keys of the request to be in one slot.
    ///
    /// # Errors
    /// The keys are in different slots.
    #[inline]
    pub fn only_slot<A: Args + ?Sized>(&self, args: &A) -> Result<SlotId, CrossSlot> {
        if self.row.keys.may_be_several() {
            self.check_slots(args)?;
        }
        Ok(self.slot(args))
    }

    /// Returns every slot that a request may touch, sorted; all slots if a pattern selects its
    /// keys.
    pub fn slots<A: Args + ?Sized>(&self, args: &A) -> Vec<SlotId> {
        let positions = self.row.keys.positions(args).into_iter().flatten();
        let mut slots: Vec<SlotId> = positions.map(|key| SlotId::of_key(args.get(key))).collect();
        let first = slots.first().copied().unwrap_or_default();
        if self.row.keys.has_stray_patterns(args, first) {
            return SlotId::all().collect();
        }
        slots.sort_unstable();
        slots.dedup();
        slots
    }

    fn check_slots<A: Args + ?Sized>(&self, args: &A) -> Result<(), CrossSlot> {
        let Some(positions) = self.row.keys.positions(args) else {
            return Ok(());
        };
        let mut slots = positions.map(|key| SlotId::of_key(args.get(key)));
        match slots.next() {
            Some(first) if slots.any(|slot| slot != first) => Err(CrossSlot),
            Some(first) if self.row.keys.has_stray_patterns(args, first) => Err(CrossSlot),
            Some(_) | None => Ok(()),
        }
    }
}

/// Looks a command up by its name.
///
/// # Errors
/// The name is empty or longer than [`NAME_LEN_MAX`].
#[inline]
pub fn lookup(name: &[u8]) -> Result<Command, BadName> {
    if name.is_empty() || name.len() > NAME_LEN_MAX {
        return Err(BadName);
    }
    let (index, row) = index::find(name).unwrap_or_else(|| (UNLISTED, unlisted::find(name)));
    Ok(Command { row, index })
}

/// Returns the command names in the order of [`Command::index`].
pub fn names() -> impl ExactSizeIterator<Item = &'static str> {
    TABLE.iter().map(|row| row.name)
}

#[cfg(test)]
mod tests;
