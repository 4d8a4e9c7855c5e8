//! Reads and validates the settings, reporting all problems at once.

use codis_core::paths::check_product_name;
use codis_core::units::{ByteSize, TimeSpan};
use codis_runtime::config::{Document, Problems};
use codis_runtime::secret::check_address;

use super::hold::HOLD_MAX;
use super::{CrossSlots, HaHold, Multi, Settings};
use crate::control::report;

/// The lower bound of durations.
const ZERO: TimeSpan = TimeSpan::from_nanos(0);
/// The lower bound of sizes.
const NOTHING: ByteSize = ByteSize::from_bytes(0);
/// The maximum wait for a slot.
const SLOT_WAIT_MAX: TimeSpan = TimeSpan::from_secs(600);
/// The bounds of `proxy_write_ack_timeout`.
const ACK_MIN: TimeSpan = TimeSpan::from_millis(10);
const ACK_MAX: TimeSpan = TimeSpan::from_secs(60);
/// The error for a `proxy_write_ack_timeout` that is too long.
pub const ACKS_TOO_LATE: &str =
    "expected less than backend_recv_timeout, which closes the connection";
/// The maximum duration of a drain stage, so that shutdown is always bounded.
const DRAIN_MAX: TimeSpan = TimeSpan::from_secs(3600);

/// Keys of Codis 3.0 that were renamed, with their current names.
const RENAMED: [(&str, &str); 2] = [
    ("session_max_timeout", "session_recv_timeout"),
    ("session_max_bufsize", "session_recv_bufsize"),
];

const NO_JODIS_IN_DIRECTORY: &str = "the filesystem store does not remove records of dead \
                                     proxies: use zookeeper or etcd, or leave jodis_name and \
                                     jodis_addr empty";

impl Settings {
    /// Reads all keys of a document.
    ///
    /// # Errors
    /// Returns all problems that were found.
    pub fn read(mut doc: Document) -> Result<Self, Problems> {
        let mut s = Self::default();
        let d = &mut doc;
        d.text("product_name", &mut s.product_name, |name| {
            check_product_name(name).map_err(|error| error.to_string())
        });
        d.text("admin_addr", &mut s.admin_addr, not_empty);
        d.text("proto_type", &mut s.proto_type, transport);
        d.text("proxy_addr", &mut s.proxy_addr, not_empty);
        d.text("proxy_unix_mode", &mut s.proxy_unix_mode, octal);
        d.text("sentinel_auth_user", &mut s.sentinel_auth_user, one_word);
        d.text("jodis_twemproxy", &mut s.jodis_twemproxy, node_name);
        let flags = &mut s.backend_notify_keyspace_events;
        d.text("backend_notify_keyspace_events", flags, event_flags);
        s.read_server_login(d);
        s.read_texts(d);
        s.read_sizes(d);
        s.read_spans(d);
        s.read_numbers(d);
        s.read_pinned_listener(d);
        s.read_tls(d);
        s.read_users(d);
        match (s.jodis_name.as_str(), s.jodis_addr.is_empty()) {
            ("", true) => {}
            (_, true) => d.problem("jodis_addr", "required when jodis_name is set"),
            (name, false) => match codis_coordinator::backend(name) {
                Some(kind) if kind.has_sessions => {}
                Some(_) => d.problem("jodis_name", NO_JODIS_IN_DIRECTORY),
                None => d.problem("jodis_name", "expected zookeeper or etcd"),
            },
        }
        if let Err(error) = check_address("it", &s.jodis_addr) {
            d.problem("jodis_addr", error);
        }
        if !s.jodis_twemproxy.is_empty() && !["zookeeper", "zk"].contains(&s.jodis_name.as_str()) {
            let text = "clients of twemproxy read ZooKeeper: set jodis_name = \"zookeeper\" too";
            d.problem("jodis_twemproxy", text);
        }
        if !s.sentinel_auth_user.is_empty() && s.sentinel_auth_pass.is_empty() {
            let text = "a user needs a password: set sentinel_auth_pass too";
            d.problem("sentinel_auth_user", text);
        }
        if s.proxy_write_ack > 0 && !s.has_time_for_acks() {
            d.problem("proxy_write_ack_timeout", ACKS_TOO_LATE);
        }
        for (old, new) in RENAMED {
            if d.has(old) {
                d.ignore(old);
                d.doubt(
                    old,
                    format!("it has no effect: the key is called \"{new}\""),
                );
            }
        }
        for (key, why) in report::doubts(&s) {
            d.doubt(key, why);
        }
        doc.finish()?;
        Ok(s)
    }

    fn read_server_login(&mut self, d: &mut Document) {
        d.text("product_auth", &mut self.product_auth, |_| Ok(()));
        d.text("product_auth_user", &mut self.product_auth_user, one_word);
        d.text("product_auth_pass", &mut self.product_auth_pass, |_| Ok(()));
        if self.server_login().lacks_password() {
            let text = "a user needs a password: set product_auth_pass too";
            d.problem("product_auth_user", text);
        }
    }

    fn read_pinned_listener(&mut self, d: &mut Document) {
        d.text("proxy_pinned_addr", &mut self.proxy_pinned_addr, |_| Ok(()));
        d.integer(
            "proxy_pinned_database",
            &mut self.proxy_pinned_database,
            1..,
        );
        let addr = &self.proxy_pinned_addr;
        if addr.is_empty() {
            return;
        }
        // With port 0 each listener gets a port of its own.
        if [&self.proxy_addr, &self.admin_addr].contains(&addr) && !addr.ends_with(":0") {
            let text = "expected an address other than proxy_addr and admin_addr";
            d.problem("proxy_pinned_addr", text);
        }
        let databases = self.backend_number_databases;
        if self.proxy_pinned_database >= databases {
            let text = format!("expected less than backend_number_databases, which is {databases}");
            d.problem("proxy_pinned_database", text);
        }
    }

    fn read_users(&mut self, d: &mut Document) {
        let timeout = &mut self.session_auth_timeout;
        d.span("session_auth_timeout", timeout, ZERO..);
        d.text("proxy_acl_file", &mut self.proxy_acl_file, |_| Ok(()));
        let names = &mut self.proxy_acl_script_users;
        d.text("proxy_acl_script_users", names, |_| Ok(()));
        if !self.proxy_acl_script_users.is_empty() && !self.has_users() {
            let text = "there are no users: set proxy_acl_file too";
            d.problem("proxy_acl_script_users", text);
        }
    }

    fn read_texts(&mut self, d: &mut Document) {
        let texts = [
            ("session_auth", &mut self.session_auth),
            ("session_auth_previous", &mut self.session_auth_previous),
            ("sentinel_auth_pass", &mut self.sentinel_auth_pass),
            ("admin_auth", &mut self.admin_auth),
            ("admin_hosts", &mut self.admin_hosts),
            ("jodis_name", &mut self.jodis_name),
            ("jodis_addr", &mut self.jodis_addr),
            ("jodis_auth", &mut self.jodis_auth),
            ("proxy_datacenter", &mut self.proxy_datacenter),
            ("proxy_handover", &mut self.proxy_handover),
            ("ha_cache", &mut self.ha_cache),
            ("metrics_report_server", &mut self.metrics_report_server),
            (
                "metrics_report_influxdb_server",
                &mut self.metrics_report_influxdb_server,
            ),
            (
                "metrics_report_influxdb_username",
                &mut self.metrics_report_influxdb_username,
            ),
            (
                "metrics_report_influxdb_password",
                &mut self.metrics_report_influxdb_password,
            ),
            (
                "metrics_report_influxdb_database",
                &mut self.metrics_report_influxdb_database,
            ),
            (
                "metrics_report_statsd_server",
                &mut self.metrics_report_statsd_server,
            ),
            (
                "metrics_report_statsd_prefix",
                &mut self.metrics_report_statsd_prefix,
            ),
        ];
        for (key, into) in texts {
            d.text(key, into, |_| Ok(()));
        }
    }

    fn read_sizes(&mut self, d: &mut Document) {
        let sizes = [
            ("proxy_max_offheap_size", &mut self.proxy_max_offheap_size),
            ("proxy_heap_placeholder", &mut self.proxy_heap_placeholder),
            ("backend_recv_bufsize", &mut self.backend_recv_bufsize),
            ("backend_send_bufsize", &mut self.backend_send_bufsize),
            ("session_recv_bufsize", &mut self.session_recv_bufsize),
            ("session_send_bufsize", &mut self.session_send_bufsize),
            ("session_max_buffered", &mut self.session_max_buffered),
            ("slot_wait_max_bytes", &mut self.slot_wait_max_bytes),
            ("session_max_push_bytes", &mut self.session_max_push_bytes),
            (
                "proxy_max_tracking_bytes",
                &mut self.proxy_max_tracking_bytes,
            ),
            (
                "proxy_cross_group_max_bytes",
                &mut self.proxy_cross_group_max_bytes,
            ),
            ("ha_hold_bytes", &mut self.ha_hold_bytes),
        ];
        for (key, into) in sizes {
            d.bytes(key, into, NOTHING..);
        }
    }

    fn read_spans(&mut self, d: &mut Document) {
        let spans = [
            ("jodis_timeout", &mut self.jodis_timeout),
            ("backend_ping_period", &mut self.backend_ping_period),
            ("backend_recv_timeout", &mut self.backend_recv_timeout),
            ("backend_send_timeout", &mut self.backend_send_timeout),
            (
                "backend_keepalive_period",
                &mut self.backend_keepalive_period,
            ),
            ("session_recv_timeout", &mut self.session_recv_timeout),
            ("session_send_timeout", &mut self.session_send_timeout),
            (
                "session_keepalive_period",
                &mut self.session_keepalive_period,
            ),
            ("metrics_report_period", &mut self.metrics_report_period),
            (
                "metrics_report_influxdb_period",
                &mut self.metrics_report_influxdb_period,
            ),
            (
                "metrics_report_statsd_period",
                &mut self.metrics_report_statsd_period,
            ),
        ];
        for (key, into) in spans {
            d.span(key, into, ZERO..);
        }
        d.span("drain_delay", &mut self.drain_delay, ZERO..=DRAIN_MAX);
        d.span("drain_timeout", &mut self.drain_timeout, ZERO..=DRAIN_MAX);
        d.span(
            "ha_hold",
            &mut self.ha_hold,
            ..=HaHold::Fixed(HOLD_MAX.into()),
        );
        d.span(
            "slowlog_log_slower_than",
            &mut self.slowlog_log_slower_than,
            ..,
        );
        d.span(
            "proxy_write_ack_timeout",
            &mut self.proxy_write_ack_timeout,
            ACK_MIN..=ACK_MAX,
        );
        d.span(
            "slot_wait_timeout",
            &mut self.slot_wait_timeout,
            ZERO..=SLOT_WAIT_MAX,
        );
    }

    fn read_numbers(&mut self, d: &mut Document) {
        d.integer("proxy_max_clients", &mut self.proxy_max_clients, 0..);
        d.integer("backend_max_pipeline", &mut self.backend_max_pipeline, 0..);
        d.integer(
            "backend_primary_parallel",
            &mut self.backend_primary_parallel,
            0..=256,
        );
        d.integer(
            "backend_replica_parallel",
            &mut self.backend_replica_parallel,
            0..=256,
        );
        d.integer(
            "backend_number_databases",
            &mut self.backend_number_databases,
            1..,
        );
        d.integer("session_max_pipeline", &mut self.session_max_pipeline, 0..);
        let cross_slots = [("refuse", CrossSlots::Refuse), ("first", CrossSlots::First)];
        d.choice("proxy_cross_slot", &mut self.proxy_cross_slot, &cross_slots);
        let multi = [("refuse", Multi::Refuse), ("split", Multi::Split)];
        d.choice("proxy_multi", &mut self.proxy_multi, &multi);
        d.boolean("proxy_allow_flush", &mut self.proxy_allow_flush);
        d.boolean("proxy_cluster_commands", &mut self.proxy_cluster_commands);
        d.integer("proxy_max_blocked", &mut self.proxy_max_blocked, 0..);
        d.integer(
            "proxy_max_subscribers",
            &mut self.proxy_max_subscribers,
            0..,
        );
        d.integer(
            "backend_max_exclusive",
            &mut self.backend_max_exclusive,
            1..,
        );
        d.integer("proxy_write_ack", &mut self.proxy_write_ack, 0..=255);
        d.integer("slowlog_max_len", &mut self.slowlog_max_len, 0..=65_536);
        d.boolean("ha_cache_alone", &mut self.ha_cache_alone);
        d.boolean("ha_read_lease", &mut self.ha_read_lease);
        d.boolean("jodis_compatible", &mut self.jodis_compatible);
        d.boolean("backend_primary_only", &mut self.backend_primary_only);
        d.boolean(
            "session_break_on_failure",
            &mut self.session_break_on_failure,
        );
        d.boolean("session_resp3", &mut self.session_resp3);
    }
}

/// Validates the name of one node of a ZooKeeper path; empty means none.
fn node_name(text: &str) -> Result<(), String> {
    let is_odd = |c: char| c == '/' || c.is_whitespace() || c.is_control();
    if matches!(text, "." | "..") || text.contains(is_odd) {
        Err("expected the NAME of /redis/proxy/NAME".to_owned())
    } else {
        Ok(())
    }
}

fn not_empty(text: &str) -> Result<(), String> {
    if text.is_empty() {
        Err("expected host:port, or a path for a Unix socket".to_owned())
    } else {
        Ok(())
    }
}

fn one_word(text: &str) -> Result<(), String> {
    if text.contains(char::is_whitespace) {
        Err("expected the name of one user, without spaces".to_owned())
    } else {
        Ok(())
    }
}

/// The servers decide which letters they know.
fn event_flags(text: &str) -> Result<(), String> {
    let is_flag = |flag: char| flag.is_ascii_alphabetic() || flag == '$';
    if text.is_empty() || (text.chars().all(is_flag) && text.contains(['K', 'E'])) {
        Ok(())
    } else {
        Err("expected flags of notify-keyspace-events that include K or E, such as \"Ex\"".into())
    }
}

fn transport(text: &str) -> Result<(), String> {
    match text {
        "tcp" | "tcp4" | "tcp6" | "unix" | "unixpacket" => Ok(()),
        _ => Err(format!(
            "unknown transport \"{text}\": expected tcp, tcp4, tcp6, unix or unixpacket"
        )),
    }
}

fn octal(text: &str) -> Result<(), String> {
    match u32::from_str_radix(text, 8) {
        Ok(mode) if mode <= 0o777 => Ok(()),
        Err(_) if text.is_empty() => Ok(()),
        Ok(_) | Err(_) => Err(format!(
            "invalid permissions \"{text}\": expected octal digits such as \"0770\", or an empty \
             string"
        )),
    }
}
