//! The claims that `SENTINEL LEASE ... CHANGES` repeats for a connection.

use codis_core::in_sync::InSyncSet;
use codis_core::lease::{Answer, Claim};

/// The most names that a connection may have claims for; a product has at most 9999 groups.
const NAMES_MAX: usize = 10_000;

/// The last request or release for each name, and the answer that was sent for it.
#[derive(Debug, Default)]
pub struct Standing {
    claims: Vec<(String, Claim)>,
    /// `None` for a claim of the current request.
    sent: Vec<Option<(Answer, Option<InSyncSet>)>>,
}

impl Standing {
    /// Returns `given`, followed by the claims that it does not replace. Returns `None`, and
    /// forgets all claims, if there are too many.
    pub(super) fn merge(&mut self, given: Vec<(String, Claim)>) -> Option<&[(String, Claim)]> {
        if !given.is_empty() {
            let mut replaced = Vec::from_iter(given.iter().filter(|it| !it.1.is_report()));
            replaced.sort_unstable_by_key(|it| &it.0);
            self.retain(|it| replaced.binary_search_by_key(&&it.0, |it| &it.0).is_err());
            if self.claims.len() + replaced.len() > NAMES_MAX {
                *self = Self::default();
                return None;
            }
            self.sent.splice(..0, given.iter().map(|_| None));
            self.claims.splice(..0, given);
        }
        Some(&self.claims)
    }

    /// Records the answers to the merged claims, and renders those that the holder does not have.
    pub(super) fn changes<'a, T>(
        &mut self,
        answers: &[Answer],
        set_of: impl Fn(&str) -> Option<&'a InSyncSet>,
        render: impl Fn(&str, &Answer, Option<&InSyncSet>) -> T,
    ) -> Vec<T> {
        let mut rows = Vec::new();
        for (((name, _), sent), answer) in self.claims.iter().zip(&mut self.sent).zip(answers) {
            let set = set_of(name);
            if sent.as_ref().map(|it| (&it.0, it.1.as_ref())) != Some((answer, set)) {
                *sent = Some((*answer, set.cloned()));
                rows.push(render(name, answer, set));
            }
        }
        if !rows.is_empty() {
            self.retain(|it| !it.1.is_report());
        }
        rows
    }

    fn retain(&mut self, keeps: impl Fn(&(String, Claim)) -> bool) {
        let all = self.claims.drain(..).zip(self.sent.drain(..));
        (self.claims, self.sent) = all.filter(|it| keeps(&it.0)).unzip();
    }
}

#[cfg(test)]
mod tests {
    use codis_core::epoch::Epoch;
    use codis_core::lease::Verdict;

    use super::*;

    /// Returns the names that are claimed, and those that are answered.
    fn request(standing: &mut Standing, given: &[(&str, Claim)], refused: &str) -> [String; 2] {
        let given = given.iter().map(|it| (it.0.to_owned(), it.1)).collect();
        let claims = standing.merge(given).unwrap().to_vec();
        let answer = |(name, _): &(String, Claim)| match name == refused {
            true => Answer::OFF,
            false => Answer {
                verdict: Verdict::Granted,
                ..Answer::OFF
            },
        };
        let answers = Vec::from_iter(claims.iter().map(answer));
        let rows = standing.changes(&answers, |_| None, |name, _, _| name.to_owned());
        [claims.into_iter().map(|it| it.0).collect(), rows.concat()]
    }

    #[test]
    fn claims_are_repeated_and_only_new_answers_are_sent() {
        let (it, lease) = (&mut Standing::default(), Claim::Applied(Epoch(1)));
        assert_eq!(request(it, &[("a", lease), ("b", lease)], ""), ["ab", "ab"]);
        assert_eq!(request(it, &[], ""), ["ab", ""]);
        assert_eq!(request(it, &[], "b"), ["ab", "b"]);
        assert_eq!(request(it, &[("b", lease)], "b"), ["ba", "b"]);
        let report = ("a", Claim::Wrote(Epoch(1)));
        assert_eq!(request(it, &[report], ""), ["aba", "ab"]);
        assert_eq!(request(it, &[], ""), ["ba", ""]);
    }

    #[test]
    fn too_many_names_are_refused() {
        let claims = (0..=NAMES_MAX).map(|it| (it.to_string(), Claim::Applied(Epoch(1))));
        assert!(Standing::default().merge(claims.collect()).is_none());
    }
}
