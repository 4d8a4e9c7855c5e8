//! Questions about clients, which cross the threads of a proxy.
//!
//! A client's command goes from its worker to the control side, which asks the other proxies and
//! each of its own workers.

use std::sync::{Mutex, PoisonError};

use bytes::Bytes;
use codis_core::api::{ClientFilter, ClientInfo};
use serde::{Deserialize, Serialize};
use tokio::sync::{mpsc, oneshot};

use super::pause::PauseOrder;

/// The most questions that wait in one queue.
const WAITING_MAX: usize = 1024;

/// A question of a client about all proxies. An error is the text of a reply.
#[derive(Debug)]
pub(crate) enum Inquiry {
    /// `CLIENT LIST`, which is answered with its text.
    List(ClientFilter, oneshot::Sender<Result<String, String>>),
    /// `CLIENT KILL`, which is answered with the number of closed connections.
    Kill(ClientFilter, oneshot::Sender<Result<usize, String>>),
    /// `MONITOR`, which is answered with a stream of encoded lines.
    Monitor(oneshot::Sender<Result<mpsc::Receiver<Bytes>, String>>),
    /// `CLIENT PAUSE` or `CLIENT UNPAUSE`.
    Pause(PauseOrder, oneshot::Sender<Result<(), String>>),
    /// A signal to one client, whose home may be known. It is answered with that home, or with
    /// `None` if no client has taken it.
    Signal(
        Signal,
        Option<Home>,
        oneshot::Sender<Result<Option<Home>, String>>,
    ),
}

/// The token and the admin address of another proxy.
pub(crate) type Peer = (String, String);

/// The proxy of a client; `None` is this one.
pub(crate) type Home = Option<Peer>;

/// What one client causes at another one.
#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Signal {
    /// The id of the recipient.
    pub to: u64,
    /// The recipient must have logged in as this user.
    pub owner: Option<String>,
    pub effect: SignalEffect,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum SignalEffect {
    /// Ends its blocking command. It is taken only by a client that is in one.
    Unblock { fails: bool },
    /// Invalidates these escaped keys. Without keys, it only finds the client.
    Invalidate(Vec<String>),
    /// Invalidates all keys.
    Flush,
}

/// A signal on its way to a worker, which answers whether one of its clients has taken it.
pub(crate) type Letter = (Signal, oneshot::Sender<bool>);

/// A question of the control side about the clients of one worker.
#[derive(Debug)]
pub(crate) struct Census {
    pub filter: ClientFilter,
    /// The clients that match are closed.
    pub kills: bool,
    pub answer: oneshot::Sender<Vec<ClientInfo>>,
}

/// A bounded queue of questions for one reader.
#[derive(Debug)]
pub(crate) struct Queue<T> {
    pub sender: mpsc::Sender<T>,
    receiver: Mutex<Option<mpsc::Receiver<T>>>,
}

impl<T> Default for Queue<T> {
    fn default() -> Self {
        let (sender, receiver) = mpsc::channel(WAITING_MAX);
        let receiver = Mutex::new(Some(receiver));
        Self { sender, receiver }
    }
}

impl<T> Queue<T> {
    /// Returns the receiving end, to the first caller.
    pub(crate) fn take_receiver(&self) -> Option<mpsc::Receiver<T>> {
        let receiver = self.receiver.lock();
        receiver.unwrap_or_else(PoisonError::into_inner).take()
    }
}
