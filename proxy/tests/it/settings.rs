//! Files of other versions and hands, a start that fails, and the manual page of all keys.

use std::collections::BTreeMap;
use std::net::TcpStream;
use std::path::Path;
use std::process::{Command, Output};

use codis_bed::process::Process;
use codis_proxy::Settings;

use super::harness::{free_port, wait_for};

/// Keys that Codis 3.0 wrote, one of a fork, and one with a typo, below a comment in GBK.
const OLD: &[u8] = b"# \xbc\xaf\xc8\xba\nbackend_ping_period = 5\nsession_max_timeout = 1800\n\
    session_max_bufsize = 131072\nzk = \"127.0.0.1:2181\"\nsession_aut = \"x\"\n";

fn command(dir: &Path, flags: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_codis-proxy"));
    command
        .current_dir(dir)
        .args(["--config=proxy.toml", "--ncpu=0"])
        .args(flags);
    command
}

fn stderr(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

#[codis_bed::test]
fn a_proxy_reads_over_keys_of_other_versions_and_leaves_the_pid_file_of_another() {
    let dir = tempfile::tempdir().unwrap();
    let (port, admin) = (free_port(), free_port());
    let addresses = format!("proxy_addr = \"127.0.0.1:{port}\"\nadmin_addr = \":{admin}\"\n");
    let config = [OLD, addresses.as_bytes()].concat();
    std::fs::write(dir.path().join("proxy.toml"), config).unwrap();

    let checked = command(dir.path(), &["--check-config"]).output().unwrap();
    let told = stderr(&checked);
    assert_eq!(checked.status.code(), Some(1), "{told}");
    assert!(told.contains("proxy.toml: 4 problems"), "{told}");

    let terminal = dir.path().join("terminal");
    // A host without a network cannot say by itself where others reach all of its addresses.
    let host = format!("--host-admin=127.0.0.1:{admin}");
    let running = command(dir.path(), &["--log=p.log", "--pidfile=p.pid", &host]);
    let running = Process::start(running, &terminal);
    let held = || std::fs::read_to_string(dir.path().join("p.pid")).unwrap_or_default();
    let pid = running.pid().to_string();
    wait_for("the proxy serves", || held() == pid);
    TcpStream::connect(("127.0.0.1", admin)).unwrap();
    let told = std::fs::read_to_string(&terminal).unwrap();
    for line in [
        "key \"zk\" at line 5: unknown key",
        "key \"session_aut\" at line 6: unknown key, did you mean \"session_auth\"?",
    ] {
        assert!(told.contains(line), "{line} in {told}");
    }

    for file in ["p.pid", "other.pid"] {
        let flag = format!("--pidfile={file}");
        let second = command(dir.path(), &[&flag]).output().unwrap();
        assert_eq!(second.status.code(), Some(1), "{}", stderr(&second));
    }
    assert_eq!(held(), pid);
    assert!(!dir.path().join("other.pid").exists());
}

/// Every key with its default. Passwords are not serialized; the debug output has their names.
fn defaults() -> BTreeMap<String, String> {
    let settings = Settings::default();
    let serialized = serde_json::to_value(Settings::default()).unwrap();
    let fields = format!("{settings:#?}");
    let fields = fields.lines().filter_map(|line| {
        let (key, _) = line.strip_prefix("    ")?.split_once(": ")?;
        (!key.starts_with(' ')).then(|| key.to_owned())
    });
    // The keys of these fields are serialized without them.
    let fields =
        fields.filter(|key| !["tls", "proxy_tls", "proxy_sentinel"].contains(&key.as_str()));
    let others = ["tls_key_file_pass", "proxy_sentinel_auth"];
    let secrets = fields.chain(others.map(str::to_owned));
    let mut all: BTreeMap<_, _> = secrets.map(|key| (key, "\"\"".to_owned())).collect();
    let shown = serialized.as_object().unwrap().iter();
    all.extend(shown.map(|(key, default)| (key.clone(), default.to_string())));
    all
}

/// The shipped file has a line for each key, the page a row: `| `key` | `default` | ...`.
#[codis_bed::test]
fn the_shipped_file_and_the_page_have_every_key_with_its_default() {
    let shipped = include_str!("../../../conf/proxy.toml").lines();
    let shipped = shipped.map(|line| line.trim_start_matches("# "));
    let shipped = shipped.filter_map(|line| line.split_once(" = "));

    let page = include_str!("../../../docs/reference/proxy-settings.md").lines();
    let page = page.filter_map(|line| line.strip_prefix("| `")?.split_once("` | `"));
    let page = page.filter_map(|(key, rest)| Some((key, rest.split_once('`')?.0)));

    let owned = |(key, value): (&str, &str)| (key.to_owned(), value.to_owned());
    let page: BTreeMap<String, String> = page.map(owned).collect();
    assert_eq!(page, defaults(), "docs/reference/proxy-settings.md");
    let keys: Vec<&str> = shipped.map(|(key, _)| key).collect();
    let missing: Vec<&String> = page
        .keys()
        .filter(|key| !keys.contains(&key.as_str()))
        .collect();
    assert!(missing.is_empty(), "not in conf/proxy.toml: {missing:?}");
}
