//! Readiness and shutdown notifications for systemd and upstart.

use std::env;
use std::io;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};

use rustix::process::{Signal, getpid, kill_process};

use crate::conf::server::Supervised;

/// The environment variable with systemd's notification socket.
const SYSTEMD: &str = "NOTIFY_SOCKET";
/// The environment variable that upstart sets.
const UPSTART: &str = "UPSTART_JOB";

/// The supervisor of this process.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[allow(missing_docs, reason = "the names are self-explanatory")]
pub(crate) enum Supervisor {
    Systemd,
    Upstart,
}

impl Supervisor {
    /// Selects the supervisor from the `supervised` setting and the environment. Returns `None` if
    /// the environment shows none.
    pub(crate) fn of(wanted: Supervised) -> Option<Self> {
        let upstart = env::var_os(UPSTART).is_some();
        let systemd = env::var_os(SYSTEMD).is_some();
        match wanted {
            Supervised::Upstart | Supervised::Auto if upstart => Some(Self::Upstart),
            Supervised::Systemd | Supervised::Auto if systemd => Some(Self::Systemd),
            Supervised::No | Supervised::Auto | Supervised::Systemd | Supervised::Upstart => None,
        }
    }

    /// Reports that the sentinel is ready for clients.
    ///
    /// # Errors
    ///
    /// Fails if the supervisor cannot be reached.
    pub(crate) fn ready(self) -> io::Result<()> {
        match self {
            Self::Systemd => notify("STATUS=Ready to accept connections\nREADY=1\n"),
            // upstart waits for the process to stop itself, and then resumes it.
            Self::Upstart => Ok(kill_process(getpid(), Signal::STOP)?),
        }
    }

    /// Reports that the sentinel is shutting down.
    ///
    /// # Errors
    ///
    /// Fails if the supervisor cannot be reached.
    pub(crate) fn stopping(self) -> io::Result<()> {
        match self {
            Self::Systemd => notify("STATUS=Shutting down\nSTOPPING=1\n"),
            Self::Upstart => Ok(()),
        }
    }
}

fn notify(text: &str) -> io::Result<()> {
    let Some(path) = env::var_os(SYSTEMD) else {
        return Ok(());
    };
    let addr = match path.as_bytes() {
        [b'@', name @ ..] => SocketAddr::from_abstract_name(name)?,
        _ => SocketAddr::from_pathname(&path)?,
    };
    UnixDatagram::unbound()?.send_to_addr(text.as_bytes(), &addr)?;
    Ok(())
}
