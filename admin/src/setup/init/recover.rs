//! `init --recover` and `--fetch`, which take the description from the cluster.

use std::collections::BTreeMap;
use std::fs;

use anyhow::{Context as _, bail, ensure};
use codis_core::description::Revision;
use codis_runtime::config::read_text;
use jiff::civil::Date;

use crate::apply::{drift, file};
use crate::command::{Common, Init};
use crate::setup::content::{Content, absorb};
use crate::setup::files::DESCRIPTION;
use crate::setup::folder::{Folder, State, authorities};
use crate::setup::join::Record;
use crate::setup::layout::Layout;
use crate::setup::rotation::{Password, Progress};
use crate::setup::running::{self, Running};
use crate::setup::secrets::{Secret, Secrets, normalized};
use crate::setup::{Access, UNCHANGED, warn, write_file};

const WHERE: &str = "run --recover as root, on a host that has a dashboard and a proxy";

/// Returns the content of a lost folder. No host has the keys of the CAs.
pub(crate) async fn content(
    command: &Init,
    common: &Common,
    today: Date,
) -> anyhow::Result<Content> {
    let mut layout = Layout::of(&file::load(DESCRIPTION).context(WHERE)?)?;
    let mut secrets = of_host(&layout)?;
    let record = Record::load().context(WHERE)?;
    let (mut revision, mut files) = (record.revision.unwrap_or_default(), record.extras);
    if layout.cluster.uses_tls {
        running::use_tls(
            Secret::TlsCa.on_host().into(),
            Secret::TlsIdentity.on_host().into(),
        )?;
    }
    // Without the record, this host may be the only one that has completed a round.
    let mut progress = Progress::default();
    progress.changing.extend(
        Password::ALL
            .into_iter()
            .filter(|it| secrets.second(*it).is_some()),
    );
    let asked = Running::ask(&layout.cluster, secrets.require(Secret::Admin)?, common).await;
    match asked.map(|(mut running, _)| (running.description.take(), running)) {
        Ok((Some(stored), _)) => {
            if revision.content == stored.revision.content {
                progress = Progress::default();
            }
            progress.adopt(&stored.rotation, &layout.cluster);
            // This host may have joined a revision that was never applied.
            if revision.id.is_empty() || !revision.follows(&stored.revision) {
                layout = Layout::parse(&stored.text).context("the stored description")?;
                let joined = std::mem::replace(&mut revision, stored.revision.clone());
                absorb(&mut revision, &joined);
                files = stored.files;
            }
            absorb(&mut revision, &stored.revision);
        }
        Ok((None, running)) => check_copy(&layout, &running, command.force)?,
        Err(error) if command.force => warn(&format!("this host's copy may be old: {error:#}")),
        Err(error) => bail!(
            "only a leading dashboard has the current description ({error:#}). Start one, or run \
             this with --force on the host that has joined last"
        ),
    }
    let mut state = State {
        is_created: true,
        has_new_authorities: true,
        // The operator may have deleted the lines that give them up.
        has_safe_defaults: true,
        rotation: progress,
        ..State::default()
    };
    await_files(&mut state, revision, files);
    for (extra, text) in local_files(&state, &secrets) {
        secrets.insert(extra, &text)?;
    }
    for authority in authorities(&layout.cluster) {
        authority.create(&mut secrets, today)?;
    }
    Ok(Content {
        layout,
        secrets,
        state,
    })
}

/// Lets `deploy` reach the hosts before they trust the new CA.
pub(crate) fn borrow_identity(folder: &Folder, layout: &Layout) -> anyhow::Result<()> {
    let file = folder.borrowed_identity();
    if !layout.cluster.uses_tls || file.exists() {
        return Ok(());
    }
    let identity = fs::read(Secret::TlsIdentity.on_host()).context(WHERE)?;
    write_file(&file, &identity, Access::PRIVATE)
}

fn of_host(layout: &Layout) -> anyhow::Result<Secrets> {
    let mut secrets = Secrets::default();
    let login = Some(Secret::CoordinatorLogin).filter(|it| fs::metadata(it.on_host()).is_ok());
    let trusted = authorities(&layout.cluster).map(|it| it.certificates);
    let rotated = Secret::rotated().filter(|it| fs::metadata(it.on_host()).is_ok());
    let passwords = Secret::PASSWORDS.into_iter().chain(rotated);
    for secret in passwords.chain(login).chain(trusted) {
        let path = secret.on_host();
        let text = read_text(&path).with_context(|| format!("{WHERE}: {path}"))?;
        secrets.insert(secret, &text).context(path)?;
    }
    secrets.tidy()?;
    Ok(secrets)
}

/// Refuses this host's copy if the records of a cluster without a stored description have more.
fn check_copy(layout: &Layout, running: &Running, force: bool) -> anyhow::Result<()> {
    let state = &running.state;
    let mut groups = state.groups.keys();
    let group = groups.find(|it| !layout.wanted.groups.contains_key(it));
    let has_more =
        group.is_some() || drift::of_hosts(&layout.cluster, state.processes.iter()).is_some();
    ensure!(
        !has_more || force,
        "the cluster has groups or hosts that {DESCRIPTION} lacks, and has stored no description. \
         Copy that file from the host that has joined last to this one, and repeat this"
    );
    Ok(())
}

fn await_files(state: &mut State, revision: Revision, files: BTreeMap<String, String>) {
    state.awaited = files.keys().cloned().collect();
    (state.revision, state.files) = (revision, files);
}

/// Returns the awaited files of which this machine has the right version.
fn local_files(state: &State, secrets: &Secrets) -> Vec<(Secret, String)> {
    let found = Secret::EXTRAS.into_iter().filter_map(|extra| {
        let expected = state.files.get(extra.file_name())?;
        let text = normalized(&read_text(extra.on_host()).ok()?);
        (secrets.digest(&text).ok()? == *expected).then_some((extra, text))
    });
    found.collect()
}

/// Puts the stored description into the folder, and keeps what it replaces as `FILE.old`.
pub(crate) async fn fetch(folder: &Folder, common: &Common) -> anyhow::Result<()> {
    let ask = async {
        let (cluster, password) = (folder.layout()?.cluster, folder.log_in()?);
        let asked = Running::ask(&cluster, &password, common).await.context(
            "cannot ask the cluster. If the admin password has changed since this copy, see \"A \
             lost folder\" in docs/lost-folder.md",
        )?;
        let Some(stored) = asked.0.description else {
            bail!(
                "the cluster has stored no description: see \"A lost folder\" in \
                 docs/lost-folder.md"
            );
        };
        let layout = Layout::parse(&stored.text).context("the stored description")?;
        Ok((stored, layout, folder.state()?, folder.passwords()?))
    };
    let (stored, layout, mut state, secrets) = ask.await.context(UNCHANGED)?;
    let set_aside = |path: std::path::PathBuf| {
        let mut names =
            (0..).map(|count| format!("{}{}", path.display(), ".old".repeat(count + 1)));
        let old = names
            .find(|it| fs::metadata(it).is_err())
            .unwrap_or_default();
        warn(&format!(
            "{} differs from the cluster's, and is kept as {old}",
            path.display()
        ));
        fs::copy(&path, &old).with_context(|| format!("cannot write {old}"))
    };
    if folder.layout()? != layout {
        set_aside(folder.description())?;
        folder.store_layout(&layout)?;
    }
    for extra in Secret::EXTRAS {
        let (path, expected) = (folder.file(extra), stored.files.get(extra.file_name()));
        if expected.is_none() && path.exists() {
            set_aside(path.clone())?;
            crate::setup::remove_file(path)?;
        }
    }
    state.rotation = Progress::default();
    state.rotation.adopt(&stored.rotation, &layout.cluster);
    let (own, mut revision) = (std::mem::take(&mut state.revision), stored.revision);
    absorb(&mut revision, &own);
    await_files(&mut state, revision, stored.files);
    for (extra, text) in local_files(&state, &secrets) {
        let present = read_text(folder.file(extra)).map(|it| normalized(&it));
        if present.is_ok_and(|it| it != text) {
            set_aside(folder.file(extra))?;
        }
        folder.store_secret(extra, &text)?;
    }
    // The state comes last: it makes the folder count as current.
    (state.is_created, state.data, state.groups) = (true, None, Vec::new());
    folder.store_state(&state)
}
