//! The socket of one link: it connects, writes the hub's commands, and reports what arrives.
//!
//! A process that ends resets a connection with unread data, and so does a firewall. To distinguish
//! them, each link has a *witness*: a second subscriber that never sends anything afterwards.
//! Only the server's side can end its stream.

use std::cell::{Cell, RefCell};
use std::convert::Infallible;
use std::io;
use std::rc::Rc;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::BytesMut;
use codis_core::guard::gaps::{Ending, process_of};
use codis_core::resp::{Limits, ReplyScanner, encode_command};
use codis_runtime::tls::Stream;
use tokio::io::{AsyncReadExt, AsyncWriteExt, ReadHalf, WriteHalf};
use tokio::sync::{Notify, mpsc};
use tokio::task::AbortHandle;

use super::links::{Greeting, LinkId};
use crate::data::backend::dial::{connect, read_reply};
use crate::data::backend::rights;
use crate::data::request::raw;
use crate::data::shared::pubsub::message::Frame;
use crate::data::shared::pubsub::names;
use crate::settings::Settings;

/// How long the connect and the handshake may take.
const OPEN_MAX: Duration = Duration::from_secs(5);
/// The link and its witness have ended together if they end within this time.
const WITNESS_SPAN: Duration = Duration::from_millis(250);
/// The pause before a witness reconnects.
const WITNESS_PAUSE: Duration = Duration::from_secs(1);
const READ_BYTES: usize = 32 * 1024;

/// What a connection reports to the hub.
#[derive(Debug)]
pub(super) enum Event {
    Opened(Greeting),
    Frames(Vec<Frame>),
    Lost(String, Ending),
}

/// The task ends when this value is dropped.
#[derive(Debug)]
pub(super) struct Connection {
    pub address: Arc<str>,
    outbox: Rc<Outbox>,
    task: AbortHandle,
}

#[derive(Debug, Default)]
struct Outbox {
    unsent: RefCell<Vec<u8>>,
    filled: Notify,
}

/// Sends the events of one connection.
#[derive(Debug)]
pub(super) struct Reporter(pub LinkId, pub mpsc::Sender<(LinkId, Event)>);

impl Reporter {
    async fn send(&self, event: Event) {
        // The hub owns the connection, so it outlives this task.
        let _ = self.1.send((self.0, event)).await;
    }
}

impl Connection {
    pub(super) fn start(
        address: Arc<str>,
        pause: Duration,
        settings: Arc<Settings>,
        reporter: Reporter,
    ) -> Self {
        let outbox = Rc::new(Outbox::default());
        let (to, commands) = (address.clone(), outbox.clone());
        let task = tokio::task::spawn_local(async move {
            if !pause.is_zero() {
                tokio::time::sleep(pause).await;
            }
            let (reason, ending) = run(&to, &settings, &commands, &reporter).await;
            reporter.send(Event::Lost(reason, ending)).await;
        });
        Self {
            address,
            outbox,
            task: task.abort_handle(),
        }
    }

    /// Queues commands. The link limits their amount.
    pub(super) fn send(&self, commands: &[u8]) {
        self.outbox.unsent.borrow_mut().extend_from_slice(commands);
        self.outbox.filled.notify_one();
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn run(
    address: &str,
    settings: &Settings,
    outbox: &Outbox,
    reporter: &Reporter,
) -> (String, Ending) {
    let opened = tokio::time::timeout(OPEN_MAX, open(address, settings)).await;
    let (stream, greeting) = match opened.unwrap_or_else(|_| Err("i/o timeout".to_owned())) {
        Ok(opened) => opened,
        Err(reason) => return (reason, Ending::Broken),
    };
    reporter.send(Event::Opened(greeting)).await;
    let (reader, writer) = tokio::io::split(stream);
    let on_error = |reply: &[u8]| rights::note(settings, address, "the subscription", reply);
    let witness = Witness::default();
    let served = async {
        let Err(error) = read(reader, reporter, on_error).await;
        let is_closed = is_end(&error) || witness.has_ended().await;
        let ending = if is_closed {
            Ending::Closed
        } else {
            Ending::Broken
        };
        (error.to_string(), ending)
    };
    tokio::select! {
        lost = served => lost,
        never = write(writer, outbox) => match never {},
        never = witness.run(address, settings) => match never {},
    }
}

fn is_end(error: &io::Error) -> bool {
    error.kind() == io::ErrorKind::UnexpectedEof
}

#[derive(Debug, Default)]
struct Witness {
    ended_at: Cell<Option<Instant>>,
    ended: Notify,
}

impl Witness {
    async fn run(&self, address: &str, settings: &Settings) -> Infallible {
        loop {
            let Err(error) = listen(address, settings).await;
            if is_end(&error) {
                self.ended_at.set(Some(Instant::now()));
                self.ended.notify_waiters();
            }
            tokio::time::sleep(WITNESS_PAUSE).await;
        }
    }

    /// Returns true if the server's side has just closed it, or does so shortly.
    async fn has_ended(&self) -> bool {
        let is_recent = |at: Instant| at.elapsed() < WITNESS_SPAN;
        self.ended_at.get().is_some_and(is_recent)
            || tokio::time::timeout(WITNESS_SPAN, self.ended.notified())
                .await
                .is_ok()
    }
}

/// As a subscriber, the witness is exempt from `timeout` and `CLIENT KILL TYPE normal`, like the
/// link.
async fn listen(address: &str, settings: &Settings) -> io::Result<Infallible> {
    let mut stream = connect(address, settings).await.map_err(io::Error::other)?;
    let (login, mut buf) = (settings.server_login(), BytesMut::new());
    let subscribe = vec!["SUBSCRIBE", names::WITNESS];
    for command in login.command().into_iter().chain([subscribe]) {
        stream.send(&raw::encode(&command)).await?;
        let reply = read_reply(&mut stream, &mut buf).await;
        if reply.map_err(io::Error::other)?.starts_with(b"-") {
            return Err(io::ErrorKind::PermissionDenied.into());
        }
    }
    while stream.read(&mut [0; 64]).await? > 0 {}
    Err(io::ErrorKind::UnexpectedEof.into())
}

/// Authenticates, and turns keyspace notifications on.
async fn open(address: &str, settings: &Settings) -> Result<(Stream, Greeting), String> {
    let stream = connect(address, settings).await;
    let mut stream = stream.map_err(|error| error.to_string())?;
    let login = settings.server_login();
    let flags = &settings.backend_notify_keyspace_events;
    let mut commands = Vec::from_iter(login.command());
    commands.extend([vec!["INFO", "server"], vec!["INFO", "replication"]]);
    if !flags.is_empty() {
        commands.push(vec!["CONFIG", "SET", "notify-keyspace-events", flags]);
    }
    let mut out = Vec::new();
    commands.iter().for_each(|it| encode_command(&mut out, it));
    let written = stream.send(&out).await;
    written.map_err(|error| error.to_string())?;
    let (mut buf, mut is_master, mut process) = (BytesMut::new(), true, None);
    for command in &commands {
        let reply = read_reply(&mut stream, &mut buf).await?;
        rights::note(settings, address, "", &reply);
        let reply = String::from_utf8_lossy(&reply);
        match (command[0], reply.trim_end().strip_prefix('-')) {
            ("CONFIG", Some(error)) if error.starts_with("ERR") || error.starts_with("NOPERM") => {
                tracing::warn!(
                    backend = address,
                    error,
                    "cannot apply backend_notify_keyspace_events: set it in the server's own file"
                );
            }
            (name, Some(error)) => return Err(format!("{name}: {error}")),
            (_, None) => {
                is_master &= !reply.lines().any(|line| line == "role:slave");
                let run_id = reply.lines().find_map(|line| line.strip_prefix("run_id:"));
                process = process.or(run_id.and_then(process_of));
            }
        }
    }
    Ok((stream, Greeting { is_master, process }))
}

async fn read(
    mut reader: ReadHalf<Stream>,
    reporter: &Reporter,
    on_error: impl Fn(&[u8]),
) -> io::Result<Infallible> {
    let (mut buf, mut scanner) = (BytesMut::new(), ReplyScanner::new(Limits::default()));
    loop {
        if buf.capacity() - buf.len() < READ_BYTES / 4 {
            buf.reserve(READ_BYTES);
        }
        if reader.read_buf(&mut buf).await? == 0 {
            return Err(io::Error::new(io::ErrorKind::UnexpectedEof, "EOF"));
        }
        let mut frames = Vec::new();
        while let Some(len) = scanner.scan(&buf).map_err(io::Error::other)? {
            scanner.reset();
            let frame = Frame::parse(buf.split_to(len).freeze());
            if let Frame::Reply(Some(error)) = &frame {
                on_error(error);
            }
            frames.push(frame);
        }
        if buf.is_empty() && buf.capacity() > 4 * READ_BYTES {
            buf = BytesMut::new();
        }
        reporter.send(Event::Frames(frames)).await;
    }
}

async fn write(mut writer: WriteHalf<Stream>, outbox: &Outbox) -> Infallible {
    loop {
        outbox.filled.notified().await;
        let unsent = outbox.unsent.take();
        if writer.write_all(&unsent).await.is_err() || writer.flush().await.is_err() {
            // The reader ends too, after the messages that have already arrived.
            return std::future::pending().await;
        }
    }
}
