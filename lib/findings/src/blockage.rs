//! Servers that run, but serve no request.
//!
//! Such a server still has its data, and may have the only copy of the latest writes. So no advice
//! removes it, or promotes another server by force.

use super::Symptom;
use super::observed::Observed;
use super::symptom::redis_cli;

/// Why a running server does not serve.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Blockage {
    /// It answers `BUSY`. The command `kill` ends a script that has not written.
    Script { kill: &'static str },
    /// A long command, a disk or a signal has stopped it.
    Stall,
}

impl Blockage {
    /// Returns `None` if the server answers, or may be lost.
    pub(crate) fn of(seen: &Observed<'_>, addr: &str) -> Option<Self> {
        let down = seen.stats.server_poll(addr).down()?;
        if !down.error.starts_with("BUSY ") {
            let is_stalled = down.is_timeout() && seen.facts.listening.contains(addr);
            return is_stalled.then_some(Self::Stall);
        }
        let mut kills = ["SCRIPT KILL", "FUNCTION KILL"].into_iter();
        let kill = kills.find(|kill| down.error.contains(kill));
        Some(kill.map_or(Self::Stall, |kill| Self::Script { kill }))
    }

    /// Sets the summary and the advice of the symptom about the blocked server.
    pub(crate) fn describe(self, symptom: Symptom, gid: u32, addr: &str) -> Symptom {
        self.advise(symptom, addr).summary(match self {
            Self::Script { .. } => {
                format!("A script blocks server {addr} of group {gid}, which refuses all requests.")
            }
            Self::Stall => {
                format!("Server {addr} of group {gid} is blocked: it only accepts connections.")
            }
        })
    }

    /// Sets the advice that makes the server at `addr` serve again.
    pub(crate) fn advise(self, symptom: Symptom, addr: &str) -> Symptom {
        let Self::Script { kill } = self else {
            return symptom
                .advice(format!(
                    "Keep {addr}, which still has its data. Wait for its slow command, or check \
                     whether its process is stopped or waits for the disk."
                ))
                .redis_cli(addr, "SLOWLOG GET");
        };
        let mut symptom = symptom.redis_cli(addr, kill).advice(format!(
            "Stop the client that sends the script, then end it at {addr}. If it has written \
             (UNKILLABLE), only SHUTDOWN NOSAVE ends it. That undoes its writes, and the server \
             must start again from its files."
        ));
        symptom.finding.last_resort = redis_cli(addr, "SHUTDOWN NOSAVE").unwrap_or_default();
        symptom
    }
}
