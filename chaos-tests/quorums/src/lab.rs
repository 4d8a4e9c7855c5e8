//! Starts and stops the servers and sentinels of one quorum.
//!
//! Each lab has loopback addresses of its own, so that several can run side by side. Servers have
//! the hosts `.1`, `.2`, ... and sentinels `.101`, `.102`, ....

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::Context as _;
use codis_cluster::process::Process;
use codis_cluster::query;
use codis_cluster::spec::Spec as Daemon;
use codis_core::addr::Addr;

use super::breed::{Breed, Breeds};

/// The name under which the master is monitored.
pub const NAME: &str = "lab";
const SERVER_PORT: u16 = 6379;
const SENTINEL_PORT: u16 = 26379;
/// How long a lab may take to be complete, and a sentinel to follow.
const PATIENCE: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(20);

/// What a lab is made of.
#[derive(Clone, Debug)]
pub struct Spec {
    /// The first three bytes of its addresses, such as `127.77.3`.
    pub net: String,
    /// The sentinels.
    pub sentinels: Vec<Breed>,
    /// Replicas of the master.
    pub replicas: usize,
    /// The number of sentinels that must agree on O_DOWN.
    pub quorum: usize,
    /// `down-after-milliseconds` of each sentinel of a breed.
    pub down_after: Duration,
    /// More lines for the config of the sentinels, about the name [`NAME`].
    pub lines: String,
    /// Variables added to the environment of the sentinels.
    pub env: Vec<(String, String)>,
}

/// Running processes.
#[derive(Debug)]
pub struct Lab {
    /// The servers; the first was the master at the start.
    pub servers: Vec<Member>,
    /// The sentinels.
    pub sentinels: Vec<Member>,
    /// The environment of the sentinels.
    env: Vec<(String, String)>,
    dir: tempdir::Dir,
}

/// A process and where it listens.
#[derive(Debug)]
pub struct Member {
    /// Where it listens.
    pub addr: Addr,
    /// What it is; for servers, Debian's Redis.
    pub breed: Breed,
    /// The process.
    pub process: Process,
}

impl Member {
    pub(super) fn start(addr: Addr, breed: Breed, daemon: &Daemon) -> anyhow::Result<Self> {
        let process = daemon.start().with_context(|| format!("start {addr}"))?;
        Ok(Self {
            addr,
            breed,
            process,
        })
    }
}

impl Lab {
    /// Starts everything below `parent` and waits until each sentinel has found all the others.
    ///
    /// # Errors
    /// A program is missing, does not start, or the quorum is not complete within a minute.
    pub async fn start(breeds: &Breeds, spec: &Spec, parent: &Path) -> anyhow::Result<Self> {
        let dir = tempdir::Dir::below(parent, &spec.net)?;
        let addr = |host: usize, port| Addr::new(format!("{}.{host}", spec.net), port);
        let master = addr(1, SERVER_PORT);
        let mut servers = Vec::new();
        for number in 0..=spec.replicas {
            let addr = addr(number + 1, SERVER_PORT);
            let home = dir.path().join(format!("server-{}", addr.host()));
            let mut server = Daemon::server(breeds.redis_server(), home, &addr)
                .unprotected()
                .in_memory()
                .announced()
                .sync_at_once();
            if addr != master {
                server = server.set("replicaof", format!("{} {SERVER_PORT}", master.host()));
            }
            servers.push(Member::start(addr, Breed::Redis70, &server)?);
        }
        let mut sentinels = Vec::new();
        for (number, &breed) in spec.sentinels.iter().enumerate() {
            let addr = addr(number + 101, SENTINEL_PORT);
            let sentinel = sentinel(breeds, breed, dir.path(), &addr)?
                .monitor(NAME, &master, spec.quorum, spec.down_after)
                .lines(&spec.lines);
            sentinels.push(Member::start(addr, breed, &with_env(sentinel, &spec.env))?);
        }
        let mut lab = Self {
            servers,
            sentinels,
            env: spec.env.clone(),
            dir,
        };
        if let Err(error) = lab.wait_until_complete().await {
            let kept = lab.keep();
            return Err(error.context(format!("files are kept in {}", kept.display())));
        }
        Ok(lab)
    }

    /// Starts a server again that was killed.
    ///
    /// # Errors
    /// It does not start.
    pub(crate) fn restart_server(&mut self, index: usize) -> anyhow::Result<()> {
        Ok(self.servers[index].process.restart()?)
    }

    /// Keeps the files when the lab ends.
    pub(crate) fn keep(&mut self) -> PathBuf {
        self.dir.keep()
    }

    /// Starts a sentinel of another breed on the config file of one that has ended.
    ///
    /// # Errors
    /// The program is missing or does not start.
    pub(crate) fn replace_sentinel(
        &mut self,
        breeds: &Breeds,
        index: usize,
        breed: Breed,
    ) -> anyhow::Result<()> {
        let addr = self.sentinels[index].addr.clone();
        let sentinel = sentinel(breeds, breed, self.dir.path(), &addr)?.keep_config();
        self.sentinels[index] = Member::start(addr, breed, &with_env(sentinel, &self.env))?;
        Ok(())
    }

    /// Waits until each sentinel has found all the others, and all replicas are in sync.
    ///
    /// # Errors
    /// That does not happen within a minute.
    pub(crate) async fn wait_until_complete(&self) -> anyhow::Result<()> {
        let (peers, replicas) = (self.sentinels.len() - 1, self.servers.len() - 1);
        for server in &self.servers {
            until("a server answers", || async {
                query::pings(&server.addr).await.is_ok()
            })
            .await?;
        }
        for sentinel in &self.sentinels {
            until(
                "the sentinel has found all servers and sentinels",
                || async {
                    let fields = query::sentinel_master(&sentinel.addr, NAME).await;
                    fields.is_ok_and(|it| knows(&it, peers, replicas))
                },
            )
            .await
            .with_context(|| format!("sentinel {} ({})", sentinel.addr, sentinel.breed))?;
            until("the replicas are in sync", || async {
                all_in_sync(&sentinel.addr, replicas).await
            })
            .await
            .with_context(|| format!("sentinel {} ({})", sentinel.addr, sentinel.breed))?;
        }
        Ok(())
    }
}

/// Waits until a condition holds.
///
/// # Errors
/// It does not hold within a minute.
pub(crate) async fn until<F: Future<Output = bool>>(
    what: &str,
    mut holds: impl FnMut() -> F,
) -> anyhow::Result<()> {
    let deadline = Instant::now() + PATIENCE;
    while !holds().await {
        anyhow::ensure!(
            Instant::now() < deadline,
            "condition not met within {PATIENCE:?}: {what}"
        );
        tokio::time::sleep(POLL).await;
    }
    Ok(())
}

fn knows(fields: &BTreeMap<String, String>, peers: usize, replicas: usize) -> bool {
    let is = |key: &str, value: String| fields.get(key) == Some(&value);
    is("num-other-sentinels", peers.to_string())
        && is("num-slaves", replicas.to_string())
        && is("flags", "master".to_owned())
}

async fn all_in_sync(sentinel: &Addr, replicas: usize) -> bool {
    let Ok(answer) = query::ask(sentinel, &["SENTINEL", "SLAVES", NAME]).await else {
        return false;
    };
    let Ok(rows) = redis::from_redis_value::<Vec<BTreeMap<String, String>>>(answer) else {
        return false;
    };
    let is = |row: &BTreeMap<String, String>, key: &str, value: &str| {
        row.get(key).is_some_and(|it| it == value)
    };
    let ok = |row: &&BTreeMap<String, String>| {
        is(row, "master-link-status", "ok") && is(row, "flags", "slave")
    };
    rows.iter().filter(ok).count() == replicas
}

/// A sentinel that monitors nothing yet, in a folder of its own below `dir`.
pub(super) fn sentinel(
    breeds: &Breeds,
    breed: Breed,
    dir: &Path,
    addr: &Addr,
) -> anyhow::Result<Daemon> {
    let (program, words) = breeds.sentinel(breed)?;
    let home = dir.join(format!("sentinel-{}", addr.host()));
    let sentinel = Daemon::sentinel(program, home, addr);
    Ok(sentinel.unprotected().announced().args(words))
}

fn with_env(daemon: Daemon, env: &[(String, String)]) -> Daemon {
    env.iter()
        .fold(daemon, |daemon, (name, value)| daemon.env(name, value))
}

/// A directory that is removed with its lab.
mod tempdir {
    use std::path::{Path, PathBuf};

    #[derive(Debug)]
    pub(super) struct Dir {
        path: PathBuf,
        kept: bool,
    }

    impl Dir {
        /// Creates an empty directory.
        pub(super) fn below(parent: &Path, name: &str) -> std::io::Result<Self> {
            let parent = std::path::absolute(parent)?;
            let path = parent.join(name);
            if path.exists() {
                std::fs::remove_dir_all(&path)?;
            }
            std::fs::create_dir_all(&path)?;
            Ok(Self { path, kept: false })
        }

        pub(super) fn path(&self) -> &Path {
            &self.path
        }

        /// Keeps the directory when this is dropped.
        pub(super) fn keep(&mut self) -> PathBuf {
            self.kept = true;
            self.path.clone()
        }
    }

    impl Drop for Dir {
        fn drop(&mut self) {
            if !self.kept {
                // A failure only leaves files behind.
                let _ = std::fs::remove_dir_all(&self.path);
            }
        }
    }
}
