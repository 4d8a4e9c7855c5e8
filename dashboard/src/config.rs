//! The dashboard's settings: `dashboard.toml`, overridden by command line flags.

use codis_coordinator::BACKENDS;
use codis_core::addr::lone_port;
use codis_core::paths::check_product_name;
use codis_core::units::{ByteSize, TimeSpan};
use codis_runtime::config::{Document, Problems};
use codis_runtime::peer::Login;
use codis_runtime::tls;
use serde::Serialize;

mod ha_lease;
mod logins;
mod refused_after;
mod write_ack;

pub use ha_lease::HaLease;
pub use refused_after::RefusedAfter;
pub use write_ack::UncleanAfter;

/// A shorter leader lease would expire whenever the store is slow.
const LEASE_MIN: TimeSpan = TimeSpan::from_secs(1);
/// A longer one would leave the cluster without a leader for longer than a manual takeover needs.
const LEASE_MAX: TimeSpan = TimeSpan::from_secs(300);
/// A proxy fences itself after a stall of 2.5 s. Before that, it may still serve its old slot
/// table.
const SILENT_MIN: TimeSpan = TimeSpan::from_secs(3);
const SILENT_MAX: TimeSpan = TimeSpan::from_secs(60);
/// The number of slots. No cluster has more groups that take part in migrations.
const PARALLEL_MAX: u32 = 1024;
/// A longer timeout for a server or a migration is probably a mistake: a number without a unit is
/// in seconds.
const USUAL_TIMEOUT_MAX: TimeSpan = TimeSpan::from_secs(3600);
const AUDIT_BYTES_MIN: ByteSize = ByteSize::from_kib(64);
const AUDIT_BYTES_MAX: ByteSize = ByteSize::from_mib(1024);

/// How keys migrate between groups of codis-server 3.2.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum MigrationMethod {
    /// Requests for the slot wait while a key migrates.
    Sync,
    /// Reads and small writes continue while a key migrates.
    SemiAsync,
}

impl MigrationMethod {
    /// Returns the number that identifies this method to proxies.
    pub const fn forward_method(self) -> u8 {
        match self {
            Self::Sync => 0,
            Self::SemiAsync => 1,
        }
    }
}

/// All settings. Operators see them under their names in the file, so the serialized form omits or
/// masks passwords.
#[derive(Clone, Debug, Serialize)]
pub struct Settings {
    /// Which store keeps the records: `filesystem` or `fs`, `etcd`, `zookeeper` or `zk`.
    pub coordinator_name: String,
    /// The store's address: a root directory, or a list of servers.
    pub coordinator_addr: String,
    /// `user:password` for the store.
    #[serde(serialize_with = "masked")]
    pub coordinator_auth: String,
    /// The listen address.
    pub admin_addr: String,
    /// The password for the HTTP ports of the product's programs; empty for none.
    #[serde(serialize_with = "masked")]
    pub admin_auth: String,
    /// Additional host names that browsers may use for this port, separated by commas.
    pub admin_hosts: String,
    /// The name of the cluster.
    pub product_name: String,
    /// The password of the Redis servers; also an input to each proxy's `xauth`.
    #[serde(skip)]
    pub product_auth: String,
    /// The dashboard's ACL user at the servers; empty for `default`.
    pub product_auth_user: String,
    /// Its password; empty for `product_auth`.
    #[serde(serialize_with = "masked")]
    pub product_auth_pass: String,
    /// The sentinels' ACL user at the servers; empty for the dashboard's login.
    pub sentinel_server_user: String,
    /// Its password; empty for `product_auth`.
    #[serde(serialize_with = "masked")]
    pub sentinel_server_pass: String,
    /// How keys migrate.
    pub migration_method: MigrationMethod,
    /// Maximum number of slots that migrate concurrently.
    pub migration_parallel_slots: u32,
    /// Messages in flight in a migration step.
    pub migration_async_maxbulks: u32,
    /// Bytes in flight in a migration step.
    pub migration_async_maxbytes: ByteSize,
    /// Keys per migration step.
    pub migration_async_numkeys: u32,
    /// The timeout of a migration step.
    pub migration_timeout: TimeSpan,
    /// The timeout of one round of commands to all sentinels.
    pub sentinel_client_timeout: TimeSpan,
    /// Sentinels that must agree that a master is down.
    pub sentinel_quorum: u32,
    /// Replicas that are reconfigured for a new master concurrently.
    pub sentinel_parallel_syncs: u32,
    /// How long a server may stay silent before it counts as down.
    pub sentinel_down_after: TimeSpan,
    /// How long a master may refuse connections before it counts as dead, without waiting for
    /// `sentinel_down_after`.
    pub sentinel_refused_after: RefusedAfter,
    /// How long a master that is down has to return before a replica with less data is promoted.
    pub sentinel_master_wait: TimeSpan,
    /// How long a proxy may write after it has requested a lease from the sentinels.
    pub ha_lease: HaLease,
    /// Replicas that must have a write before a proxy confirms it. See [`Self::write_ack`].
    pub proxy_write_ack: u8,
    /// `proxy_write_ack` is `"sync"`.
    #[serde(skip)]
    pub is_write_ack_sync: bool,
    /// With fewer members in the in-sync set, writes are refused.
    pub ha_min_sync: u8,
    /// How long a master is down before a replica outside the in-sync set is promoted.
    pub ha_unclean_after: UncleanAfter,
    /// How long a failover may take.
    pub sentinel_failover_timeout: TimeSpan,
    /// The script that sentinels run on events.
    pub sentinel_notification_script: String,
    /// The script that sentinels run when a master changes.
    pub sentinel_client_reconfig_script: String,
    /// The user as which dashboard and proxies log in to the sentinels; empty for `default`.
    pub sentinel_auth_user: String,
    /// The password of the sentinels themselves; empty for none.
    #[serde(serialize_with = "masked")]
    pub sentinel_auth_pass: String,
    /// How long a dashboard remains the leader without renewing its lock at the store.
    pub leader_lease: TimeSpan,
    /// How long a proxy with a stall fence may be silent before slot changes stop waiting for it.
    pub proxy_silent_max: TimeSpan,
    /// Maximum number of sync actions that run concurrently.
    pub sync_parallel: u32,
    /// Maximum number of slots that migrate concurrently between one pair of groups.
    pub migration_parallel_group: u32,
    /// Keys copied per second from one server when slots are copied whole; 0 for no limit.
    pub migration_keys_per_second: u32,
    /// The same limit in bytes of values per second; 0 for no limit.
    pub migration_bytes_per_second: ByteSize,
    /// A server that uses at most this much memory may fork for a snapshot of its slots; 0 disables
    /// snapshots.
    pub migration_snapshot_max_memory: ByteSize,
    /// Whether the target of a slot may evict keys to make room for it.
    pub migration_allow_eviction: bool,
    /// The file of the audit log; empty for none.
    pub audit_log: String,
    /// The size at which the file of the audit log is rotated.
    pub audit_log_max_bytes: ByteSize,
    /// The `tls_*` settings.
    #[serde(flatten)]
    pub tls: tls::Options,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            coordinator_name: "filesystem".to_owned(),
            coordinator_addr: "/tmp/codis".to_owned(),
            coordinator_auth: String::new(),
            admin_addr: "0.0.0.0:18080".to_owned(),
            admin_auth: String::new(),
            admin_hosts: String::new(),
            product_name: "codis-demo".to_owned(),
            product_auth: String::new(),
            product_auth_user: String::new(),
            product_auth_pass: String::new(),
            sentinel_server_user: String::new(),
            sentinel_server_pass: String::new(),
            migration_method: MigrationMethod::SemiAsync,
            migration_parallel_slots: 100,
            migration_async_maxbulks: 200,
            migration_async_maxbytes: ByteSize::from_mib(32),
            migration_async_numkeys: 500,
            migration_timeout: TimeSpan::from_secs(30),
            sentinel_client_timeout: TimeSpan::from_secs(10),
            sentinel_quorum: 2,
            sentinel_parallel_syncs: 1,
            sentinel_down_after: TimeSpan::from_secs(30),
            sentinel_refused_after: RefusedAfter::default(),
            sentinel_master_wait: TimeSpan::from_secs(20),
            ha_lease: HaLease::default(),
            proxy_write_ack: 0,
            is_write_ack_sync: false,
            ha_min_sync: 0,
            ha_unclean_after: UncleanAfter::Off,
            sentinel_failover_timeout: TimeSpan::from_secs(300),
            sentinel_notification_script: String::new(),
            sentinel_client_reconfig_script: String::new(),
            sentinel_auth_user: String::new(),
            sentinel_auth_pass: String::new(),
            leader_lease: TimeSpan::from_secs(10),
            proxy_silent_max: TimeSpan::from_secs(3),
            sync_parallel: 4,
            migration_parallel_group: 2,
            migration_keys_per_second: 0,
            migration_bytes_per_second: ByteSize::from_bytes(0),
            migration_snapshot_max_memory: ByteSize::from_mib(1024),
            migration_allow_eviction: false,
            audit_log: String::new(),
            audit_log_max_bytes: ByteSize::from_mib(16),
            tls: tls::Options::default(),
        }
    }
}

impl Settings {
    /// Returns the credentials for the sentinels.
    pub fn sentinel_login(&self) -> Login {
        Login {
            user: self.sentinel_auth_user.clone(),
            password: self.sentinel_auth_pass.clone(),
        }
    }

    /// Reads all settings. Those that the document does not set keep their defaults.
    ///
    /// # Errors
    /// Returns all problems of the document at once.
    pub fn read(mut document: Document) -> Result<Self, Problems> {
        let mut s = Self::default();
        let positive = TimeSpan::from_nanos(1);
        let d = &mut document;
        d.text(
            "coordinator_name",
            &mut s.coordinator_name,
            coordinator_name,
        );
        d.text("coordinator_addr", &mut s.coordinator_addr, not_empty);
        if let Some(store) = codis_coordinator::backend(&s.coordinator_name)
            && let Err(error) = store.check_address("it", &s.coordinator_addr)
        {
            d.problem("coordinator_addr", error);
        }
        d.text("coordinator_auth", &mut s.coordinator_auth, credentials);
        d.text("admin_addr", &mut s.admin_addr, listen_addr);
        d.text("admin_auth", &mut s.admin_auth, one_line);
        d.text("admin_hosts", &mut s.admin_hosts, host_names);
        d.text("product_name", &mut s.product_name, product_name);
        s.read_server_logins(d);
        let methods = [
            ("sync", MigrationMethod::Sync),
            ("semi-async", MigrationMethod::SemiAsync),
        ];
        d.choice("migration_method", &mut s.migration_method, &methods);
        d.integer(
            "migration_parallel_slots",
            &mut s.migration_parallel_slots,
            1..,
        );
        d.integer(
            "migration_async_maxbulks",
            &mut s.migration_async_maxbulks,
            1..,
        );
        let bytes = ByteSize::from_bytes(1)..;
        d.bytes(
            "migration_async_maxbytes",
            &mut s.migration_async_maxbytes,
            bytes,
        );
        d.integer(
            "migration_async_numkeys",
            &mut s.migration_async_numkeys,
            1..,
        );
        d.span("migration_timeout", &mut s.migration_timeout, positive..);
        s.read_sentinels(d);
        s.read_extensions(d);
        for (key, span) in [
            ("migration_timeout", s.migration_timeout),
            ("sentinel_client_timeout", s.sentinel_client_timeout),
            ("sentinel_down_after", s.sentinel_down_after),
            ("sentinel_failover_timeout", s.sentinel_failover_timeout),
        ] {
            if span > USUAL_TIMEOUT_MAX {
                let text = "is longer than an hour: a number without a unit is in seconds; write \
                            \"5000ms\" for milliseconds";
                d.doubt(key, format_args!("{span} {text}"));
            }
        }
        document.finish()?;
        Ok(s)
    }

    /// Reads the settings that concern the sentinels.
    fn read_sentinels(&mut self, d: &mut Document) {
        d.span(
            "sentinel_client_timeout",
            &mut self.sentinel_client_timeout,
            TimeSpan::from_nanos(1)..,
        );
        d.integer("sentinel_quorum", &mut self.sentinel_quorum, 1..);
        d.integer(
            "sentinel_parallel_syncs",
            &mut self.sentinel_parallel_syncs,
            1..,
        );
        let millisecond = TimeSpan::from_millis(1);
        d.span(
            "sentinel_down_after",
            &mut self.sentinel_down_after,
            millisecond..,
        );
        d.span(
            "sentinel_refused_after",
            &mut self.sentinel_refused_after,
            RefusedAfter::Off..=RefusedAfter::MAX,
        );
        d.span(
            "sentinel_master_wait",
            &mut self.sentinel_master_wait,
            TimeSpan::from_millis(100)..=USUAL_TIMEOUT_MAX,
        );
        d.span("ha_lease", &mut self.ha_lease, HaLease::Off..);
        d.span(
            "sentinel_failover_timeout",
            &mut self.sentinel_failover_timeout,
            millisecond..,
        );
        d.text(
            "sentinel_notification_script",
            &mut self.sentinel_notification_script,
            anything,
        );
        let reconfig = &mut self.sentinel_client_reconfig_script;
        d.text("sentinel_client_reconfig_script", reconfig, anything);
        d.text("sentinel_auth_user", &mut self.sentinel_auth_user, one_word);
        d.text("sentinel_auth_pass", &mut self.sentinel_auth_pass, anything);
        if !self.sentinel_auth_user.is_empty() && self.sentinel_auth_pass.is_empty() {
            let text = "a user needs a password: set sentinel_auth_pass too";
            d.problem("sentinel_auth_user", text);
        }
    }

    /// Reads the settings that Codis 3.2 does not have, except those of the sentinels.
    fn read_extensions(&mut self, d: &mut Document) {
        self.read_write_ack(d);
        self.tls.read(d);
        let (lease, silent) = (&mut self.leader_lease, &mut self.proxy_silent_max);
        d.span("leader_lease", lease, LEASE_MIN..=LEASE_MAX);
        d.span("proxy_silent_max", silent, SILENT_MIN..=SILENT_MAX);
        d.integer("sync_parallel", &mut self.sync_parallel, 1..=PARALLEL_MAX);
        d.integer(
            "migration_parallel_group",
            &mut self.migration_parallel_group,
            1..=PARALLEL_MAX,
        );
        d.integer(
            "migration_keys_per_second",
            &mut self.migration_keys_per_second,
            0..,
        );
        d.bytes(
            "migration_snapshot_max_memory",
            &mut self.migration_snapshot_max_memory,
            ByteSize::from_bytes(0)..,
        );
        let bytes = &mut self.migration_bytes_per_second;
        d.bytes(
            "migration_bytes_per_second",
            bytes,
            ByteSize::from_bytes(0)..,
        );
        let may_evict = &mut self.migration_allow_eviction;
        d.boolean("migration_allow_eviction", may_evict);
        d.text("audit_log", &mut self.audit_log, anything);
        d.bytes(
            "audit_log_max_bytes",
            &mut self.audit_log_max_bytes,
            AUDIT_BYTES_MIN..=AUDIT_BYTES_MAX,
        );
    }

    /// Returns the settings by their names in the file, without passwords.
    pub fn shown(&self) -> serde_json::Value {
        let mut shown = serde_json::to_value(self).unwrap_or_default();
        shown["proxy_write_ack"] = serde_json::json!(self.write_ack());
        shown
    }
}

fn masked<S: serde::Serializer>(secret: &str, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(if secret.is_empty() { "" } else { "***" })
}

fn anything(_: &str) -> Result<(), String> {
    Ok(())
}

fn not_empty(text: &str) -> Result<(), String> {
    if text.is_empty() {
        Err("it must not be empty".to_owned())
    } else {
        Ok(())
    }
}

/// Redis splits a command line at whitespace, and ACL user names contain none.
fn one_word(text: &str) -> Result<(), String> {
    if text.contains(char::is_whitespace) {
        Err("it must not contain whitespace".to_owned())
    } else {
        Ok(())
    }
}

fn coordinator_name(text: &str) -> Result<(), String> {
    match codis_coordinator::backend(text) {
        Some(_) => Ok(()),
        None => {
            let known: Vec<&str> = BACKENDS.iter().map(|kind| kind.names[0]).collect();
            Err(format!(
                "invalid coordinator name = {text}, expected {}",
                known.join(", ")
            ))
        }
    }
}

fn credentials(text: &str) -> Result<(), String> {
    let valid = text.is_empty()
        || text
            .split_once(':')
            .is_some_and(|(user, _)| !user.is_empty());
    if valid {
        Ok(())
    } else {
        Err("invalid auth, expected user:password".to_owned())
    }
}

fn one_line(text: &str) -> Result<(), String> {
    if text.contains(['\r', '\n']) {
        Err("it must be one line".to_owned())
    } else {
        Ok(())
    }
}

/// Accepts host names without a port. `.example.com` stands for all subdomains.
fn host_names(text: &str) -> Result<(), String> {
    let is_name = |name: &str| {
        !name.is_empty()
            && name
                .bytes()
                .all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'.' | b'_'))
    };
    match text.split(',').map(str::trim).find(|name| !is_name(name)) {
        Some(name) if !text.trim().is_empty() => Err(format!(
            "\"{name}\" is not a host name: expected names without a port, separated by commas"
        )),
        _ => Ok(()),
    }
}

fn listen_addr(text: &str) -> Result<(), String> {
    if lone_port(text).is_some() {
        return Ok(());
    }
    text.parse::<codis_core::addr::Addr>()
        .map(drop)
        .map_err(|error| error.to_string())
}

fn product_name(text: &str) -> Result<(), String> {
    check_product_name(text).map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests;
