use std::fs;
use std::path::PathBuf;

use super::*;
use crate::setup::files::render;
use crate::setup::folder::{Folder, authorities};

/// `scripts/record-release` has written these.
const RELEASES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../chaos-tests/tests/released");

fn released_folders() -> Vec<PathBuf> {
    let releases = fs::read_dir(RELEASES).unwrap();
    let kinds =
        releases.filter_map(|release| fs::read_dir(release.unwrap().path().join("init")).ok());
    Vec::from_iter(
        kinds
            .flatten()
            .map(|kind| kind.unwrap().path().join("shop")),
    )
}

#[test]
fn the_bundles_of_each_release_open_whole() {
    let folders = released_folders();
    assert!(folders.len() >= 2, "{folders:?}");
    for folder in folders.iter().map(|path| Folder::at(path)) {
        let layout = folder.layout().unwrap();
        let secrets = folder.secrets(&layout.cluster).unwrap();
        for host in &layout.cluster.hosts {
            let bundle = Bundle::load(&folder.bundle(host)).unwrap();
            assert!(bundle.layout == layout && bundle.host == *host);
            assert_eq!(bundle.issue.serial, folder.state().unwrap().serial);

            let is_needed = |secret: &Secret| secret.is_for(host, &layout);
            for secret in secrets.0.keys().copied().filter(is_needed) {
                assert_eq!(
                    bundle.secrets.get(secret),
                    secrets.get(secret),
                    "{secret:?}"
                );
            }
            let files = render(&layout, host, &bundle.secrets).unwrap().files;
            let identities = authorities(&layout.cluster).map(|authority| authority.identity);
            for identity in identities.filter(is_needed) {
                let file = files.iter().find(|file| file.path == identity.on_host());
                assert!(
                    file.unwrap().text.contains("BEGIN CERTIFICATE"),
                    "{identity:?}"
                );
            }
        }
    }
}
