//! The task that copies the slots of one master.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use codis_runtime::peer::Peer;
use tokio::sync::{mpsc, oneshot};

use super::{Product, Shared, lock};
use crate::copier::Copier;
use crate::error::Error;
use crate::pace::Pace;
use crate::progress::Progress;
use crate::request::{Done, Failure, Request, Route};
use crate::witness::Records;

/// The queue of a source. It never fills: there is one request per slot, and a few that were
/// cancelled.
const REQUESTS_MAX: usize = 4096;
/// How long a replica may take to answer `INFO`.
const ANSWER_MAX: Duration = Duration::from_millis(300);

/// A handle of the task.
#[derive(Clone, Debug)]
pub(crate) struct Source {
    requests: mpsc::Sender<Request>,
    /// The error that ended the task.
    failure: Arc<Mutex<Option<Failure>>>,
}

/// The outstanding reply to a request.
pub(crate) struct Reply {
    outcome: oneshot::Receiver<Result<(), Failure>>,
    failure: Arc<Mutex<Option<Failure>>>,
}

impl Source {
    /// Starts the task.
    pub(super) fn start<P: Product>(
        shared: &Arc<Shared<P>>,
        master: &str,
        records: Arc<dyn Records>,
    ) -> Self {
        let (requests, mut received) = mpsc::channel(REQUESTS_MAX);
        let source = Self {
            requests,
            failure: Arc::default(),
        };
        let (name, failure) = (shared.names.hold(), source.failure.clone());
        let note = move |outcome: Result<(), Error>| {
            *lock(&failure) = outcome.as_ref().err().map(Failure::of);
        };
        // Only the task holds the progress, so it leaves the statistics when the task ends.
        let progress = Arc::<Progress>::default();
        shared.product.copying().add(master, &progress);
        let (own, master) = (shared.clone(), master.to_owned());
        shared.product.spawn(async move {
            let route = Route {
                replica: replica_in_sync(&own, &master).await,
                master,
                login: own.login.clone(),
                target_login: own.login.clone(),
            };
            let allows_eviction = own.product.allows_eviction();
            let limited = own.clone();
            let pace = Pace::new(move || limited.product.limits());
            // The failure is stored before the channels close, as the waiting calls read it then.
            match Copier::begin(route, name, pace, progress).await {
                Ok(mut copier) => {
                    copier.use_pins(move || own.product.pins());
                    copier.confirm_by(records);
                    if allows_eviction {
                        copier.allow_eviction();
                    }
                    note(copier.run(&mut received).await);
                }
                Err(error) => note(Err(error)),
            }
            drop(received);
        });
        source
    }

    /// Returns true if the task accepts requests.
    pub(super) fn is_running(&self) -> bool {
        !self.requests.is_closed()
    }

    /// Queues a request.
    pub(super) fn send(&self, request: impl FnOnce(Done) -> Request) -> Reply {
        let (done, outcome) = oneshot::channel();
        // If the task has ended, the channel of the reply closes.
        let _sent = self.requests.try_send(request(done));
        let failure = self.failure.clone();
        Reply { outcome, failure }
    }
}

impl Reply {
    /// Waits for the reply. Returns `None` if the task has ended without an error.
    pub(super) async fn receive(self) -> Option<Result<(), Failure>> {
        let outcome = self.outcome.await.ok();
        outcome.or_else(|| lock(&self.failure).clone().map(Err))
    }
}

/// Returns a replica that is in sync with a master. Reading it does not slow the master down.
async fn replica_in_sync<P: Product>(shared: &Shared<P>, master: &str) -> Option<String> {
    for server in shared.product.other_servers(master) {
        let check = async {
            let peer = Peer::connect_as(&server, &shared.login, ANSWER_MAX).await;
            let info = peer.ok()?.info().await.ok()?;
            let is = |name: &str, value: &str| info.get(name).is_some_and(|it| it == value);
            let is_linked = is("role", "slave") && is("master_link_status", "up");
            Some(is_linked && is("repl_backlog_active", "1"))
        };
        if tokio::time::timeout(ANSWER_MAX, check).await == Ok(Some(true)) {
            return Some(server);
        }
    }
    None
}
