//! The cache file, which lets a proxy start while no dashboard is reachable.
//!
//! It is written after each route change: to a temporary file that is synced and renamed. Its first
//! line holds a checksum, so a damaged file is detected and not used. A starting proxy immediately
//! uses the file's epochs as a floor, regardless of what fills its slots. It serves from the file's
//! routes only if no dashboard has filled slots meanwhile, and a majority of the sentinels listed
//! in the file has confirmed the master of each group.

use std::fs::{self, File};
use std::io::{self};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use anyhow::{Context, bail, ensure};
use codis_core::json;
use codis_runtime::shutdown::Shutdown;
use sha2::{Digest, Sha256};

use super::Control;
use super::snapshot::Snapshot;

/// What the first line begins with; the checksum of the rest follows.
const MAGIC: &str = "codis-proxy routes 1 ";
/// The largest file that is read.
const FILE_BYTES_MAX: u64 = 16 * 1024 * 1024;
/// The minimum interval between writes.
const WRITE_PAUSE: Duration = Duration::from_millis(100);
/// The pause before a write that failed is retried.
const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// How long a dashboard has to fill the slots before the file is used.
const DASHBOARD_MAX: Duration = Duration::from_secs(2);
/// How often a proxy logs that it is waiting for sentinels.
const LOG_EVERY: Duration = Duration::from_secs(10);

/// Reads the file; `None` when there is none.
///
/// # Errors
/// It cannot be read, is damaged, or belongs to another product.
pub(crate) fn load(path: &Path, product: &str) -> anyhow::Result<Option<Snapshot>> {
    let file = match File::open(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        opened => opened.with_context(|| format!("open {}", path.display()))?,
    };
    let size = file.metadata().map_or(0, |meta| meta.len());
    let read = || {
        ensure!(size <= FILE_BYTES_MAX, "the file is larger than 16 MiB");
        let snapshot = decode(&fs::read(path)?)?;
        ensure!(
            snapshot.product == product,
            "the file belongs to cluster {}, this proxy to {product}",
            snapshot.product
        );
        Ok(snapshot)
    };
    let name = || format!("cannot use the routes in {}", path.display());
    read().with_context(name).map(Some)
}

fn encode(snapshot: &Snapshot) -> Vec<u8> {
    let body = json::encode(snapshot);
    let mut out = format!("{MAGIC}{}\n", checksum(&body)).into_bytes();
    out.extend_from_slice(&body);
    out
}

fn decode(bytes: &[u8]) -> anyhow::Result<Snapshot> {
    let Some(end) = bytes.iter().position(|byte| *byte == b'\n') else {
        bail!("the file has no first line");
    };
    let (head, body) = (&bytes[..end], &bytes[end + 1..]);
    let stored = head
        .strip_prefix(MAGIC.as_bytes())
        .context("the file does not start like a routes file of codis-proxy")?;
    ensure!(
        stored == checksum(body).as_bytes(),
        "the file is damaged: its checksum does not match"
    );
    Ok(json::decode(body)?)
}

fn checksum(body: &[u8]) -> String {
    hex::encode(Sha256::digest(body))
}

/// Writes the file so that a crash leaves the old or the new one.
fn store(path: &Path, bytes: &[u8]) -> io::Result<()> {
    codis_runtime::file::replace(path, bytes, codis_runtime::file::SHARED, |_| Ok(()))
}

/// Keeps the file up to date until the process stops.
pub(crate) async fn keep(control: Arc<Control>, path: PathBuf, shutdown: Shutdown) {
    let mut written = None;
    let mut failing = false;
    let mut ending = false;
    while !ending {
        tokio::select! {
            () = control.changed.notified() => {}
            () = tokio::time::sleep(RETRY_PAUSE), if failing => {}
            () = shutdown.requested() => ending = true,
        }
        // After a handover the file belongs to the successor.
        if control.shared.handed_over.load(Ordering::Relaxed) {
            return;
        }
        let snapshot = control.snapshot();
        // An empty table must not overwrite a filled one.
        if !snapshot.has_routes() {
            continue;
        }
        let snapshot = Arc::new(snapshot);
        if written.as_ref() == Some(&snapshot) {
            continue;
        }
        // The encoding must not delay this thread, which renews the leases and applies fills.
        let (to, saved) = (path.clone(), snapshot.clone());
        let stored = tokio::task::spawn_blocking(move || store(&to, &encode(&saved))).await;
        match stored.unwrap_or_else(|error| Err(io::Error::other(error))) {
            Ok(()) => {
                let has_leases = snapshot.layout.is_some();
                written = Some(snapshot);
                control.is_fence_cached.store(has_leases, Ordering::Relaxed);
                failing = false;
            }
            Err(error) if !failing => {
                failing = true;
                let path = path.display();
                tracing::error!(%path, %error, "cannot write the routes to ha_cache");
            }
            Err(_) => {}
        }
        if !ending {
            tokio::time::sleep(WRITE_PAUSE).await;
        }
    }
}

/// Serves from the file's routes, unless a dashboard fills slots before its masters are confirmed.
///
/// # Errors
/// A slot of the file cannot be applied.
pub(crate) async fn serve(control: Arc<Control>, snapshot: Snapshot) -> anyhow::Result<()> {
    tokio::time::sleep(DASHBOARD_MAX).await;
    if control.is_filled() {
        return Ok(());
    }
    if !control.settings().ha_cache_alone {
        if snapshot.sentinels.is_empty() {
            tracing::warn!(
                "waiting for a dashboard: ha_cache lists no sentinels that could confirm its \
                 routes; ha_cache_alone = true uses them without confirmation"
            );
            return Ok(());
        }
        control.watch(snapshot.sentinels.clone());
        wait_for_masters(&control, &snapshot).await;
    } else if snapshot.layout.is_some() {
        // Writes need the leases of these sentinels.
        control.watch(snapshot.sentinels.clone());
    }
    if control.restore(&snapshot).await.context("use ha_cache")? {
        control.start();
        tracing::warn!("serving with the routes in ha_cache until a dashboard fills the slots");
    }
    Ok(())
}

/// Waits until a majority of the sentinels has named a master for each group that owns slots.
async fn wait_for_masters(control: &Control, snapshot: &Snapshot) {
    let owners = snapshot.owners();
    let mut confirmed = control.confirmed.subscribe();
    loop {
        let all = confirmed.wait_for(|groups| owners.is_subset(groups));
        if tokio::time::timeout(LOG_EVERY, all).await.is_ok() || control.is_filled() {
            return;
        }
        let missing: Vec<_> = owners
            .difference(&control.confirmed.borrow())
            .copied()
            .collect();
        tracing::warn!(
            groups = ?missing,
            "waiting: no dashboard has filled the slots, and no majority of the sentinels listed \
             in ha_cache has confirmed the masters of these groups"
        );
    }
}

#[cfg(test)]
mod tests {
    use codis_core::api::Slot;

    use super::*;

    fn snapshot() -> Snapshot {
        Snapshot {
            product: "demo".to_owned(),
            online: true,
            slots: vec![Slot {
                id: 7,
                backend_addr: "127.0.0.1:1".to_owned(),
                backend_addr_group_id: 3,
                ..Slot::default()
            }],
            ..Snapshot::default()
        }
    }

    #[test]
    fn what_is_written_is_read_again() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("routes");
        assert_eq!(load(&path, "demo").unwrap(), None);
        store(&path, &encode(&snapshot())).unwrap();
        let read = load(&path, "demo").unwrap().unwrap();
        assert_eq!(read, snapshot());
        assert_eq!(read.owners(), [3].into());
        let error = format!("{:#}", load(&path, "other").unwrap_err());
        assert!(error.contains("belongs to cluster demo"), "{error}");
    }

    #[test]
    fn any_damage_is_noticed() {
        let good = encode(&snapshot());
        for at in 0..good.len() {
            let mut bad = good.clone();
            bad[at] ^= 1;
            assert!(decode(&bad).is_err(), "byte {at}");
            assert!(decode(&good[..at]).is_err(), "cut at {at}");
        }
        assert!(decode(b"").is_err());
    }
}
