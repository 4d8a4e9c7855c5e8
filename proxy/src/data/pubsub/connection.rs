//! The socket of one link: it connects, writes the hub's commands, and reports what arrives.

use std::cell::RefCell;
use std::convert::Infallible;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use bytes::BytesMut;
use codis_core::resp::{Limits, ReplyScanner, encode_command};
use codis_runtime::tls::Stream;
use tokio::io::{AsyncReadExt, AsyncWriteExt, ReadHalf, WriteHalf};
use tokio::sync::{Notify, mpsc};
use tokio::task::AbortHandle;

use super::links::LinkId;
use crate::data::backend::dial::{connect, read_reply};
use crate::data::backend::rights;
use crate::data::shared::pubsub::message::Frame;
use crate::settings::Settings;

/// How long the connect and the handshake may take.
const OPEN_MAX: Duration = Duration::from_secs(5);
const READ_BYTES: usize = 32 * 1024;

/// What a connection reports to the hub.
#[derive(Debug)]
pub(super) enum Event {
    Opened { is_master: bool },
    Frames(Vec<Frame>),
    Lost(String),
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
    pub fn start(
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
            let Err(reason) = run(&to, &settings, &commands, &reporter).await;
            reporter.send(Event::Lost(reason)).await;
        });
        Self {
            address,
            outbox,
            task: task.abort_handle(),
        }
    }

    /// Queues commands. The link limits their amount.
    pub fn send(&self, commands: &[u8]) {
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
) -> Result<Infallible, String> {
    let opened = tokio::time::timeout(OPEN_MAX, open(address, settings)).await;
    let (stream, is_master) = opened.map_err(|_| "i/o timeout")??;
    reporter.send(Event::Opened { is_master }).await;
    let (reader, writer) = tokio::io::split(stream);
    let on_error = |reply: &[u8]| rights::note(settings, address, "the subscription", reply);
    tokio::select! {
        lost = read(reader, reporter, on_error) => lost,
        lost = write(writer, outbox) => lost,
    }
}

/// Authenticates, and turns keyspace notifications on. Returns whether the server is a master.
async fn open(address: &str, settings: &Settings) -> Result<(Stream, bool), String> {
    let stream = connect(address, settings).await;
    let mut stream = stream.map_err(|error| error.to_string())?;
    let login = settings.server_login();
    let flags = &settings.backend_notify_keyspace_events;
    let mut commands = Vec::from_iter(login.command());
    commands.push(vec!["INFO", "replication"]);
    if !flags.is_empty() {
        commands.push(vec!["CONFIG", "SET", "notify-keyspace-events", flags]);
    }
    let mut out = Vec::new();
    commands.iter().for_each(|it| encode_command(&mut out, it));
    let written = stream.send(&out).await;
    written.map_err(|error| error.to_string())?;
    let (mut buf, mut is_master) = (BytesMut::new(), true);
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
            (_, None) => is_master &= !reply.lines().any(|line| line == "role:slave"),
        }
    }
    Ok((stream, is_master))
}

async fn read(
    mut reader: ReadHalf<Stream>,
    reporter: &Reporter,
    on_error: impl Fn(&[u8]),
) -> Result<Infallible, String> {
    let (mut buf, mut scanner) = (BytesMut::new(), ReplyScanner::new(Limits::default()));
    loop {
        if buf.capacity() - buf.len() < READ_BYTES / 4 {
            buf.reserve(READ_BYTES);
        }
        let read = reader.read_buf(&mut buf).await;
        if read.map_err(|error| error.to_string())? == 0 {
            return Err("EOF".to_owned());
        }
        let mut frames = Vec::new();
        while let Some(len) = scanner.scan(&buf).map_err(|error| error.to_string())? {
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

async fn write(mut writer: WriteHalf<Stream>, outbox: &Outbox) -> Result<Infallible, String> {
    loop {
        outbox.filled.notified().await;
        let unsent = outbox.unsent.take();
        if writer.write_all(&unsent).await.is_err() || writer.flush().await.is_err() {
            // The reader ends too, after the messages that have already arrived.
            return std::future::pending().await;
        }
    }
}
