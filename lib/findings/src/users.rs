//! Proxies whose users differ.

use std::collections::BTreeMap;

use super::observed::Observed;
use super::{Code, Symptom};
use codis_core::api::Severity::Warning;

/// Seconds in which a changed file may reach all proxies.
const ROLLOUT_SECONDS: i64 = 10;

/// Tracks since when the users differ.
#[derive(Debug, Default)]
pub(super) struct Users {
    differ_since: Option<i64>,
}

impl Users {
    pub(crate) fn check(&mut self, seen: &Observed<'_>) -> Option<Symptom> {
        let (symptom, now) = (difference(seen), seen.facts.now);
        // The clock may have been set back.
        let since = self.differ_since.map_or(now, |since| since.min(now));
        self.differ_since = symptom.as_ref().map(|_| since);
        symptom.map(|it| it.began(since))
    }

    /// Returns true if the symptom may only show a file that has not reached all proxies yet.
    pub(crate) fn is_early(&self, symptom: &Symptom, now: i64) -> bool {
        symptom.code == Code::UsersDiffer
            && (self.differ_since).is_some_and(|since| now < since + ROLLOUT_SECONDS)
    }
}

fn difference(seen: &Observed<'_>) -> Option<Symptom> {
    let mut by_digest: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for proxy in &seen.stats.proxy.models {
        let digest = seen.facts.users_digests.get(&proxy.token);
        if let Some((digest, _)) = digest.zip(seen.stats.proxy_poll(proxy).up()) {
            by_digest.entry(digest).or_default().push(&proxy.admin_addr);
        }
    }
    // The servers' password is the key of the digests.
    let has_two_keys = (seen.facts.rotation.changing.iter()).any(|it| it == "server");
    if by_digest.len() < 2 || has_two_keys {
        return None;
    }
    let all = by_digest.values().flatten();
    let symptom = all.fold(
        Symptom::new(Warning, Code::UsersDiffer, ""),
        |symptom, addr| symptom.caused_by(Code::UsersNotLoaded, addr),
    );
    let without = by_digest.remove("");
    let mut sets = Vec::from_iter(by_digest.into_values());
    sets.sort_by_key(|addrs| (std::cmp::Reverse(addrs.len()), addrs[0]));
    let summary = match without {
        Some(without) => {
            let (proxies, others) = (without.join(", "), sets.concat().join(", "));
            format!("Proxy {proxies} has no proxy_acl_file, unlike proxy {others}.")
        }
        None => {
            let (proxies, others) = (sets[1..].concat().join(", "), sets[0].join(", "));
            format!("The users of proxy {proxies} differ from those of proxy {others}.")
        }
    };
    let symptom = symptom
        .summary(summary)
        .effect("The rights of a client depend on the proxy that it reaches.")
        .advice(
            "In a cluster of `init`, put the users into users.acl in its folder, and run `init` \
             and `deploy`. In other clusters, give all proxies the same proxy_acl_file, and \
             restart those that had none.",
        );
    Some(symptom)
}
