//! `COPY`, `MOVE` and `SWAPDB`, whose keys may be in two databases.

use bytes::Bytes;
use codis_core::api::Risk;
use codis_core::command::{Access, Args, Command, CrossSlot, Databases};
use codis_core::slot::SlotId;

use super::call::{Action, Call};
use crate::data::jobs::{Job, Order};
use crate::data::reply;

impl Call<'_> {
    pub(super) fn databases(&mut self, kind: Databases, command: Command) -> Action {
        if let Err(error) = self.check_arity(command) {
            return Action::answer(error);
        }
        let db = self.client.db;
        let (slots, dbs) = match self.slots_in_both(db, kind, command) {
            Ok(found) => found,
            Err(error) => return Action::refuse(error),
        };
        if dbs == [db, db] && kind != Databases::SwapDb {
            return self.forward(command);
        }
        // A rebalance leaves the slots of pinned databases together, but `SWAPDB` needs all slots.
        let is_sharded = dbs.iter().any(|db| self.pins.slot(*db).is_none());
        if slots.len() > 1 && (is_sharded || kind == Databases::SwapDb) {
            self.note_risk(Risk::Fails, db, command);
        }
        self.barrier(|call| {
            let (raw, pins) = (call.request(), dbs.map(|db| (db, call.pins.slot(db))));
            Action::Run(Job::new(move |task| {
                pins.into_iter().for_each(|(db, pin)| task.rely_on(db, pin));
                task.submit(Order::new(slots, Access::Write, raw))
            }))
        })
    }

    /// Returns the slots and the two databases of a request from database `db`.
    pub(super) fn slots_in_both(
        &self,
        db: u16,
        kind: Databases,
        command: Command,
    ) -> Result<(Vec<SlotId>, [u16; 2]), Bytes> {
        let (dbs, keys) = match kind {
            Databases::Move => ([db, self.database_arg(2)?], [1, 1]),
            Databases::Copy => {
                let is_option = |at: &usize| self.get(*at).eq_ignore_ascii_case(b"DB");
                let option = (3..self.count() - 1).rfind(is_option);
                let target = option.map(|at| self.database_arg(at + 1)).transpose()?;
                ([db, target.unwrap_or(db)], [1, 2])
            }
            Databases::SwapDb => {
                let dbs = [self.database_arg(1)?, self.database_arg(2)?];
                self.check_target(dbs[0].min(dbs[1]), command)?;
                let slots = match dbs.map(|db| self.pins.slot(db)) {
                    [Some(one), Some(other)] if one == other => Some(vec![one]),
                    _ => self.all_slots_together(),
                };
                return slots.map(|it| (it, dbs)).ok_or_else(|| {
                    reply::error(
                        "ERR SWAPDB needs two databases that are pinned to the same slot \
                         (codis-admin db pin --slot)",
                    )
                });
            }
        };
        self.check_target(dbs[1], command)?;
        let mut slots = [0, 1]
            .map(|it| self.pins.slot_of(dbs[it], self.get(keys[it])))
            .to_vec();
        slots.dedup();
        let table = self.env.table();
        let is_apart = slots
            .iter()
            .any(|it| table.route(*it).master != table.route(slots[0]).master);
        if is_apart && dbs[0] != dbs[1] {
            return Err(reply::error(&format!(
                "{CrossSlot}: pin both databases to the same slot (codis-admin db pin --slot)"
            )));
        }
        Ok((slots, dbs))
    }

    /// Refuses database 0 on the pinned port. The request is forwarded unchanged, so the server
    /// would use its own database 0.
    fn check_target(&self, db: u16, command: Command) -> Result<(), Bytes> {
        if db == 0 && self.client.first_db != 0 {
            return Err(reply::error(&format!(
                "ERR {} cannot name database 0 on this port: use {}",
                command.name(),
                self.client.first_db
            )));
        }
        Ok(())
    }

    /// Parses an argument as a database, as strictly as a server does.
    fn database_arg(&self, index: usize) -> Result<u16, Bytes> {
        let text = self.arg_text(index);
        let number = text.parse::<i32>().ok().filter(|it| it.to_string() == text);
        let number =
            number.ok_or_else(|| reply::error("ERR value is not an integer or out of range"))?;
        let db = u16::try_from(number).ok();
        db.filter(|db| *db < self.settings().backend_number_databases)
            .ok_or_else(|| reply::error("ERR DB index is out of range"))
    }
}
