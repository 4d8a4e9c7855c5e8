//! The disk of a host: ext4 in an image file. A power cut stops the file system without a flush,
//! so the image keeps only what was written out before.

use std::fs::{self, File};
use std::io::{ErrorKind, Write as _};
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};

use anyhow::Context as _;

use super::{run, text, unsafe_shutdown};

const FILLER: &str = "filler";

/// Blocks all writes for `$1` seconds at a time, until its standard input closes. A frozen file
/// system would outlive a killed drill, and so would the processes that wait for it. So this helper
/// does not die with its parent: it sees the end of its input, and thaws.
const STALL: &str = r#"
trap '' INT TERM HUP
while fsfreeze --freeze "$0"; do
    read -r -t "$1"; status=$?
    fsfreeze --unfreeze "$0"
    [ $status -gt 128 ] || exit 0
    sleep 0.1
done"#;

/// Without any block, the device fails all reads and writes.
const DESTROY: &str = r#"
truncate --size 0 "$1" && losetup --set-capacity "$(findmnt -no SOURCE "$0")""#;

/// A way in which a disk fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Defect {
    /// Writes wait until [`super::Hosts::set_disk_slow`] ends that.
    Hung,
    /// The file system is read-only until the host restarts.
    ReadOnly,
    /// The device returns errors until it is replaced.
    Dead,
}

#[derive(Debug)]
pub(crate) struct Disk {
    image: PathBuf,
    dir: PathBuf,
    bytes: u64,
    stall: Option<Child>,
}

impl Disk {
    pub(crate) fn create(image: PathBuf, dir: PathBuf, bytes: u64) -> anyhow::Result<Self> {
        fs::create_dir_all(&dir)?;
        let disk = Self {
            image,
            dir,
            bytes,
            stall: None,
        };
        disk.format()?;
        disk.mount()?;
        Ok(disk)
    }

    /// Replaces the disk with an empty one.
    pub(crate) fn empty(&mut self) -> anyhow::Result<()> {
        self.unmount()?;
        self.format()?;
        self.mount()
    }

    /// Discards what is only in the page cache, and fails all writes until [`Self::restart`].
    pub(crate) fn stop(&self) -> anyhow::Result<()> {
        unsafe_shutdown::without_flush(&self.dir).context("stop the file system")
    }

    /// Mounts a stopped disk again, which replays its journal. It mounts a copy, because the forked
    /// child of a killed server may still hold the stopped file system on the old image.
    pub(crate) fn restart(&mut self) -> anyhow::Result<()> {
        self.set_slow(false)?;
        let copy = self.image.with_extension("copy");
        let (from, to) = (text(&self.image), text(&copy));
        run(&["cp", "--sparse=always", &from, &to], "")?;
        self.unmount()?;
        fs::rename(copy, &self.image)?;
        self.mount()
    }

    pub(crate) fn set_full(&mut self, is_full: bool) -> anyhow::Result<()> {
        let path = self.dir.join(FILLER);
        if !is_full {
            return match fs::remove_file(path) {
                Err(error) if error.kind() != ErrorKind::NotFound => Err(error.into()),
                _ => Ok(()),
            };
        }
        let mut filler = File::options().create(true).append(true).open(path)?;
        // Writing the data out releases blocks that were reserved for it, so it takes two rounds.
        for size in [1 << 20, 1 << 10, 1 << 10] {
            let zeros = vec![0; size];
            let error = loop {
                if let Err(error) = filler.write_all(&zeros) {
                    break error;
                }
            };
            if error.kind() != ErrorKind::StorageFull {
                return Err(error).context("fill the disk");
            }
            filler.sync_all()?;
        }
        Ok(())
    }

    pub(crate) fn set_slow(&mut self, is_slow: bool) -> anyhow::Result<()> {
        if let Some(mut stall) = self.stall.take() {
            // This closes its standard input first.
            stall.wait()?;
        }
        if is_slow { self.stall("1.5") } else { Ok(()) }
    }

    pub(crate) fn damage(&mut self, defect: Defect) -> anyhow::Result<()> {
        self.set_slow(false)?;
        let (dir, image) = (text(&self.dir), text(&self.image));
        match defect {
            Defect::Hung => self.stall("3600"),
            Defect::ReadOnly => run(&["mount", "-o", "remount,abort", &dir], ""),
            Defect::Dead => run(&["bash", "-c", DESTROY, &dir, &image], ""),
        }
    }

    fn stall(&mut self, seconds: &str) -> anyhow::Result<()> {
        let stall = Command::new("bash")
            .args(["-c", STALL, &text(&self.dir), seconds])
            .stdin(Stdio::piped())
            .process_group(0)
            .spawn();
        self.stall = Some(stall.context("start bash")?);
        Ok(())
    }

    pub(crate) fn sync(&self) -> anyhow::Result<()> {
        run(&["sync", "--file-system", &text(&self.dir)], "")
    }

    pub(crate) fn copy_out(&self) -> anyhow::Result<()> {
        let copy = self.dir.with_file_name("disk-copy");
        run(&["cp", "-aT", &text(&self.dir), &text(&copy)], "")
    }

    fn format(&self) -> anyhow::Result<()> {
        // A new file: a loop device may still refer to the old one.
        let _absent = fs::remove_file(&self.image);
        File::create(&self.image)?.set_len(self.bytes)?;
        let image = text(&self.image);
        run(&["mkfs.ext4", "-q", "-m", "0", "-b", "1024", &image], "")
    }

    fn mount(&self) -> anyhow::Result<()> {
        let (image, dir) = (text(&self.image), text(&self.dir));
        run(&["mount", "-t", "ext4", "-o", "loop", &image, &dir], "")
    }

    /// Lazily, since the forked child of a killed server may not have ended yet.
    fn unmount(&mut self) -> anyhow::Result<()> {
        self.set_slow(false)?;
        run(&["umount", "--lazy", &text(&self.dir)], "")
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        let _already_ended = self.set_slow(false);
    }
}
