//! Groups whose sentinels name another master than the records, at an epoch that is not higher.
//!
//! Such a report is never adopted as it is. If it lasts for some seconds, both servers are asked
//! for their roles. If it comes from an election, the named server is a master, and the one on
//! record is not, then the sentinels' epochs have restarted, and the master is adopted at the next
//! epoch.

use std::collections::BTreeMap;
use std::time::Duration;

use codis_core::mastership::Mastership;
use codis_core::time::Time;

use super::audit_of;
use crate::dashboard::calls::Purpose;
use crate::dashboard::context::Context;
use crate::dashboard::effect::{Call, Effect, Figure};
use crate::dashboard::input::{Answer, EditError, Reply, Ticket, View};
use crate::dashboard::records::Caller;
use crate::sentinels::adopt::{self, Seen};
use crate::{Cluster, edit};

/// How long a conflict stands before the servers are asked: the sentinels put each other right
/// within two seconds.
const CONFLICT_MAX: Duration = Duration::from_secs(3);
/// How long a server may take to answer.
const ANSWER_MAX: Duration = Duration::from_secs(2);

#[derive(Debug)]
struct Conflict {
    claim: Mastership,
    since: Time,
}

/// The roles that two servers have reported so far.
#[derive(Debug)]
struct Hearing {
    claim: Mastership,
    claimed: Option<Seen>,
    held: Option<Seen>,
}

/// All of them.
#[derive(Debug, Default)]
pub(crate) struct Conflicts {
    of: BTreeMap<u32, Conflict>,
    heard: BTreeMap<u32, Hearing>,
    /// Requests that wait until no conflict is being resolved.
    waiting: Vec<Ticket>,
}

impl Conflicts {
    /// The groups.
    pub(super) fn groups(&self) -> impl Iterator<Item = u32> {
        self.of.keys().copied()
    }

    /// There are no sentinels any more.
    pub(super) fn clear(&mut self) {
        self.of.clear();
    }

    /// The sentinels and the records agree about a group.
    pub(super) fn remove(&mut self, group: u32) {
        self.of.remove(&group);
    }

    /// A majority names this master.
    pub(super) fn handle(&mut self, cx: &mut Context, claim: Mastership) {
        let group = claim.group;
        let known = self.of.get(&group);
        let since = known.filter(|known| known.claim.master == claim.master);
        let since = since.map(|known| known.since);
        let conflict = Conflict {
            claim: claim.clone(),
            since: since.unwrap_or(cx.now),
        };
        self.of.insert(group, conflict);
        match since {
            Some(since) if cx.now.since(since) >= CONFLICT_MAX => self.ask(cx, claim),
            Some(_) => {}
            None => report(cx, &claim),
        }
    }

    /// Resolves all conflicts, and then replies.
    pub(crate) fn settle_all(&mut self, cx: &mut Context, ticket: Ticket) {
        let claims: Vec<Mastership> = self.of.values().map(|it| it.claim.clone()).collect();
        for claim in claims {
            self.ask(cx, claim);
        }
        self.waiting.push(ticket);
        self.answer(cx);
    }

    /// Asks both servers who they are.
    fn ask(&mut self, cx: &mut Context, claim: Mastership) {
        let group = claim.group;
        if self.heard.contains_key(&group) {
            return;
        }
        let held = cx.records.cluster().master(group).to_owned();
        for (is_claimed, server) in [(true, claim.master.clone()), (false, held)] {
            let purpose = Purpose::Conflict { group, is_claimed };
            cx.calls.call(purpose, ANSWER_MAX, Call::Role { server });
        }
        let hearing = Hearing {
            claim,
            claimed: None,
            held: None,
        };
        self.heard.insert(group, hearing);
    }

    /// One of the two has answered, or has not.
    pub(crate) fn handle_role(
        &mut self,
        cx: &mut Context,
        (group, is_claimed): (u32, bool),
        answer: Answer,
    ) {
        let Some(hearing) = self.heard.get_mut(&group) else {
            return;
        };
        let seen = match answer {
            Answer::Role(seen) => seen,
            Answer::Stored(_)
            | Answer::Records(_)
            | Answer::Proxy(_)
            | Answer::Identity(_)
            | Answer::Slot(_)
            | Answer::Server(_)
            | Answer::Done(_)
            | Answer::Way(_)
            | Answer::Read(_)
            | Answer::Fence(_)
            | Answer::Nothing => Seen::Silent,
        };
        if is_claimed {
            hearing.claimed = Some(seen);
        } else {
            hearing.held = Some(seen);
        }
        if let (Some(claimed), Some(held)) = (hearing.claimed, hearing.held) {
            let (claim, date) = (hearing.claim.clone(), cx.date.clone());
            let audit = audit_of(&claim);
            let decide = Box::new(move |cluster: &Cluster| {
                adopt::overrule(cluster, &claim, claimed, held, &date)
            });
            cx.records.ask(Caller::Overruling(group), audit, decide);
        }
    }

    /// Handles the outcome of storing the resolution of a conflict.
    pub(crate) fn handle_overruled(
        &mut self,
        cx: &mut Context,
        group: u32,
        outcome: Result<View, EditError>,
    ) {
        let Some(Hearing { claim, .. }) = self.heard.remove(&group) else {
            return;
        };
        let master = &claim.master;
        match outcome {
            Ok(view) if view.cluster.master(group) == master => {
                self.of.remove(&group);
                cx.calls.push(Effect::Count(Figure::Adoption));
                let epoch = view.cluster.epoch(group).0;
                tracing::warn!(
                    group,
                    epoch,
                    master,
                    "adopted a master without a higher epoch: the one on record is not a master"
                );
            }
            Ok(_) => {}
            Err(error) => {
                tracing::error!(
                    group,
                    master,
                    %error,
                    "cannot adopt the master that the sentinels report"
                )
            }
        }
        self.answer(cx);
    }

    fn answer(&mut self, cx: &mut Context) {
        if self.heard.is_empty() {
            for ticket in self.waiting.drain(..) {
                cx.calls.reply(ticket, Reply::Done(Ok(())));
            }
        }
    }
}

fn report(cx: &mut Context, claim: &Mastership) {
    let group = claim.group;
    let held = cx.records.cluster().epoch(group).0;
    tracing::warn!(
        group,
        held,
        claimed = claim.epoch.0,
        master = claim.master,
        "a majority of the sentinels reports another master without a higher epoch; it is adopted \
         only if it was elected and is a master, and the one on record is not: otherwise resync \
         the sentinels, or promote the server manually"
    );
    let audit = format!("group/conflict {group}");
    let mark = move |cluster: &Cluster| edit::mark_out_of_sync(cluster, group);
    cx.records
        .note("group not marked as out of sync", audit, mark);
}
