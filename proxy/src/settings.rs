//! The settings of a proxy: the keys of Codis 3.2, and those added by Codis HA.
//!
//! Keys that tune features this proxy does not have (garbage collection, off-heap buffers) are
//! accepted and have no effect.

mod hold;
mod read;
mod tls;

use std::sync::LazyLock;

use codis_core::units::{ByteSize, TimeSpan};
use codis_runtime::peer::Login;
use serde::Serialize;

pub use hold::{Failovers, HaHold, HoldNow};
pub use read::ACKS_TOO_LATE;
pub use tls::ProxyTls;

/// All settings, valid once loaded.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Settings {
    /// The namespace; part of every secret and every monitored name.
    pub product_name: String,
    /// The password of backends, and part of the secret of the admin API.
    #[serde(skip)]
    pub product_auth: String,
    /// The proxy's ACL user at the servers; empty for `default`.
    pub product_auth_user: String,
    /// Its password; empty for `product_auth`.
    #[serde(skip)]
    pub product_auth_pass: String,
    /// The password of clients; empty disables authentication.
    #[serde(skip)]
    pub session_auth: String,
    /// A second password of clients, accepted while `session_auth` is rotated; empty for none.
    #[serde(skip)]
    pub session_auth_previous: String,
    /// A client that has to log in is closed if it has not done so after this long; 0 for never.
    pub session_auth_timeout: TimeSpan,
    /// The users of clients, in the format of Redis's `aclfile`; empty for none.
    pub proxy_acl_file: String,
    /// Limited users that may run scripts, comma-separated. A script can exceed their rights.
    pub proxy_acl_script_users: String,
    /// The ACL user for the sentinels; empty for `default`.
    pub sentinel_auth_user: String,
    /// The password of the sentinels themselves; empty for none.
    #[serde(skip)]
    pub sentinel_auth_pass: String,
    /// Where the admin API listens.
    pub admin_addr: String,
    /// The password of all HTTP ports of the product; empty for none.
    #[serde(skip)]
    pub admin_auth: String,
    /// Additional host names under which browsers may call the admin API, comma-separated.
    pub admin_hosts: String,
    /// `tcp`, `tcp4`, `tcp6`, `unix` or `unixpacket`.
    pub proto_type: String,
    /// Where clients connect: `host:port`, or a path with `unix` and `unixpacket`.
    pub proxy_addr: String,
    /// A second such address, whose database 0 is `proxy_pinned_database`; empty for none.
    pub proxy_pinned_addr: String,
    /// The pinned database that clients of `proxy_pinned_addr` use as database 0.
    pub proxy_pinned_database: u16,
    /// The `proxy_tls_*` keys: the TLS port for clients.
    #[serde(flatten)]
    pub proxy_tls: ProxyTls,
    /// The `tls_*` keys: certificates, the admin API, and all outgoing connections.
    #[serde(flatten)]
    pub tls: codis_runtime::tls::Options,
    /// The permissions of Unix sockets, in octal; empty leaves them to the umask of the process.
    pub proxy_unix_mode: String,
    /// The socket path through which a successor, started with `--takeover`, receives the listening
    /// sockets; empty disables handover.
    pub proxy_handover: String,
    /// The delay between a shutdown request, which makes `/ready` fail, and closing the listener.
    pub drain_delay: TimeSpan,
    /// How long clients with requests in progress are served after that.
    pub drain_timeout: TimeSpan,
    /// Service discovery: the kind of coordinator.
    pub jodis_name: String,
    /// Service discovery: the coordinator's address.
    pub jodis_addr: String,
    #[serde(skip)]
    /// Service discovery: the coordinator's credentials.
    pub jodis_auth: String,
    /// Service discovery: how long the registration outlives the proxy.
    pub jodis_timeout: TimeSpan,
    /// Service discovery: register under the legacy path.
    pub jodis_compatible: bool,
    /// The twemproxy cluster whose clients also discover this proxy; empty for none.
    pub jodis_twemproxy: String,
    /// The data centre of this proxy, by which the dashboard orders replicas.
    pub proxy_datacenter: String,
    /// The maximum number of concurrent sessions.
    pub proxy_max_clients: usize,
    /// No effect: there is no garbage collector to hide buffers from.
    pub proxy_max_offheap_size: ByteSize,
    /// No effect: there is no garbage collector to tune.
    pub proxy_heap_placeholder: ByteSize,
    /// How long a backend connection may be idle before it is pinged; 0 disables pings.
    pub backend_ping_period: TimeSpan,
    /// The maximum size of a backend connection's read buffer.
    pub backend_recv_bufsize: ByteSize,
    /// The reply timeout; 0 disables it. A read that times out is not retried.
    pub backend_recv_timeout: TimeSpan,
    /// How many bytes are batched into one write to a backend; at least 4 kb.
    pub backend_send_bufsize: ByteSize,
    /// How long a write to a backend may make no progress; 0 disables the timeout.
    pub backend_send_timeout: TimeSpan,
    /// The maximum number of requests in flight on one backend connection.
    pub backend_max_pipeline: usize,
    /// Never read from replicas.
    pub backend_primary_only: bool,
    /// Connections per worker, master and database, opened on demand. 0 means 1.
    pub backend_primary_parallel: u16,
    /// Like `backend_primary_parallel`, for servers that are not the master of any slot.
    pub backend_replica_parallel: u16,
    /// TCP keepalive of backend connections; 0 disables it.
    pub backend_keepalive_period: TimeSpan,
    /// The number of databases that clients may select.
    pub backend_number_databases: u16,
    /// The maximum size of a session's read buffer.
    pub session_recv_bufsize: ByteSize,
    /// How long a session may be idle; 0 disables the timeout.
    pub session_recv_timeout: TimeSpan,
    /// No effect: replies are written as soon as they arrive.
    pub session_send_bufsize: ByteSize,
    /// How long a client may leave replies unread; 0 disables the timeout.
    pub session_send_timeout: TimeSpan,
    /// How many unanswered requests and unread replies a session may have before the proxy stops
    /// reading from it.
    pub session_max_pipeline: usize,
    /// The limit on incomplete requests and unread replies of all sessions together, in bytes, not
    /// counting sessions with less than 64 kb; 0 means no limit. At the limit, a session with a
    /// large incomplete request is refused, and one with many requests in flight waits. One with
    /// more unread replies than its share (the limit divided by the number of sessions) is closed:
    /// after 1 s, after 20 ms from 9/8 of the limit, and immediately from 10/8.
    pub session_max_buffered: ByteSize,
    /// TCP keepalive of sessions; 0 disables it.
    pub session_keepalive_period: TimeSpan,
    /// Close a session after an error generated by the proxy.
    pub session_break_on_failure: bool,
    /// Serve RESP3 to clients that send `HELLO 3`; otherwise reject it as an unknown protocol.
    pub session_resp3: bool,
    /// How to handle a request that is not split and has keys in several slots on several servers.
    pub proxy_cross_slot: CrossSlots,
    /// The most bytes of values that one command may collect from several groups; 0 refuses it.
    pub proxy_cross_group_max_bytes: ByteSize,
    /// How to handle a transaction with keys on several groups.
    pub proxy_multi: Multi,
    /// Whether clients may send `FLUSHDB` and `FLUSHALL`.
    pub proxy_allow_flush: bool,
    /// Whether the proxy answers `CLUSTER` as a Redis Cluster of one node.
    pub proxy_cluster_commands: bool,
    /// The most clients that wait in a blocking command.
    pub proxy_max_blocked: usize,
    /// The most clients with subscriptions.
    pub proxy_max_subscribers: usize,
    /// The most memory for the keys that clients have cached.
    pub proxy_max_tracking_bytes: ByteSize,
    /// The most bytes of messages that a client may leave unread.
    pub session_max_push_bytes: ByteSize,
    /// The most connections to one server that serve a single client at a time.
    pub backend_max_exclusive: usize,
    /// The `notify-keyspace-events` of all masters; empty leaves their own setting.
    pub backend_notify_keyspace_events: String,
    /// How many replicas must have a write before its client gets the reply; 0 disables waiting.
    pub proxy_write_ack: u16,
    /// How long a write waits for those replicas.
    pub proxy_write_ack_timeout: TimeSpan,
    /// How long requests wait for a new master.
    pub ha_hold: HaHold,
    /// The total memory limit of these waiting requests; 0 means no limit.
    pub ha_hold_bytes: ByteSize,
    /// Requests that take at least this long are added to the slow log; 0 logs all, a negative
    /// value none.
    pub slowlog_log_slower_than: TimeSpan,
    /// The capacity of the slow log, 0..=65536.
    pub slowlog_max_len: usize,
    /// How long a request may wait for a locked slot, or for its key to migrate.
    pub slot_wait_timeout: TimeSpan,
    /// The total memory limit of requests that wait for locked and migrating slots.
    pub slot_wait_max_bytes: ByteSize,
    /// The file that stores the routes and their epochs, so that the proxy can start while no
    /// dashboard is reachable; empty for none.
    pub ha_cache: String,
    /// Serve from that file even if no sentinels confirm its masters.
    pub ha_cache_alone: bool,
    /// Reads need a lease too.
    pub ha_read_lease: bool,
    /// JSON reports: the URL that the overview is posted to.
    #[serde(serialize_with = "without_login")]
    pub metrics_report_server: String,
    /// JSON reports: the interval.
    pub metrics_report_period: TimeSpan,
    /// InfluxDB reports: the address.
    #[serde(serialize_with = "without_login")]
    pub metrics_report_influxdb_server: String,
    /// InfluxDB reports: the interval.
    pub metrics_report_influxdb_period: TimeSpan,
    /// InfluxDB reports: the user.
    pub metrics_report_influxdb_username: String,
    /// InfluxDB reports: the password.
    #[serde(skip)]
    pub metrics_report_influxdb_password: String,
    /// InfluxDB reports: the database.
    pub metrics_report_influxdb_database: String,
    /// statsd reports: the address.
    #[serde(serialize_with = "without_login")]
    pub metrics_report_statsd_server: String,
    /// statsd reports: the interval.
    pub metrics_report_statsd_period: TimeSpan,
    /// statsd reports: the prefix of metric names.
    pub metrics_report_statsd_prefix: String,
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

const fn seconds(count: i64) -> TimeSpan {
    TimeSpan::from_secs(count)
}

/// The defaults for keys that a file omits.
static DEFAULTS: LazyLock<Settings> = LazyLock::new(|| Settings {
    product_name: "codis-demo".to_owned(),
    product_auth: String::new(),
    product_auth_user: String::new(),
    product_auth_pass: String::new(),
    session_auth: String::new(),
    session_auth_previous: String::new(),
    session_auth_timeout: seconds(60),
    proxy_acl_file: String::new(),
    proxy_acl_script_users: String::new(),
    sentinel_auth_user: String::new(),
    sentinel_auth_pass: String::new(),
    admin_addr: "0.0.0.0:11080".to_owned(),
    admin_auth: String::new(),
    admin_hosts: String::new(),
    proto_type: "tcp4".to_owned(),
    proxy_addr: "0.0.0.0:19000".to_owned(),
    proxy_pinned_addr: String::new(),
    proxy_pinned_database: 1,
    proxy_tls: ProxyTls::default(),
    tls: codis_runtime::tls::Options::default(),
    proxy_unix_mode: String::new(),
    proxy_handover: String::new(),
    drain_delay: seconds(0),
    drain_timeout: seconds(5),
    jodis_name: String::new(),
    jodis_addr: String::new(),
    jodis_auth: String::new(),
    jodis_timeout: seconds(20),
    jodis_compatible: false,
    jodis_twemproxy: String::new(),
    proxy_datacenter: String::new(),
    proxy_max_clients: 1000,
    proxy_max_offheap_size: ByteSize::from_mib(1024),
    proxy_heap_placeholder: ByteSize::from_mib(256),
    backend_ping_period: seconds(5),
    backend_recv_bufsize: ByteSize::from_kib(128),
    backend_recv_timeout: seconds(30),
    backend_send_bufsize: ByteSize::from_kib(128),
    backend_send_timeout: seconds(30),
    backend_max_pipeline: 20480,
    backend_primary_only: false,
    backend_primary_parallel: 1,
    backend_replica_parallel: 1,
    backend_keepalive_period: seconds(75),
    backend_number_databases: 16,
    session_recv_bufsize: ByteSize::from_kib(128),
    session_recv_timeout: seconds(30 * 60),
    session_send_bufsize: ByteSize::from_kib(64),
    session_send_timeout: seconds(30),
    session_max_pipeline: 10000,
    session_max_buffered: ByteSize::from_mib(1024),
    session_keepalive_period: seconds(75),
    session_break_on_failure: false,
    session_resp3: true,
    proxy_cross_slot: CrossSlots::Refuse,
    proxy_cross_group_max_bytes: ByteSize::from_mib(1),
    proxy_multi: Multi::Refuse,
    proxy_allow_flush: false,
    proxy_cluster_commands: false,
    proxy_max_blocked: 20_000,
    proxy_max_subscribers: 20_000,
    proxy_max_tracking_bytes: ByteSize::from_mib(256),
    session_max_push_bytes: ByteSize::from_mib(32),
    backend_max_exclusive: 256,
    backend_notify_keyspace_events: String::new(),
    proxy_write_ack: 0,
    proxy_write_ack_timeout: seconds(1),
    ha_hold: HaHold::Auto,
    ha_hold_bytes: ByteSize::from_mib(256),
    slowlog_log_slower_than: TimeSpan::from_millis(10),
    slowlog_max_len: 128,
    slot_wait_timeout: seconds(10),
    slot_wait_max_bytes: ByteSize::from_mib(64),
    ha_cache: String::new(),
    ha_cache_alone: false,
    ha_read_lease: false,
    metrics_report_server: String::new(),
    metrics_report_period: seconds(1),
    metrics_report_influxdb_server: String::new(),
    metrics_report_influxdb_period: seconds(1),
    metrics_report_influxdb_username: String::new(),
    metrics_report_influxdb_password: String::new(),
    metrics_report_influxdb_database: String::new(),
    metrics_report_statsd_server: String::new(),
    metrics_report_statsd_period: seconds(1),
    metrics_report_statsd_prefix: String::new(),
});

impl Default for Settings {
    fn default() -> Self {
        DEFAULTS.clone()
    }
}

impl Settings {
    /// Returns the proxy's login at the servers.
    pub fn server_login(&self) -> Login {
        let (user, password) = (&self.product_auth_user, &self.product_auth_pass);
        Login::of_product(user, password, &self.product_auth)
    }

    /// Returns true if clients are users of `proxy_acl_file`.
    pub const fn has_users(&self) -> bool {
        !self.proxy_acl_file.is_empty()
    }

    /// Returns true if there are neither users nor a password of clients.
    pub const fn is_open(&self) -> bool {
        self.session_auth.is_empty() && !self.has_users()
    }

    /// Iterates over the names in `proxy_acl_script_users`.
    pub fn script_users(&self) -> impl Iterator<Item = &str> {
        let names = self.proxy_acl_script_users.split([',', ' ']);
        names.filter(|name| !name.is_empty())
    }

    /// Returns the permissions of the client socket, if they are set.
    pub fn unix_mode(&self) -> Option<u32> {
        u32::from_str_radix(&self.proxy_unix_mode, 8).ok()
    }

    /// Returns true if replicas can confirm a write before its connection times out.
    pub fn has_time_for_acks(&self) -> bool {
        let reply = self.backend_recv_timeout;
        reply <= TimeSpan::from_nanos(0) || self.proxy_write_ack_timeout < reply
    }

    /// Returns the maximum number of connections per worker, backend and database.
    pub fn lanes(&self) -> u16 {
        self.backend_primary_parallel
            .max(self.backend_replica_parallel)
            .max(1)
    }

    /// Returns the slow log threshold in microseconds; `u64::MAX` if the slow log is disabled.
    pub fn slow_after(&self) -> u64 {
        u64::try_from(self.slowlog_log_slower_than.nanos()).map_or(u64::MAX, |nanos| nanos / 1000)
    }

    /// Returns the settings as a loadable file, without passwords.
    pub fn to_toml(&self) -> String {
        let mut out = String::new();
        if let Ok(serde_json::Value::Object(members)) = serde_json::to_value(self) {
            for (key, value) in members {
                out.push_str(&format!("{key} = {value}\n"));
            }
        }
        out
    }
}

/// Serializes a URL without its user and password.
fn without_login<S: serde::Serializer>(url: &str, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(&codis_runtime::http::without_login(url))
}

#[cfg(test)]
mod tests;
