//! The folder of `init`: the description, the secrets, and the bundles.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::net::Ipv4Addr;
use std::os::unix::fs::{DirBuilderExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail, ensure};
use codis_core::description::Revision;
use codis_core::server_settings::Values;
use codis_core::units::ByteSize;
use codis_runtime::config::{Text, TextError, read_text};
use codis_runtime::peer::Login;
use serde::{Deserialize, Serialize};

use super::layout::Layout;
use super::rotation::{Progress, Stage};
use super::secrets::{Authority, ETCD, Secret, Secrets, TLS};
use super::{Access, extras, remove_file, running, write_file};
use crate::apply::cluster::{Cluster, Host};
use crate::apply::file;

const DESCRIPTION: &str = "cluster.toml";
const STATE: &str = "state.json";
const SECRETS: &str = "secrets";
/// As for a proxy.
const EXTRA_MAX: ByteSize = ByteSize::from_mib(4);
const RESTORE: &str = "restore the folder from its backup, or see \"A lost folder\" in \
                       docs/lost-folder.md";

#[derive(Clone, Debug)]
pub(crate) struct Folder {
    pub(super) path: PathBuf,
}

/// What `init` remembers besides the description.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct State {
    /// Of the last bundles.
    pub serial: i64,
    /// `apply` has begun to create the cluster.
    pub is_created: bool,
    /// The last `--data`. Repeating it after the cluster has grown changes no limit.
    pub data: Option<ByteSize>,
    /// The CAs are those of `--recover`, and the hosts may not trust them yet.
    pub has_new_authorities: bool,
    /// The name in the last bundles.
    pub name: Option<String>,
    /// The groups in the last bundles.
    pub groups: Vec<u32>,
    /// Its id is empty in a folder of version 0.5.
    pub revision: Revision,
    /// The digest of each of [`Secret::EXTRAS`] in that revision, and of each password once one
    /// has been rotated.
    pub files: BTreeMap<String, String>,
    /// Those of them that are known from the cluster, and must match their digests.
    pub awaited: BTreeSet<String>,
    /// The digest of the tables in the last bundles, which only `join` can put into effect.
    pub tables: String,
    /// What a cluster without a stored description has had in its file.
    pub former_values: Option<Values>,
    /// `deploy` has begun to restart servers, and has not spread the masters again.
    pub is_unbalanced: bool,
    /// The removed hosts on which `deploy` has run the last `join`.
    pub departed: Vec<std::net::Ipv4Addr>,
    /// `None` unless applications may lack the CA of `--recover`.
    pub unconfirmed_ca: Option<UnconfirmedCa>,
    pub rotation: Progress,
    /// Its description counts on a syncing master and confirmed reads, unless it has lines for
    /// them. False in a folder of version 0.6 or older.
    pub has_safe_defaults: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct UnconfirmedCa {
    /// The hosts that keep their certificates of the old CA.
    pub certified: BTreeSet<Ipv4Addr>,
    /// The new hosts that get their proxies with the confirmation.
    pub withheld: BTreeSet<Ipv4Addr>,
}

/// Returns the CAs that a cluster has.
pub(super) fn authorities(cluster: &Cluster) -> impl Iterator<Item = Authority> + use<> {
    let etcd = cluster.coordinator.is_none().then_some(ETCD);
    etcd.into_iter().chain(cluster.uses_tls.then_some(TLS))
}

impl Folder {
    /// Returns the folder of a description with hosts, if it is in one.
    pub(crate) fn of_description(file: &str) -> Option<Self> {
        let path = Path::new(file).parent()?;
        let folder = Self::at(path);
        let is_one =
            Path::new(file).is_file() && path.join(SECRETS).is_dir() && path.join(STATE).is_file();
        (is_one && file::load(file).is_ok_and(|it| it.cluster.is_some())).then_some(folder)
    }

    pub(super) fn at(path: &Path) -> Self {
        let is_here = path.as_os_str().is_empty();
        let path = if is_here {
            ".".into()
        } else {
            path.components().collect()
        };
        Self { path }
    }

    pub(crate) fn file(&self, secret: Secret) -> PathBuf {
        match Secret::EXTRAS.contains(&secret) {
            true => self.path.join(secret.file_name()),
            false => self.path.join(SECRETS).join(secret.file_name()),
        }
    }

    /// Returns its path as a word of a command.
    pub(super) fn word(&self) -> String {
        codis_core::escape::shell_word(&self.path.display().to_string())
    }

    pub(crate) fn description(&self) -> PathBuf {
        self.path.join(DESCRIPTION)
    }

    pub(super) fn bundle(&self, host: &Host) -> PathBuf {
        self.path.join(format!("{}.tar", host.label()))
    }

    /// Returns false if the folder is missing or empty, and an error if it is not one of `init`.
    pub(super) fn exists(&self) -> anyhow::Result<bool> {
        let shown = self.path.display();
        let is_empty = match fs::read_dir(&self.path) {
            Ok(mut entries) => entries.next().is_none(),
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => true,
            Err(error) => return Err(error).context(format!("cannot read the folder {shown}")),
        };
        if !is_empty && !self.description().exists() {
            match self.path.join(SECRETS).exists() {
                true => bail!("{shown} has no {DESCRIPTION}: copy it from /etc/codis of a host"),
                false => bail!("{shown} has other files: name a new folder"),
            }
        }
        Ok(!is_empty)
    }

    /// Keeps other runs of `init` out, until the result is dropped.
    pub(super) fn lock(&self) -> anyhow::Result<File> {
        let folder = File::open(&self.path)?;
        let shown = self.path.display();
        ensure!(folder.try_lock().is_ok(), "another `init` is using {shown}");
        Ok(folder)
    }

    pub(super) fn layout(&self) -> anyhow::Result<Layout> {
        let file = self.description().display().to_string();
        Layout::of(&file::load(&file)?).context(file)
    }

    fn read(&self, secret: Secret, to: &mut Secrets) -> anyhow::Result<()> {
        let file = self.file(secret);
        let text = match read_text(&file) {
            // These have their own advice.
            Err(error @ (TextError::Zeros | TextError::Encoding(_))) => {
                anyhow::bail!("cannot use {}: {error}; or {RESTORE}", file.display())
            }
            text => text.map_err(anyhow::Error::from),
        };
        let read = text.and_then(|text| to.insert(secret, &text));
        let advice = match secret {
            Secret::Rotated(_, Stage::Next) => "correct it, or delete it if no host has it yet",
            _ => RESTORE,
        };
        read.with_context(|| format!("cannot use {}: {advice}", file.display()))
    }

    /// Refuses a description that needs other CAs than the folder has.
    pub(crate) fn check_authorities(&self, cluster: &Cluster) -> anyhow::Result<()> {
        let has = |secret| self.file(secret).exists();
        let (had_tls, had_etcd) = (has(Secret::TlsCa), has(Secret::EtcdCa));
        ensure!(
            had_tls == cluster.uses_tls && had_etcd == cluster.coordinator.is_none(),
            "the CAs in {} do not fit the description. `tls` and the coordinator are fixed when \
             the folder is created: undo that change, or {RESTORE}",
            self.path.join(SECRETS).display()
        );
        Ok(())
    }

    /// Reads all that `cluster` needs. No missing secret is ever created again.
    pub(super) fn secrets(&self, cluster: &Cluster) -> anyhow::Result<Secrets> {
        self.check_authorities(cluster)?;
        let mut secrets = self.passwords()?;
        let login = Some(Secret::CoordinatorLogin).filter(|it| self.file(*it).exists());
        let authorities = authorities(cluster).flat_map(|it| [it.certificates, it.key]);
        for secret in login.into_iter().chain(authorities) {
            self.read(secret, &mut secrets)?;
        }
        Ok(secrets)
    }

    pub(super) fn passwords(&self) -> anyhow::Result<Secrets> {
        let mut secrets = Secrets::default();
        let rotated = Secret::rotated().filter(|it| self.file(*it).exists());
        let mut all = Secret::PASSWORDS.into_iter().chain(rotated);
        all.try_for_each(|it| self.read(it, &mut secrets))?;
        let place = self.path.join(SECRETS);
        let checked = secrets.tidy().and_then(|()| secrets.check_chosen());
        checked.with_context(|| place.display().to_string())?;
        Ok(secrets)
    }

    /// Returns the files that look like a new password, and begin no rotation.
    pub(super) fn ignored_passwords(&self, secrets: &Secrets) -> Vec<PathBuf> {
        let entries = [self.path.clone(), self.path.join(SECRETS)].map(fs::read_dir);
        let paths = entries
            .into_iter()
            .flatten()
            .flatten()
            .flatten()
            .map(|it| it.path());
        let is_ignored = |path: &PathBuf| {
            let name = path
                .file_name()
                .unwrap_or_default()
                .to_string_lossy()
                .to_lowercase();
            name.contains("password")
                && name.contains("next")
                && secrets.0.keys().all(|it| self.file(*it) != *path)
        };
        paths.filter(is_ignored).collect()
    }

    /// Stores the passwords of another round. The bundles and the state must follow.
    pub(super) fn store_passwords(&self, secrets: &Secrets) -> anyhow::Result<()> {
        let mut state = self.state()?;
        state.rotation.is_interrupted = true;
        self.store_state(&state)?;
        secrets.writes().try_for_each(|(secret, text)| match text {
            Some(text) => self.store_secret(secret, text),
            None => remove_file(self.file(secret)),
        })
    }

    /// Checks the files that the operator has added, and puts them into `secrets`.
    pub(super) fn read_extras(&self, secrets: &mut Secrets) -> anyhow::Result<()> {
        let entries = fs::read_dir(&self.path)?.chain(fs::read_dir(self.path.join(SECRETS))?);
        for path in entries.flatten().map(|it| it.path()) {
            let name = path.file_name().unwrap_or_default().to_string_lossy();
            let Some(extra) = extras::meant(&name) else {
                continue;
            };
            let (shown, expected) = (path.display(), self.file(extra));
            ensure!(
                path == expected,
                "{shown} would be ignored: rename it to {}, or move it out of the folder",
                expected.display()
            );
            let mut read = || {
                ensure!(path.is_file(), "it is not a regular file");
                let text = Text::load(&path, EXTRA_MAX)?.strict()?.replace('\r', "\n");
                extras::check(extra, &text, secrets)?;
                secrets.insert(extra, &text)
            };
            read().with_context(|| format!("cannot use {shown}"))?;
        }
        Ok(())
    }

    fn password(&self, secret: Secret) -> anyhow::Result<String> {
        let mut secrets = Secrets::default();
        self.read(secret, &mut secrets)?;
        Ok(secrets.require(secret)?.to_owned())
    }

    pub(crate) fn login(&self, secret: Secret) -> anyhow::Result<Login> {
        Ok(Login::with_password(&self.password(secret)?))
    }

    /// Sets the TLS policy of this process, and returns the password of the dashboards.
    pub(crate) fn log_in(&self) -> anyhow::Result<String> {
        match self.borrowed_identity() {
            file if file.exists() => self.log_in_with(file),
            _ => self.log_in_with(self.file(Secret::TlsIdentity)),
        }
    }

    /// Returns the file with the certificate of the host of `--recover`. It serves until the hosts
    /// trust the new CA.
    pub(super) fn borrowed_identity(&self) -> PathBuf {
        self.path.join(SECRETS).join("tls-of-host.pem")
    }

    pub(super) fn log_in_with(&self, identity: PathBuf) -> anyhow::Result<String> {
        if self.file(Secret::TlsCa).exists() {
            running::use_tls(self.file(Secret::TlsCa), identity)?;
        }
        self.password(Secret::Admin)
    }

    pub(super) fn state(&self) -> anyhow::Result<State> {
        let file = self.path.join(STATE);
        let text = read_text(&file).map_err(anyhow::Error::from);
        let state = text.and_then(|text| Ok(serde_json::from_str(&text)?));
        state.with_context(|| format!("cannot use {}: {RESTORE}", file.display()))
    }

    pub(super) fn store_state(&self, state: &State) -> anyhow::Result<()> {
        let text = serde_json::to_string_pretty(state)? + "\n";
        write_file(&self.path.join(STATE), text.as_bytes(), Access::PRIVATE)
    }

    pub(super) fn store_secret(&self, secret: Secret, text: &str) -> anyhow::Result<()> {
        let text = format!("{}\n", text.trim_end());
        write_file(&self.file(secret), text.as_bytes(), Access::PRIVATE)
    }

    pub(super) fn store_layout(&self, layout: &Layout) -> anyhow::Result<()> {
        let text = layout.wanted.text(&layout.cluster);
        write_file(&self.description(), text.as_bytes(), Access::PRIVATE)
    }

    /// Creates the folder with all its secrets, or not at all.
    pub(super) fn create(
        &self,
        layout: &Layout,
        secrets: &Secrets,
        state: &State,
    ) -> anyhow::Result<()> {
        let create = || -> anyhow::Result<()> {
            let path = fs::canonicalize(&self.path).or_else(|_| std::path::absolute(&self.path))?;
            ensure!(
                std::env::current_dir().is_ok_and(|here| here != path),
                "it is the current directory: run `init` in the one above"
            );
            let parent = path.parent().context("it is the root directory")?;
            let mut builder = tempfile::Builder::new();
            let builder = builder
                .prefix(".codis-init")
                .permissions(fs::Permissions::from_mode(0o700));
            let temporary = builder.tempdir_in(parent)?;
            let new = Self::at(temporary.path());
            fs::DirBuilder::new()
                .mode(0o700)
                .create(new.path.join(SECRETS))?;
            for (secret, text) in &secrets.0 {
                new.store_secret(*secret, text)?;
            }
            new.store_layout(layout)?;
            new.store_state(state)?;
            fs::rename(temporary.path(), &path)?;
            Ok(File::open(parent)?.sync_all()?)
        };
        create().with_context(|| format!("cannot create {}", self.path.display()))
    }
}
