//! The jobs of commands about the clients of all proxies. The control side asks the proxies.

use std::cell::Cell;
use std::rc::{Rc, Weak};
use std::time::Duration;

use bytes::Bytes;
use codis_core::api::ClientFilter;
use codis_core::resp::Value;
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;

use super::{Answer, Task};
use crate::data::reply::{self, Failure};
use crate::data::session::Session;
use crate::data::shared::inquiries::{Inquiry, Signal};
use crate::data::shared::pause::PauseOrder;

/// How often an idle monitor checks whether its client still wants it.
const RECHECK: Duration = Duration::from_millis(500);

pub(super) async fn ask<T>(
    task: &Task,
    inquiry: impl FnOnce(oneshot::Sender<Result<T, String>>) -> Inquiry,
) -> Result<T, Failure> {
    let (sender, answer) = oneshot::channel();
    // A full queue drops the sender.
    let _ = task
        .router
        .local
        .shared
        .inquiries
        .sender
        .try_send(inquiry(sender));
    let busy = |_| Err("ERR too many commands about clients are in progress: retry".to_owned());
    let answer = answer.await.unwrap_or_else(busy);
    answer.map_err(|text| Failure::refused(reply::error(&text)))
}

pub(crate) async fn list(task: Task, filter: ClientFilter) -> Answer {
    let text = ask(&task, |answer| Inquiry::List(filter, answer)).await?;
    Ok(Value::verbatim(Bytes::from(text)).to_bytes_as(task.lane.protocol))
}

pub(crate) async fn unblock(task: Task, signal: Signal) -> Answer {
    let home = ask(&task, |answer| Inquiry::Signal(signal, None, answer)).await?;
    Ok(reply::integer(home.is_some().into()))
}

pub(crate) async fn pause(task: Task, order: PauseOrder) -> Answer {
    ask(&task, |answer| Inquiry::Pause(order, answer)).await?;
    Ok(reply::OK)
}

/// A `CLIENT KILL`.
#[derive(Debug)]
pub(crate) struct Kill {
    /// Selects the other clients.
    pub filter: ClientFilter,
    /// The caller is closed after its reply.
    pub kills_own: bool,
    /// The form with one address, which does not reply with a number.
    pub replies_ok: bool,
}

impl Kill {
    pub(crate) async fn run(self, task: Task) -> Answer {
        let others = ask(&task, |answer| Inquiry::Kill(self.filter, answer)).await?;
        task.changes.closes.set(self.kills_own);
        Ok(match others + usize::from(self.kills_own) {
            0 if self.replies_ok => reply::error("ERR No such client"),
            _ if self.replies_ok => reply::OK,
            count => reply::integer(count as u64),
        })
    }
}

/// Starts to send the requests of all proxies, until the client drops `is_on`.
pub(crate) async fn monitor(task: Task, is_on: Weak<Cell<bool>>) -> Answer {
    let lines = ask(&task, Inquiry::Monitor).await?;
    is_on.upgrade().inspect(|it| it.set(true));
    // It first runs after this job's reply is in place.
    tokio::task::spawn_local(relay(task.session, lines, is_on));
    Ok(reply::OK)
}

async fn relay(session: Rc<Session>, mut lines: mpsc::Receiver<Bytes>, is_on: Weak<Cell<bool>>) {
    let _listening = session.listen();
    loop {
        let received = timeout(RECHECK, lines.recv()).await;
        if is_on.strong_count() == 0 || session.is_ending() {
            return;
        }
        match received {
            _ if !session.allows(|it| it.may_monitor()) => return session.kill(),
            Ok(Some(batch)) => session.push(&batch),
            Ok(None) => return session.kill(),
            Err(_) => {}
        }
        // The client gets its turn to write, so that only a slow one exceeds its limit.
        tokio::task::yield_now().await;
    }
}
