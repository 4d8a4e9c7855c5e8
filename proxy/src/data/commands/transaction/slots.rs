//! Which slots the commands of a transaction need, and whether one group has them.

use bytes::Bytes;
use codis_core::api::Risk;
use codis_core::command::{
    self, Args as _, Command, Handling, Keyspace, Local, Name, PubSub, Script, Special,
};
use codis_core::slot::SlotId;

use super::Queue;
use crate::data::commands::Call;
use crate::data::jobs::transaction::Watch;
use crate::data::reply;
use crate::data::shared::pubsub::names;
use crate::data::stats::census::Kind;
use crate::settings::Multi;

impl Call<'_> {
    /// Returns the slots of a command that a server can run inside a transaction.
    pub(super) fn queued_slots(&self, db: u16, command: Command) -> Result<Vec<SlotId>, Bytes> {
        let name = || Name::shown(self.get(0));
        let pinned = || {
            let slots = self.pins.slot(db).map(|slot| vec![slot]);
            slots.or_else(|| self.all_slots_together()).ok_or_else(|| {
                reply::error(&format!(
                    "ERR {} concerns all groups: send it outside of the transaction, or use a \
                     pinned database (codis-admin db pin)",
                    name()
                ))
            })
        };
        if let Handling::PubSub(PubSub::Publish | PubSub::ShardPublish) = command.handling() {
            names::check(command::Channels::Plain, self.get(1))?;
        }
        match command.handling() {
            Handling::Forward
            | Handling::Unblocked
            | Handling::Blocking(_)
            | Handling::Split(_)
            | Handling::PubSub(PubSub::ShardPublish) => Ok(self.slots_in(db, command)),
            Handling::PubSub(PubSub::Publish)
            | Handling::Local(Local::Echo | Local::Time)
            | Handling::Special(Special::Ping | Special::Info | Special::Role)
            | Handling::Keyspace(Keyspace::Wait | Keyspace::WaitAof) => Ok(Vec::new()),
            Handling::Keyspace(
                Keyspace::DbSize
                | Keyspace::FlushDb
                | Keyspace::Keys
                | Keyspace::RandomKey
                | Keyspace::Scan,
            )
            | Handling::Special(Special::Script(Script::Exists | Script::Load)) => {
                self.check_flush(command)?;
                self.check_patterns(command).and_then(|()| pinned())
            }
            _ => Err(reply::error(&format!(
                "ERR {} is not allowed inside a transaction: send it before MULTI",
                name()
            ))),
        }
    }

    /// Refuses a command that needs another group than the transaction has.
    pub(super) fn check_group(
        &self,
        queue: &mut Queue,
        slots: &[SlotId],
        is_split: bool,
    ) -> Result<(), Bytes> {
        let Some(own) = slots.first() else {
            return Ok(());
        };
        let first = match (self.may_split(), is_split) {
            (true, true) => return Ok(()),
            (true, false) => *own,
            (false, _) => *queue.first_slot.get_or_insert(*own),
        };
        let table = self.env.table();
        let is_apart = |slot: &SlotId| table.route(*slot).master != table.route(first).master;
        if slots.iter().any(is_apart) {
            return Err(reply::cross_group());
        }
        Ok(())
    }

    pub(super) fn may_split(&self) -> bool {
        self.settings().proxy_multi == Multi::Split && self.client.watch.is_none()
    }

    /// Counts a transaction as a risk if a rebalance could separate its slots. It leaves those of
    /// pinned databases together.
    pub(super) fn note_transaction(&self, queue: &Queue, watch: Option<&Watch>) {
        let first = queue.slots.first().copied();
        let is_apart =
            queue.slots.len() > 1 || watch.is_some_and(|it| it.is_apart(first.as_slice()));
        let sharded = queue.pins.iter().find(|(_, pin)| pin.is_none());
        let needs_all = queue.slots.len() == SlotId::all().len();
        let db = (sharded.map(|it| it.0))
            .or_else(|| watch?.sharded_database())
            .or((needs_all || self.pin().is_none()).then_some(self.client.db));
        if let Some(db) = db.filter(|_| is_apart) {
            let kind = Kind {
                risk: Risk::Fails,
                db,
                command: "MULTI",
                contents: queue.contents,
            };
            self.env.note_risk(kind, self.client);
        }
    }
}
