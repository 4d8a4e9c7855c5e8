//! The requests of clients: parked, sent, and answered.

use std::collections::BTreeSet;

use codis_core::api::Slot;
use codis_core::time::Time;

use super::{At, Do, HOLD, Leg, Op, Proxy, Reply, Request};
use crate::wire::Server;

impl Proxy {
    /// A client asks.
    pub fn request(&mut self, now: Time, op: Op) {
        let (until, at) = (now + HOLD, At::Parked);
        self.requests.insert(op.id, Request { op, until, at });
    }

    /// A server answers with the value, or refuses. Returns true if the client is answered with it.
    pub fn answered(&mut self, now: Time, id: u64, result: Result<Option<u64>, ()>) -> bool {
        let Some(Request { op, until, at }) = self.requests.get(&id).copied() else {
            return false;
        };
        if result.is_ok() && self.keep(now, id) {
            return false;
        }
        let reply = match (at, result) {
            (At::Parked, _) => return false,
            (_, Err(())) => Reply::Failed,
            (
                At::Running {
                    is_leased: false, ..
                },
                Ok(_),
            ) => Reply::Unleased,
            // The reply to a write counts only while the lease lasts.
            (At::Running { to, .. }, Ok(_))
                if op.write.is_some() && !self.may_write(now, to.group) =>
            {
                Reply::Unknown
            }
            (At::Running { .. }, Ok(value)) => Reply::Done(value),
            (At::Tagging { from, to }, Ok(_)) => {
                let is_same = route(&self.table[usize::from(op.key.0)]) == Some((Some(from), to));
                let at = if is_same && self.fence.is_none() {
                    self.begin(now, op, to)
                } else {
                    At::Parked
                };
                self.requests.insert(id, Request { op, until, at });
                return false;
            }
        };
        self.end(op, reply);
        matches!(reply, Reply::Done(_))
    }

    pub(super) fn in_flight<'a>(
        &'a self,
        slots: &'a BTreeSet<u16>,
    ) -> impl Iterator<Item = Op> + 'a {
        let flies = |it: &&Request| it.at != At::Parked && slots.contains(&it.op.key.0);
        self.requests.values().filter(flies).map(|it| it.op)
    }

    pub(super) fn cut(&mut self, slots: &BTreeSet<u16>) {
        let ops: Vec<Op> = self.in_flight(slots).collect();
        for op in ops {
            self.end(op, Reply::Unknown);
        }
    }

    /// Sends the requests that may be sent, and fails those that have waited too long.
    pub(super) fn run_requests(&mut self, now: Time) {
        let parked = self.requests.values().filter(|it| it.at == At::Parked);
        for Request { op, until, .. } in parked.copied().collect::<Vec<_>>() {
            if until <= now {
                self.end(op, Reply::Failed);
                continue;
            }
            let form = &self.table[usize::from(op.key.0)];
            let waits =
                self.is_locked(form) || self.held.contains(&op.key.0) || self.fence.is_some();
            let at = match route(form).filter(|(_, to)| !waits && self.may_send(now, op, *to)) {
                None => continue,
                Some((None, to)) => self.begin(now, op, to),
                Some((Some(from), to)) => {
                    self.send(op, Leg::Tag { to }, from);
                    At::Tagging { from, to }
                }
            };
            self.requests.insert(op.id, Request { op, until, at });
        }
    }

    fn begin(&mut self, now: Time, op: Op, to: Server) -> At {
        self.send(op, Leg::Run, to);
        self.begin_kept(op, to.group);
        let is_leased = self.may_write(now, to.group);
        At::Running { to, is_leased }
    }

    pub(super) fn end(&mut self, op: Op, reply: Reply) {
        self.kept.remove(&op.id);
        self.requests.remove(&op.id);
        self.out.push(Do::Tell(op, reply));
    }

    fn send(&mut self, op: Op, leg: Leg, to: Server) {
        let excused = self.is_excused(op.key.0);
        self.out.push(Do::Send {
            op,
            leg,
            to,
            excused,
        });
    }
}

/// Returns the source of the slot's migration, if there is one, and the server for its requests.
fn route(form: &Slot) -> Option<(Option<Server>, Server)> {
    Some((
        Server::of(&form.migrate_from),
        Server::of(&form.backend_addr)?,
    ))
}
