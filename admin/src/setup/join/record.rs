//! What a host remembers of its joins.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;
use std::path::Path;

use anyhow::Context as _;
use serde::{Deserialize, Serialize};

use super::host;
use crate::setup::bundle::Bundle;
use crate::setup::files::Installation;
use crate::setup::secrets::digest;
use crate::setup::{Access, write_file};

const FILE: &str = "/etc/codis/joined.json";
/// The versions of a file that count as written by `join`. Each interrupted run can add one.
const DIGESTS_MAX: usize = 32;

/// The default is that of a host that has never joined.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Record {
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
}

impl Record {
    pub fn load() -> anyhow::Result<Self> {
        let Some(text) = host::read(FILE)? else {
            return Ok(Self::default());
        };
        serde_json::from_slice(&text).with_context(|| format!("{FILE} is damaged: restore it"))
    }

    pub fn store(&self) -> anyhow::Result<()> {
        let text = serde_json::to_string_pretty(self)? + "\n";
        write_file(Path::new(FILE), text.as_bytes(), Access::PRIVATE)
    }

    /// Returns the record that knows the files of `installation` too.
    #[must_use]
    pub fn before_writing(&self, bundle: &Bundle, installation: &Installation) -> Self {
        let mut files = self.files.clone();
        for file in &installation.files {
            let new = digest(file.text.as_bytes());
            let digests = files.entry(file.path.clone()).or_default();
            digests.retain(|it| *it != new);
            digests.push(new);
            digests.drain(..digests.len().saturating_sub(DIGESTS_MAX));
        }
        Self {
            name: Some(bundle.layout.cluster.name.clone()),
            address: Some(bundle.host.address),
            uses_tls: bundle.layout.cluster.uses_tls,
            serial: bundle.issue.serial,
            is_complete: self.is_complete,
            files,
        }
    }

    /// Returns the ports of the servers that have files of an earlier join, and of no later one.
    pub fn former_servers<'a>(
        &'a self,
        installation: &'a Installation,
    ) -> impl Iterator<Item = &'a str> {
        let is_former = |path: &&String| {
            installation.files.iter().all(|it| it.path != **path) && Path::new(path).exists()
        };
        let former = self.files.keys().filter(is_former);
        former.filter_map(|it| it.strip_prefix("/etc/codis/server/")?.strip_suffix(".conf"))
    }
}
