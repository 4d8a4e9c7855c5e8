//! Serves a file from a temporary `redis-server`, which reads all formats up to its own version.
//!
//! A server that loads a file as a snapshot ignores everything after the snapshot's end. So only a
//! file that provably ends there is loaded that way. All other input is joined into one private
//! append-only file, and the server never writes to the operator's files.

mod input;

use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail, ensure};
use codis_runtime::peer::Login;

use super::sources;
use input::Format;

/// How long loading a file may take.
const LOAD_MAX: Duration = Duration::from_secs(3600);
/// The databases of the temporary server. The preflight compares those in use with the product's.
const DATABASES: &str = "1024";
/// Lines of the server's log that an error quotes.
const QUOTED_LINES: usize = 3;

/// The server of a file. It is killed when this value is dropped.
#[derive(Debug)]
pub struct Loaded {
    pub addr: String,
    process: Child,
    folder: tempfile::TempDir,
}

impl Drop for Loaded {
    fn drop(&mut self) {
        let _ended = self.process.kill();
        let _status = self.process.wait();
    }
}

impl Loaded {
    fn log(&self) -> String {
        let log = std::fs::read(self.folder.path().join("log")).unwrap_or_default();
        String::from_utf8_lossy(&log).into_owned()
    }

    /// Returns the last warnings in the log.
    fn warnings(&self) -> String {
        let log = self.log();
        let lines = log.lines().filter_map(|line| line.split_once(" # "));
        let is_of_file = |text: &&str| !text.contains("WARNING") && *text != "Server initialized";
        let lines: Vec<&str> = lines.map(|(_, text)| text).filter(is_of_file).collect();
        lines[lines.len().saturating_sub(QUOTED_LINES)..].join("; ")
    }
}

/// Loads a snapshot or an append-only file, and returns when the server has all of it.
pub async fn load(path: &Path) -> anyhow::Result<Loaded> {
    let name = path.display();
    let folder = tempfile::tempdir().context("create a temporary folder; see TMPDIR")?;
    let format = input::stage(path, folder.path()).with_context(|| format!("read {name}"))?;
    let mut loaded = start(folder, format)?;
    let deadline = Instant::now() + LOAD_MAX;
    while !is_loaded(&loaded.addr).await {
        if let Some(status) = loaded.process.try_wait()? {
            bail!(
                "redis-server can't load {name} ({status}): {}. If the file is of a newer version, \
                 put that redis-server first in PATH; if it is damaged or truncated, check a copy \
                 with redis-check-rdb or redis-check-aof",
                loaded.warnings()
            );
        }
        ensure!(Instant::now() < deadline, "{name} is not loaded in time");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    // The commands behind a refused `SELECT` ran in another database.
    ensure!(
        !loaded.log().contains("DB index is out of range"),
        "{name} uses more than {DATABASES} databases: load it into a server, and import from there"
    );
    Ok(loaded)
}

fn start(folder: tempfile::TempDir, format: Format) -> anyhow::Result<Loaded> {
    let port = std::net::TcpListener::bind("127.0.0.1:0")?
        .local_addr()?
        .port();
    let is_appended = match format {
        Format::Snapshot => "no",
        Format::AppendOnly => "yes",
    };
    let process = Command::new("redis-server")
        .args(["--bind", "127.0.0.1", "--port", &port.to_string()])
        .args(["--save", "", "--databases", DATABASES, "--logfile", "log"])
        .args(["--appendonly", is_appended, "--appendfsync", "no"])
        .args(["--aof-load-truncated", "no"])
        .args(["--auto-aof-rewrite-percentage", "0"])
        .current_dir(folder.path())
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .spawn()
        .context("start redis-server to load the file; it must be in PATH")?;
    Ok(Loaded {
        addr: format!("127.0.0.1:{port}"),
        process,
        folder,
    })
}

async fn is_loaded(addr: &str) -> bool {
    let info = sources::info(addr, &Login::default()).await;
    info.is_ok_and(|info| info.get("loading").is_some_and(|it| it == "0"))
}
