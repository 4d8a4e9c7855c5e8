//! Sets the counters of the consumer groups of copied streams to those of their master.
//!
//! A group's `lag` is computed from the number of entries that it has read. Redis 7.0 does not
//! replicate that number, so neither a dump of a replica nor the replication stream has it.

use codis_core::resp::Value;

use super::Copier;
use crate::error::Error;
use crate::pieces::stream::groups;
use crate::slots::Slots;
use crate::target::{Target, Write};

impl Copier {
    /// Corrects the counters in the complete copies of `slots`.
    pub(super) async fn copy_counters(&mut self, slots: &Slots) -> Result<(), Error> {
        if self.is_private || !self.features.has_stream_counters() {
            return Ok(());
        }
        let ledger = &self.machine.ledger;
        for ((number, db), keys) in ledger.streams.of(slots, &ledger.routes) {
            let target = &mut self.targets[number];
            if !target.features.has_stream_counters() {
                continue;
            }
            self.master.call(&["SELECT", &db.to_string()]).await?;
            let at_master = self.master.stream_groups(&keys).await?;
            self.master.call(&["SELECT", "0"]).await?;
            let at_target = target.stream_groups(db, &keys).await;
            for (key, replies) in keys.iter().zip(at_master.iter().zip(&at_target)) {
                correct(target, (db, key), replies);
            }
        }
        Ok(())
    }
}

/// Sets the counters of the groups that are at the same entry on both servers.
fn correct(target: &mut Target, (db, key): (u32, &[u8]), (at_master, at_target): (&Value, &Value)) {
    let copies = groups(at_target).unwrap_or_default();
    for group in groups(at_master).unwrap_or_default() {
        let copy = copies
            .iter()
            .find(|it| (it.name, it.last) == (group.name, group.last));
        if copy.is_some_and(|it| it.counters != group.counters) {
            let last = group.last.text();
            let head: [&[u8]; 5] = [b"XGROUP", b"SETID", key, group.name, &last];
            let command = crate::read::command(&head, &group.counters);
            target.guarded((db, key), Write::Change, |it| it.push(db, &command));
        }
    }
}
