//! The settings of a proxy: the keys of Codis 3.2, and those added by Codis HA.
//!
//! Keys that tune features this proxy does not have (garbage collection, off-heap buffers) are
//! accepted and have no effect.

mod hold;
mod read;
mod sentinel_port;
mod tls;
mod validate;

use codis_core::defaults::ReadSettings;
use codis_core::units::{ByteSize, TimeSpan};
use codis_runtime::peer::Login;
use serde::Serialize;

pub(crate) use hold::{Failovers, HaHold, HoldNow};
pub(crate) use read::ACKS_TOO_LATE;
pub(crate) use sentinel_port::ProxySentinel;
pub(crate) use tls::ProxyTls;

use hold::HOLD_MAX;
use validate::{
    event_flags, host_or_address, node_name, not_empty, octal, one_word, product_name, transport,
};

const ZERO: TimeSpan = TimeSpan::from_nanos(0);
const NO_BYTES: ByteSize = ByteSize::from_bytes(0);
/// The maximum duration of a drain stage, so that shutdown is always bounded.
const DRAIN_MAX: TimeSpan = TimeSpan::from_secs(3600);

codis_runtime::settings! {
    /// The settings, valid once loaded.
    #[derive(Clone, Debug, PartialEq, Eq, Serialize)]
    pub struct Settings {
        /// The namespace; part of every secret and every monitored name.
        product_name: String = "codis-demo".into() => text(product_name),
        /// The password of backends, and part of the secret of the admin API.
        #[serde(skip)]
        product_auth: String => any_text(),
        /// The proxy's ACL user at the servers; empty for `default`.
        product_auth_user: String => text(one_word),
        /// Its password; empty for `product_auth`.
        #[serde(skip)]
        product_auth_pass: String => any_text(),
        /// The password of clients; empty disables authentication.
        #[serde(skip)]
        session_auth: String => any_text(),
        /// A second password of clients, accepted while `session_auth` is rotated; empty for none.
        #[serde(skip)]
        session_auth_previous: String => any_text(),
        /// A client that has to log in is closed if it has not done so after this long; 0 for
        /// never.
        session_auth_timeout: TimeSpan = seconds(60) => span(ZERO..),
        /// The users of clients, in the format of Redis's `aclfile`; empty for none.
        proxy_acl_file: String => any_text(),
        /// Limited users that may run scripts, comma-separated. A script can exceed their rights.
        proxy_acl_script_users: String => any_text(),
        /// The ACL user for the sentinels; empty for `default`.
        sentinel_auth_user: String => text(one_word),
        /// The password of the sentinels themselves; empty for none.
        #[serde(skip)]
        sentinel_auth_pass: String => any_text(),
        /// Where the admin API listens.
        admin_addr: String = "0.0.0.0:11080".into() => text(not_empty),
        /// The password of all HTTP ports of the product; empty for none.
        #[serde(skip)]
        admin_auth: String => any_text(),
        /// Additional host names under which browsers may call the admin API, comma-separated.
        admin_hosts: String => any_text(),
        /// `tcp`, `tcp4`, `tcp6`, `unix` or `unixpacket`.
        proto_type: String = "tcp4".into() => text(transport),
        /// Where clients connect: `host:port`, or a path with `unix` and `unixpacket`.
        proxy_addr: String = "0.0.0.0:19000".into() => text(not_empty),
        /// A second such address, whose database 0 is `proxy_pinned_database`; empty for none.
        proxy_pinned_addr: String => any_text(),
        /// The pinned database that clients of `proxy_pinned_addr` use as database 0.
        proxy_pinned_database: u16 = 1 => integer(1..),
        /// The `proxy_tls_*` keys: the TLS port for clients.
        #[serde(flatten)]
        proxy_tls: ProxyTls,
        /// The `tls_*` keys: certificates, the admin API, and all outgoing connections.
        #[serde(flatten)]
        tls: codis_runtime::tls::Options,
        /// The permissions of Unix sockets, in octal; empty leaves them to the umask of the
        /// process.
        proxy_unix_mode: String => text(octal),
        /// The socket path through which a successor, started with `--takeover`, receives the
        /// listening sockets; empty disables handover.
        proxy_handover: String => any_text(),
        /// The delay between a shutdown request, which makes `/ready` fail, and closing the
        /// listener.
        drain_delay: TimeSpan = seconds(0) => span(ZERO..=DRAIN_MAX),
        /// How long clients with requests in progress are served after that.
        drain_timeout: TimeSpan = seconds(5) => span(ZERO..=DRAIN_MAX),
        /// Service discovery: the kind of coordinator.
        jodis_name: String => any_text(),
        /// Service discovery: the coordinator's address.
        jodis_addr: String => any_text(),
        /// Service discovery: the coordinator's credentials.
        #[serde(skip)]
        jodis_auth: String => any_text(),
        /// Service discovery: how long the registration outlives the proxy.
        jodis_timeout: TimeSpan = seconds(20) => span(ZERO..),
        /// Service discovery: register under the legacy path.
        jodis_compatible: bool = false => boolean(),
        /// The twemproxy cluster whose clients also discover this proxy; empty for none.
        jodis_twemproxy: String => text(node_name),
        /// The data centre of this proxy, by which the dashboard orders replicas.
        proxy_datacenter: String => any_text(),
        /// The maximum number of concurrent sessions.
        proxy_max_clients: usize = 1000 => integer(0..),
        /// No effect: there is no garbage collector to hide buffers from.
        proxy_max_offheap_size: ByteSize = ByteSize::from_mib(1024) => bytes(NO_BYTES..),
        /// No effect: there is no garbage collector to tune.
        proxy_heap_placeholder: ByteSize = ByteSize::from_mib(256) => bytes(NO_BYTES..),
        /// How long a backend connection may be idle before it is pinged; 0 disables pings.
        backend_ping_period: TimeSpan = seconds(5) => span(ZERO..),
        /// The maximum size of a backend connection's read buffer.
        backend_recv_bufsize: ByteSize = ByteSize::from_kib(128) => bytes(NO_BYTES..),
        /// The reply timeout; 0 disables it. A read that times out is not retried.
        backend_recv_timeout: TimeSpan = seconds(30) => span(ZERO..),
        /// How many bytes are batched into one write to a backend; at least 4 kb.
        backend_send_bufsize: ByteSize = ByteSize::from_kib(128) => bytes(NO_BYTES..),
        /// How long a write to a backend may make no progress; 0 disables the timeout.
        backend_send_timeout: TimeSpan = seconds(30) => span(ZERO..),
        /// The maximum number of requests in flight on one backend connection.
        backend_max_pipeline: usize = 20480 => integer(0..),
        /// Never read from replicas.
        backend_primary_only: bool = false => boolean(),
        /// Connections per worker, master and database, opened on demand. 0 means 1.
        backend_primary_parallel: u16 = 1 => integer(0..=256),
        /// Like `backend_primary_parallel`, for servers that are not the master of any slot.
        backend_replica_parallel: u16 = 1 => integer(0..=256),
        /// TCP keepalive of backend connections; 0 disables it.
        backend_keepalive_period: TimeSpan = seconds(75) => span(ZERO..),
        /// The number of databases that clients may select.
        backend_number_databases: u16 = 16 => integer(1..),
        /// The maximum size of a session's read buffer.
        session_recv_bufsize: ByteSize = ByteSize::from_kib(128) => bytes(NO_BYTES..),
        /// How long a session may be idle; 0 disables the timeout.
        session_recv_timeout: TimeSpan = seconds(30 * 60) => span(ZERO..),
        /// No effect: replies are written as soon as they arrive.
        session_send_bufsize: ByteSize = ByteSize::from_kib(64) => bytes(NO_BYTES..),
        /// How long a client may leave replies unread; 0 disables the timeout.
        session_send_timeout: TimeSpan = seconds(30) => span(ZERO..),
        /// How many unanswered requests and unread replies a session may have before the proxy
        /// stops reading from it.
        session_max_pipeline: usize = 10000 => integer(0..),
        /// The limit on incomplete requests and unread replies of all sessions together, in bytes,
        /// not counting sessions with less than 64 kb; 0 means no limit. At the limit, a session
        /// with a large incomplete request is refused, and one with many requests in flight waits.
        /// One with more unread replies than its share (the limit divided by the number of
        /// sessions) is closed: after 1 s, after 20 ms from 9/8 of the limit, and immediately from
        /// 10/8.
        session_max_buffered: ByteSize = ByteSize::from_mib(1024) => bytes(NO_BYTES..),
        /// TCP keepalive of sessions; 0 disables it.
        session_keepalive_period: TimeSpan = seconds(75) => span(ZERO..),
        /// Close a session after an error generated by the proxy.
        session_break_on_failure: bool = false => boolean(),
        /// Close all sessions if another proxy can serve a group that this one cannot.
        session_break_on_unready: bool = false => boolean(),
        /// Serve RESP3 to clients that send `HELLO 3`; otherwise reject it as an unknown protocol.
        session_resp3: bool = true => boolean(),
        /// How to handle a request that is not split and has keys in several slots on several
        /// servers.
        proxy_cross_slot: CrossSlots = CrossSlots::Refuse
            => choice(&[("refuse", CrossSlots::Refuse), ("first", CrossSlots::First)]),
        /// The most bytes of values that one command may collect from several groups; 0 refuses it.
        proxy_cross_group_max_bytes: ByteSize = ByteSize::from_mib(1) => bytes(NO_BYTES..),
        /// How to handle a transaction with keys on several groups.
        proxy_multi: Multi = Multi::Refuse
            => choice(&[("refuse", Multi::Refuse), ("split", Multi::Split)]),
        /// Whether clients may send `FLUSHDB` and `FLUSHALL`.
        proxy_allow_flush: bool = false => boolean(),
        /// Whether clients may send `MONITOR`.
        proxy_allow_monitor: bool = false => boolean(),
        /// Whether clients may send `CLIENT KILL`, `UNBLOCK`, `PAUSE` and `UNPAUSE`.
        proxy_allow_client_kill: bool = false => boolean(),
        /// Whether the proxy answers `CLUSTER` as a Redis Cluster of one node.
        proxy_cluster_commands: bool = false => boolean(),
        /// The most clients that wait in a blocking command.
        proxy_max_blocked: usize = 20_000 => integer(0..),
        /// The most clients with subscriptions.
        proxy_max_subscribers: usize = 20_000 => integer(0..),
        /// The most memory for the keys that clients have cached.
        proxy_max_tracking_bytes: ByteSize = ByteSize::from_mib(256) => bytes(NO_BYTES..),
        /// The most bytes of messages that a client may leave unread.
        session_max_push_bytes: ByteSize = ByteSize::from_mib(32) => bytes(NO_BYTES..),
        /// The most connections to one server that serve a single client at a time.
        backend_max_exclusive: usize = 256 => integer(1..),
        /// The `notify-keyspace-events` of all masters; empty leaves their own setting.
        backend_notify_keyspace_events: String => text(event_flags),
        /// How many replicas must have a write before its client gets the reply; 0 disables
        /// waiting.
        proxy_write_ack: u16 = 0 => integer(0..=255),
        /// How long a write waits for those replicas.
        proxy_write_ack_timeout: TimeSpan = seconds(1)
            => span(TimeSpan::from_millis(10)..=seconds(60)),
        /// How long requests wait for a new master.
        ha_hold: HaHold = HaHold::Auto => span(..=HaHold::Fixed(HOLD_MAX.into())),
        /// The total memory limit of these waiting requests; 0 means no limit.
        ha_hold_bytes: ByteSize = ByteSize::from_mib(256) => bytes(NO_BYTES..),
        /// Requests that take at least this long are added to the slow log; 0 logs all, a negative
        /// value none.
        slowlog_log_slower_than: TimeSpan = TimeSpan::from_millis(10) => span(..),
        /// The capacity of the slow log.
        slowlog_max_len: usize = 128 => integer(0..=65_536),
        /// How long a request may wait for a locked slot, or for its key to migrate.
        slot_wait_timeout: TimeSpan = seconds(20) => span(ZERO..=seconds(600)),
        /// The total memory limit of requests that wait for locked and migrating slots.
        slot_wait_max_bytes: ByteSize = ByteSize::from_mib(64) => bytes(NO_BYTES..),
        /// The file that stores the routes and their epochs, so that the proxy can start while no
        /// dashboard is reachable; empty for none.
        ha_cache: String => any_text(),
        /// Serve from that file even if no sentinels confirm its masters.
        ha_cache_alone: bool = false => boolean(),
        /// After a failover, find out what became of the writes in flight.
        ha_resend: bool = true => boolean(),
        /// Reads need a lease too. See [`ReadSettings`].
        #[serde(serialize_with = "on_by_default")]
        ha_read_lease: Option<bool> => optional_boolean(),
        /// A read returns only what the in-sync set has. See [`ReadSettings`].
        #[serde(serialize_with = "on_by_default")]
        proxy_read_ack: Option<bool> => optional_boolean(),
        /// JSON reports: the URL that the overview is posted to.
        #[serde(serialize_with = "without_login")]
        metrics_report_server: String => any_text(),
        /// JSON reports: the interval.
        metrics_report_period: TimeSpan = seconds(1) => span(ZERO..),
        /// InfluxDB reports: the address.
        #[serde(serialize_with = "without_login")]
        metrics_report_influxdb_server: String => any_text(),
        /// InfluxDB reports: the interval.
        metrics_report_influxdb_period: TimeSpan = seconds(1) => span(ZERO..),
        /// InfluxDB reports: the user.
        metrics_report_influxdb_username: String => any_text(),
        /// InfluxDB reports: the password.
        #[serde(skip)]
        metrics_report_influxdb_password: String => any_text(),
        /// InfluxDB reports: the database.
        metrics_report_influxdb_database: String => any_text(),
        /// statsd reports: the address.
        #[serde(serialize_with = "without_login")]
        metrics_report_statsd_server: String => any_text(),
        /// statsd reports: the interval.
        metrics_report_statsd_period: TimeSpan = seconds(1) => span(ZERO..),
        /// statsd reports: the prefix of metric names.
        metrics_report_statsd_prefix: String => any_text(),
        /// A second input to the secret of the admin API, while `product_auth` is rotated.
        #[serde(skip)]
        product_auth_previous: String => any_text(),
        /// Send a server only as much as keeps it busy, and let the waiting clients take turns.
        backend_window: bool = true => boolean(),
        /// The host, or `host:port`, that the replies to `CLUSTER` name; empty for the address to
        /// which the client has connected.
        proxy_cluster_announce: String => text(host_or_address),
        /// The `proxy_sentinel_*` keys: the port for clients in Sentinel mode.
        #[serde(flatten)]
        proxy_sentinel: ProxySentinel,
    }
}

/// How to handle a request that is not split and has keys in several slots.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum CrossSlots {
    /// Reply with an error, since any single server would return a wrong result.
    Refuse,
    /// Send it to the server of its first key, as Codis 3.2 does.
    First,
}

/// How to handle a transaction with keys on several groups.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Multi {
    /// Reply with an error, since it cannot be atomic.
    Refuse,
    /// Run one transaction on each group.
    Split,
}

#[allow(
    clippy::ref_option,
    clippy::trivially_copy_pass_by_ref,
    reason = "serde's signature"
)]
fn on_by_default<S: serde::Serializer>(flag: &Option<bool>, out: S) -> Result<S::Ok, S::Error> {
    out.serialize_bool(flag.unwrap_or(true))
}

const fn seconds(count: i64) -> TimeSpan {
    TimeSpan::from_secs(count)
}

impl Settings {
    /// Returns the proxy's login at the servers.
    pub(crate) fn server_login(&self) -> Login {
        let (user, password) = (&self.product_auth_user, &self.product_auth_pass);
        Login::of_product(user, password, &self.product_auth)
    }

    /// Returns the settings for reads.
    #[inline]
    pub(crate) const fn reads(&self) -> ReadSettings {
        ReadSettings {
            lease: self.ha_read_lease,
            ack: self.proxy_read_ack,
        }
    }

    /// Returns true if the operator has asked that no read is ever unconfirmed.
    pub(crate) const fn demands_read_acks(&self) -> bool {
        matches!(self.proxy_read_ack, Some(true))
    }

    /// Returns true if reads may go to replicas.
    pub(crate) const fn reads_replicas(&self) -> bool {
        !self.backend_primary_only && !self.demands_read_acks()
    }

    /// Returns true if clients are users of `proxy_acl_file`.
    pub(crate) const fn has_users(&self) -> bool {
        !self.proxy_acl_file.is_empty()
    }

    /// Returns true if there are neither users nor a password of clients.
    pub(crate) const fn is_open(&self) -> bool {
        self.session_auth.is_empty() && !self.has_users()
    }

    /// Iterates over the names in `proxy_acl_script_users`.
    pub(crate) fn script_users(&self) -> impl Iterator<Item = &str> {
        let names = self.proxy_acl_script_users.split([',', ' ']);
        names.filter(|name| !name.is_empty())
    }

    /// Returns the permissions of the client socket, if they are set.
    pub(crate) fn unix_mode(&self) -> Option<u32> {
        u32::from_str_radix(&self.proxy_unix_mode, 8).ok()
    }

    /// Returns true if replicas can confirm a write before its connection times out.
    pub(crate) fn has_time_for_acks(&self) -> bool {
        let reply = self.backend_recv_timeout;
        reply <= ZERO || self.proxy_write_ack_timeout < reply
    }

    /// Returns the maximum number of connections per worker, backend and database.
    pub(crate) fn lanes(&self) -> u16 {
        self.backend_primary_parallel
            .max(self.backend_replica_parallel)
            .max(1)
    }

    /// Returns the slow log threshold in microseconds; `u64::MAX` if the slow log is disabled.
    pub(crate) fn slow_after(&self) -> u64 {
        u64::try_from(self.slowlog_log_slower_than.nanos()).map_or(u64::MAX, |nanos| nanos / 1000)
    }
}

/// Serializes a URL without its user and password.
fn without_login<S: serde::Serializer>(url: &str, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(&codis_runtime::http::without_login(url))
}

#[cfg(test)]
mod tests;
