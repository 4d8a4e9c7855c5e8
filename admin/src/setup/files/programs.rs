//! The files and the units of our own programs on one host.

use codis_core::write_ack::WriteAck;

use super::{
    DASHBOARD_UNIT, FOLLOWER_UNIT, FOLLOWER_VARIABLES, PAGE_UNIT, PROXY_UNIT, PRUNE_TIMER,
    Recommended, SENTINEL_UNIT, SERVER_VARIABLES, Writer, etcd_address, setting,
};
use crate::apply::cluster::{
    Backup, DASHBOARD_PORT, ETCD_PORT, PAGE_PORT, PROXY_ADMIN_PORT, PROXY_PORT,
    PROXY_SENTINEL_PORT, PROXY_TLS_PORT, Role, SENTINEL_METRICS_PORT,
};
use crate::apply::settings::{Program, SERVER_PROGRAM, Table, Value, shipped_directives};
use crate::setup::extras::bucket_variables;
use crate::setup::layout::Layout;
use crate::setup::rotation::Password;
use crate::setup::secrets::Secret;

pub(crate) const ALERT_SCRIPT: &str = "/usr/lib/codis/scripts/codis-alert";
/// The directives that follow the word `sentinel`.
const OF_SENTINEL: [&str; 3] = [
    "announce-hostnames",
    "deny-scripts-reconfig",
    "resolve-hostnames",
];

/// Returns `lines` with the settings of `table` at the end, in the place of those with their keys.
fn overridden(mut lines: Vec<String>, program: Program, table: &Table) -> Vec<String> {
    let mut own = Vec::new();
    for (key, value) in table {
        let start = match program {
            Program::Sentinel if OF_SENTINEL.contains(&key.as_str()) => format!("sentinel {key} "),
            _ => format!("{key} "),
        };
        lines.retain(|it| !it.starts_with(&start));
        match program.has_directives() {
            true => own.extend(value.arguments().iter().map(|it| format!("{start}{it}"))),
            false => own.push(format!("{start}= {}", value.toml())),
        }
    }
    lines.extend(
        (!own.is_empty()).then(|| format!("# From [{}] of cluster.toml.", program.as_str())),
    );
    [lines, own].concat()
}

impl Writer<'_> {
    fn table(&self, program: Program) -> Table {
        self.layout.cluster.settings_at(self.host, program)
    }

    fn with_table(&self, program: Program, lines: Vec<String>) -> Vec<String> {
        overridden(lines, program, &self.table(program))
    }

    /// Returns the line with which a server or a sentinel accepts a second password.
    fn default_user(&self, password: Password) -> Option<String> {
        let (first, second) = (
            self.secrets.get(password.secret())?,
            self.secrets.second(password)?,
        );
        Some(format!("user default on >{first} >{second} ~* &* +@all"))
    }

    pub(super) fn follower(&mut self, backup: &Backup) -> anyhow::Result<()> {
        let mut lines = vec![
            format!("TARGET=\"{}\"", backup.target),
            format!("OPTIONS=\"{}\"", if backup.adopts { "--adopt" } else { "" }),
        ];
        lines.extend(backup.keep.iter().map(|it| format!("KEEP={it}")));
        lines.extend(self.logins());
        let keys = self
            .secrets
            .get(Secret::Bucket)
            .map(bucket_variables)
            .transpose()?;
        lines.extend(
            keys.iter()
                .flatten()
                .map(|(name, value)| format!("{name}='{value}'")),
        );
        self.settings(FOLLOWER_VARIABLES, Some(FOLLOWER_UNIT), &lines);
        self.unit(FOLLOWER_UNIT, "codis-admin", &[]);
        if backup.keep.is_some() {
            self.unit(PRUNE_TIMER, "codis-admin", &[]);
        }
        Ok(())
    }

    pub(super) fn sentinel(&mut self, port: u16) -> anyhow::Result<()> {
        const UNIT: &str = SENTINEL_UNIT;
        let password = self.secrets.require(Secret::Sentinel)?;
        let mut lines = self.listener(port);
        lines.extend((self.layout.cluster.uses_tls).then(|| "tls-verify-name yes".to_owned()));
        lines.extend([
            format!("requirepass \"{password}\""),
            format!("sentinel announce-ip {}", self.host.address),
            "sentinel deny-scripts-reconfig yes".to_owned(),
        ]);
        lines.extend(self.default_user(Password::Sentinel));
        let (mut variables, mut ports) = (Vec::new(), vec![port]);
        // A bundle of version 0.5 may lack this password.
        if self.secrets.get(Secret::Admin).is_some() {
            lines.push(format!("sentinel metrics-bind {}", self.host.address));
            lines.push(format!("sentinel metrics-port {SENTINEL_METRICS_PORT}"));
            variables.push(format!("CODIS_ADMIN_AUTH_FILE={}", Secret::Admin.on_host()));
            ports.push(SENTINEL_METRICS_PORT);
        }
        if self.secrets.get(Secret::Alerts).is_some() {
            lines.push(format!(
                "sentinel default-notification-script {ALERT_SCRIPT}"
            ));
            variables.push(format!(
                "CODIS_SENTINEL_AUTH_FILE={}",
                Secret::Sentinel.on_host()
            ));
        }
        let lines = self.with_table(Program::Sentinel, lines);
        self.settings("/etc/codis/sentinel.conf", Some(UNIT), &lines);
        self.settings("/etc/default/codis-sentinel", Some(UNIT), &variables);
        self.unit(UNIT, "codis-sentinel", &ports);
        Ok(())
    }

    /// A server's file is the shipped one without its comments, and with these values instead.
    pub(super) fn servers(&mut self) -> anyhow::Result<()> {
        let Layout { wanted, cluster } = self.layout;
        let ports = wanted.server_ports(self.host);
        let mut table = self.table(Program::Server);
        let program = table.remove(SERVER_PROGRAM);
        for &port in &ports {
            let password = self.secrets.require(Secret::Server)?;
            let mut lines = self.listener(port);
            lines.extend([
                format!("requirepass \"{password}\""),
                format!("masterauth \"{password}\""),
                // The host may connect from another of its addresses.
                format!("replica-announce-ip {}", self.host.address),
                format!("maxmemory {}", cluster.maxmemory.bytes()),
            ]);
            lines.extend(self.default_user(Password::Server));
            lines.extend((cluster.is_cache).then(|| "maxmemory-policy allkeys-lru".to_owned()));
            let key = |line: &str| line.split(' ').next().unwrap_or_default().to_owned();
            let own: Vec<String> = lines.iter().map(|it| key(it)).collect();
            let shipped = shipped_directives().filter(|it| !own.contains(&key(it.0)));
            lines.push("# As in /usr/share/codis/server.conf, which explains them.".to_owned());
            lines.extend(shipped.map(|(key, value)| format!("{key} {value}")));
            let lines = overridden(lines, Program::Server, &table);
            let unit = format!("codis-server@{port}.service");
            self.settings(
                &format!("/etc/codis/server/{port}.conf"),
                Some(&unit),
                &lines,
            );
            self.unit(&unit, "codis-server", &[port]);
        }
        if !ports.is_empty() {
            let mut lines = vec![
                format!("CODIS_SENTINELS={}", wanted.all_sentinels().join(",")),
                format!("CODIS_SENTINEL_AUTH_FILE={}", Secret::Sentinel.on_host()),
            ];
            let program = program.iter().flat_map(|it| it.arguments());
            lines.extend(program.map(|it| format!("CODIS_SERVER_PROGRAM={it}")));
            // Only a start and a stop read it.
            self.settings(SERVER_VARIABLES, None, &lines);
        }
        Ok(())
    }

    /// Returns the lines that `dashboard.toml` and `proxy.toml` share.
    fn product(&self) -> anyhow::Result<Vec<String>> {
        let mut lines = vec![
            setting("product_name", &self.layout.cluster.name),
            setting("product_auth", self.secrets.require(Secret::Server)?),
            setting(
                "sentinel_auth_pass",
                self.secrets.require(Secret::Sentinel)?,
            ),
            setting("admin_auth", self.secrets.require(Secret::Admin)?),
        ];
        lines.extend(self.tls().iter().map(|(key, value)| setting(key, value)));
        Ok(lines)
    }

    pub(super) fn dashboard(&mut self) -> anyhow::Result<()> {
        const UNIT: &str = DASHBOARD_UNIT;
        let Layout { wanted, cluster } = self.layout;
        let (ca, identity) = (Secret::EtcdCa.on_host(), Secret::EtcdIdentity.on_host());
        let (kind, addr) = match &cluster.coordinator {
            Some(it) => (it.kind, it.addr.clone()),
            None => (
                "etcd",
                etcd_address(&cluster.addrs(Role::Etcd, ETCD_PORT), &ca, &identity),
            ),
        };
        let login = self.secrets.get(Secret::CoordinatorLogin);
        let mut lines = self.product()?;
        lines.extend([
            setting("coordinator_name", kind),
            setting("coordinator_addr", &addr),
        ]);
        lines.extend(login.map(|it| setting("coordinator_auth", it)));
        lines.push(format!(
            "sentinel_quorum = {}",
            wanted.all_sentinels().len() / 2 + 1
        ));
        lines.extend((cluster.is_cache).then(|| "migration_allow_eviction = true".to_owned()));
        // Otherwise the default could start before `apply` has stored this mode.
        let is_unacknowledged = wanted.write_ack == Some(WriteAck::Replicas(0));
        lines.extend(is_unacknowledged.then(|| "proxy_write_ack = 0".to_owned()));
        lines.extend(Recommended::read()?.dashboard);
        let lines = self.with_table(Program::Dashboard, lines);
        self.settings("/etc/codis/dashboard.toml", Some(UNIT), &lines);
        let options = format!(
            "OPTIONS=\"--host-admin={}\"",
            self.host.addr(DASHBOARD_PORT)
        );
        self.settings("/etc/default/codis-dashboard", Some(UNIT), &[options]);
        self.unit(UNIT, "codis-dashboard", &[DASHBOARD_PORT]);

        let mut flags = vec![format!(
            "--listen={} --{kind}={addr}",
            self.host.addr(PAGE_PORT)
        )];
        let users = self.secrets.get(Secret::WebUsers);
        flags.extend(users.map(|_| format!("--users={}", Secret::WebUsers.on_host())));
        let mut table = self.table(Program::Page);
        // With users, the page answers only under names that it knows.
        if let Some(name) = self.host.name.as_ref().filter(|_| users.is_some()) {
            let names = table
                .get("admin-hosts")
                .into_iter()
                .flat_map(Value::arguments);
            let names = Vec::from_iter(names.chain([name.clone()])).join(",");
            table.insert("admin-hosts".to_owned(), Value::Text(names));
        }
        flags.extend(
            table
                .iter()
                .map(|it| format!("--{}={}", it.0, it.1.arguments().concat())),
        );
        let mut lines = vec![
            format!("OPTIONS=\"{}\"", flags.join(" ")),
            format!("CODIS_ADMIN_AUTH_FILE={}", Secret::Admin.on_host()),
        ];
        let (variable, file) = (kind.to_uppercase(), Secret::CoordinatorLogin.on_host());
        lines.extend(login.map(|_| format!("CODIS_{variable}_AUTH_FILE={file}")));
        self.settings("/etc/default/codis-fe", Some(PAGE_UNIT), &lines);
        self.unit(PAGE_UNIT, "codis-fe", &[PAGE_PORT]);
        Ok(())
    }

    pub(super) fn proxy(&mut self) -> anyhow::Result<()> {
        const PACKAGE: &str = "codis-proxy";
        let cluster = &self.layout.cluster;
        let mut lines = self.product()?;
        lines.push(setting(
            "session_auth",
            self.secrets.require(Secret::Client)?,
        ));
        for (key, password) in [
            ("session_auth_previous", Password::Client),
            ("product_auth_previous", Password::Server),
        ] {
            lines.extend(self.secrets.second(password).map(|it| setting(key, it)));
        }
        lines.push(setting("ha_cache", "/var/lib/codis/proxy.routes"));
        self.unit(
            "codis-proxy.socket",
            PACKAGE,
            &[PROXY_PORT, PROXY_ADMIN_PORT],
        );
        if cluster.uses_tls {
            lines.push(setting(
                "proxy_tls_addr",
                &format!("0.0.0.0:{PROXY_TLS_PORT}"),
            ));
            lines.push("proxy_tls_only = true".to_owned());
            self.unit("codis-proxy-tls.socket", PACKAGE, &[PROXY_TLS_PORT]);
        }
        if !cluster.sentinel_masters.is_empty() {
            lines.push(setting(
                "proxy_sentinel_addr",
                &format!("0.0.0.0:{PROXY_SENTINEL_PORT}"),
            ));
            lines.push(setting(
                "proxy_sentinel_masters",
                &cluster.sentinel_masters.join(","),
            ));
            self.unit(
                "codis-proxy-sentinel.socket",
                PACKAGE,
                &[PROXY_SENTINEL_PORT],
            );
        }
        let users = self.secrets.get(Secret::Users);
        lines.extend(users.map(|_| setting("proxy_acl_file", &Secret::Users.on_host())));
        // Only "sync" has read leases by default.
        let is_sync = self.layout.wanted.write_ack == Some(WriteAck::Sync);
        lines.extend((!is_sync).then(|| "ha_read_lease = true".to_owned()));
        lines.extend(Recommended::read()?.proxy);
        let lines = self.with_table(Program::Proxy, lines);
        self.settings("/etc/codis/proxy.toml", Some(PROXY_UNIT), &lines);
        let options = format!(
            "OPTIONS=\"--host-admin={} --host-proxy={} --dashboard={}\"",
            self.host.addr(PROXY_ADMIN_PORT),
            self.host.addr(PROXY_PORT),
            self.dashboards()
        );
        self.settings("/etc/default/codis-proxy", Some(PROXY_UNIT), &[options]);
        self.unit(PROXY_UNIT, PACKAGE, &[]);
        Ok(())
    }
}
