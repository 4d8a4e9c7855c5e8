//! Serves a file from a temporary server, which reads all formats up to its own version.
//!
//! A server that loads a file as a snapshot ignores everything after the snapshot's end. So only a
//! file that provably ends there is loaded that way. All other input is joined into one private
//! append-only file, and the server never writes to the operator's files.

mod input;

use std::fs::Permissions;
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail, ensure};
use codis_runtime::identity;
use codis_runtime::peer::Login;
use codis_runtime::tls::{self, Dialer};
use tempfile::TempDir;

use super::sources;
pub use input::{APPEND_ONLY, Format};

/// How long loading a file may take.
const LOAD_MAX: Duration = Duration::from_secs(3600);
/// The databases of the temporary server. The preflight compares those in use with the product's.
const DATABASES: &str = "1024";
/// The servers that are tried. Neither reads the newest files of the other.
const PROGRAMS: [&str; 2] = ["redis-server", "valkey-server"];
/// Lines of the server's log that an error quotes.
const QUOTED_LINES: usize = 3;

/// The server of a file. It is killed when this value is dropped.
#[derive(Debug)]
pub struct Loaded {
    pub addr: String,
    pub login: Login,
    process: Child,
    folder: Arc<TempDir>,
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
    let folder = private_folder(&std::env::temp_dir(), ".tmp")?;
    let format = input::stage(path, folder.path()).with_context(|| format!("read {name}"))?;
    serve(folder, format, &name.to_string()).await
}

/// Creates a temporary folder that other users cannot read.
pub fn private_folder(parent: &Path, prefix: &str) -> anyhow::Result<TempDir> {
    let mut builder = tempfile::Builder::new();
    let folder = builder
        .prefix(prefix)
        .permissions(Permissions::from_mode(0o700))
        .tempdir_in(parent);
    folder.with_context(|| {
        format!(
            "create a temporary folder in {}; see TMPDIR",
            parent.display()
        )
    })
}

/// Like [`load`], for a file that is in the folder of the server already.
pub async fn serve(folder: TempDir, format: Format, name: &str) -> anyhow::Result<Loaded> {
    let (folder, mut failures) = (Arc::new(folder), Vec::new());
    for program in PROGRAMS {
        let mut loaded = match start(program, folder.clone(), format) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
            started => started.with_context(|| format!("start {program} to load {name}"))?,
        };
        if let Some(status) = wait(&mut loaded)
            .await
            .with_context(|| format!("load {name}"))?
        {
            let warnings = loaded.warnings();
            failures.push(format!(
                "{program} can't load {name} ({status}): {warnings}"
            ));
            continue;
        }
        // The commands behind a refused `SELECT` ran in another database.
        ensure!(
            !loaded.log().contains("DB index is out of range"),
            "{name} uses more than {DATABASES} databases: load it into a server, and import from \
             there"
        );
        return Ok(loaded);
    }
    ensure!(
        !failures.is_empty(),
        "neither redis-server nor valkey-server is in PATH: install one to load {name}"
    );
    bail!(
        "{}. If the file is of a newer version, put that redis-server or valkey-server first in \
         PATH; if it is damaged or truncated, check a copy with redis-check-rdb or redis-check-aof",
        failures.join(". ")
    )
}

/// Waits until the server has loaded its file. Returns its exit status if it ends instead.
async fn wait(loaded: &mut Loaded) -> anyhow::Result<Option<ExitStatus>> {
    let deadline = Instant::now() + LOAD_MAX;
    while !is_loaded(loaded).await {
        if let Some(status) = loaded.process.try_wait()? {
            return Ok(Some(status));
        }
        ensure!(Instant::now() < deadline, "not done within {LOAD_MAX:?}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    Ok(None)
}

fn start(program: &str, folder: Arc<TempDir>, format: Format) -> io::Result<Loaded> {
    let port = std::net::TcpListener::bind("127.0.0.1:0")?
        .local_addr()?
        .port();
    let is_appended = match format {
        Format::Snapshot => "no",
        Format::AppendOnly => "yes",
    };
    // Other users of this host can reach the port, and read the command line.
    let password = format!("{:016x}{:016x}", identity::random()?, identity::random()?);
    std::fs::write(
        folder.path().join("conf"),
        format!("requirepass {password}\n"),
    )?;
    let process = Command::new(program)
        .arg("./conf")
        .args(["--bind", "127.0.0.1", "--port", &port.to_string()])
        .args(["--save", "", "--databases", DATABASES, "--logfile", "log"])
        .args(["--appendonly", is_appended, "--appendfsync", "no"])
        .args(["--aof-load-truncated", "no"])
        .args(["--auto-aof-rewrite-percentage", "0"])
        .current_dir(folder.path())
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .spawn()?;
    let addr = format!("127.0.0.1:{port}");
    // This server has no TLS, whatever the product uses.
    tls::set_dialer(&addr, Dialer::default());
    Ok(Loaded {
        addr,
        login: Login::with_password(&password),
        process,
        folder,
    })
}

async fn is_loaded(loaded: &Loaded) -> bool {
    let info = sources::info(&loaded.addr, &loaded.login).await;
    info.is_ok_and(|info| info.get("loading").is_some_and(|it| it == "0"))
}
