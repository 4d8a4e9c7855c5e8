//! The commands of a transaction that one server runs.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use codis_core::command::Access;
use codis_core::guard::cursor::Process;
use codis_core::slot::SlotId;

use super::{Need, Remote, code};
use crate::data::jobs::keyspace::members::Scan;
use crate::data::jobs::{Binding, Order, Task, To, elements, encode};
use crate::data::reply::Failure;
use crate::route::BackendId;

/// Stands for a reply that is missing in that of `EXEC`.
pub(super) const BAD_REPLY: Bytes = Bytes::from_static(b"-ERR handle response, bad EXEC resp\r\n");

/// A command of a transaction, or its part for one slot.
#[derive(Debug)]
pub(super) struct Piece {
    /// The index of the command in the transaction.
    pub step: usize,
    pub part: usize,
    pub command: Remote,
}

/// The commands that one server runs between `MULTI` and `EXEC`.
#[derive(Debug)]
pub(super) struct Block {
    pub pieces: Vec<Piece>,
    /// What is sent for them, each with the index of its piece. The others are `SELECT`s, the last
    /// of which restores the database of the connection.
    commands: Vec<(Option<usize>, Bytes)>,
}

/// A block as a request for one server process.
#[derive(Debug)]
pub(super) struct Prepared {
    pub order: Order,
    pub preamble: Preamble,
}

/// What is needed to read the reply to a [`Prepared`] block.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Preamble {
    /// The number of scripts that it loads first.
    loads: usize,
    /// The process whose cursors it uses.
    process: Option<Process>,
}

/// The reply to `EXEC`.
#[derive(Debug)]
pub(super) struct Ran {
    pub reply: Bytes,
    pub preamble: Preamble,
}

impl Prepared {
    /// Runs it on a shared connection.
    pub(crate) async fn submit(self, task: &Task) -> Result<Ran, Failure> {
        let (preamble, reply) = (self.preamble, task.submit(self.order).await?);
        Ok(Ran { reply, preamble })
    }
}

impl Block {
    pub(super) fn new(task: &Task, pieces: Vec<Piece>) -> Self {
        let select = |db: u16| (None, encode(&["SELECT", &db.to_string()]));
        let (mut commands, mut db) = (Vec::with_capacity(pieces.len()), task.db);
        for (index, Piece { command, .. }) in pieces.iter().enumerate() {
            if std::mem::replace(&mut db, command.db) != command.db {
                commands.push(select(db));
            }
            commands.push((Some(index), command.raw.clone()));
        }
        if db != task.db {
            commands.push(select(task.db));
        }
        Self { pieces, commands }
    }

    /// Returns one block for each master. A command without keys joins the one before it.
    pub(crate) fn by_group(task: &Task, pieces: Vec<Piece>) -> Vec<Self> {
        let table = task.table();
        let master = |piece: &Piece| Some(table.route(*piece.command.slots.first()?).master);
        let mut current = pieces.iter().find_map(master).flatten();
        let mut groups = BTreeMap::<_, Vec<_>>::new();
        for piece in pieces {
            current = master(&piece).unwrap_or(current);
            groups.entry(current).or_default().push(piece);
        }
        groups.into_values().map(|it| Self::new(task, it)).collect()
    }

    pub(super) fn access(&self) -> Access {
        let writes = |piece: &Piece| piece.command.access == Access::Write;
        if self.pieces.iter().any(writes) {
            Access::Write
        } else {
            Access::ReadMaster
        }
    }

    /// Returns its slots and the `watched` ones, or `home` if there are none.
    pub(super) fn slots(&self, watched: &[SlotId], home: SlotId) -> Vec<SlotId> {
        let own = self.pieces.iter().flat_map(|piece| &piece.command.slots);
        let mut all: BTreeSet<SlotId> = own.chain(watched).copied().collect();
        all.extend(all.is_empty().then_some(home));
        all.into_iter().collect()
    }

    /// Returns the request for the master of `slots`, once that is known to meet all needs.
    pub(super) async fn prepare(&self, task: &Task, slots: &[SlotId]) -> Result<Prepared, Failure> {
        self.prepare_at(task, slots, None).await
    }

    /// Like [`Block::prepare`]. If there is a `server`, the checks go there, past any hold.
    pub(crate) async fn prepare_at(
        &self,
        task: &Task,
        slots: &[SlotId],
        server: Option<BackendId>,
    ) -> Result<Prepared, Failure> {
        let to = || server.map_or_else(|| To::master(slots), To::Server);
        let needs = || self.pieces.iter().filter_map(|it| it.command.need.as_ref());
        let binding = Binding::default();
        let mut process = None;
        if needs().any(|need| matches!(need, Need::Cursor(_))) {
            process = Some(Box::pin(task.process(&to(), &binding)).await?);
        }
        let called = needs().filter_map(|need| match need {
            Need::Code(code) => Some(code),
            Need::Cursor(_) | Need::Copies => None,
        });
        let mut commands = code::provide(task, to, called.collect(), &binding).await?;
        let loads = commands.len();
        commands.extend(self.commands.iter().map(|(index, raw)| {
            let need = index.and_then(|it| self.pieces[it].command.need.as_ref());
            match (need, process) {
                (Some(Need::Cursor(scan)), Some(process)) => scan.encode(process),
                _ => raw.clone(),
            }
        }));
        let mut order = Order::transaction(slots.to_vec(), self.access(), &commands);
        order.binding = binding.is_bound().then_some(binding);
        let preamble = Preamble { loads, process };
        Ok(Prepared { order, preamble })
    }

    /// Returns the reply of each piece, or `None` if the transaction has not run.
    pub(crate) fn elements(&self, ran: &Ran) -> Option<Vec<(&Piece, Bytes)>> {
        let Preamble { loads, process } = ran.preamble;
        let replies = elements(&ran.reply)?.into_iter().skip(loads);
        let of_piece = |((index, _), reply): (&(Option<usize>, _), _)| {
            let piece = &self.pieces[(*index)?];
            Some(match (&piece.command.need, process) {
                (Some(Need::Cursor(_)), Some(process)) => {
                    (piece, Scan::page(process, reply).unwrap_or_else(|it| it.0))
                }
                _ => (piece, reply),
            })
        };
        let replies = self.commands.iter().zip(replies);
        Some(replies.filter_map(of_piece).collect())
    }
}
