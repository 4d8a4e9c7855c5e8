//! What a host remembers of its joins.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv4Addr;
use std::path::Path;

use anyhow::Context as _;
use codis_core::description::Revision;
use serde::{Deserialize, Serialize};

use super::edits::{Action, digests, settings};
use super::host;
use super::restarts::Reading;
use crate::setup::bundle::Bundle;
use crate::setup::files::{Installation, packaged};
use crate::setup::secrets::digest;
use crate::setup::{Access, write_file};

pub(crate) const FILE: &str = "/etc/codis/joined.json";
/// The versions of a file that count as written by `join`. Each interrupted run can add one.
const DIGESTS_MAX: usize = 32;

/// The keys that `join` writes, and that it did not write in version 0.5.
const LATER_KEYS: [&str; 6] = [
    "replica-announce-ip",
    "sentinel metrics-bind",
    "sentinel metrics-port",
    "sentinel default-notification-script",
    "ETCD_EXPERIMENTAL_PEER_SKIP_CLIENT_SAN_VERIFICATION",
    "ETCDCTL_API",
];

/// The default is that of a host that has never joined.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Record {
    /// The cluster.
    pub name: Option<String>,
    pub address: Option<Ipv4Addr>,
    pub uses_tls: bool,
    /// Of the newest bundle.
    pub serial: i64,
    /// A join has started all units.
    pub is_complete: bool,
    /// The digests of the versions of each file, the newest last.
    pub files: BTreeMap<String, Vec<String>>,
    /// The digests of the settings in each file, when `join` last wrote it.
    pub settings: BTreeMap<String, BTreeSet<String>>,
    pub revision: Option<Revision>,
    /// The digests of the operator's files in that revision.
    pub extras: BTreeMap<String, String>,
    /// By unit.
    pub readings: BTreeMap<String, Reading>,
    /// The units of the distribution that `join` has masked.
    pub masked: BTreeSet<String>,
    /// Confirms a round of a rotation, once no process is outdated. Only a complete join sets it.
    pub receipt: Option<String>,
}

impl Record {
    pub(crate) fn load() -> anyhow::Result<Self> {
        let Some(text) = host::read(FILE)? else {
            return Ok(Self::default());
        };
        serde_json::from_slice(&text).with_context(|| format!("{FILE} is damaged: restore it"))
    }

    pub(crate) fn store(&self) -> anyhow::Result<()> {
        let text = serde_json::to_string_pretty(self)? + "\n";
        write_file(Path::new(FILE), text.as_bytes(), Access::PRIVATE)
    }

    /// Returns the digests of the settings with which an edited file has begun.
    pub(crate) fn base(&self, path: &str) -> BTreeSet<String> {
        let written = self.settings.get(path).cloned();
        written.unwrap_or_else(|| digests(path, packaged(path).unwrap_or_default()))
    }

    /// Migrates a record of version 0.5, which lacks the settings. `earlier` has the files of its
    /// description.
    pub(crate) fn learn(&mut self, earlier: &Installation) {
        for file in earlier
            .files
            .iter()
            .filter(|it| self.files.contains_key(&it.path))
        {
            // That version also wrote these lines, which are now left to the defaults.
            let line = match file.path.as_str() {
                "/etc/codis/proxy.toml" => "ha_read_lease = true",
                path if path.starts_with("/etc/codis/server/") => "appendfsync everysec",
                _ => "",
            };
            let text = format!("{}\n{line}", file.text);
            let written = settings(&file.path, text.as_bytes()).into_iter();
            let written = written.filter(|it| !LATER_KEYS.contains(&it.key.as_str()));
            (self.settings.entry(file.path.clone()))
                .or_insert_with(|| written.map(|it| it.digest()).collect());
        }
    }

    /// Adds a version of a file that `join` may overwrite.
    pub(crate) fn note_version(&mut self, path: &str, bytes: &[u8]) {
        let (new, digests) = (
            digest(bytes),
            self.files.entry(path.to_owned()).or_default(),
        );
        digests.retain(|it| *it != new);
        digests.push(new);
        digests.drain(..digests.len().saturating_sub(DIGESTS_MAX));
    }

    /// Returns the record that knows the files of `installation` too.
    #[must_use]
    pub(crate) fn before_writing(
        &self,
        bundle: &Bundle,
        installation: &Installation,
        actions: &BTreeMap<String, Action>,
    ) -> Self {
        let mut record = Self {
            name: Some(bundle.layout.cluster.name.clone()),
            address: Some(bundle.host.address),
            uses_tls: bundle.layout.cluster.uses_tls,
            serial: bundle.issue.serial,
            revision: bundle.issue.revision.clone(),
            extras: bundle.issue.files.clone(),
            receipt: None,
            ..self.clone()
        };
        for file in &installation.files {
            record.note_version(&file.path, file.text.as_bytes());
            let action = actions.get(&file.path);
            if action.is_some_and(|it| it.writes() || *it == Action::Same) {
                (record.settings).insert(file.path.clone(), digests(&file.path, &file.text));
            }
        }
        record
    }
}
