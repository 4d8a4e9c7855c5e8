//! One operation of a lane with transactions, of a consumer, and of a subscriber.

use std::io::{self, ErrorKind};
use std::time::{Duration, Instant};

use codis_core::resp::Value;

use super::{Channel, Op, Outcome, Queue, number};
use crate::client::Client;
use crate::session::{CONNECTION_FAILED, Session};

/// The timeout of a blocking read, and the silence after which a subscriber sends `PING`.
pub(super) const WAIT: Duration = Duration::from_secs(1);

/// Appends `number` to both lists.
pub(super) fn transaction(session: &mut Session, keys: &[String; 2], number: u64) -> Op {
    let text = number.to_string();
    let commands: [&[&str]; 5] = [
        &["WATCH", &keys[0]],
        &["MULTI"],
        &["RPUSH", &keys[0], &text],
        &["RPUSH", &keys[1], &text],
        &["EXEC"],
    ];
    let timed = session.pipeline(&commands[(number % 2) as usize..], |reply| {
        if reply.is_null() {
            return Some(None);
        }
        reply.as_array()?.first()?.as_int().map(Some)
    });
    let outcome = match &timed.answer {
        Ok(Some(_)) => Outcome::Written(number),
        Ok(None) => Outcome::Aborted,
        Err(text) => Outcome::WriteFailed(number, text.clone()),
    };
    Op {
        length: timed.answer.clone().ok().flatten(),
        ..Op::at(&timed, outcome)
    }
}

/// Waits for the next element. A timeout is recorded as [`Outcome::Read`].
pub(super) fn consume(session: &mut Session, queue: &Queue) -> Op {
    let seconds = WAIT.as_secs().to_string();
    let words: &[&str] = match &queue.done {
        Some(done) => &["BLMOVE", &queue.key, done, "LEFT", "RIGHT", &seconds],
        None => &["BLPOP", &queue.key, &seconds],
    };
    let timed = session.call_as(words, |reply| match reply.as_array() {
        _ if reply.is_null() => Some(Outcome::Read),
        Some(pair) => number(pair.last()?).map(Outcome::Received),
        None => number(reply).map(Outcome::Received),
    });
    let outcome = timed.answer.clone().unwrap_or_else(Outcome::ReadFailed);
    Op::at(&timed, outcome)
}

/// Subscribes, and on success moves the connection to `subscription`.
pub(super) fn subscribe(
    session: &mut Session,
    channel: &Channel,
    subscription: &mut Option<Client>,
) -> Op {
    let command = if channel.is_shard {
        "SSUBSCRIBE"
    } else {
        "SUBSCRIBE"
    };
    let timed = session.call_as(&[command, &channel.name], |reply| {
        let count = reply.as_array()?.last()?.as_int()?;
        (count == 1).then_some(Outcome::Subscribed)
    });
    *subscription = session.take_client().filter(|_| timed.answer.is_ok());
    let outcome = timed.answer.clone().unwrap_or_else(Outcome::ReadFailed);
    Op::at(&timed, outcome)
}

/// Waits for the next message. The reply to a `PING` is recorded as [`Outcome::Read`].
pub(super) fn listen(client: &mut Client, patience: Duration) -> Op {
    let sent = Instant::now();
    let outcome = next_message(client, patience)
        .unwrap_or_else(|error| Outcome::ReadFailed(format!("{CONNECTION_FAILED}{error}")));
    Op {
        sent,
        done: Instant::now(),
        outcome,
        length: None,
    }
}

fn next_message(client: &mut Client, patience: Duration) -> io::Result<Outcome> {
    client.stream.set_read_timeout(Some(WAIT))?;
    let frame = match client.receive() {
        // A host that has lost power closes no connection.
        Err(error) if error.kind() == ErrorKind::WouldBlock => {
            client.write(&["PING"])?;
            client.stream.set_read_timeout(Some(patience))?;
            client.receive()?
        }
        frame => frame?,
    };
    let parts = frame.as_array().unwrap_or_default();
    let outcome = match parts.first().and_then(Value::as_str) {
        Some("message" | "smessage") => parts.last().and_then(number).map(Outcome::Received),
        Some("pong") => Some(Outcome::Read),
        _ => None,
    };
    outcome.ok_or_else(|| io::Error::other(format!("unexpected message {frame:?}")))
}
