//! Failover requests that are deferred until the servers send fresh INFO; see
//! [`codis_sentinel_proto::refresh`].

use codis_core::addr::Addr;
use codis_core::time::Time;
use codis_sentinel_proto::refresh::HELD_MAX;

use super::Node;
use crate::port::Request;

/// A request for a failover that would have been refused.
#[derive(Debug)]
pub(super) struct DeferredFailover {
    request: Request,
    master: String,
    to: Option<Addr>,
    since: Time,
}

impl Node {
    /// Requests fresh INFO and holds the request until it arrives. The number of clients bounds the
    /// queue.
    pub(super) fn defer(&mut self, now: Time, request: Request, master: String, to: Option<Addr>) {
        self.machine.refresh_info(now, &master);
        self.deferred.push(DeferredFailover {
            request,
            master,
            to,
            since: now,
        });
    }

    /// Returns the earliest deadline of a deferred request.
    pub(super) fn deferred_until(&self) -> Option<Time> {
        self.deferred.iter().map(|it| it.since + HELD_MAX).min()
    }

    /// Executes the requests whose servers have answered or whose deadline has passed.
    pub(super) fn take_deferred(&mut self) {
        let now = self.now();
        let machine = &self.machine;
        let is_due = |deferred: &mut DeferredFailover| {
            let late = now >= deferred.since + HELD_MAX;
            late || machine.has_fresh_info(&deferred.master, deferred.to.as_ref(), deferred.since)
        };
        let due: Vec<DeferredFailover> = self.deferred.extract_if(.., is_due).collect();
        for deferred in due {
            self.execute_request(deferred.request, true);
        }
    }
}
