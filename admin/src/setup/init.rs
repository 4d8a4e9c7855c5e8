//! `init`: creates or changes a folder, and writes the bundles.

mod checks;
mod hosts;
mod options;
mod recover;
mod report;
mod rotate;

use anyhow::{Context as _, ensure};
use jiff::civil::Date;
use jiff::tz::TimeZone;

use self::report::{Next, Report};
use super::bundle::Bundle;
use super::content::{Content, store_bundles};
use super::files::{self, DESCRIPTION};
use super::folder::{Folder, State, authorities};
use super::running::Running;
use super::secrets::{Secret, Secrets};
use super::{UNCHANGED, extras, prometheus, remove_file, warn};
use crate::apply::cluster::Host;
use crate::command::{Common, Init};
use crate::output::Answer;

const KEEPS_SPEED: &str = "this cluster may lose any key, so cluster.toml now has lines that keep \
                           its speed. For a master that syncs each write and for confirmed reads, \
                           delete `appendfsync` and `proxy_read_ack` there, and repeat this";

pub(crate) async fn run(command: &Init, common: &Common) -> anyhow::Result<Answer> {
    let folder = Folder::at(&command.folder);
    let today = jiff::Timestamp::now().to_zoned(TimeZone::UTC).date();
    let exists = folder.exists().context(UNCHANGED)?;
    if !exists {
        ensure!(
            !rotate::is_asked(command),
            "{UNCHANGED}: there is no folder {}",
            folder.word()
        );
        let content = match command.recover {
            true => recover::content(command, common, today).await,
            false => created(command, &folder, today),
        };
        let content = content.context(UNCHANGED)?;
        folder.create(&content.layout, &content.secrets, &content.state)?;
    }
    let _lock = folder.lock()?;
    if command.fetch {
        recover::fetch(&folder, common).await?;
    }
    let outcome = match command.recover || command.fetch {
        true => "the folder has the cluster's description, but no new bundles yet",
        false => UNCHANGED,
    };
    let before = load(&folder, command).context(outcome)?;
    let is_edited = before.state.revision != folder.state()?.revision;
    let (mut after, mut lost) = (before.clone(), None);
    let kept = before.with_former_speed();
    if exists && !command.recover {
        after.layout = kept.clone().unwrap_or(after.layout);
        after.state.has_safe_defaults = true;
        lost = options::change(command, &mut after.layout, &mut after.state).context(outcome)?;
    }
    extras::check_bucket(&after.layout, &after.secrets).context(outcome)?;
    // The checks need these certificates, so a refused run renews them too.
    for authority in authorities(&after.layout.cluster) {
        let identity = authority.issue(&before.secrets, None, today);
        folder.store_secret(authority.identity, &identity.context(outcome)?)?;
    }
    let mut running = None;
    if command.recover {
        recover::borrow_identity(&folder, &after.layout)?;
    } else {
        let checked = checks::run(&folder, &before, &mut after, lost.as_ref(), command, common);
        running = checked.await.context(outcome)?;
        after.state.has_new_authorities = false;
        (rotate::run(&folder, &mut after, command, common).await).context(outcome)?;
    }
    after.note_rounds();
    after.state.rotation.is_interrupted = false;
    after.revise()?;
    after.state.name = Some(after.layout.cluster.name.clone());
    after.state.groups = after.layout.wanted.groups.keys().copied().collect();
    let in_use = running.and_then(|it: Running| it.in_use);
    let bundles = after.bundles(in_use, command.accept_loss)?;
    store(&folder, &before, &after, &bundles)?;
    if kept.is_some() {
        warn(KEEPS_SPEED);
    }
    let next = next(command, [&before, &after], lost.as_ref(), is_edited);
    Report::new(&folder, &after, next, today).answer()
}

/// Reads the folder with the operator's edits, which begin a revision.
fn load(folder: &Folder, command: &Init) -> anyhow::Result<Content> {
    let mut content = Content::load(folder)?;
    let state = &mut content.state;
    ensure!(
        !command.recover || state.has_new_authorities,
        "{} exists, so it needs no --recover. If it is outdated, use --fetch",
        folder.path.display()
    );
    state.files.retain(|name, _| !command.drop.contains(name));
    if state.is_created && state.revision.id.is_empty() {
        state.former_values = Some(content.layout.cluster.live_values());
    }
    content.check_files(folder)?;
    check_edits(folder, &content)?;
    for path in folder.ignored_passwords(&content.secrets) {
        warn(&format!(
            "{} begins no rotation: it has the present password, or is not named like \
             secrets/client-password.next",
            path.display()
        ));
    }
    content.revise()?;
    Ok(content)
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
        warn(&format!(
            "group {group} is no longer in {file}; if that is a mistake, restore it, and repeat \
             this command. To remove the group, add --prune to `deploy` or `apply`"
        ));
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
        has_safe_defaults: true,
        ..State::default()
    };
    Ok(Content {
        layout,
        secrets,
        state,
    })
}

/// The state comes first, so that no two descriptions share a serial number.
fn store(
    folder: &Folder,
    before: &Content,
    after: &Content,
    bundles: &[Bundle],
) -> anyhow::Result<()> {
    if after.secrets != before.secrets {
        folder.store_passwords(&after.secrets)?;
    }
    // A repetition after an interruption must make the same changes to the description.
    folder.store_state(&State {
        data: before.state.data,
        has_safe_defaults: before.state.has_safe_defaults,
        unconfirmed_ca: after
            .state
            .unconfirmed_ca
            .clone()
            .or(before.state.unconfirmed_ca.clone()),
        ..after.state.clone()
    })?;
    if after.layout != before.layout {
        folder.store_layout(&after.layout)?;
    }
    folder.store_state(&after.state)?;
    store_bundles(folder, bundles, &before.layout.cluster.hosts)?;
    if !after.state.has_new_authorities {
        remove_file(folder.borrowed_identity())?;
    }
    prometheus::store(folder, after)
}

impl Content {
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

/// `is_edited` means that the operator has changed the folder too, which may concern any host.
fn next(
    command: &Init,
    [before, after]: [&Content; 2],
    lost: Option<&Host>,
    is_edited: bool,
) -> Next {
    let hosts = &after.layout.cluster.hosts;
    let renews = command.confirm_ca || !command.proxy_names.is_empty();
    let replacement =
        lost.and_then(|lost| hosts.iter().find(|it| it.replaces.contains(&lost.address)));
    if command.recover {
        Next::Trust
    } else if let Some((lost, new)) = lost.zip(replacement) {
        Next::Replace {
            lost: Box::new(lost.clone()),
            new: Box::new(new.clone()),
            concerns_others: is_edited
                || renews
                || lost.address != new.address
                || before.state.has_new_authorities,
            accepts_loss: command.accept_loss,
        }
    } else if !after.state.is_created {
        Next::Create
    } else if after.state.rotation.needs_receipts() {
        let is_due = |it: &&Host| {
            is_edited
                || after.layout != before.layout
                || renews
                || after.state.rotation.needs_receipt_of(it)
        };
        Next::Round(
            hosts.iter().filter(is_due).cloned().collect(),
            after.round(),
        )
    } else if !command.advance.is_empty() {
        Next::Change(Vec::new())
    } else if after.layout == before.layout || is_edited || renews {
        Next::Change(hosts.clone())
    } else {
        let changed = hosts
            .iter()
            .filter(|it| before.settings_of(it) != after.settings_of(it));
        Next::Change(changed.cloned().collect())
    }
}
