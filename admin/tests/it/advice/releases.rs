//! A program that is older than the last release.

use std::io::{Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use codis_bed::product::{Bed, neighbour};

use super::operator::{admin, until_absent};

/// Relays to a sentinel, and shows it with version 0.5 while `is_old` is set.
fn with_version(target: String, is_old: Arc<AtomicBool>) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let addr = listener.local_addr().unwrap().to_string();
    let current = format!("codis_version:{}", env!("CARGO_PKG_VERSION"));
    let old = format!("{:0<1$}", "codis_version:0.5.", current.len());
    let relay = move |mut client: TcpStream| {
        let Ok(mut sentinel) = TcpStream::connect(&target) else {
            return;
        };
        let mut requests = (client.try_clone().unwrap(), sentinel.try_clone().unwrap());
        thread::spawn(move || {
            let _ = std::io::copy(&mut requests.0, &mut requests.1);
            requests.1.shutdown(Shutdown::Both)
        });
        let (is_old, current, old) = (is_old.clone(), current.clone(), old.clone());
        thread::spawn(move || {
            let mut bytes = vec![0; 1 << 16];
            while let Ok(count @ 1..) = sentinel.read(&mut bytes) {
                let mut text = String::from_utf8_lossy(&bytes[..count]).into_owned();
                if is_old.load(Ordering::Relaxed) {
                    text = text.replace(&current, &old);
                }
                let _ = client.write_all(text.as_bytes());
            }
        });
    };
    thread::spawn(move || listener.incoming().flatten().for_each(relay));
    addr
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_sentinel_that_is_too_old_is_named_until_its_upgrade() {
    let bed = Bed::new();
    let board = bed.dashboard().await;
    let sentinel = bed.sentinel(&neighbour("codis-sentinel")).await;
    let is_old = Arc::new(AtomicBool::new(true));
    let addr = with_version(sentinel.addr.clone(), is_old.clone());
    admin(&board, &format!("sentinel add {addr}"));
    let finding = board.finding("too-old").await;
    assert!(finding.summary.starts_with(&addr), "{finding:?}");
    is_old.store(false, Ordering::Relaxed);
    until_absent(&board, "too-old").await;
}
