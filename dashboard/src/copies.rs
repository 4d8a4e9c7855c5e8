//! Whole copies of slots, for servers without commands that move slots.
//!
//! One task per source copies all slots that leave it. One scan of a server counts or deletes the
//! keys of all slots that are requested at the time. All tasks end with the term.

mod copying;
mod guard;
mod stops;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use codis_core::model::ActionState;
use codis_core::slot::SlotId;
use codis_runtime::peer::{Login, Peer};
use codis_topom::mover::{Outcome, SlotCopy};
use codis_transfer::{
    Act, Copier, Done, Error, Failure, Limits, Names, Pace, Progress, Request, Route, STOPPED,
    sweep,
};
use tokio::sync::{mpsc, oneshot};

use crate::context::Context;
pub use copying::Copying;
use guard::Guard;
pub use stops::describe;

/// The queue of a source. It never fills: there is one request per slot, and a few that were
/// cancelled.
const REQUESTS_MAX: usize = 4096;
/// Requests within this time share one scan.
const GATHER: Duration = Duration::from_millis(50);
/// Outdated keys are deleted when no slot was added for this time, so that one scan serves all
/// slots that leave a server.
const SETTLED: Duration = Duration::from_secs(1);
/// How long a replica may take to answer `INFO`.
const ANSWER_MAX: Duration = Duration::from_millis(300);

/// All copies of a term.
#[derive(Debug)]
pub struct Copies {
    context: Arc<Context>,
    login: Login,
    names: Names,
    guard: Arc<Guard>,
    /// The copies that a copier has made and follows, by slot.
    followed: Mutex<BTreeMap<u16, (SlotCopy, Instant)>>,
    sources: Mutex<BTreeMap<String, Source>>,
    searches: Mutex<BTreeMap<(String, Act), Vec<Searched>>>,
    /// The newest call for each slot.
    last: Mutex<BTreeMap<u16, u64>>,
}

/// The number of a call, which increases, and its slot.
type Of = (u64, u16);

/// The task that copies the slots of one master.
#[derive(Clone, Debug)]
struct Source {
    requests: mpsc::Sender<Request>,
    /// The error that ended the task.
    ended: Arc<Mutex<Option<Failure>>>,
}

/// A slot to scan for, and the channel for the number of its keys.
type Searched = (SlotId, oneshot::Sender<Result<u64, String>>);

impl Copies {
    /// Starts without copies.
    pub fn new(context: Arc<Context>) -> Self {
        let model = &context.model;
        // A term has one leader, so no other process has this name.
        let process = format!("{}.{}", context.lease.term(), model.pid);
        let names = Names::new(&model.product_name, &process);
        let of = context.clone();
        let may_write = move || of.order().map(drop).map_err(|it| it.to_string());
        let login = Login::with_password(&context.settings.product_auth);
        Self {
            guard: Arc::new(Guard::new(context.clone(), login.clone())),
            followed: Mutex::default(),
            login,
            names: names.guarded(may_write),
            sources: Mutex::default(),
            searches: Mutex::default(),
            last: Mutex::default(),
            context,
        }
    }

    /// Copies and follows a slot, unless it is followed, and waits for the target's disk and
    /// replicas.
    pub async fn copy(&self, call: u64, copy: &SlotCopy) -> Outcome {
        let followed = lock(&self.followed).get(&copy.slot).cloned();
        let copied_at = match followed {
            Some((followed, at)) if followed == *copy => at,
            _ => {
                if let Err(why) = self.follow(call, copy).await {
                    return Outcome::Lost(why);
                }
                let at = Instant::now();
                let note = || lock(&self.followed).insert(copy.slot, (copy.clone(), at));
                self.in_turn((call, copy.slot), note);
                at
            }
        };
        self.guard.reach_disk(&copy.target, copied_at).await;
        self.guard.catch_up(&copy.target).await;
        Outcome::Done
    }

    async fn follow(&self, call: u64, copy: &SlotCopy) -> Result<(), String> {
        self.guard.stops.check(&copy.target).await?;
        let queued = self.leaving(&copy.source);
        // An idle task may end at this moment; then a new one is started.
        for _ in 0..2 {
            let task = self.source(&copy.source);
            let request = |done| Request::Copy {
                slots: slots(copy.slot),
                target: copy.target.clone(),
                queued,
                done,
            };
            let Some(asked) = self.in_turn((call, copy.slot), || task.ask(request)) else {
                break;
            };
            match asked.answer().await {
                Some(Ok(())) => return Ok(()),
                Some(Err(Failure::Stopped(obstacle))) => return Err(describe(&obstacle)),
                Some(Err(failure)) => return Err(failure.to_string()),
                None => {}
            }
        }
        Err(OVER.to_owned())
    }

    /// The number of slots that are to leave a master.
    fn leaving(&self, master: &str) -> Option<usize> {
        let cluster = self.context.state.cluster();
        let (group, _) = cluster.find_server(master)?;
        let own = cluster.slots().iter().filter(|it| it.group_id == group.id);
        let leaving = own.filter(|it| it.action.state != ActionState::Nothing);
        Some(leaving.count())
    }

    /// Copies the last changes of a slot that no client writes.
    pub async fn complete(&self, call: u64, copy: &SlotCopy) -> Outcome {
        let source = lock(&self.sources).get(&copy.source).cloned();
        let slots = slots(copy.slot);
        let request = |done| Request::Complete { slots, done };
        let asked = source.as_ref().and_then(|source| {
            let ask = || source.ask(request);
            self.in_turn((call, copy.slot), ask)
        });
        let Some(asked) = asked else {
            return Outcome::Lost(OVER.to_owned());
        };
        let over = || Err(Failure::Lost(OVER.to_owned()));
        match asked.answer().await.unwrap_or_else(over) {
            Ok(()) => {
                lock(&self.followed).remove(&copy.slot);
                lock(&self.context.copying.doubted).remove(&copy.slot);
                let mark = self.guard.take_mark(copy.slot);
                mark.map_or_else(|| Outcome::Lost(OVER.to_owned()), Outcome::Complete)
            }
            Err(Failure::Late(why)) => Outcome::Failed(why),
            Err(Failure::Lost(why)) => Outcome::Lost(why),
            Err(Failure::Stopped(obstacle)) => Outcome::Lost(describe(&obstacle)),
        }
    }

    /// Sends a request, unless a newer call for the same slot exists: a cancelled call may still
    /// run, and must not undo the newer one.
    fn in_turn<T>(&self, (call, slot): Of, ask: impl FnOnce() -> T) -> Option<T> {
        let mut last = lock(&self.last);
        let last = last.entry(slot).or_default();
        if *last > call {
            return None;
        }
        *last = call;
        Some(ask())
    }

    /// Fails if a server has keys of a slot.
    pub async fn search(self: &Arc<Self>, slot: u16, server: &str) -> Result<(), String> {
        let found = self.look_through(slot, server, Act::Count).await?;
        if found == 0 {
            return Ok(());
        }
        let cluster = self.context.state.cluster();
        let group = cluster.find_server(server).map_or(0, |(it, _)| it.id);
        Err(format!(
            "{STOPPED}: server-[{server}] has {found} keys of slot-[{slot}] that no client can \
             reach: delete them, and the migration starts; or, to serve them instead of the \
             owner's keys, run `codis-admin --slot-action --cancel --sid={slot}` and then \
             `codis-admin --slots-assign --beg={slot} --end={slot} --gid={group} --confirm`"
        ))
    }

    /// Deletes the keys of a slot at a server that does not serve it.
    pub async fn sweep(self: &Arc<Self>, of: Of, server: &str) -> Outcome {
        // A copy that follows the slot would forward the deletion, or write the keys again.
        let left = self.in_turn(of, || {
            lock(&self.followed).remove(&of.1);
            let sources = lock(&self.sources);
            let leave = |source: &Source| {
                let slots = slots(of.1);
                source.ask(|done| Request::Leave { slots, done })
            };
            sources.values().map(leave).collect::<Vec<_>>()
        });
        let Some(left) = left else {
            // The keys may belong to a newer copy.
            return Outcome::Failed(OVER.to_owned());
        };
        for asked in left {
            // A task that has ended follows no slot.
            let _ended = asked.answer().await;
        }
        match self.look_through(of.1, server, Act::Delete).await {
            Ok(_) => Outcome::Done,
            Err(why) => Outcome::Failed(why),
        }
    }

    /// The running task of a source, or a new one.
    fn source(&self, master: &str) -> Source {
        let mut sources = lock(&self.sources);
        if let Some(source) = sources.get(master).filter(|it| !it.requests.is_closed()) {
            return source.clone();
        }
        let (requests, mut received) = mpsc::channel(REQUESTS_MAX);
        let source = Source {
            requests,
            ended: Arc::default(),
        };
        sources.insert(master.to_owned(), source.clone());
        let (context, login) = (self.context.clone(), self.login.clone());
        let (name, ended) = (self.names.hold(), source.ended.clone());
        // Only the task holds the progress, so it leaves the statistics when the task ends.
        let (progress, master) = (Arc::<Progress>::default(), master.to_owned());
        let guard = self.guard.clone();
        self.context.copying.add(&master, &progress);
        self.context.lease.spawn(async move {
            let replica = replica_of(&context, &master).await;
            let route = Route {
                master,
                replica,
                target_login: login.clone(),
                login,
            };
            let of = context.clone();
            let pace = Pace::new(move || limits(&of));
            // The reason is stored before the channels close, as the waiting calls read it then.
            match Copier::begin(route, name, pace, progress).await {
                Ok(mut copier) => {
                    copier.confirm_by(guard);
                    if context.settings.migration_allow_eviction {
                        copier.allow_eviction();
                    }
                    note(&ended, &copier.run(&mut received).await);
                }
                Err(error) => note(&ended, &Err(error)),
            }
            drop(received);
        });
        source
    }

    /// Adds a slot to the next scan of a server.
    async fn look_through(
        self: &Arc<Self>,
        slot: u16,
        server: &str,
        act: Act,
    ) -> Result<u64, String> {
        let (done, answer) = oneshot::channel();
        let key = (server.to_owned(), act);
        let slot = SlotId::new(slot).ok_or("no such slot")?;
        let is_first = {
            let mut searches = lock(&self.searches);
            let is_first = !searches.contains_key(&key);
            searches.entry(key.clone()).or_default().push((slot, done));
            is_first
        };
        if is_first {
            let copies = self.clone();
            let searching = async move { copies.search_until_done(key).await };
            self.context.lease.spawn(searching);
        }
        answer.await.unwrap_or_else(|_| Err(OVER.to_owned()))
    }

    /// Scans a server until no slot is left, each time for all slots that were requested before.
    async fn search_until_done(&self, key: (String, Act)) {
        let mut known = 0;
        let mut grown = Instant::now();
        loop {
            self.gather(&key).await;
            let slots: Vec<u16> = {
                let mut searches = lock(&self.searches);
                let waiting = searches.entry(key.clone()).or_default();
                // A cancelled call must not delete keys.
                waiting.retain(|(_, done)| !done.is_closed());
                if waiting.is_empty() {
                    searches.remove(&key);
                    return;
                }
                waiting.iter().map(|(slot, _)| slot.get()).collect()
            };
            if slots.len() != known {
                (known, grown) = (slots.len(), Instant::now());
            }
            // A migration waits for it.
            let is_urgent = self.is_any_on_its_way(&slots);
            if key.1 == Act::Delete && !is_urgent && grown.elapsed() < SETTLED {
                continue;
            }
            let waiting = lock(&self.searches).get_mut(&key).map(std::mem::take);
            self.look(&key.0, key.1, waiting.unwrap_or_default()).await;
            known = 0;
        }
    }

    /// Waits for more slots, unless a search already has all that are queued.
    async fn gather(&self, key: &(String, Act)) {
        let cluster = self.context.state.cluster();
        let states = cluster.slots().iter().map(|slot| slot.action.state);
        let queued = states.filter(|it| *it == ActionState::Pending).count();
        let waiting = lock(&self.searches).get(key).map_or(0, Vec::len);
        if key.1 == Act::Delete || waiting < queued {
            tokio::time::sleep(GATHER).await;
        }
    }

    fn is_any_on_its_way(&self, slots: &[u16]) -> bool {
        let cluster = self.context.state.cluster();
        let is_on_its_way = |slot: &u16| {
            let slot = cluster.slot(*slot);
            slot.is_ok_and(|slot| slot.action.state != ActionState::Nothing)
        };
        slots.iter().any(is_on_its_way)
    }

    async fn look(&self, server: &str, act: Act, mut waiting: Vec<Searched>) {
        let slots_of = |all: &[Searched]| all.iter().map(|(slot, _)| *slot).collect();
        let (mut witness, name) = (self.guard.witness(), self.names.hold());
        let mut slots: BTreeSet<SlotId> = slots_of(&waiting);
        let mut kept = match act {
            Act::Count => BTreeMap::new(),
            Act::Delete => self.guard.kept(&mut witness, server, &slots).await,
        };
        let found = loop {
            for (slot, done) in waiting.extract_if(.., |it| kept.contains_key(&it.0.get())) {
                let _gone = done.send(Err(kept[&slot.get()].clone()));
            }
            slots = slots_of(&waiting);
            if slots.is_empty() {
                return;
            }
            // The new owner can lose a copy during the sweep, which then restarts without the slot.
            let watch = async {
                loop {
                    tokio::time::sleep(guard::POLL).await;
                    let kept = self.guard.kept(&mut witness, server, &slots).await;
                    if !kept.is_empty() {
                        return kept;
                    }
                }
            };
            tokio::select! {
                found = sweep((server, &self.login), &name, &slots, act) => break found,
                newly = watch, if act == Act::Delete => kept = newly,
            }
        };
        for (slot, done) in waiting {
            let found = found.as_ref().map(|it| it.get(&slot).copied().unwrap_or(0));
            let _gone = done.send(found.map_err(ToString::to_string));
        }
    }
}

const OVER: &str = "copy interrupted; restarting";

impl Source {
    fn ask(&self, request: impl FnOnce(Done) -> Request) -> Asked {
        let (done, answer) = oneshot::channel();
        // If the task has ended, the channel of the answer closes.
        let _sent = self.requests.try_send(request(done));
        let ended = self.ended.clone();
        Asked { answer, ended }
    }
}

/// A request that was sent.
struct Asked {
    answer: oneshot::Receiver<Result<(), Failure>>,
    ended: Arc<Mutex<Option<Failure>>>,
}

impl Asked {
    /// Returns `None` if the task has ended without an error.
    async fn answer(self) -> Option<Result<(), Failure>> {
        let answer = self.answer.await.ok();
        answer.or_else(|| lock(&self.ended).clone().map(Err))
    }
}

/// The current limits, from the settings and the slot-action switches.
fn limits(context: &Context) -> Limits {
    let cluster = context.state.cluster();
    let actions = cluster.slot_actions();
    Limits {
        keys: context.settings.migration_keys_per_second.into(),
        bytes: context
            .settings
            .migration_bytes_per_second
            .bytes()
            .unsigned_abs(),
        pause: Duration::from_micros(actions.interval.into()),
        is_paused: actions.disabled,
        snapshot_memory: context
            .settings
            .migration_snapshot_max_memory
            .bytes()
            .unsigned_abs(),
    }
}

fn note(ended: &Mutex<Option<Failure>>, outcome: &Result<(), Error>) {
    *lock(ended) = outcome.as_ref().err().map(Failure::of);
}

fn slots(slot: u16) -> Vec<SlotId> {
    SlotId::new(slot).into_iter().collect()
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

/// A replica that is in sync with a master. Reading it does not slow the master down.
async fn replica_of(context: &Context, master: &str) -> Option<String> {
    let cluster = context.state.cluster();
    let (group, _) = cluster.find_server(master)?;
    let others = group.servers.iter().filter(|server| server.addr != master);
    for server in others {
        let auth = &context.settings.product_auth;
        let asked = async {
            let mut peer = Peer::connect(&server.addr, auth, ANSWER_MAX).await.ok()?;
            let info = peer.info().await.ok()?;
            let is = |name: &str, value: &str| info.get(name).is_some_and(|it| it == value);
            let is_in_step = is("role", "slave")
                && is("master_link_status", "up")
                && is("repl_backlog_active", "1");
            is_in_step.then(|| server.addr.clone())
        };
        if let Ok(Some(replica)) = tokio::time::timeout(ANSWER_MAX, asked).await {
            return Some(replica);
        }
    }
    None
}
