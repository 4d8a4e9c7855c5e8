//! The commands of a transaction that one server runs.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use codis_core::command::Access;
use codis_core::slot::SlotId;

use super::Remote;
use crate::data::backend::scripts;
use crate::data::jobs::{Order, Task, elements, encode};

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
    /// What is sent between `MULTI` and `EXEC`, each with the index of its piece. The others are
    /// `SELECT`s, the last of which restores the database of the connection.
    commands: Vec<(Option<usize>, Bytes)>,
}

impl Block {
    pub fn new(task: &Task, pieces: Vec<Piece>) -> Self {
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
    pub fn by_group(task: &Task, pieces: Vec<Piece>) -> Vec<Self> {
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

    pub fn access(&self) -> Access {
        let writes = |piece: &Piece| piece.command.access == Access::Write;
        if self.pieces.iter().any(writes) {
            Access::Write
        } else {
            Access::ReadMaster
        }
    }

    /// Returns its slots and the `watched` ones.
    pub fn slots(&self, watched: &[SlotId]) -> Vec<SlotId> {
        let own = self.pieces.iter().flat_map(|piece| &piece.command.slots);
        let all: BTreeSet<SlotId> = own.chain(watched).copied().collect();
        all.into_iter().collect()
    }

    /// Returns the request. It first loads the scripts that it calls: after `NOSCRIPT` it could not
    /// be repeated, since its other commands have run.
    pub fn order(&self, task: &Task, watched: &[SlotId], home: SlotId) -> Order {
        let mut slots = self.slots(watched);
        if slots.is_empty() {
            slots.push(home);
        }
        let commands: Vec<Bytes> = self.commands.iter().map(|it| it.1.clone()).collect();
        let mut order = Order::transaction(slots, self.access(), &commands);
        let known = &task.router.local.shared.scripts;
        let called = commands
            .iter()
            .filter_map(|raw| scripts::called_script(raw));
        let texts: BTreeMap<_, _> = called.filter_map(|name| known.find(name)).collect();
        if !texts.is_empty() {
            let mut raw: Vec<u8> = texts.values().flat_map(|it| scripts::load(it)).collect();
            raw.extend_from_slice(&order.raw);
            order.raw = raw.into();
            order.leading += texts.len();
        }
        order
    }

    /// Returns the reply of each piece, or `None` if the transaction has not run.
    pub fn elements(&self, reply: &Bytes) -> Option<Vec<(&Piece, Bytes)>> {
        let replies = self.commands.iter().zip(elements(reply)?);
        let of_piece =
            |((index, _), reply): (&(Option<usize>, _), _)| Some((&self.pieces[(*index)?], reply));
        Some(replies.filter_map(of_piece).collect())
    }
}
