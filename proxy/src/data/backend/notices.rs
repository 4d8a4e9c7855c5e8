//! Notifies listeners when keys change, by the `CLIENT TRACKING` of a master.
//!
//! A worker has one tracking connection to each master that it listens to. Reading a key there
//! makes the server push one invalidation at the key's next change, also for a key that does not
//! exist yet. Servers track names, not databases, so a notice may be spurious.
//!
//! A server keeps a name until that change, even after the connection has ended. So long names are
//! not tracked, and the dashboard makes the server drop those that no proxy listens to.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, HashMap, VecDeque};
use std::convert::Infallible;
use std::fmt::Debug;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use codis_core::resp::{Protocol, Value};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep_until};

use super::deadlines::PROBE;
use super::dial::Endpoint;
use super::plain::Plain;
use super::pool::Backends;
use super::rights;
use crate::data::request::raw;
use crate::data::session::local::Local;
use crate::route::BackendId;

/// A silent connection is probed after this time, and counts as lost after twice that time.
const SILENCE: Duration = Duration::from_secs(5);

/// Requests that may wait for a connection. Further callers wait for room.
const CALLS_MAX: usize = 1024;

/// The longest name or prefix that a master is asked to track.
pub(crate) const NAME_BYTES_MAX: usize = 512;

/// Receives notices.
pub(crate) trait Listener: Debug {
    /// A key has changed, and is no longer tracked. `None` stands for all keys: the connection was
    /// lost, or the server is no longer a master.
    fn on_change(&self, key: Option<&[u8]>);

    /// A database was flushed, so no key is tracked any more.
    fn on_flush(&self) {
        self.on_change(None);
    }
}

/// A request for the tracking connection, and the receiver of its reply.
type Call = (Bytes, oneshot::Sender<Bytes>);

/// The listeners of a key, by the number of their [`Armed`].
type Listeners = BTreeMap<u64, Rc<dyn Listener>>;

/// The tracking connection to one master. It is never reopened: the next one is a new value.
#[derive(Debug)]
pub(super) struct Tracker {
    local: Rc<Local>,
    calls: mpsc::Sender<Call>,
    keys: RefCell<HashMap<Bytes, Listeners>>,
    last_number: Cell<u64>,
    /// Why the connection has ended.
    ended: RefCell<String>,
}

/// The registration of a listener for some keys. Dropping it ends the notices.
#[derive(Debug)]
pub(crate) struct Armed {
    tracker: Rc<Tracker>,
    keys: Vec<Bytes>,
    number: u64,
}

impl Armed {
    /// Returns a registration of its own for each key.
    pub(crate) fn split(mut self) -> impl Iterator<Item = (Bytes, Self)> {
        std::mem::take(&mut self.keys).into_iter().map(move |key| {
            let armed = Self {
                tracker: Rc::clone(&self.tracker),
                keys: vec![key.clone()],
                number: self.number,
            };
            (key, armed)
        })
    }
}

impl Drop for Armed {
    fn drop(&mut self) {
        let counters = self.tracker.local.counters();
        counters.armed_keys.sub(self.keys.len() as u64);
        let mut all = self.tracker.keys.borrow_mut();
        for key in &self.keys {
            if let Some(listeners) = all.get_mut(key) {
                listeners.remove(&self.number);
                if listeners.is_empty() {
                    all.remove(key);
                }
            }
        }
    }
}

impl Backends {
    /// Registers a listener for the next change of each key at a master. It gets a notice for any
    /// change after this function returns. `keys` must not be empty.
    ///
    /// # Errors
    /// The master cannot be reached or is older than Redis 6, or a name is too long.
    pub(crate) async fn arm(
        self: &Rc<Self>,
        backend: BackendId,
        keys: Vec<Bytes>,
        listener: Rc<dyn Listener>,
    ) -> Result<Armed, String> {
        if keys.iter().any(|it| it.len() > NAME_BYTES_MAX) {
            return Err(format!("a key has more than {NAME_BYTES_MAX} bytes"));
        }
        let tracker = self.tracker(backend);
        self.local.counters().armed_keys.add(keys.len() as u64);
        let number = tracker.last_number.get() + 1;
        tracker.last_number.set(number);
        let mut words = vec![&b"EXISTS"[..]];
        for key in &keys {
            let mut all = tracker.keys.borrow_mut();
            let listeners = all.entry(key.clone()).or_default();
            listeners.insert(number, listener.clone());
            words.push(key);
        }
        let (sender, receiver) = oneshot::channel();
        let call = (raw::encode(&words), sender);
        let armed = Armed {
            tracker,
            keys,
            number,
        };
        let _ = armed.tracker.calls.send(call).await;
        match receiver.await {
            Ok(reply) if reply.starts_with(b":") => Ok(armed),
            Ok(reply) => Err(String::from_utf8_lossy(&reply).trim().to_owned()),
            Err(_) => Err(armed.tracker.ended.borrow().clone()),
        }
    }

    /// Reports each change of a key with one of the sorted `prefixes`, on a connection of its own,
    /// from `on_open` until the connection is lost. Returns the reason for that.
    pub(crate) async fn broadcast(
        &self,
        backend: BackendId,
        prefixes: &[Bytes],
        on_open: impl FnOnce(),
        on_notice: impl Fn(Option<Vec<Bytes>>),
    ) -> String {
        let mut options = vec![&b"BCAST"[..]];
        // The empty prefix includes all others.
        for prefix in prefixes.iter().take_while(|prefix| !prefix.is_empty()) {
            options.extend([&b"PREFIX"[..], prefix]);
        }
        let plain = match open(self, backend, &options).await {
            Ok(plain) => plain,
            Err(reason) => return reason,
        };
        on_open();
        let (_sender, mut calls) = mpsc::channel(1);
        let Err(reason) = serve(self, plain, &mut calls, on_notice).await;
        reason
    }

    fn tracker(self: &Rc<Self>, backend: BackendId) -> Rc<Tracker> {
        let start = || {
            let (calls, receiver) = mpsc::channel(CALLS_MAX);
            let tracker = Rc::new(Tracker {
                local: self.local.clone(),
                calls,
                keys: RefCell::default(),
                last_number: Cell::new(0),
                ended: RefCell::default(),
            });
            tokio::task::spawn_local(run(self.clone(), backend, tracker.clone(), receiver));
            tracker
        };
        let mut trackers = self.trackers.borrow_mut();
        trackers.entry(backend).or_insert_with(start).clone()
    }
}

async fn run(
    backends: Rc<Backends>,
    backend: BackendId,
    tracker: Rc<Tracker>,
    mut calls: mpsc::Receiver<Call>,
) {
    let demoted = async {
        while backends.is_master(backend) {
            backends.changed.notified().await;
        }
    };
    let served = async {
        let plain = open(&backends, backend, &[]).await?;
        serve(&backends, plain, &mut calls, |keys| tracker.on_notice(keys)).await
    };
    let reason = tokio::select! {
        Err(reason) = served => reason,
        () = demoted => "the server is no longer a master".to_owned(),
    };
    backends.trackers.borrow_mut().remove(&backend);
    tracker.ended.replace(reason);
    backends.local.tick();
    tracker.notify_all(|it| it.on_change(None));
}

async fn open(backends: &Backends, backend: BackendId, options: &[&[u8]]) -> Result<Plain, String> {
    let address = backends.table.borrow().address(backend).clone();
    let to = Endpoint {
        address: &address,
        db: 0,
        protocol: Protocol::Resp3,
        is_no_touch: false,
    };
    let mut plain = Plain::open(backends, to).await?;
    let command: [&[u8]; 3] = [b"CLIENT", b"TRACKING", b"ON"];
    let reply = plain.call(&[&command, options].concat()).await?;
    if !reply.starts_with(b"+") {
        rights::note(backends.settings(), &address, "client|tracking", &reply);
        return Err(String::from_utf8_lossy(&reply).trim().to_owned());
    }
    Ok(plain)
}

async fn serve(
    backends: &Backends,
    mut plain: Plain,
    calls: &mut mpsc::Receiver<Call>,
    on_notice: impl Fn(Option<Vec<Bytes>>),
) -> Result<Infallible, String> {
    // `None` is a probe.
    let mut in_flight = VecDeque::new();
    let (mut deadline, mut is_probed) = (Instant::now() + SILENCE, false);
    loop {
        tokio::select! {
            biased;
            reply = plain.reply() => {
                let reply = reply?;
                (deadline, is_probed) = (Instant::now() + SILENCE, false);
                if reply.starts_with(b">") {
                    backends.local.tick();
                    on_notice(changed_keys(&reply));
                } else if let Some(Some(sender)) = in_flight.pop_front() {
                    let _ = oneshot::Sender::send(sender, reply);
                }
            }
            Some((request, sender)) = calls.recv() => {
                in_flight.push_back(Some(sender));
                plain.send(&request).await?;
            }
            () = sleep_until(deadline) => {
                if std::mem::replace(&mut is_probed, true) {
                    return Err("i/o timeout".to_owned());
                }
                deadline = Instant::now() + SILENCE;
                in_flight.push_back(None);
                plain.send(&PROBE).await?;
            }
        }
    }
}

/// Returns the keys of an invalidation, or `None` for all.
fn changed_keys(push: &Bytes) -> Option<Vec<Bytes>> {
    let push = Value::of_reply(push).ok()??;
    let keys = push.as_array()?.get(1)?.as_array()?.iter();
    keys.map(|key| key.as_bytes().map(Bytes::copy_from_slice))
        .collect()
}

impl Tracker {
    fn on_notice(&self, keys: Option<Vec<Bytes>>) {
        let Some(keys) = keys else {
            return self.notify_all(|it| it.on_flush());
        };
        for key in &keys {
            let listeners = self.keys.borrow_mut().remove(key);
            for listener in listeners.into_iter().flat_map(BTreeMap::into_values) {
                listener.on_change(Some(key));
            }
        }
    }

    fn notify_all(&self, notify: fn(&dyn Listener)) {
        let listeners: BTreeMap<_, _> = self.keys.take().into_values().flatten().collect();
        for listener in listeners.into_values() {
            notify(&*listener);
        }
    }
}
