//! How much memory the host and the container leave to a process.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use codis_core::api::{Limited, Usage};
use codis_core::buffers::Memory;

/// Where a version of control groups is mounted, and what it calls its figures.
struct Version {
    /// Its entry in `/proc/self/cgroup`.
    controller: &'static str,
    mount: &'static str,
    limits: &'static [&'static str],
    /// The lines of `memory.stat` with memory that the kernel cannot reclaim.
    used: [&'static str; 2],
}

const VERSIONS: [Version; 2] = [
    Version {
        controller: "",
        mount: "sys/fs/cgroup",
        limits: &["memory.max", "memory.high"],
        used: ["anon", "shmem"],
    },
    Version {
        controller: "memory",
        mount: "sys/fs/cgroup/memory",
        limits: &["memory.limit_in_bytes"],
        used: ["total_rss", "total_shmem"],
    },
];

/// Returns the memory of the process `pid`, which is in this process's control group, and how much
/// of it is free. `root` is the root directory.
pub fn measure(root: &Path, pid: u32) -> Option<(Memory, u64)> {
    let read = |path: &str| fs::read_to_string(root.join(path)).unwrap_or_default();
    let (host, status) = (read("proc/meminfo"), read(&format!("proc/{pid}/status")));
    let total = figure(&host, "MemTotal:")? << 10;
    let mut free = figure(&host, "MemAvailable:")? << 10;
    let kernel = read("proc/sys/kernel/random/boot_id");
    let mut container: Option<(u32, u64)> = None;
    for (version, dir) in groups(root, &read("proc/self/cgroup")) {
        let limit = |name| fs::read_to_string(dir.join(name)).ok()?.trim().parse().ok();
        let limit: Option<u64> = version.limits.iter().filter_map(limit).min();
        let Some(limit) = limit.filter(|it| *it < total) else {
            continue;
        };
        let figures = fs::read_to_string(dir.join("memory.stat")).unwrap_or_default();
        let used = version.used.iter().filter_map(|it| figure(&figures, it));
        free = free.min(limit.saturating_sub(used.sum()));
        if container.is_none_or(|it| limit <= it.1) {
            // Its path differs between containers.
            let inode = fs::metadata(&dir).map_or(0, |it| it.ino());
            let id = crc32fast::hash(format!("{kernel}{inode}").as_bytes());
            container = Some((id, limit));
        }
    }
    let memory = Memory {
        host: crc32fast::hash(kernel.as_bytes()),
        available: free + (figure(&status, "RssAnon:").unwrap_or(0) << 10),
        container,
    };
    Some((memory, free))
}

/// Returns the directories of this process's control groups, and of their ancestors.
fn groups(root: &Path, listed: &str) -> Vec<(&'static Version, PathBuf)> {
    let mut dirs = Vec::new();
    for line in listed.lines() {
        let [_, controllers, path] = line.splitn(3, ':').collect::<Vec<_>>()[..] else {
            continue;
        };
        let is_named = |it: &&Version| controllers.split(',').any(|name| name == it.controller);
        for version in VERSIONS.iter().filter(is_named) {
            // A container may see its own group as the root, under the host's name for it.
            let paths = Path::new(path.trim_start_matches('/')).ancestors();
            dirs.extend(paths.map(|it| (version, root.join(version.mount).join(it))));
        }
    }
    dirs
}

fn figure(text: &str, name: &str) -> Option<u64> {
    let mut lines = text.lines().map(str::split_whitespace);
    lines.find_map(|mut words| {
        words
            .next()
            .filter(|it| *it == name)
            .and(words.next())?
            .parse()
            .ok()
    })
}

/// Returns the use of the memory that limits this process.
pub(super) fn usage() -> Option<Usage> {
    let (memory, free) = measure(Path::new("/"), std::process::id())?;
    let host = || figure(&fs::read_to_string("/proc/meminfo").ok()?, "MemTotal:");
    let limit = memory
        .container
        .map(|it| it.1)
        .or_else(|| Some(host()? << 10))?;
    Some(Usage::with_free(Limited::Memory, free, limit))
}

#[cfg(test)]
mod tests {
    use codis_core::buffers::MIB;

    use super::*;

    fn measured(cgroup: &str, files: &[(&str, &str)]) -> (u64, Option<u64>) {
        let root = tempfile::tempdir().unwrap();
        let host = [
            (
                "proc/meminfo",
                "MemTotal: 8388608 kB\nMemAvailable:   4194304 kB\n",
            ),
            ("proc/7/status", "RssAnon:\t  102400 kB\n"),
            ("proc/self/cgroup", cgroup),
        ];
        for (path, text) in host.iter().chain(files) {
            let path = root.path().join(path);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }
        let (memory, _) = measure(root.path(), 7).unwrap();
        (
            memory.available / MIB,
            memory.container.map(|it| it.1 / MIB),
        )
    }

    #[test]
    fn the_lowest_limit_of_all_ancestors_applies() {
        assert_eq!(measured("0::/\n", &[]), (4196, None));
        let slice = [
            ("sys/fs/cgroup/a/b/memory.max", "max\n"),
            ("sys/fs/cgroup/a/memory.max", "2147483648\n"),
            (
                "sys/fs/cgroup/a/memory.stat",
                "anon_thp 1\nanon 1073741824\nshmem 0\n",
            ),
        ];
        assert_eq!(measured("0::/a/b\n", &slice), (1124, Some(2048)));
    }

    #[test]
    fn a_container_of_the_first_version_sees_its_group_as_the_root() {
        let file = "sys/fs/cgroup/memory/memory.limit_in_bytes";
        let listed = "5:cpu:/x\n4:memory:/docker/1f\n";
        assert_eq!(
            measured(listed, &[(file, "1073741824\n")]),
            (1124, Some(1024))
        );
        assert_eq!(measured(listed, &[(file, "9223372036854771712\n")]).1, None);
    }
}
