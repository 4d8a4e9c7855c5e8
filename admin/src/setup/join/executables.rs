//! Compares the program of a running process with the installed file, by their contents.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Read as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

const COMPANION: &str = "/codis-server-start";

/// Whether two files differ, by their devices and inodes. All servers of a host share theirs.
#[derive(Default)]
pub(crate) struct Compared(BTreeMap<[(u64, u64); 2], bool>);

impl Compared {
    /// Returns true if a restart would run another program. `server` is that of a server, whose
    /// companion counts too.
    pub(crate) fn is_replaced(&mut self, pid: u32, server: Option<&str>) -> bool {
        let Some(origin) = origin(pid) else {
            return false;
        };
        // The start of a server replaces itself by the server.
        let Some(program) = server.filter(|_| !origin.ends_with(COMPANION)) else {
            return self.differs(pid, Path::new(&origin));
        };
        let mut companions = siblings(pid).filter_map(|it| Some((it, self::origin(it)?)));
        in_path(program).is_some_and(|it| self.differs(pid, &it))
            || companions
                .any(|(pid, path)| path.ends_with(COMPANION) && self.differs(pid, Path::new(&path)))
    }

    /// A file that cannot be read would not start either, so it is no reason for a restart.
    fn differs(&mut self, pid: u32, installed: &Path) -> bool {
        let mut compare = || -> std::io::Result<bool> {
            let [mut old, mut new] = [
                File::open(format!("/proc/{pid}/exe"))?,
                File::open(installed)?,
            ];
            let ids = [old.metadata()?, new.metadata()?].map(|it| (it.dev(), it.ino()));
            if let Some(known) = self.0.get(&ids) {
                return Ok(*known);
            }
            let mut contents = [Vec::new(), Vec::new()];
            // An overlay can show one inode for two contents, so equal ids prove nothing.
            old.read_to_end(&mut contents[0])?;
            new.read_to_end(&mut contents[1])?;
            Ok(*self.0.entry(ids).or_insert(contents[0] != contents[1]))
        };
        compare().unwrap_or(false)
    }
}

/// Returns the path from which a process has started.
fn origin(pid: u32) -> Option<String> {
    let link = fs::read_link(format!("/proc/{pid}/exe"))
        .ok()?
        .display()
        .to_string();
    let path = link.trim_end_matches(" (deleted)");
    // Both package managers rename the old file before they delete it.
    let path = path
        .trim_end_matches(".dpkg-new")
        .trim_end_matches(".dpkg-tmp");
    path.split(';').next().map(str::to_owned)
}

/// Iterates over the processes in the same control groups.
fn siblings(pid: u32) -> impl Iterator<Item = u32> {
    let groups = |pid: u32| fs::read(format!("/proc/{pid}/cgroup")).ok();
    let (own, entries) = (
        groups(pid),
        fs::read_dir("/proc").into_iter().flatten().flatten(),
    );
    let all = entries.filter_map(|it| it.file_name().to_str()?.parse().ok());
    all.filter(move |it| own.is_some() && groups(*it) == own)
}

fn in_path(program: &str) -> Option<PathBuf> {
    let folders = std::env::var_os("PATH").unwrap_or_default();
    let mut paths = std::env::split_paths(&folders).map(|it| it.join(program));
    paths.find(|it| it.is_file())
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    #[test]
    fn only_another_content_replaces_a_program() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("sleep");
        // Another process writes the file, so that no forked test keeps it busy.
        let install = |from: &str| {
            Command::new("install")
                .arg(in_path(from).unwrap())
                .arg(&path)
                .status()
        };
        install("sleep").unwrap();
        let mut child = Command::new(&path).arg("60").spawn().unwrap();
        let found = ["sleep", "true"].map(|program| {
            install(program).unwrap();
            Compared::default().is_replaced(child.id(), None)
        });
        child.kill().and_then(|()| child.wait()).unwrap();
        assert_eq!(found, [false, true]);
    }
}
