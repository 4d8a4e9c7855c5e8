//! The rounds in which a password changes (docs/design/0059). Only [`cluster`] does I/O.

pub(crate) mod cluster;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use anyhow::{bail, ensure};
use codis_core::description::{Revision, Rotation};
use codis_core::identity::Binding;
use serde::{Deserialize, Serialize};

use super::content::Content;
use super::secrets::{PASSWORD_BYTES, Secret, Secrets, digest, random};
use crate::apply::cluster::{Cluster, Host};

/// So many rotations a host may miss.
const FORMER_MAX: usize = 32;
const CHOSEN_MIN: usize = 16;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Password {
    Client,
    Server,
    Sentinel,
    Admin,
}

/// The files beside that of a password, which has the value that processes send.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Stage {
    /// The ended values, one on each line. They prove that a bundle follows a host's passwords.
    Former,
    /// The old value in round 2.
    Previous,
    /// The new value in round 1.
    Next,
}

/// What the folder remembers of a rotation, besides the files of the passwords.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Progress {
    /// The passwords of this rotation, until the hosts have confirmed its last round.
    pub changing: BTreeSet<Password>,
    /// The hosts that were skipped in a round.
    pub missed_by: BTreeSet<Ipv4Addr>,
    /// The passwords may be newer than the bundles.
    pub is_interrupted: bool,
}

impl Password {
    pub(crate) const ALL: [Self; 4] = [Self::Client, Self::Server, Self::Sentinel, Self::Admin];

    pub(crate) const fn secret(self) -> Secret {
        Secret::PASSWORDS[self as usize]
    }

    pub(crate) const fn as_str(self) -> &'static str {
        ["client", "server", "sentinel", "admin"][self as usize]
    }

    /// Returns true if others than our processes send it, so only the operator ends the old value.
    pub(crate) const fn is_shared(self) -> bool {
        matches!(self, Self::Client | Self::Admin)
    }
}

impl Stage {
    pub(crate) const ALL: [Self; 3] = [Self::Former, Self::Previous, Self::Next];

    pub(crate) const fn file_name(self, password: Password) -> &'static str {
        macro_rules! names {
            ($($name:literal),+) => {[$([
                concat!($name, "-password.former"),
                concat!($name, "-password.previous"),
                concat!($name, "-password.next"),
            ]),+]};
        }
        names!("client", "server", "sentinel", "admin")[password as usize][self as usize]
    }
}

impl Progress {
    /// Adds what the cluster has stored.
    pub(crate) fn adopt(&mut self, stored: &Rotation, cluster: &Cluster) {
        let is_changing = |it: &Password| stored.changing.iter().any(|name| name == it.as_str());
        self.changing
            .extend(Password::ALL.into_iter().filter(is_changing));
        let has_missed = |it: &&Host| stored.missed_by.iter().any(|name| it.is_named(name));
        let hosts = cluster.hosts.iter().filter(has_missed);
        self.missed_by.extend(hosts.map(|it| it.address));
    }

    pub(crate) fn needs_receipts(&self) -> bool {
        !self.changing.is_empty() || !self.missed_by.is_empty()
    }

    pub(crate) fn needs_receipt_of(&self, host: &Host) -> bool {
        !self.changing.is_empty() || self.missed_by.contains(&host.address)
    }
}

/// Returns the word by which a host confirms that it runs with the passwords of a revision.
pub(crate) fn receipt(revision: &Revision, host: Ipv4Addr) -> String {
    let text = format!("receipt\n{}\n{host}", revision.content);
    format!("{:.8}", digest(text.as_bytes()))
}

impl Secrets {
    pub(crate) fn stage(&self, password: Password, stage: Stage) -> Option<&str> {
        self.get(Secret::Rotated(password, stage))
    }

    /// Returns the value that ports accept beside the one that processes send.
    pub(crate) fn second(&self, password: Password) -> Option<&str> {
        (self.stage(password, Stage::Next)).or(self.stage(password, Stage::Previous))
    }

    pub(crate) fn accepted(&self, password: Password) -> impl Iterator<Item = &str> {
        (self.get(password.secret()).into_iter()).chain(self.second(password))
    }

    /// Iterates over the ended values, the newest first.
    pub(crate) fn former(&self, password: Password) -> impl Iterator<Item = &str> {
        let text = self.stage(password, Stage::Former).unwrap_or_default();
        text.lines().filter(|it| !it.is_empty())
    }

    /// Iterates over all values that a host of this cluster may have.
    pub(crate) fn known(&self, password: Password) -> impl Iterator<Item = &str> {
        self.accepted(password).chain(self.former(password))
    }

    pub(crate) fn has_rotated(&self) -> bool {
        Secret::rotated().any(|it| self.get(it).is_some())
    }

    /// Iterates over the files of the passwords, with `None` for those to delete. An interruption
    /// between two of them leaves the earlier round or this one, once [`Self::tidy`] has run.
    pub(super) fn writes(&self) -> impl Iterator<Item = (Secret, Option<&str>)> {
        let all = Secret::rotated().chain(Secret::PASSWORDS);
        let written = all.filter_map(|it| Some((it, Some(self.get(it)?))));
        let deleted = Secret::rotated().filter(|it| self.get(*it).is_none());
        written.chain(deleted.map(|it| (it, None)))
    }

    /// Drops what an interrupted step has left, and refuses files that belong to no round.
    pub(crate) fn tidy(&mut self) -> anyhow::Result<()> {
        for password in Password::ALL {
            let is_used = |stage| self.stage(password, stage) == self.get(password.secret());
            let is_ended =
                |stage| (self.former(password)).any(|it| Some(it) == self.stage(password, stage));
            let name = Stage::Next.file_name(password);
            ensure!(
                is_used(Stage::Next) || !is_ended(Stage::Next),
                "{name} has a password that has ended: delete that file"
            );
            let stages = [Stage::Previous, Stage::Next].into_iter();
            for stage in Vec::from_iter(stages.filter(|it| is_used(*it) || is_ended(*it))) {
                self.0.remove(&Secret::Rotated(password, stage));
            }
            let has = |stage| self.stage(password, stage).is_some();
            ensure!(
                !(has(Stage::Next) && has(Stage::Previous)),
                "the last change of the {} password is not finished: delete {name}",
                password.as_str()
            );
        }
        Ok(())
    }

    /// Refuses a new password of the operator's choice that is easy to guess, or opens other ports.
    pub(crate) fn check_chosen(&self) -> anyhow::Result<()> {
        for password in Password::ALL {
            let Some(next) = self.stage(password, Stage::Next) else {
                continue;
            };
            let others = Password::ALL.into_iter().filter(|it| *it != password);
            ensure!(
                next.len() >= CHOSEN_MIN
                    && others.flat_map(|it| self.known(it)).all(|it| it != next),
                "{} must have {CHOSEN_MIN} characters or more, and differ from the other \
                 passwords: correct that file, or delete it",
                Stage::Next.file_name(password)
            );
        }
        Ok(())
    }

    /// Begins round 2.
    fn switch(&mut self, password: Password) {
        if let Some(new) = self.0.remove(&Secret::Rotated(password, Stage::Next))
            && let Some(old) = self.0.insert(password.secret(), new)
        {
            (self.0).insert(Secret::Rotated(password, Stage::Previous), old);
        }
    }

    /// Begins round 3.
    fn end_previous(&mut self, password: Password) {
        if let Some(old) = self.0.remove(&Secret::Rotated(password, Stage::Previous)) {
            let all = [&*old].into_iter().chain(self.former(password));
            let all = Vec::from_iter(all.take(FORMER_MAX)).join("\n");
            self.0.insert(Secret::Rotated(password, Stage::Former), all);
        }
    }
}

impl Content {
    /// Completes the progress by the files, which an interrupted run or a host may have left.
    pub(super) fn note_rounds(&mut self) {
        let (secrets, state) = (&self.secrets, &mut self.state);
        let is_changing = |it: &Password| {
            let had_previous = state.files.contains_key(Stage::Previous.file_name(*it));
            let has_previous = secrets.stage(*it, Stage::Previous).is_some();
            secrets.stage(*it, Stage::Next).is_some()
                || has_previous != had_previous
                || (has_previous && !it.is_shared())
        };
        let changing = Vec::from_iter(Password::ALL.into_iter().filter(is_changing));
        state.rotation.changing.extend(changing);
        let cluster = &self.layout.cluster;
        (state.rotation.missed_by).retain(|it| cluster.host(*it).is_some());
    }

    /// Begins round 1 of these passwords, unless they are changing already.
    pub(super) fn begin_rotation(&mut self, passwords: &BTreeSet<Password>) -> anyhow::Result<()> {
        for &password in passwords {
            let name = password.as_str();
            self.refuse_copies(password)?;
            if !self.state.rotation.changing.insert(password) {
                continue;
            }
            ensure!(
                self.secrets.second(password).is_none(),
                "the {name} password has been changed, and its old value is still valid. End that \
                 with --finish and `deploy` before you change it again"
            );
            let next = Secret::Rotated(password, Stage::Next);
            self.secrets.insert(next, &random(PASSWORD_BYTES)?)?;
        }
        Ok(())
    }

    /// Refuses an operator's file that would keep the old value valid, or would lose its login.
    fn refuse_copies(&self, password: Password) -> anyhow::Result<()> {
        for value in self.secrets.accepted(password) {
            let hash = Binding::password_rule(value);
            let is_copy = |word: &str| {
                word == hash || word.trim_start_matches('>').trim_matches(['"', '\'']) == value
            };
            for extra in [Secret::Users, Secret::Alerts] {
                let text = self.secrets.get(extra).unwrap_or_default();
                if text
                    .split(|c: char| c.is_whitespace() || c == '=')
                    .any(is_copy)
                {
                    bail!(
                        "{} has a copy of the {} password, which would not change: remove it \
                         there. The default user and the alerts get their passwords without it",
                        extra.file_name(),
                        password.as_str()
                    );
                }
            }
        }
        Ok(())
    }

    /// Begins round 3 of these passwords, as far as they have an old value.
    pub(super) fn finish_rotation(&mut self, passwords: &BTreeSet<Password>) -> anyhow::Result<()> {
        for &password in passwords {
            if self.secrets.second(password).is_none() {
                continue;
            }
            ensure!(
                self.state.rotation.changing.insert(password),
                "not all hosts use the new {} password yet: run `deploy`, or the rounds that \
                 `init` prints, before --finish",
                password.as_str()
            );
            self.secrets.end_previous(password);
        }
        Ok(())
    }

    /// Returns the hosts that have not confirmed this round.
    pub(super) fn unconfirmed(&self, receipts: &[String]) -> Vec<&Host> {
        let hosts = self.layout.cluster.hosts.iter();
        let needed = hosts.filter(|it| self.state.rotation.needs_receipt_of(it));
        let has_receipt = |it: &Host| receipts.contains(&receipt(&self.state.revision, it.address));
        needed.filter(|it| !has_receipt(it)).collect()
    }

    /// Begins the next round of each password, or ends the rotation. All but the `absent` hosts
    /// have confirmed this round.
    pub(super) fn advance(&mut self, absent: BTreeSet<Ipv4Addr>) {
        let before = self.secrets.clone();
        for password in Password::ALL {
            match self.secrets.stage(password, Stage::Next) {
                Some(_) => self.secrets.switch(password),
                None if password.is_shared() => {}
                None => self.secrets.end_previous(password),
            }
        }
        self.state.rotation.missed_by = absent;
        if self.secrets == before {
            self.state.rotation.changing.clear();
        }
    }

    /// Returns the passwords whose old value only `--finish` ends.
    pub(super) fn unfinished(&self) -> Vec<Password> {
        let waits = |it: &Password| {
            self.secrets.stage(*it, Stage::Previous).is_some()
                && !self.state.rotation.changing.contains(it)
        };
        Password::ALL.into_iter().filter(waits).collect()
    }

    /// Says what this round does, if there is one.
    pub(super) fn round(&self) -> Option<String> {
        let changing = &self.state.rotation.changing;
        let step = |it: Password| {
            let has = |stage| self.secrets.stage(it, stage).is_some();
            usize::from(!has(Stage::Next)) + usize::from(self.secrets.second(it).is_none())
        };
        let line = |(place, text): (usize, &str)| {
            let own = Vec::from_iter(changing.iter().copied().filter(|it| step(*it) == place));
            (!own.is_empty()).then(|| format!("{text} password ({})", names(&own).join(", ")))
        };
        // A shared password stays in round 2 while the others end.
        let is_ending = changing.iter().any(|it| step(*it) == 2);
        let is_switching = changing.iter().any(|it| step(*it) == 1 && !it.is_shared());
        let steps = ["accept a new", "use the new", "end the old"]
            .into_iter()
            .enumerate();
        let lines = steps
            .filter(|it| it.0 != 1 || is_switching || !is_ending)
            .filter_map(line);
        Some(Vec::from_iter(lines).join(", and ")).filter(|it| !it.is_empty())
    }

    /// Returns what the dashboards must know.
    pub(crate) fn rotation(&self) -> Rotation {
        let (progress, cluster) = (&self.state.rotation, &self.layout.cluster);
        let unfinished = self.unfinished();
        let sent = Password::ALL
            .into_iter()
            .filter(|it| *it != Password::Client);
        let ended = sent.flat_map(|it| {
            let previous = self.secrets.second(it).filter(|_| unfinished.contains(&it));
            self.secrets.former(it).chain(previous)
        });
        Rotation {
            changing: names(&Vec::from_iter(progress.changing.iter().copied())),
            missed_by: progress.missed_by.iter().map(Ipv4Addr::to_string).collect(),
            ended: ended
                .map(|it| Rotation::digest(&cluster.name, it))
                .collect(),
            unfinished: names(&unfinished),
        }
    }
}

fn names(passwords: &[Password]) -> Vec<String> {
    passwords.iter().map(|it| it.as_str().to_owned()).collect()
}
