//! Questions that one proxy asks all others, through the servers' own pub/sub.
//!
//! Both directions are RESP arrays. A question is `asker number verb argument...`, and an answer
//! is `answerer number value...`. A proxy listens from its first subscriber, script or blocked
//! consumer on; until then it has nothing to contribute. An unknown verb is answered without
//! values.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, HashMap};
use std::hash::{BuildHasher, RandomState};
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use codis_core::command::{Access, Channels};
use codis_core::resp::{Value, encode_command};
use tokio::sync::{oneshot, watch};

use crate::data::reply::{self, Outcome};
use crate::data::request::{Lane, Origin, ReplyHandler, Request};
use crate::data::routing::dispatch::{Head, Router};
use crate::data::shared::lines::Plea;
use crate::data::shared::pubsub::message::Message;
use crate::data::shared::pubsub::names;
use crate::data::shared::pubsub::publication::Publication;
use crate::data::shared::pubsub::{Answers, Order, Question};

/// How long a question waits for a proxy that is paused or cut off.
const ANSWER_MAX: Duration = Duration::from_secs(1);
/// Questions of this proxy that may be in progress.
const QUESTIONS_MAX: usize = 16 * 1024;

/// The answers to one question, by proxy.
type Received = BTreeMap<Bytes, Vec<Bytes>>;

/// The questions that this proxy asks and answers.
#[derive(Debug)]
pub(super) struct Peers {
    router: Rc<Router>,
    id: String,
    /// The channel on which this proxy receives answers.
    channel: String,
    last_number: Cell<u64>,
    open: RefCell<HashMap<Bytes, watch::Sender<Received>>>,
}

impl Question {
    fn words(&self) -> Vec<Bytes> {
        let (verb, arguments) = match self {
            Self::Subscribers { is_shard, names } if *is_shard => ("shardnumsub", &names[..]),
            Self::Subscribers { names, .. } => ("numsub", &names[..]),
            Self::Script(hash) => ("script", std::slice::from_ref(hash)),
            Self::FlushScripts => ("script-flush", &[][..]),
            Self::Yield(plea) => {
                let numbers = [plea.digest, plea.losses, plea.micros];
                return [
                    &["yield".into()],
                    &numbers.map(|it| it.to_string().into())[..],
                ]
                .concat();
            }
            Self::Load(messages) => {
                let words = messages.iter().flat_map(|it| {
                    let verb = if it.is_shard { "spublish" } else { "publish" };
                    [verb.into(), it.channel.clone(), it.bytes.to_string().into()]
                });
                return std::iter::once("load".into()).chain(words).collect();
            }
        };
        [&[Bytes::from(verb)], arguments].concat()
    }

    fn parse(words: &[Bytes]) -> Option<Self> {
        let (verb, arguments) = words.split_first()?;
        match (&verb[..], arguments) {
            (b"numsub" | b"shardnumsub", names) => Some(Self::Subscribers {
                is_shard: verb == "shardnumsub",
                names: names.to_vec(),
            }),
            (b"script", [hash]) => Some(Self::Script(hash.clone())),
            (b"script-flush", []) => Some(Self::FlushScripts),
            (b"yield", [digest, losses, micros]) => {
                let number = |word: &Bytes| std::str::from_utf8(word).ok()?.parse().ok();
                Some(Self::Yield(Plea {
                    digest: number(digest)?,
                    losses: number(losses)?,
                    micros: number(micros)?,
                }))
            }
            (b"load", words) => {
                let message = |[verb, channel, bytes]: &[Bytes; 3]| {
                    Some(Publication {
                        is_shard: verb == "spublish",
                        channel: channel.clone(),
                        bytes: std::str::from_utf8(bytes).ok()?.parse().ok()?,
                    })
                };
                let messages = words.as_chunks().0.iter().map(message);
                messages.collect::<Option<_>>().map(Self::Load)
            }
            _ => None,
        }
    }
}

/// Returns the words of a question or an answer.
fn decode(payload: &Bytes) -> Option<Vec<Bytes>> {
    let value = Value::of_reply(payload).ok()??;
    let words = value.as_array()?.iter();
    words
        .map(|word| word.as_bytes().map(Bytes::copy_from_slice))
        .collect()
}

#[derive(Debug)]
struct Awaited(RefCell<Option<oneshot::Sender<Bytes>>>);

impl ReplyHandler for Awaited {
    fn on_reply(&self, reply: &[u8], _: Outcome) {
        if let Some(sender) = self.0.take() {
            let _ = sender.send(Bytes::copy_from_slice(reply));
        }
    }
}

impl Peers {
    pub(super) fn new(router: Rc<Router>) -> Self {
        let id = format!("{:016x}", RandomState::new().hash_one(0));
        Self {
            router,
            channel: format!("{}{id}", names::ANSWER),
            id,
            last_number: Cell::new(0),
            open: RefCell::default(),
        }
    }

    pub(super) fn channel(&self) -> &str {
        &self.channel
    }

    /// Asks the other proxies, in a task of its own.
    pub(super) fn start(
        self: &Rc<Self>,
        question: Question,
        answers: oneshot::Sender<Result<Answers, Bytes>>,
    ) {
        if self.open.borrow().len() >= QUESTIONS_MAX {
            let refusal = reply::backend_failure("too many questions to other proxies are open");
            return drop(answers.send(Err(refusal)));
        }
        self.last_number.set(self.last_number.get() + 1);
        let number = Bytes::from(self.last_number.get().to_string());
        let (sender, received) = watch::channel(Received::new());
        self.open.borrow_mut().insert(number.clone(), sender);
        let peers = self.clone();
        tokio::task::spawn_local(async move {
            let _ = answers.send(peers.ask(&number, &question, received).await);
            peers.open.borrow_mut().remove(&number);
        });
    }

    async fn ask(
        &self,
        number: &Bytes,
        question: &Question,
        mut received: watch::Receiver<Received>,
    ) -> Result<Answers, Bytes> {
        let pubsub = &self.router.local.shared.pubsub;
        if !pubsub.is_active() && self.others().await? == 0 {
            return Ok(Answers::default());
        }
        pubsub.activate();
        let (done, connected) = oneshot::channel();
        let candidates = None;
        pubsub.send(Order::Connect { candidates, done });
        let _ = connected.await;
        let others = self.others().await?;
        if others == 0 {
            return Ok(Answers::default());
        }
        self.call(self.publication(names::ASK.as_bytes(), number, &question.words()))
            .await?;
        // One text of a script is enough.
        let is_script = matches!(question, Question::Script(_));
        let is_complete = |all: &Received| {
            all.len() >= others || (is_script && all.values().any(|values| !values.is_empty()))
        };
        let _ = tokio::time::timeout(ANSWER_MAX, received.wait_for(is_complete)).await;
        let received: Vec<_> = received.borrow().values().cloned().collect();
        Ok(Answers {
            missing: others.saturating_sub(received.len()),
            received,
        })
    }

    /// Returns the number of other proxies that listen.
    async fn others(&self) -> Result<usize, Bytes> {
        let mut raw = Vec::new();
        encode_command(&mut raw, &["PUBSUB", "NUMSUB", names::ASK, &self.channel]);
        let counts = self.call(raw).await?;
        let count = |index: usize| counts.as_array()?.get(index)?.as_int();
        let others = count(1).unwrap_or(0) - count(3).unwrap_or(0);
        Ok(usize::try_from(others).unwrap_or(0))
    }

    /// Handles a question or an answer. Returns false for a message to clients.
    pub(super) fn receive(&self, message: &Message) -> bool {
        if message.topic.0 != Channels::Plain || !names::is_hidden(&message.channel) {
            return false;
        }
        let words = decode(&message.payload).unwrap_or_default();
        let [proxy, number, rest @ ..] = &words[..] else {
            return true;
        };
        if message.channel != names::ASK {
            if let Some(received) = self.open.borrow().get(number) {
                received.send_modify(|all| drop(all.insert(proxy.clone(), rest.to_vec())));
            }
        } else if *proxy != self.id {
            let values = Question::parse(rest).map(|it| self.answer(it));
            let channel = [names::ANSWER.as_bytes(), proxy].concat();
            let raw = self.publication(&channel, number, &values.unwrap_or_default());
            self.send(raw, None);
        }
        true
    }

    fn answer(&self, question: Question) -> Vec<Bytes> {
        let shared = &self.router.local.shared;
        match question {
            Question::Subscribers { is_shard, names } => {
                let kind = names::kind(is_shard);
                let counts = shared.pubsub.counts();
                let count = |name: &Bytes| counts.of(kind, name).unwrap_or(0).to_string().into();
                names.iter().map(count).collect()
            }
            Question::Script(hash) => Vec::from_iter(shared.scripts.find(&hash).map(|it| it.1)),
            Question::FlushScripts => {
                shared.scripts.clear();
                Vec::new()
            }
            Question::Yield(plea) => {
                shared.lines.remember(plea);
                Vec::new()
            }
            Question::Load(messages) => {
                vec![shared.pubsub.counts().load(&messages).to_string().into()]
            }
        }
    }

    /// Returns the request that publishes a question or an answer.
    fn publication(&self, channel: &[u8], number: &[u8], words: &[Bytes]) -> Vec<u8> {
        let head = [self.id.as_bytes(), number];
        let all: Vec<&[u8]> = head
            .into_iter()
            .chain(words.iter().map(|it| &it[..]))
            .collect();
        let (mut payload, mut raw) = (Vec::new(), Vec::new());
        encode_command(&mut payload, &all);
        encode_command(&mut raw, &[&b"PUBLISH"[..], channel, &payload]);
        raw
    }

    async fn call(&self, raw: Vec<u8>) -> Result<Value, Bytes> {
        let (sender, reply) = oneshot::channel();
        self.send(raw, Some(Rc::new(Awaited(RefCell::new(Some(sender))))));
        let dropped = |_| reply::backend_failure("the request was dropped");
        let reply = reply.await.map_err(dropped)?;
        match Value::of_reply(&reply) {
            Ok(Some(value)) if value.as_error().is_none() => Ok(value),
            _ => Err(reply),
        }
    }

    /// Sends a request to any master. It may be repeated: a second answer replaces the first.
    fn send(&self, raw: Vec<u8>, handler: Option<Rc<dyn ReplyHandler>>) {
        let (local, access) = (&self.router.local, Access::ReadMaster);
        local.tick();
        local.mark_busy();
        let head = Head {
            len: raw.len(),
            access,
            db: 0,
            lane: Lane::default(),
        };
        self.router.dispatch(Request {
            origin: Origin::Internal(handler),
            ticket: local.next_ticket(),
            slot: Some(self.router.slot_of_any_master(head)),
            access,
            ..Request::internal(raw.into(), local.now())
        });
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn a_question_survives_its_encoding(is_shard: bool, names: Vec<Vec<u8>>, hash: Vec<u8>) {
            let names = names.into_iter().map(Bytes::from).collect();
            let subscribers = Question::Subscribers { is_shard, names };
            let load = Question::Load(vec![Publication::new(is_shard, &hash, b"m").owned(); 2]);
            let script = Question::Script(hash.into());
            let plea = Question::Yield(Plea { digest: u32::MAX, losses: 2, micros: 0 });
            for question in [subscribers, load, script, plea, Question::FlushScripts] {
                let mut payload = Vec::new();
                encode_command(&mut payload, &question.words());
                let words = decode(&payload.into()).unwrap();
                prop_assert_eq!(Question::parse(&words), Some(question));
            }
        }

        #[test]
        fn any_other_payload_is_ignored(payload in "[^*]*") {
            prop_assert_eq!(decode(&payload.into()), None);
        }
    }
}
