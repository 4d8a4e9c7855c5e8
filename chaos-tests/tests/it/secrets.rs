//! No program shows a secret, and an empty one opens no port.

mod empty;
mod malformed;
mod running;

use std::ffi::OsStr;
use std::net::TcpListener;
use std::os::unix::ffi::OsStrExt as _;
use std::process::Command;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use codis_bed::process::{Process, free_port, neighbour};
use tempfile::TempDir;

/// The secret. A `§` in the inputs of a test stands for it.
const MARK: &str = "Zq7xKv9mWp3tRb5n";
/// This many consecutive bytes of a secret are a leak.
const PIECE: usize = 6;

/// Returns true if `output` has a piece of `secret`: as text, in decimal or hexadecimal bytes,
/// percent-encoded, in escaped UTF-16, or in base64.
fn reveals(output: &str, secret: &str) -> bool {
    let noise = ["\\u{0}", "\\u0000", "\\x00", "\\0", "\\x", "0x"];
    let bare = noise
        .iter()
        .fold(output.to_owned(), |text, it| text.replace(it, ""));
    let bare = bare.replace(|c: char| !c.is_ascii_alphanumeric(), "");
    let bare = bare.to_ascii_lowercase();
    secret.as_bytes().windows(PIECE).any(|piece| {
        let text = String::from_utf8_lossy(piece).to_ascii_lowercase();
        let decimal: String = piece.iter().map(u8::to_string).collect();
        let hex: Vec<String> = piece.iter().map(|byte| format!("{byte:02x}")).collect();
        [text, decimal, hex.concat()]
            .iter()
            .any(|it| bare.contains(it))
            || output.contains(&STANDARD.encode(piece))
    })
}

#[codis_bed::test]
fn the_search_finds_each_encoding() {
    let bytes = MARK.as_bytes();
    let percent: Vec<String> = bytes.iter().map(|byte| format!("%{byte:02X}")).collect();
    let utf16: String = MARK.chars().flat_map(|c| [c, '\0']).collect();
    for output in [
        MARK[3..10].to_uppercase(),
        format!("{bytes:?}"),
        format!("{bytes:#x?}"),
        format!("{utf16:?}"),
        percent.concat(),
        STANDARD.encode(format!("codis:{MARK}")),
        STANDARD.encode(format!("u:{MARK}")),
    ] {
        assert!(reveals(&output, MARK), "{output}");
    }
    assert!(!reveals("requirepass ***", MARK));
}

/// A directory in which programs run until they exit.
struct Place {
    dir: TempDir,
    /// `BUSY` in an input is this port, so a daemon exits after it has read its settings.
    busy: TcpListener,
    /// `CLOSED` is this one.
    closed: u16,
    /// `FREE` is this one, for a daemon to open.
    free: u16,
}

impl Place {
    fn new() -> Self {
        let place = Self {
            dir: tempfile::tempdir().unwrap(),
            busy: TcpListener::bind("127.0.0.1:0").unwrap(),
            closed: free_port(),
            free: free_port(),
        };
        place.write("watchdog.conf", "zkServersList = 127.0.0.1:CLOSED");
        place.write("server.conf", "port BUSY");
        place.write("sentinel.conf", &format!("{SENTINEL_PORTS}\n"));
        place
    }

    /// Replaces the placeholders; `¤` becomes a byte that is not UTF-8.
    fn expand(&self, text: &str) -> Vec<u8> {
        let text = text
            .replace('§', MARK)
            .replace("BUSY", &self.busy.local_addr().unwrap().port().to_string())
            .replace("CLOSED", &self.closed.to_string())
            .replace("FREE", &self.free.to_string());
        let parts: Vec<&[u8]> = text.split('¤').map(str::as_bytes).collect();
        parts.join(&0xe4)
    }

    fn write(&self, file: &str, text: &str) {
        self.write_bytes(file, &self.expand(text));
    }

    fn write_bytes(&self, file: &str, bytes: &[u8]) {
        std::fs::write(self.dir.path().join(file), bytes).unwrap();
    }

    /// Runs a command line, and returns its success and output. The output must not have the mark.
    async fn run(&self, line: &str, variables: &[(&str, &str)]) -> (bool, String) {
        let mut words = line.split(' ');
        let mut command = Command::new(neighbour(words.next().unwrap()));
        command.current_dir(&self.dir);
        for word in words {
            command.arg(OsStr::from_bytes(&self.expand(word)));
        }
        command.env("CODIS_SERVER_PROGRAM", "true");
        for (name, value) in variables {
            command.env(name, OsStr::from_bytes(&self.expand(value)));
        }
        self.write("output", "");
        let log = self.dir.path().join("output");
        let is_success = Process::start(command, &log).ended().await.success();
        let output = String::from_utf8_lossy(&std::fs::read(log).unwrap()).into_owned();
        assert!(!reveals(&output, MARK), "{line} {variables:?}: {output}");
        (is_success, output)
    }

    /// Runs a command line that must fail with `cause` in its output.
    async fn refused(&self, line: &str, variables: &[(&str, &str)], cause: &str) {
        let (is_success, output) = self.run(line, variables).await;
        let is_named = !is_success && output.contains(cause);
        assert!(is_named, "{line} {variables:?}: no `{cause}` in {output}");
    }
}

const SENTINEL_PORTS: &str = "bind 127.0.0.1\nport FREE\nsentinel metrics-port BUSY";

const PROXY: &str = "codis-proxy --check-config --config=settings.toml";
const DASHBOARD: &str = "codis-dashboard --check-config --config=settings.toml";
const FE: &str = "codis-fe --listen=127.0.0.1:BUSY --dashboard-list=list.json";
const HA: &str = "codis-ha --listen=127.0.0.1:BUSY --dashboard=127.0.0.1:CLOSED";
const WATCHDOG: &str = "codis-ha --listen=127.0.0.1:BUSY -c 127.0.0.1:CLOSED -f watchdog.conf \
                        /redis/cluster/a/redis-0000";
const SENTINEL: &str = "codis-sentinel sentinel.conf";
const SERVER: &str = "codis-server-start server.conf";

/// Returns the keys of a daemon's settings file that hold a secret, judged by their names.
async fn secret_keys(program: &str) -> Vec<String> {
    let line = format!("{program} --default-config");
    let (_, text) = Place::new().run(&line, &[]).await;
    let keys = text
        .lines()
        .filter_map(|line| Some(line.split_once(" = ")?.0));
    let is_secret = |key: &&str| {
        let has = |part: &&str| key.contains(part);
        ["auth", "pass", "secret", "token"].iter().any(has)
            && !["#", "_user", "_clients", "_timeout"].iter().any(has)
    };
    let keys: Vec<String> = keys.filter(is_secret).map(str::to_owned).collect();
    assert!(keys.len() > 5, "{keys:?}");
    keys
}
