//! `init`: creates or changes a folder, and writes the bundles.

mod checks;
mod hosts;
mod options;
mod report;

use std::fs;

use anyhow::{Context as _, ensure};
use codis_runtime::config::read_text;
use jiff::civil::Date;
use jiff::tz::TimeZone;

use self::report::{Next, Report};
use super::bundle::{Bundle, Issue};
use super::files::{self, DESCRIPTION};
use super::folder::{Folder, State, authorities};
use super::layout::Layout;
use super::secrets::{Secret, Secrets};
use super::{Access, UNCHANGED, write_file};
use crate::apply::cluster::Host;
use crate::apply::{file, note_line};
use crate::command::{Common, Init};
use crate::output::{Answer, note};

/// What one run stores.
struct Content {
    layout: Layout,
    secrets: Secrets,
    state: State,
}

pub async fn run(command: &Init, common: &Common) -> anyhow::Result<Answer> {
    let folder = Folder::at(&command.folder);
    let now = jiff::Timestamp::now();
    let today = now.to_zoned(TimeZone::UTC).date();
    let exists = folder.exists().context(UNCHANGED)?;
    if !exists {
        let content = match command.recover {
            true => recovered(today),
            false => created(command, &folder, today),
        };
        let content = content.context(UNCHANGED)?;
        folder.create(&content.layout, &content.secrets, &content.state)?;
    }
    let _lock = folder.lock()?;
    let before = stored(&folder).context(UNCHANGED)?;
    let (mut layout, mut state) = (before.layout.clone(), before.state.clone());
    ensure!(
        !command.recover || state.has_new_authorities,
        "{UNCHANGED}: {} exists, so it needs no --recover",
        folder.path.display()
    );
    check_edits(&folder, &before).context(UNCHANGED)?;
    let mut lost = None;
    if exists && !command.recover {
        lost = options::change(command, &mut layout, &mut state).context(UNCHANGED)?;
    }
    // The checks need these certificates, so a refused run renews them too.
    for authority in authorities(&layout.cluster) {
        let identity = authority
            .issue(&before.secrets, None, today)
            .context(UNCHANGED)?;
        folder.store_secret(authority.identity, &identity)?;
    }
    if !command.recover {
        let checked = checks::run(&folder, &before, lost.as_ref(), command, common);
        checked.await.context(UNCHANGED)?;
        state.has_new_authorities = false;
    }
    if command.shard && state.is_created && before.layout.wanted.groups.len() == 1 {
        let checked = checks::sharding(&folder, &before.layout.cluster, command.force, common);
        checked.await.context(UNCHANGED)?;
    }
    state.name = Some(layout.cluster.name.clone());
    state.groups = layout.wanted.groups.keys().copied().collect();
    state.serial = now.as_second().max(state.serial + 1);
    let after = Content {
        layout,
        secrets: before.secrets.clone(),
        state,
    };
    store(&folder, &before, &after, command.accept_loss, today)?;
    let next = next(command, &before, &after, lost.as_ref());
    Report::new(&folder, &after.layout, next, today).answer()
}

/// Refuses another name for a cluster that exists, and warns of groups that the file has lost.
fn check_edits(folder: &Folder, stored: &Content) -> anyhow::Result<()> {
    let Content { layout, state, .. } = stored;
    let (file, name) = (folder.description(), &layout.cluster.name);
    let file = file.display();
    if let Some(former) = state.name.as_ref().filter(|_| state.is_created) {
        ensure!(
            former == name,
            "{file} names the cluster {name}, but it was created as {former}: restore that name"
        );
    }
    let groups = state.groups.iter();
    for group in groups.filter(|id| !layout.wanted.groups.contains_key(id)) {
        note(&note_line(&format!(
            "warning: group {group} is no longer in {file}; if that is a mistake, restore it, and \
             repeat this command"
        )));
    }
    Ok(())
}

fn created(command: &Init, folder: &Folder, today: Date) -> anyhow::Result<Content> {
    let layout = options::new_layout(command, &folder.path)?;
    let mut secrets = Secrets::generate()?;
    if let Some(coordinator) = &layout.cluster.coordinator {
        let user = codis_coordinator::backend(coordinator.kind).and_then(|it| it.user.as_ref());
        let login = user.map(|it| it.secret.read(None)).transpose()?.flatten();
        if let Some(login) = login {
            codis_coordinator::Credentials::parse(&login)?;
            secrets.insert(Secret::CoordinatorLogin, &login)?;
        }
    }
    for authority in authorities(&layout.cluster) {
        authority.create(&mut secrets, today)?;
    }
    let state = State {
        data: command.data,
        ..State::default()
    };
    Ok(Content {
        layout,
        secrets,
        state,
    })
}

/// Reads what `join` has written on this host. No host has the keys of the CAs.
fn recovered(today: Date) -> anyhow::Result<Content> {
    const WHERE: &str = "run --recover as root, on a host that has a dashboard and a proxy";
    let layout = Layout::of(file::load(DESCRIPTION).context(WHERE)?)?;
    let mut secrets = Secrets::default();
    let login = Some(Secret::CoordinatorLogin).filter(|it| fs::metadata(it.on_host()).is_ok());
    let trusted = authorities(&layout.cluster).map(|it| it.certificates);
    for secret in Secret::PASSWORDS.into_iter().chain(login).chain(trusted) {
        let path = secret.on_host();
        let text = read_text(&path).with_context(|| format!("{WHERE}: {path}"))?;
        secrets.insert(secret, &text).context(path)?;
    }
    for authority in authorities(&layout.cluster) {
        authority.create(&mut secrets, today)?;
    }
    let state = State {
        is_created: true,
        has_new_authorities: true,
        ..State::default()
    };
    Ok(Content {
        layout,
        secrets,
        state,
    })
}

fn stored(folder: &Folder) -> anyhow::Result<Content> {
    let layout = folder.layout()?;
    Ok(Content {
        secrets: folder.secrets(&layout.cluster)?,
        state: folder.state()?,
        layout,
    })
}

/// The state comes first, so that no two descriptions share a serial number.
fn store(
    folder: &Folder,
    before: &Content,
    after: &Content,
    accepts_loss: bool,
    today: Date,
) -> anyhow::Result<()> {
    let Content { layout, state, .. } = after;
    let issue = Issue {
        serial: state.serial,
        is_created: state.is_created,
        accepts_loss,
    };
    let mut bundles = Vec::new();
    for host in &layout.cluster.hosts {
        let mut secrets = after.secrets_of(host);
        let issuing = authorities(&layout.cluster).filter(|_| !state.has_new_authorities);
        for authority in issuing.filter(|it| it.identity.is_for(host, &layout.wanted)) {
            let identity = authority.issue(&after.secrets, Some(host), today)?;
            secrets.insert(authority.identity, &identity)?;
        }
        let bundle = Bundle {
            layout: layout.clone(),
            host: host.clone(),
            secrets,
            issue,
        };
        bundles.push((folder.bundle(host), bundle.encode()?));
    }
    let data = before.state.data;
    folder.store_state(&State {
        data,
        ..state.clone()
    })?;
    if *layout != before.layout {
        folder.store_layout(layout)?;
    }
    folder.store_state(state)?;
    for (path, bytes) in &bundles {
        write_file(path, bytes, Access::PRIVATE)?;
    }
    let former = before
        .layout
        .cluster
        .hosts
        .iter()
        .map(|it| folder.bundle(it));
    for path in former.filter(|it| it.exists() && bundles.iter().all(|(path, _)| path != it)) {
        fs::remove_file(&path).with_context(|| format!("cannot remove {}", path.display()))?;
    }
    Ok(())
}

impl Content {
    /// Returns the secrets of a host, without its certificates.
    fn secrets_of(&self, host: &Host) -> Secrets {
        let mut secrets = self.secrets.clone();
        secrets
            .0
            .retain(|it, _| it.is_for(host, &self.layout.wanted));
        secrets
    }

    /// Returns the paths and the texts of a host's files, apart from the description.
    fn settings_of(&self, host: &Host) -> Option<Vec<(String, String)>> {
        let host = self.layout.cluster.host(host.address)?;
        let files = files::render(&self.layout, host, &self.secrets_of(host))
            .ok()?
            .files;
        let files = files.into_iter().filter(|it| it.path != DESCRIPTION);
        Some(files.map(|it| (it.path, it.text)).collect())
    }
}

fn next(command: &Init, before: &Content, after: &Content, lost: Option<&Host>) -> Next {
    let hosts = &after.layout.cluster.hosts;
    let replacement =
        lost.and_then(|lost| hosts.iter().find(|it| it.replaces.contains(&lost.address)));
    if command.recover {
        Next::Trust
    } else if let Some((lost, new)) = lost.zip(replacement) {
        Next::Replace {
            lost: Box::new(lost.clone()),
            new: Box::new(new.clone()),
        }
    } else if !after.state.is_created {
        Next::Create
    } else if after.layout == before.layout {
        Next::Change(hosts.clone())
    } else {
        let changed = hosts
            .iter()
            .filter(|it| before.settings_of(it) != after.settings_of(it));
        Next::Change(changed.cloned().collect())
    }
}
