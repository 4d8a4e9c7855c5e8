//! Recovers elections that only the proxies remember.
//!
//! Sentinels may lose their state after a failover that no dashboard has recorded. If they were
//! then given the master on record, the writes of its successor would be lost. So this job runs
//! before a sentinel gets a new monitor.

use std::collections::VecDeque;
use std::time::Duration;

use codis_core::mastership::Mastership;
use codis_core::time::Time;

use super::{Audit, Job, Query, Reading, Results, Scope, Step, UNEXPECTED};
use crate::sentinels::adopt;

/// Longer than the first poll of a proxy takes to succeed or fail.
const FIRST_POLL_MAX: Duration = Duration::from_millis(1500);
/// How often the polls are checked meanwhile.
const CHECK_EVERY: Duration = Duration::from_millis(20);

enum State {
    Asleep,
    Reading,
    Storing,
}

/// Adopts each master that a proxy holds at a higher epoch than the records.
pub(super) struct Adopt {
    deadline: Time,
    state: State,
    claims: VecDeque<Mastership>,
}

impl Adopt {
    pub(super) fn new(now: Time) -> Self {
        Self {
            deadline: now + FIRST_POLL_MAX,
            state: State::Asleep,
            claims: VecDeque::new(),
        }
    }
}

impl Job for Adopt {
    fn resume(&mut self, cx: &Scope<'_>, results: Results) -> Step {
        match (&self.state, results.reading()) {
            (State::Asleep, _) => {
                self.state = State::Reading;
                return Step::query(Query::Claims);
            }
            (
                State::Reading,
                Ok(Reading::Claims {
                    claims,
                    is_complete,
                }),
            ) => {
                if !is_complete && cx.now < self.deadline {
                    self.state = State::Asleep;
                    return Step::Sleep(cx.now + CHECK_EVERY);
                }
                self.claims.extend(claims);
            }
            (State::Reading, other) => return Step::End(other.and(Err(UNEXPECTED.to_owned()))),
            (State::Storing, Err(error)) => {
                return Step::End(Err(format!("cannot store a master: {error}")));
            }
            (State::Storing, Ok(_)) => {}
        }
        let Some(claim) = self.claims.pop_front() else {
            return Step::End(Ok(()));
        };
        let (group, epoch, master) = (claim.group, claim.epoch.0, &claim.master);
        tracing::warn!(
            group,
            epoch,
            master,
            "adopting the master that a proxy reports"
        );
        self.state = State::Storing;
        let audit = Audit::own(format!("adopt {group} {master}"));
        let at = cx.date.to_owned();
        Step::store(&audit, move |it| adopt::adopt(it, &claim, &at))
    }
}
