//! Processes that end with the test, their ports, and where their programs are.

use std::fs::File;
use std::net::TcpListener;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

pub use codis_cluster::probe::Probe;
pub use codis_cluster::process::{Process, Signal, signal};
pub use codis_cluster::spec::Spec;
use codis_core::addr::Addr;
use rustix::fs::{FlockOperation, flock};
use rustix::process::getuid;

/// The address of `port` on 127.0.0.1.
pub fn local(port: u16) -> Addr {
    Addr::new("127.0.0.1", port)
}

/// A port of this host that no process listens on.
pub fn free_port() -> u16 {
    loop {
        let port = next_port();
        if TcpListener::bind(("127.0.0.1", port)).is_ok() {
            return port;
        }
    }
}

/// Test processes run in parallel and bind their ports only later, so they share a counter. The
/// range ends below the ports that the kernel picks for connections.
fn next_port() -> u16 {
    const PORTS: std::ops::Range<u16> = 10_000..32_000;
    let counter = format!("/tmp/codis-test-ports-{}", getuid().as_raw());
    let mut options = File::options();
    let options = options.read(true).write(true).create(true).truncate(false);
    let file = options.open(counter).unwrap();
    flock(&file, FlockOperation::LockExclusive).unwrap();
    let mut number = [0; 2];
    file.read_at(&mut number, 0).unwrap();
    let next = u16::from_le_bytes(number).saturating_add(1);
    let port = if PORTS.contains(&next) {
        next
    } else {
        PORTS.start
    };
    file.write_all_at(&port.to_le_bytes(), 0).unwrap();
    port
}

/// What a script fetched into the target directory of this test.
pub fn fetched(path: &str) -> PathBuf {
    let test = std::env::current_exe().unwrap();
    test.ancestors().nth(3).unwrap().join(path)
}

/// The server of another version that `scripts/peers` fetched. If it is missing, the test is
/// reported as skipped.
pub fn peer(name: &str) -> Option<PathBuf> {
    let found = fetched("peers").join(name).join("server").canonicalize();
    if found.is_err() {
        crate::skip(&format!("{name} is missing: run `make setup`"));
    }
    found.ok()
}

/// A binary of another crate, beside this test in the target directory or in `CODIS_TEST_BIN`.
pub fn neighbour(name: &str) -> PathBuf {
    let test = std::env::current_exe().unwrap();
    let beside = test.parent().and_then(Path::parent).unwrap();
    let chosen = std::env::var_os("CODIS_TEST_BIN").map(PathBuf::from);
    let path = chosen.as_deref().unwrap_or(beside).join(name);
    assert!(
        path.exists(),
        "{} is missing: run `make build-dev` first",
        path.display()
    );
    path
}
