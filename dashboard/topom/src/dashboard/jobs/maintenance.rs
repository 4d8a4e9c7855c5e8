//! Confirms pauses of automatic failover, and expires pauses and acknowledgements.

use std::collections::BTreeSet;
use std::time::Duration;

use codis_core::api::Code;
use codis_core::time::Time;

use super::{Audit, Job, Query, Reading, Results, Scope, SentinelCall, Step, sentinel_call};
use crate::edit;
use crate::sentinels::watchlist::PAUSED_UNTIL;

/// How long the sentinels have to confirm the start or the end of a pause.
const CONFIRM_MAX: Duration = Duration::from_secs(3);
const CONFIRM_EVERY: Duration = Duration::from_millis(50);
const EXPIRE_EVERY: Duration = Duration::from_secs(5);

#[derive(Default)]
enum State {
    #[default]
    Storing,
    Asleep,
    Reading,
}

/// Removes pauses that have ended, and acknowledgements whose finding is gone in two consecutive
/// checks.
#[derive(Default)]
pub(crate) struct Expire {
    state: State,
    was_gone: BTreeSet<String>,
}

impl Job for Expire {
    fn resume(&mut self, cx: &Scope<'_>, results: Results) -> Step {
        let stored = cx.cluster.maintenance();
        let state = std::mem::replace(&mut self.state, State::Asleep);
        match (state, results.reading()) {
            (State::Asleep, _) if stored.paused.is_empty() && stored.acknowledged.is_empty() => {
                self.was_gone.clear();
            }
            (State::Asleep, _) => {
                self.state = State::Reading;
                return Step::query(Query::Findings);
            }
            (State::Reading, Ok(Reading::Findings(findings, now))) => {
                let mut gone: BTreeSet<String> = stored.acknowledged.keys().cloned().collect();
                for finding in findings {
                    // While the dashboard waits for polls, a finding may only be withheld.
                    let is_unsure = finding.code == Code::Settling.as_str();
                    gone.retain(|id| *id != finding.id && !is_unsure);
                }
                let ended = &gone & &std::mem::replace(&mut self.was_gone, gone.clone());
                if !edit::expire_maintenance(cx.cluster, now, &ended).is_empty() {
                    self.state = State::Storing;
                    return Step::store(&Audit::own("maintenance"), move |it| {
                        Ok(edit::expire_maintenance(it, now, &ended))
                    });
                }
            }
            (_, Err(error)) => {
                tracing::warn!(%error, "cannot remove ended pauses and acknowledgements; retrying");
            }
            (_, Ok(_)) => {}
        }
        Step::Sleep(cx.now + EXPIRE_EVERY)
    }
}

/// Waits until all sentinels report the end of a pause.
pub(super) struct Confirm {
    audit: Audit,
    group: u32,
    until: i64,
    asked: Option<Vec<String>>,
}

impl Confirm {
    pub(super) const fn new(audit: Audit, group: u32, until: i64) -> Self {
        Self {
            audit,
            group,
            until,
            asked: None,
        }
    }
}

impl Job for Confirm {
    fn resume(&mut self, cx: &Scope<'_>, results: Results) -> Step {
        let Some(asked) = self.asked.take() else {
            let job = |sentinel: &String| -> Box<dyn Job> {
                Box::new(ConfirmOne {
                    audit: self.audit.clone(),
                    sentinel: sentinel.clone(),
                    group: self.group,
                    until: self.until.to_string(),
                    deadline: cx.now + CONFIRM_MAX,
                })
            };
            let sentinels = &cx.cluster.sentinel().servers;
            let jobs = sentinels.iter().map(job).collect();
            self.asked = Some(sentinels.clone());
            return Step::Run(jobs);
        };
        let outcomes = asked.into_iter().zip(results.outcomes());
        let missing = outcomes.filter_map(|(addr, outcome)| outcome.is_err().then_some(addr));
        let missing: Vec<String> = missing.collect();
        if missing.is_empty() {
            return Step::End(Ok(()));
        }
        Step::End(Err(format!(
            "the change is stored, but these sentinels have not confirmed it: {}; the dashboard \
             sends it to them when they answer (codis-admin sentinel list)",
            missing.join(", ")
        )))
    }
}

struct ConfirmOne {
    audit: Audit,
    sentinel: String,
    group: u32,
    until: String,
    deadline: Time,
}

impl Job for ConfirmOne {
    fn resume(&mut self, cx: &Scope<'_>, results: Results) -> Step {
        match results.reading() {
            Ok(Reading::Monitor(fields)) => {
                if fields.get(PAUSED_UNTIL).map_or("0", String::as_str) == self.until {
                    return Step::End(Ok(()));
                }
                Step::Sleep(self.deadline.min(cx.now + CONFIRM_EVERY))
            }
            Ok(_) if cx.now < self.deadline => {
                let call = SentinelCall::Monitor(self.group);
                let call = sentinel_call(&self.audit, &self.sentinel, call);
                Step::Call(self.deadline.since(cx.now), vec![call])
            }
            Ok(_) => Step::End(Err("not confirmed in time".to_owned())),
            Err(error) => Step::End(Err(error)),
        }
    }
}
