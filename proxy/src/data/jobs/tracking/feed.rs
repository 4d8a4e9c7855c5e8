//! `BCAST`: the changes of all keys with some prefixes, from all masters.
//!
//! The clients of a worker that have the same prefixes share one connection to each master.

use std::cell::RefCell;
use std::collections::HashMap;
use std::rc::{Rc, Weak};
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::Notify;

use super::caches::{Background, Caches, Members};
use crate::data::backend::pool::Backends;
use crate::data::jobs::across::TEMPORARY;
use crate::route::BackendId;

/// Different sets of prefixes in one worker.
const FEEDS_MAX: usize = 32;
/// The pause before a lost connection is opened again.
const REOPEN_PAUSE: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) struct Feed {
    caches: Rc<Caches>,
    prefixes: Rc<[Bytes]>,
    pub members: Members,
    links: RefCell<HashMap<BackendId, (State, Background)>>,
    changed: Notify,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// The first attempt to connect is in progress.
    New,
    Open,
    Lost,
}

impl Feed {
    /// Returns the feed for sorted prefixes, or `None` if there are too many others.
    pub(super) fn get(caches: &Rc<Caches>, prefixes: Rc<[Bytes]>) -> Option<Rc<Self>> {
        let mut feeds = caches.feeds.borrow_mut();
        feeds.retain(|_, feed| feed.strong_count() > 0);
        if let Some(feed) = feeds.get(&prefixes) {
            return feed.upgrade();
        }
        if feeds.len() >= FEEDS_MAX {
            return None;
        }
        let feed = Rc::new(Self {
            caches: caches.clone(),
            prefixes: prefixes.clone(),
            members: Members::default(),
            links: RefCell::default(),
            changed: Notify::new(),
        });
        feeds.insert(prefixes, Rc::downgrade(&feed));
        feed.follow_masters();
        Some(feed)
    }

    /// Connects to new masters, and disconnects from former ones.
    pub(crate) fn follow_masters(self: &Rc<Self>) {
        let backends = &self.caches.backends;
        let table = backends.table.borrow().clone();
        let mut links = self.links.borrow_mut();
        links.retain(|master, _| table.is_master(*master));
        for master in table.routes.iter().filter_map(|route| route.master) {
            links.entry(master).or_insert_with(|| {
                let (feed, prefixes) = (Rc::downgrade(self), self.prefixes.clone());
                let task = listen(feed, backends.clone(), master, prefixes);
                (State::New, Background::spawn(task))
            });
        }
        self.changed.notify_waiters();
    }

    /// Waits until the first attempt to connect to each master has ended.
    pub(crate) async fn settled(&self) {
        let is_new = || self.links.borrow().values().any(|it| it.0 == State::New);
        while is_new() {
            self.changed.notified().await;
        }
    }

    /// Returns true if the changes at a master are being received.
    pub(crate) fn is_open(&self, master: BackendId) -> bool {
        let links = self.links.borrow();
        links.get(&master).is_some_and(|it| it.0 == State::Open)
    }

    /// Changes may have been missed both before a loss and before an opening.
    fn set_state(&self, master: BackendId, state: State) {
        if let Some(link) = self.links.borrow_mut().get_mut(&master) {
            link.0 = state;
        }
        self.members.flush();
        self.changed.notify_waiters();
    }

    fn on_notice(&self, keys: Option<Vec<Bytes>>) {
        let Some(mut keys) = keys else {
            return self.members.flush();
        };
        keys.retain(|key| !key.starts_with(TEMPORARY.as_bytes()));
        for cache in self.members.all() {
            cache.invalidate_visible(&keys);
        }
    }
}

async fn listen(
    feed: Weak<Feed>,
    backends: Rc<Backends>,
    master: BackendId,
    prefixes: Rc<[Bytes]>,
) {
    let set_state = |state| feed.upgrade().inspect(|it| it.set_state(master, state));
    let on_notice = |keys| feed.upgrade().map_or((), |it| it.on_notice(keys));
    loop {
        let on_open = || drop(set_state(State::Open));
        let reason = backends.broadcast(master, &prefixes, on_open, &on_notice);
        let reason = reason.await;
        if let Some(feed) = set_state(State::Lost) {
            feed.caches.warn(&reason);
        }
        tokio::time::sleep(REOPEN_PAUSE).await;
    }
}
