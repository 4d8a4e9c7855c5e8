//! What happens on one link: it opens, receives frames, and is lost.

use bytes::Bytes;
use codis_core::command::Channels;
use codis_core::guard::gaps::Ending;
use codis_core::topology::PROMOTED_CHANNEL;

use super::pipeline::{Pipeline, Purpose};
use super::promotion::Kept;
use super::{Change, Commands, Effect, Link, LinkId, Links, RETRY, Role, State, time};
use crate::data::backend::retry;
use crate::data::shared::pubsub::message::{Frame, Message};
use crate::data::shared::pubsub::names::{self, Notification};
use crate::route::Table;

pub(super) const UNANNOUNCED: &str = "the proxy was not subscribed at its promotion";
pub(super) const LATE: &str = "it had slots before the proxy was subscribed there";
pub(super) const SKIPPED: &str = "the proxy may have missed the master before it";
const RECONNECTED: &str = "the connection was lost";

/// What a server reports when a link opens.
#[derive(Clone, Copy, Debug)]
pub(in crate::data::pubsub) struct Greeting {
    pub is_master: bool,
    /// The start of its run id.
    pub process: Option<u64>,
}

impl Link {
    /// Returns false for a keyspace notification that a copy or the proxy itself has caused.
    pub(super) fn passes(&self, table: &Table, message: &Message) -> bool {
        let notification = Notification::parse(&message.channel, &message.payload);
        let notification = notification.filter(|_| message.topic.0 != Channels::Shard);
        notification.is_none_or(|it| {
            !it.is_temporary() && self.passing.contains(it.slot(&table.pins).get())
        })
    }

    fn pong(&mut self, number: u64) {
        self.ponged = number;
        self.retry = RETRY.0;
        while let Some((_, share)) = self.changes.pop_front_if(|it| it.0 <= number) {
            let words = self.passing.0.iter_mut().zip(share.owned.0);
            for ((passing, owned), locked) in words.zip(share.locked.0) {
                *passing = owned | (*passing & locked);
            }
        }
    }

    /// Handles the dashboard's marker: from here on, clients write these slots at this server, or
    /// their old keys are deleted.
    fn mark(&mut self, payload: &[u8]) {
        let text = String::from_utf8_lossy(payload);
        let (change, slots) = text.split_once(' ').unwrap_or_default();
        for slot in slots.split(',').filter_map(|slot| slot.parse().ok()) {
            match change {
                "gained" => self.passing.insert(slot),
                "lost" => self.passing.remove(slot),
                _ => {}
            }
        }
    }
}

impl Links {
    /// Handles a new connection. `subscribe` returns the commands that subscribe it to all topics.
    pub(crate) fn opened(
        &mut self,
        now: u64,
        id: LinkId,
        greeting: Greeting,
        subscribe: impl FnOnce() -> Commands,
    ) {
        let Some(link) = self.all.get_mut(&id) else {
            return;
        };
        if link.role == Role::Master {
            if !greeting.is_master {
                // It would repeat the messages of another server.
                return self.lost(now, id, Ending::Broken);
            }
            let gap = link.gap.take().filter(|_| !link.share.owned.is_empty());
            let gap = gap.map(|reason| Effect::Gap(link.address.clone(), reason));
            self.effects.extend(gap);
        }
        (link.state, link.is_silent, link.gap) = (State::Up, false, None);
        (link.passing, link.process) = (link.share.owned, greeting.process);
        link.pipeline.push(&subscribe(), &Purpose::Opening);
        self.ping(now, id);
        self.settle(now);
    }

    /// Handles the end of a connection, or a failed attempt to open one.
    pub(crate) fn lost(&mut self, now: u64, id: LinkId, ending: Ending) {
        let Some(mut link) = self.remove(id) else {
            return;
        };
        if link.state == State::Up {
            link.ending = ending;
        }
        if link.role == Role::Retiring {
            self.effects.extend(link.gap_at_end());
        } else {
            if matches!(link.role, Role::Successor { .. }) {
                link.role = Role::Master;
            }
            link.state = State::Down;
            link.outage.begin(time(now));
            (link.pinged, link.ponged, link.kept) = (0, 0, None);
            link.gap = link.gap.or(Some(RECONNECTED));
            link.changes.clear();
            link.pipeline = Pipeline::default();
            let pause = link.retry;
            link.retry = (pause * 2).min(RETRY.1);
            self.connect(link, pause);
        }
        self.settle(now);
    }

    /// Handles what a server has sent.
    pub(crate) fn received(&mut self, now: u64, id: LinkId, frames: Vec<Frame>) {
        for frame in frames {
            let Some(link) = self.all.get_mut(&id) else {
                break;
            };
            (link.active_at, link.is_silent) = (now, false);
            link.outage.end();
            let ending = match frame {
                Frame::Reply(error) => (!self.answered(now, id, error)).then_some(Ending::Broken),
                Frame::Message(message) => (!self.take(id, message)).then_some(Ending::Drained),
            };
            if let Some(ending) = ending {
                return self.lost(now, id, ending);
            }
        }
        if let Some(link) = self.all.get_mut(&id).filter(|it| it.owes_answer()) {
            link.outage.begin(time(now));
        }
        self.settle(now);
    }

    /// Handles the reply to the oldest command of a link. Returns false if the link is unusable.
    fn answered(&mut self, now: u64, id: LinkId, error: Option<Bytes>) -> bool {
        let Some(link) = self.all.get_mut(&id) else {
            return true;
        };
        match (link.pipeline.handle_reply(), error) {
            (None, _) => return false,
            (Some(Purpose::Ping(number)), _) => {
                link.pong(number);
                // A retiring link ends here, and a confirmation precedes later messages.
                self.settle(now);
            }
            (Some(Purpose::Change(number, change @ Change::Subscribe(_))), None) => {
                let is_confirmed = self.changes.front().is_none_or(|it| it.0 > number);
                let is_delivered =
                    !matches!(link.role, Role::Candidate { .. }) || link.kept.is_some();
                if is_confirmed
                    && is_delivered
                    && std::mem::replace(&mut link.refused, number) != number
                {
                    self.effects.push_back(Effect::Refused(change));
                }
            }
            (Some(Purpose::Opening | Purpose::Change(..)), None) => {}
            (Some(Purpose::Opening), Some(error)) => {
                if !retry::is_unsupported(&error) {
                    return false;
                }
                // No change has caused it, so the proxy's own channels may be refused.
                if link.refused == 0 {
                    for (_, refusal) in &mut self.changes {
                        refusal.get_or_insert_with(|| error.clone());
                    }
                }
            }
            (Some(Purpose::Change(number, change)), Some(error)) => {
                if std::mem::replace(&mut link.refused, number) != number {
                    self.refuse(number, change, error);
                }
            }
        }
        true
    }

    /// Handles a server's first error reply to a change.
    fn refuse(&mut self, number: u64, change: Change, error: Bytes) {
        let waiting = self.changes.binary_search_by_key(&number, |it| it.0);
        match (&change, waiting) {
            (Change::Subscribe(_), Ok(index)) => self.changes[index].1 = Some(error),
            (Change::Unsubscribe(_), _) if retry::is_final(&error) => {}
            (Change::Subscribe(_) | Change::Unsubscribe(_), _) => {
                self.effects.push_back(Effect::Refused(change));
            }
        }
    }

    /// Delivers, keeps or drops a message. Returns false if the link must not be read further.
    fn take(&mut self, id: LinkId, message: Message) -> bool {
        let Some(link) = self.all.get_mut(&id) else {
            return true;
        };
        let (kind, channel) = (message.topic.0, &message.channel);
        let is_current = matches!(link.role, Role::Master | Role::Retiring);
        if kind == Channels::Pattern && names::is_hidden(channel) {
            return true;
        }
        if kind == Channels::Plain && channel == PROMOTED_CHANNEL {
            // At an old master, the marker arrives by replication, and duplicates follow it.
            link.kept = Some(Kept::new(&message.payload));
            return !is_current;
        }
        if kind == Channels::Plain && channel == names::SLOTS {
            link.mark(&message.payload);
        } else if is_current && link.passes(&self.table, &message) {
            self.effects.push_back(Effect::Deliver(message));
        } else if let Some(kept) = &mut link.kept {
            return kept.push(message);
        }
        true
    }
}
