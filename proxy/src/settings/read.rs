//! Reads the settings and checks the rules that span several keys.

use codis_core::guard::Reads;
use codis_runtime::config::{Document, Problems};
use codis_runtime::secret::check_address;

use super::Settings;
use crate::control::report;

/// The error for a `proxy_write_ack_timeout` that is too long.
pub(crate) const ACKS_TOO_LATE: &str =
    "expected less than backend_recv_timeout, which closes the connection";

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
        let mut settings = Self::read_own(&mut doc);
        let mut port = settings.proxy_sentinel.clone();
        port.read(&mut doc, &settings);
        settings.proxy_sentinel = port;
        doc.finish()?;
        Ok(settings)
    }

    fn read_own(d: &mut Document) -> Self {
        let mut s = Self::default();
        s.read_keys(d);
        if s.reads().promise(true) != Reads::Confirmed {
            // The shown settings then say so.
            s.proxy_read_ack = Some(false);
        }
        s.check_server_login(d);
        s.check_pinned_listener(d);
        s.read_tls(d);
        s.check_users(d);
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
        s
    }

    fn check_server_login(&self, d: &mut Document) {
        if self.server_login().lacks_password() {
            let text = "a user needs a password: set product_auth_pass too";
            d.problem("product_auth_user", text);
        }
    }

    fn check_pinned_listener(&self, d: &mut Document) {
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

    fn check_users(&self, d: &mut Document) {
        if !self.proxy_acl_script_users.is_empty() && !self.has_users() {
            let text = "there are no users: set proxy_acl_file too";
            d.problem("proxy_acl_script_users", text);
        }
    }
}
