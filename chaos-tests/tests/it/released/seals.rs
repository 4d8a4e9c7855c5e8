//! Starts a group and its sentinels from the files that a release left at a clean stop.
//!
//! The processes use their recorded addresses, which no other record names.

use std::path::Path;
use std::process::Command;

use codis_bed::plain::Client;
use codis_bed::process::{Process, neighbour};
use codis_bed::redis::info;
use codis_bed::state::copy_dir;
use codis_bed::wait;
use codis_cluster::query;
use codis_core::identity::{INFO_FIELD, Seal};

use super::{FIXTURES, RELEASES, recorded};

const MASTER: &str = "127.0.77.51:7379";
const MEMBER: &str = "127.0.77.52:7379";
const SENTINELS: [&str; 3] = ["127.0.77.61:7380", "127.0.77.62:7380", "127.0.77.63:7380"];

#[codis_bed::test]
async fn a_sealed_master_serves_without_its_member() {
    for release in &RELEASES[5..] {
        let dir = tempfile::tempdir().unwrap();
        let dir = dir.path();
        copy_dir(format!("{FIXTURES}/{release}/seals").as_ref(), dir);
        let _sentinels = [1, 2, 3].map(|number| sentinel(release, number, dir));

        // Without a valid seal, the sentinels would keep the old set until its member is back.
        let _master = sealed_server(release, "master", MASTER, dir).await;
        await_members(0).await;
        assert_eq!(info(MASTER, "role").await.as_deref(), Some("master"));
        assert_eq!(Client::connect(MASTER).text(&["GET", "text"]), "sealed");

        let _member = sealed_server(release, "member", MEMBER, dir).await;
        await_members(1).await;
    }
}

/// Adapts the paths in a recorded file to `dir`.
fn relocate(release: &str, file: &str, dir: &Path) {
    let text = recorded(release, &format!("seals/{file}"), dir);
    std::fs::write(dir.join(file), text).unwrap();
}

fn sentinel(release: &str, number: u8, dir: &Path) -> Process {
    relocate(release, &format!("sentinel-{number}/sentinel.conf"), dir);
    let folder = dir.join(format!("sentinel-{number}"));
    let mut command = Command::new(neighbour("codis-sentinel"));
    command.arg("sentinel.conf").current_dir(&folder);
    if folder.join("state").exists() {
        command.args(["--state-dir", "state"]);
    }
    Process::start(command, &folder.join("output"))
}

/// Starts a server, and checks that it shows its recorded seal.
async fn sealed_server(release: &str, name: &str, addr: &str, dir: &Path) -> Process {
    relocate(release, &format!("{name}/state/redis.conf"), dir);
    let folder = dir.join(name);
    let mut command = Command::new(neighbour("codis-server-start"));
    command.arg(folder.join("server.conf"));
    command.arg("--state-dir").arg(folder.join("state"));
    command.args(["--repl-diskless-sync-delay", "0"]);
    command.env("CODIS_SENTINELS", SENTINELS.join(","));
    let process = Process::start(command, &folder.join("output"));
    wait::until("it answers", async || info(addr, "role").await.is_some()).await;
    let shown = Seal::all_in(&info(addr, INFO_FIELD).await.unwrap());
    let shown = Vec::from_iter(shown.iter().map(Seal::to_string));
    let stored = recorded(release, &format!("seals/{name}/state/seal"), dir);
    assert_eq!(shown, [stored.lines().next().unwrap()], "{name}");
    process
}

async fn await_members(count: usize) {
    let sentinel = SENTINELS[0].parse().unwrap();
    wait::until(&format!("the set has {count} members"), async || {
        let groups = query::topology(&sentinel).await.unwrap_or_default();
        let members = groups.first().and_then(|group| group.in_sync.as_ref());
        members.map(Vec::len) == Some(count)
    })
    .await;
}
