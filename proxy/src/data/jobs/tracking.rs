//! Client-side caching: sends a client invalidations for the keys that it has read.
//!
//! A read is forwarded only after its master tracks its keys for this worker, so any later change
//! causes a notice. Whenever a notice may be missing, the client gets an invalidation instead: of
//! the key directly after its reply, or of everything. A superfluous one costs only a cache miss.

mod backlog;
mod caches;
mod feed;
mod redirect;
mod untracked;

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, HashMap};
use std::rc::{Rc, Weak};

use bytes::Bytes;

pub(crate) use self::backlog::QUEUED;
use self::backlog::{After, Backlog};
use self::caches::Caches;
use self::feed::Feed;
pub(crate) use self::redirect::Redirect;
use self::untracked::Untracked;
use super::Task;
pub(crate) use crate::data::backend::notices::NAME_BYTES_MAX;
use crate::data::backend::notices::{Armed, Listener};
use crate::data::session::{Session, invalidation};
use crate::route::BackendId;

/// The memory of a tracked key besides its name, here and among the listeners of its master.
const ENTRY_BYTES: usize = 640;
/// An eviction removes one of this many keys of a client.
const EVICTED_PART: usize = 8;

/// A key at a master. Its name may also exist in a database on another master.
type Entry = (BackendId, Bytes);

/// What the proxy knows about the cache of one client.
#[derive(Debug)]
pub(crate) struct Cache {
    caches: Rc<Caches>,
    session: Rc<Session>,
    /// The keys that the client may have cached; `None` until their master has confirmed.
    entries: RefCell<HashMap<Entry, Option<Armed>>>,
    untracked: RefCell<Untracked>,
    /// The estimated memory of `entries` and `untracked`.
    bytes: Cell<usize>,
    /// The number of masters whose confirmation the next request waits for.
    arming: Cell<usize>,
    /// Replaces `entries` in `BCAST` mode.
    feed: RefCell<Option<Rc<Feed>>>,
    backlog: RefCell<Backlog>,
    /// Another client receives the invalidations.
    redirect: RefCell<Option<Redirect>>,
}

#[derive(Debug)]
struct Notices {
    cache: Weak<Cache>,
    master: BackendId,
}

impl Cache {
    pub(crate) fn new(task: &Task) -> Rc<Self> {
        let cache = Rc::new(Self {
            caches: Caches::of_worker(task.backends()),
            session: task.session.clone(),
            entries: RefCell::default(),
            untracked: RefCell::default(),
            bytes: Cell::new(0),
            arming: Cell::new(0),
            feed: RefCell::default(),
            backlog: RefCell::default(),
            redirect: RefCell::default(),
        });
        cache.caches.members.insert(&cache);
        cache.session.local.counters().tracking_clients.add(1);
        cache
    }

    /// Sends the changes of all keys with one of the sorted `prefixes` from now on. Returns false
    /// if the worker has too many other sets of prefixes.
    pub(crate) async fn broadcast(self: &Rc<Self>, prefixes: Rc<[Bytes]>) -> bool {
        let Some(feed) = Feed::get(&self.caches, prefixes) else {
            return false;
        };
        feed.settled().await;
        feed.members.insert(self);
        let former = self.feed.replace(Some(feed.clone()));
        if let Some(former) = former.filter(|it| !Rc::ptr_eq(it, &feed)) {
            former.members.remove(self);
            // Its last notices may not have arrived yet.
            self.flush();
        }
        true
    }

    /// Sends later invalidations to another client, or to the tracking one.
    pub(crate) fn redirect(&self, to: Option<Redirect>) {
        self.redirect.replace(to);
    }

    /// Returns the place of the client's next request.
    pub(crate) fn next_place(&self) -> u64 {
        self.session.places().end
    }

    /// Returns true while the next request must wait. The session is woken afterwards.
    pub(crate) fn is_arming(&self) -> bool {
        self.arming.get() > 0
    }

    /// Tracks the keys of a read whose reply is at `place`.
    pub(crate) fn read<'a>(
        self: &Rc<Self>,
        db: u16,
        keys: impl Iterator<Item = &'a [u8]>,
        place: u64,
    ) {
        let mut new = BTreeMap::<BackendId, Vec<Bytes>>::new();
        let (feed, mut backlog) = (self.feed.borrow(), self.backlog.borrow_mut());
        for key in keys.map(Bytes::copy_from_slice) {
            backlog.read(key.clone(), place);
            match (self.master(db, &key), &*feed) {
                (Some(master), Some(feed)) if feed.is_open(master) => {}
                (Some(master), None) if key.len() <= NAME_BYTES_MAX => {
                    if self.insert((master, key.clone())) {
                        new.entry(master).or_default().push(key);
                    }
                }
                (None | Some(_), _) => {
                    if feed.is_some() || key.len() <= NAME_BYTES_MAX {
                        self.with_untracked(|it| it.insert(Some(db), key.clone()));
                    }
                    backlog.defer(key, place, After::Read);
                }
            }
        }
        drop((feed, backlog));
        for (master, keys) in new {
            self.arm(master, keys);
        }
        self.caches.evict();
    }

    /// Invalidates the keys of the client's own write together with its reply at `place`, so that
    /// it reads its writes. The server's notice would come later.
    pub(crate) fn write<'a>(&self, db: u16, keys: impl Iterator<Item = &'a [u8]>, place: u64) {
        for key in keys.map(Bytes::copy_from_slice) {
            let master = self.master(db, &key);
            if master.is_none_or(|master| self.remove(&(master, key.clone()))) {
                self.backlog.borrow_mut().defer(key, place, After::Write);
            }
        }
    }

    /// Handles the flush of a database. Like Redis, it names no keys.
    pub(crate) fn flush_tracked(&self) {
        if self.has_entries() {
            self.clear();
            self.flush();
        }
    }

    /// The commands that were read or written at [`QUEUED`] are answered at `place`.
    pub(crate) fn end_transaction(&self, place: u64) {
        self.backlog.borrow_mut().end_transaction(place);
    }

    /// Sends the invalidations whose replies have been delivered.
    pub(crate) fn deliver(&self) {
        let mut backlog = self.backlog.borrow_mut();
        if backlog.is_empty() {
            return;
        }
        let mut keys = Vec::new();
        for (key, after) in backlog.take_due(self.session.places().start) {
            if after == After::Read {
                self.with_untracked(|it| it.insert(None, key.clone()));
            }
            keys.push(key);
        }
        keys.dedup();
        self.push_keys(keys);
    }

    /// Invalidates everything. Some libraries ignore that, so the tracked keys are named first.
    /// They are named again later, because a library may not have stored its last replies yet.
    pub(crate) fn flush(&self) {
        let keys = Vec::from_iter(self.entries.take().into_keys().map(|it| it.1));
        self.with_untracked(|it| keys.iter().for_each(|key| it.insert(None, key.clone())));
        self.invalidate(keys);
        self.clear();
        self.push(None);
        let head = self.session.places().start;
        self.backlog.borrow_mut().defer_reads(head);
    }

    /// Names the keys again that were read without being tracked. Call it periodically.
    fn repeat_untracked(&self) {
        let feed = self.feed.borrow().clone();
        let is_open = |master| feed.as_ref().is_none_or(|it| it.is_open(master));
        let is_trackable = |db, key: &[u8]| self.master(db, key).is_some_and(is_open);
        self.invalidate(self.with_untracked(|it| it.tick(is_trackable)));
    }

    /// Changes the untracked keys, and accounts for their memory.
    fn with_untracked<T>(&self, change: impl FnOnce(&mut Untracked) -> T) -> T {
        let mut untracked = self.untracked.borrow_mut();
        let others = self.bytes.get() - untracked.bytes();
        let result = change(&mut untracked);
        self.set_bytes(others + untracked.bytes());
        result
    }

    fn has_entries(&self) -> bool {
        !self.entries.borrow().is_empty()
    }

    /// Returns the master that notices every change of a key. There is none while its slot is
    /// migrating, or the proxy has no lease.
    fn master(&self, db: u16, key: &[u8]) -> Option<BackendId> {
        let table = self.caches.backends.table.borrow();
        let route = table.route(table.pins.slot_of(db, key));
        let is_leased = |master: &BackendId| self.caches.backends.permit(*master).lease.lasts();
        let master = route.master.filter(is_leased);
        master.filter(|_| route.migration.is_none())
    }

    fn arm(self: &Rc<Self>, master: BackendId, keys: Vec<Bytes>) {
        self.arming.set(self.arming.get() + 1);
        let (cache, backends) = (Rc::downgrade(self), self.caches.backends.clone());
        let notices = Rc::new(Notices { cache, master });
        tokio::task::spawn_local(async move {
            let armed = backends.arm(master, keys.clone(), notices.clone()).await;
            let Some(cache) = notices.cache.upgrade() else {
                return;
            };
            match armed {
                Ok(armed) => {
                    let mut entries = cache.entries.borrow_mut();
                    for (key, armed) in armed.split() {
                        entries
                            .entry((master, key))
                            .and_modify(|it| *it = Some(armed));
                    }
                }
                Err(reason) => {
                    cache.caches.warn(&reason);
                    cache.forget(keys.into_iter().map(|key| (master, key)));
                }
            }
            cache.arming.set(cache.arming.get() - 1);
            cache.session.wake();
        });
    }

    fn evict(&self) {
        let entries = self.entries.borrow();
        let count = entries.len().div_ceil(EVICTED_PART);
        let evicted: Vec<Entry> = entries.keys().take(count).cloned().collect();
        drop(entries);
        self.forget(evicted);
        self.invalidate(self.with_untracked(|it| it.take(EVICTED_PART)));
    }

    /// Ends the tracking of keys, and invalidates them.
    fn forget(&self, entries: impl IntoIterator<Item = Entry>) {
        let removed = entries.into_iter().filter(|entry| self.remove(entry));
        self.invalidate(removed.map(|(_, key)| key).collect());
    }

    /// Invalidates those keys of a broadcast that the user may see. A notice does not name its
    /// database, so a user that is limited to some of them gets no names.
    fn invalidate_visible(&self, keys: &[Bytes]) {
        if !self.session.allows(|it| it.user.has_all_databases()) {
            return self.flush();
        }
        let visible = keys.iter().filter(|key| self.session.sees_key(0, key));
        self.invalidate(visible.cloned().collect());
    }

    fn invalidate(&self, mut keys: Vec<Bytes>) {
        let head = self.session.places().start;
        keys.retain(|key| !self.backlog.borrow_mut().holds_back(key, head));
        self.push_keys(keys);
    }

    fn push_keys(&self, keys: Vec<Bytes>) {
        if !keys.is_empty() {
            self.push(Some(keys));
        }
    }

    fn push(&self, keys: Option<Vec<Bytes>>) {
        let send = |keys| self.session.push(&invalidation(keys));
        match (&*self.redirect.borrow(), keys) {
            (Some(redirect), keys) => redirect.push(keys),
            (None, Some(keys)) if self.feed.borrow().is_none() => {
                self.session.invalidate_each(keys, send)
            }
            (None, keys) => send(keys),
        }
    }

    /// Returns true if the entry is new.
    fn insert(&self, entry: Entry) -> bool {
        let mut entries = self.entries.borrow_mut();
        if entries.contains_key(&entry) {
            return false;
        }
        self.set_bytes(self.bytes.get() + ENTRY_BYTES + entry.1.len());
        entries.insert(entry, None);
        true
    }

    /// Returns true if the entry existed.
    fn remove(&self, entry: &Entry) -> bool {
        let mut entries = self.entries.borrow_mut();
        if entries.remove(entry).is_none() {
            return false;
        }
        if entries.len() < entries.capacity() / 4 {
            entries.shrink_to_fit();
        }
        self.set_bytes(self.bytes.get() - ENTRY_BYTES - entry.1.len());
        true
    }

    fn clear(&self) {
        self.entries.take();
        self.set_bytes(self.untracked.borrow().bytes());
    }

    fn set_bytes(&self, bytes: usize) {
        let total = &self.caches.bytes;
        total.set(total.get() + bytes - self.bytes.replace(bytes));
        let counters = self.session.local.counters();
        counters.tracking_bytes.set(total.get() as u64);
    }
}

impl Drop for Cache {
    fn drop(&mut self) {
        // The recipient of a redirection may not notice that the tracking connection has ended.
        let has_keys = self.bytes.get() > 0 || self.feed.get_mut().is_some();
        let untracked = self.with_untracked(|it| it.take(1));
        if self.session.is_closed() && has_keys {
            self.push_keys(untracked);
            self.push_keys(self.entries.take().into_keys().map(|it| it.1).collect());
            self.push(None);
        }
        self.clear();
        self.caches.members.remove(self);
        if let Some(feed) = self.feed.take() {
            feed.members.remove(self);
        }
        self.session.local.counters().tracking_clients.sub(1);
    }
}

impl Listener for Notices {
    fn on_change(&self, key: Option<&[u8]>) {
        match (self.cache.upgrade(), key) {
            (Some(cache), Some(key)) => cache.forget([(self.master, Bytes::copy_from_slice(key))]),
            // Each read has a listener of its own, and the first one flushes for all.
            (Some(cache), None) if cache.has_entries() => cache.flush(),
            _ => {}
        }
    }

    fn on_flush(&self) {
        if let Some(cache) = self.cache.upgrade() {
            cache.flush_tracked();
        }
    }
}
