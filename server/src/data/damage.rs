//! Finds data files that the server cannot load.

use std::fs;
use std::io;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::{Command, Stdio};

use super::{DataFiles, is_manifest};

impl DataFiles {
    /// Returns true if the checker in the server's `program` rejects the files. It reads them all.
    pub(crate) fn are_damaged(&self, program: &Path) -> bool {
        let manifest = self.files.iter().find(|it| is_manifest(it));
        let Some(file) = manifest.or(self.files.first()) else {
            return false;
        };
        let mut checker = Command::new(program);
        checker.arg0(match self.is_appended {
            true => "redis-check-aof",
            false => "redis-check-rdb",
        });
        checker.arg(self.dir.join(file)).stdin(Stdio::null());
        let status = checker.stdout(Stdio::null()).stderr(Stdio::null()).status();
        status.is_ok_and(|it| !it.success())
    }

    /// Removes the files, after they were set aside.
    pub(crate) fn remove(&mut self) -> io::Result<()> {
        // Without its manifest, the server ignores the other files.
        self.files.sort_by_key(|it| !is_manifest(it));
        let mut files = std::mem::take(&mut self.files).into_iter();
        files.try_for_each(|it| fs::remove_file(self.dir.join(it)))
    }
}
