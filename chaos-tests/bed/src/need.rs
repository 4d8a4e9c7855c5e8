//! What tests need from the machine. Each function skips the test if that is missing.

use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::process::Command;
use std::task::Poll;

use codis_cluster::programs::on_path;
use codis_cluster::testing::skip;

use crate::process::fetched;

const SETUP: &str = "make setup";

/// Returns the file of a program.
pub fn program(name: &str) -> PathBuf {
    // Debian installs daemons in a directory that only root has in `PATH`.
    let daemon = Some(Path::new("/usr/sbin").join(name)).filter(|file| file.is_file());
    let found = on_path(name).or(daemon);
    found.unwrap_or_else(|| skip::missing(name, SETUP))
}

/// Returns the path of a file that `make setup` installs.
pub fn file(path: impl Into<PathBuf>) -> PathBuf {
    let path = path.into();
    if !path.exists() {
        skip::missing(path.display(), SETUP);
    }
    path
}

/// Returns a program of another version, from `scripts/peers`.
pub fn peer(name: &str) -> PathBuf {
    let link = file(fetched("peers").join(name).join("server"));
    link.canonicalize().unwrap()
}

/// Returns the program of SeaweedFS.
pub fn s3_server() -> PathBuf {
    let found = fetched("peers/seaweedfs/server").canonicalize();
    found.unwrap_or_else(|_| skip::missing("SeaweedFS", "scripts/setup backups"))
}

/// Returns the Node.js of `scripts/node`.
pub fn node() -> PathBuf {
    file(fetched("tools/node/bin/node"))
}

/// Returns a library that fakes the wall clock of a program.
pub fn faketime() -> PathBuf {
    let folders = std::fs::read_dir("/usr/lib").unwrap().flatten();
    let mut files = folders.map(|folder| folder.path().join("faketime/libfaketime.so.1"));
    let found = files.find(|file| file.is_file());
    found.unwrap_or_else(|| skip::missing("libfaketime", SETUP))
}

/// Checks that this process may mount file systems. In a container, even root may lack that right.
pub fn mounts() {
    program("mount");
    if !can_unshare(&["--mount"]) {
        skip::test("it mounts file systems: run it as root, in a container with --privileged");
    }
}

/// Runs the test `name` again in a network namespace of its own, where it may add firewall rules.
/// Returns true there, and false in the outer process once that run has passed.
pub fn own_network(name: &str) -> bool {
    const INSIDE: &str = "CODIS_TEST_OWN_NETWORK";
    if std::env::var_os(INSIDE).is_some() {
        return true;
    }
    let [ip, _] = ["ip", "nft"].map(program);
    if !can_unshare(&["--net"]) {
        skip::test("it creates a network namespace: run it as root");
    }
    let mut command = Command::new(program("unshare"));
    command
        .args(["--net", "sh", "-c", "\"$0\" link set lo up && exec \"$@\""])
        .arg(ip);
    command
        .arg(std::env::current_exe().unwrap())
        .env(INSIDE, "1");
    let output = command
        .args(["--exact", name, "--include-ignored"])
        .output()
        .unwrap();
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(text.contains("test result: ok. 1 passed"), "{text}");
    false
}

/// Checks that this process may create a user namespace with its own process ids.
pub fn user_namespaces() {
    if !can_unshare(&["--map-current-user", "--pid", "--fork"]) {
        skip::test("it creates a user namespace, which this system forbids");
    }
}

fn can_unshare(flags: &[&str]) -> bool {
    let mut unshare = Command::new(program("unshare"));
    let output = unshare.args(flags).arg("true").output().unwrap();
    output.status.success()
}

/// Runs the body of a `#[codis_bed::test]`. Almost all of them need a server.
pub fn run(body: fn()) {
    let ended = catch_unwind(|| {
        program("redis-server");
        body();
    });
    ended.unwrap_or_else(skip::resume_failure);
}

/// The async form of [`run`].
pub async fn run_async(body: Pin<Box<dyn Future<Output = ()>>>) {
    let mut test = std::pin::pin!(async {
        program("redis-server");
        body.await;
    });
    let ended =
        poll_fn(
            |context| match catch_unwind(AssertUnwindSafe(|| test.as_mut().poll(context))) {
                Ok(state) => state.map(Ok),
                Err(payload) => Poll::Ready(Err(payload)),
            },
        );
    ended.await.unwrap_or_else(skip::resume_failure);
}
