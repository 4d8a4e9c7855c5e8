//! Runs the preflight on the targets of a pass, before the pass reads its first key.

use super::Copier;
use crate::error::Error;
use crate::preflight::Survey;
use crate::request::Failure;
use crate::slots::Slots;
use crate::sweep;

impl Copier {
    /// Fails the requested slots whose target cannot take them. `info` is that of the source.
    pub(super) async fn check_targets(&mut self, info: &str) {
        let by_target = self.machine.by_target(self.machine.requested().iter());
        for (number, slots) in by_target {
            let own = self.machine.ledger.routes.slots(slots.iter().copied());
            let failure = match self.failure_at(number, &own, info).await {
                Ok(None) => continue,
                Ok(Some(failure)) => failure,
                Err(error) => Failure::of(&error),
            };
            self.machine.fail(&slots, &failure);
            self.execute_effects();
        }
    }

    async fn failure_at(
        &self,
        number: usize,
        slots: &Slots,
        info: &str,
    ) -> Result<Option<Failure>, Error> {
        let target = (self.targets[number].addr(), &self.route.target_login);
        let mut survey = Survey::of_target(target.0, target.1).await?;
        if self.may_evict {
            survey.discount_evictable(target.1).await?;
        }
        let keys = ((self.source.addr(), &self.route.login), slots);
        let needed = survey
            .needed_room(target.1, keys, self.may_evict)
            .await?
            .unwrap_or(0);
        // Clients select a pinned database at the new owner even if it is empty now.
        let used = sweep::databases_in(info).into_iter().map(|(db, _)| db);
        let used = used.filter(|db| slots.has_database(*db));
        let last_db = used.chain(slots.last_pinned()).max().unwrap_or(0);
        let obstacles = survey.obstacles_as_target(last_db, needed);
        let stop = obstacles.into_iter().next().map(Failure::Stopped);
        // A state may end by itself, as in a failover, so the copy is retried.
        let state = survey.state_obstacle().filter(|_| sweep::keys(info) > 0);
        Ok(stop.or(state.map(|it| Failure::Lost(it.to_string()))))
    }
}
