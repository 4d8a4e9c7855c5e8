//! The handle of a leading dashboard's machine: requests go in, and snapshots come out.
//!
//! [`codis_topom::Dashboard`] has the records and decides; one task owns it ([`crate::owner`]).
//! Readers use the newest snapshot and never wait.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use codis_topom::Cluster;
use codis_topom::Edit;
use codis_topom::dashboard::{
    Answer, EditError, Input, ProxyState, Push, Reply, Request, Said, SentinelsState, SlotsState,
    Task,
};
use codis_topom::groups::inquiry::Silent;
use codis_topom::slots::pins::PinChange;
use tokio::sync::{mpsc, oneshot, watch};

use crate::base::failure::{Failure, Kind};

pub(crate) use codis_topom::dashboard::{Audit, Behind, View};

/// Messages that wait for the owner; further senders wait to queue.
pub(crate) const QUEUE_MAX: usize = 1024;

/// Why a change was not made.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Error {
    /// A rule forbids it, or the store did not take it.
    #[error(transparent)]
    Edit(#[from] EditError),
    /// The dashboard stops.
    #[error("use of closed topom")]
    Closed,
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        match error {
            Error::Edit(EditError::Refused(refusal)) => refusal.into(),
            Error::Edit(EditError::Store(text)) => Self::new(text),
            Error::Closed => Kind::Deposed.failure(error.to_string()),
        }
    }
}

/// What is shown beside the records.
#[derive(Clone, Debug, Default)]
pub(crate) struct Shown {
    /// How far each proxy is, by token.
    pub proxies: BTreeMap<String, ProxyState>,
    /// The progress of the migrations.
    pub slots: SlotsState,
    /// What the sentinels say.
    pub sentinels: SentinelsState,
}

/// What reaches the owner.
#[derive(Debug)]
pub(crate) enum Message {
    /// A request, and where its answer goes.
    Asked(Request, oneshot::Sender<Reply>),
    /// Something happened.
    Happened(Input),
}

/// The handle. Clones refer to the same machine.
#[derive(Clone, Debug)]
pub(crate) struct State {
    messages: mpsc::Sender<Message>,
    view: watch::Receiver<View>,
    shown: watch::Receiver<Arc<Shown>>,
}

impl State {
    /// Creates a handle from the owner's channels.
    pub(crate) const fn new(
        messages: mpsc::Sender<Message>,
        view: watch::Receiver<View>,
        shown: watch::Receiver<Arc<Shown>>,
    ) -> Self {
        Self {
            messages,
            view,
            shown,
        }
    }

    /// The newest snapshot.
    pub(crate) fn view(&self) -> View {
        self.view.borrow().clone()
    }

    /// The newest records.
    pub(crate) fn cluster(&self) -> Arc<Cluster> {
        self.view.borrow().cluster.clone()
    }

    /// Gets each new snapshot.
    pub(crate) fn subscribe(&self) -> watch::Receiver<View> {
        self.view.clone()
    }

    /// What is shown beside the records, a few milliseconds ago.
    pub(crate) fn shown(&self) -> Arc<Shown> {
        self.shown.borrow().clone()
    }

    /// Waits until a proxy has all slots as of `revision`. The caller must limit the time.
    pub(crate) async fn until_filled(&self, token: &str, revision: u64) {
        let is_filled = |shown: &Arc<Shown>| {
            let proxy = shown.proxies.get(token);
            proxy.is_some_and(|it| it.status.acked >= revision)
        };
        let has_ended = self.shown.clone().wait_for(is_filled).await.is_err();
        if has_ended {
            std::future::pending().await
        }
    }

    /// Makes a change, which may be empty, and returns the snapshot that contains it.
    ///
    /// # Errors
    /// See [`Error`].
    pub(crate) async fn edit(
        &self,
        audit: Audit,
        decide: impl FnOnce(&Cluster) -> Edit + Send + 'static,
    ) -> Result<View, Error> {
        self.edited(Request::Edit(audit, Box::new(decide))).await
    }

    /// Makes a change that repairs outdated records.
    pub(crate) async fn recover(
        &self,
        audit: Audit,
        decide: impl FnOnce(&Cluster) -> Edit + Send + 'static,
    ) -> Result<View, Error> {
        self.edited(Request::Recover(audit, Box::new(decide))).await
    }

    /// Like [`Self::recover`], for a result that an operator declares current.
    pub(crate) async fn confirm(
        &self,
        audit: Audit,
        decide: impl FnOnce(&Cluster) -> Edit + Send + 'static,
    ) -> Result<View, Error> {
        self.edited(Request::Confirm(audit, Box::new(decide))).await
    }

    /// Reloads all records.
    ///
    /// # Errors
    /// See [`Error`].
    pub(crate) async fn reload(&self) -> Result<View, Error> {
        self.edited(Request::Reload).await
    }

    /// Waits at most `limit` until every proxy that may serve clients holds these slots as of
    /// `revision`. Returns the proxies that are behind, and fails if the dashboard stops.
    pub(crate) async fn push(
        &self,
        slots: Vec<u16>,
        revision: u64,
        limit: Duration,
    ) -> Result<Vec<Behind>, Error> {
        let push = Push {
            slots,
            revision,
            limit,
        };
        match self.ask(Request::Push(push)).await {
            Some(Reply::Pushed(behind)) => Ok(behind),
            Some(Reply::Edited(_) | Reply::Done(_)) | None => Err(Error::Closed),
        }
    }

    /// Has all proxies sent these slots again, whatever was seen there.
    ///
    /// # Errors
    /// The dashboard stops.
    pub(crate) async fn refill(&self, slots: Vec<u16>) -> Result<(), Failure> {
        self.done(Request::Refill(slots)).await
    }

    /// Makes a server the master of its group, without sentinels.
    ///
    /// # Errors
    /// Why it is not.
    pub(crate) async fn promote(
        &self,
        audit: Audit,
        (group, server): (u32, String),
        silent: Silent,
    ) -> Result<(), Failure> {
        self.done(Request::Promote {
            audit,
            group,
            server,
            silent,
        })
        .await
    }

    /// Registers the proxy at an address, and starts it.
    ///
    /// # Errors
    /// Why it is not.
    pub(crate) async fn register(
        &self,
        audit: Audit,
        addr: &str,
        is_new: bool,
    ) -> Result<(), Failure> {
        let addr = addr.to_owned();
        self.done(Request::Register {
            audit,
            addr,
            is_new,
        })
        .await
    }

    /// Sends a proxy all slots, and starts it.
    ///
    /// # Errors
    /// Why it is not.
    pub(crate) async fn start(&self, audit: Audit, token: &str) -> Result<(), Failure> {
        let token = token.to_owned();
        self.done(Request::Start { audit, token }).await
    }

    /// Ends a proxy and forgets it; with `force` also one that does not answer.
    ///
    /// # Errors
    /// Why it stays on record.
    pub(crate) async fn remove_proxy(
        &self,
        audit: Audit,
        token: &str,
        force: bool,
    ) -> Result<(), Failure> {
        let token = token.to_owned();
        self.done(Request::Remove {
            audit,
            token,
            force,
        })
        .await
    }

    /// Pins or unpins databases.
    ///
    /// # Errors
    /// The change is refused, or the store has failed.
    pub(crate) async fn change_pins(&self, audit: Audit, change: PinChange) -> Result<(), Failure> {
        self.done(Request::Pins(audit, change)).await
    }

    /// Runs a procedure of several steps, and waits for its end.
    ///
    /// # Errors
    /// The procedure failed, or the dashboard is shutting down.
    pub(crate) async fn run(&self, audit: Audit, task: Task) -> Result<(), Failure> {
        self.done(Request::Run(audit, task)).await
    }

    /// Resolves the conflicts between the sentinels' reports and the records.
    ///
    /// # Errors
    /// The dashboard stops.
    pub(crate) async fn settle_conflicts(&self) -> Result<(), Failure> {
        self.done(Request::Settle).await
    }

    /// Passes on a sentinel's report.
    pub(crate) async fn handle_said(&self, said: Said) {
        self.happened(Input::Said(said)).await;
    }

    /// A call of the machine has ended.
    pub(crate) async fn handle_answer(&self, id: u64, answer: Answer) {
        self.happened(Input::Answered { id, answer }).await;
    }

    /// Something happened.
    pub(crate) async fn happened(&self, input: Input) {
        // It fails only when the dashboard stops.
        let _ = self.messages.send(Message::Happened(input)).await;
    }

    async fn edited(&self, request: Request) -> Result<View, Error> {
        match self.ask(request).await {
            Some(Reply::Edited(outcome)) => Ok(outcome?),
            Some(Reply::Pushed(_) | Reply::Done(_)) | None => Err(Error::Closed),
        }
    }

    async fn done(&self, request: Request) -> Result<(), Failure> {
        match self.ask(request).await {
            Some(Reply::Done(outcome)) => outcome.map_err(Failure::new),
            Some(Reply::Edited(_) | Reply::Pushed(_)) | None => Err(Error::Closed.into()),
        }
    }

    async fn ask(&self, request: Request) -> Option<Reply> {
        let (reply, answer) = oneshot::channel();
        let message = Message::Asked(request, reply);
        self.messages.send(message).await.ok()?;
        answer.await.ok()
    }
}
