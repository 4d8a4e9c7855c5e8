//! A small private file system that can be filled, made read-only and repaired. It needs root.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use tempfile::TempDir;

/// A mounted file system, unmounted on drop.
#[derive(Debug)]
pub struct Disk {
    _place: Option<TempDir>,
    path: PathBuf,
}

impl Disk {
    /// Mounts a tmpfs of 256 KiB.
    pub fn mount() -> Self {
        let place = tempfile::tempdir().unwrap();
        let mut disk = Self::at(place.path(), "256k");
        disk._place = Some(place);
        disk
    }

    /// Moves the content of a directory onto a tmpfs of 16 MiB.
    pub fn under(dir: &Path) -> Self {
        let kept = tempfile::tempdir().unwrap();
        let content = |dir: &Path| dir.join(".").display().to_string();
        run(
            "cp",
            &["-a", &content(dir)],
            kept.path(),
            "the files are saved",
        );
        let disk = Self::at(dir, "16m");
        run(
            "cp",
            &["-a", &content(kept.path())],
            dir,
            "the files are copied",
        );
        disk
    }

    fn at(path: &Path, size: &str) -> Self {
        crate::need::mounts();
        let words = ["-t", "tmpfs", "-o", &format!("size={size}"), "none"];
        run("mount", &words, path, "the disk is mounted");
        Self {
            _place: None,
            path: path.to_owned(),
        }
    }

    /// Returns the mount point.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Fills the file system completely.
    pub fn fill(&self) {
        for size in [64 * 1024, 4096, 1] {
            for number in 0.. {
                let file = self.path.join(format!("fill.{size}.{number}"));
                if fs::write(file, vec![b'x'; size]).is_err() {
                    break;
                }
            }
        }
    }

    /// Uses up its inodes, and leaves its bytes free.
    pub fn use_all_inodes(&self) {
        self.remount("nr_inodes=200");
        let create = |number| fs::write(self.path.join(format!("fill.{number}")), "").is_ok();
        assert!(!(0..200).all(create));
    }

    /// Removes the files that [`Self::fill`] or [`Self::use_all_inodes`] created.
    pub fn empty(&self) {
        for entry in fs::read_dir(&self.path).unwrap() {
            let path = entry.unwrap().path();
            if path
                .file_name()
                .unwrap()
                .to_string_lossy()
                .starts_with("fill.")
            {
                fs::remove_file(path).unwrap();
            }
        }
    }

    /// Remounts with `mode`, such as `ro` or `rw`.
    pub fn remount(&self, mode: &str) {
        crate::plain::wait_for("no file is open for writing", || {
            let mut mount = Command::new("mount");
            mount
                .args(["-o", &format!("remount,{mode}")])
                .arg(&self.path);
            mount.status().unwrap().success()
        });
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        // Unmount lazily, because a process of the test may still be exiting.
        let _ = Command::new("umount").arg("-l").arg(&self.path).status();
    }
}

fn run(program: &str, words: &[&str], path: &Path, what: &str) {
    let done = Command::new(program)
        .args(words)
        .arg(path)
        .status()
        .unwrap();
    assert!(done.success(), "{what}");
}
