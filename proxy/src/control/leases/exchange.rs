//! Sends claims over one connection to a sentinel, and omits those that it already has.

use std::collections::BTreeMap;
use std::sync::Arc;

use codis_core::in_sync::InSyncSet;
use codis_core::lease::{Answer, Claim};
use codis_core::paths::{monitor_name, monitored_group};
use codis_runtime::peer::{Error, Peer};

/// An answer, and the in-sync set of its epoch.
pub(super) type Answered = (Answer, Option<Arc<InSyncSet>>);

/// A connection to a sentinel, with the claims that the sentinel repeats for it.
pub(super) struct Exchange<'a> {
    peer: Peer,
    sentinel: &'a str,
    product: &'a str,
    holder: &'a str,
    /// The last request or release of each group.
    standing: BTreeMap<u32, (Claim, Answered)>,
}

impl<'a> Exchange<'a> {
    pub(super) const fn new(
        peer: Peer,
        sentinel: &'a str,
        product: &'a str,
        holder: &'a str,
    ) -> Self {
        Self {
            peer,
            sentinel,
            product,
            holder,
            standing: BTreeMap::new(),
        }
    }

    /// Returns one answer for each claim, in order. A group of an earlier call must not be omitted.
    pub(super) async fn send(
        &mut self,
        number: u64,
        claims: &[(u32, Claim)],
    ) -> Result<Vec<Answered>, Error> {
        let (request, product) = ((self.holder, number), self.product);
        let named = |(group, claim): &(u32, Claim)| (monitor_name(product, *group), *claim);
        let standing = &mut self.standing;
        let is_new =
            |(group, claim): &&(u32, Claim)| standing.get(group).is_none_or(|it| it.0 != *claim);
        let given = Vec::from_iter(claims.iter().filter(is_new).copied());
        let sent = Vec::from_iter(given.iter().map(named));
        // After a refusal, it is unknown which claims the sentinel has.
        let rows = self.peer.lease(request, &sent).await;
        let rows = rows.inspect_err(|_| standing.clear())?.into_iter();
        let rows = rows.map(|(name, answer, set)| {
            (monitored_group(product, &name), (answer, set.map(Arc::new)))
        });
        complete(standing, claims, &given, rows).ok_or_else(|| Error::Broken {
            addr: self.sentinel.to_owned(),
            reason: "a reply to SENTINEL LEASE lacks an answer".to_owned(),
        })
    }
}

/// Records the rows of a reply: one for each `given` claim, then the changed answers. Returns the
/// answers to all `claims`, or `None` if one is missing.
fn complete(
    standing: &mut BTreeMap<u32, (Claim, Answered)>,
    claims: &[(u32, Claim)],
    given: &[(u32, Claim)],
    mut rows: impl Iterator<Item = (Option<u32>, Answered)>,
) -> Option<Vec<Answered>> {
    let mut reports = Vec::new();
    for (&(group, claim), (_, answered)) in given.iter().zip(&mut rows) {
        if claim.is_report() {
            reports.push(answered);
        } else {
            standing.insert(group, (claim, answered));
        }
    }
    for (group, answered) in rows {
        if let Some(last) = group.and_then(|it| standing.get_mut(&it)) {
            last.1 = answered;
        }
    }
    let mut reports = reports.into_iter();
    let answer = |(group, claim): &(u32, Claim)| match claim.is_report() {
        true => reports.next(),
        false => standing.get(group).map(|it| it.1.clone()),
    };
    claims.iter().map(answer).collect()
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use codis_core::epoch::Epoch;

    use super::*;

    #[test]
    fn answers_that_a_reply_omits_are_the_last_ones() {
        let mut standing = BTreeMap::new();
        let mut reply = |claims: &[_], given: &[_], rows: &[(u32, u64)]| {
            let row = |&(group, millis)| {
                let lasts = Duration::from_millis(millis);
                (
                    Some(group),
                    (
                        Answer {
                            lasts,
                            ..Answer::OFF
                        },
                        None,
                    ),
                )
            };
            let all = complete(&mut standing, claims, given, rows.iter().map(row)).unwrap();
            Vec::from_iter(all.iter().map(|it| it.0.lasts.as_millis()))
        };
        let [one, two] = [1, 2].map(|group| (group, Claim::Applied(Epoch(1))));
        let (both, report) = ([one, two], (1, Claim::Lost(Epoch(1))));
        assert_eq!(reply(&both, &both, &[(1, 10), (2, 20)]), [10, 20]);
        assert_eq!(reply(&both, &[], &[]), [10, 20]);
        let rows = [(1, 5), (2, 21)];
        assert_eq!(reply(&[report, one, two], &[report], &rows), [5, 10, 21]);
        assert_eq!(reply(&both, &[], &[]), [10, 21]);
        let unanswered = complete(&mut BTreeMap::new(), &both, &both, std::iter::empty());
        assert!(unanswered.is_none());
    }
}
