//! Finds the dashboards of a description with hosts, and prints what an application and a browser
//! need.

use std::fmt;

use anyhow::{Context as _, ensure};
use codis_core::description::Access;
use codis_core::xauth;
use codis_runtime::peer::{self, Login, Peer};
use serde::Serialize;

use super::cluster::{
    Cluster, DASHBOARD_PORT, PAGE_PORT, PROXY_PORT, PROXY_SENTINEL_PORT, PROXY_TLS_PORT, Role,
};
use super::file::Description;
use crate::cli::{DASHBOARD_VARIABLE, NO_DASHBOARD};
use crate::command::Common;
use crate::dashboard::{Dashboard, addresses};
use crate::setup::{ANSWER_MAX, Folder, Secret};
use codis_core::escape::shell_word;

/// How applications and browsers reach a cluster. It names the files of the passwords.
#[derive(Debug, Serialize)]
pub(crate) struct Entrance {
    name: String,
    proxies: Vec<String>,
    /// For applications that expect one Redis, without the password.
    #[serde(skip_serializing_if = "Option::is_none")]
    url: Option<String>,
    /// For data that is spread over the groups.
    #[serde(skip_serializing_if = "Option::is_none")]
    sharded_url: Option<String>,
    /// `None` if a proxy refuses that password.
    #[serde(skip_serializing_if = "Option::is_none")]
    password_file: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    ca_file: Option<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    sentinels: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    master_names: Vec<String>,
    pages: Vec<String>,
    page_password_file: String,
    /// The folder has `web-users`.
    #[serde(skip)]
    has_page_users: bool,
}

/// Returns the addresses of the dashboards. The variable may be left from another cluster, so the
/// hosts of the description take precedence over it.
pub(crate) fn dashboards(
    cluster: Option<&Cluster>,
    common: &Common,
) -> anyhow::Result<Vec<String>> {
    let given = common.dashboard.as_deref();
    let is_flag = given.is_some() && given != std::env::var(DASHBOARD_VARIABLE).ok().as_deref();
    match cluster {
        Some(cluster) if !is_flag => {
            addresses::parse(&cluster.addrs(Role::Dashboard, DASHBOARD_PORT).join(","))
        }
        _ => addresses::parse(given.context(NO_DASHBOARD)?),
    }
}

/// Checks that the folder fits the description, and returns its login for applications.
pub(crate) fn client_login(
    wanted: &Description,
    folder: Option<&Folder>,
) -> anyhow::Result<Option<Login>> {
    let Some((cluster, folder)) = wanted.cluster.as_ref().zip(folder) else {
        return Ok(None);
    };
    folder.check_authorities(cluster)?;
    folder.login(Secret::Client).map(Some)
}

pub(crate) const fn client_port(cluster: &Cluster) -> u16 {
    match cluster.uses_tls {
        true => PROXY_TLS_PORT,
        false => PROXY_PORT,
    }
}

pub(crate) fn check_name(cluster: Option<&Cluster>, dashboard: &Dashboard) -> anyhow::Result<()> {
    let Some(Cluster { name, .. }) = cluster else {
        return Ok(());
    };
    ensure!(
        dashboard.xauth == xauth::dashboard(name),
        "the dashboard at {} belongs to another cluster than {name}: check the addresses",
        dashboard.addrs[dashboard.current.get()]
    );
    Ok(())
}

impl Entrance {
    /// Without a folder, the files are those of a host.
    pub(super) fn of(wanted: &Description, cluster: &Cluster, folder: Option<&Folder>) -> Self {
        let file = |secret: Secret| match folder {
            Some(folder) => folder.file(secret).display().to_string(),
            None => secret.on_host(),
        };
        let addrs = |role, port: u16| -> Vec<String> {
            let hosts = cluster.hosts_with(role);
            hosts.map(|it| format!("{}:{port}", it.label())).collect()
        };
        let scheme = if cluster.uses_tls { "https" } else { "http" };
        let pages = addrs(Role::Dashboard, PAGE_PORT).into_iter();
        let proxies = addrs(Role::Proxy, client_port(cluster));
        let redis = if cluster.uses_tls { "rediss" } else { "redis" };
        let url = |db: u16| Some(format!("{redis}://{}/{db}", proxies.first()?));
        let pinned = wanted.pins.iter().flat_map(|it| it.keys().copied()).next();
        let is_sharded = wanted.groups.len() > 1 && pinned != Some(0);
        Self {
            name: cluster.name.clone(),
            url: if is_sharded { pinned } else { Some(0) }.and_then(url),
            sharded_url: url(0).filter(|_| is_sharded),
            proxies,
            password_file: Some(file(Secret::Client)),
            ca_file: cluster.uses_tls.then(|| file(Secret::TlsCa)),
            sentinels: match cluster.sentinel_masters.is_empty() {
                true => Vec::new(),
                false => addrs(Role::Proxy, PROXY_SENTINEL_PORT),
            },
            master_names: cluster.sentinel_masters.clone(),
            pages: pages.map(|it| format!("{scheme}://{it}/")).collect(),
            page_password_file: file(Secret::Admin),
            has_page_users: folder.is_some_and(|it| it.file(Secret::WebUsers).exists()),
        }
    }

    pub(super) fn access(self) -> Access {
        Access {
            proxies: self.proxies,
            uses_tls: self.ca_file.is_some(),
            sentinels: self.sentinels,
            master_names: self.master_names,
        }
    }

    /// Logs in at each proxy. If one refuses, it withdraws the password, and returns a note. That
    /// is no error, because a cluster with named users may have disabled the password.
    pub(crate) async fn try_login(
        &mut self,
        cluster: &Cluster,
        login: Option<&Login>,
    ) -> anyhow::Result<Option<String>> {
        let Some(login) = login else {
            return Ok(None);
        };
        for addr in cluster.addrs(Role::Proxy, client_port(cluster)) {
            match Peer::connect_unchecked(&addr, login, ANSWER_MAX).await {
                Ok(_) => {}
                Err(peer::Error::WrongPassword { .. }) => {
                    let file = self.password_file.take().unwrap_or_default();
                    return Ok(Some(format!(
                        "warning: the proxy {addr} refuses the password in {file}: write its \
                         `session_auth` there, unless users.acl disables the default user"
                    )));
                }
                Err(error) => return Err(error).context("a proxy accepts no application"),
            }
        }
        Ok(None)
    }
}

impl fmt::Display for Entrance {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "\n{} is ready.\n\nFor applications:", self.name)?;
        writeln!(f, "  proxies    {}", self.proxies.join(" "))?;
        match (&self.url, &self.sharded_url) {
            (Some(url), None) => writeln!(f, "  URL        {url}")?,
            (Some(url), Some(_)) => writeln!(f, "  URL        {url} for frameworks and queues")?,
            (None, _) => {}
        }
        if let Some(url) = &self.sharded_url {
            writeln!(f, "  URL        {url} for sharded data")?;
        }
        if !self.sentinels.is_empty() {
            let (addrs, names) = (self.sentinels.join(" "), self.master_names.join(", "));
            writeln!(f, "  sentinels  {addrs}, with the master names {names}")?;
        }
        match &self.password_file {
            Some(file) => writeln!(f, "  password   in {file}")?,
            None => writeln!(
                f,
                "  password   unknown: a proxy refuses that of the folder"
            )?,
        }
        let mut tls = String::new();
        if let Some(ca) = &self.ca_file {
            writeln!(
                f,
                "  TLS        with the CA in {ca}, which browsers need too"
            )?;
            tls = format!(" --tls --cacert {}", shell_word(ca));
        }
        let first = self.proxies.first().and_then(|it| it.rsplit_once(':'));
        if let Some(((host, port), file)) = first.zip(self.password_file.as_ref()) {
            let login = format!("REDISCLI_AUTH=$(cat {})", shell_word(file));
            writeln!(
                f,
                "  try        {login} redis-cli -h {host} -p {port}{tls} set k v"
            )?;
        }
        writeln!(f, "\nFor a browser:\n  pages      {}", self.pages.join(" "))?;
        let file = &self.page_password_file;
        match self.has_page_users {
            true => writeln!(f, "  login      a user of web-users"),
            false => writeln!(f, "  login      any user name, and the password in {file}"),
        }
    }
}
