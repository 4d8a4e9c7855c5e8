//! Questions to all masters that must be answered while some of them are down.

use std::time::Duration;

use bytes::Bytes;
use codis_core::command::Access;
use codis_core::resp::{Protocol, Value};
use codis_core::slot::SlotId;
use futures_util::StreamExt as _;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use tokio::time::{Instant, timeout, timeout_at};

use super::{accepted, bad_reply, owners, parse, parse_count};
use crate::data::backend::dial::Endpoint;
use crate::data::backend::exclusive::Share;
use crate::data::backend::plain::Plain;
use crate::data::jobs::{Answer, Task, encode};
use crate::data::reply::{self, Failure};
use crate::route::{BackendId, Table};

/// Once one master has answered, the others have this long from the start.
pub(super) const PATIENCE: Duration = Duration::from_secs(1);

/// The replies of the masters that have answered without an error; at least one.
#[derive(Debug)]
pub(super) struct Survey {
    /// In the order of [`masters`].
    pub replies: Vec<(BackendId, Bytes)>,
    /// The number of masters.
    pub masters: usize,
}

/// Returns the masters that have keys of `slots`, in the order of their first slots.
pub(super) fn masters(table: &Table, slots: &[SlotId]) -> Vec<BackendId> {
    let mut masters = Vec::new();
    for route in slots.iter().map(|slot| table.route(*slot)) {
        let source = route.migration.map(|it| it.source);
        for master in source.into_iter().chain(route.master) {
            if !masters.contains(&master) {
                masters.push(master);
            }
        }
    }
    masters
}

/// Sends a command that is the same in all databases to each master that is not known to be down.
pub(super) async fn survey(task: &Task, raw: &Bytes) -> Result<Survey, Failure> {
    let mut task = task.clone();
    // A client of a pinned database should not open its connections to all groups.
    task.db = 0;
    let all = masters(&task.table(), &owners::slots_of(None));
    let is_failed = |master: BackendId| {
        task.backends()
            .conn(master, task.db, task.lane)
            .has_failed()
    };
    let ask = |(rank, master): (usize, &BackendId)| {
        let answer = task.send(*master, Access::ReadMaster, raw.clone());
        async move { (rank, accepted(answer.await)) }
    };
    let asked = all.iter().enumerate().filter(|it| !is_failed(*it.1));
    let mut pending: FuturesUnordered<_> = asked.map(ask).collect();
    let deadline = Instant::now() + PATIENCE;
    let (mut replies, mut error) = (Vec::new(), None);
    loop {
        let next = if replies.is_empty() {
            pending.next().await
        } else {
            timeout_at(deadline, pending.next()).await.ok().flatten()
        };
        match next {
            Some((rank, Ok(reply))) => replies.push((rank, reply)),
            Some((_, Err(failure))) => error = error.or(Some(failure)),
            None => break,
        }
    }
    replies.sort_by_key(|(rank, _)| *rank);
    let mut replies: Vec<_> = replies.into_iter().map(|it| (all[it.0], it.1)).collect();
    if replies.is_empty() {
        if let Some(failure) = error.filter(|it| it.1 == reply::Outcome::Answered) {
            return Err(failure);
        }
        // No master works, so the request waits for one like any other.
        let slot = SlotId::default();
        let reply = accepted(task.send(slot, Access::ReadMaster, raw.clone()).await)?;
        replies.extend(task.table().route(slot).master.map(|it| (it, reply)));
    }
    Ok(Survey {
        replies,
        masters: all.len(),
    })
}

/// `CLIENT NO-TOUCH ON`, which moves the client to other connections if all masters support it.
pub(crate) async fn stop_touching(task: Task) -> Answer {
    // On the client's present connections, this changes nothing.
    let probe = encode(&["CLIENT", "NO-TOUCH", "OFF"]);
    for (_, answer) in owners::run_on_all(&task, Access::ReadMaster, &probe).await? {
        accepted(answer)?;
    }
    task.changes.stops_touching.set(true);
    Ok(reply::OK)
}

/// `LASTSAVE`: the earliest time, by which all groups had saved.
pub(crate) async fn last_save(task: Task, raw: Bytes) -> Answer {
    let mut earliest = u64::MAX;
    for (_, answer) in owners::run_on_all(&task, Access::ReadMaster, &raw).await? {
        earliest = earliest.min(parse_count(answer)?);
    }
    Ok(reply::integer(earliest))
}

/// `LATENCY LATEST`: for each event its latest occurrence on any master, and the longest one.
pub(crate) async fn latest_latency(task: Task, raw: Bytes) -> Answer {
    let mut events: Vec<Vec<Value>> = Vec::new();
    for (_, reply) in survey(&task, &raw).await?.replies {
        for event in parse(Ok(reply))?.as_array().ok_or_else(bad_reply)? {
            let event = event.as_array().and_then(|it| it.get(..4));
            add_event(&mut events, event.ok_or_else(bad_reply)?);
        }
    }
    Ok(Value::array(events.into_iter().map(Value::array)).to_bytes())
}

/// An event has its name, its time, its duration, and the longest duration.
fn add_event(events: &mut Vec<Vec<Value>>, event: &[Value]) {
    let Some(known) = events.iter_mut().find(|it| it[0] == event[0]) else {
        return events.push(event.to_vec());
    };
    if event[1].as_int() > known[1].as_int() {
        known[1..3].clone_from_slice(&event[1..3]);
    }
    if event[3].as_int() > known[3].as_int() {
        known[3] = event[3].clone();
    }
}

/// `SCRIPT KILL` or `FUNCTION KILL` at the masters of the database. It takes new connections,
/// because the script blocks a shared one.
pub(crate) async fn kill(task: Task, raw: Bytes) -> Answer {
    let table = task.table();
    let masters = masters(&table, &owners::slots_of(table.pins.slot(task.db)));
    let answers = join_all(masters.into_iter().map(|it| kill_at(&task, it, &raw))).await;
    let relevance = |answer: &Answer| match answer {
        Ok(reply) if reply.starts_with(b"-NOTBUSY") => 0,
        Err(_) => 1,
        Ok(reply) if reply.starts_with(b"+") => 2,
        // A script is still running.
        Ok(_) => 3,
    };
    let answer = answers.into_iter().max_by_key(relevance);
    answer.unwrap_or(Err(Failure::failed(reply::SLOT_NOT_READY)))
}

async fn kill_at(task: &Task, master: BackendId, raw: &[u8]) -> Answer {
    let reservation = task.backends().reserve(master, Share::All);
    let _reservation = reservation.ok_or(Failure::failed(reply::NO_EXCLUSIVE))?;
    let address = task.table().address(master).clone();
    let to = Endpoint {
        address: &address,
        db: 0,
        protocol: Protocol::Resp2,
        is_no_touch: false,
    };
    let exchange = async {
        let mut connection = Plain::open(task.backends(), to).await?;
        connection.send(raw).await?;
        connection.reply().await
    };
    let reply = timeout(task.hold(), exchange).await;
    let reply = reply.unwrap_or_else(|_| Err("i/o timeout".to_owned()));
    reply.map_err(|reason| Failure::failed(reply::backend_failure(&reason)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_event_has_its_latest_and_its_longest_duration() {
        let event = |name: &'static str, numbers: [i64; 3]| -> Vec<Value> {
            let numbers = numbers.map(Value::Integer);
            [Value::bulk(name)].into_iter().chain(numbers).collect()
        };
        let mut events = Vec::new();
        for (name, numbers) in [("a", [5, 1, 9]), ("b", [1, 1, 1]), ("a", [6, 2, 3])] {
            add_event(&mut events, &event(name, numbers));
        }
        assert_eq!(events, [event("a", [6, 2, 9]), event("b", [1, 1, 1])]);
    }
}
