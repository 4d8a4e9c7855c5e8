//! Copies of whole slots. `codis-transfer` tests the copying of keys with real servers; here it
//! takes one step. [`codis_core::copy::confirm`] decides when a copy ends, and when the old keys
//! may be deleted.

use std::collections::BTreeMap;
use std::time::Duration;

use codis_core::copy::{Mark, Receipt, Report, Unconfirmed, confirm};
use codis_core::records::Term;

use super::jobs::Task;
use super::{Happening, Sabotage, World, log};
use crate::check::Rule;
use crate::keyspace::Key;
use crate::node::Life;
use crate::proxy::From;
use crate::wire::{Answer, ServerAnswer, ServerCall};

/// How often, and at which intervals, replicas are checked: before a hold, and during it.
const POLLS: (u32, Duration) = (30, Duration::from_millis(300));
const HELD_POLLS: (u32, Duration) = (10, Duration::from_millis(50));

/// The term of the dashboard that wrote, and the number of its call.
type Writer = (Option<Term>, u64);

/// What dashboards have begun to copy.
#[derive(Debug, Default)]
pub(super) struct Copies {
    /// By slot: the term that follows it, and the streams of its source and its target.
    followed: BTreeMap<u16, (Option<Term>, u64, u64)>,
    /// The last writer, by server and slot. The connections of earlier writers are closed.
    writers: BTreeMap<(usize, u16), Writer>,
    /// By term and slot: the call of the last sweep, which ends that dashboard's earlier copies.
    swept: BTreeMap<(Option<Term>, u16), u64>,
    /// The version of each key in the last complete copy of its slot.
    pub(super) completed: BTreeMap<Key, Option<u64>>,
}

impl World {
    /// Executes an order for a copy. Returns the answer, unless the order waits for replicas.
    pub(super) fn run_copy_order(
        &mut self,
        node: usize,
        (from, term): (From, Option<Term>),
        call: ServerCall,
    ) -> Option<ServerAnswer> {
        let writer = (term, from.2);
        let (target, mark, is_complete, polls) = match call {
            ServerCall::Sweep { slot } => {
                let last = self.copies.swept.entry((term, slot)).or_default();
                *last = from.2.max(*last);
                return Some(self.guarded_sweep(from, node, slot, writer));
            }
            ServerCall::Copy { slot, .. }
                if self.copies.swept.get(&(term, slot)) > Some(&from.2) =>
            {
                log!(self, "a sweep has ended the late copy of slot {slot}");
                return Some(ServerAnswer::Lost);
            }
            ServerCall::Copy {
                slot,
                target,
                is_complete,
            } => {
                let target = self.index(target);
                let is_reached = self.reaches(from, self.plan.node_host(target));
                if !is_reached || !self.copy((node, target), slot, writer, is_complete) {
                    self.copies.followed.remove(&slot);
                    return Some(ServerAnswer::Lost);
                }
                let report = self.report(target);
                if let Some(receipt) = Receipt::of(&report).filter(|_| is_complete) {
                    let keys = &mut self.nodes[target].node.keys;
                    keys.store_receipt(self.now, receipt);
                }
                (target, report.at, is_complete, 0)
            }
            ServerCall::Confirm {
                mark,
                is_complete,
                polls,
            } => (node, mark, is_complete, polls),
            _ => return Some(ServerAnswer::Failed),
        };
        let (polls_max, pause) = if is_complete { HELD_POLLS } else { POLLS };
        match self.confirm_copy(Some(from), target, &mark) {
            Ok(()) if is_complete => Some(ServerAnswer::Complete(mark)),
            Ok(()) => Some(ServerAnswer::Done),
            Err(Unconfirmed::Master | Unconfirmed::History) => Some(ServerAnswer::Lost),
            Err(Unconfirmed::Replica(..)) if polls >= polls_max => Some(ServerAnswer::Failed),
            Err(Unconfirmed::Replica(..)) => {
                let pause = if polls == 0 {
                    Duration::from_millis(6)
                } else {
                    pause
                };
                let call = ServerCall::Confirm {
                    mark,
                    is_complete,
                    polls: polls + 1,
                };
                let job = self.job(Task::Order { from, term, call });
                self.queue
                    .push(self.now + pause, Happening::Job(target, job));
                None
            }
        }
    }

    /// What a server reports in `INFO`, and its receipt.
    fn report(&self, node: usize) -> Report {
        let server = &self.nodes[node].node;
        let data = &server.data;
        let previous = Some((data.history_before.clone(), data.offset_before));
        Report {
            at: Mark {
                run_id: server.run_id.clone(),
                stream: data.history.clone(),
                offset: server.offset,
                successors: Vec::new(),
            },
            previous: previous.filter(|(stream, _)| !stream.is_empty()),
            is_master: server.is_master(),
            is_linked: server.link_up(),
            receipt: server.keys.receipt(),
            ..Report::default()
        }
    }

    /// The same as fields, if the dashboard of a call reaches the server.
    pub(super) fn position(&self, from: From, node: usize) -> Option<Answer> {
        if !self.reaches(from, self.plan.node_host(node)) || !self.is_ready(node) {
            return None;
        }
        let report = self.report(node);
        let role = if report.is_master { "master" } else { "slave" };
        let mut fields = vec![
            ("role", role.to_owned()),
            ("run_id", report.at.run_id),
            ("master_replid", report.at.stream),
            ("master_repl_offset", report.at.offset.to_string()),
        ];
        if let Some((stream, end)) = report.previous {
            fields.push(("master_replid2", stream));
            fields.push(("second_repl_offset", (end + 1).to_string()));
        }
        let fields = fields.into_iter().map(|(name, it)| (name.to_owned(), it));
        Some(Answer::Position(fields.collect()))
    }

    /// Applies the product's rule to a master and the other servers of its group, as the dashboard
    /// of a call reaches them.
    pub(super) fn confirm_copy(
        &self,
        from: Option<From>,
        master: usize,
        mark: &Mark,
    ) -> Result<(), Unconfirmed> {
        let ask = |node: usize| {
            let is_reached = from.is_none_or(|from| self.reaches(from, self.plan.node_host(node)));
            (is_reached && self.is_ready(node)).then(|| self.report(node))
        };
        let is_listed = |node: &usize| {
            self.sabotage != Sabotage::ListedReplicas || self.is_listed(*node, master)
        };
        let group = self.nodes_of(self.nodes[master].node.group).into_iter();
        let replicas = group.filter(|node| *node != master && self.nodes[*node].is_on_record);
        let replicas = replicas.filter(is_listed);
        let replicas = replicas.map(|node| (self.nodes[node].node.addr.to_string(), ask(node)));
        confirm(mark, ask(master).as_ref(), &replicas.collect::<Vec<_>>())
    }

    /// Whether a master lists a server as a replica that is online.
    fn is_listed(&self, node: usize, master: usize) -> bool {
        let replica = &self.nodes[node].node;
        replica.life != Life::Dead
            && replica.link_up()
            && replica.attached() == Some(self.nodes[master].node.stream)
    }

    /// Deletes the keys of a slot, unless its new owner may lack them.
    fn guarded_sweep(
        &mut self,
        from: From,
        node: usize,
        slot: u16,
        writer: Writer,
    ) -> ServerAnswer {
        let owner = self.store.slot(slot).group_id;
        let master = self.store.master(owner).map(|server| self.index(server));
        let verdict = match master.zip(self.store.mark(slot)) {
            Some((master, _)) if self.sabotage == Sabotage::UnprovenSweep => {
                self.confirm_copy(Some(from), master, &self.report(master).at)
            }
            Some((master, mark)) => self.confirm_copy(Some(from), master, mark),
            None => Ok(()),
        };
        log!(self, "the owner of slot {slot} has its copy: {verdict:?}");
        if verdict.is_err() || !self.may_write(node, slot, writer) {
            return ServerAnswer::Failed;
        }
        for key in self.keys_at(node, slot) {
            self.check_sweep(node, key);
            if let Some(master) = master.filter(|_| self.store.mark(slot).is_some()) {
                self.check_proof(node, master, key);
            }
            self.change(node, key, None);
        }
        // The deletions must reach the replicas that the master lists.
        let offset = self.nodes[node].node.offset;
        self.stream(node, offset);
        let mut group = self.nodes_of(self.nodes[node].node.group).into_iter();
        match group.any(|it| self.is_listed(it, node) && self.nodes[it].node.offset < offset) {
            true => ServerAnswer::Failed,
            false => ServerAnswer::Done,
        }
    }

    /// A sweep that relies on a mark deletes no copied key that the new owner's master has lost.
    fn check_proof(&mut self, node: usize, master: usize, key: Key) {
        let [old, new] = [node, master].map(|it| self.nodes[it].node.keys.get(key));
        let copied = self.copies.completed.get(&key).copied().flatten();
        if self.plan.is_product() && self.history.counts(key) && new < copied.min(old) {
            let (node, master) = (node + 1, master + 1);
            let text = format!("{key:?} is swept from n{node}, and n{master} has lost its copy");
            self.fail(Rule::LastCopy, text);
        }
    }

    /// Copies the keys of a slot from the source to the target. Returns false if that fails, or if
    /// the copy is to be completed and was not followed to this moment.
    fn copy(
        &mut self,
        (source, target): (usize, usize),
        slot: u16,
        writer: Writer,
        is_complete: bool,
    ) -> bool {
        let carrier = (
            writer.0,
            self.nodes[source].node.stream,
            self.nodes[target].node.stream,
        );
        if !self.is_writable(source) || !self.may_write(target, slot, writer) {
            return false;
        }
        if self.copies.followed.insert(slot, carrier) != Some(carrier) && is_complete {
            return false;
        }
        for key in [source, target]
            .map(|node| self.keys_at(node, slot))
            .concat()
        {
            let value = self.nodes[source].node.keys.get(key);
            if is_complete && self.store.mark(slot).is_none() {
                self.copies.completed.insert(key, value);
            }
            if self.nodes[target].node.keys.get(key) != value {
                self.stats.moved += 1;
                self.change(target, key, value);
            }
        }
        if is_complete && self.sabotage == Sabotage::EarlySweep {
            for key in self.keys_at(source, slot) {
                self.change(source, key, None);
            }
        }
        true
    }

    fn keys_at(&self, node: usize, slot: u16) -> Vec<Key> {
        self.nodes[node].node.keys.keys_of(slot).collect()
    }

    /// Whether a master accepts the writes of a dashboard for a slot.
    fn may_write(&mut self, node: usize, slot: u16, writer: Writer) -> bool {
        let is_writable = self.is_writable(node);
        let last = self.copies.writers.entry((node, slot)).or_default();
        if is_writable {
            *last = writer.max(*last);
        }
        is_writable && *last == writer
    }
}
