//! Large pub/sub messages, and bursts of small ones.
//!
//! A server closes a subscriber whose output buffer exceeds `client-output-buffer-limit pubsub`.
//! Its subscribers are proxies, each of which would then have to close all of its own. So a proxy
//! refuses messages that do not fit, publishes those that nearly fill the buffer in turn, and
//! pauses a burst until the proxies have received it.

use std::iter::once;

use bytes::Bytes;
use codis_core::command::Access;
use codis_core::guard::Effect;
use codis_core::resp::Value;
use codis_core::slot::SlotId;
use tokio::sync::OwnedMutexGuard;

use super::{Answer, Order, Task, To, encode};
use crate::data::reply::{self, Failure};
use crate::data::shared::pubsub::publication::Publication;
use crate::data::shared::pubsub::{self, Question, pace};

/// The default of Redis, for a server that does not reveal its limit.
const LIMIT_DEFAULT: usize = 32 * 1024 * 1024;
/// Messages that take more than this part of the limit are published in turn.
const CONCURRENT_PART: usize = 16;

/// While it exists, the other clients of the proxy wait with their largest messages.
pub(super) type Turn = Option<OwnedMutexGuard<()>>;

/// Runs a `PUBLISH` or `SPUBLISH` at the master of `slot`, if its message fits.
pub(crate) async fn publish(task: Task, slot: SlotId, raw: Bytes) -> Answer {
    await_receivers(&task).await;
    let _turn = admit(&task, slot, once(&raw)).await?;
    let order = Order {
        // Like an element, the message has left the server whatever its replicas confirm.
        effect: Effect::Pop,
        ..Order::new(To::master(&[slot]), Access::Write, raw.clone())
    };
    let reply = task.submit(order).await?;
    let pubsub = &task.router.local.shared.pubsub;
    Ok(pubsub.count_receivers(&raw, &reply).unwrap_or(reply))
}

/// After a burst, waits for a round trip through the subscriptions of each proxy.
async fn await_receivers(task: &Task) {
    let pubsub = &task.router.local.shared.pubsub;
    let _turn = pubsub.pace.turn.lock().await;
    if !pubsub.pace.add(0) {
        return;
    }
    let others = pubsub.ask(Question::Load(Vec::new()));
    let both = async { tokio::join!(others, task.session.await_messages()).0 };
    let answers = tokio::time::timeout(pace::WINDOW, both).await;
    let has_caught_up = matches!(answers, Ok(Ok(answers)) if answers.missing == 0);
    pubsub.pace.resume(has_caught_up);
}

/// Waits until the master of `slot` has room for the messages among `requests`, which it will run
/// together. Fails if they can never fit.
pub(super) async fn admit<'a>(
    task: &Task,
    slot: SlotId,
    requests: impl Iterator<Item = &'a Bytes>,
) -> Result<Turn, Failure> {
    let pubsub = &task.router.local.shared.pubsub;
    let messages: Vec<_> = requests.filter_map(|raw| Publication::of(raw)).collect();
    if !pubsub.are_large(&messages) {
        return Ok(None);
    }
    let ask = |words: &[&str]| task.send(To::master(&[slot]), Access::ReadMaster, encode(words));
    let config = ask(&["CONFIG", "GET", "client-output-buffer-limit"]);
    let patterns = Value::of_reply(&ask(&["PUBSUB", "NUMPAT"]).await?);
    let patterns = patterns.ok().flatten().and_then(|it| it.as_int());
    let limit = hard_limit(&config.await?).unwrap_or(LIMIT_DEFAULT);
    let bytes: usize = messages.iter().map(|it| it.bytes).sum();
    let at_most = bytes.saturating_mul(1 + patterns.unwrap_or(0).unsigned_abs() as usize);
    if limit == 0 || at_most <= limit / CONCURRENT_PART {
        return Ok(None);
    }
    let own = pubsub.counts().load(&messages);
    check(bytes.max(own), limit)?;
    // The wait is limited, because the turn may belong to a message for a master that hangs.
    let turn = tokio::time::timeout(task.hold(), pubsub.turn.clone().lock_owned()).await;
    task.session.await_messages().await;
    check(load_elsewhere(task, &messages).await, limit)?;
    Ok(turn.ok())
}

/// Returns an upper bound of the bytes that a server queues for any other proxy that answers.
async fn load_elsewhere(task: &Task, messages: &[Publication<&[u8]>]) -> usize {
    let mut load = 0_usize;
    for part in pubsub::portions(messages, |it| it.channel.len()) {
        let question = Question::Load(part.iter().map(Publication::owned).collect());
        let answers = task.router.local.shared.pubsub.ask(question).await;
        let received = answers.unwrap_or_default().received;
        let parse = |values: &Vec<Bytes>| std::str::from_utf8(values.first()?).ok()?.parse().ok();
        load = load.saturating_add(received.iter().filter_map(parse).max().unwrap_or(0));
    }
    load
}

fn check(bytes: usize, limit: usize) -> Result<(), Failure> {
    // A server counts allocated memory, which its allocator rounds up by as much as a quarter.
    let allowed = limit / 4 * 3;
    if bytes <= allowed {
        return Ok(());
    }
    Err(Failure::refused(reply::error(&format!(
        "ERR the message is too large: with a copy for each matching pattern it takes {bytes} \
         bytes, and the limit is {allowed}; publish less at once, or raise \
         client-output-buffer-limit pubsub at the servers"
    ))))
}

/// Returns the hard limit for subscribers in a reply to `CONFIG GET`. 0 means none.
fn hard_limit(reply: &[u8]) -> Option<usize> {
    let (_, limits) = std::str::from_utf8(reply).ok()?.split_once(" pubsub ")?;
    limits.split(' ').next()?.parse().ok()
}
