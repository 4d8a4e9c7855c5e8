//! Orders to follow: carries out what the [`SyncQueue`] decides. They run side by side, so a server
//! that hangs delays no other one.

use std::time::Duration;

use codis_core::time::Time;

use super::calls::Purpose;
use super::context::Context;
use super::effect::Call;
use super::input::{Answer, Audit, EditError, View};
use super::records::Caller;
use crate::Cluster;
use crate::groups::sync::{Effect, SyncQueue};

/// How long a server may take to carry out the order; its config file is written within.
const ORDER_MAX: Duration = Duration::from_secs(10);

/// The queue.
#[derive(Debug)]
pub(crate) struct Syncs {
    queue: SyncQueue,
    /// The revision of the records that was last checked.
    revision: u64,
}

impl Syncs {
    /// Creates a queue with at most `parallel` commands in flight.
    pub(super) fn new(parallel: usize) -> Self {
        Self {
            queue: SyncQueue::new(parallel),
            revision: 0,
        }
    }

    /// Sends the commands that are due. Returns false if there was none.
    pub(super) fn run(&mut self, cx: &mut Context) -> bool {
        let view = cx.records.view().clone();
        let is_due = self.queue.poll_timeout().is_some_and(|at| at <= cx.now);
        if view.revision != self.revision || is_due {
            self.revision = view.revision;
            self.queue.handle_cluster(cx.now, &view.cluster);
        }
        let mut has_begun = false;
        while let Some(effect) = self.queue.poll_effect() {
            has_begun = true;
            match effect {
                Effect::Store(step) => {
                    let server = step.server.clone();
                    let audit = Audit::own(format!("group/action {server}"));
                    let decide = Box::new(move |cluster: &Cluster| step.edit(cluster));
                    cx.records.ask(Caller::Sync(server), audit, decide);
                }
                Effect::Order { server, master } => {
                    let call = Call::Follow {
                        audit: Audit::own(format!("group/action {server}")),
                        server: server.clone(),
                        master,
                    };
                    cx.calls.call(Purpose::Sync(server), ORDER_MAX, call);
                }
            }
        }
        has_begun
    }

    /// When to call [`Syncs::run`] at the latest.
    pub(super) fn poll_timeout(&self) -> Option<Time> {
        self.queue.poll_timeout()
    }

    /// A step is stored, or is not.
    pub(crate) fn handle_stored(
        &mut self,
        cx: &mut Context,
        server: &str,
        outcome: Result<View, EditError>,
    ) {
        if let Err(error) = &outcome {
            tracing::warn!(%error, "sync action not recorded");
        }
        let cluster = cx.records.cluster().clone();
        self.queue
            .handle_stored(cx.now, &cluster, server, outcome.is_ok());
        self.schedule_check();
    }

    /// A server took the order, or did not.
    pub(super) fn handle(&mut self, server: &str, answer: Answer) {
        self.queue.handle_ordered(server, answer.of_order().is_ok());
        self.schedule_check();
    }

    /// There may be room for another order.
    const fn schedule_check(&mut self) {
        self.revision = 0;
    }
}
