//! Translates the machine's calls for slot copies to [`codis_transfer::Migrations`].

mod libraries;
mod product;
mod receipts;
mod stops;

use std::sync::Arc;

use codis_core::slot::SlotId;
use codis_topom::slots::mover::{Outcome, SlotCopy};
use codis_transfer::{Failure, Migrations, Names, STOPPED, SlotCall};

use crate::term::context::Context;
pub(crate) use libraries::spread_libraries;
use product::Leader;
pub(crate) use stops::describe;

const NO_SUCH_SLOT: &str = "no such slot";

/// All copies of a term. Their tasks end with it.
#[derive(Debug)]
pub(crate) struct Copies {
    context: Arc<Context>,
    migrations: Migrations<Leader>,
}

impl Copies {
    /// Starts without copies.
    pub(crate) fn new(context: Arc<Context>) -> Self {
        let model = &context.model;
        // A term has one leader, so no other process has this name.
        let process = format!("{}.{}", context.lease.term(), model.pid);
        let own = context.clone();
        let may_write = move || own.order().map(drop).map_err(|it| it.to_string());
        let names = Names::new(&model.product_name, &process).guarded(may_write);
        let login = context.settings.server_login();
        context
            .lease
            .spawn(receipts::delete_unused(context.clone()));
        Self {
            migrations: Migrations::new(Leader::new(context.clone()), login, names),
            context,
        }
    }

    /// Copies and follows a slot.
    pub(crate) async fn copy(&self, number: u64, copy: &SlotCopy) -> Outcome {
        let Some(call) = slot_call(number, copy.slot) else {
            return Outcome::Lost(NO_SUCH_SLOT.to_owned());
        };
        match self.migrations.copy(call, &copy.source, &copy.target).await {
            Ok(()) => Outcome::Done,
            Err(failure) => lost(failure),
        }
    }

    /// Copies the last changes of a slot that no client writes.
    pub(crate) async fn complete(&self, number: u64, copy: &SlotCopy) -> Outcome {
        let Some(call) = slot_call(number, copy.slot) else {
            return Outcome::Lost(NO_SUCH_SLOT.to_owned());
        };
        match self.migrations.complete(call, &copy.source).await {
            Ok(mark) => Outcome::Complete(mark),
            Err(Failure::Late(why)) => Outcome::Failed(why),
            Err(failure) => lost(failure),
        }
    }

    /// Fails if a server has keys of a slot.
    pub(crate) async fn search(&self, slot: u16, server: &str) -> Result<(), String> {
        let id = SlotId::new(slot).ok_or(NO_SUCH_SLOT)?;
        let found = match self.migrations.count(id, server).await {
            Ok(0) => return Ok(()),
            Ok(found) => found,
            Err(error) => return Err(error.to_string()),
        };
        let cluster = self.context.state.cluster();
        let group = cluster.find_server(server).map_or(0, |(it, _)| it.id);
        Err(format!(
            "{STOPPED}: server-[{server}] has {found} keys of slot-[{slot}] that no client can \
             reach. If they are outdated, delete them with \
             `codis-admin slots discard {slot} --from {group} --confirm`, and the migration \
             starts. If they are the slot's data, as after an assignment without a migration, \
             serve them instead of the owner's keys: run `codis-admin slots cancel {slot}` and \
             then `codis-admin slots assign {slot} --to {group} --confirm --force`"
        ))
    }

    /// Fails if a server has keys of a slot, and the master of its owner has none.
    pub(crate) async fn check_sweep(&self, slot: u16, server: &str) -> Result<(), String> {
        let (id, cluster) = (
            SlotId::new(slot).ok_or(NO_SUCH_SLOT)?,
            self.context.state.cluster(),
        );
        let owner = cluster.slot(slot).map_or(0, |it| it.group_id);
        let count = async |server| {
            let counted = self.migrations.count(id, server).await;
            counted.map_err(|error| error.to_string())
        };
        let (found, master) = (count(server).await?, cluster.master(owner));
        if found == 0 || !master.is_empty() && count(master).await? > 0 {
            return Ok(());
        }
        let group = cluster.find_server(server).map_or(0, |(it, _)| it.id);
        Err(format!(
            "{STOPPED}: server-[{server}] has {found} keys of slot-[{slot}], and its owner on \
             record has none, so the records may be outdated. To serve these keys, run \
             `codis-admin slots cancel {slot}` and then \
             `codis-admin slots assign {slot} --to {group} --confirm`; \
             `codis-admin records keep --force` deletes them"
        ))
    }

    /// Deletes the keys of a slot at a server that does not serve it.
    pub(crate) async fn sweep(&self, number: u64, slot: u16, server: &str) -> Outcome {
        let Some(call) = slot_call(number, slot) else {
            return Outcome::Failed(NO_SUCH_SLOT.to_owned());
        };
        match self.migrations.sweep(call, server).await {
            Ok(()) => Outcome::Done,
            Err(error) => Outcome::Failed(error.to_string()),
        }
    }
}

fn slot_call(number: u64, slot: u16) -> Option<SlotCall> {
    SlotId::new(slot).map(|slot| SlotCall { number, slot })
}

fn lost(failure: Failure) -> Outcome {
    Outcome::Lost(match failure {
        Failure::Late(why) | Failure::Lost(why) => why,
        Failure::Stopped(obstacle) => describe(&obstacle),
    })
}
