//! Runs programs with the test's own `/etc/hosts`, in a mount namespace.

use std::path::{Path, PathBuf};
use std::process::Command;

use codis_bed::need;
use tempfile::TempDir;

use super::{Process, script};

/// A private hosts file for the programs that are started through it.
pub(crate) struct House {
    dir: TempDir,
}

impl House {
    /// Creates an empty hosts file.
    pub(crate) fn new() -> Self {
        need::mounts();
        let house = Self {
            dir: tempfile::tempdir().unwrap(),
        };
        let path = |name| house.dir.path().join(name);
        std::fs::write(path("hosts"), "").unwrap();
        std::fs::write(path("nsswitch.conf"), "hosts: files\n").unwrap();
        // Opening this FIFO blocks forever.
        let made = Command::new("mkfifo").arg(path("fifo")).status();
        assert!(made.unwrap().success());
        house
    }

    /// Replaces the entries with these names and IP addresses.
    pub(crate) fn names(&self, names: &[(&str, &str)]) {
        let line = |(name, ip): &(&str, &str)| format!("{ip} {name}\n");
        let text: String = names.iter().map(line).collect();
        // Write in place: the bind mount refers to the inode, not the path.
        std::fs::write(self.dir.path().join("hosts"), text).unwrap();
    }

    /// Returns a wrapper that starts `program` with this hosts file.
    pub(crate) fn program(&self, name: &str, program: &Path) -> PathBuf {
        self.wrap(name, program, "hosts")
    }

    /// Like [`Self::program`], with a resolver that hangs.
    pub(crate) fn program_that_hangs(&self, name: &str, program: &Path) -> PathBuf {
        self.wrap(name, program, "fifo")
    }

    fn wrap(&self, name: &str, program: &Path, hosts: &str) -> PathBuf {
        let dir = self.dir.path().display();
        let program = program.display();
        let path = self.dir.path().join(name);
        script(
            &path,
            &format!(
                "exec unshare -m sh -c 'mount --bind {dir}/{hosts} /etc/hosts && \
                 mount --bind {dir}/nsswitch.conf /etc/nsswitch.conf && \
                 exec {program} \"$@\"' sh \"$@\""
            ),
        );
        path
    }

    /// Makes the resolver of a running program hang.
    pub(crate) fn hang(&self, process: &Process) {
        let pid = process.pid().to_string();
        let hung = self.dir.path().join("fifo");
        let mut command = Command::new("nsenter");
        command.args(["-t", &pid, "-m", "mount", "--bind"]);
        let done = command.arg(hung).arg("/etc/hosts").status();
        assert!(
            done.unwrap().success(),
            "a mount namespace cannot be entered"
        );
    }
}
