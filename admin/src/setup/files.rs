//! The files and the units of one host. Nothing here does I/O.

mod programs;
#[cfg(test)]
mod tests;

use serde_json::json;
use toml::de::DeTable;

pub(crate) use self::programs::ALERT_SCRIPT;
use super::layout::Layout;
use super::rotation::Password;
use super::secrets::{Secret, Secrets};
use crate::apply::cluster::{DASHBOARD_PORT, ETCD_PEER_PORT, ETCD_PORT, Host, Role};
use crate::apply::settings::{SHIPPED_DASHBOARD, SHIPPED_PROXY};

/// The first line of each settings file.
pub(crate) const HEADER: &str =
    "# Written by `codis-admin join`, which keeps this file if you edit it.";
pub(crate) const ADMIN_VARIABLES: &str = "/etc/codis/admin.env";
/// What the HTTP ports accept. The units name it, and their processes read it again.
const HTTP_PASSWORDS: &str = "/etc/codis/secrets/admin-accepted";
pub(crate) const SENTINEL_UNIT: &str = "codis-sentinel.service";
pub(crate) const DASHBOARD_UNIT: &str = "codis-dashboard.service";
pub(crate) const DESCRIPTION: &str = "/etc/codis/cluster.toml";
pub(crate) const ETCD_UNIT: &str = "etcd.service";
pub(crate) const ETCD_DROP_IN: &str = "/etc/systemd/system/etcd.service.d/codis.conf";
/// Keeps needrestart from restarting all members at once.
const ETCD_NEEDRESTART: &str = "/etc/needrestart/conf.d/codis-etcd.conf";
/// While it exists, etcd may start without data.
pub(crate) const ETCD_FIRST_START: &str = "/run/codis-etcd-first-start";
pub(crate) const PROXY_UNIT: &str = "codis-proxy.service";
pub(crate) const PAGE_UNIT: &str = "codis-fe.service";
pub(crate) const FOLLOWER_UNIT: &str = "codis-backup-follower.service";
pub(crate) const FOLLOWER_VARIABLES: &str = "/etc/default/codis-backup-follower";
pub(crate) const PRUNE_TIMER: &str = "codis-backup-prune.timer";
pub(crate) const SERVER_VARIABLES: &str = "/etc/default/codis-server";
const ETCD_VARIABLES: &str = "/etc/codis-coordinator/etcd.env";
const RECOMMENDED: &str = include_str!("../../../conf/recommended.toml");

/// The files of the packages that `join` replaces, as they are shipped.
const PACKAGED: [(&str, &str); 9] = [
    (
        FOLLOWER_VARIABLES,
        include_str!("../../../packages/root/etc/default/codis-backup-follower"),
    ),
    (
        "/etc/default/codis-sentinel",
        include_str!("../../../packages/root/etc/default/codis-sentinel"),
    ),
    ("/etc/codis/dashboard.toml", SHIPPED_DASHBOARD),
    ("/etc/codis/proxy.toml", SHIPPED_PROXY),
    (
        "/etc/codis/sentinel.conf",
        include_str!("../../../conf/sentinel.conf"),
    ),
    (
        "/etc/default/codis-dashboard",
        include_str!("../../../packages/root/etc/default/codis-dashboard"),
    ),
    (
        "/etc/default/codis-fe",
        include_str!("../../../packages/root/etc/default/codis-fe"),
    ),
    (
        "/etc/default/codis-proxy",
        include_str!("../../../packages/root/etc/default/codis-proxy"),
    ),
    (
        "/etc/default/codis-server",
        include_str!("../../../packages/root/etc/default/codis-server"),
    ),
];

/// `conf/recommended.toml`.
struct Recommended {
    dashboard: Vec<String>,
    proxy: Vec<String>,
}

/// All that a host gets.
#[derive(Clone, Default)]
pub(crate) struct Installation {
    pub files: Vec<File>,
    /// In the order of their start.
    pub units: Vec<Unit>,
}

#[derive(Clone)]
pub(super) struct File {
    pub path: String,
    pub text: String,
    /// The account `etcd` reads it too.
    pub is_for_etcd: bool,
    /// The unit that needs a restart after a change. Certificates are reloaded.
    pub unit: Option<String>,
}

#[derive(Clone, Debug)]
pub(crate) struct Unit {
    pub name: String,
    /// The package that has it.
    pub package: &'static str,
    pub ports: Vec<u16>,
}

struct Writer<'a> {
    layout: &'a Layout,
    host: &'a Host,
    secrets: &'a Secrets,
    done: Installation,
}

impl File {
    /// Returns true if a unit reads it only at its start.
    pub(crate) fn is_read_by(&self, unit: &str) -> bool {
        let passwords: &[Secret] = match unit {
            PAGE_UNIT => &[Secret::Admin],
            FOLLOWER_UNIT => &[Secret::Admin, Secret::Server],
            _ => &[],
        };
        self.unit.as_deref() == Some(unit) || passwords.iter().any(|it| it.on_host() == self.path)
    }
}

impl Recommended {
    fn read() -> anyhow::Result<Self> {
        let root = DeTable::parse(RECOMMENDED)?.into_inner();
        let get = |key: &str| root.get(key).map(|it| it.get_ref());
        let lines = |name| {
            let table = get(name).and_then(|it| it.as_table()).into_iter().flatten();
            let spans = table.map(|(key, value)| key.span().start..value.span().end);
            spans.map(|it| RECOMMENDED[it].to_owned()).collect()
        };
        Ok(Self {
            dashboard: lines("dashboard"),
            proxy: lines("proxy"),
        })
    }
}

/// Returns what the packages install at `path`.
pub(crate) fn packaged(path: &str) -> Option<&'static str> {
    PACKAGED.iter().find(|it| it.0 == path).map(|it| it.1)
}

/// Returns the data directory of the cluster's etcd. Debian's own has another one.
pub(crate) fn etcd_data(layout: &Layout) -> String {
    format!("/var/lib/etcd/codis-{}", layout.cluster.name)
}

pub(crate) fn etcd_peer_url(address: impl std::fmt::Display) -> String {
    format!("https://{address}:{ETCD_PEER_PORT}")
}

/// Returns the address of etcd for a client with these files.
pub(crate) fn etcd_address(servers: &[String], ca: &str, identity: &str) -> String {
    format!(
        "{}?ca={ca}&cert={identity}&key={identity}",
        servers.join(",")
    )
}

/// Returns the installation of `host`, from the secrets of its bundle.
pub(crate) fn render(
    layout: &Layout,
    host: &Host,
    secrets: &Secrets,
) -> anyhow::Result<Installation> {
    let mut writer = Writer {
        layout,
        host,
        secrets,
        done: Installation::default(),
    };
    writer.common();
    if host.has(Role::Etcd) {
        writer.etcd();
    }
    if let Some(port) = layout.wanted.sentinel_port(host) {
        writer.sentinel(port)?;
    }
    writer.servers()?;
    if host.has(Role::Dashboard) {
        writer.dashboard()?;
    }
    if host.has(Role::Proxy) {
        writer.proxy()?;
    }
    if let Some(backup) = layout
        .cluster
        .backup
        .as_ref()
        .filter(|_| layout.follows_backup(host))
    {
        writer.follower(backup)?;
    }
    Ok(writer.done)
}

fn setting(key: &str, value: &str) -> String {
    format!("{key} = {}", json!(value))
}

impl Writer<'_> {
    fn file(&mut self, path: &str, unit: Option<&str>, text: String) {
        self.done.files.push(File {
            path: path.to_owned(),
            text: text + "\n",
            is_for_etcd: self.host.has(Role::Etcd) && path.starts_with("/etc/codis-coordinator/"),
            unit: unit.map(str::to_owned),
        });
    }

    fn settings(&mut self, path: &str, unit: Option<&str>, lines: &[String]) {
        self.file(path, unit, format!("{HEADER}\n{}", lines.join("\n")));
    }

    fn unit(&mut self, name: &str, package: &'static str, ports: &[u16]) {
        self.done.units.push(Unit {
            name: name.to_owned(),
            package,
            ports: ports.to_vec(),
        });
    }

    fn dashboards(&self) -> String {
        let cluster = &self.layout.cluster;
        cluster.addrs(Role::Dashboard, DASHBOARD_PORT).join(",")
    }

    /// Returns the variables with which `codis-admin` reaches the cluster.
    fn logins(&self) -> Vec<String> {
        let servers = self
            .secrets
            .get(Secret::Server)
            .map(|_| Secret::Server.on_host());
        let mut lines = vec![
            format!("CODIS_DASHBOARD={}", self.dashboards()),
            format!("CODIS_ADMIN_AUTH_FILE={}", Secret::Admin.on_host()),
        ];
        lines.extend(servers.map(|it| format!("CODIS_PRODUCT_AUTH_FILE={it}")));
        lines
    }

    /// Returns the TLS settings of all programs, by their keys in the TOML files.
    fn tls(&self) -> Vec<(&'static str, String)> {
        let all = [
            ("tls_redis", "on".to_owned()),
            ("tls_http", "on".to_owned()),
            ("tls_ca_file", Secret::TlsCa.on_host()),
            ("tls_cert_file", Secret::TlsIdentity.on_host()),
            ("tls_key_file", Secret::TlsIdentity.on_host()),
        ];
        Vec::from_iter(all.into_iter().filter(|_| self.layout.cluster.uses_tls))
    }

    /// Returns the lines for the port of a server or a sentinel.
    fn listener(&self, port: u16) -> Vec<String> {
        let mut lines = vec![format!("bind {} 127.0.0.1", self.host.address)];
        let (ca, identity) = (Secret::TlsCa.on_host(), Secret::TlsIdentity.on_host());
        match self.layout.cluster.uses_tls {
            false => lines.push(format!("port {port}")),
            true => lines.extend([
                "port 0".to_owned(),
                format!("tls-port {port}"),
                "tls-replication yes".to_owned(),
                format!("tls-ca-cert-file {ca}"),
                format!("tls-cert-file {identity}"),
                format!("tls-key-file {identity}"),
            ]),
        }
        lines
    }

    /// Adds the secrets, the description, and the variables for `codis-admin` and `etcdctl`.
    fn common(&mut self) {
        let (layout, host) = (self.layout, self.host);
        for (secret, text) in &self.secrets.0 {
            // etcd reads its CAs only when it starts.
            let is_read_once = *secret == Secret::EtcdCa && host.has(Role::Etcd);
            self.file(
                &secret.on_host(),
                is_read_once.then_some(ETCD_UNIT),
                text.clone(),
            );
        }
        let description = layout.wanted.text(&layout.cluster);
        self.file(DESCRIPTION, None, description.trim_end().to_owned());
        let tls = self.tls().into_iter();
        let mut variables =
            Vec::from_iter(tls.map(|(key, it)| format!("CODIS_{}={it}", key.to_uppercase())));
        if !variables.is_empty() {
            self.settings("/etc/codis/tls/environment", None, &variables);
        }
        if self.secrets.get(Secret::Admin).is_none() {
            return;
        }
        let accepted = Vec::from_iter(self.secrets.accepted(Password::Admin));
        self.file(HTTP_PASSWORDS, None, accepted.join("\n"));
        variables.extend(self.logins());
        if host.has(Role::Etcd) {
            variables.extend([
                "ETCDCTL_API=3".to_owned(),
                format!("ETCDCTL_ENDPOINTS=https://{}", host.addr(ETCD_PORT)),
                format!("ETCDCTL_CACERT={}", Secret::EtcdCa.on_host()),
                format!("ETCDCTL_CERT={}", Secret::EtcdIdentity.on_host()),
                format!("ETCDCTL_KEY={}", Secret::EtcdIdentity.on_host()),
            ]);
        }
        let exported = Vec::from_iter(variables.iter().map(|it| format!("export {it}")));
        self.settings(ADMIN_VARIABLES, None, &exported);
    }

    /// The list of members is only in [`ETCD_FIRST_START`], and later in etcd's data.
    fn etcd(&mut self) {
        let (address, data) = (self.host.address, etcd_data(self.layout));
        let (clients, peers) = (self.host.addr(ETCD_PORT), etcd_peer_url(address));
        let (ca, identity) = (Secret::EtcdCa.on_host(), Secret::EtcdIdentity.on_host());
        let mut lines = vec![
            format!("ETCD_NAME={address}"),
            format!("ETCD_DATA_DIR={data}"),
            format!("ETCD_LISTEN_CLIENT_URLS=https://{clients}"),
            format!("ETCD_ADVERTISE_CLIENT_URLS=https://{clients}"),
            format!("ETCD_LISTEN_PEER_URLS={peers}"),
            format!("ETCD_INITIAL_ADVERTISE_PEER_URLS={peers}"),
            "ETCD_INITIAL_CLUSTER_STATE=existing".to_owned(),
            "ETCD_AUTO_COMPACTION_MODE=periodic".to_owned(),
            "ETCD_AUTO_COMPACTION_RETENTION=1h".to_owned(),
            // A peer may connect from another of its addresses. It still needs a certificate.
            "ETCD_EXPERIMENTAL_PEER_SKIP_CLIENT_SAN_VERIFICATION=true".to_owned(),
        ];
        for prefix in ["ETCD", "ETCD_PEER"] {
            lines.extend([
                format!("{prefix}_CERT_FILE={identity}"),
                format!("{prefix}_KEY_FILE={identity}"),
                format!("{prefix}_TRUSTED_CA_FILE={ca}"),
                format!("{prefix}_CLIENT_CERT_AUTH=true"),
            ]);
        }
        self.settings(ETCD_VARIABLES, Some(ETCD_UNIT), &lines);
        let drop_in = format!(
            "[Unit]\n\
             # A member without data has forgotten its votes, so only `join` starts it.\n\
             AssertPathExistsGlob=|{data}/member/wal/*.wal\n\
             AssertPathExists=|{ETCD_FIRST_START}\n\
             StartLimitIntervalSec=0\n\n\
             [Service]\n\
             EnvironmentFile={ETCD_VARIABLES}\n\
             EnvironmentFile=-{ETCD_FIRST_START}\n\
             # Do not delay other units until etcd has a quorum, and retry until the host has its \
             address.\n\
             Type=simple\nRestart=always\nRestartSec=3"
        );
        self.settings(ETCD_DROP_IN, Some(ETCD_UNIT), &[drop_in]);
        let exception = "$nrconf{override_rc}{qr(^etcd\\.service$)} = 0;".to_owned();
        self.settings(ETCD_NEEDRESTART, None, &[exception]);
        self.unit(ETCD_UNIT, "etcd-server", &[ETCD_PORT, ETCD_PEER_PORT]);
    }
}
