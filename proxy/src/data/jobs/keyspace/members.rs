//! `HSCAN`, `SSCAN` and `ZSCAN`, with the cursor of [`codis_core::guard::cursor`].

use std::time::Duration;

use bytes::Bytes;
use codis_core::command::{Access, Command};
use codis_core::guard::Effect;
use codis_core::guard::cursor::{self, Process};
use codis_core::slot::SlotId;
use tokio::time::{Instant, timeout_at};

use super::key_list::split_page;
use super::parse_number;
use crate::data::jobs::{Answer, Binding, Order, Task, To, elements, encode, rebinding};
use crate::data::reply::{self, Failure, Outcome};
use crate::route::{BackendId, Hold, Route};

/// The words of such a request: the name, the key, the client's cursor, and options.
#[derive(Clone, Debug)]
pub(crate) struct Scan(pub Vec<Bytes>);

impl Scan {
    /// Returns true for one of these commands.
    #[inline]
    pub(crate) fn is(command: Command) -> bool {
        command.access() == Access::ReadMaster
            && matches!(command.name(), "HSCAN" | "SSCAN" | "ZSCAN")
    }

    /// Returns one page.
    pub(crate) async fn run(self, task: Task, slot: SlotId) -> Answer {
        rebinding(async || {
            let route = wait_for_route(&task, slot).await?;
            let (Hold::Moving, Some(migration), Some(target)) =
                (route.hold, route.migration, route.master)
            else {
                let (binding, to) = (Binding::default(), To::master(&[slot]));
                let process = task.process(&to, &binding).await?;
                let order = Order::new(to, Access::ReadMaster, self.encode(process));
                return Self::page(process, task.submit(order.bound(&binding)).await?);
            };
            let page = Box::pin(self.read_moving(&task, migration.source, target)).await;
            if *task.table().route(slot) != route {
                // The key may have moved on, or back.
                return Err(Failure::failed(reply::REBOUND));
            }
            page
        })
        .await
    }

    /// Reads a key of a slot that migrates key by key. The source has it until the target has all
    /// of it.
    async fn read_moving(&self, task: &Task, source: BackendId, target: BackendId) -> Answer {
        let mut page = Bytes::new();
        for server in [source, target] {
            let binding = Binding::default();
            let process = task.process(&server.into(), &binding).await?;
            let commands = [self.encode(process), encode(&[b"EXISTS", &self.0[1][..]])];
            let mut order = Order::transaction(server, Access::ReadMaster, &commands);
            order.effect = Effect::Read;
            let reply = task.submit(order.bound(&binding)).await?;
            let replies = elements(&reply).unwrap_or_default();
            let [scanned, exists] = &replies[..] else {
                return Err(Failure(reply, Outcome::Answered));
            };
            page = Self::page(process, scanned.clone())?;
            if exists != ":0\r\n" {
                break;
            }
        }
        Ok(page)
    }

    /// Returns the request for a server. The server reports a cursor that is not a number.
    pub(crate) fn encode(&self, process: Process) -> Bytes {
        let mut words = self.0.clone();
        if let Some(word) = words.get_mut(2)
            && let Some(cursor) = parse_number(word)
        {
            *word = process.server_cursor(cursor).to_string().into();
        }
        encode(&words)
    }

    /// Converts a server's reply.
    pub(crate) fn page(process: Process, reply: Bytes) -> Answer {
        if reply.starts_with(b"-") || reply.starts_with(b"*2\r\n$1\r\n0\r\n") {
            return Ok(reply);
        }
        let (next, elements) = split_page(Ok(reply))?;
        if !cursor::fits(next) {
            let reason = "the server's cursor has more than 32 bits";
            return Err(Failure::failed(reply::backend_failure(reason)));
        }
        let next = reply::bulk(process.client_cursor(next).to_string().as_bytes());
        Ok([&b"*2\r\n"[..], &next, &elements].concat().into())
    }
}

/// Returns the route of `slot` once it is not in a hold that a key-by-key migration may follow. A
/// bound request would wait for the end of that migration.
async fn wait_for_route(task: &Task, slot: SlotId) -> Result<Route, Failure> {
    let deadline = Instant::now() + Duration::from_micros(task.router.wait_limit());
    loop {
        let route = task.table().route(slot).clone();
        if route.hold != Hold::Held || route.wire.migrate_from.is_empty() {
            return Ok(route);
        }
        if timeout_at(deadline, task.changed()).await.is_err() {
            return Err(Failure::failed(reply::SLOT_LOCKED));
        }
    }
}
