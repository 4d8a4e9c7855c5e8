//! The task of a command connection. It batches queued commands into one write, and matches replies
//! to commands by order.

use std::collections::VecDeque;
use std::io;
use std::os::fd::AsRawFd;

use bytes::{Buf, BytesMut};
use codis_core::resp::{Limits, Value, encode_command};
use codis_sentinel_proto::DisconnectReason;
use codis_sentinel_proto::fence::Request;
use codis_sentinel_proto::ids::CommandId;
use rustix::net::sockopt::set_tcp_user_timeout;
use tokio::io::{AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};

use super::command::{Expect, Outgoing};
use super::connect::{self, Opened, Target};
use super::{HOST_PROBE, News, REPLY_BYTES_MAX, Reporter, fence, refusals};
use codis_runtime::tls::Stream;

/// The most commands taken from the queue for one write.
const BATCH_LEN: usize = 256;

/// No more commands are dequeued while this many bytes are unsent.
const UNSENT_BYTES_MAX: usize = 256 * 1024;

/// How long the kernel may retransmit a role change, even after the socket is closed. A server
/// obeys it whenever it arrives, and after a partition that server may be the master again.
const ROLE_CHANGE_TIMEOUT_MILLIS: u32 = 1000;

/// Limits of replies on any link.
pub(super) const LIMITS: Limits = Limits {
    array_len_max: 64 * 1024,
    bulk_bytes_max: REPLY_BYTES_MAX,
    inline_bytes_max: 64 * 1024,
    depth_max: 8,
};

/// Limits of a reply to `CLIENT LIST`. It fits half a million clients.
const LIST_LIMITS: Limits = Limits {
    bulk_bytes_max: 256 * 1024 * 1024,
    ..LIMITS
};

/// An encoded command or request.
#[derive(Debug)]
pub(super) struct Queued {
    pub(super) id: CommandId,
    pub(super) bytes: Vec<u8>,
    pub(super) decoder: Decoder,
}

impl From<Outgoing> for Queued {
    fn from(Outgoing { id, bytes, expect }: Outgoing) -> Self {
        let decoder = Decoder::Command(expect);
        Self { id, bytes, decoder }
    }
}

/// How to read the replies to a [`Queued`].
#[derive(Debug)]
pub(super) enum Decoder {
    Command(Expect),
    Fence { request: Request, replies: usize },
}

impl Decoder {
    const fn changes_role(&self) -> bool {
        matches!(self, Self::Command(expect) if expect.changes_role())
    }

    /// Returns `None` while replies are outstanding.
    fn decode(&self, id: CommandId, values: &[Value], names: bool) -> Option<News> {
        match self {
            Self::Command(expect) => (values.len() == expect.count())
                .then(|| News::Reply(id, expect.reply(values, names))),
            Self::Fence { request, replies } => (values.len() == *replies)
                .then(|| News::Response(id, fence::decode(request, values))),
        }
    }
}

/// Runs one connection. `sentinel` is the id of its peer, if that is a sentinel.
pub(super) async fn run(
    target: Target,
    sentinel: Option<String>,
    mut orders: mpsc::Receiver<Queued>,
    reporter: Reporter,
) {
    let Opened {
        mut stream,
        local_ip,
    } = match connect::open(&target).await {
        Ok(opened) => opened,
        Err(reason) => return reporter.send(News::Gone(reason)).await,
    };
    let mut wire = Wire {
        names: target.names,
        check_at: sentinel.is_some().then(Instant::now),
        sentinel,
        ..Wire::default()
    };
    for words in target.greeting() {
        encode_command(&mut wire.unsent, &words);
        wire.unanswered.push_back(Awaited::Ignored);
    }
    // The handshake fits in a new socket's buffer, so this does not wait for the peer.
    if let Err(error) = wire.write(&mut stream).await {
        return reporter.send(News::Gone(target.failed(&error))).await;
    }
    reporter.send(News::Connected { local_ip }).await;
    let error = wire.serve(&mut stream, &mut orders, &reporter).await;
    let reason = match target.failed(&error) {
        DisconnectReason::Refused | DisconnectReason::Closed if wire.is_answered => {
            DisconnectReason::Answered
        }
        reason => reason,
    };
    reporter.send(News::Gone(reason)).await;
}

/// A command that is waiting for some of its replies.
enum Awaited {
    Ignored,
    /// The question of [`refusals`].
    Check,
    Command {
        id: CommandId,
        decoder: Decoder,
        values: Vec<Value>,
    },
}

#[derive(Default)]
struct Wire {
    unsent: BytesMut,
    unread: BytesMut,
    unanswered: VecDeque<Awaited>,
    /// How many of those change the role of the server.
    role_changes: usize,
    /// True once any reply has arrived.
    is_answered: bool,
    /// True if host names are accepted.
    names: bool,
    /// The id of the peer, if it is a sentinel.
    sentinel: Option<String>,
    /// When that sentinel is asked next; `None` while a question is in flight.
    check_at: Option<Instant>,
}

impl Wire {
    /// Runs until the connection ends. Returns the error that ended it.
    async fn serve(
        &mut self,
        stream: &mut Stream,
        orders: &mut mpsc::Receiver<Queued>,
        reporter: &Reporter,
    ) -> io::Error {
        loop {
            if let Err(error) = self.exchange(stream, orders, reporter).await {
                return error;
            }
        }
    }

    /// Runs until the socket needs another timeout, because a role change is queued or answered.
    async fn exchange(
        &mut self,
        stream: &mut Stream,
        orders: &mut mpsc::Receiver<Queued>,
        reporter: &Reporter,
    ) -> io::Result<()> {
        let is_limited = self.role_changes > 0;
        let millis = if is_limited {
            ROLE_CHANGE_TIMEOUT_MILLIS
        } else {
            0
        };
        set_tcp_user_timeout(stream.tcp(), millis)?;
        let socket = stream.tcp().as_raw_fd();
        let (mut reader, mut writer) = tokio::io::split(stream);
        let mut batch = Vec::new();
        // A TLS stream buffers written data until it is flushed.
        let mut has_unflushed = true;
        while is_limited == (self.role_changes > 0) {
            let has_unsent = !self.unsent.is_empty();
            has_unflushed |= has_unsent;
            let has_room = self.unsent.len() < UNSENT_BYTES_MAX;
            let done = tokio::select! {
                read = reader.read_buf(&mut self.unread) => match read {
                    Ok(0) => Err(io::ErrorKind::UnexpectedEof.into()),
                    Ok(_) => self.answer(reporter).await,
                    Err(error) => Err(error),
                },
                taken = orders.recv_many(&mut batch, BATCH_LEN), if has_room => {
                    if taken == 0 {
                        return Err(io::ErrorKind::Other.into());
                    }
                    self.take(&mut batch);
                    Ok(())
                },
                () = reporter.probes.notified() => {
                    reporter.send_acks(socket).await;
                    self.unsent.extend_from_slice(HOST_PROBE);
                    Ok(())
                },
                Some(()) = reach(self.check_at) => {
                    self.check_at = None;
                    self.unsent.extend_from_slice(&refusals::question());
                    self.unanswered.push_back(Awaited::Check);
                    Ok(())
                },
                pushed = push(&mut writer, &mut self.unsent), if has_unflushed => {
                    has_unflushed = has_unsent;
                    pushed
                }
            };
            done?;
        }
        Ok(())
    }

    async fn write(&mut self, stream: &mut Stream) -> io::Result<()> {
        stream.write_all_buf(&mut self.unsent).await?;
        stream.flush().await
    }

    fn take(&mut self, batch: &mut Vec<Queued>) {
        for Queued { id, bytes, decoder } in batch.drain(..) {
            self.unsent.extend_from_slice(&bytes);
            self.role_changes += usize::from(decoder.changes_role());
            let values = Vec::new();
            self.unanswered.push_back(Awaited::Command {
                id,
                decoder,
                values,
            });
        }
    }

    fn next_reply(&mut self) -> io::Result<Option<Value>> {
        let limits = match self.unanswered.front() {
            Some(Awaited::Command {
                decoder: Decoder::Fence { request, .. },
                ..
            }) if *request == Request::List => &LIST_LIMITS,
            Some(_) | None => &LIMITS,
        };
        next_value_within(&mut self.unread, limits)
    }

    /// Reports every complete reply.
    async fn answer(&mut self, reporter: &Reporter) -> io::Result<()> {
        while let Some(value) = self.next_reply()? {
            self.is_answered = true;
            let Some(awaited) = self.unanswered.front_mut() else {
                return Err(io::Error::other("a reply without a command"));
            };
            if let (Awaited::Check, Some(sentinel)) = (&awaited, &self.sentinel) {
                refusals::note_answer(sentinel, &value);
                self.check_at = Some(Instant::now() + refusals::PERIOD);
            } else if let Awaited::Command {
                id,
                decoder,
                values,
            } = awaited
            {
                values.push(value);
                let Some(news) = decoder.decode(*id, values, self.names) else {
                    continue;
                };
                self.role_changes -= usize::from(decoder.changes_role());
                reporter.send(news).await;
            }
            self.unanswered.pop_front();
        }
        Ok(())
    }
}

/// Waits until `deadline`. Returns `None` at once without one.
async fn reach(deadline: Option<Instant>) -> Option<()> {
    sleep_until(deadline?).await;
    Some(())
}

/// Writes some of the unsent bytes, or flushes if there are none. This is cancel safe.
async fn push(writer: &mut (impl AsyncWrite + Unpin), unsent: &mut BytesMut) -> io::Result<()> {
    if unsent.is_empty() {
        return writer.flush().await;
    }
    writer.write_buf(unsent).await.map(drop)
}

/// Removes the next complete value from a buffer.
pub(super) fn next_value(buffer: &mut BytesMut) -> io::Result<Option<Value>> {
    next_value_within(buffer, &LIMITS)
}

fn next_value_within(buffer: &mut BytesMut, limits: &Limits) -> io::Result<Option<Value>> {
    match Value::parse(buffer, limits) {
        Ok(Some((value, length))) => {
            buffer.advance(length);
            Ok(Some(value))
        }
        Ok(None) if buffer.len() > 2 * limits.bulk_bytes_max => {
            Err(io::Error::other("the reply is too long"))
        }
        Ok(None) => Ok(None),
        Err(error) => Err(io::Error::other(error)),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::time::Duration;

    use codis_bed::unsafe_partition::{cut, heal};
    use codis_sentinel_proto::ids::LinkId;
    use codis_sentinel_proto::{Channel, Command};
    use tokio::net::{TcpListener, TcpStream};
    use tokio::task::JoinHandle;
    use tokio::time::timeout;

    use super::*;
    use crate::links::command::{encode, promotion};

    const PATIENCE: Duration = Duration::from_secs(30);

    /// Sends a command to a server whose kernel drops all packets of the connection.
    async fn send_into_partition(command: Outgoing) -> (JoinHandle<io::Error>, TcpStream) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let client = TcpStream::connect(listener.local_addr().unwrap()).await;
        let (server, _) = listener.accept().await.unwrap();
        cut(&server);
        let task = tokio::spawn(async move {
            let reporter = Reporter {
                key: (LinkId(1), Channel::Command),
                connection: 1,
                reports: mpsc::channel(1).0,
                probes: Default::default(),
            };
            let (outbox, mut orders) = mpsc::channel(1);
            assert!(outbox.try_send(command.into()).is_ok());
            let (mut wire, mut stream) = (Wire::default(), Stream::Plain(client.unwrap()));
            wire.serve(&mut stream, &mut orders, &reporter).await
        });
        (task, server)
    }

    #[tokio::test]
    async fn only_a_role_change_does_not_outlast_a_partition() {
        let (id, names) = (CommandId(1), BTreeMap::new());
        let (_ping, mut pinged) = send_into_partition(encode(id, &Command::Ping, &names)).await;
        let follow = Some("127.0.0.1:1".parse().unwrap());
        let demotion = encode(id, &Command::Reconfigure { follow }, &names);
        for order in [demotion, promotion(id, &names, "")] {
            let (task, _server) = send_into_partition(order).await;
            let error = timeout(PATIENCE, task).await.unwrap().unwrap();
            assert_eq!(error.kind(), io::ErrorKind::TimedOut);
        }
        heal(&pinged);
        let first = timeout(PATIENCE, pinged.read_u8()).await.unwrap();
        assert_eq!(first.unwrap(), b'*');
    }
}
