//! Puts a real server into each state in which it refuses commands, and ends that state.

use crate::plain::{Client, Text as _, free_port, wait_for};

/// A state in which a server refuses some commands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Condition {
    Unsavable,
    Full,
    /// Needs `enable-debug-command`. The server has keys in database 9 meanwhile.
    Loading,
    Stale,
    Busy,
    ReadOnly,
    NoReplicas,
}

/// A server that is in a [`Condition`].
pub struct Entered {
    condition: Condition,
    control: Client,
    /// The connection of the command that keeps the server loading or busy.
    _cause: Client,
}

impl Condition {
    pub const ALL: [Self; 7] = [
        Self::Unsavable,
        Self::Full,
        Self::Loading,
        Self::Stale,
        Self::Busy,
        Self::ReadOnly,
        Self::NoReplicas,
    ];

    /// Returns the first word of the server's reply to a write.
    pub const fn code(self) -> &'static str {
        match self {
            Self::Unsavable => "MISCONF",
            Self::Full => "OOM",
            Self::Loading => "LOADING",
            Self::Busy => "BUSY",
            Self::Stale | Self::ReadOnly => "READONLY",
            Self::NoReplicas => "NOREPLICAS",
        }
    }

    /// Returns when the server at `addr` refuses writes for this reason. A replica may be full too.
    pub fn enter(self, addr: &str) -> Entered {
        let (mut control, mut cause) = (Client::connect(addr), Client::connect(addr));
        let mut set = |line: &str| run(&mut control, &format!("CONFIG SET {line}"));
        match self {
            Self::Unsavable => {
                let _absent = std::fs::remove_file(snapshot(&mut control));
                std::fs::create_dir_all(snapshot(&mut control)).unwrap();
                assert_eq!(control.text(&["CONFIG", "SET", "save", "3600 1"]), "OK");
                // The result of the last save still counts.
                let info = control.text(&["INFO", "persistence"]);
                if !info.contains("rdb_last_bgsave_status:err") {
                    cause.send(&["BGSAVE", "SCHEDULE"]);
                }
            }
            Self::Full => set("maxmemory 1"),
            Self::Loading => {
                set("rdbcompression no loading-process-events-interval-bytes 1024");
                set("key-load-delay 20000");
                run(&mut cause, "SELECT 9");
                run(&mut cause, "DEBUG POPULATE 5000 slow 1024");
                cause.send(&["DEBUG", "RELOAD"]);
            }
            Self::Stale | Self::ReadOnly => {
                if self == Self::Stale {
                    set("replica-serve-stale-data no");
                }
                run(
                    &mut control,
                    &format!("REPLICAOF 127.0.0.1 {}", free_port()),
                );
            }
            Self::Busy => {
                set("lua-time-limit 10");
                cause.send(&["EVAL", "while true do end", "0"]);
            }
            Self::NoReplicas => set("min-replicas-to-write 9"),
        }
        let code = format!("-{}", self.code());
        wait_for("the server refuses writes", || {
            let reply = control.text(&["SETRANGE", "absent", "0", ""]);
            reply.starts_with(&code) || self.is_of_replica(&reply)
        });
        Entered {
            condition: self,
            control,
            _cause: cause,
        }
    }

    fn is_of_replica(self, reply: &str) -> bool {
        self == Self::Full && reply.starts_with("-READONLY")
    }
}

impl Entered {
    /// Returns when the server accepts writes again.
    pub fn leave(mut self) {
        let control = &mut self.control;
        match self.condition {
            Condition::Unsavable => {
                std::fs::remove_dir(snapshot(control)).unwrap();
                assert_eq!(control.text(&["CONFIG", "SET", "save", ""]), "OK");
            }
            Condition::Full => run(control, "CONFIG SET maxmemory 0"),
            Condition::Loading => {
                run(control, "CONFIG SET key-load-delay 0");
                run(control, "SELECT 9");
                wait_for("it has loaded", || control.text(&["FLUSHDB"]) == "OK");
            }
            Condition::Stale | Condition::ReadOnly => {
                run(control, "REPLICAOF NO ONE");
                run(control, "CONFIG SET replica-serve-stale-data yes");
            }
            Condition::Busy => run(control, "SCRIPT KILL"),
            Condition::NoReplicas => run(control, "CONFIG SET min-replicas-to-write 0"),
        }
        wait_for("the server accepts writes", || {
            let reply = control.text(&["SETRANGE", "absent", "0", ""]);
            reply == "0" || self.condition.is_of_replica(&reply)
        });
    }
}

fn run(client: &mut Client, line: &str) {
    let words: Vec<&str> = line.split(' ').collect();
    assert_eq!(client.text(&words), "OK", "{line}");
}

/// Returns the path of the snapshot. A directory there makes each save fail.
fn snapshot(client: &mut Client) -> String {
    let pair = client.run(&["CONFIG", "GET", "dir"]);
    format!("{}/dump.rdb", pair.as_array().unwrap()[1].text())
}
