//! Sets the passwords of a bundle in the running servers and the sentinel of this host.

use anyhow::{Context as _, bail};
use codis_core::identity::Binding;
use codis_runtime::peer::{Error, Login, Peer};
use redis::{Cmd, cmd};

use super::edits::Action;
use super::start::retry;
use super::systemd::{self, systemctl};
use super::{Survey, decide};
use crate::setup::rotation::Password;
use crate::setup::running::ANSWER_MAX;
use crate::setup::secrets::{Secret, Secrets};

/// Describes the edited files that would keep other passwords than those of a rotation.
pub(crate) fn unmerged(survey: &Survey) -> Vec<String> {
    let files = survey.installation.files.iter();
    let kept = files.filter(|it| survey.actions[&it.path] == Action::Keep);
    let stale = kept.filter(|file| {
        let lacks = |it: &Vec<u8>| decide::lacks_passwords(file, it, &survey.bundle.secrets);
        survey.bundle.issue.has_rotated() && survey.present.get(&file.path).is_some_and(lacks)
    });
    Vec::from_iter(stale.map(|it| {
        format!(
            "{} has your edits, and other passwords than the bundle: move your edits into the \
             folder, and delete that file",
            it.path
        )
    }))
}

/// The files have these passwords already, so a process that restarts meanwhile gets them too.
pub(crate) async fn set(survey: &Survey) -> anyhow::Result<()> {
    let (host, secrets) = (&survey.bundle.host, &survey.bundle.secrets);
    let wanted = &survey.bundle.layout.wanted;
    if let Some(addr) = wanted.sentinel_port(host).map(|it| host.addr(it)) {
        let what = format!("set the passwords of the sentinel {addr}");
        retry(&what, async || set_sentinel(&addr, secrets).await).await?;
    }
    for port in wanted.server_ports(host) {
        let (addr, unit) = (host.addr(port), format!("codis-server@{port}.service"));
        let mut has_old_files = survey.units.is_running(&unit);
        let set = async || {
            let outcome = set_server(&addr, secrets).await;
            let is_open =
                |it: &anyhow::Error| !matches!(it.downcast_ref(), Some(Error::Broken { .. }));
            if outcome.as_ref().err().is_none_or(is_open) || is_active(&unit)? {
                return outcome;
            }
            // It waits for the sentinels or for its group, perhaps with an ended password.
            if std::mem::take(&mut has_old_files) {
                systemctl(&["restart", "--no-block", &unit])?;
            }
            Ok(())
        };
        retry(&format!("set the passwords of the server {addr}"), set).await?;
    }
    Ok(())
}

fn is_active(unit: &str) -> anyhow::Result<bool> {
    Ok(systemd::show(&[unit])?
        .iter()
        .all(systemd::State::is_active))
}

/// Returns the command that replaces all passwords of a user. It has hashes, because an error would
/// quote it.
fn set_user(user: &str, password: Password, secrets: &Secrets) -> Cmd {
    let rules = Vec::from_iter(secrets.accepted(password).map(Binding::password_rule));
    let mut command = cmd("ACL");
    command.arg(&["SETUSER", user, "resetpass"]).arg(rules);
    command
}

/// Logs in, and sets the passwords of the default user. A host that has missed rounds accepts only
/// an older value.
async fn set_default(addr: &str, password: Password, secrets: &Secrets) -> anyhow::Result<Peer> {
    for (refusals, value) in secrets.known(password).enumerate() {
        let login = Login::with_password(value);
        let mut peer = match Peer::connect_unchecked(addr, &login, ANSWER_MAX).await {
            Err(Error::WrongPassword { .. }) => continue,
            outcome => outcome?,
        };
        let mut commands = redis::pipe();
        commands.add_command(set_user("default", password, secrets));
        // A sentinel keeps a connection whose login was refused, and never logs in again there.
        for kind in ["normal", "pubsub"].into_iter().filter(|_| refusals > 0) {
            commands.cmd("CLIENT").arg(&["KILL", "TYPE", kind]);
        }
        for reply in peer.call_all(&commands).await? {
            reply.extract_error()?;
        }
        return Ok(peer);
    }
    bail!("it accepts no password of the bundle: restart it with `systemctl`")
}

async fn set_sentinel(addr: &str, secrets: &Secrets) -> anyhow::Result<()> {
    let mut peer = set_default(addr, Password::Sentinel, secrets).await?;
    let words = [
        "CONFIG",
        "SET",
        "sentinel-pass",
        secrets.require(Secret::Sentinel)?,
    ];
    peer.call::<()>(cmd("SENTINEL").arg(&words)).await?;
    verify(addr, Password::Sentinel, secrets).await
}

/// No transaction is used, because a full server refuses one.
async fn set_server(addr: &str, secrets: &Secrets) -> anyhow::Result<()> {
    let mut peer = set_default(addr, Password::Server, secrets).await?;
    let users: Vec<String> = peer.call(cmd("ACL").arg("USERS")).await?;
    for user in users.iter().filter(|it| Binding::parse(it).is_some()) {
        (peer.call::<()>(&set_user(user, Password::Server, secrets))).await?;
    }
    // `requirepass` would drop a second password.
    let is_single = secrets.second(Password::Server).is_none();
    for key in ["masterauth"]
        .into_iter()
        .chain(is_single.then_some("requirepass"))
    {
        let words = ["SET", key, secrets.require(Secret::Server)?];
        peer.call::<()>(cmd("CONFIG").arg(&words)).await?;
    }
    peer.call::<()>(cmd("CONFIG").arg("REWRITE")).await?;
    verify(addr, Password::Server, secrets).await
}

async fn verify(addr: &str, password: Password, secrets: &Secrets) -> anyhow::Result<()> {
    for value in secrets.accepted(password) {
        let peer = Peer::connect_unchecked(addr, &Login::with_password(value), ANSWER_MAX).await;
        peer.context("it refuses a password that was just set")?;
    }
    Ok(())
}
