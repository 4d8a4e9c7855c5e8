//! Writes whose master was replaced, by the rules of [`codis_core::in_sync::outcome`].
//!
//! Each write has a link of its own. Its bytes are an accepted mark, the opening mark, the write
//! and the closing mark.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use codis_core::guard::Effect;
use codis_core::in_sync::marks::{Form, Marks, Sample, Witness};
use codis_core::in_sync::outcome::{Outcome, Reach, Resolver, Risk};
use codis_core::time::Time;

use super::{Do, HOLD, Kind, Op, Proxy};
use crate::sabotage::Sabotage;
use crate::wire::Server;

const OPENING: u64 = 1;
const CLOSING: u64 = 3;
const THRESHOLD: Duration = Duration::from_secs(5);
const POLL: Duration = Duration::from_millis(20);

/// What a proxy knows about the link of one write.
#[derive(Debug, Default)]
pub(super) struct Evidence {
    /// The marks before the write, and all of them.
    before: Marks,
    marks: Marks,
    /// By run id.
    witnesses: BTreeMap<String, Witness>,
    is_undecided: bool,
    deadline: Option<Time>,
}

impl Proxy {
    /// Sends the marks around a write. Other defects than blind resends run without `ha_resend`.
    pub(super) fn begin_evidence(&mut self, now: Time, op: Op) {
        let is_on = matches!(self.sabotage, Sabotage::None | Sabotage::BlindResend);
        let is_plain =
            op.effect() == Effect::Write && matches!(op.kind, Kind::Own | Kind::Set | Kind::Push);
        let Some(kept) = self.kept.get_mut(&op.id).filter(|_| is_on && is_plain) else {
            return;
        };
        let Evidence { before, marks, .. } = &mut kept.evidence;
        before.handle_threshold(THRESHOLD);
        before.send(now, 0, Form::Shard);
        before.handle_reply(0, true);
        marks.clone_from(before);
        marks.send(now, OPENING, Form::Shard);
        marks.send(now, CLOSING, Form::Shard);
        self.ask_members(op.id);
    }

    fn ask_members(&mut self, id: u64) {
        let kept = &self.kept[&id];
        let members = kept.sent_under.members.iter();
        let members = members.filter_map(|it| Server::of_group(&it.addr.to_string(), kept.group));
        self.out.extend(members.map(|it| Do::Sample(kept.op, it)));
    }

    /// Handles the sample of a process, and the marks that it has delivered before.
    pub(crate) fn sampled(
        &mut self,
        now: Time,
        op: Op,
        (run_id, sample): (&str, Sample),
        has_marks: bool,
    ) {
        let Some(kept) = self.kept.get_mut(&op.id).filter(|it| it.op.sent == op.sent) else {
            return;
        };
        let evidence = &mut kept.evidence;
        let witness = evidence.witnesses.entry(run_id.to_owned()).or_default();
        if has_marks && self.sabotage != Sabotage::BlindResend {
            witness.handle_mark(evidence.marks.last());
        }
        let marks = if evidence.is_undecided {
            &evidence.marks
        } else {
            &evidence.before
        };
        witness.handle_sample(now, sample, marks);
    }

    /// Keeps the writes for these slots that may get a proof, and fails the other requests.
    pub(super) fn lose_master(&mut self, slots: &BTreeSet<u16>) {
        for op in Vec::from_iter(self.in_flight(slots)) {
            match self
                .kept
                .get_mut(&op.id)
                .filter(|it| !it.evidence.witnesses.is_empty())
            {
                Some(kept) => kept.evidence.is_undecided = true,
                None => self.give_up(op.id, self.kept_reply(op)),
            }
        }
    }

    pub(super) fn is_undecided(&self, id: u64) -> bool {
        self.kept
            .get(&id)
            .is_some_and(|it| it.evidence.is_undecided)
    }

    /// Resolves an undecided write, if there is a proof now or will be none.
    pub(super) fn decide(&mut self, now: Time, id: u64) {
        let (op, group) = (self.kept[&id].op, self.kept[&id].group);
        let new = self
            .keeper
            .leases
            .set(group)
            .filter(|_| self.permit(now, group).lease.lasts());
        let (reply, risk) = (
            self.kept_reply(op),
            (!self.is_resent(id)).then_some(Risk::Cheap),
        );
        let Some(kept) = self.kept.get_mut(&id) else {
            return;
        };
        let Evidence {
            marks,
            witnesses,
            deadline,
            ..
        } = &mut kept.evidence;
        let witness = new
            .and_then(|it| witnesses.get(&it.master))
            .filter(|it| it.is_promoted());
        let Some((new, witness)) = new.zip(witness) else {
            kept.look_at = kept.look_at.filter(|at| *at > now).or(Some(now + POLL));
            return match *deadline.get_or_insert(now + HOLD) < now {
                true => self.give_up(id, reply),
                false => self.ask_members(id),
            };
        };
        if reply.is_some() {
            marks.handle_reply(OPENING, true);
        }
        let mut resolver = Resolver::new(marks, witness, &kept.sent_under, new).unwrap_or_default();
        let reach = reply.map_or(Reach::Hung, |_| Reach::Answered);
        match resolver.write((0, marks.last()), reach, risk) {
            Outcome::Resend => self.resend(now, id, new.lineage()),
            Outcome::Deliver => kept.wait_again(now, new.clone()),
            _ => self.give_up(id, reply),
        }
    }
}
