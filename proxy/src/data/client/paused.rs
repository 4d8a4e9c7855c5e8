//! Holds a client's requests back during `CLIENT PAUSE`.

use std::time::Duration;

use codis_core::command::{self, Access, Handling, PubSub, Special, Transaction};
use tokio::time::timeout;

use super::io::Io;
use crate::data::commands::ClientState;
use crate::data::reply;
use crate::data::stats::counters::COMMAND_BAD;

/// How often the task of a paused session checks whether that still exists.
const RECHECK: Duration = Duration::from_secs(1);

const NOT_RUN: &str = "ERR the connection has ended during CLIENT PAUSE, and this request was not \
                       run: send it again";

impl Io {
    /// Returns `None` if the scanned request may run, and otherwise whether it was answered. If it
    /// was not, the session is woken when the pause ends.
    #[cold]
    pub(crate) fn meet_pause(&mut self, client: &ClientState) -> Option<bool> {
        let shared = &self.router.local.shared;
        let may_write = self.pausable(client)?;
        shared.pause.left(may_write)?;
        if self.ended || self.session.is_leaving() {
            // A backup must cause no error. It takes another cut.
            shared.pause.end_cut(None);
            shared.pause.left(may_write)?;
            // The client may repeat the request on another connection, so it must not run here.
            self.close(COMMAND_BAD as u16, reply::error(NOT_RUN));
            return Some(true);
        }
        if !self.session.is_paused.replace(true) {
            let (shared, session) = (shared.clone(), self.session.clone());
            tokio::task::spawn_local(async move {
                let _listening = session.listen();
                while !session.is_closed()
                    && timeout(RECHECK, shared.pause.over(may_write))
                        .await
                        .is_err()
                {}
                session.is_paused.set(false);
                session.wake();
            });
        }
        Some(false)
    }

    /// Returns whether the scanned request may write; `None` if no pause applies to it. So logins,
    /// health checks and `CLIENT UNPAUSE` always work.
    fn pausable(&self, client: &ClientState) -> Option<bool> {
        let args: Vec<&[u8]> = self.args().collect();
        let command = command::lookup(args.first()?).ok()?;
        let command = command.resolve(&args[..]).ok()?;
        match command.handling() {
            Handling::Transaction(Transaction::Exec) => Some(client.queue.as_ref()?.may_write()),
            Handling::Local(_) | Handling::Special(Special::Ping) => None,
            _ if client.queue.is_some() => None,
            _ if !client.authenticated && self.router.local.shared.needs_login() => None,
            Handling::PubSub(kind) => Some(matches!(kind, PubSub::Publish | PubSub::ShardPublish)),
            Handling::Transaction(_) => Some(false),
            _ => Some(command.access() == Access::Write),
        }
    }
}
