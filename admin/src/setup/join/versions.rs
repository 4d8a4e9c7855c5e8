//! Compares this host's version of Redis with those of the hosts that share its groups.

use std::collections::{BTreeMap, BTreeSet};

use codis_core::addr::host_of;
use codis_core::applies::{Abilities, Defect};
use codis_runtime::peer::{self, Login};
use futures_util::future::join_all;

use super::host;
use crate::setup::bundle::Bundle;
use crate::setup::running::ANSWER_MAX;
use crate::setup::secrets::Secret;

/// The refusals and the warnings.
type Verdict = (BTreeSet<String>, BTreeSet<String>);

/// `existing` are the groups that the sentinels monitor.
pub(crate) async fn check(bundle: &Bundle, existing: &BTreeSet<u32>) -> Verdict {
    let (wanted, is_here) = (&bundle.layout.wanted, |it: &String| {
        bundle.host.is_named(host_of(it))
    });
    let is_new_here = |it: &String| is_here(it) && !host::has_server_data(it);
    let groups = wanted
        .groups
        .iter()
        .filter(|it| it.1.iter().any(is_new_here));
    let mates = groups.flat_map(|(id, servers)| {
        let others = servers.iter().filter(|it| !is_here(it));
        others.map(|it| (host_of(it), existing.contains(id)))
    });
    let mates = BTreeSet::from_iter(mates);
    let own = host::server_program(bundle).filter(|_| !mates.is_empty());
    let Some(((_, own), password)) = own.zip(bundle.secrets.get(Secret::Server)) else {
        return Verdict::default();
    };
    // A new server there may not run yet, but it gets the program of the others.
    let (login, servers) = (&Login::with_password(password), wanted.all_servers());
    let asked = servers.filter(|it| mates.iter().any(|mate| mate.0 == host_of(it)));
    let asked = asked.map(async |addr| {
        let (_, info) = peer::first_login(addr, login, ANSWER_MAX).await.ok()?;
        Some((
            host_of(addr),
            Abilities::read(|name| info.get(name).map(String::as_str)),
        ))
    });
    let versions = BTreeMap::from_iter(join_all(asked).await.into_iter().flatten());
    let mates = mates
        .iter()
        .filter_map(|it| Some((it.0, *versions.get(it.0)?, it.1)));
    judge(own.abilities(), mates)
}

/// Each mate has its host, its version, and whether their group exists. A newer replica of such a
/// group is allowed, because that is how an upgrade begins, and it restores a lost copy.
fn judge<'a>(own: Abilities, mates: impl Iterator<Item = (&'a str, Abilities, bool)>) -> Verdict {
    let (mut refusals, mut warnings) = Verdict::default();
    for (host, other, exists) in mates {
        if let Some(Defect::Version { replica, master }) = own.defect(other) {
            refusals.insert(format!(
                "this host has {replica}, which cannot follow {master} on {host}: install that \
                 version here"
            ));
        } else if let Some(Defect::Version { replica, master }) = other.defect(own) {
            let text = format!("this host has {master}, which {replica} on {host} cannot follow");
            let advice = "see \"Upgrade Redis\" in docs/upgrade.md";
            match exists {
                true => warnings.insert(format!("warning: {text} after a failover: {advice}")),
                false => refusals.insert(format!("{text}: install that version here, or {advice}")),
            };
        }
    }
    (refusals, warnings)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_newer_replica_of_an_existing_group_may_differ() {
        let redis = |version| Abilities::read(|name| (name == "redis_version").then_some(version));
        for (own, other, exists, expected) in [
            ("7.0.15", "7.0.2", false, (0, 0)),
            ("8.0.2", "7.0.15", false, (1, 0)),
            ("8.0.2", "7.0.15", true, (0, 1)),
            ("7.0.15", "8.0.2", true, (1, 0)),
        ] {
            let (refusals, warnings) = judge(redis(own), [("b", redis(other), exists)].into_iter());
            assert_eq!((refusals.len(), warnings.len()), expected, "{own} {other}");
            assert!(
                refusals
                    .iter()
                    .all(|it| it.contains("8.0") && it.contains("7.0"))
            );
        }
    }
}
