//! The tar file that `init` writes for one host: the description, and the secrets that it needs.
//!
//! It has no settings files. `join` renders those, for the version that the host has.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::Read;
use std::net::Ipv4Addr;
use std::path::Path;

use anyhow::{Context as _, anyhow, ensure};
use codis_core::description::Revision;
use serde::{Deserialize, Serialize};

use super::layout::Layout;
use super::secrets::{Secret, Secrets, digest};
use crate::apply::cluster::Host;

const MANIFEST: &str = "bundle.json";
const DESCRIPTION: &str = "cluster.toml";
/// The format that is written. All earlier ones are read.
const FORMAT: u32 = 3;
/// The description, and each of the operator's files at its limit.
const BYTES_MAX: u64 = 20 << 20;

#[derive(Clone, Debug)]
pub(crate) struct Bundle {
    pub layout: Layout,
    pub host: Host,
    pub secrets: Secrets,
    pub issue: Issue,
}

/// What all bundles of one run of `init` share.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Issue {
    /// Higher for each run.
    pub serial: i64,
    /// `apply` had begun to create the cluster before that run.
    pub is_created: bool,
    /// A replacement may give up the last copy of a group.
    pub accepts_loss: bool,
    /// `None` from an `init` of version 0.5.
    pub revision: Option<Revision>,
    /// The digests of the operator's files, also of those for other hosts.
    #[serde(default)]
    pub files: BTreeMap<String, String>,
    /// The servers and sentinels of the records, if a dashboard has named them.
    pub in_use: Option<BTreeSet<String>>,
    /// A rotation waits for the hosts' receipts.
    #[serde(default)]
    pub needs_receipt: bool,
}

impl Issue {
    pub(crate) fn has_rotated(&self) -> bool {
        self.files.contains_key(Secret::Sentinel.file_name())
    }
}

#[derive(Serialize, Deserialize)]
struct Manifest {
    format: u32,
    host: Ipv4Addr,
    #[serde(flatten)]
    issue: Issue,
    /// Of each other file. A tar file has no checksums of the contents.
    digests: BTreeMap<String, String>,
}

impl Bundle {
    /// Returns true if its host is removed. It has no secrets then.
    pub(crate) fn is_last(&self) -> bool {
        self.layout.cluster.host(self.host.address).is_none()
    }

    pub(super) fn encode(&self) -> anyhow::Result<Vec<u8>> {
        let secrets = self.secrets.0.iter();
        let mut files =
            BTreeMap::from_iter(secrets.map(|(it, text)| (it.file_name(), text.clone())));
        files.insert(DESCRIPTION, self.layout.wanted.text(&self.layout.cluster));
        let digests = files
            .iter()
            .map(|(name, it)| ((*name).to_owned(), digest(it.as_bytes())));
        let manifest = Manifest {
            format: FORMAT,
            host: self.host.address,
            issue: self.issue.clone(),
            digests: digests.collect(),
        };
        files.insert(MANIFEST, serde_json::to_string_pretty(&manifest)?);
        let mut tar = tar::Builder::new(Vec::new());
        for (name, text) in files {
            let mut header = tar::Header::new_ustar();
            header.set_size(text.len() as u64);
            header.set_mode(0o600);
            header.set_mtime(self.issue.serial.unsigned_abs());
            tar.append_data(&mut header, name, text.as_bytes())?;
        }
        Ok(tar.into_inner()?)
    }

    pub(super) fn load(path: &Path) -> anyhow::Result<Self> {
        let shown = path.display();
        if path == Path::new("-") {
            let bundle = Self::decode(std::io::stdin().lock());
            return bundle.context("the standard input is no usable bundle");
        }
        let file = File::open(path).with_context(|| format!("cannot open {shown}"))?;
        Self::decode(file).with_context(|| {
            format!(
                "{shown} is no usable bundle: copy this host's .tar file from the folder of `init`"
            )
        })
    }

    pub(super) fn decode(bytes: impl Read) -> anyhow::Result<Self> {
        // The errors of tar quote the file, which may be a secret.
        let files = unpack(bytes).map_err(|_| anyhow!("it is damaged, or not a tar file"))?;
        let manifest = files.get(MANIFEST).context("it has no bundle.json")?;
        let version: serde_json::Value = serde_json::from_str(manifest).context(MANIFEST)?;
        ensure!(
            (1..=FORMAT).any(|it| version["format"] == it),
            "a newer codis-admin has written it: install the same version here"
        );
        let manifest: Manifest = serde_json::from_value(version).context(MANIFEST)?;
        let mut checked = BTreeMap::new();
        for (name, expected) in &manifest.digests {
            let text = files
                .get(name)
                .filter(|it| digest(it.as_bytes()) == *expected);
            let text = text.with_context(|| format!("{name} in it is missing or has changed"))?;
            checked.insert(name.as_str(), text);
        }
        let description = checked.get(DESCRIPTION).context("it has no description")?;
        let layout = Layout::parse(description)?;
        let removed = layout.cluster.removed.iter().map(|it| it.host());
        let mut hosts = layout.cluster.hosts.iter().cloned().chain(removed);
        let host = hosts.find(|it| it.address == manifest.host);
        let host = host.context("its host is not in its description")?;
        let mut secrets = Secrets::default();
        for secret in Secret::all().filter(|it| it.is_for(&host, &layout)) {
            if let Some(text) = checked.get(secret.file_name()) {
                secrets.insert(secret, text).context(secret.file_name())?;
            }
        }
        Ok(Self {
            layout,
            host,
            secrets,
            issue: manifest.issue,
        })
    }
}

fn unpack(bytes: impl Read) -> std::io::Result<BTreeMap<String, String>> {
    let mut files = BTreeMap::new();
    for entry in tar::Archive::new(bytes.take(BYTES_MAX)).entries()? {
        let (mut entry, mut text) = (entry?, String::new());
        entry.read_to_string(&mut text)?;
        files.insert(entry.path()?.to_string_lossy().into_owned(), text);
    }
    Ok(files)
}

#[cfg(test)]
mod tests;
