//! The daemons of a bed with default settings, for tests to adjust and start.
//!
//! Leases and timeouts are longer than the product's defaults, so that a process that waits for
//! the processor fails no test. A test about one of these times sets its own.

use std::path::Path;
use std::time::Duration;

use super::{Bed, Spec, neighbour};
use crate::process::local;

/// `ha_lease`. A proxy renews it after a third, so it survives a stall of two seconds. A failover
/// or a fence waits this long only for a proxy that does not answer.
pub const LEASE: Duration = Duration::from_secs(3);
/// `proxy_write_ack_timeout`.
const WRITE_ACK_TIMEOUT: &str = "20s";
/// `slot_wait_timeout`.
const SLOT_WAIT_TIMEOUT: &str = "60s";

/// The variable with which a test scales the timers of a daemon.
pub const TIMERS: &str = "CODIS_TEST_TIMERS";

/// Appends TOML lines, which replace earlier settings of their keys.
pub(super) fn overridden(spec: Spec, lines: &str) -> Spec {
    let settings = lines.lines().filter_map(|line| line.split_once('='));
    let spec = settings.fold(spec, |spec, (key, _)| spec.unset(key.trim()));
    spec.lines(lines)
}

impl Bed {
    /// A server that stores nothing on disk.
    pub fn redis_spec(&self, port: u16) -> Spec {
        let dir = self.path(&format!("redis-{port}"));
        Spec::server("redis-server", dir, &local(port)).in_memory()
    }

    /// A sentinel from `binary`, `codis-sentinel` or `redis-sentinel`.
    pub fn sentinel_spec(&self, binary: &Path, port: u16) -> Spec {
        let dir = self.path(&format!("sentinel-{port}"));
        Spec::sentinel(binary, dir, &local(port))
            .unprotected()
            .env(TIMERS, &self.timers)
    }

    /// A proxy with [`Bed::proxy_settings`].
    pub fn proxy_spec(&self, admin: u16, data: u16) -> Spec {
        let (program, dir) = (
            neighbour("codis-proxy"),
            self.path(&format!("proxy-{admin}")),
        );
        let spec = Spec::proxy(program, dir, &self.product, local(data), local(admin))
            .set("proxy_write_ack_timeout", WRITE_ACK_TIMEOUT)
            .set("slot_wait_timeout", SLOT_WAIT_TIMEOUT)
            .env(TIMERS, &self.timers);
        let spec = match self.has_defaults {
            true => spec,
            false => (spec.set_flag("ha_read_lease", false)).set_flag("proxy_read_ack", false),
        };
        overridden(spec, &self.proxy_settings)
    }

    /// A dashboard on the bed's store.
    pub fn dashboard_spec(&self, ip: &str, port: u16) -> Spec {
        let (program, dir) = (
            neighbour("codis-dashboard"),
            self.path(&format!("dashboard-{port}")),
        );
        let spec = Spec::dashboard(program, dir, &self.product, format!("{ip}:{port}"))
            .coordinator("filesystem", self.path("store").display())
            .set_duration("ha_lease", LEASE)
            .env(TIMERS, &self.timers);
        match self.has_defaults {
            true => spec,
            false => spec.set_number("proxy_write_ack", 0),
        }
    }

    /// A web front end.
    pub fn front_end_spec(&self, port: u16) -> Spec {
        let dir = self.path(&format!("fe-{port}"));
        Spec::front_end(neighbour("codis-fe"), dir, local(port))
    }
}
