//! The passwords, keys and certificates of a cluster, and which host gets which.

use std::collections::BTreeMap;
use std::fmt;

use anyhow::{Context as _, anyhow, ensure};
use hmac::{KeyInit as _, Mac as _};

use super::layout::Layout;
use super::rotation::{Password, Stage};
use crate::apply::cluster::{Backup, Host, Role};

/// The folder of a host's passwords.
pub(crate) const PASSWORDS: &str = "/etc/codis/secrets";
pub(crate) const PASSWORD_BYTES: usize = 24;

/// One file of a folder or a bundle.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Secret {
    Client,
    Server,
    Sentinel,
    Admin,
    /// `user:password` at a coordinator that exists already.
    CoordinatorLogin,
    /// All trusted CAs, the current one last.
    EtcdCa,
    EtcdCaKey,
    /// A key and its certificate: of a host in a bundle, and of `codis-admin` in the folder.
    EtcdIdentity,
    TlsCa,
    TlsCaKey,
    TlsIdentity,
    /// The users of the proxies.
    Users,
    WebUsers,
    Alerts,
    /// The keys of the backups' bucket.
    Bucket,
    /// Another value of one of the four passwords.
    Rotated(Password, Stage),
}

/// Their contents.
#[derive(Clone, Default, PartialEq, Eq)]
pub(crate) struct Secrets(pub BTreeMap<Secret, String>);

/// The files of one CA.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Authority {
    pub certificates: Secret,
    pub key: Secret,
    pub identity: Secret,
    /// How long its certificates are valid.
    pub days: i64,
}

/// No finding warns before these certificates expire.
pub(crate) const ETCD: Authority = Authority {
    certificates: Secret::EtcdCa,
    key: Secret::EtcdCaKey,
    identity: Secret::EtcdIdentity,
    days: 3650,
};
/// Some browsers refuse a certificate of more than 825 days.
pub(crate) const TLS: Authority = Authority {
    certificates: Secret::TlsCa,
    key: Secret::TlsCaKey,
    identity: Secret::TlsIdentity,
    days: 820,
};

impl Secret {
    pub(crate) const PASSWORDS: [Self; 4] =
        [Self::Client, Self::Server, Self::Sentinel, Self::Admin];
    /// The files that an operator adds to the folder.
    pub(crate) const EXTRAS: [Self; 4] = [Self::Users, Self::WebUsers, Self::Alerts, Self::Bucket];
    const UNROTATED: [Self; 15] = [
        Self::Client,
        Self::Server,
        Self::Sentinel,
        Self::Admin,
        Self::CoordinatorLogin,
        Self::EtcdCa,
        Self::EtcdCaKey,
        Self::EtcdIdentity,
        Self::TlsCa,
        Self::TlsCaKey,
        Self::TlsIdentity,
        Self::Users,
        Self::WebUsers,
        Self::Alerts,
        Self::Bucket,
    ];

    pub(crate) fn all() -> impl Iterator<Item = Self> {
        Self::UNROTATED.into_iter().chain(Self::rotated())
    }

    pub(crate) fn rotated() -> impl Iterator<Item = Self> {
        let stages = |password| Stage::ALL.map(|stage| Self::Rotated(password, stage));
        Password::ALL.into_iter().flat_map(stages)
    }

    /// Iterates over all files with values of the four passwords.
    pub(crate) fn of_passwords() -> impl Iterator<Item = Self> {
        Self::PASSWORDS.into_iter().chain(Self::rotated())
    }

    pub(crate) const fn file_name(self) -> &'static str {
        match self {
            Self::Client => "client-password",
            Self::Server => "server-password",
            Self::Sentinel => "sentinel-password",
            Self::Admin => "admin-password",
            Self::CoordinatorLogin => "coordinator-login",
            Self::EtcdCa => "etcd-ca.pem",
            Self::EtcdCaKey => "etcd-ca.key",
            Self::EtcdIdentity => "etcd.pem",
            Self::TlsCa => "tls-ca.pem",
            Self::TlsCaKey => "tls-ca.key",
            Self::TlsIdentity => "tls.pem",
            Self::Users => "users.acl",
            Self::WebUsers => "web-users",
            Self::Alerts => "alerts.conf",
            Self::Bucket => "bucket.env",
            Self::Rotated(password, stage) => stage.file_name(password),
        }
    }

    /// Returns its path on a host that has it.
    pub(crate) fn on_host(self) -> String {
        match self {
            Self::EtcdCa => "/etc/codis-coordinator/ca.pem".to_owned(),
            Self::EtcdIdentity => "/etc/codis-coordinator/host.pem".to_owned(),
            Self::TlsCa => "/etc/codis/tls/ca.pem".to_owned(),
            Self::TlsIdentity => "/etc/codis/tls/host.pem".to_owned(),
            Self::WebUsers => "/etc/codis/users".to_owned(),
            Self::Users | Self::Alerts => format!("/etc/codis/{}", self.file_name()),
            _ => format!("{PASSWORDS}/{}", self.file_name()),
        }
    }

    /// Returns true if a process of `host` needs it.
    pub(crate) fn is_for(self, host: &Host, layout: &Layout) -> bool {
        let (wanted, follows) = (&layout.wanted, layout.follows_backup(host));
        let is_operated = host.has(Role::Proxy) || host.has(Role::Dashboard) || follows;
        let has_sentinel = wanted.sentinel_port(host).is_some();
        match self {
            Self::Client | Self::Users => host.has(Role::Proxy),
            Self::Server => is_operated || !wanted.server_ports(host).is_empty(),
            Self::Admin => is_operated || has_sentinel,
            Self::Alerts => has_sentinel,
            Self::Bucket => follows && layout.cluster.backup.iter().any(Backup::is_in_bucket),
            Self::Sentinel | Self::TlsCa | Self::TlsIdentity => true,
            Self::CoordinatorLogin | Self::WebUsers => host.has(Role::Dashboard),
            Self::EtcdCa | Self::EtcdIdentity => host.has(Role::Etcd) || host.has(Role::Dashboard),
            Self::EtcdCaKey | Self::TlsCaKey => false,
            Self::Rotated(password, _) => password.secret().is_for(host, layout),
        }
    }
}

impl Secrets {
    /// Creates the passwords.
    pub(crate) fn generate() -> anyhow::Result<Self> {
        let password = |secret| Ok((secret, random(PASSWORD_BYTES)?));
        let passwords = Secret::PASSWORDS.into_iter().map(password);
        passwords.collect::<anyhow::Result<_>>().map(Self)
    }

    /// Adds the text of a file, without the line break that an editor may have changed.
    pub(super) fn insert(&mut self, secret: Secret, text: &str) -> anyhow::Result<()> {
        let text = normalized(text);
        let is_plain = |c: char| c.is_ascii_graphic() && !"\"'\\".contains(c);
        ensure!(!text.is_empty(), "the file is empty");
        let is_list = matches!(secret, Secret::Rotated(_, Stage::Former));
        ensure!(
            Secret::of_passwords().all(|it| it != secret)
                || text.chars().all(|c| is_plain(c) || (is_list && c == '\n')),
            "a password must be one line of ASCII, without spaces, quotes and backslashes"
        );
        self.0.insert(secret, text);
        Ok(())
    }

    pub(super) fn get(&self, secret: Secret) -> Option<&str> {
        self.0.get(&secret).map(String::as_str)
    }

    /// Returns a digest that allows no guessing of the passwords in `text`. Each host has its key.
    pub(super) fn digest(&self, text: &str) -> anyhow::Result<String> {
        let key = self.require(Secret::Sentinel)?.as_bytes();
        let mac = hmac::Hmac::<sha2::Sha256>::new_from_slice(key)?.chain_update(text);
        Ok(hex::encode(mac.finalize().into_bytes()))
    }

    pub(crate) fn require(&self, secret: Secret) -> anyhow::Result<&str> {
        let name = secret.file_name();
        self.get(secret)
            .with_context(|| format!("{name} is missing"))
    }
}

/// Omits the contents.
impl fmt::Debug for Secrets {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.0.keys()).finish()
    }
}

/// Returns the text of a file without what an editor may have changed.
pub(crate) fn normalized(text: &str) -> String {
    text.replace("\r\n", "\n")
        .replace('\r', "\n")
        .trim()
        .to_owned()
}

/// Returns random bytes in hexadecimal.
pub(crate) fn random(count: usize) -> anyhow::Result<String> {
    let mut bytes = vec![0; count];
    getrandom::fill(&mut bytes).map_err(|it| anyhow!("no random numbers: {it}"))?;
    Ok(hex::encode(bytes))
}

/// Returns the SHA-256 of `bytes` in hexadecimal.
pub(crate) fn digest(bytes: &[u8]) -> String {
    hex::encode(<sha2::Sha256 as sha2::Digest>::digest(bytes))
}
