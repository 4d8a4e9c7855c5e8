//! Serves a file from a temporary server, which reads all formats up to its own version.
//!
//! A server that loads a file as a snapshot ignores everything after the snapshot's end. So only a
//! file that provably ends there is loaded that way. All other input is joined into one private
//! append-only file, and the server never writes to the operator's files.

mod input;

use std::fs::Permissions;
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::process::CommandExt as _;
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
pub(crate) use input::Format;

/// How long loading a file may take.
const LOAD_MAX: Duration = Duration::from_secs(3600);
/// The databases of the temporary server. The preflight compares those in use with the product's.
const DATABASES: &str = "1024";
/// The servers that are tried. Neither reads the newest files of the other.
const PROGRAMS: [&str; 2] = ["redis-server", "valkey-server"];
/// Lines of the server's log that an error quotes.
const QUOTED_LINES: usize = 6;
/// The variable that names a file of more settings, such as `loadmodule`.
const CONF: &str = "CODIS_TEMPORARY_SERVER_CONF";
/// What helps if the server refuses intact data.
pub(crate) const ADVICE: &str = "If the data is of a newer version, put that redis-server or \
    valkey-server first in PATH; if it needs modules, set CODIS_TEMPORARY_SERVER_CONF to a file \
    with their `loadmodule` lines";
/// The server is copied by a snapshot, and may be filled as a replica. Neither uses its disk.
const SETTINGS: &str = "\
repl-diskless-sync yes
repl-diskless-sync-delay 0
repl-diskless-load on-empty-db
repl-timeout 86400
rdbcompression no
maxmemory 0
proto-max-bulk-len 64gb
client-query-buffer-limit 64gb
client-output-buffer-limit pubsub 0 0 0
daemonize no
";
/// Ends the server and deletes its folder when this process closes the pipe, even by its death.
const GUARD: &str = r#"read -r _; kill -KILL "$1"; command -p rm -rf -- "$2""#;

/// No server has accepted the data.
#[derive(Debug, thiserror::Error)]
#[error(
    "{0}. {ADVICE}; if it is damaged or truncated, check a copy with redis-check-rdb or \
     redis-check-aof"
)]
pub(crate) struct Refused(String);

/// The server of a file. It is killed when this value is dropped.
#[derive(Debug)]
pub(crate) struct Loaded {
    pub addr: String,
    pub login: Login,
    process: Child,
    /// `None` on a system without a shell.
    guard: Option<Child>,
    folder: Arc<TempDir>,
}

impl Drop for Loaded {
    fn drop(&mut self) {
        for process in self.guard.iter_mut().chain([&mut self.process]) {
            let _ended = process.kill();
            let _status = process.wait();
        }
    }
}

impl Loaded {
    pub(crate) fn log(&self) -> String {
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
pub(crate) async fn load(path: &Path) -> anyhow::Result<Loaded> {
    let name = path.display();
    let folder = private_folder(&std::env::temp_dir(), ".tmp")?;
    let format = input::stage(path, folder.path()).with_context(|| format!("read {name}"))?;
    serve_with(folder, format, &name.to_string(), async |_| Ok(true)).await
}

/// Creates a temporary folder that other users cannot read.
pub(crate) fn private_folder(parent: &Path, prefix: &str) -> anyhow::Result<TempDir> {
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

/// Starts a server in a folder. `fill` may send it more data, and returns false if it refuses that.
pub(crate) async fn serve_with(
    folder: TempDir,
    format: Format,
    name: &str,
    mut fill: impl AsyncFnMut(&Loaded) -> anyhow::Result<bool>,
) -> anyhow::Result<Loaded> {
    let (folder, mut failures) = (Arc::new(folder), Vec::new());
    let extra = std::env::var_os(CONF)
        .filter(|it| !it.is_empty())
        .map(codis_runtime::config::read_text);
    let extra = extra
        .transpose()
        .with_context(|| format!("read the file that {CONF} names"))?;
    let extra = extra.unwrap_or_default().replace('\r', "\n");
    for program in PROGRAMS {
        let mut loaded = match start(program, folder.clone(), format, &extra) {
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
        } else if !fill(&loaded).await? {
            failures.push(format!(
                "{program} can't load {name}: {}",
                loaded.warnings()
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
    bail!(Refused(failures.join(". ")))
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

fn start(program: &str, folder: Arc<TempDir>, format: Format, extra: &str) -> io::Result<Loaded> {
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
        format!("{extra}\n{SETTINGS}requirepass {password}\n"),
    )?;
    let process = Command::new(program)
        .arg("./conf")
        .args(["--bind", "127.0.0.1", "--port", &port.to_string()])
        .args(["--save", "", "--databases", DATABASES, "--logfile", "log"])
        .args(["--appendonly", is_appended, "--appendfsync", "no"])
        .arg("--dir")
        .arg(std::path::absolute(folder.path())?)
        .args(["--aof-load-truncated", "no"])
        .args(["--auto-aof-rewrite-percentage", "0"])
        .current_dir(folder.path())
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        // After Ctrl-C, a restore still needs it to clean up.
        .process_group(0)
        .spawn()?;
    let guard = Command::new("/bin/sh")
        .args(["-c", GUARD, "guard", &process.id().to_string()])
        .arg(folder.path())
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .process_group(0)
        .spawn()
        .ok();
    let addr = format!("127.0.0.1:{port}");
    // This server has no TLS, whatever the product uses.
    tls::set_dialer(&addr, Dialer::default());
    Ok(Loaded {
        addr,
        login: Login::with_password(&password),
        process,
        guard,
        folder,
    })
}

async fn is_loaded(loaded: &Loaded) -> bool {
    let info = sources::info(&loaded.addr, &loaded.login).await;
    info.is_ok_and(|info| info.get("loading").is_some_and(|it| it == "0"))
}
