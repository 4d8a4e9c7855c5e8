//! Pub/sub, and the commands that behave differently for a subscriber.

use bytes::Bytes;
use codis_core::command::{
    Access, Args, Channels, Command, Handling, Local, Name, PubSub, Special,
};
use codis_core::resp::{Protocol, Value};
use codis_core::slot::SlotId;

use super::call::{Action, Call, Destination};
use crate::data::jobs::{Job, messages};
use crate::data::pubsub::queries;
use crate::data::reply;
use crate::data::shared::pubsub::names::{self, Notification};
use crate::data::shared::pubsub::publication::Publication;

impl Call<'_> {
    pub(super) fn pubsub(&mut self, kind: PubSub, command: Command) -> Action {
        if let Err(error) = self.check_arity(command).and(self.check_patterns(command)) {
            return Action::answer(error);
        }
        match kind {
            PubSub::Publish => self.publish(false),
            PubSub::ShardPublish => self.publish(true),
            PubSub::Query => self.barrier(|call| call.pubsub_query()),
            PubSub::Subscribe(kind) => self.barrier(|call| call.subscribe(kind)),
            PubSub::Unsubscribe(kind) => self.barrier(|call| call.unsubscribe(kind)),
        }
    }

    /// Handles a request of a client that has subscribed before. `None` means as usual.
    #[cold]
    pub(super) fn subscriber_command(&mut self, command: Command) -> Option<Action> {
        self.client.subscriptions.take_if(|tally| tally.is_empty());
        self.client.subscriptions.as_ref()?;
        match command.handling() {
            Handling::PubSub(PubSub::Subscribe(_) | PubSub::Unsubscribe(_))
            | Handling::Local(Local::Quit) => None,
            Handling::Special(Special::Ping) if self.client.queue.is_none() => {
                Some(self.barrier(|call| call.subscriber_ping()))
            }
            Handling::Local(Local::Reset) if self.count() == 1 => {
                Some(self.barrier(|call| call.subscriber_reset(command)))
            }
            _ if self.client.protocol == Protocol::Resp3 => None,
            _ => {
                let error = self.check_arity(command).err();
                Some(Action::answer(
                    error.unwrap_or_else(|| self.only_pubsub(command)),
                ))
            }
        }
    }

    fn only_pubsub(&self, command: Command) -> Bytes {
        let mut name = Name::shown(self.get(0));
        if !command.name().is_empty() && name != command.name() {
            name = format!("{name}|{}", command.name());
        }
        if command.handling() == Handling::PubSub(PubSub::Query) {
            name = format!("{name}|{}", Name::shown(self.get(1)));
        }
        let name = name.to_ascii_lowercase();
        let error = reply::error(&format!(
            "ERR Can't execute '{name}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / \
             RESET are allowed in this context"
        ));
        if name == "exec" {
            return reply::aborted(&error[b"-ERR ".len()..]);
        }
        error
    }

    /// Returns the slot whose owner runs the client's commands without keys.
    fn home_slot(&self) -> SlotId {
        self.pin().unwrap_or_default()
    }

    fn publish(&mut self, is_shard: bool) -> Action {
        let (channel, payload) = (self.get(1), self.get(2));
        if let Err(error) = names::check(names::kind(is_shard), channel) {
            return Action::refuse(error);
        }
        let slot = if is_shard {
            self.pins.slot_of(self.client.db, channel)
        } else {
            // A message in the form of a notification is delivered only from the owner of its key.
            let notification = Notification::parse(channel, payload);
            notification.map_or_else(|| self.home_slot(), |it| it.slot(self.pins))
        };
        let message = Publication::new(is_shard, channel, payload);
        let pubsub = &self.env.shared().pubsub;
        if pubsub.pace.add(message.bytes) || pubsub.are_large(&[message]) {
            return self.run_job(move |task, raw| messages::publish(task, slot, raw));
        }
        Action::Send(Access::Write, Destination::Publish(slot))
    }

    fn pubsub_query(&self) -> Action {
        let (home, request) = (self.home_slot(), self.request());
        match &self.get(1).to_ascii_lowercase()[..] {
            b"channels" | b"shardchannels" => {
                Action::Run(Job::new(move |task| queries::channels(task, home, request)))
            }
            part @ (b"numsub" | b"shardnumsub") => {
                let is_shard = part == b"shardnumsub";
                let count = move |task| queries::subscribers(task, home, request, is_shard);
                Action::Run(Job::new(count))
            }
            _ => Action::Forward(Access::ReadMaster, home),
        }
    }

    fn channel_names(&self) -> Vec<Bytes> {
        self.args().skip(1).map(Bytes::copy_from_slice).collect()
    }

    fn subscribe(&mut self, kind: Channels) -> Action {
        if let Err(error) = self
            .args()
            .skip(1)
            .try_for_each(|it| names::check(kind, it))
        {
            return Action::refuse(error);
        }
        let names = self.channel_names();
        let tally = self.client.subscriptions.get_or_insert_default().clone();
        Action::Run(Job::new(move |task| async move {
            let all = task.session.subscribe(&tally, kind, names).await?;
            task.session.unmute_job();
            Ok(confirm(names::subscribe(kind), all, task.lane.protocol))
        }))
    }

    fn unsubscribe(&self, kind: Channels) -> Action {
        let names = self.channel_names();
        let tally = self.client.subscriptions.clone().unwrap_or_default();
        Action::Run(Job::new(move |task| async move {
            let all = task.session.unsubscribe(&tally, kind, names).await;
            task.session.unmute_job();
            Ok(confirm(names::unsubscribe(kind), all, task.lane.protocol))
        }))
    }

    /// As on one server, the reply follows all messages that were published before.
    fn subscriber_ping(&self) -> Action {
        let reply = match (self.client.protocol, self.count()) {
            (_, 3..) => return Action::answer(reply::wrong_arguments("ping")),
            (Protocol::Resp2, _) => {
                let words = [&b"pong"[..], self.get(1)].map(Bytes::copy_from_slice);
                self.encode(&Value::array(words.map(Value::bulk)))
            }
            (Protocol::Resp3, 2) => reply::bulk(self.get(1)),
            (Protocol::Resp3, _) => reply::PONG,
        };
        Action::Run(Job::new(move |task| async move {
            task.session.await_messages().await;
            Ok(reply)
        }))
    }

    fn subscriber_reset(&mut self, command: Command) -> Action {
        let tally = self.client.subscriptions.take().unwrap_or_default();
        let reply = match self.local(Local::Reset, command) {
            Action::Reply(reply, _) => reply,
            other => return other,
        };
        Action::Run(Job::new(move |task| async move {
            for kind in names::KINDS.into_iter().filter(|kind| tally.of(*kind) > 0) {
                task.session.unsubscribe(&tally, kind, Vec::new()).await;
            }
            task.session.identify(None, Protocol::default());
            Ok(reply)
        }))
    }
}

/// Encodes one confirmation for each name and count.
fn confirm(verb: &'static str, all: Vec<(Option<Bytes>, usize)>, protocol: Protocol) -> Bytes {
    let mut out = Vec::new();
    for (name, count) in all {
        let words = [
            Value::bulk(verb),
            Value::Bulk(name),
            Value::Integer(count as i64),
        ];
        Value::Push(words.into()).encode_as(protocol, &mut out);
    }
    out.into()
}
