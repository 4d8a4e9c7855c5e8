//! The description that `codis-admin apply` stores with a cluster (docs/design/0057).

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use crate::server_settings::Values;

/// Stands for the id of the stored revision while there is none.
pub const NO_REVISION: &str = "none";

/// The record `ha/description`. It has no secret.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct StoredDescription {
    /// The revision of the folder.
    pub revision: Revision,
    /// The text of `cluster.toml`. Only `codis-admin` reads it.
    pub text: String,
    /// The keyed digest of each file with secrets, by its name in the folder.
    pub files: BTreeMap<String, String>,
    /// The settings of the servers that `apply` has set last.
    pub server_values: Values,
    /// The hosts, for the web page and for commands that take their names.
    pub hosts: Vec<DescribedHost>,
    /// How an application connects.
    pub access: Access,
    /// The changes of the passwords.
    pub rotation: Rotation,
}

/// How far the passwords have changed (docs/design/0059).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Rotation {
    /// The names of the passwords whose last round has not reached all hosts.
    pub changing: Vec<String>,
    /// Those that have changed, and whose old value is still valid.
    pub unfinished: Vec<String>,
    /// The addresses of the hosts that were off, and have old passwords.
    pub missed_by: Vec<String>,
    /// The digests of the passwords that no process may send any more.
    pub ended: Vec<String>,
}

impl Rotation {
    /// Returns the entry of [`Self::ended`] for a password.
    pub fn digest(product: &str, password: &str) -> String {
        let digest = Sha256::digest(format!("ended password of {product}\n{password}"));
        hex::encode(&digest[..16])
    }

    /// Returns true if a process that sends this password has missed a rotation.
    pub fn has_ended(&self, product: &str, password: &str) -> bool {
        self.ended.contains(&Self::digest(product, password))
    }
}

/// One state of a folder.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Revision {
    /// Random, so that a change that is undone is a revision of its own.
    pub id: String,
    /// The digest of the description and the files.
    pub content: String,
    /// The ids of the revisions that this one follows, the newest last.
    pub earlier: Vec<String>,
}

/// A host of the description.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct DescribedHost {
    /// As in the addresses of its processes.
    pub address: String,
    /// Empty if it has none.
    pub name: String,
    /// Of `etcd`, `dashboard`, `proxy` and `backup`.
    pub roles: Vec<String>,
}

/// What an application needs, apart from its login.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Access {
    /// `host:port` of each proxy, by the names in the certificates.
    pub proxies: Vec<String>,
    /// These ports use TLS.
    pub uses_tls: bool,
    /// The same for the Sentinel ports, if they are open.
    pub sentinels: Vec<String>,
    /// The names for which those answer.
    pub master_names: Vec<String>,
}

impl Revision {
    /// Returns true unless `other` has a change that this revision has missed.
    pub fn follows(&self, other: &Self) -> bool {
        self.id == other.id || self.content == other.content || self.earlier.contains(&other.id)
    }
}
