//! State shared by all masters: the current time, the epoch, the links, the disk and the outbox.

use std::collections::BTreeMap;
use std::time::Duration;

use codis_core::addr::Addr;
use codis_core::epoch::Epoch;
use codis_core::rng::SplitMix64;
use codis_core::time::Time;

use crate::disk::Disk;
use crate::effect::{Auth, Command, Effect};
use crate::event::Event;
use crate::history::History;
use crate::holders::Holders;
use crate::hosts::Hosts;
use crate::ids::{CommandId, LinkId, SentinelId};
use crate::link::{Link, Outbox, Pace, Purpose};
use crate::schedule::{Key, Schedule, User, Who};
use crate::settings::{MasterSettings, Settings};
use crate::stall::Stall;
use crate::timing::Timing;

/// Time between two lookups of a name that never resolved.
const RESOLVE_PERIOD: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(crate) struct Core {
    /// The time of the current step.
    pub(crate) now: Time,
    /// The Unix time at `Time` zero. Only the end of a failover pause depends on it.
    pub(crate) wall_origin: Duration,
    pub(crate) settings: Settings,
    pub(crate) timing: Timing,
    pub(crate) current_epoch: Epoch,
    /// When this process started, and when it last saw the epoch rise.
    pub(crate) started: Time,
    pub(crate) epoch_rose: Time,
    /// True if votes of an earlier run may have been lost ([`crate::election::rejoin`]).
    pub(crate) rejoining: bool,
    /// A step that would break an invariant is only refused ([`crate::safety::invariants`]).
    pub(crate) survives_breaches: bool,
    /// The notification script of the masters that have none of their own.
    pub(crate) default_script: Option<String>,
    /// The highest known config epoch of each name that was ever monitored.
    pub(crate) floors: BTreeMap<String, Epoch>,
    /// The last epoch and address of each name that an operator removed, or has on record.
    pub(crate) removed: BTreeMap<String, (Epoch, Addr)>,
    /// The proxies that have asked for leases.
    pub(crate) holders: Holders,
    /// Resolved host names, and how addresses are displayed.
    pub(crate) hosts: Hosts,
    pub(crate) links: BTreeMap<LinkId, Link>,
    /// The single link to each sentinel, shared by all masters.
    pub(crate) peer_links: BTreeMap<SentinelId, LinkId>,
    pub(crate) schedule: Schedule,
    pub(crate) disk: Disk,
    pub(crate) stall: Stall,
    pub(crate) out: Outbox,
    pub(crate) history: History,
    rng: SplitMix64,
    link_last: u64,
}

impl Core {
    pub(crate) fn new(now: Time, settings: Settings, current_epoch: Epoch) -> Self {
        let mut stall = Stall::default();
        stall.called(now, None, Duration::MAX);
        Self {
            now,
            wall_origin: Duration::ZERO,
            rng: SplitMix64::new(settings.seed),
            settings,
            timing: Timing::default(),
            current_epoch,
            started: now,
            epoch_rose: now,
            rejoining: false,
            survives_breaches: false,
            default_script: None,
            floors: BTreeMap::new(),
            holders: Holders::default(),
            removed: BTreeMap::new(),
            hosts: Hosts::default(),
            links: BTreeMap::new(),
            peer_links: BTreeMap::new(),
            schedule: Schedule::default(),
            disk: Disk::default(),
            stall,
            out: Outbox::default(),
            history: History::default(),
            link_last: 0,
        }
    }

    /// Returns the current time on the awake clock, which excludes stalls of this process.
    pub(crate) fn awake(&self) -> Time {
        self.now.before(self.stall.lost)
    }

    /// Converts a time on the awake clock to the shell's clock.
    pub(crate) fn real(&self, awake: Time) -> Time {
        awake + self.stall.lost
    }

    /// Returns the time elapsed since `then`.
    pub(crate) fn age(&self, then: Time) -> Duration {
        self.now.since(then)
    }

    pub(crate) fn is_me(&self, id: &SentinelId) -> bool {
        *id == self.settings.myid
    }

    /// Returns a random duration of `low..=high` milliseconds.
    pub(crate) fn random_ms(&mut self, low: u64, high: u64) -> Duration {
        assert!(low <= high, "the range is empty");
        let offset = self.rng.next_u64() % ((high - low) * 1000 + 1);
        Duration::from_micros(low * 1000 + offset)
    }

    pub(crate) fn touch(&mut self, key: Key) {
        self.schedule.touch(key);
    }

    pub(crate) fn event(&mut self, event: Event) {
        self.out.push(Effect::Event(event));
    }

    /// Raises the epoch floor of a name, and the current epoch with it.
    pub(crate) fn raise_floor(&mut self, name: &str, epoch: Epoch) {
        let floor = self.floors.entry(name.to_owned()).or_default();
        if epoch > *floor {
            *floor = epoch;
        }
        self.rise(epoch);
    }

    /// Raises the current epoch to `epoch`. Returns true if it changed.
    pub(crate) fn rise(&mut self, epoch: Epoch) -> bool {
        let higher = epoch > self.current_epoch;
        if higher {
            self.current_epoch = epoch;
            self.epoch_rose = self.now;
        }
        higher
    }

    pub(crate) fn link(&self, id: LinkId) -> Option<&Link> {
        self.links.get(&id)
    }

    pub(crate) fn link_is_up(&self, id: LinkId) -> bool {
        self.link(id).is_some_and(Link::is_up)
    }

    /// Returns true if the link is up, and its server has shown the expected id.
    pub(crate) fn link_is_trusted(&self, id: LinkId) -> bool {
        self.link(id)
            .is_some_and(|it| it.is_up() && it.identity.is_trusted())
    }

    /// Returns the link for a new instance. A sentinel's link is shared; a server gets a new one.
    pub(crate) fn join_link(
        &mut self,
        user: User,
        addr: &Addr,
        settings: &MasterSettings,
    ) -> LinkId {
        let mut pace = Pace::of(settings.down_after, &self.timing);
        let peer = match &user.1 {
            Who::Peer(id) => Some(id.clone()),
            Who::Master | Who::Replica(_) => {
                pace = Pace::of_server(settings, &self.timing);
                None
            }
        };
        let shared = peer
            .as_ref()
            .and_then(|id| self.peer_links.get(id))
            .copied();
        let id = shared.unwrap_or_else(|| {
            self.link_last += 1;
            let id = LinkId(self.link_last);
            let auth = match &peer {
                Some(_) => Auth::Sentinel,
                None => Auth::Data {
                    user: settings.auth_user.clone(),
                    pass: settings.auth_pass.clone(),
                },
            };
            let mut link = Link::new(id, addr.clone(), auth, pace);
            link.identity
                .require(peer.is_none() && !settings.product_ids.is_empty());
            self.links.insert(id, link);
            id
        });
        if let Some(peer) = peer {
            self.peer_links.insert(peer, id);
        }
        if let Some(link) = self.links.get_mut(&id) {
            assert!(link.addr == *addr, "a sentinel has one address");
            link.users.insert(user);
            link.pace = link.pace.stricter(pace);
        }
        self.touch(Key::Link(id));
        id
    }

    /// Detaches an instance from its link, and closes the link if it has no other user.
    pub(crate) fn leave_link(&mut self, id: LinkId, user: &User) {
        let awake = self.awake();
        let Some(link) = self.links.get_mut(&id) else {
            return;
        };
        link.users.remove(user);
        link.down.remove(user);
        self.schedule.forget(Key::Node(user.0, user.1.clone()));
        if !link.users.is_empty() {
            return;
        }
        link.close(awake, &mut self.out);
        self.links.remove(&id);
        self.peer_links.retain(|_, link| *link != id);
        self.stall.note_activity(id);
        self.schedule.forget(Key::Link(id));
    }

    /// Re-registers the user of a link under another role, as when a replica becomes the master.
    pub(crate) fn rename_user(&mut self, id: LinkId, from: &User, to: User) {
        self.schedule.forget(Key::Node(from.0, from.1.clone()));
        if let Some(link) = self.links.get_mut(&id) {
            let known = link.users.remove(from);
            assert!(known, "only a user of a link can be renamed on it");
            link.down.remove(from);
            link.users.insert(to.clone());
            self.touch(Key::Link(id));
            self.touch(Key::Node(to.0, to.1));
        }
    }

    pub(crate) fn touch_links(&mut self) {
        for id in self.links.keys() {
            self.schedule.touch(Key::Link(*id));
        }
    }

    /// Marks every instance that uses a link, and its master, for a sweep.
    pub(crate) fn touch_users(&mut self, id: LinkId) {
        let users = self.links.get(&id).map(|link| link.users.clone());
        for (master, who) in users.into_iter().flatten() {
            self.touch(Key::Node(master, who));
            self.touch(Key::Master(master));
        }
    }

    /// Sends a command on a link. Returns `None` if it cannot be sent now.
    pub(crate) fn send(
        &mut self,
        link: LinkId,
        purpose: Purpose,
        command: Command,
    ) -> Option<CommandId> {
        let id = self
            .links
            .get_mut(&link)?
            .send(&mut self.out, purpose, command);
        self.touch(Key::Link(link));
        id
    }

    /// Connects, disconnects and pings as due on one link. Returns the next deadline.
    pub(crate) fn sweep_link(&mut self, id: LinkId) -> Option<Time> {
        let link = self.links.get_mut(&id)?;
        let addr = link.addr.clone();
        let host = addr.host();
        if self.hosts.is_unknown(host) {
            self.resolve(host);
            return Some(self.now + RESOLVE_PERIOD);
        }
        let attempts = link.attempts;
        let (next, closed) = link.sweep(self.now, self.stall.lost, &mut self.out);
        link.choose_ip(self.now.before(self.stall.lost), &self.hosts);
        if link.attempts != attempts || self.hosts.wrong_ip(host).is_some() {
            // The server may have restarted at another address, or the resolver has caught up.
            self.resolve(host);
        }
        if closed {
            self.touch_users(id);
        }
        next
    }
}
