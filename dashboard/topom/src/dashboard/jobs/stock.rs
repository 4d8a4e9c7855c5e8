//! Makes stock sentinels promote a chosen server: it becomes their preferred replica, and one of
//! them is asked to fail over.
//!
//! A sentinel that last saw the candidate as a master would demote it right after its promotion. So
//! all sentinels must first see it as a replica.
//!
//! The previous priorities are stored before they are changed, so a dashboard that takes over
//! midway restores them too ([`super::priorities`]).

use std::collections::BTreeMap;
use std::time::Duration;

use codis_core::time::Time;

use super::super::commands::Failover;
use super::inquire::Inquire;
use super::priorities::PRIORITY;
use super::{
    Audit, CALL_MAX, Call, Job, Reading, Results, Scope, SentinelCall, ServerCall, Step,
    sentinel_call, server_call,
};
use crate::edit::{self, Lent};
use crate::groups::handover::preference;
use crate::groups::inquiry::Silent;
use crate::sentinels::watchlist::Fields;

/// How long a sentinel may take to see a change. It polls a replica every ten seconds.
const SEEN_MAX: Duration = Duration::from_secs(13);
const CHECK_EVERY: Duration = Duration::from_millis(200);

enum Stage {
    Start,
    Inquiring,
    /// The priorities of these replicas are read.
    Reading(Vec<String>),
    /// The previous priorities are stored, or a new one is set. This many are set afterwards.
    Preferring(usize),
    /// Before the next check of the candidate's role.
    RolePause,
    CheckingRole,
    /// Before the next round through the sentinels.
    RoundPause,
    /// The sentinel with this index is asked for the priorities that it sees.
    Comparing(usize),
    /// It is asked to fail over.
    Ordering(usize),
}

pub(super) struct Choose {
    audit: Audit,
    group: u32,
    candidate: String,
    sentinels: Vec<String>,
    stage: Stage,
    /// The priorities that a sentinel must see.
    wanted: BTreeMap<String, u32>,
    deadline: Time,
    refusals: BTreeMap<String, String>,
}

impl Choose {
    pub(super) const fn new(
        audit: Audit,
        group: u32,
        candidate: String,
        sentinels: Vec<String>,
    ) -> Self {
        Self {
            audit,
            group,
            candidate,
            sentinels,
            stage: Stage::Start,
            wanted: BTreeMap::new(),
            deadline: Time::ZERO,
            refusals: BTreeMap::new(),
        }
    }

    fn read_priorities(&mut self, cx: &Scope<'_>) -> Result<Step, String> {
        let group = cx.cluster.group(self.group).map_err(|it| it.to_string())?;
        let replicas = group.servers.iter().skip(1).map(|server| &server.addr);
        self.stage = Stage::Reading(replicas.clone().cloned().collect());
        let calls = replicas.map(|addr| server_call(&self.audit, addr, ServerCall::Info));
        Ok(Step::Call(CALL_MAX, calls.collect()))
    }

    fn prefer(&mut self, cx: &Scope<'_>, asked: Vec<String>, of: Results) -> Result<Step, String> {
        let mut had = BTreeMap::new();
        for (addr, report) in asked.into_iter().zip(of.servers()) {
            match report {
                Ok(report) => had.extend(report.priority().map(|priority| (addr, priority))),
                Err(error) if addr == self.candidate => return Err(error),
                // A sentinel does not promote a replica that does not answer.
                Err(error) => {
                    tracing::info!(server = addr, %error, "cannot read the replica priority");
                }
            }
        }
        self.wanted = preference(&self.candidate, &had);
        if self.wanted.is_empty() {
            return Ok(self.set_priority(cx, 0));
        }
        had.retain(|addr, _| self.wanted.contains_key(addr));
        self.stage = Stage::Preferring(0);
        let (group, at) = (self.group, cx.date.to_owned());
        Ok(Step::store(&self.audit, move |it| {
            edit::lend(it, group, Lent::Promotion, &had, &at)
        }))
    }

    fn set_priority(&mut self, cx: &Scope<'_>, index: usize) -> Step {
        let Some((addr, priority)) = self.wanted.iter().nth(index) else {
            self.deadline = cx.now + SEEN_MAX;
            return self.check_role();
        };
        self.stage = Stage::Preferring(index + 1);
        let call = ServerCall::Set(PRIORITY, *priority);
        Step::call(server_call(&self.audit, addr, call))
    }

    fn replicas(&self, sentinel: &str, servers: Vec<String>) -> Call {
        let call = SentinelCall::Replicas(self.group, servers);
        sentinel_call(&self.audit, sentinel, call)
    }

    fn check_role(&mut self) -> Step {
        self.stage = Stage::CheckingRole;
        let ask = |sentinel: &String| self.replicas(sentinel, vec![self.candidate.clone()]);
        Step::Call(CALL_MAX, self.sentinels.iter().map(ask).collect())
    }

    /// Asks the first sentinel from index `from` that has not refused, or ends the round.
    fn compare(&mut self, cx: &Scope<'_>, from: usize) -> Result<Step, String> {
        let mut left = self.sentinels.iter().enumerate().skip(from);
        if let Some((index, addr)) = left.find(|(_, addr)| !self.refusals.contains_key(*addr)) {
            self.stage = Stage::Comparing(index);
            let servers = self.wanted.keys().cloned().collect();
            return Ok(Step::call(self.replicas(addr, servers)));
        }
        if self.refusals.len() == self.sentinels.len() {
            return Err(Vec::from_iter(self.refusals.values().cloned()).join("; "));
        }
        if cx.now >= self.deadline {
            return Err(format!(
                "no sentinel reported the new replica priority of server-[{}] within {} s",
                self.candidate,
                SEEN_MAX.as_secs()
            ));
        }
        self.stage = Stage::RoundPause;
        Ok(Step::Sleep(cx.now + CHECK_EVERY))
    }

    fn refused(&mut self, cx: &Scope<'_>, index: usize, error: &str) -> Result<Step, String> {
        let sentinel = &self.sentinels[index];
        let refusal = format!("{sentinel}: {error}");
        self.refusals.insert(sentinel.clone(), refusal);
        self.compare(cx, index + 1)
    }

    fn sees_priorities(&self, reading: &Reading) -> bool {
        self.wanted.iter().all(|(addr, priority)| {
            let shown = listed(reading, addr).and_then(|it| it.get("slave-priority"));
            shown.and_then(|it| it.parse::<u32>().ok()) == Some(*priority)
        })
    }

    fn advance(&mut self, cx: &Scope<'_>, results: Results) -> Result<Step, String> {
        match std::mem::replace(&mut self.stage, Stage::Inquiring) {
            Stage::Start => {
                // The sentinels decide whether a master that does not answer is dead.
                let master = cx.cluster.master(self.group);
                let inquire = Inquire::new(&self.candidate, master, Silent::IsDead);
                Ok(Step::run(inquire))
            }
            Stage::Inquiring => results.outcome().and_then(|()| self.read_priorities(cx)),
            Stage::Reading(asked) => self.prefer(cx, asked, results),
            Stage::Preferring(next) => results.outcome().map(|()| self.set_priority(cx, next)),
            Stage::RolePause => Ok(self.check_role()),
            Stage::CheckingRole => {
                let is_master = results.readings().flatten().any(|reading| {
                    let shown = listed(&reading, &self.candidate);
                    let role = shown.and_then(|it| it.get("role-reported"));
                    role.is_some_and(|role| role == "master")
                });
                if is_master && cx.now < self.deadline {
                    self.stage = Stage::RolePause;
                    return Ok(Step::Sleep(cx.now + CHECK_EVERY));
                }
                self.deadline = cx.now + SEEN_MAX;
                self.compare(cx, 0)
            }
            Stage::RoundPause => self.compare(cx, 0),
            Stage::Comparing(index) => match results.reading() {
                Ok(reading) if self.sees_priorities(&reading) => {
                    self.stage = Stage::Ordering(index);
                    let call = SentinelCall::Failover(self.group, Failover::Any);
                    let sentinel = &self.sentinels[index];
                    Ok(Step::call(sentinel_call(&self.audit, sentinel, call)))
                }
                Ok(_) => self.compare(cx, index + 1),
                Err(error) => self.refused(cx, index, &error),
            },
            Stage::Ordering(index) => match results.outcome() {
                Ok(()) => Ok(Step::End(Ok(()))),
                Err(error) => self.refused(cx, index, &error),
            },
        }
    }
}

impl Job for Choose {
    fn resume(&mut self, cx: &Scope<'_>, results: Results) -> Step {
        let step = self.advance(cx, results);
        step.unwrap_or_else(|error| Step::End(Err(error)))
    }
}

fn listed<'a>(reading: &'a Reading, addr: &str) -> Option<&'a Fields> {
    let Reading::Replicas(replicas) = reading else {
        return None;
    };
    replicas.get(addr)
}
