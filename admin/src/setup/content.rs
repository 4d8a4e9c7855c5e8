//! What a folder has, its revisions, and the bundles that follow from it (docs/design/0057).

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, ensure};
use codis_core::addr::host_of;
use codis_core::description::Revision;
use jiff::tz::TimeZone;

use super::bundle::{Bundle, Issue};
use super::folder::{Folder, State, UnconfirmedCa, authorities};
use super::layout::Layout;
use super::running::Running;
use super::secrets::{PASSWORDS, Secret, Secrets, digest, random};
use super::{Access, extras, prometheus, refuse, remove_file, write_file};
use crate::apply::cluster::Host;
use crate::apply::settings::Settings;

/// The earlier revisions that a folder remembers.
const EARLIER_MAX: usize = 512;
const ID_BYTES: usize = 8;

#[derive(Clone)]
pub(crate) struct Content {
    pub layout: Layout,
    pub(super) secrets: Secrets,
    pub state: State,
}

/// Returns the refusal of a description that does not follow the cluster's.
pub(crate) fn missed_change(folder: &str) -> String {
    format!(
        "the cluster has a change that this description has missed, so it is an old copy. Use the \
         current folder, or get the cluster's description with: codis-admin init {folder} --fetch"
    )
}

/// Returns the digest of a description and of its files' digests.
pub(super) fn content_digest(
    layout: &Layout,
    files: &BTreeMap<String, String>,
    secrets: &Secrets,
) -> anyhow::Result<String> {
    let text = layout.wanted.text(&layout.cluster);
    let settings = text.lines().filter(|it| !it.starts_with('#'));
    let files = serde_json::to_string(files)?;
    secrets.digest(&Vec::from_iter(settings.chain([&*files])).join("\n"))
}

/// Makes `revision` follow `other` by its id.
pub(super) fn absorb(revision: &mut Revision, other: &Revision) {
    let own = std::mem::take(&mut revision.earlier);
    let ids = other.earlier.iter().chain(&own).chain([&other.id]).rev();
    let mut seen = BTreeSet::from([&revision.id]);
    let newest = ids
        .filter(|it| !it.is_empty() && seen.insert(it))
        .take(EARLIER_MAX);
    let mut earlier = Vec::from_iter(newest.cloned());
    earlier.reverse();
    revision.earlier = earlier;
}

impl Content {
    pub(super) fn load(folder: &Folder) -> anyhow::Result<Self> {
        let (layout, mut state) = (folder.layout()?, folder.state()?);
        let mut secrets = folder.secrets(&layout.cluster)?;
        folder.read_extras(&mut secrets)?;
        if state.has_new_authorities && layout.cluster.uses_tls {
            state.unconfirmed_ca.get_or_insert_with(|| UnconfirmedCa {
                certified: layout.cluster.hosts.iter().map(|it| it.address).collect(),
                ..UnconfirmedCa::default()
            });
        }
        let mut content = Self {
            layout,
            secrets,
            state,
        };
        content.note_rounds();
        Ok(content)
    }

    /// Reads what `apply` needs, which is no key of a CA. Refuses what no bundle has had yet.
    pub(crate) fn for_apply(folder: &Folder, layout: &Layout) -> anyhow::Result<Self> {
        let mut content = Self {
            layout: layout.clone(),
            secrets: folder.passwords()?,
            state: folder.state()?,
        };
        folder.read_extras(&mut content.secrets)?;
        ensure!(
            content.state.files == content.file_digests()?
                && content.state.tables == content.tables(),
            "the folder has settings or files that its bundles lack: run `codis-admin init {}`, \
             and the commands that it prints",
            folder.word()
        );
        content.revise()?;
        Ok(content)
    }

    /// Returns the description that this folder needs, if it is from before the safe defaults.
    pub(super) fn with_former_speed(&self) -> Option<Layout> {
        (self.layout.with_former_speed()).filter(|_| !self.state.has_safe_defaults)
    }

    fn file_digests(&self) -> anyhow::Result<BTreeMap<String, String>> {
        let passwords = Secret::of_passwords().filter(|_| self.secrets.has_rotated());
        let present = (Secret::EXTRAS.into_iter().chain(passwords))
            .filter_map(|it| Some((it, self.secrets.get(it)?)));
        let digests =
            present.map(|it| Ok((it.0.file_name().to_owned(), self.secrets.digest(it.1)?)));
        digests.collect()
    }

    /// Returns the digest of the tables that only `join` puts into effect; empty without any.
    fn tables(&self) -> String {
        let cluster = &self.layout.cluster;
        let own = cluster.hosts.iter().map(|it| &it.settings);
        let settings = [&cluster.settings].into_iter().chain(own);
        let settings = settings.map(|it: &Settings| it.text(""));
        let backup = cluster.backup.iter().map(super::description::backup_text);
        let text = String::from_iter(settings.chain(backup).chain(cluster.proxy_names.clone()));
        match text.is_empty() {
            true => text,
            false => digest(text.as_bytes()),
        }
    }

    /// Refuses a file of the last revision that is missing, or is not the cluster's.
    pub(super) fn check_files(&self, folder: &Folder) -> anyhow::Result<()> {
        let (present, layout) = (self.file_digests()?, &self.layout);
        let (awaited, expected) = (&self.state.awaited, &self.state.files);
        let differs = |it: Secret| present.get(it.file_name()) != expected.get(it.file_name());
        ensure!(
            !(awaited.contains(Secret::Sentinel.file_name())
                && Secret::of_passwords().any(differs)),
            "the cluster's passwords differ from the folder's. Delete {0}/secrets/*-password*, \
             copy {PASSWORDS}/*-password* there from a current host with a dashboard, and repeat \
             this",
            folder.word()
        );
        let problems = Secret::EXTRAS.into_iter().filter_map(|extra| {
            let (name, expected) = (extra.file_name(), self.state.files.get(extra.file_name())?);
            let (what, without) = match present.get(name) {
                None => ("is missing", "without it"),
                Some(it) if it != expected && self.state.awaited.contains(name) => {
                    ("differs from the cluster's", "with this version")
                }
                Some(_) => return None,
            };
            let hosts = layout
                .cluster
                .hosts
                .iter()
                .filter(|it| extra.is_for(it, layout));
            let source = match Vec::from_iter(hosts.map(Host::label)).join(", ") {
                hosts if hosts.is_empty() => "Restore it".to_owned(),
                hosts => format!(
                    "Copy it from {} of one of these hosts: {hosts}",
                    extra.on_host()
                ),
            };
            Some(format!(
                "{} {what}. {source}. To continue {without}, add --drop {name}",
                folder.file(extra).display()
            ))
        });
        refuse(&Vec::from_iter(problems))
    }

    /// Begins a revision, unless the last one has this content.
    pub(super) fn revise(&mut self) -> anyhow::Result<()> {
        (self.state.files, self.state.tables) = (self.file_digests()?, self.tables());
        self.state.awaited.clear();
        let removed = &self.layout.cluster.removed;
        (self.state.departed).retain(|host| removed.iter().any(|it| it.address == *host));
        let content = content_digest(&self.layout, &self.state.files, &self.secrets)?;
        if self.state.revision.content != content {
            let mut next = Revision {
                id: random(ID_BYTES)?,
                content,
                earlier: Vec::new(),
            };
            absorb(&mut next, &self.state.revision);
            self.state.revision = next;
        }
        Ok(())
    }

    /// Refuses a folder that has missed a change of the stored revision.
    pub(crate) fn follow(&mut self, folder: &Folder, stored: &Revision) -> anyhow::Result<()> {
        ensure!(
            self.state.revision.follows(stored),
            missed_change(&folder.word())
        );
        let own = &mut self.state.revision;
        // An old copy can have the same content. Its id would let later old copies pass.
        let other = match own.earlier.contains(&stored.id) {
            true => stored.clone(),
            false => std::mem::replace(own, stored.clone()),
        };
        absorb(own, &other);
        self.state.former_values = None;
        Ok(())
    }

    /// Records the revision before the cluster gets it, and makes later bundles refuse `--new`.
    pub(crate) fn note_applying(&mut self, folder: &Folder) -> anyhow::Result<()> {
        let (_lock, now) = (folder.lock()?, folder.state()?);
        ensure!(
            now.serial == self.state.serial,
            "`init` has run meanwhile: repeat the command"
        );
        self.state.is_created = true;
        match now == self.state {
            true => Ok(()),
            false => folder.store_state(&self.state),
        }
    }

    /// Returns what the proxies must report, if the folder has users.
    pub(crate) fn users_digest(&self) -> anyhow::Result<Option<String>> {
        let users = self.secrets.get(Secret::Users);
        users
            .map(|it| extras::users_digest(it, &self.secrets))
            .transpose()
    }

    /// Returns the secrets of a host, without its certificates.
    pub(super) fn secrets_of(&self, host: &Host) -> Secrets {
        let mut secrets = self.secrets.clone();
        secrets.0.retain(|it, _| it.is_for(host, &self.layout));
        secrets
    }

    /// Returns the bundle of each host, and of each removed one that the records no longer have.
    /// It raises the serial number.
    pub(super) fn bundles(
        &mut self,
        in_use: Option<BTreeSet<String>>,
        accepts_loss: bool,
    ) -> anyhow::Result<Vec<Bundle>> {
        let now = jiff::Timestamp::now();
        self.state.serial = now.as_second().max(self.state.serial + 1);
        let (Self { layout, state, .. }, today) = (&*self, now.to_zoned(TimeZone::UTC).date());
        let issue = Issue {
            serial: state.serial,
            is_created: state.is_created,
            accepts_loss,
            revision: Some(state.revision.clone()),
            files: state.files.clone(),
            in_use,
            needs_receipt: state.rotation.needs_receipts(),
        };
        let bundle = |host: Host, secrets| Bundle {
            layout: layout.clone(),
            host,
            secrets,
            issue: issue.clone(),
        };
        let mut bundles = Vec::new();
        for host in &layout.cluster.hosts {
            let mut secrets = self.secrets_of(host);
            let mut unconfirmed = state.unconfirmed_ca.iter();
            let keeps_old = unconfirmed.any(|it| it.certified.contains(&host.address));
            let issuing = authorities(&layout.cluster)
                .filter(|it| !state.has_new_authorities && it.identity.is_for(host, layout))
                .filter(|it| !(keeps_old && it.identity == Secret::TlsIdentity));
            for authority in issuing {
                let identity =
                    authority.issue(&self.secrets, Some((host, &layout.cluster)), today)?;
                secrets.insert(authority.identity, &identity)?;
            }
            bundles.push(bundle(host.clone(), secrets));
        }
        if let Some(leaving) = issue.in_use.as_ref().map(|it| layout.leaving(it)) {
            let removed = layout.cluster.removed.iter().map(|it| it.host());
            let unused = removed.filter(|it| !leaving.contains(it));
            // The dashboard that confirms the removal may have a newer CA than the host.
            let mut trusted = self.secrets.clone();
            trusted.0.retain(|it, _| *it == Secret::TlsCa);
            bundles.extend(unused.map(|host| bundle(host, trusted.clone())));
        }
        Ok(bundles)
    }

    /// Writes the bundles again if `join` can now end a server or a host, and returns notes about
    /// that. `before` are the servers that the records had.
    pub(crate) fn after_removals(
        &self,
        folder: &Folder,
        before: &BTreeSet<String>,
        running: &Running,
    ) -> anyhow::Result<Vec<String>> {
        let (cluster, Some(in_use)) = (&self.layout.cluster, &running.in_use) else {
            return Ok(Vec::new());
        };
        let is_at = |host: &Host, addr: &String| host.is_named(host_of(addr));
        let has_shrunk = |host: &Host| (before - in_use).iter().any(|it| is_at(host, it));
        let last = cluster.removed.iter().map(|it| it.host()).filter(|host| {
            let has_proxy = running.state.proxies.keys().any(|it| is_at(host, it));
            has_shrunk(host) || has_proxy || !folder.bundle(host).exists()
        });
        let shrunk = cluster.hosts.iter().filter(|it| has_shrunk(it)).cloned();
        let ends = shrunk.map(|it| (it, "its unused servers"));
        let ends = ends.chain(last.map(|it| (it, "its services, and deletes its secrets")));
        let notes = Vec::from_iter(ends.map(|(host, what)| {
            let (bundle, label) = (folder.bundle(&host), host.label());
            format!(
                "copy {} to its host again. There, `sudo codis-admin join {label}.tar` ends {what}",
                bundle.display()
            )
        }));
        if !notes.is_empty() {
            self.write_bundles(folder, in_use)?;
        }
        Ok(notes)
    }

    /// Stores the state and the bundles that follow from changed passwords.
    pub(super) fn publish(
        &mut self,
        folder: &Folder,
        in_use: Option<BTreeSet<String>>,
    ) -> anyhow::Result<()> {
        self.revise()?;
        let bundles = self.bundles(in_use, false)?;
        self.state.rotation.is_interrupted = true;
        folder.store_state(&self.state)?;
        store_bundles(folder, &bundles, &[])?;
        prometheus::store(folder, self)?;
        self.state.rotation.is_interrupted = false;
        folder.store_state(&self.state)
    }

    /// Writes the bundles of this revision again, with the servers that the records have now.
    pub(super) fn write_bundles(
        &self,
        folder: &Folder,
        in_use: &BTreeSet<String>,
    ) -> anyhow::Result<()> {
        let (_lock, mut now) = (folder.lock()?, Self::load(folder)?);
        now.revise()?;
        ensure!(
            now.state.revision.id == self.state.revision.id,
            "the folder has changed meanwhile: run `init`"
        );
        let bundles = now.bundles(Some(in_use.clone()), false)?;
        folder.store_state(&now.state)?;
        store_bundles(folder, &bundles, &[]).context("run `init`")
    }
}

/// Writes the bundles, and deletes those of the `former` hosts that have none now.
pub(super) fn store_bundles(
    folder: &Folder,
    bundles: &[Bundle],
    former: &[Host],
) -> anyhow::Result<()> {
    let paths = Vec::from_iter(bundles.iter().map(|it| folder.bundle(&it.host)));
    for (path, bundle) in paths.iter().zip(bundles) {
        write_file(path, &bundle.encode()?, Access::PRIVATE)?;
    }
    let former = former.iter().map(|it| folder.bundle(it));
    former
        .filter(|it| !paths.contains(it))
        .try_for_each(remove_file)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::setup::layout::tests::{bundle, layout};

    fn with_users(mut content: Content, users: &str) -> Content {
        content.secrets.insert(Secret::Users, users).unwrap();
        content.revise().unwrap();
        content
    }

    #[test]
    fn an_old_copy_follows_no_later_revision_even_if_that_has_undone_a_change() {
        let empty = Content {
            layout: layout(3),
            secrets: bundle(&layout(3), 1).secrets,
            state: State::default(),
        };
        let first = with_users(empty, "user a on");
        let second = with_users(first.clone(), "user a on\nuser b on");
        let third = with_users(second.clone(), "user a on");
        let fork = with_users(first.clone(), "user c on");
        let follows = |a: &Content, b: &Content| a.state.revision.follows(&b.state.revision);
        assert!(follows(&third, &first) && follows(&third, &second));
        assert!(!follows(&second, &third) && !follows(&first, &second));
        assert!(!follows(&fork, &second) && !follows(&second, &fork));

        let (mut restored, folder) = (first, Folder::at("shop".as_ref()));
        restored.follow(&folder, &third.state.revision).unwrap();
        assert!(follows(&restored, &second) && !follows(&second, &restored));
        assert_eq!(
            with_users(third.clone(), "user a on\r\n").state,
            third.state
        );
    }
}
