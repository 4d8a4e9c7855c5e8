//! A TCP relay in front of a server, which a test makes slow, silent or broken.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::tcp::{ReadHalf, WriteHalf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{mpsc, watch};
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::{Instant, sleep_until, timeout};

use crate::BACKGROUND;

/// The listen backlog while the relay accepts connections.
const BACKLOG: i32 = 128;
/// A loopback connection that takes longer than this to open was dropped by the kernel.
const DROPPED: Duration = Duration::from_millis(100);
/// Chunks in flight in one direction of a connection.
const CHUNKS_MAX: usize = 1024;

/// What the relay does with traffic. A pattern matches only within the bytes of one read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// Forwards everything.
    Pass,
    /// Forwards each chunk this much later, in both directions.
    Delay(Duration),
    /// Accepts connections, but holds their data and their end until the mode changes.
    Mute,
    /// Like `Mute`, and new connections time out, as behind a firewall. This needs no root: the
    /// kernel drops connection requests while the listen backlog is full.
    Dark,
    /// Drops data. A direction that has lost data stays silent, also after the mode changes.
    Swallow,
    /// Drops the first request that contains these bytes, and all later data of its connection. The
    /// mode then returns to `Pass`.
    LoseRequest(&'static [u8]),
    /// Like `LoseRequest`, but forwards the request itself.
    LoseAnswer(&'static [u8]),
    /// Holds the first request that contains these bytes, and all later ones of its connection,
    /// until [`Relay::release`]. They are delivered even if their sender has disconnected. The mode
    /// returns to `Pass` at once.
    Hold(&'static [u8]),
    /// Closes each connection that sends one of these words.
    Reject(&'static [&'static str]),
    /// Closes the open connections from this address, and resets its new ones.
    Refuse(IpAddr),
    /// Replaces the first text by the second in replies. Both have the same length.
    Replace(&'static str, &'static str),
}

/// The request that [`Mode::Hold`] has caught.
#[derive(Clone, Debug)]
pub struct Held {
    /// The address of its sender.
    pub from: IpAddr,
    /// All bytes of the read that matched.
    pub request: Vec<u8>,
    /// What has become of it.
    pub delivery: Delivery,
}

/// The state of a held request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Delivery {
    /// The relay has it.
    Waiting,
    /// It was released.
    Sent,
    /// The server has replied after the release.
    Answered,
    /// The server has closed the connection instead.
    Closed,
}

/// A relay. Dropping it closes the listener and all connections.
#[derive(Debug)]
pub struct Relay {
    /// The address that it listens on.
    pub addr: String,
    shared: Arc<Shared>,
    task: JoinHandle<()>,
}

#[derive(Debug)]
struct Shared {
    target: String,
    mode: watch::Sender<Mode>,
    /// The last mode that the listener has applied.
    applied: watch::Sender<Mode>,
    connections: AtomicUsize,
    held: watch::Sender<Option<Held>>,
}

/// What happens to one chunk.
enum Fate {
    Forward(Duration),
    Hold,
    Drop,
    Close,
}

impl Relay {
    /// Listens on a free loopback port, in the caller's runtime. `target` may start later.
    pub async fn before(target: impl AsRef<str>) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await;
        Self::spawn(listener.expect("listen on a free port"), target.as_ref())
    }

    /// Serves `listener` on a background thread, for tests without a runtime.
    pub fn over(listener: std::net::TcpListener, target: &str) -> Self {
        let _runtime = BACKGROUND.enter();
        listener.set_nonblocking(true).expect("set a socket option");
        let listener = TcpListener::from_std(listener).expect("register the listener");
        Self::spawn(listener, target)
    }

    /// Returns the number of connections accepted so far.
    pub fn connections(&self) -> usize {
        self.shared.connections.load(Ordering::Relaxed)
    }

    /// Sets the mode. It applies at once to data; for `Dark`, use [`Self::make`].
    pub fn set(&self, mode: Mode) {
        self.shared.mode.send_replace(mode);
    }

    /// Sets a lasting mode, and waits until it also applies to new connections.
    pub async fn make(&self, mode: Mode) {
        self.set(mode);
        until(&self.shared.applied, |applied| applied == mode).await;
    }

    /// Sets [`Mode::Reject`].
    pub fn reject(&self, words: &'static [&'static str]) {
        self.set(Mode::Reject(words));
    }

    /// Returns the request that [`Mode::Hold`] caught last.
    pub fn held(&self) -> Option<Held> {
        self.shared.held.borrow().clone()
    }

    /// Ends [`Mode::Hold`], and delivers the held request, if there is one.
    pub fn release(&self) {
        self.set(Mode::Pass);
        self.shared.advance(&[Delivery::Waiting], Delivery::Sent);
    }

    fn spawn(listener: TcpListener, target: &str) -> Self {
        let addr = listener.local_addr().expect("read the local address");
        let shared = Arc::new(Shared {
            target: target.to_owned(),
            mode: watch::Sender::new(Mode::Pass),
            applied: watch::Sender::new(Mode::Pass),
            connections: AtomicUsize::new(0),
            held: watch::Sender::new(None),
        });
        Self {
            addr: addr.to_string(),
            task: tokio::spawn(accept(listener, addr, shared.clone())),
            shared,
        }
    }
}

impl Drop for Relay {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn accept(listener: TcpListener, addr: SocketAddr, shared: Arc<Shared>) {
    let (mut modes, mut connections) = (shared.mode.subscribe(), JoinSet::new());
    loop {
        let mode = *modes.borrow_and_update();
        let is_dark = mode == Mode::Dark;
        let backlog = if is_dark { 0 } else { BACKLOG };
        rustix::net::listen(&listener, backlog).expect("set the listen backlog");
        let mut fillers = Vec::new();
        while is_dark && let Ok(Ok(filler)) = timeout(DROPPED, TcpStream::connect(addr)).await {
            fillers.push(filler);
        }
        shared.applied.send_replace(mode);
        loop {
            tokio::select! {
                _ = modes.changed() => break,
                Ok((client, from)) = listener.accept(), if !is_dark => {
                    while connections.try_join_next().is_some() {}
                    shared.connections.fetch_add(1, Ordering::Relaxed);
                    connections.spawn(serve(client, from.ip(), shared.clone()));
                }
            }
        }
    }
}

async fn serve(mut client: TcpStream, from: IpAddr, shared: Arc<Shared>) -> io::Result<()> {
    let is_refused = move |mode| mode == Mode::Refuse(from);
    if is_refused(shared.until_open().await) {
        return client.set_zero_linger();
    }
    let mut server = TcpStream::connect(&shared.target).await?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    let ((requests, to_client), (replies, to_server)) = (client.split(), server.split());
    let (is_silent, is_held) = (AtomicBool::new(false), AtomicBool::new(false));
    let direction = |is_request| Direction {
        shared: &shared,
        client: from,
        is_silent: &is_silent,
        is_held: &is_held,
        is_request,
    };
    tokio::select! {
        () = direction(true).forward(requests, to_server) => {}
        () = direction(false).forward(replies, to_client) => {}
        _ = until(&shared.mode, is_refused) => {}
    }
    Ok(())
}

impl Shared {
    fn advance(&self, from: &[Delivery], to: Delivery) {
        self.held.send_modify(|held| {
            if let Some(held) = held.as_mut().filter(|it| from.contains(&it.delivery)) {
                held.delivery = to;
            }
        });
    }

    /// Waits until the held request has left this state.
    async fn until_past(&self, state: Delivery) {
        let is_past = |held: &Option<Held>| held.as_ref().is_none_or(|it| it.delivery != state);
        let mut held = self.held.subscribe();
        drop(held.wait_for(is_past).await);
    }

    /// Waits for a mode that does not hold data, and returns it.
    async fn until_open(&self) -> Mode {
        until(&self.mode, |mode| !matches!(mode, Mode::Mute | Mode::Dark)).await
    }
}

async fn until(modes: &watch::Sender<Mode>, condition: impl Fn(Mode) -> bool) -> Mode {
    let mut modes = modes.subscribe();
    let found = modes.wait_for(|mode| condition(*mode)).await;
    *found.expect("the sender is borrowed")
}

/// One direction of a connection.
struct Direction<'a> {
    shared: &'a Shared,
    client: IpAddr,
    /// True once the connection drops all data in both directions.
    is_silent: &'a AtomicBool,
    /// True while the connection has a held request without a reply.
    is_held: &'a AtomicBool,
    is_request: bool,
}

impl Direction<'_> {
    async fn forward(self, mut from: ReadHalf<'_>, mut to: WriteHalf<'_>) {
        let (queue, mut queued) = mpsc::channel(CHUNKS_MAX);
        let is_held = self.is_held;
        let read = async move {
            let mut buffer = vec![0; 64 * 1024];
            loop {
                let len = from.read(&mut buffer).await.unwrap_or(0);
                self.track_held(len).await;
                let mode = self.shared.until_open().await;
                let delay = match self.fate(mode, &buffer[..len]) {
                    Fate::Forward(delay) => delay,
                    Fate::Hold => {
                        self.shared.until_past(Delivery::Waiting).await;
                        Duration::ZERO
                    }
                    Fate::Drop => return std::future::pending().await,
                    Fate::Close => return,
                };
                if let (Mode::Replace(old, new), false) = (mode, self.is_request) {
                    replace(&mut buffer[..len], old.as_bytes(), new.as_bytes());
                }
                let chunk = (Instant::now() + delay, buffer[..len].to_vec());
                if queue.send(chunk).await.is_err() {
                    return;
                }
            }
        };
        let write = async move {
            while let Some((due, chunk)) = queued.recv().await {
                // Even an expired timer waits for the next millisecond.
                if due > Instant::now() {
                    sleep_until(due).await;
                }
                if to.write_all(&chunk).await.is_err() && !is_held.load(Ordering::Relaxed) {
                    return;
                }
            }
        };
        tokio::join!(read, write);
    }

    /// Records what a read of `len` bytes shows about a held request.
    async fn track_held(&self, len: usize) {
        if !self.is_held.load(Ordering::Relaxed) {
            return;
        }
        let is_sent = |held: &Held| held.delivery == Delivery::Sent;
        if self.is_request {
            // The sender's disconnect must not close the connection before the server replies.
            self.shared.until_past(Delivery::Sent).await;
        } else if len == 0 {
            let open = [Delivery::Waiting, Delivery::Sent];
            self.shared.advance(&open, Delivery::Closed);
        } else if self.shared.held.borrow().as_ref().is_some_and(is_sent) {
            self.is_held.store(false, Ordering::Relaxed);
            self.shared.advance(&[Delivery::Sent], Delivery::Answered);
        }
    }

    /// Decides on a chunk. An empty one is the end of the stream.
    fn fate(&self, mode: Mode, chunk: &[u8]) -> Fate {
        let has = |part: &[u8]| self.is_request && chunk.windows(part.len()).any(|it| it == part);
        match mode {
            _ if chunk.is_empty() => Fate::Close,
            _ if self.is_silent.load(Ordering::Relaxed) => Fate::Drop,
            Mode::Delay(delay) => Fate::Forward(delay),
            Mode::Swallow => Fate::Drop,
            Mode::Reject(words) if words.iter().any(|word| has(word.as_bytes())) => Fate::Close,
            Mode::Hold(part) if has(part) => {
                self.is_held.store(true, Ordering::Relaxed);
                self.shared.mode.send_replace(Mode::Pass);
                self.shared.held.send_replace(Some(Held {
                    from: self.client,
                    request: chunk.to_vec(),
                    delivery: Delivery::Waiting,
                }));
                Fate::Hold
            }
            Mode::LoseRequest(part) | Mode::LoseAnswer(part) if has(part) => {
                self.is_silent.store(true, Ordering::Relaxed);
                self.shared.mode.send_replace(Mode::Pass);
                if mode == Mode::LoseRequest(part) {
                    return Fate::Drop;
                }
                Fate::Forward(Duration::ZERO)
            }
            _ => Fate::Forward(Duration::ZERO),
        }
    }
}

fn replace(chunk: &mut [u8], old: &[u8], new: &[u8]) {
    while let Some(at) = chunk.windows(old.len()).position(|it| it == old) {
        chunk[at..at + old.len()].copy_from_slice(new);
    }
}
