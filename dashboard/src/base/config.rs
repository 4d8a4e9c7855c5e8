//! The dashboard's settings: `dashboard.toml`, overridden by command line flags.

use codis_coordinator::FileSystem;
use codis_core::in_sync::MEMBERS_MAX;
use codis_core::units::{ByteSize, TimeSpan};
use codis_core::write_ack::WriteAck;
use codis_core::{defaults, paths};
use codis_runtime::config::{Document, Problems};
use codis_runtime::peer::Login;
use codis_runtime::tls;
use serde::Serialize;

mod ha_lease;
mod logins;
mod refused_after;
mod span_or_off;
mod validate;
mod write_ack;

pub(crate) use ha_lease::HaLease;
pub(crate) use refused_after::RefusedAfter;
pub(crate) use span_or_off::{BacklogSpan, ReplaceAfter, UncleanAfter, UnreachableAfter};

use validate::{
    coordinator_name, credentials, host_names, listen_addr, not_empty, one_line, one_word,
    product_name,
};

/// A shorter leader lease would expire whenever the store is slow.
const LEASE_MIN: TimeSpan = TimeSpan::from_secs(1);
/// A longer one would leave the cluster without a leader for longer than a manual takeover needs.
const LEASE_MAX: TimeSpan = TimeSpan::from_secs(300);
/// A proxy fences itself after a stall of 2.5 s. Before that, it may still serve its old slot
/// table.
const SILENT_MIN: TimeSpan = TimeSpan::from_secs(3);
/// The number of slots. No cluster has more groups that take part in migrations.
const PARALLEL_MAX: u32 = 1024;
/// A longer timeout for a server or a migration is probably a mistake: a number without a unit is
/// in seconds.
const USUAL_TIMEOUT_MAX: TimeSpan = TimeSpan::from_secs(3600);

/// How keys migrate between groups of codis-server 3.2.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum MigrationMethod {
    /// Requests for the slot wait while a key migrates.
    Sync,
    /// Reads and small writes continue while a key migrates.
    SemiAsync,
}

impl MigrationMethod {
    const NAMES: &[(&str, Self)] = &[("sync", Self::Sync), ("semi-async", Self::SemiAsync)];

    /// Returns the number that identifies this method to proxies.
    pub(crate) const fn forward_method(self) -> u8 {
        match self {
            Self::Sync => 0,
            Self::SemiAsync => 1,
        }
    }
}

codis_runtime::settings! {
    /// All settings. Operators see them under their names in the file, so the serialized form omits
    /// or masks passwords.
    #[derive(Clone, Debug, Serialize)]
    pub struct Settings {
        /// Which store keeps the records: `filesystem` or `fs`, `etcd`, `zookeeper` or `zk`.
        coordinator_name: String = "filesystem".into() => text(coordinator_name),
        /// The store's address: a root directory, or a list of servers.
        coordinator_addr: String = "/tmp/codis".into() => text(not_empty),
        /// The file or a flag has `coordinator_addr`.
        #[serde(skip)]
        names_store: bool,
        /// `user:password` for the store.
        #[serde(serialize_with = "masked")]
        coordinator_auth: String => text(credentials),
        /// The listen address.
        admin_addr: String = "0.0.0.0:18080".into() => text(listen_addr),
        /// The password for the HTTP ports of the product's programs; empty for none.
        #[serde(serialize_with = "masked")]
        admin_auth: String => text(one_line),
        /// Additional host names that browsers may use for this port, separated by commas.
        admin_hosts: String => text(host_names),
        /// The name of the cluster.
        product_name: String = "codis-demo".into() => text(product_name),
        /// The password of the Redis servers; also an input to each proxy's `xauth`.
        #[serde(skip)]
        product_auth: String => any_text(),
        /// The dashboard's ACL user at the servers; empty for `default`.
        product_auth_user: String => text(one_word),
        /// Its password; empty for `product_auth`.
        #[serde(serialize_with = "masked")]
        product_auth_pass: String => any_text(),
        /// The sentinels' ACL user at the servers; empty for the dashboard's login.
        sentinel_server_user: String => text(one_word),
        /// Its password; empty for `product_auth`.
        #[serde(serialize_with = "masked")]
        sentinel_server_pass: String => any_text(),
        /// How keys migrate.
        migration_method: MigrationMethod = MigrationMethod::SemiAsync
            => choice(MigrationMethod::NAMES),
        /// Maximum number of slots that migrate concurrently.
        migration_parallel_slots: u32 = 100 => integer(1..),
        /// Messages in flight in a migration step.
        migration_async_maxbulks: u32 = 200 => integer(1..),
        /// Bytes in flight in a migration step.
        migration_async_maxbytes: ByteSize = ByteSize::from_mib(32)
            => bytes(ByteSize::from_bytes(1)..),
        /// Keys per migration step.
        migration_async_numkeys: u32 = 500 => integer(1..),
        /// The timeout of a migration step.
        migration_timeout: TimeSpan = seconds(30) => span(TimeSpan::from_nanos(1)..),
        /// The timeout of one round of commands to all sentinels.
        sentinel_client_timeout: TimeSpan = seconds(10) => span(TimeSpan::from_nanos(1)..),
        /// Sentinels that must agree that a master is down.
        sentinel_quorum: u32 = 2 => integer(1..),
        /// Replicas that are reconfigured for a new master concurrently.
        sentinel_parallel_syncs: u32 = 1 => integer(1..),
        /// How long a server may stay silent before it counts as down.
        sentinel_down_after: TimeSpan = seconds(30) => span(TimeSpan::from_millis(1)..),
        /// How long a master may refuse connections before it counts as dead, without waiting for
        /// `sentinel_down_after`.
        sentinel_refused_after: RefusedAfter => span(RefusedAfter::Off..=RefusedAfter::MAX),
        /// With `"sync"`: how long a master's host may acknowledge no TCP segment before it counts
        /// as lost, without waiting for `sentinel_down_after`.
        sentinel_unreachable_after: UnreachableAfter = UnreachableAfter::Off
            => span(UnreachableAfter::Off..=UnreachableAfter::Fixed(seconds(60))),
        /// How long a master that is down has to return before a replica with less data is
        /// promoted.
        sentinel_master_wait: TimeSpan = seconds(20)
            => span(TimeSpan::from_millis(100)..=USUAL_TIMEOUT_MAX),
        /// How long a proxy may write after it has requested a lease from the sentinels.
        ha_lease: HaLease => span(HaLease::Off..),
        /// When a proxy confirms a write, if the file says so. See [`Self::write_ack`].
        #[serde(skip)]
        proxy_write_ack: Option<WriteAck>,
        /// With fewer members in the in-sync set, writes are refused.
        ha_min_sync: u8 = 0 => integer(0..=MEMBERS_MAX as u8),
        /// How long a master is down before a replica outside the in-sync set is promoted.
        ha_unclean_after: UncleanAfter = UncleanAfter::Off => span(UncleanAfter::Off..),
        /// For how long a replica may be away without needing a full sync.
        ha_backlog_span: BacklogSpan = BacklogSpan::Fixed(seconds(60))
            => span(BacklogSpan::Off..=BacklogSpan::Fixed(seconds(3600))),
        /// How long a replica is down before a spare replaces it.
        ha_replace_after: ReplaceAfter = ReplaceAfter::Fixed(seconds(600))
            => span(ReplaceAfter::Off..),
        /// How long a failover may take.
        sentinel_failover_timeout: TimeSpan = seconds(300) => span(TimeSpan::from_millis(1)..),
        /// The script that sentinels run on events.
        sentinel_notification_script: String => any_text(),
        /// The script that sentinels run when a master changes.
        sentinel_client_reconfig_script: String => any_text(),
        /// The user as which dashboard and proxies log in to the sentinels; empty for `default`.
        sentinel_auth_user: String => text(one_word),
        /// The password of the sentinels themselves; empty for none.
        #[serde(serialize_with = "masked")]
        sentinel_auth_pass: String => any_text(),
        /// How long a dashboard remains the leader without renewing its lock at the store.
        leader_lease: TimeSpan = seconds(10) => span(LEASE_MIN..=LEASE_MAX),
        /// How long a proxy with a stall fence may be silent before slot changes stop waiting for
        /// it.
        proxy_silent_max: TimeSpan = seconds(3) => span(SILENT_MIN..=seconds(60)),
        /// Maximum number of sync actions that run concurrently, and of spares that sync.
        sync_parallel: u32 = 4 => integer(1..=PARALLEL_MAX),
        /// Maximum number of slots that migrate concurrently between one pair of groups.
        migration_parallel_group: u32 = 2 => integer(1..=PARALLEL_MAX),
        /// Keys copied per second from one server when slots are copied whole; 0 for no limit.
        migration_keys_per_second: u32 = 0 => integer(0..),
        /// The same limit in bytes of values per second; 0 for no limit.
        migration_bytes_per_second: ByteSize = ByteSize::from_bytes(0)
            => bytes(ByteSize::from_bytes(0)..),
        /// A server that uses at most this much memory may fork for a snapshot of its slots; 0
        /// disables snapshots.
        migration_snapshot_max_memory: ByteSize = ByteSize::from_mib(1024)
            => bytes(ByteSize::from_bytes(0)..),
        /// Whether the target of a slot may evict keys to make room for it.
        migration_allow_eviction: bool = false => boolean(),
        /// The file of the audit log; empty for none.
        audit_log: String => any_text(),
        /// The size at which the file of the audit log is rotated.
        audit_log_max_bytes: ByteSize = ByteSize::from_mib(16)
            => bytes(ByteSize::from_kib(64)..=ByteSize::from_mib(1024)),
        /// The `tls_*` settings.
        #[serde(flatten)]
        tls: tls::Options,
    }
}

impl Settings {
    /// Returns the credentials for the sentinels.
    pub(crate) fn sentinel_login(&self) -> Login {
        Login {
            user: self.sentinel_auth_user.clone(),
            password: self.sentinel_auth_pass.clone(),
        }
    }

    /// Reads all settings. Those that the document does not set keep their defaults.
    ///
    /// # Errors
    /// Returns all problems of the document at once.
    pub(crate) fn read(mut document: Document) -> Result<Self, Problems> {
        let mut s = Self::default();
        let d = &mut document;
        s.read_keys(d);
        s.tls.read(d);
        s.names_store = d.has("coordinator_addr");
        if let Some(store) = codis_coordinator::backend(&s.coordinator_name)
            && let Err(error) = store.check_address("it", &s.coordinator_addr)
        {
            d.problem("coordinator_addr", error);
        }
        s.check_logins(d);
        s.read_write_ack(d);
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
        if s.sentinel_unreachable_after.duration() > s.sentinel_down_after.duration() {
            let text = "has no effect, because sentinel_down_after is shorter: lower it";
            d.doubt("sentinel_unreachable_after", text);
        }
        document.finish()?;
        Ok(s)
    }

    /// Returns the settings by their names in the file, without passwords.
    pub(crate) fn shown(&self) -> serde_json::Value {
        let mut shown = serde_json::to_value(self).unwrap_or_default();
        shown["proxy_write_ack"] =
            serde_json::json!(self.write_ack().unwrap_or(defaults::WRITE_ACK));
        shown
    }

    /// Refuses to create a cluster in the default directory, which a boot can empty.
    ///
    /// # Errors
    /// No store is named, and that directory has no records of the product.
    pub(crate) fn check_store(&self) -> anyhow::Result<()> {
        let (root, product) = (&self.coordinator_addr, &self.product_name);
        anyhow::ensure!(
            self.names_store || FileSystem::has(root, &paths::product(product)),
            "no coordinator is set, and {root} has no records of {product}. A boot can empty that \
             directory, so no cluster is created there by default: name a permanent one with \
             --filesystem=DIR or coordinator_addr, or use --etcd or --zookeeper"
        );
        Ok(())
    }
}

fn masked<S: serde::Serializer>(secret: &str, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(if secret.is_empty() { "" } else { "***" })
}

const fn seconds(count: i64) -> TimeSpan {
    TimeSpan::from_secs(count)
}

#[cfg(test)]
mod tests;
