//! The daemons of a bed with default settings, for tests to adjust and start.

use std::path::Path;

use super::{Bed, Spec, neighbour};
use crate::process::local;

impl Bed {
    /// A server that stores nothing on disk.
    pub fn redis_spec(&self, port: u16) -> Spec {
        let dir = self.path(&format!("redis-{port}"));
        Spec::server("redis-server", dir, &local(port)).in_memory()
    }

    /// A sentinel from `binary`, `codis-sentinel` or `redis-sentinel`.
    pub fn sentinel_spec(&self, binary: &Path, port: u16) -> Spec {
        let dir = self.path(&format!("sentinel-{port}"));
        Spec::sentinel(binary, dir, &local(port)).unprotected()
    }

    /// A proxy with [`Bed::proxy_settings`].
    pub fn proxy_spec(&self, admin: u16, data: u16) -> Spec {
        let (program, dir) = (
            neighbour("codis-proxy"),
            self.path(&format!("proxy-{admin}")),
        );
        Spec::proxy(program, dir, &self.product, local(data), local(admin))
            .lines(&self.proxy_settings)
    }

    /// A dashboard on the bed's store.
    pub fn dashboard_spec(&self, ip: &str, port: u16) -> Spec {
        let (program, dir) = (
            neighbour("codis-dashboard"),
            self.path(&format!("dashboard-{port}")),
        );
        Spec::dashboard(program, dir, &self.product, format!("{ip}:{port}"))
            .coordinator("filesystem", self.path("store").display())
    }

    /// A web front end.
    pub fn front_end_spec(&self, port: u16) -> Spec {
        let dir = self.path(&format!("fe-{port}"));
        Spec::front_end(neighbour("codis-fe"), dir, local(port))
    }
}
