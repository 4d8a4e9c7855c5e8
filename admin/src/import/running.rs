//! The copy of one source of an import.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::anyhow;
use codis_core::slot::{SLOTS, SlotId};
use codis_transfer::{
    Accepted, Copier, Done, Failure, Limits, Manifest, Name, Obstacle, Pace, Progress, Replacement,
    Request, Route,
};
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinHandle;

use super::Masters;

/// How long replicas of the product may take to receive the last changes.
const LATE_MAX: Duration = Duration::from_secs(30);

/// What is copied.
pub(crate) enum Purpose {
    /// A server whose writes are followed.
    Server(Arc<Manifest>),
    /// A server that must take no writes.
    IdleServer(Arc<Manifest>),
    /// The temporary server of a file.
    File(Arc<Manifest>),
    /// The temporary server of a backup, while clients use its keys.
    Restore(Arc<Replacement>),
}

/// A running copy. Dropping it ends the copy.
pub(crate) struct Running {
    slots: Vec<SlotId>,
    requests: mpsc::Sender<Request>,
    ended: JoinHandle<Result<(), Failure>>,
}

impl Drop for Running {
    fn drop(&mut self) {
        // Its writes must not interleave with those of the next attempt.
        self.ended.abort();
    }
}

impl Running {
    /// Copies the slots that have masters. Returns when the copy is in sync.
    pub(crate) async fn copy(
        route: Route,
        (purpose, accepted): (Purpose, Accepted),
        (progress, name): (Arc<Progress>, Name),
        masters: Masters,
    ) -> anyhow::Result<Self> {
        let (source, login) = (route.master.clone(), route.login.clone());
        let is_temporary = matches!(purpose, Purpose::File(_) | Purpose::Restore(_));
        let snapshot_memory = if is_temporary { u64::MAX } else { 0 };
        let pace = Pace::new(move || Limits {
            snapshot_memory,
            ..Limits::default()
        });
        let copier = Copier::begin(route, name, pace, progress).await;
        let mut copier = copier.map_err(|why| error(Failure::of(&why)))?;
        copier.accept(accepted);
        if masters.may_evict {
            copier.allow_eviction();
        }
        let Masters { by_slot, pins, .. } = masters;
        copier.use_pins(move || pins.clone());
        match &purpose {
            Purpose::Server(_) => {}
            Purpose::IdleServer(_) => copier.assume_idle(),
            Purpose::File(_) => copier.assume_private(),
            Purpose::Restore(keys) => copier.replace_keys(keys.clone()),
        }
        let mut earlier_tries = None;
        if let Purpose::Server(manifest) | Purpose::IdleServer(manifest) | Purpose::File(manifest) =
            purpose
        {
            earlier_tries = Some((manifest.end(), manifest.clone()));
            copier.list_keys_in(manifest);
        }
        let (requests, mut received) = mpsc::channel(SLOTS);
        let ended = tokio::spawn(async move {
            let outcome = copier.run(&mut received).await;
            outcome.map_err(|error| Failure::of(&error))
        });
        let mut running = Self {
            slots: by_slot.keys().copied().collect(),
            requests,
            ended,
        };
        let mut slots: BTreeMap<String, Vec<SlotId>> = BTreeMap::new();
        for (slot, master) in by_slot {
            slots.entry(master).or_default().push(slot);
        }
        // All requests are sent before the first answer, so that one scan serves all.
        let mut answers = Vec::new();
        for (target, slots) in slots {
            let request = |done| Request::Copy {
                slots,
                target,
                queued: None,
                done,
            };
            answers.push(running.ask(request).await);
        }
        for answer in answers {
            let copied = running.answer(answer).await;
            copied.map_err(error)?;
        }
        if let Some((end, manifest)) = earlier_tries {
            manifest
                .prune(end, (&source, &login), &running.requests)
                .await?;
        }
        Ok(running)
    }

    async fn ask(&self, request: impl FnOnce(Done) -> Request) -> Answered {
        let (done, answer) = oneshot::channel();
        // A request that is refused must not keep the channel of its answer open.
        drop(self.requests.send(request(done)).await);
        answer
    }

    /// Returns the answer to a request, or the error that ended the copy.
    async fn answer(&mut self, answer: Answered) -> Result<(), Failure> {
        if let Ok(outcome) = answer.await {
            return outcome;
        }
        Err(self.ended().await)
    }

    /// Waits until the copy fails, and returns the reason.
    pub(crate) async fn ended(&mut self) -> Failure {
        match (&mut self.ended).await {
            Ok(Err(why)) => why,
            Ok(Ok(())) | Err(_) => Failure::Lost("the copy ended".to_owned()),
        }
    }

    /// Copies the last changes of a source whose writes are paused.
    pub(crate) async fn complete(&mut self) -> anyhow::Result<()> {
        let deadline = Instant::now() + LATE_MAX;
        loop {
            let slots = self.slots.clone();
            let answer = self.ask(|done| Request::Complete { slots, done }).await;
            match self.answer(answer).await {
                Ok(()) => return Ok(()),
                Err(Failure::Late(_)) if Instant::now() < deadline => {}
                Err(failure) => return Err(error(failure)),
            }
        }
    }
}

/// Converts a failure. An obstacle keeps its type, so that the import is not retried.
pub(crate) fn error(failure: Failure) -> anyhow::Error {
    match failure {
        Failure::Stopped(Obstacle::Caveat(caveat)) => {
            let advice = super::preflight::advice(&caveat);
            anyhow::Error::from(Obstacle::Caveat(caveat)).context(advice)
        }
        Failure::Stopped(obstacle) => obstacle.into(),
        Failure::Late(why) | Failure::Lost(why) => anyhow!(why),
    }
}

type Answered = oneshot::Receiver<Result<(), Failure>>;
