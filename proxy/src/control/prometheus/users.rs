//! Metrics of logins and users.

use std::fmt;
use std::sync::atomic::Ordering;

use codis_runtime::metrics::put;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::metrics::counter::ConstCounter;

use super::gauge;
use crate::control::Control;

pub(super) fn encode(control: &Control, out: &mut DescriptorEncoder<'_>) -> fmt::Result {
    let users = &control.shared.users;
    let counters = [
        ("login_failures", "Failed logins", &users.failed_logins),
        (
            "login_disconnects",
            "Connections closed for not logging in within session_auth_timeout, or for failing \
             too often",
            &users.closed_anonymous,
        ),
        (
            "acl_denials",
            "Requests that the rules of their user do not allow",
            &users.denials,
        ),
    ];
    for (name, help, counter) in counters {
        let value = counter.load(Ordering::Relaxed);
        put(out, name, help, &ConstCounter::new(value))?;
    }
    let help = "1 if proxy_acl_file cannot be loaded, so that earlier rules are in force";
    let is_stale = users.error.load().is_some();
    put(out, "acl_file_stale", help, &gauge(is_stale.into()))
}
