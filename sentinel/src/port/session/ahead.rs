//! Pipelining: requests sent to the event loop without waiting for earlier answers.
//!
//! A peer may request votes for many masters at once, and each vote waits for the disk. Handled one
//! at a time, each would cost a write, and the PINGs behind them would be answered too late. A
//! peer's requests are therefore forwarded together, and their answers are sent in order.

use std::collections::VecDeque;

use tokio::sync::oneshot;

use crate::port::Answer;

/// The most outstanding answers per session.
pub(crate) const LEN_MAX: usize = 1024;

/// The commands that arrive in long pipelines. They neither change nor depend on session state.
const QUICK: &[&str] = &[
    "ping",
    "publish",
    "sentinel|is-master-down-by-addr",
    "sentinel|promise",
    "sentinel|resign",
    "sentinel|slaves",
];

/// Returns true if a command may be pipelined.
pub(crate) fn may(command: &str) -> bool {
    QUICK.contains(&command)
}

/// Answers in the order of their requests.
#[derive(Debug, Default)]
pub(crate) struct Ahead(VecDeque<Pending>);

#[derive(Debug)]
enum Pending {
    Ready(Answer),
    Waiting(oneshot::Receiver<Answer>),
}

impl Ahead {
    /// Returns the number of outstanding answers.
    pub(super) fn len(&self) -> usize {
        self.0.len()
    }

    /// Returns true if no answer is outstanding.
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Queues a ready answer behind the outstanding ones.
    pub(super) fn push(&mut self, answer: Answer) {
        self.0.push_back(Pending::Ready(answer));
    }

    /// Queues a pending answer behind the outstanding ones.
    pub(crate) fn wait_for(&mut self, answer: oneshot::Receiver<Answer>) {
        self.0.push_back(Pending::Waiting(answer));
    }

    /// Waits for the next answer, forever if none is outstanding. This is cancel safe.
    pub(super) async fn next(&mut self) -> Answer {
        let answer = match self.0.front_mut() {
            None => std::future::pending().await,
            Some(Pending::Ready(_)) => None,
            Some(Pending::Waiting(answer)) => Some(answer.await),
        };
        match (self.0.pop_front(), answer) {
            (Some(Pending::Ready(answer)), _) | (_, Some(Ok(answer))) => answer,
            // The event loop has ended, so the process is exiting.
            _ => Answer::closing(),
        }
    }

    /// Returns the next answer if it is ready.
    pub(crate) fn try_next(&mut self) -> Option<Answer> {
        let answer = match self.0.front_mut()? {
            Pending::Ready(_) => None,
            Pending::Waiting(answer) => match answer.try_recv() {
                Err(oneshot::error::TryRecvError::Empty) => return None,
                answered => Some(answered.unwrap_or_else(|_| Answer::closing())),
            },
        };
        match (self.0.pop_front(), answer) {
            (Some(Pending::Ready(answer)), _) | (_, Some(answer)) => Some(answer),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use codis_core::resp::Value;

    use super::*;

    #[tokio::test]
    async fn answers_come_in_the_order_of_the_requests() {
        let mut ahead = Ahead::default();
        let (first, waits) = oneshot::channel();
        ahead.wait_for(waits);
        ahead.push(Value::Integer(2).into());
        assert!(ahead.try_next().is_none(), "the first has no answer yet");
        first.send(Value::Integer(1).into()).unwrap();
        assert_eq!(ahead.next().await.values, [Value::Integer(1)]);
        assert_eq!(ahead.try_next().unwrap().values, [Value::Integer(2)]);
        assert!(ahead.is_empty() && ahead.try_next().is_none());
    }

    #[tokio::test]
    async fn a_loop_that_ended_closes_the_session() {
        let mut ahead = Ahead::default();
        ahead.wait_for(oneshot::channel().1);
        assert!(ahead.next().await.closing);
    }
}
