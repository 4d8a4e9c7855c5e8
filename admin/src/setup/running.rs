//! Questions to the processes of a cluster that may exist already.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context as _;
use codis_coordinator::{Etcd, SESSION};
use codis_runtime::tls::{Mode, Options, Role};
use tokio::net::TcpStream;

use super::files::etcd_address;

/// How long a process may take to answer.
pub const ANSWER_MAX: Duration = Duration::from_secs(3);

pub async fn accepts_connections(addr: &str) -> bool {
    let connected = tokio::time::timeout(ANSWER_MAX, TcpStream::connect(addr)).await;
    connected.is_ok_and(|it| it.is_ok())
}

/// Makes this process use TLS, with a file that has its key and its certificate.
pub fn use_tls(ca: PathBuf, identity: PathBuf) -> anyhow::Result<()> {
    let options = Options {
        redis: Mode::On,
        http: Mode::On,
        ca_file: Some(ca),
        cert_file: Some(identity.clone()),
        key_file: Some(identity),
        ..Options::default()
    };
    Ok(options.install(Role::Client)?)
}

/// Returns a client of these members of etcd.
pub fn etcd(servers: &[String], ca: &Path, identity: &Path) -> anyhow::Result<Etcd> {
    let (ca, identity) = (ca.display().to_string(), identity.display().to_string());
    let opened = Etcd::open(&etcd_address(servers, &ca, &identity), None, SESSION);
    opened.context("cannot use the certificate for etcd")
}
