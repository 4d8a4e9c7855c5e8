//! Orders the jobs of a release. Nothing here does I/O.
//!
//! Each revision has a job with its own name. An operator can start more under any name.

use jiff::Timestamp;

use super::api::Id;
use super::release::{JOB, Object};

/// One job that rolls out a revision.
#[derive(Debug)]
pub(crate) struct Turn {
    pub id: Id,
    /// The name of its revision's own job.
    pub revision: String,
    pub created: Timestamp,
    pub outcome: Option<Outcome>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    Complete,
    Failed,
}

impl Turn {
    /// Returns `None` for hooks and backups.
    pub(super) fn of(job: &Object) -> Option<Self> {
        let metadata = &job.metadata;
        let is_hook = metadata.annotation("helm.sh/hook").is_some();
        let outcomes = [("Complete", Outcome::Complete), ("Failed", Outcome::Failed)];
        let mut outcomes = outcomes.into_iter();
        (metadata.component() == "apply" && !is_hook).then(|| Self {
            id: metadata.id(),
            revision: metadata
                .annotation(JOB)
                .unwrap_or(&metadata.name)
                .to_owned(),
            created: metadata.created(),
            outcome: outcomes
                .find_map(|(name, outcome)| job.has_condition(name).then_some(outcome)),
        })
    }

    /// Returns true if an operator has started it. No role lets another job delete it.
    pub(crate) fn is_manual(&self) -> bool {
        self.id.name != self.revision
    }

    /// Returns a job that must end before this one acts. A revision's own job waits for none.
    pub(crate) fn predecessor<'a>(&self, all: &'a [Self]) -> Option<&'a Self> {
        let rank = |it: &Self| (it.is_manual(), it.created, it.id.name.clone());
        let mut running = all
            .iter()
            .filter(|it| it.revision == self.revision && it.outcome.is_none());
        running.find(|it| rank(it) < rank(self))
    }
}

/// Returns why a revision has not been rolled out. A manual job can be left from an earlier time
/// with this revision, so it counts only after the revision's own job, or else after `since`.
pub(crate) fn check_complete(all: &[Turn], revision: &str, since: Timestamp) -> Result<(), String> {
    let own = all.iter().find(|it| it.id.name == revision);
    let since = own.map_or(since, |it| it.created);
    let turns = all
        .iter()
        .filter(|it| it.revision == revision && it.created >= since);
    if turns
        .clone()
        .any(|it| it.outcome == Some(Outcome::Complete))
    {
        return Ok(());
    }
    Err(match turns.max_by_key(|it| it.created) {
        Some(Turn {
            id, outcome: None, ..
        }) => format!("job {} is running: see its log", id.name),
        Some(Turn { id, .. }) => format!("job {} has failed: start another one", id.name),
        None => format!("job {revision} does not exist: if it was deleted, start another one"),
    })
}

#[cfg(test)]
mod tests {
    use super::Outcome::{Complete, Failed};
    use super::*;

    /// The first letter of a name is its revision.
    fn turn(name: &str, second: i64, outcome: Option<Outcome>) -> Turn {
        Turn {
            id: Id {
                name: name.to_owned(),
                ..Id::default()
            },
            revision: name[..1].to_owned(),
            created: Timestamp::constant(second, 0),
            outcome,
        }
    }

    #[test]
    fn exactly_one_running_job_of_a_revision_may_act() {
        let mut all = vec![
            turn("a", 9, None),
            turn("a1", 5, None),
            turn("a2", 5, None),
            turn("a0", 6, None),
            turn("b", 1, None),
        ];
        for first in 0..4 {
            let acting = (first..4).filter(|it| all[*it].predecessor(&all).is_none());
            assert_eq!(Vec::from_iter(acting), [first]);
            all[first].outcome = Some(Failed);
        }
    }

    #[test]
    fn only_a_current_job_completes_a_revision() {
        let is_complete =
            |all: &[Turn]| check_complete(all, "a", Timestamp::constant(7, 0)).is_ok();
        let done = Some(Complete);
        assert!(is_complete(&[
            turn("a", 5, done),
            turn("a1", 6, Some(Failed))
        ]));
        assert!(is_complete(&[
            turn("a", 5, Some(Failed)),
            turn("a1", 6, done)
        ]));
        assert!(is_complete(&[turn("a1", 8, done)]));
        assert!(!is_complete(&[]));
        assert!(!is_complete(&[turn("a1", 6, done)]));
        assert!(!is_complete(&[
            turn("a", 5, None),
            turn("a1", 4, done),
            turn("b", 8, done)
        ]));
        assert!(!is_complete(&[turn("a", 5, Some(Failed))]));
    }
}
