//! Asks the running cluster whether a rotation or its next round may begin.

use std::collections::BTreeSet;

use anyhow::{Context as _, bail, ensure};
use codis_core::addr::host_of;
use codis_core::paths::monitored_group;
use codis_runtime::peer::{Login, Peer};
use redis::cmd;
use tokio::time::Instant;

use super::{Password, Stage};
use crate::apply::Waiting;
use crate::apply::cluster::Host;
use crate::command::Common;
use crate::setup::content::Content;
use crate::setup::folder::Folder;
use crate::setup::running::{ANSWER_MAX, Running, answering_port};
use crate::setup::secrets::Secret;

/// What the operator or `deploy` has collected in a round.
pub(crate) struct Confirmation<'a> {
    pub receipts: &'a [String],
    /// The names of the hosts that are off.
    pub skipped: &'a [String],
}

/// Refuses a cluster in which a process could not follow the passwords.
pub(crate) async fn check(content: &Content, common: &Common) -> anyhow::Result<Running> {
    let Content { layout, state, .. } = content;
    let password = content.secrets.require(Secret::Admin)?;
    let asked = Running::ask(&layout.cluster, password, common).await;
    let (running, _) = asked.context("a change of passwords needs a leading dashboard")?;
    let migrating = running.state.migrations().count();
    ensure!(
        migrating == 0,
        "{migrating} slots are migrating, and no password changes meanwhile: wait for that"
    );
    let removed = layout.cluster.removed.iter();
    if let Some(host) = removed
        .into_iter()
        .find(|it| !state.departed.contains(&it.address))
    {
        bail!(
            "the removed host {} gets no new password: finish its removal with `deploy`. If it has \
             left or is lost, delete its [[removed]] section",
            host.host().label()
        );
    }
    let in_use = running.in_use.as_ref();
    let in_use = in_use.context("the records may be incomplete: see `codis-admin status`")?;
    let described = (layout.wanted.all_servers()).chain(layout.wanted.all_sentinels());
    let described = BTreeSet::from_iter(described);
    if let Some(addr) = in_use.iter().find(|it| !described.contains(it)) {
        bail!(
            "{addr} is not in the description, so it would get no new password: add it there, or \
             remove it with `deploy --prune`"
        );
    }
    Ok(running)
}

/// Begins the next round in `content`, once the hosts and the cluster have completed this one.
/// Returns what the dashboard knows.
pub(crate) async fn advance(
    (folder, content): (&Folder, &mut Content),
    confirmation: Confirmation<'_>,
    common: &Common,
    (waiting, deadline): (&mut Waiting, Instant),
) -> anyhow::Result<Running> {
    let absent = absent_hosts(folder, content, &confirmation).await?;
    let running = loop {
        match complete_round(folder, content, &absent, common).await {
            Ok(running) => break running,
            Err(error) => waiting.pause(deadline, &[format!("{error:#}")]).await?,
        }
    };
    content.advance(absent.iter().map(|it| it.address).collect());
    Ok(running)
}

/// Returns the hosts without a receipt. Each must be skipped, and off.
async fn absent_hosts(
    folder: &Folder,
    content: &Content,
    Confirmation { receipts, skipped }: &Confirmation<'_>,
) -> anyhow::Result<Vec<Host>> {
    let absent = content.unconfirmed(receipts);
    let is_skipped = |host: &Host| skipped.iter().any(|it| host.is_named(it));
    let missing = absent.iter().filter(|it| !is_skipped(it));
    let missing = Vec::from_iter(missing.map(|it| it.label())).join(", ");
    ensure!(
        missing.is_empty(),
        "there is no receipt of this round from {missing}. There, `restart` prints it after a \
         `join` with the current bundle of `codis-admin init {}`. Name a host that is off with \
         --skip",
        folder.word()
    );
    for host in &absent {
        if let Some(addr) = answering_port(content, host).await? {
            bail!(
                "{addr} answers, and the next round would lock {} out: do not skip that host",
                host.label()
            );
        }
    }
    Ok(absent.into_iter().cloned().collect())
}

async fn complete_round(
    folder: &Folder,
    content: &Content,
    absent: &[Host],
    common: &Common,
) -> anyhow::Result<Running> {
    let running = check(content, common).await?;
    // From then on, the cluster refuses other copies of the folder.
    let is_stored = matches!(&running.description, Some(stored)
        if stored.revision.content == content.state.revision.content);
    ensure!(
        is_stored,
        "the cluster has not stored this round: run `codis-admin apply {}/cluster.toml`",
        folder.word()
    );
    if (content.secrets.stage(Password::Server, Stage::Previous)).is_some() {
        let is_present = |addr: &&String| absent.iter().all(|it| !it.is_named(host_of(addr)));
        let wanted = &content.layout.wanted;
        for addr in wanted.all_servers().filter(is_present) {
            let done = set_masterauth(addr, content).await;
            done.with_context(|| format!("the server {addr} must run"))?;
        }
        for addr in wanted.all_sentinels().iter().filter(is_present) {
            let done = set_auth_pass(addr, content).await;
            done.with_context(|| format!("the sentinel {addr} must run"))?;
        }
    }
    Ok(running)
}

async fn connect(addr: &str, content: &Content, secret: Secret) -> anyhow::Result<Peer> {
    let login = Login::with_password(content.secrets.require(secret)?);
    Ok(Peer::connect_unchecked(addr, &login, ANSWER_MAX).await?)
}

/// `join` has set it, but a dashboard of round 1 sets the old one whenever it changes a role.
async fn set_masterauth(addr: &str, content: &Content) -> anyhow::Result<()> {
    let mut server = connect(addr, content, Secret::Server).await?;
    let words = [
        "SET",
        "masterauth",
        content.secrets.require(Secret::Server)?,
    ];
    server.call::<()>(cmd("CONFIG").arg(&words)).await?;
    Ok(server.call(cmd("CONFIG").arg("REWRITE")).await?)
}

/// The dashboard sends it too, but a sentinel does not show whether that has happened.
async fn set_auth_pass(addr: &str, content: &Content) -> anyhow::Result<()> {
    let mut sentinel = connect(addr, content, Secret::Sentinel).await?;
    let (product, password) = (
        &content.layout.cluster.name,
        content.secrets.require(Secret::Server)?,
    );
    for monitor in sentinel.masters().await? {
        let name = monitor.get("name").map_or("", String::as_str);
        if monitored_group(product, name).is_some() {
            let words = ["SET", name, "auth-pass", password];
            sentinel.call::<()>(cmd("SENTINEL").arg(&words)).await?;
        }
    }
    Ok(())
}

/// Says what the operator must still do after the rounds.
pub(crate) fn reminders(folder: &Folder, content: &Content) -> Vec<String> {
    let mut notes = Vec::from_iter(content.unfinished().into_iter().map(|it| {
        let users = match it {
            Password::Client => "all applications",
            _ => "browsers, scripts and Prometheus",
        };
        format!(
            "the old {} password is still valid. Give {} to {users}. Then run: codis-admin init {} \
             --finish {0}",
            it.as_str(),
            folder.file(it.secret()).display(),
            folder.word()
        )
    }));
    notes.extend(content.rotation().missed_by.iter().map(|host| {
        format!(
            "{host} still has the old passwords, and its proxy accepts them once it boots: keep it \
             out of the load balancer until you have brought it back"
        )
    }));
    notes
}
