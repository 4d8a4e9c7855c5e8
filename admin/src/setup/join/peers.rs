//! Asks the other hosts whether the cluster exists, with the secrets of a bundle.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;

use anyhow::ensure;
use codis_coordinator::Etcd;
use codis_core::addr::host_of;
use codis_core::paths::monitored_group;
use codis_core::probes::is_tls_failure;
use codis_runtime::peer::{self, Error, Fields, Login};
use futures_util::future::join_all;
use futures_util::{StreamExt as _, stream};
use serde_json::Value;
use tempfile::TempDir;

use super::decide::Facts;
use super::host;
use super::record::Record;
use crate::apply::cluster::{ETCD_PEER_PORT, ETCD_PORT, PROXY_ADMIN_PORT, Role};
use crate::apply::observe::is_login_refused;
use crate::changes::Changes;
use crate::command::Common;
use crate::setup::bundle::Bundle;
use crate::setup::files::{ETCD_FIRST_START, etcd_peer_url};
use crate::setup::folder::authorities;
use crate::setup::running::{self, ANSWER_MAX, accepts_connections};
use crate::setup::secrets::Secret;

const PROBES_AT_ONCE: usize = 64;

pub(crate) struct Peers {
    /// The other members, if this host has one.
    pub etcd: Option<Etcd>,
    /// The certificates of the bundle, which the host does not have yet.
    _files: TempDir,
}

impl Peers {
    /// Also sets the TLS policy of this process.
    pub(super) fn new(bundle: &Bundle) -> anyhow::Result<Self> {
        let cluster = &bundle.layout.cluster;
        let files = host::private_folder()?;
        let file = |secret: Secret| -> anyhow::Result<PathBuf> {
            let Some(text) = bundle.secrets.get(secret) else {
                return Ok(secret.on_host().into());
            };
            let path = files.path().join(secret.file_name());
            fs::write(&path, text)?;
            Ok(path)
        };
        for authority in authorities(cluster).filter(|it| bundle.secrets.get(it.identity).is_some())
        {
            host::check_dates(file(authority.identity)?)?;
        }
        if cluster.uses_tls {
            running::use_tls(file(Secret::TlsCa)?, file(Secret::TlsIdentity)?)?;
        }
        let mut etcd = None;
        if bundle.host.has(Role::Etcd) {
            let mut others = cluster.addrs(Role::Etcd, ETCD_PORT);
            others.retain(|it| *it != bundle.host.addr(ETCD_PORT));
            let (ca, identity) = (file(Secret::EtcdCa)?, file(Secret::EtcdIdentity)?);
            etcd = Some(running::etcd(&others, &ca, &identity)?);
        }
        Ok(Self {
            etcd,
            _files: files,
        })
    }

    pub(crate) async fn ask(
        &self,
        bundle: &Bundle,
        record: &Record,
        is_new: bool,
    ) -> anyhow::Result<Facts> {
        let first_start = fs::read_to_string(ETCD_FIRST_START).unwrap_or_default();
        let mut facts = Facts {
            is_new,
            has_joined: record.is_complete,
            has_etcd_data: self.etcd.is_some() && host::has_etcd_data(&bundle.layout),
            is_being_added: first_start.contains("STATE=existing"),
            ..Facts::default()
        };
        let members = async { self.etcd.as_ref()?.peers().await.ok() };
        let (members, asked) = tokio::join!(members, ask_sentinels(bundle, &mut facts));
        asked?;
        facts.members = members;
        if is_new && facts.witness.is_none() {
            facts.witness = used_server(bundle).await;
        }
        let replaced = bundle.host.replaces.iter();
        for lost in replaced.filter(|it| **it != bundle.host.address && facts.members.is_some()) {
            if accepts_connections(&format!("{lost}:{ETCD_PEER_PORT}")).await {
                facts.answering.insert(etcd_peer_url(lost));
            }
        }
        Ok(facts)
    }
}

fn elsewhere<'a>(bundle: &Bundle, addrs: impl Iterator<Item = &'a String>) -> Vec<&'a String> {
    let own = bundle.host.address.to_string();
    addrs.filter(|it| host_of(it) != own).collect()
}

async fn ask_sentinels(bundle: &Bundle, facts: &mut Facts) -> anyhow::Result<()> {
    let (layout, host) = (&bundle.layout, &bundle.host);
    let login = Login::with_password(bundle.secrets.require(Secret::Sentinel)?);
    let addrs = elsewhere(bundle, layout.wanted.all_sentinels().iter());
    let masters = async |addr: &&String| -> Result<Vec<Fields>, Error> {
        peer::first_login(addr, &login, ANSWER_MAX)
            .await?
            .0
            .masters()
            .await
    };
    let answers = join_all(addrs.iter().map(masters)).await;
    let here = BTreeSet::from_iter(
        host.replaces
            .iter()
            .chain([&host.address])
            .map(|it| it.to_string()),
    );
    let (mut known, mut served) = (BTreeSet::new(), BTreeSet::new());
    for (addr, answer) in addrs.into_iter().zip(answers) {
        let masters = answer.unwrap_or_else(|error| {
            let text = error.to_string();
            if is_login_refused(&error) || is_tls_failure(&text) {
                facts.stranger = Some(text);
            }
            Vec::new()
        });
        for master in masters {
            let field = |name: &str| master.get(name).map_or("", String::as_str);
            facts.witness = Some(format!("the sentinel {addr} monitors {}", field("name")));
            let group = monitored_group(&layout.cluster.name, field("name"));
            let is_open = field("flags") == "master" && field("role-reported") == "master";
            known.extend(group);
            served.extend(group.filter(|_| is_open && !here.contains(field("ip"))));
        }
    }
    // A server that still has its data is no replacement.
    let is_empty_here = |it: &String| here.contains(host_of(it)) && !host::has_server_data(it);
    let is_affected = |group: &u32| layout.wanted.servers(*group).iter().any(is_empty_here);
    facts.masterless = (&known - &served).into_iter().filter(is_affected).collect();
    facts.monitored = known;
    Ok(())
}

/// Refuses a first proxy without users beside others that have some, as their hosts' edits.
pub(crate) async fn check_users(bundle: &Bundle, common: &Common) -> anyhow::Result<()> {
    let (secrets, cluster) = (&bundle.secrets, &bundle.layout.cluster);
    if !bundle.host.has(Role::Proxy) || secrets.get(Secret::Users).is_some() {
        return Ok(());
    }
    let client = crate::client(secrets.require(Secret::Admin)?, common, &Changes::default());
    let (client, addrs) = (
        client.within(ANSWER_MAX),
        cluster.addrs(Role::Proxy, PROXY_ADMIN_PORT),
    );
    let answers = join_all(addrs.iter().map(|it| client.get::<Value>(it, "/proxy"))).await;
    for (addr, proxy) in addrs.iter().zip(answers) {
        let proxy = proxy.unwrap_or_default();
        let file = proxy["config"]["proxy_acl_file"]
            .as_str()
            .unwrap_or_default();
        ensure!(
            file.is_empty(),
            "the proxy {addr} has users, and this one would have none: copy {file} of that host \
             into the folder as users.acl, and repeat `init`"
        );
    }
    Ok(())
}

/// Describes a server of another host that has keys, a master or a replica.
async fn used_server(bundle: &Bundle) -> Option<String> {
    let login = Login::with_password(bundle.secrets.get(Secret::Server)?);
    let addrs = elsewhere(bundle, bundle.layout.wanted.all_servers());
    let login = &login;
    let ask = |addr: &String| {
        let addr = addr.clone();
        async move {
            let (_, info) = peer::first_login(&addr, login, ANSWER_MAX).await.ok()?;
            let has_keys = info
                .iter()
                .any(|it| it.0.starts_with("db") && it.1.starts_with("keys="));
            let has_replicas = info.get("connected_slaves").is_some_and(|it| it != "0");
            let is_used = has_keys || has_replicas || peer::master_of(&info).is_some();
            is_used.then(|| format!("the server {addr} is in use"))
        }
    };
    let answers = stream::iter(addrs.into_iter().map(ask)).buffer_unordered(PROBES_AT_ONCE);
    answers
        .collect::<Vec<_>>()
        .await
        .into_iter()
        .flatten()
        .next()
}
