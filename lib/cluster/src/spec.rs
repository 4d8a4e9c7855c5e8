//! The config file, arguments and readiness check of each kind of daemon.
//!
//! A constructor sets only what a daemon needs to run at its address; callers override or add the
//! rest. Each daemon has a directory, which is its working directory and holds its config file and
//! its log.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use std::{fs, io};

use codis_core::addr::Addr;
use codis_core::lex;

use crate::conf::{Rendering, files};
use crate::probe::Probe;
use crate::process::{Plan, Process};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    Server,
    ServerStart,
    Sentinel,
    Proxy,
    Dashboard,
    FrontEnd,
}

impl Kind {
    /// The name of the config file, and the text of the shipped one.
    const fn config(self) -> Option<(&'static str, &'static str)> {
        match self {
            Self::Server => Some(("redis.conf", files::REDIS)),
            Self::ServerStart => Some(("server.conf", files::SERVER)),
            Self::Sentinel => Some(("sentinel.conf", files::SENTINEL)),
            Self::Proxy => Some(("proxy.toml", files::PROXY)),
            Self::Dashboard => Some(("dashboard.toml", files::DASHBOARD)),
            Self::FrontEnd => None,
        }
    }
}

/// How the settings reach the daemon.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Delivery {
    /// In a file that is written at each start.
    File,
    /// In a file that is written only if it is missing.
    KeptFile,
    /// On the command line.
    Flags,
}

/// One daemon, ready to be started any number of times.
#[derive(Clone, Debug)]
#[must_use]
pub struct Spec {
    kind: Kind,
    /// Its arguments are those after the config file.
    plan: Plan,
    config: Rendering,
    delivery: Delivery,
    /// The IP address of a server or sentinel.
    host: String,
    probe: Probe,
}

impl Spec {
    /// A Redis or Valkey server.
    pub fn server(program: impl Into<PathBuf>, dir: impl Into<PathBuf>, addr: &Addr) -> Self {
        Self::redis_like(Kind::Server, program.into(), dir.into(), addr)
    }

    /// A server that `codis-server-start` starts.
    pub fn server_start(program: impl Into<PathBuf>, dir: impl Into<PathBuf>, addr: &Addr) -> Self {
        Self::redis_like(Kind::ServerStart, program.into(), dir.into(), addr).unset("dir")
    }

    /// A sentinel, ours or a stock one.
    pub fn sentinel(program: impl Into<PathBuf>, dir: impl Into<PathBuf>, addr: &Addr) -> Self {
        Self::redis_like(Kind::Sentinel, program.into(), dir.into(), addr)
    }

    /// A proxy that serves clients at `addr`. It is ready when its API at `admin` replies.
    pub fn proxy(
        program: impl Into<PathBuf>,
        dir: impl Into<PathBuf>,
        product: &str,
        addr: impl ToString,
        admin: impl ToString,
    ) -> Self {
        let probe = Probe::http(admin.to_string(), "/api/proxy/model");
        Self::new(Kind::Proxy, program.into(), dir.into(), probe)
            .set("product_name", product)
            .set("proxy_addr", addr)
            .set("admin_addr", admin)
    }

    /// A dashboard. It is ready when it has loaded its records.
    pub fn dashboard(
        program: impl Into<PathBuf>,
        dir: impl Into<PathBuf>,
        product: &str,
        addr: impl ToString,
    ) -> Self {
        let probe = Probe::http(addr.to_string(), "/ready");
        Self::new(Kind::Dashboard, program.into(), dir.into(), probe)
            .set("product_name", product)
            .set("admin_addr", addr)
    }

    /// A web front end, which has no config file.
    pub fn front_end(
        program: impl Into<PathBuf>,
        dir: impl Into<PathBuf>,
        addr: impl ToString,
    ) -> Self {
        let addr = addr.to_string();
        let probe = Probe::http(&addr, "/live");
        Self::new(Kind::FrontEnd, program.into(), dir.into(), probe).arg(format!("--listen={addr}"))
    }

    fn redis_like(kind: Kind, program: PathBuf, dir: PathBuf, addr: &Addr) -> Self {
        let quoted_dir = lex::quote(&dir.to_string_lossy());
        let spec = Self {
            config: Rendering::words(""),
            host: addr.host().to_owned(),
            ..Self::new(kind, program, dir, Probe::ping(addr))
        };
        spec.set("bind", addr.host())
            .set("port", addr.port())
            .set("dir", quoted_dir)
    }

    fn new(kind: Kind, program: PathBuf, dir: PathBuf, probe: Probe) -> Self {
        Self {
            kind,
            plan: Plan {
                program: resolved(program),
                args: Vec::new(),
                log: dir.join("log"),
                dir,
                env: Vec::new(),
            },
            config: Rendering::toml(""),
            delivery: Delivery::File,
            host: String::new(),
            probe,
        }
    }

    /// Applies the settings to the shipped file in `conf/` instead of an empty one.
    pub fn shipped(self) -> Self {
        let text = self.kind.config().map_or("", |(_, text)| text);
        self.edit(|config| config.with_base(text))
    }

    /// Sets `key`; see [`Rendering::set`].
    pub fn set(self, key: &str, value: impl ToString) -> Self {
        self.edit(|config| config.set(key, value))
    }

    /// Sets `key` to a number.
    pub fn set_number(self, key: &str, value: usize) -> Self {
        self.edit(|config| config.set_number(key, value))
    }

    /// Sets `key` of a proxy or dashboard to true or false.
    pub fn set_flag(self, key: &str, value: bool) -> Self {
        self.edit(|config| config.set_flag(key, value))
    }

    /// Sets `key` of a proxy or dashboard to a duration.
    pub fn set_duration(self, key: &str, value: Duration) -> Self {
        self.set(key, format!("{}ms", value.as_millis()))
    }

    /// Removes an earlier setting of `key`.
    pub fn unset(self, key: &str) -> Self {
        self.edit(|config| config.unset(key))
    }

    /// Leaves `key` to its default, even if the shipped file sets it.
    pub(crate) fn omit(self, key: &str) -> Self {
        self.edit(|config| config.omit(key))
    }

    /// Appends lines to the config file, after all settings.
    pub fn lines(self, lines: &str) -> Self {
        self.edit(|config| config.append(lines))
    }

    fn edit(mut self, change: impl FnOnce(Rendering) -> Rendering) -> Self {
        self.config = change(self.config);
        self
    }

    /// Sets where a dashboard stores its records.
    pub fn coordinator(self, name: &str, addr: impl ToString) -> Self {
        self.set("coordinator_name", name)
            .set("coordinator_addr", addr)
    }

    /// Disables the snapshots and the append-only file of a server.
    pub fn in_memory(self) -> Self {
        self.set("save", "\"\"").set("appendonly", "no")
    }

    /// Makes a server start a full synchronization without waiting for more replicas.
    pub fn sync_at_once(self) -> Self {
        self.set("repl-diskless-sync-delay", 0)
    }

    /// Lets a server or sentinel without a password accept clients from any address.
    pub fn unprotected(self) -> Self {
        self.set("protected-mode", "no")
    }

    /// Makes a server or sentinel announce the address that it listens on. On loopback its peers
    /// would otherwise see 127.0.0.1.
    pub fn announced(self) -> Self {
        let host = self.host.clone();
        match self.kind {
            Kind::Sentinel => self.set("sentinel announce-ip", host),
            _ => self.set("replica-announce-ip", host),
        }
    }

    /// Makes a sentinel monitor `master` under `name`.
    pub fn monitor(self, name: &str, master: &Addr, quorum: usize, down_after: Duration) -> Self {
        let (host, port, millis) = (master.host(), master.port(), down_after.as_millis());
        self.lines(&format!(
            "sentinel monitor {name} {host} {port} {quorum}\n\
             sentinel down-after-milliseconds {name} {millis}"
        ))
    }

    /// Adds `--state-dir` for `codis-sentinel` or `codis-server-start`.
    pub fn state_dir(self, dir: &Path) -> Self {
        self.arg("--state-dir").arg(dir.display())
    }

    /// Keeps an existing config file, in which a server or sentinel has stored its state.
    pub const fn keep_config(mut self) -> Self {
        self.delivery = Delivery::KeptFile;
        self
    }

    /// Passes the settings of a server as flags, so that it has no config file.
    pub const fn without_file(mut self) -> Self {
        self.delivery = Delivery::Flags;
        self
    }

    /// Replaces the program.
    pub fn program(mut self, program: impl Into<PathBuf>) -> Self {
        self.plan.program = resolved(program.into());
        self
    }

    /// Adds an argument.
    pub fn arg(self, arg: impl ToString) -> Self {
        self.args([arg])
    }

    /// Adds arguments.
    pub fn args(mut self, args: impl IntoIterator<Item: ToString>) -> Self {
        let args = args.into_iter().map(|arg| arg.to_string());
        self.plan.args.extend(args);
        self
    }

    /// Adds an environment variable.
    pub fn env(mut self, name: &str, value: impl ToString) -> Self {
        self.plan.env.push((name.to_owned(), value.to_string()));
        self
    }

    /// Replaces the file that receives the output.
    pub fn log(mut self, file: impl Into<PathBuf>) -> Self {
        self.plan.log = file.into();
        self
    }

    /// Returns the readiness check.
    pub const fn probe(&self) -> &Probe {
        &self.probe
    }

    /// Returns the path of the config file, if there is one.
    pub fn config_file(&self) -> Option<PathBuf> {
        let (name, _) = self.kind.config()?;
        (self.delivery != Delivery::Flags).then(|| self.plan.dir.join(name))
    }

    /// Creates the directory, writes the config file, and returns how to start the daemon.
    ///
    /// # Errors
    /// The directory cannot be written.
    pub fn plan(&self) -> io::Result<Plan> {
        fs::create_dir_all(&self.plan.dir)?;
        if let Some(file) = self.config_file()
            && !(self.delivery == Delivery::KeptFile && file.exists())
        {
            fs::write(file, self.config.text())?;
        }
        Ok(self.full_plan())
    }

    /// Writes the config file and starts the daemon as [`Plan::start`] does.
    ///
    /// # Errors
    /// The directory cannot be written or the program cannot be run.
    pub fn start(&self) -> io::Result<Process> {
        self.plan()?.start()
    }

    /// Returns the command that runs the daemon on its files as they are.
    pub fn command(&self) -> Command {
        self.full_plan().command()
    }

    fn full_plan(&self) -> Plan {
        let first = match (self.config_file(), self.kind) {
            (Some(file), Kind::Proxy | Kind::Dashboard) => {
                vec![format!("--config={}", file.display())]
            }
            (Some(file), _) => vec![file.display().to_string()],
            (None, _) => {
                let text = self.config.text();
                let lines = text.lines().filter(|line| !line.is_empty());
                let flags = lines.filter_map(|line| lex::split_text(&format!("--{line}")));
                flags.flatten().collect()
            }
        };
        let mut plan = self.plan.clone();
        plan.args.splice(..0, first);
        plan
    }
}

/// Makes a relative path independent of the daemon's directory. A bare name stays, for `PATH`.
fn resolved(program: PathBuf) -> PathBuf {
    match std::path::absolute(&program) {
        Ok(absolute) if program.components().count() > 1 => absolute,
        _ => program,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_are_written_to_a_file_or_passed_as_flags() {
        let dir = tempfile::tempdir().unwrap();
        let spec = Spec::server("redis-server", dir.path(), &Addr::new("127.0.0.1", 7))
            .unset("dir")
            .in_memory()
            .set("appendonly", "yes")
            .arg("--last");
        let flags = spec.clone().without_file().plan().unwrap().args.join("|");
        assert_eq!(
            flags,
            "--bind|127.0.0.1|--port|7|--save||--appendonly|yes|--last"
        );
        let file = spec.config_file().unwrap();
        assert!(!file.exists());
        assert_eq!(
            spec.plan().unwrap().args,
            [file.to_str().unwrap(), "--last"]
        );
        assert_eq!(
            fs::read_to_string(file).unwrap(),
            "bind 127.0.0.1\nport 7\nsave \"\"\nappendonly yes\n"
        );
    }
}
