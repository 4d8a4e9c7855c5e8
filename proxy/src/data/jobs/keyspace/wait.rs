//! `WAIT` and `WAITAOF`.
//!
//! A server's `WAIT` blocks its connection, and covers only the writes of that connection. So it
//! runs on an exclusive one, after a *mark*: a write that follows all those that the master has
//! answered. No hold or lease waits for it, and closing the connection cancels it.

use std::time::Duration;

use bytes::Bytes;
use codis_core::resp::Value;
use codis_core::slot::SlotId;
use futures_util::future::try_join_all;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::survey::masters;
use super::{accepted, bad_reply, parse, parse_number};
use crate::data::backend::exclusive::{Exclusive, Share};
use crate::data::jobs::{Answer, Task};
use crate::data::reply::{self, Failure};
use crate::data::request::Lane;
use crate::route::BackendId;

/// A master that has not answered this long after the timeout counts as having no replicas.
const GRACE: Duration = Duration::from_secs(1);
/// The pause between attempts to get a connection.
const RETRY: Duration = Duration::from_millis(50);

/// A request, and the earlier writes of its client.
#[derive(Debug)]
pub(crate) struct Wait {
    /// The name, one or two wanted counts, and the timeout.
    pub args: Vec<Bytes>,
    /// The slots whose current owners count.
    pub slots: Vec<SlotId>,
    pub has_written: bool,
    /// The version of the table at the first write that no `WAIT` has confirmed.
    pub since: Option<u64>,
}

/// Returns the lowest counts of all masters that may have writes of the client.
pub(crate) async fn wait(task: Task, wait: Wait) -> Answer {
    let _listening = task.session.listen();
    let slots = &wait.slots;
    let millis = wait.args.last().and_then(|it| parse_number::<i64>(it));
    let span = millis.filter(|it| *it > 0).map(i64::unsigned_abs);
    let deadline = span.and_then(|it| Instant::now().checked_add(Duration::from_millis(it)));
    let overdue = || sleep_until(deadline.unwrap_or_else(Instant::now) + GRACE);
    let counts = loop {
        wait.check_masters(&task, slots)?;
        let asked = masters(&task.table(), slots);
        let changed = async {
            while masters(&task.table(), slots) == asked {
                task.backends().changed.notified().await;
            }
        };
        let counts = try_join_all(asked.iter().map(|it| wait.at(&task, *it, deadline)));
        tokio::select! {
            biased;
            () = changed => {}
            counts = counts => break counts?.into_iter().reduce(lowest),
            () = overdue(), if deadline.is_some() => break Some(vec![0; wait.wanted().count()]),
            () = task.session.interrupted() => break Some(vec![0; wait.wanted().count()]),
        }
    };
    let counts = counts.ok_or(Failure::failed(reply::SLOT_NOT_READY))?;
    let is_confirmed = wait.is_met_by(&counts) && wait.wanted().any(|it| it > 0);
    task.changes.forgets_writes.set(is_confirmed);
    task.router.local.tick();
    task.session.restart_clock();
    Ok(match counts[..] {
        [count] => Value::Integer(count).to_bytes(),
        _ => Value::array(counts.into_iter().map(Value::Integer)).to_bytes(),
    })
}

fn lowest(one: Vec<i64>, other: Vec<i64>) -> Vec<i64> {
    one.into_iter().zip(other).map(|(a, b)| a.min(b)).collect()
}

impl Wait {
    /// The server rejects what is not a number.
    fn wanted(&self) -> impl Iterator<Item = i64> {
        let wanted = self.args[1..self.args.len() - 1].iter();
        wanted.map(|it| parse_number(it).unwrap_or(0))
    }

    fn is_met_by(&self, counts: &[i64]) -> bool {
        self.wanted().zip(counts).all(|(wanted, it)| wanted <= *it)
    }

    /// A new master would confirm writes that it never received.
    fn check_masters(&self, task: &Task, slots: &[SlotId]) -> Result<(), Failure> {
        let replaced = |since| {
            let is_replaced = |it: &&SlotId| task.backends().replaced_at(**it) > since;
            slots.iter().find(is_replaced)
        };
        let Some(slot) = self.since.and_then(replaced) else {
            return Ok(());
        };
        task.changes.forgets_writes.set(true);
        let group = task.table().route(*slot).wire.backend_addr_group_id;
        Err(Failure::failed(reply::error(&format!(
            "ERR the master of group {group} was replaced after an unconfirmed write of this \
             connection, which may be lost. Read before you repeat it"
        ))))
    }

    /// Returns the counts of one master.
    async fn at(
        &self,
        task: &Task,
        master: BackendId,
        deadline: Option<Instant>,
    ) -> Result<Vec<i64>, Failure> {
        let mut connection = connect(task, master).await?;
        if self.has_written {
            let is_for_aof = self.wanted().count() > 1;
            accepted(connection.mark(is_for_aof).await.map_err(lost))?;
        }
        let (timeout, wanted) = self.args[1..].split_last().ok_or_else(bad_reply)?;
        loop {
            let left = deadline.map(|it| it.saturating_duration_since(Instant::now()));
            let left = left.map(|it| (it.as_millis() + 1).to_string().into());
            let reply = connection.wait(wanted, left.unwrap_or_else(|| timeout.clone()));
            let counts = match parse(reply.await.map_err(lost))? {
                Value::Integer(count) => Some(vec![count]),
                other => other
                    .as_array()
                    .and_then(|it| it.iter().map(Value::as_int).collect()),
            };
            let counts = counts.ok_or_else(bad_reply)?;
            // A copy to this master unblocks the connection early.
            if self.is_met_by(&counts) || deadline.is_some_and(|it| it <= Instant::now()) {
                connection.release();
                return Ok(counts);
            }
        }
    }
}

async fn connect(task: &Task, master: BackendId) -> Result<Exclusive, Failure> {
    let deadline = Instant::now() + task.hold();
    loop {
        let failure = match task.backends().reserve(master, Share::Most) {
            Some(it) => match timeout(task.hold(), it.connect(0, Lane::default())).await {
                Ok(Ok(connection)) => return Ok(connection),
                Ok(Err(reason)) => lost(reason),
                Err(_) => lost("i/o timeout".to_owned()),
            },
            None => Failure::failed(reply::error(
                "ERR too many clients wait at this group: retry later, or raise \
                 backend_max_exclusive",
            )),
        };
        if Instant::now() >= deadline {
            return Err(failure);
        }
        sleep(RETRY).await;
    }
}

fn lost(reason: String) -> Failure {
    Failure::failed(reply::backend_failure(&reason))
}
