//! The clients: each writes and reads keys of its own, one request after the other, through any
//! proxy.

use std::collections::BTreeMap;
use std::time::Duration;

use super::proxies::Arrival;
use super::{Happening, World, log};
use crate::check::Rule;
use crate::plan::SLOTS;
use crate::proxy::{Kind, Op, Reply};

/// How long a client waits.
const GIVE_UP: Duration = Duration::from_secs(9);
/// The same where groups fail: a client that waits for one would not use the others.
const GIVE_UP_SOON: Duration = Duration::from_millis(600);

/// A client.
#[derive(Debug, Default)]
pub(super) struct Client {
    next: u64,
    /// What it waits for, and from which proxy.
    pub(super) asking: Option<(usize, Op)>,
    /// Which of its keys of a slot it uses now.
    used: BTreeMap<u16, u64>,
}

impl World {
    /// A client begins its next request.
    pub(super) fn next(&mut self, client: usize) {
        if self.phase.is_quiet() {
            return;
        }
        let rng = &mut self.peer_rng;
        let slot = rng.index(usize::from(SLOTS)) as u16;
        let proxy = rng.index(self.proxies.len());
        let (writes, old) = (rng.chance(600), rng.chance(100));
        let me = &mut self.clients[client];
        me.next += 1;
        let used = me.used.get(&slot).copied().unwrap_or(0);
        let id = (client as u64) << 32 | me.next;
        let op = Op {
            id,
            sent: 0,
            client,
            kind: Kind::Own,
            key: (slot, client, if writes || !old { used } else { used / 2 }),
            write: writes.then_some(id),
        };
        me.asking = Some((proxy, op));
        self.stats.requests += 1;
        let at = self.now + self.delay();
        self.queue
            .push(at, Happening::Proxy(proxy, Box::new(Arrival::Request(op))));
        let patience = if self.plan.is_product() {
            GIVE_UP_SOON
        } else {
            GIVE_UP
        };
        self.queue
            .push(self.now + patience, Happening::Reply(op, Reply::Unknown));
    }

    /// A client receives the reply to its request.
    pub(super) fn replied(&mut self, op: Op, reply: Reply) {
        if op.kind != Kind::Own {
            return self.app_replied(op, reply);
        }
        let me = &mut self.clients[op.client];
        if me.asking.take_if(|(_, asked)| asked.id == op.id).is_none() {
            return;
        }
        log!(self, "client gets {reply:?} for {op:?}");
        match (reply, op.write) {
            (Reply::Done(_), Some(value)) => {
                self.stats.writes += 1;
                self.history.acked(op.key, value);
            }
            (Reply::Done(value), None) => {
                if let Err(text) = self.history.read(op.key, value) {
                    self.fail(Rule::LostWrite, text);
                }
            }
            (Reply::Unconfirmed(_) | Reply::Scanned(..), _) => {}
            (Reply::Failed, _) => self.stats.failed += 1,
            (Reply::Unknown, Some(value)) => {
                self.stats.unknown += 1;
                self.history.unknown(op.key, value);
                // Its next write uses another key, because the unconfirmed write may still change
                // this one.
                *me.used.entry(op.key.0).or_default() += 1;
            }
            (Reply::Unknown, None) => self.stats.failed += 1,
        }
        let client = op.client;
        let pause_max = if self.plan.is_product() { 300 } else { 120 };
        let at = self.now + self.peer_rng.millis(1..pause_max);
        self.queue.push(at, Happening::Next(client));
    }
}
