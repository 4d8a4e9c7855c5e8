//! The directory whose name is the server's id, and the settings of its binding.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::{Context as _, bail};
use codis_core::fsync::SYNCED;
use codis_core::identity::{
    Binding, CRASHED, ID_PREFIX, NO_PASSWORD, REPLACES_PREFIX, REPLICA_PREFIX, REPLICATION_RIGHTS,
    REWRITTEN_PREFIX, Reached, Seal, ServerId, Tail, WRITTEN_PREFIX,
};
use codis_runtime::config::read_text;
use codis_runtime::{host, identity};

use crate::checkpoints::CheckpointFile;
use crate::operator::Operator;

/// The file with the host's addresses at the last start. It also keeps backups from dropping the
/// directory.
const ADDRESSES: &str = "addresses";
/// The file that exists from a start until the next stop.
const RUNNING: &str = "running";

/// What a start knows of the previous run.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LastRun {
    /// The time of the last write to the data files.
    pub(crate) written_at: Option<SystemTime>,
    /// It had `appendfsync always`.
    pub(crate) has_synced: bool,
}

/// The identity in a state directory.
#[derive(Debug)]
pub(crate) struct Identity {
    pub(crate) id: ServerId,
    dir: PathBuf,
}

impl Identity {
    /// Returns the identity in `state_dir`, if there is one.
    pub(crate) fn find(state_dir: &Path) -> anyhow::Result<Option<Self>> {
        let found = suffixes_in(state_dir, ID_PREFIX);
        match found.with_context(|| format!("read {}", state_dir.display()))?[..] {
            [] => Ok(None),
            [id] => Ok(Some(Self::of(state_dir, id))),
            [one, other, ..] => bail!(
                "{} has the ids of two servers, {ID_PREFIX}{one} and {ID_PREFIX}{other}: remove \
                 the directory that does not belong to its data",
                state_dir.display()
            ),
        }
    }

    /// Like [`Self::find`], but creates a missing one.
    pub(crate) fn open(state_dir: &Path) -> anyhow::Result<Self> {
        if let Some(found) = Self::find(state_dir)? {
            return Ok(found);
        }
        let new = Self::of(
            state_dir,
            ServerId(identity::random().context("draw an id")?),
        );
        create(&new.dir)?;
        Ok(new)
    }

    fn of(state_dir: &Path, id: ServerId) -> Self {
        let dir = state_dir.join(format!("{ID_PREFIX}{id}"));
        Self { id, dir }
    }

    pub(crate) fn checkpoints(&self) -> CheckpointFile {
        CheckpointFile::open(&self.dir)
    }

    /// Returns true if the host has an address that it lacked at the last start.
    pub(crate) fn has_moved(&self) -> bool {
        let last = fs::read_to_string(self.dir.join(ADDRESSES)).unwrap_or_default();
        let is_new = |ip: &std::net::IpAddr| !last.lines().any(|it| it.parse() == Ok(*ip));
        !last.is_empty() && host::addresses().iter().any(is_new)
    }

    /// Records this start. Returns a path to `file` in the state directory that shows the ids,
    /// how the previous run ended, and the `evidence` about the data files.
    pub(crate) fn record(
        &self,
        file: &Path,
        replaces: Option<ServerId>,
        last: LastRun,
        evidence: &[String],
    ) -> anyhow::Result<PathBuf> {
        let lines: Vec<String> = host::addresses()
            .iter()
            .map(|ip| format!("{ip}\n"))
            .collect();
        // A full disk must not prevent the start.
        if let Err(error) = fs::write(self.dir.join(ADDRESSES), lines.concat()) {
            tracing::warn!("cannot write to {}: {error}", self.dir.display());
        }
        let dir_of = |id| self.dir.join(format!("{REPLACES_PREFIX}{id}"));
        let mut earlier: Vec<ServerId> = suffixes_in(&self.dir, REPLACES_PREFIX)?;
        if let Some(id) = replaces.filter(|it| !earlier.contains(it)) {
            earlier
                .drain(..)
                .try_for_each(|it| fs::remove_dir(dir_of(it)))?;
            create(&dir_of(id))?;
        }
        let mut path = self.dir.clone();
        for marked in [self.mark_written(last.written_at), self.mark_crashed(last)] {
            match marked {
                Ok(None) => {}
                Ok(Some(name)) => path.extend([name.as_str(), ".."]),
                Err(error) => tracing::warn!("cannot write to {}: {error}", self.dir.display()),
            }
        }
        match self.mark_evidence(evidence) {
            Ok(()) => path.extend(evidence.iter().flat_map(|it| [it, ".."])),
            Err(error) => tracing::warn!("cannot write to {}: {error}", self.dir.display()),
        }
        if let Some(id) = replaces.or(earlier.first().copied()) {
            path.extend([&format!("{REPLACES_PREFIX}{id}"), ".."]);
        }
        let file = path.join("..").join(file.file_name().unwrap_or_default());
        Ok(std::path::absolute(file)?)
    }

    /// Returns true if the previous run ended without a stop, and before its first write.
    pub(crate) fn has_failed_early(&self, last: LastRun) -> bool {
        let since = last
            .written_at
            .and_then(|it| it.duration_since(UNIX_EPOCH).ok());
        let marked = suffixes_in::<u128>(&self.dir, WRITTEN_PREFIX).unwrap_or_default();
        self.dir.join(RUNNING).exists() && since.is_some_and(|it| marked == [it.as_millis()])
    }

    /// Returns true if each write in the data files was synced before its reply. A run that has
    /// written nothing changes nothing about that.
    pub(crate) fn note_synced(&self, last: LastRun, is_outdated: bool) -> bool {
        let flag = self.dir.join(SYNCED);
        let has_synced = match self.has_failed_early(last) {
            true => flag.exists(),
            false => last.has_synced,
        };
        let is_synced = has_synced && last.written_at.is_some() && !is_outdated;
        if !is_synced
            && flag.exists()
            && let Err(error) = fs::remove_dir(flag)
        {
            tracing::warn!("cannot write to {}: {error}", self.dir.display());
        }
        is_synced
    }

    /// Records that the server runs, or that it has been asked to stop.
    pub(crate) fn set_running(&self, is_running: bool) {
        let file = self.dir.join(RUNNING);
        let changed = match is_running {
            true => File::create(file).and_then(|_| File::open(&self.dir)?.sync_all()),
            false if file.exists() => fs::remove_file(file),
            false => Ok(()),
        };
        if let Err(error) = changed {
            tracing::warn!("cannot write to {}: {error}", self.dir.display());
        }
    }

    /// Returns the name of a directory that shows a crash, if the files may lack the last writes.
    fn mark_crashed(&self, last: LastRun) -> io::Result<Option<String>> {
        if last.has_synced || last.written_at.is_none() || !self.dir.join(RUNNING).exists() {
            return Ok(None);
        }
        fs::create_dir_all(self.dir.join(CRASHED)).map(|()| Some(CRASHED.to_owned()))
    }

    /// Replaces the directories whose names have values of this start.
    fn mark_evidence(&self, names: &[String]) -> io::Result<()> {
        let prefixes = [Seal::PREFIX, Tail::PREFIX, REWRITTEN_PREFIX, REPLICA_PREFIX];
        for prefix in prefixes.into_iter().chain(Reached::PREFIXES) {
            for earlier in suffixes_in::<String>(&self.dir, prefix)? {
                fs::remove_dir(self.dir.join(format!("{prefix}{earlier}")))?;
            }
        }
        names
            .iter()
            .try_for_each(|it| fs::create_dir_all(self.dir.join(it)))
    }

    /// Replaces the directory whose name has the time of the last write. Returns that name.
    fn mark_written(&self, at: Option<SystemTime>) -> io::Result<Option<String>> {
        let name = |millis: u128| format!("{WRITTEN_PREFIX}{millis}");
        for earlier in suffixes_in(&self.dir, WRITTEN_PREFIX)? {
            fs::remove_dir(self.dir.join(name(earlier)))?;
        }
        let Some(since) = at.and_then(|it| it.duration_since(UNIX_EPOCH).ok()) else {
            return Ok(None);
        };
        let name = name(since.as_millis());
        fs::create_dir(self.dir.join(&name)).map(|()| Some(name))
    }
}

/// Returns what follows `prefix` in the names in `dir`.
fn suffixes_in<T: FromStr>(dir: &Path, prefix: &str) -> io::Result<Vec<T>> {
    let mut found = Vec::new();
    for entry in fs::read_dir(dir)? {
        let name = entry?.file_name();
        let suffix = name.to_str().and_then(|it| it.strip_prefix(prefix));
        found.extend(suffix.and_then(|it| it.parse().ok()));
    }
    Ok(found)
}

/// Durably creates a directory.
fn create(dir: &Path) -> anyhow::Result<()> {
    let created = fs::create_dir(dir).and_then(|()| File::open(dir.join(".."))?.sync_all());
    created.with_context(|| {
        format!(
            "create {}: its parent needs free space and the server's user as owner",
            dir.display()
        )
    })
}

/// Returns the settings that bind the server. `password` is its login at other servers, and `dir`
/// its state directory. They are empty if its `aclfile` lacks the user.
pub(crate) fn binding_lines(
    binding: &Binding,
    operator: &Operator,
    dir: &Path,
    password: &str,
) -> String {
    let (user, settings) = (binding.to_string(), operator.flattened());
    let has_user = |text: &str, name: Option<&str>| {
        let mut lines = text
            .lines()
            .map(|line| Vec::from_iter(line.split_whitespace().take(2)));
        lines.any(|it| matches!(it[..], ["user", own] if name.is_none_or(|name| name == own)))
    };
    let mut lines = format!("masteruser {user}\n");
    if password.is_empty() {
        lines += &format!("masterauth {NO_PASSWORD}\n");
    }
    if let Some(file) = operator.value(&["aclfile"]) {
        let dir = dir.join(operator.dir().map_or(Path::new(""), |(own, _)| own));
        let users = read_text(dir.join(file)).unwrap_or_default();
        return if has_user(&users, Some(&user)) {
            lines
        } else {
            String::new()
        };
    }
    let rule = match password {
        // The dashboard knows the passwords of the operator's users.
        "" if has_user(&settings, None) => return lines,
        _ if has_user(&settings, Some(&user)) => return lines,
        "" => Binding::password_rule(NO_PASSWORD),
        password => Binding::password_rule(password),
    };
    // During a rotation, a replica may send the other password of the default user.
    let is_default = operator.default_passwords().any(|it| it == password);
    let others = operator
        .default_passwords()
        .filter(|it| is_default && *it != password);
    let others = String::from_iter(others.map(|it| format!(" \"{}\"", Binding::password_rule(it))));
    lines
        + &format!(
            "user {user} on \"{rule}\"{others} {}\n",
            REPLICATION_RIGHTS.join(" ")
        )
}
