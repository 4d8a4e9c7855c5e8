//! A server whose replies come from a script.
//!
//! A script is a closure. Each connection runs its own clone, so what the closure captures by value
//! is the state of one connection. All fake servers share one thread: a script must not block.

use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::{Buf as _, Bytes, BytesMut};
use codis_core::resp::{Limits, RequestScanner, Value};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::mpsc;
use tokio::task::{JoinHandle, JoinSet};

use crate::BACKGROUND;

const ANY_PORT: &str = "127.0.0.1:0";
/// Messages queued for one subscriber. A subscriber that does not read misses further ones.
const MESSAGES_MAX: usize = 64;

/// A server that runs until it is killed or dropped.
#[derive(Debug)]
pub struct Fake {
    /// The address that it listens on.
    pub addr: String,
    subscribers: Arc<Subscribers>,
    task: Option<JoinHandle<()>>,
}

/// A script's handle to its connection.
#[derive(Debug)]
pub struct Connection {
    /// Counts the connections of a server, from 1.
    pub number: usize,
    output: BytesMut,
    is_closed: bool,
    messages: mpsc::Sender<Bytes>,
    subscribers: Arc<Subscribers>,
}

/// A server that is not Redis: it sends one fixed reply after each read, and records its input.
#[derive(Debug)]
pub struct Trap {
    /// The server.
    pub server: Fake,
    received: Arc<Mutex<Vec<u8>>>,
}

/// Subscriptions: a channel and the queue of a connection.
#[derive(Debug, Default)]
struct Subscribers(Mutex<Vec<(String, mpsc::Sender<Bytes>)>>);

/// The script of one connection, called with the bytes of each read.
type RawScript = Box<dyn FnMut(&[u8], &mut Connection) + Send>;

impl Fake {
    /// Listens on a free loopback port and calls `script` with the words of each request. The first
    /// word is in upper case.
    pub fn start(script: impl FnMut(&[&str], &mut Connection) + Clone + Send + 'static) -> Self {
        Self::start_at(ANY_PORT, script).expect("listen on a free port")
    }

    /// Like [`Self::start`], on the given address.
    pub fn start_at(
        addr: &str,
        script: impl FnMut(&[&str], &mut Connection) + Clone + Send + 'static,
    ) -> io::Result<Self> {
        let scripts = move || -> RawScript {
            let (mut script, mut input) = (script.clone(), BytesMut::new());
            Box::new(move |bytes, connection| {
                input.extend_from_slice(bytes);
                while let Some(words) = next_request(&mut input, connection) {
                    let words: Vec<&str> = words.iter().map(String::as_str).collect();
                    if !words.is_empty() {
                        script(&words, connection);
                    }
                }
            })
        };
        Self::listen(addr, Box::new(scripts))
    }

    /// Listens on a free loopback port and calls `script` with the bytes of each read.
    pub fn raw(script: impl FnMut(&[u8], &mut Connection) + Clone + Send + 'static) -> Self {
        let scripts = move || -> RawScript { Box::new(script.clone()) };
        Self::listen(ANY_PORT, Box::new(scripts)).expect("listen on a free port")
    }

    /// Sends a message to the subscribers of `channel`, and returns their number.
    pub fn publish(&self, channel: &str, payload: &str) -> usize {
        self.subscribers.publish(channel, payload)
    }

    /// Closes the listener and all connections, without waiting.
    pub fn kill(&self) {
        self.task.iter().for_each(JoinHandle::abort);
    }

    fn listen(addr: &str, scripts: Box<dyn Fn() -> RawScript + Send>) -> io::Result<Self> {
        let listener = std::net::TcpListener::bind(addr)?;
        listener.set_nonblocking(true)?;
        let addr = listener.local_addr()?.to_string();
        let _runtime = BACKGROUND.enter();
        let listener = TcpListener::from_std(listener)?;
        let subscribers = Arc::<Subscribers>::default();
        let shared = subscribers.clone();
        let task = tokio::spawn(async move {
            let (mut connections, mut number) = (JoinSet::new(), 0);
            while let Ok((stream, _)) = listener.accept().await {
                while connections.try_join_next().is_some() {}
                number += 1;
                connections.spawn(serve(stream, number, shared.clone(), scripts()));
            }
        });
        Ok(Self {
            addr,
            subscribers,
            task: Some(task),
        })
    }
}

impl Drop for Fake {
    /// Returns when the address is free again.
    fn drop(&mut self) {
        self.kill();
        if let Some(task) = self.task.take() {
            let (ended, end) = std::sync::mpsc::sync_channel(1);
            BACKGROUND.spawn(async move { ended.send(task.await) });
            let _ = end.recv();
        }
    }
}

impl Connection {
    /// Sends a reply.
    pub fn reply(&mut self, reply: &Value) {
        reply.encode(&mut self.output);
    }

    /// Sends bytes unchanged.
    pub fn send(&mut self, bytes: impl AsRef<[u8]>) {
        self.output.extend_from_slice(bytes.as_ref());
    }

    /// Executes `SUBSCRIBE` and sends its replies.
    pub fn subscribe(&mut self, channels: &[&str]) {
        for (count, channel) in (1..).zip(channels) {
            let subscription = ((*channel).to_owned(), self.messages.clone());
            lock(&self.subscribers.0).push(subscription);
            let reply = [bulk("subscribe"), bulk(channel), Value::Integer(count)];
            self.reply(&Value::array(reply));
        }
    }

    /// Executes `PUBLISH` and sends its reply.
    pub fn publish(&mut self, channel: &str, payload: &str) {
        let count = self.subscribers.publish(channel, payload);
        self.reply(&Value::Integer(count as i64));
    }

    /// Closes the connection after the pending output is written.
    pub const fn close(&mut self) {
        self.is_closed = true;
    }
}

impl Trap {
    /// Starts a server that sends `reply` after each read.
    pub fn answering(reply: &'static str) -> Self {
        let received = Arc::<Mutex<Vec<u8>>>::default();
        let record = received.clone();
        let server = Fake::raw(move |bytes, connection| {
            lock(&record).extend_from_slice(bytes);
            connection.send(reply);
        });
        Self { server, received }
    }

    /// Returns all input so far.
    pub fn received(&self) -> String {
        String::from_utf8_lossy(&lock(&self.received)).into_owned()
    }
}

impl Subscribers {
    fn publish(&self, channel: &str, payload: &str) -> usize {
        let message = Value::array(["message", channel, payload].map(bulk)).to_bytes();
        let mut all = lock(&self.0);
        all.retain(|(_, queue)| !queue.is_closed());
        let mut count = 0;
        for (_, queue) in all.iter().filter(|(name, _)| name == channel) {
            let _ = queue.try_send(message.clone());
            count += 1;
        }
        count
    }
}

async fn serve(
    mut stream: TcpStream,
    number: usize,
    subscribers: Arc<Subscribers>,
    mut script: RawScript,
) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let (messages, mut published) = mpsc::channel(MESSAGES_MAX);
    let mut connection = Connection {
        number,
        output: BytesMut::new(),
        is_closed: false,
        messages,
        subscribers,
    };
    let mut chunk = vec![0; 4096];
    while !connection.is_closed {
        tokio::select! {
            read = stream.read(&mut chunk) => match read? {
                0 => break,
                len => script(&chunk[..len], &mut connection),
            },
            Some(message) = published.recv() => connection.send(message),
        }
        stream.write_all_buf(&mut connection.output).await?;
    }
    Ok(())
}

/// Removes the first complete request from `input`. Closes the connection on a protocol error.
fn next_request(input: &mut BytesMut, connection: &mut Connection) -> Option<Vec<String>> {
    let mut scanner = RequestScanner::new(Limits::default());
    let scanned = scanner.scan(input).inspect_err(|_| connection.close());
    let len = scanned.ok()??;
    let words = scanner.args().iter().map(|range| &input[range.clone()]);
    let mut words: Vec<String> = words.map(|it| String::from_utf8_lossy(it).into()).collect();
    if let Some(name) = words.first_mut() {
        name.make_ascii_uppercase();
    }
    input.advance(len);
    Some(words)
}

/// Returns a bulk string with a copy of `text`.
pub fn bulk(text: &str) -> Value {
    Value::bulk(text.to_owned())
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
