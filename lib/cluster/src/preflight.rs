//! What must be so before a cluster can start: tools, programs, a writable directory, free ports.
//!
//! Everything is looked at before anything is started, and all that is wrong is said at once.

use std::path::Path;
use std::process::Command;

use crate::programs::Programs;
use crate::state;

use crate::layout::Layout;
use crate::ports;

/// The lowest major version of redis-server that a group may run on.
const REDIS_MAJOR_MIN: u32 = 7;

/// How many taken ports are named; where a whole cluster runs, these say enough.
const TAKEN_SHOWN: usize = 4;

/// What stands in the way, one line each.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{}", .0.join("\n"))]
pub(crate) struct Obstacles(pub Vec<String>);

/// Checks everything and takes the state directory.
///
/// # Errors
/// Anything that would keep the cluster from starting, all at once.
pub(crate) fn check(
    layout: &Layout,
    programs: &Programs,
    state: &Path,
) -> Result<state::Lock, Obstacles> {
    let mut wrong = Vec::new();
    wrong.extend(check_redis(&programs.redis_server).err());
    let is_isolated = layout.net.is_isolated();
    let others: &[&str] = if is_isolated {
        &["codis-admin"]
    } else {
        &["codis-fe"]
    };
    let daemons = [
        "codis-sentinel",
        "codis-proxy",
        "codis-dashboard",
        "codis-server-start",
    ];
    for program in daemons.iter().chain(others) {
        let file = programs.file(program);
        if !file.is_file() {
            wrong.push(format!(
                "{} is missing: build it with `cargo build --workspace --bins`, or `make build`",
                file.display()
            ));
        }
    }
    let lock = match state::lock(state) {
        Ok(lock) => Some(lock),
        Err(text) => {
            wrong.push(text);
            None
        }
    };
    if !is_isolated {
        wrong.extend(check_ports(layout));
    }
    match lock {
        Some(lock) if wrong.is_empty() => Ok(lock),
        _ => Err(Obstacles(wrong)),
    }
}

fn check_ports(layout: &Layout) -> Vec<String> {
    let taken = ports::taken(layout);
    let mut lines: Vec<_> = taken
        .iter()
        .take(TAKEN_SHOWN)
        .map(ToString::to_string)
        .collect();
    if taken.len() > TAKEN_SHOWN {
        lines.push(format!(
            "and {} more ports in use",
            taken.len() - TAKEN_SHOWN
        ));
    }
    if !taken.is_empty() {
        let net = layout.net;
        lines.push(format!(
            "stop what runs on {net}.*, or choose another net with --net"
        ));
    }
    lines
}

fn check_redis(program: &Path) -> Result<(), String> {
    let hint = "install it with `make setup`";
    let output = Command::new(program)
        .arg("--version")
        .output()
        .map_err(|_| format!("redis-server is not in PATH: {hint}"))?;
    let text = String::from_utf8_lossy(&output.stdout);
    match version(&text) {
        Some(major) if major >= REDIS_MAJOR_MIN => Ok(()),
        _ => Err(format!(
            "redis-server {REDIS_MAJOR_MIN}.0 or newer is needed, found `{}`: {hint}",
            text.trim()
        )),
    }
}

/// The major version in `Redis server v=7.0.15 sha=...`.
fn version(text: &str) -> Option<u32> {
    let (_, rest) = text.split_once("v=")?;
    rest.split('.').next()?.parse().ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::layout::Net;

    #[test]
    fn everything_missing_is_said_at_once() {
        let dir = tempfile::tempdir().unwrap();
        let layout = Layout::six_hosts(Net::loopback(251, 9));
        let mut programs = Programs::in_dir(dir.path().join("nowhere"));
        programs.redis_server = dir.path().join("redis-server");
        let Obstacles(lines) = check(&layout, &programs, dir.path()).unwrap_err();
        assert_eq!(lines.len(), 6, "{lines:?}");
        assert!(lines[0].starts_with("redis-server is not in PATH"));
        assert!(lines[1].contains("codis-sentinel is missing"));
    }

    #[test]
    fn old_and_odd_versions_are_told_apart() {
        assert_eq!(version("Redis server v=7.0.15 sha=00000000:0"), Some(7));
        assert_eq!(version("Redis server v=6.2.1"), Some(6));
        assert_eq!(version("something else"), None);
    }
}
