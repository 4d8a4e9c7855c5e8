//! Test support: private addresses, processes that end with the test, a client, and waits with a
//! deadline.

use std::net::TcpListener;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

mod certs;
mod client;
mod house;
mod process;
mod quorum;

pub(crate) use certs::Certs;
pub(crate) use client::Client;
pub(crate) use codis_bed::disk::Disk;
pub(crate) use codis_bed::process::Process;
pub(crate) use house::House;
pub(crate) use process::{Sentinel, Server, start};
pub(crate) use quorum::{Kind, Quorum};

/// The timeout of every wait, long enough for a loaded machine.
pub(crate) const PATIENCE: Duration = Duration::from_secs(100);

/// Waits until a condition holds.
pub(crate) fn wait_for(what: &str, mut holds: impl FnMut() -> bool) {
    let deadline = Instant::now() + PATIENCE;
    while !holds() {
        assert!(Instant::now() < deadline, "waited in vain until {what}");
        std::thread::sleep(Duration::from_millis(5));
    }
}

/// Returns a loopback address that no other test uses, in this process or in another.
pub(crate) fn own_host() -> String {
    static NEXT: AtomicUsize = AtomicUsize::new(0);
    let number = NEXT.fetch_add(1, Ordering::Relaxed);
    let process = std::process::id() as usize % 50_000;
    format!(
        "127.{}.{}.{}",
        10 + number / 200 + process / 250 % 50,
        process % 250,
        1 + number % 200
    )
}

/// Returns a free port on `host`.
pub(crate) fn free_port(host: &str) -> u16 {
    let listener = TcpListener::bind((host, 0)).unwrap();
    listener.local_addr().unwrap().port()
}

/// Writes an executable shell script.
pub(crate) fn script(path: &std::path::Path, body: &str) {
    use std::os::unix::fs::PermissionsExt;
    std::fs::write(path, format!("#!/bin/sh\n{body}\n")).unwrap();
    std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o755)).unwrap();
}

pub(crate) use client::{field, show};
