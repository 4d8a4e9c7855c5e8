//! Puts a real server into an unusual state, and out of it.

use std::net::TcpListener;

use crate::harness::{Client, Server, wait_for};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum State {
    Full,
    Unsavable,
    Busy,
    Loading,
    Stale,
    ReadOnly,
}

/// The state lasts until this value is dropped.
pub struct Entered {
    state: State,
    control: Client,
    /// The connection of the script or the reload.
    occupied: Client,
    /// A master that never answers.
    _master: TcpListener,
}

fn ok(client: &mut Client, line: &str) {
    let reply = client.text(&line.split(' ').collect::<Vec<_>>());
    assert!(!reply.starts_with('-'), "{line}: {reply}");
}

impl State {
    /// Returns the beginning of the error with which such a server refuses a write.
    pub const fn code(self) -> &'static str {
        match self {
            Self::Full => "-OOM ",
            Self::Unsavable => "-MISCONF ",
            Self::Busy => "-BUSY ",
            Self::Loading => "-LOADING ",
            Self::Stale | Self::ReadOnly => "-READONLY ",
        }
    }

    pub fn enter(self, server: &Server) -> Entered {
        let (mut control, mut occupied) = (server.client(), server.client());
        let master = TcpListener::bind("127.0.0.1:0").unwrap();
        match self {
            Self::Full => ok(&mut control, "CONFIG SET maxmemory 1"),
            Self::Unsavable => {
                control.run(&["CONFIG", "SET", "save", "3600 1"]);
                let info = control.text(&["INFO", "persistence"]);
                if !info.contains("rdb_last_bgsave_status:err") {
                    let dir = control.text(&["CONFIG", "GET", "dir"]);
                    // The snapshot cannot take this name.
                    let snapshot = format!("{}/dump.rdb", &dir["dir ".len()..]);
                    let _ = std::fs::remove_file(&snapshot);
                    std::fs::create_dir_all(format!("{snapshot}/x")).unwrap();
                    ok(&mut control, "BGSAVE");
                }
            }
            Self::Busy => {
                ok(&mut control, "CONFIG SET lua-time-limit 1");
                occupied.send(&["EVAL", "while true do end", "0"]);
            }
            Self::Loading => {
                ok(&mut control, "DEBUG POPULATE 3000 filler 1100");
                let slowly = "CONFIG SET rdbcompression no key-load-delay 20000 \
                              loading-process-events-interval-bytes 1024";
                ok(&mut control, slowly);
                occupied.send(&["DEBUG", "RELOAD"]);
            }
            Self::Stale | Self::ReadOnly => {
                let serves = if self == Self::Stale { "no" } else { "yes" };
                control.run(&["CONFIG", "SET", "replica-serve-stale-data", serves]);
                let port = master.local_addr().unwrap().port();
                ok(&mut control, &format!("REPLICAOF 127.0.0.1 {port}"));
            }
        }
        // This write changes nothing. A replica refuses it whatever its state is.
        wait_for("the server refuses writes", || {
            let reply = control.text(&["SET", "absent", "", "XX"]);
            reply.starts_with(self.code()) || reply.starts_with("-READONLY")
        });
        Entered {
            state: self,
            control,
            occupied,
            _master: master,
        }
    }
}

impl Drop for Entered {
    fn drop(&mut self) {
        if std::thread::panicking() {
            return;
        }
        match self.state {
            State::Full => ok(&mut self.control, "CONFIG SET maxmemory 0"),
            State::Unsavable => ok(&mut self.control, "CONFIG SET save "),
            State::Busy => ok(&mut self.control, "SCRIPT KILL"),
            State::Loading => ok(&mut self.control, "CONFIG SET key-load-delay 0"),
            State::Stale | State::ReadOnly => ok(&mut self.control, "REPLICAOF NO ONE"),
        }
        if matches!(self.state, State::Busy | State::Loading) {
            self.occupied.read();
        }
    }
}
