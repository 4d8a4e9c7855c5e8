//! Carries out the steps that [`crate::placement::spares`] decides.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use codis_core::time::Time;
use codis_core::topology::parking;

use super::{
    Audit, CALL_MAX, Job, Query, Reading, Results, Scope, ServerCall, ServerReport, Step,
    server_call,
};
use crate::Cluster;
use crate::groups::admission::total_keys;
use crate::placement::spares::{Action, Kind, Policy, Polls, Server, Survey};

const CHECK_EVERY: Duration = Duration::from_secs(1);
/// How long a server may take for each command of an order.
const ORDER_MAX: Duration = Duration::from_secs(2);
/// The pause before a server gets the same order again. The polls show its effect by then.
const REPEAT_AFTER: Duration = Duration::from_secs(5);

enum State {
    Asleep,
    Reading,
    Acting(Vec<Action>),
}

/// Surveys the product each second while it uses spares.
pub(crate) struct Replace {
    policy: Policy,
    state: State,
    /// The last action for each server, and when it may be repeated.
    recent: BTreeMap<String, (Action, Time)>,
}

impl Replace {
    pub(super) const fn new(policy: Policy) -> Self {
        Self {
            policy,
            state: State::Asleep,
            recent: BTreeMap::new(),
        }
    }

    fn act(&mut self, cx: &Scope<'_>, polls: &Polls) -> Step {
        let survey = Survey {
            policy: self.policy,
            cluster: cx.cluster,
            polls,
        };
        self.recent.retain(|_, (_, until)| cx.now < *until);
        let mut actions = survey.actions();
        actions.retain(|it| self.recent.get(&it.server).is_none_or(|last| last.0 != *it));
        let job = |action: &Action| -> Box<dyn Job> {
            Box::new(Act {
                audit: audit(action),
                action: action.clone(),
                seen: cx.cluster.clone(),
                now: polls.now,
                stage: Stage::Start,
            })
        };
        let jobs = actions.iter().map(job).collect();
        self.state = State::Acting(actions);
        Step::Run(jobs)
    }

    fn note(&mut self, now: Time, actions: Vec<Action>, results: Results) {
        for (action, outcome) in actions.into_iter().zip(results.outcomes()) {
            let step = audit(&action).what;
            let is_order = matches!(
                action.kind,
                Kind::Attach { .. } | Kind::Detach { .. } | Kind::Reuse
            );
            match outcome {
                Ok(()) => tracing::info!(step, "replacement advanced"),
                Err(error) => tracing::warn!(step, error, "replacement not advanced; retrying"),
            }
            if is_order {
                let until = now + REPEAT_AFTER;
                self.recent.insert(action.server.clone(), (action, until));
            }
        }
    }
}

impl Job for Replace {
    fn resume(&mut self, cx: &Scope<'_>, results: Results) -> Step {
        match std::mem::replace(&mut self.state, State::Asleep) {
            State::Asleep if !cx.cluster.placement().uses_spares() => {
                return Step::Watch(cx.now + CALL_MAX, cx.revision, None);
            }
            State::Asleep => {
                self.state = State::Reading;
                return Step::query(Query::Polls);
            }
            State::Reading => {
                if let Ok(Reading::Polls(polls)) = results.reading() {
                    return self.act(cx, &polls);
                }
            }
            State::Acting(actions) => self.note(cx.now, actions, results),
        }
        Step::Sleep(cx.now.next_beat(CHECK_EVERY))
    }
}

fn audit(action: &Action) -> Audit {
    let Action { group, server, .. } = action;
    let verb = match &action.kind {
        Kind::Begin { lost, .. } => {
            return Audit::own(format!("spare/replace {group} {lost} {server}"));
        }
        Kind::Attach { .. } => "attach",
        Kind::Retire(_) => "retire",
        Kind::Withdraw(_) => "withdraw",
        Kind::Keep => "keep",
        Kind::Detach { .. } => "detach",
        Kind::Reuse => "reuse",
        Kind::Reinstate => "reinstate",
    };
    Audit::own(format!("spare/{verb} {group} {server}"))
}

enum Stage {
    Start,
    /// The server and the master are asked again, because a failover may have followed the polls.
    Checking,
    Emptying,
    Ending,
}

/// One action.
struct Act {
    audit: Audit,
    action: Action,
    /// The records of the survey.
    seen: Arc<Cluster>,
    /// Its time, in seconds since 1970.
    now: i64,
    stage: Stage,
}

impl Act {
    fn store(&mut self, cx: &Scope<'_>) -> Step {
        self.stage = Stage::Ending;
        let (action, seen) = (self.action.clone(), self.seen.clone());
        let (now, date) = (self.now, cx.date.to_owned());
        Step::store(&self.audit, move |it| action.edit(it, &seen, (now, &date)))
    }

    fn order(&mut self, stage: Stage, call: ServerCall) -> Step {
        self.stage = stage;
        Step::call(server_call(&self.audit, &self.action.server, call))
    }

    fn check(&mut self, cx: &Scope<'_>, results: Results) -> Result<Step, String> {
        let reports = results.servers().map(|it| it.map(read));
        let reports: Vec<Server> = reports.collect::<Result<_, _>>()?;
        let (id, addr) = (self.action.group, &self.action.server);
        let group = cx.cluster.group(id).map_err(|it| it.to_string())?;
        let (master, retired) = (cx.cluster.master(id), &cx.cluster.placement().retired);
        let [server, of_master] = &reports[..] else {
            return Err(super::UNEXPECTED.to_owned());
        };
        let is_current = master == self.seen.master(id) && of_master.follows.is_none();
        let is_own = cx.cluster.find_server(addr).is_some_and(|it| it.0.id == id);
        let follow = |master: &str| ServerCall::Demote(master.to_owned(), ORDER_MAX);
        let (stage, call, is_safe) = match self.action.kind {
            Kind::Attach { is_stray } => {
                let is_safe = is_own && server.may_attach(group, is_stray);
                (Stage::Ending, follow(master), is_safe)
            }
            Kind::Detach { is_master } => {
                let is_safe = retired.contains_key(addr) && server.follows.is_none() == is_master;
                (Stage::Ending, follow(&parking().to_string()), is_safe)
            }
            Kind::Reuse => {
                let is_safe = retired.contains_key(addr) && server.may_be_emptied();
                (Stage::Emptying, ServerCall::Empty, is_safe)
            }
            Kind::Begin { .. }
            | Kind::Retire(_)
            | Kind::Withdraw(_)
            | Kind::Keep
            | Kind::Reinstate => return Err(super::UNEXPECTED.to_owned()),
        };
        match is_current && is_safe {
            true => Ok(self.order(stage, call)),
            false => Err("the server or its master has changed since the polls".to_owned()),
        }
    }

    fn advance(&mut self, cx: &Scope<'_>, results: Results) -> Result<Step, String> {
        match (&self.stage, &self.action.kind) {
            (Stage::Start, Kind::Attach { .. } | Kind::Detach { .. } | Kind::Reuse) => {
                self.stage = Stage::Checking;
                let both = [&self.action.server, self.seen.master(self.action.group)];
                let ask = |addr| server_call(&self.audit, addr, ServerCall::Identify);
                Ok(Step::Call(ORDER_MAX, both.map(ask).into()))
            }
            (Stage::Start, _) => Ok(self.store(cx)),
            (Stage::Checking, _) => self.check(cx, results),
            (Stage::Emptying, _) => results.outcome().map(|()| self.store(cx)),
            (Stage::Ending, _) => Ok(Step::End(results.outcome())),
        }
    }
}

impl Job for Act {
    fn resume(&mut self, cx: &Scope<'_>, results: Results) -> Step {
        let step = self.advance(cx, results);
        step.unwrap_or_else(|error| Step::End(Err(error)))
    }
}

fn read(ServerReport { info, master, .. }: ServerReport) -> Server {
    let field = |name: &str| info.get(name).map(String::as_str);
    Server {
        follows: master,
        ..Server::read(field, total_keys(&info) > 0)
    }
}
