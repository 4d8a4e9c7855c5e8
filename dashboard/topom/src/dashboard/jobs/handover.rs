//! A manual promotion through the sentinels, from the request to the reply.
//!
//! Each attempt runs a [`Handover`]. Sentinels may refuse a server that has just started or joined,
//! because of its earlier state. So the master and the candidate are asked directly, and the
//! attempt is repeated while both report a working link.

use std::sync::Arc;
use std::time::Duration;

use codis_core::time::Time;

use super::super::commands::{Failover, Readiness};
use super::inquire::Inquire;
use super::priorities::Restore;
use super::stock::Choose;
use super::{
    Audit, CALL_MAX, Claim, Job, Outcome, Query, Reading, Results, Scope, SentinelCall, ServerCall,
    Step, UNEXPECTED, sentinel_call, server_call,
};
use crate::Cluster;
use crate::groups::handover::{Answer, Effect, Failure, Handover, Manner};
use crate::groups::inquiry::Silent;

/// How long an API call waits for proxies that may serve clients. With this limit an operator's
/// call ends within a second, whichever proxy hangs.
pub const PUSH_MAX: Duration = Duration::from_millis(700);
/// The minimum time that the proxies have to accept the new master.
const PUSH_MIN: Duration = Duration::from_millis(300);
/// The limit of each command that makes the old master a replica. One writes its config file.
const DEMOTE_MAX: Duration = Duration::from_secs(3);
/// How long sentinels may act on outdated information. They poll a server every ten seconds.
const OUTDATED_MAX: Duration = Duration::from_secs(12);
const RETRY: Duration = Duration::from_millis(500);
/// The error code of a sentinel that has no such candidate, or finds it unsuitable.
const NO_CANDIDATE: &str = "NOGOODSLAVE";

enum Stage {
    /// Before an attempt.
    Idle,
    /// The peers are asked; the attempt is based on these records.
    Preparing(Arc<Cluster>),
    Ordering(Handover, String, Manner),
    /// The command is repeated with `FORCE`, after this refusal.
    Forcing(Handover, String, Manner, String),
    Choosing(Handover),
    Waiting(Handover),
    /// The proxies receive the new master, and the old one is demoted.
    Finishing,
    /// After this refusal, the master is asked whether it is alive.
    AskingMaster(String),
    /// Then the link of the candidate is checked.
    Inquiring(String),
    Restoring(Outcome),
}

pub(super) struct HandOver {
    audit: Audit,
    group: u32,
    candidate: String,
    silent: Silent,
    retry_until: Time,
    /// The start of the current attempt, and the master at that time.
    attempt: (Time, String),
    stage: Stage,
}

impl HandOver {
    pub(super) fn new(
        now: Time,
        audit: Audit,
        group: u32,
        candidate: String,
        silent: Silent,
    ) -> Self {
        Self {
            audit,
            group,
            candidate,
            silent,
            retry_until: now + OUTDATED_MAX,
            attempt: (now, String::new()),
            stage: Stage::Idle,
        }
    }

    fn start(&mut self, cx: &Scope<'_>, cluster: &Cluster, peers: &Readiness) -> Step {
        // A dead master cannot hand over. Proxies with leases stop their writes within
        // milliseconds, whereas a master that pauses writes needs up to a second.
        let has_leases = !peers.leases.is_empty() && peers.leases.iter().all(|holds| *holds);
        let manner = if peers.master_answers && !has_leases {
            Manner::Coordinated
        } else {
            Manner::Plain
        };
        let start = if self.silent == Silent::IsDead && !peers.master_answers {
            Handover::start_forced
        } else {
            Handover::start
        };
        match start(cluster, self.group, &self.candidate, manner, &peers.quiet) {
            Ok(handover) => self.drive(cx, handover),
            Err(refusal) => self.end(cx, Err(refusal.to_string())),
        }
    }

    fn failover(&self, sentinel: &str, to: fn(String) -> Failover) -> Step {
        let call = SentinelCall::Failover(self.group, to(self.candidate.clone()));
        Step::call(sentinel_call(&self.audit, sentinel, call))
    }

    fn drive(&mut self, cx: &Scope<'_>, mut handover: Handover) -> Step {
        let effect = handover.poll_effect().or_else(|| {
            handover.handle_cluster(cx.cluster);
            handover.handle_timeout(cx.now);
            handover.poll_effect()
        });
        match effect {
            Some(Effect::Order { sentinel, manner }) => {
                let step = match manner {
                    Manner::Coordinated => self.failover(&sentinel, Failover::Coordinated),
                    Manner::Plain => self.failover(&sentinel, Failover::To),
                };
                self.stage = Stage::Ordering(handover, sentinel, manner);
                step
            }
            Some(Effect::Choose { sentinels }) => {
                self.stage = Stage::Choosing(handover);
                let (audit, candidate) = (self.audit.clone(), self.candidate.clone());
                Step::run(Choose::new(audit, self.group, candidate, sentinels))
            }
            Some(Effect::Done(Ok(()))) => self.finish(cx),
            Some(Effect::Done(Err(refused @ Failure::Refused { .. }))) => {
                self.refused(cx, refused.to_string())
            }
            Some(Effect::Done(Err(failure))) => self.end(cx, Err(failure.to_string())),
            None => {
                let until = handover.poll_timeout().unwrap_or(cx.now + CALL_MAX);
                self.stage = Stage::Waiting(handover);
                Step::Watch(until, cx.revision, None)
            }
        }
    }

    /// The sentinels make the old master a replica. Stock sentinels do that only after some
    /// seconds, in which it accepts writes that are lost, so it is demoted at once.
    /// With an in-sync set, only their rules may demote it: they may have promoted it again.
    fn finish(&mut self, cx: &Scope<'_>) -> Step {
        self.stage = Stage::Finishing;
        let (begun, old) = self.attempt.clone();
        let left = PUSH_MAX.checked_sub(cx.now.since(begun));
        let limit = left.map_or(PUSH_MAX, |left| left.max(PUSH_MIN));
        let push = Push(Some((cx.cluster.slot_ids(self.group), limit)));
        if cx.cluster.fence().sync {
            return Step::run(push);
        }
        let demote = Demote {
            audit: self.audit.clone(),
            server: old,
            master: self.candidate.clone(),
            is_asked: false,
        };
        Step::Run(vec![Box::new(push), Box::new(demote)])
    }

    fn refused(&mut self, cx: &Scope<'_>, why: String) -> Step {
        // A change of the in-sync set keeps all sentinels busy for a moment.
        let is_busy = why.contains("INPROG") && cx.cluster.fence().sync;
        if !(is_busy || why.contains(NO_CANDIDATE)) || cx.now >= self.retry_until {
            return self.end(cx, Err(why));
        }
        self.stage = Stage::AskingMaster(why);
        let master = cx.cluster.master(self.group);
        Step::call(server_call(&self.audit, master, ServerCall::Info))
    }

    fn end(&mut self, cx: &Scope<'_>, outcome: Outcome) -> Step {
        self.stage = Stage::Restoring(outcome);
        Step::run(Restore::new(cx, self.audit.clone(), self.group))
    }
}

impl Job for HandOver {
    fn resume(&mut self, cx: &Scope<'_>, results: Results) -> Step {
        let (now, master) = (cx.now, cx.cluster.master(self.group));
        let stage = std::mem::replace(&mut self.stage, Stage::Idle);
        match (stage, results.reading()) {
            (Stage::Idle, _) => {
                self.attempt = (now, master.to_owned());
                self.stage = Stage::Preparing(cx.cluster.clone());
                Step::query(Query::Readiness(self.group))
            }
            (Stage::Preparing(cluster), Ok(Reading::Readiness(peers))) => {
                self.start(cx, &cluster, &peers)
            }
            (Stage::Preparing(_), other) => self.end(cx, other.and(Err(UNEXPECTED.to_owned()))),
            (Stage::Ordering(handover, sentinel, manner), Err(refusal))
                if self.silent == Silent::IsDead && refusal.contains(NO_CANDIDATE) =>
            {
                let step = self.failover(&sentinel, Failover::Forced);
                self.stage = Stage::Forcing(handover, sentinel, manner, refusal);
                step
            }
            // A sentinel without `FORCE` named the reason in its first reply.
            (Stage::Forcing(mut handover, sentinel, manner, refusal), Err(error))
                if error.contains("Unknown failover option") =>
            {
                handover.handle_answer(now, &sentinel, manner, classify(Err(refusal)));
                self.drive(cx, handover)
            }
            (
                Stage::Ordering(mut handover, sentinel, manner)
                | Stage::Forcing(mut handover, sentinel, manner, _),
                reply,
            ) => {
                handover.handle_answer(now, &sentinel, manner, classify(reply.map(drop)));
                self.drive(cx, handover)
            }
            (Stage::Choosing(mut handover), chosen) => {
                handover.handle_chosen(now, chosen.map(drop));
                self.drive(cx, handover)
            }
            (Stage::Waiting(handover), _) => self.drive(cx, handover),
            (Stage::Finishing, pushed) => self.end(cx, pushed.map(drop)),
            (Stage::AskingMaster(why), Ok(_)) => {
                self.stage = Stage::Inquiring(why);
                Step::run(Inquire::new(&self.candidate, master, Silent::MayLive))
            }
            (Stage::Inquiring(_), Ok(_)) => Step::Sleep(now + RETRY),
            (Stage::AskingMaster(why) | Stage::Inquiring(why), Err(_)) => self.end(cx, Err(why)),
            (Stage::Restoring(outcome), _) => Step::End(outcome),
        }
    }

    fn claim(&self) -> Option<Claim> {
        Some(Claim::Group(self.group))
    }
}

fn classify(reply: Outcome) -> Answer {
    match reply {
        Ok(()) => Answer::Taken,
        Err(text) if text.starts_with("NOGOODPRIMARY") => Answer::Unable,
        // The error text of both Redis 7 and 3.2.
        Err(text) if text.to_ascii_lowercase().contains("wrong number of") => Answer::Stock,
        Err(text) => Answer::Refused(text),
    }
}

/// Waits until the proxies hold some slots.
struct Push(Option<(Vec<u16>, Duration)>);

impl Job for Push {
    fn resume(&mut self, _: &Scope<'_>, results: Results) -> Step {
        match self.0.take() {
            Some((slots, limit)) => Step::Push(slots, limit),
            None => Step::End(results.outcome()),
        }
    }
}

/// Makes the old master a replica, if it still is a master.
struct Demote {
    audit: Audit,
    server: String,
    master: String,
    is_asked: bool,
}

impl Job for Demote {
    fn resume(&mut self, _: &Scope<'_>, results: Results) -> Step {
        if !std::mem::replace(&mut self.is_asked, true) {
            return Step::call(server_call(&self.audit, &self.server, ServerCall::Info));
        }
        match results.reading() {
            Ok(Reading::Server(it)) if it.info.get("role").is_some_and(|it| it == "master") => {
                let call = ServerCall::Demote(self.master.clone(), DEMOTE_MAX);
                return Step::call(server_call(&self.audit, &self.server, call));
            }
            Ok(_) => {}
            Err(error) => tracing::warn!(
                server = self.server,
                %error,
                "cannot make the old master a replica; the sentinels will do it"
            ),
        }
        Step::End(Ok(()))
    }
}
