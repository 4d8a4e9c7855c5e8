//! Detects a folder that systemd deletes when the service stops.

use std::path::Path;

/// Refuses a folder in the private `/tmp` or `/var/tmp` of a unit with `PrivateTmp`.
pub(crate) fn check_lasting(folder: &Path) -> anyhow::Result<()> {
    let mounts = std::fs::read_to_string("/proc/self/mountinfo").unwrap_or_default();
    let existing = folder.ancestors().find_map(|path| path.canonicalize().ok());
    anyhow::ensure!(
        !existing.is_some_and(|path| is_private(&mounts, &path)),
        "{} is a private temporary folder of this service, which systemd deletes at its stop: \
         choose a target outside /tmp and /var/tmp, such as /var/backups/codis",
        folder.display()
    );
    Ok(())
}

/// Each line has a folder of a file system in its fourth word, and its mount point in the fifth.
fn is_private(mounts: &str, path: &Path) -> bool {
    let mounts = mounts.lines().filter_map(|line| {
        let mut words = line.split(' ').skip(3);
        words.next().zip(words.next())
    });
    // Of two mounts at one place, the last one is visible.
    let nearest =
        (mounts.filter(|(_, point)| path.starts_with(point))).max_by_key(|(_, point)| point.len());
    nearest.is_some_and(|(root, _)| root.contains("/systemd-private-"))
}
