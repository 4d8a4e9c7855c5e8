//! Decides whether a bundle fits a host and its cluster, and how a member of etcd starts.
//! Nothing here does I/O.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, bail, ensure};
use codis_coordinator::Peer;
use codis_core::description::StoredDescription;

use super::record::Record;
use crate::apply::cluster::Role;
use crate::apply::plan::lost::last_copy;
use crate::setup::bundle::Bundle;
use crate::setup::content::missed_change;
use crate::setup::files::{File, Installation, etcd_peer_url, packaged};
use crate::setup::folder::authorities;
use crate::setup::layout::Layout;
use crate::setup::rotation::Password;
use crate::setup::secrets::{Secret, Secrets};

const CURRENT_BUNDLE: &str = "run `codis-admin init` with the cluster's current folder, and use \
                              its new bundle";

/// What this host and the others show.
#[derive(Clone, Debug, Default)]
pub(crate) struct Facts {
    /// `--new`.
    pub is_new: bool,
    /// A join has completed here.
    pub has_joined: bool,
    pub has_etcd_data: bool,
    /// An interrupted join may have added this member, which its quorum then needs.
    pub is_being_added: bool,
    /// The members of etcd, if the others have a quorum.
    pub members: Option<Vec<Peer>>,
    /// The peer URLs of the replaced hosts that accept connections.
    pub answering: BTreeSet<String>,
    /// A process that shows that the cluster has been created.
    pub witness: Option<String>,
    /// A sentinel that refuses the secrets, and its error.
    pub stranger: Option<String>,
    /// The groups that the sentinels monitor.
    pub monitored: BTreeSet<u32>,
    /// The groups of this host that, for the sentinels, have no running master on another host.
    pub masterless: BTreeSet<u32>,
}

/// How this host's member of etcd starts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Admission {
    /// The host has no member, or the member has its data.
    Unneeded,
    /// As one of the first members.
    Found,
    /// With the file that an interrupted join has left.
    Resume,
    /// In the running cluster.
    Enter {
        /// The members that stay, by name and URL.
        others: Vec<(String, String)>,
        /// The lost members, by id and URL.
        remove: Vec<(u64, String)>,
        /// The cluster does not list this member yet.
        adds: bool,
    },
}

impl Admission {
    pub(super) fn changes(&self) -> Vec<String> {
        match self {
            Self::Unneeded | Self::Resume => Vec::new(),
            Self::Found => vec!["create a member of a new etcd".to_owned()],
            Self::Enter { remove, adds, .. } => {
                let removed = remove.iter().map(|it| format!("remove {} from etcd", it.1));
                removed
                    .chain(adds.then(|| "add this host to etcd".to_owned()))
                    .collect()
            }
        }
    }
}

/// Returns why the bundle does not fit what this host has joined.
pub(crate) fn mismatch(
    bundle: &Bundle,
    installation: &Installation,
    record: &Record,
    present: &BTreeMap<String, Vec<u8>>,
) -> Option<String> {
    let (cluster, secrets) = (&bundle.layout.cluster, &bundle.secrets);
    let lacks_identity = authorities(cluster).any(|it| {
        it.identity.is_for(&bundle.host, &bundle.layout) && secrets.get(it.identity).is_none()
    });
    if lacks_identity && !record.is_complete {
        return Some(format!(
            "a bundle of --recover is only for a host that has joined: {CURRENT_BUNDLE}"
        ));
    }
    let name = record.name.as_ref()?;
    if *name != cluster.name || record.address != Some(bundle.host.address) {
        let address = record.address.map(|it| it.to_string()).unwrap_or_default();
        return Some(format!(
            "this host belongs to the cluster {name}, as {address}: use that bundle. To erase the \
             host, see \"Remove\" in docs/install.md"
        ));
    }
    let text_at = |path: &String| present.get(path).map(|it| String::from_utf8_lossy(it));
    let has_other_password = |file: &&File| {
        // An operator's file may have a password by chance.
        let is_extra = Secret::EXTRAS.iter().any(|it| it.on_host() == file.path);
        let text = text_at(&file.path)
            .filter(|_| !is_extra)
            .filter(|it| Some(&**it) != packaged(&file.path));
        let is_needed = |it: &Password| {
            (secrets.get(it.secret())).is_some_and(|value| file.text.contains(value))
        };
        let mut needed = Password::ALL.into_iter().filter(is_needed);
        // A bundle may bring a new password only if it proves the host's present one.
        text.is_some_and(|text| needed.any(|it| secrets.known(it).all(|it| !text.contains(it))))
    };
    let has_other_authority = |secret: &Secret| {
        let both = text_at(&secret.on_host()).zip(secrets.get(*secret));
        both.is_some_and(|(trusted, new)| !new.contains(trusted.trim()))
    };
    let other = installation
        .files
        .iter()
        .find(has_other_password)
        .map(|it| it.path.clone());
    let trusted = [Secret::EtcdCa, Secret::TlsCa].into_iter();
    if let Some(path) = other.or(trusted
        .into_iter()
        .find(has_other_authority)
        .map(Secret::on_host))
    {
        return Some(format!(
            "the bundle has other secrets than {path}, so it is from another folder, or from \
             before a rotation. Use this cluster's current folder, and change a password only with \
             `init --rotate`. After `init --recover`, only the recovered folder works. See \
             \"A lost folder\" in docs/lost-folder.md"
        ));
    }
    if record.uses_tls != cluster.uses_tls {
        return Some(
            "the bundle and this host differ in TLS, which `join` cannot switch".to_owned(),
        );
    }
    (bundle.issue.serial < record.serial)
        .then(|| format!("this host has used a newer bundle: {CURRENT_BUNDLE}"))
}

/// Returns true if an edited file lacks a password that `file` has, or still has an ended one.
pub(crate) fn lacks_passwords(file: &File, edited: &[u8], secrets: &Secrets) -> bool {
    let edited = String::from_utf8_lossy(edited);
    let mut all = Password::ALL.into_iter().flat_map(|it| secrets.known(it));
    let is_extra = Secret::EXTRAS.iter().any(|it| it.on_host() == file.path);
    !is_extra && all.any(|it| file.text.contains(it) != edited.contains(it))
}

/// Refuses a bundle whose folder lacks a change that this host has joined.
pub(crate) fn check_joined(bundle: &Bundle, record: &Record) -> anyhow::Result<()> {
    let Some(joined) = &record.revision else {
        return Ok(());
    };
    let revision = bundle.issue.revision.as_ref();
    let revision =
        revision.context("an older codis-admin has written the bundle: upgrade that one")?;
    ensure!(
        revision.follows(joined),
        "this host has a change that the bundle's folder has missed, so that is an old copy. Use \
         the current folder, or `init --fetch`. If that change was never applied, see \"A lost \
         folder\" in docs/lost-folder.md, or undo it with --revert"
    );
    Ok(())
}

/// Refuses a bundle that lacks a change of the stored description.
pub(crate) fn check_stored(
    bundle: &Bundle,
    stored: Option<&StoredDescription>,
) -> anyhow::Result<()> {
    let Some(stored) = stored else {
        return Ok(());
    };
    let follows = match &bundle.issue.revision {
        Some(revision) => revision.follows(&stored.revision),
        None => {
            stored.files.is_empty()
                && Layout::parse(&stored.text).is_ok_and(|it| it == bundle.layout)
        }
    };
    ensure!(
        follows,
        "the bundle is outdated: {CURRENT_BUNDLE}. If it is the newest one, {}",
        missed_change(&bundle.layout.cluster.name)
    );
    Ok(())
}

/// Decides whether the host may start its processes, and how its member of etcd starts.
pub(crate) fn admit(bundle: &Bundle, facts: &Facts) -> anyhow::Result<Admission> {
    let has_etcd = bundle.host.has(Role::Etcd);
    if let Some(members) = &facts.members {
        check_members(bundle, facts, members)?;
    }
    if facts.has_etcd_data || (facts.has_joined && !has_etcd) {
        return Ok(Admission::Unneeded);
    }
    if let Some(stranger) = &facts.stranger {
        bail!(
            "another cluster runs on these hosts, with other secrets ({stranger}): use its folder"
        );
    }
    if facts.is_new {
        let created = bundle
            .issue
            .is_created
            .then(|| "`apply` has run".to_owned());
        let joined = facts
            .has_joined
            .then(|| "this host has joined it".to_owned());
        if let Some(proof) = facts.witness.clone().or(created).or(joined) {
            bail!(
                "the cluster exists ({proof}), so --new is wrong. If this host has lost its data, \
                 {}",
                replace_advice(bundle)
            );
        }
    }
    if let Some(group) = facts
        .masterless
        .first()
        .filter(|_| !bundle.issue.accepts_loss)
    {
        let place = format!("the former disk of {}", bundle.host.label());
        bail!(last_copy(&place, *group));
    }
    match (&facts.members, has_etcd) {
        (Some(members), true) => enter(bundle, facts, members),
        (None, true) if facts.is_being_added => Ok(Admission::Resume),
        (None, true) if facts.is_new => Ok(Admission::Found),
        (None, true) if facts.witness.is_some() || bundle.issue.is_created => bail!(
            "the other members of etcd have no quorum, or this host does not reach their port \
             2379: start them, or see \"The coordinator has lost its quorum\" in docs/runbook.md"
        ),
        (_, false) if facts.is_new || facts.witness.is_some() => Ok(Admission::Unneeded),
        _ => bail!(
            "no other host shows that the cluster exists. If you are creating it now, add --new. \
             Otherwise start the other hosts, and check that this one reaches them"
        ),
    }
}

fn replace_advice(bundle: &Bundle) -> String {
    format!(
        "stop its services, run `codis-admin init {} --replace {}`, and join with the new bundle",
        bundle.layout.cluster.name,
        bundle.host.label()
    )
}

/// Refuses a bundle from before a replacement.
fn check_members(bundle: &Bundle, facts: &Facts, members: &[Peer]) -> anyhow::Result<()> {
    let hosts = bundle.layout.cluster.hosts_with(Role::Etcd);
    let known = hosts.flat_map(|it| it.replaces.iter().chain([&it.address]));
    let known = BTreeSet::from_iter(known.map(etcd_peer_url));
    if let Some(Peer { url, .. }) = members.iter().find(|it| !known.contains(&it.url)) {
        bail!("the bundle is outdated, since etcd has the member {url}: {CURRENT_BUNDLE}");
    }
    let own = etcd_peer_url(bundle.host.address);
    ensure!(
        !facts.has_etcd_data || members.iter().any(|it| it.url == own),
        "etcd no longer has this host as a member. To use it again, erase it first: see \
         \"Remove\" in docs/install.md"
    );
    Ok(())
}

fn enter(bundle: &Bundle, facts: &Facts, members: &[Peer]) -> anyhow::Result<Admission> {
    let host = &bundle.host;
    let own = etcd_peer_url(host.address);
    let replaced = BTreeSet::from_iter(host.replaces.iter().map(etcd_peer_url));
    let listed = members.iter().find(|it| it.url == own);
    let is_waiting = listed.is_some_and(|it| !it.has_started);
    if listed.is_some_and(|it| is_waiting && !it.name.is_empty()) {
        // The others have formed the cluster before this member's first start.
        return Ok(Admission::Found);
    }
    let is_replacement = match listed {
        Some(_) => is_waiting || replaced.contains(&own),
        None => !replaced.is_empty(),
    };
    ensure!(
        is_replacement,
        "etcd runs, and this host has no data of a member. If it replaces a lost host at the same \
         address, {}",
        replace_advice(bundle)
    );
    let is_lost = |it: &&Peer| replaced.contains(&it.url) && !(is_waiting && it.url == own);
    if let Some(Peer { url, .. }) = members
        .iter()
        .filter(is_lost)
        .find(|it| facts.answering.contains(&it.url))
    {
        bail!("{url} answers, so that host is not lost: turn it off");
    }
    let stays = members.iter().filter(|it| !is_lost(it) && it.url != own);
    let named = |it: &Peer| {
        let name = Some(it.name.clone()).filter(|it| !it.is_empty());
        let name = name.with_context(|| format!("complete the join of {} first", it.url))?;
        anyhow::Ok((name, it.url.clone()))
    };
    Ok(Admission::Enter {
        others: stays.map(named).collect::<anyhow::Result<_>>()?,
        remove: members
            .iter()
            .filter(is_lost)
            .map(|it| (it.id, it.url.clone()))
            .collect(),
        adds: !is_waiting,
    })
}
