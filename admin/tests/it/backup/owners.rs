//! Root writes to the folder of another user.

use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _, chown, symlink};
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use codis_bed::need;
use codis_bed::process::neighbour;

use super::{Target, product_of, say, server};
use crate::tool::{refusal, stdout};

const USER: u32 = 65_534;
const GROUP: u32 = 65_533;

/// Returns `path` and everything below it that the user does not own, or that others can read.
fn foreign(path: &Path) -> Vec<PathBuf> {
    let status = fs::symlink_metadata(path).unwrap();
    let is_own = (status.uid(), status.gid(), status.mode() & 0o77) == (USER, GROUP, 0);
    let entries = fs::read_dir(path).into_iter().flatten();
    let below = entries.flat_map(|it| foreign(&it.unwrap().path()));
    below.chain((!is_own).then(|| path.to_owned())).collect()
}

#[codis_bed::test(flavor = "multi_thread")]
async fn the_owner_of_a_folder_can_use_what_root_has_written() {
    need::mounts();
    let master = server();
    let product = product_of(&[&master]).await;
    let (board, mut target) = (&product.board, Target::folder(&product));
    let home = tempfile::tempdir_in("/var/tmp").unwrap();
    chown(home.path(), Some(USER), Some(GROUP)).unwrap();
    let folder = home.path().join("new/backups");
    target.name = folder.display().to_string();
    say(&master, "SET k 1");
    let first = target.json(board, "create")["id"]
        .as_str()
        .unwrap()
        .to_owned();
    stdout(&target.run(board, &format!("release --id {first}")));
    let mut follower = target.spawn(board, "follow");
    target.until_saved(board).await;
    say(&master, "SET k 2");
    target.until_saved(board).await;
    follower.stop();
    target.json(board, "create");
    assert_eq!(foreign(&home.path().join("new")), [] as [PathBuf; 0]);

    let program = home.path().join("codis-admin");
    fs::copy(neighbour("codis-admin"), &program).unwrap();
    fs::set_permissions(&program, Permissions::from_mode(0o755)).unwrap();
    let mut prune = Command::new(&program);
    prune.args(["backup", "prune", &target.name, "--keep=1", "--confirm"]);
    prune
        .args(["--dashboard", &board.addr])
        .uid(USER)
        .gid(GROUP);
    assert!(stdout(&prune.current_dir("/").output().unwrap()).contains(&first));
    assert!(!folder.join(&first).exists());

    let elsewhere = tempfile::tempdir().unwrap();
    fs::write(elsewhere.path().join("manifest.json"), "other").unwrap();
    symlink(elsewhere.path(), folder.join(&first)).unwrap();
    let refused = refusal(&target.run(board, &format!("release --id {first}")));
    assert!(refused.contains("is a symbolic link"), "{refused}");
    assert_eq!(fs::read_dir(elsewhere.path()).unwrap().count(), 1);
}
