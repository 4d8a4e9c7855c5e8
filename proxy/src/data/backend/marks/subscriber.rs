//! Receives the marks of one connection from one member of the in-sync set.

use std::cell::{Cell, Ref, RefCell};
use std::convert::Infallible;
use std::rc::Rc;
use std::time::Duration;

use bytes::BytesMut;
use codis_core::in_sync::Member;
use codis_core::in_sync::marks::{Sample, Witness};
use codis_core::in_sync::vouch::{Path, Voucher};
use codis_core::resp::encode_command;
use codis_runtime::tls;
use tokio::sync::Notify;
use tokio::task::AbortHandle;

use super::Place;
use crate::data::backend::conn::Conn;
use crate::data::backend::dial::{connect, read_reply};
use crate::data::backend::pool::Backends;
use crate::data::backend::rights;
use crate::data::request::{Request, raw};

/// How long a subscription may take to open.
const OPEN_MAX: Duration = Duration::from_secs(2);
/// The pause after one has failed.
const RETRY: Duration = Duration::from_millis(100);
/// A subscription is reopened if a mark that the member has is this many microseconds overdue.
const OVERDUE_MAX: u64 = 2_000_000;
const NO_MARKS: &str = "the subscription delivers no confirmations";
/// The pause between two trials of `SPUBLISH`, in microseconds.
const TRIAL_PAUSE: u64 = 10_000_000;
/// The position in a trial, which confirms nothing.
const TRIAL_POSITION: &str = "0000000000000000";
/// The pause between two samples while marks arrive, in microseconds.
const SAMPLE_PAUSE: u64 = 100_000;
const READ_BYTES: usize = 4096;

/// The task ends when this value is dropped.
#[derive(Debug)]
pub(super) struct Subscriber {
    shared: Rc<Shared>,
    task: AbortHandle,
    pub voucher: Voucher,
}

#[derive(Debug)]
struct Shared {
    member: Member,
    witness: RefCell<Witness>,
    /// The connection uses RESP3, so it can run `INFO`.
    is_sampled: Cell<bool>,
    wants_sample: Notify,
    receives_shard_marks: Cell<bool>,
    is_open: Cell<bool>,
    has_failed: Cell<bool>,
    /// When a sentinel first vouched for a write after the last mark.
    overtaken_at: Cell<Option<u64>>,
    was_reported: Cell<bool>,
}

impl Subscriber {
    pub(super) fn start(backends: &Rc<Backends>, conn: &Rc<Conn>, member: &Member) -> Self {
        let shared = Rc::new(Shared {
            member: member.clone(),
            witness: RefCell::default(),
            is_sampled: Cell::new(false),
            wants_sample: Notify::new(),
            receives_shard_marks: Cell::new(false),
            is_open: Cell::new(false),
            has_failed: Cell::new(false),
            overtaken_at: Cell::new(None),
            was_reported: Cell::new(false),
        });
        Self {
            task: spawn(backends, conn, &shared),
            shared,
            voucher: Voucher::default(),
        }
    }

    pub(crate) fn member(&self) -> &Member {
        &self.shared.member
    }

    #[inline]
    pub(crate) fn witness(&self) -> Ref<'_, Witness> {
        self.shared.witness.borrow()
    }

    /// Returns true if [`Self::ask`] can be answered.
    pub(crate) fn is_sampled(&self) -> bool {
        self.shared.is_sampled.get()
    }

    /// Asks the member for a sample.
    pub(super) fn ask(&self) {
        self.shared.wants_sample.notify_one();
    }

    pub(super) fn is_of(&self, members: &[Member]) -> bool {
        members.contains(self.member())
    }

    /// Returns true if the member is known to have a write.
    #[inline]
    pub(super) fn has(&self, write: Place) -> bool {
        self.witness().has(write.end) || self.voucher.covers(write.reply)
    }

    /// Returns true if a `SPUBLISH` at the master has arrived on the present connection.
    pub(crate) fn receives_shard_marks(&self) -> bool {
        self.shared.receives_shard_marks.get()
    }

    #[inline]
    pub(super) fn path(&self) -> Path {
        match (self.shared.has_failed.get(), self.shared.overtaken_at.get()) {
            (true, _) => Path::Failed,
            (false, Some(_)) => Path::Overtaken,
            (false, None) => Path::Direct,
        }
    }

    /// Returns true if writes may have to be confirmed through the sentinels.
    #[inline]
    pub(crate) fn needs_sentinels(&self) -> bool {
        self.voucher.is_open() || self.path() != Path::Direct
    }

    /// Records that a sentinel has vouched for a write whose mark has not arrived. A connection
    /// whose packets are dropped shows no other sign of that.
    pub(crate) fn note_overtaken(&mut self, backends: &Rc<Backends>, conn: &Rc<Conn>) {
        let now = backends.local.now();
        let since = self.shared.overtaken_at.get().unwrap_or(now);
        self.shared.overtaken_at.set(Some(since));
        if now > since + OVERDUE_MAX && self.shared.is_open.replace(false) {
            conn.note_unreached(backends, self.member(), NO_MARKS);
            self.task.abort();
            self.task = spawn(backends, conn, &self.shared);
        }
    }

    /// Notes that the member is reported to the sentinels. Returns true the first time.
    pub(crate) fn report(&self) -> bool {
        !self.shared.was_reported.replace(true)
    }

    pub(crate) fn was_reported(&self) -> bool {
        self.shared.was_reported.get()
    }
}

impl Drop for Subscriber {
    fn drop(&mut self) {
        self.task.abort();
    }
}

fn spawn(backends: &Rc<Backends>, conn: &Rc<Conn>, shared: &Rc<Shared>) -> AbortHandle {
    tokio::task::spawn_local(run(backends.clone(), conn.clone(), shared.clone())).abort_handle()
}

async fn run(backends: Rc<Backends>, conn: Rc<Conn>, shared: Rc<Shared>) {
    let member = &shared.member;
    loop {
        shared.is_open.set(false);
        shared.receives_shard_marks.set(false);
        shared.is_sampled.set(false);
        shared.witness.borrow_mut().handle_gap();
        let mut buf = BytesMut::new();
        let opened = open(&backends, &conn.marks.channel, member, &mut buf);
        let opened = tokio::time::timeout(OPEN_MAX, opened).await;
        match opened.unwrap_or_else(|_| Err("i/o timeout".to_owned())) {
            Ok((stream, is_resp3)) => {
                shared.is_sampled.set(is_resp3);
                shared.is_open.set(true);
                shared.has_failed.set(false);
                shared
                    .overtaken_at
                    .update(|it| it.map(|_| backends.local.now()));
                // Earlier marks had no subscriber.
                conn.marks.state.borrow_mut().is_due = true;
                conn.state.borrow_mut().wake();
                // A closed connection alone is no fault: `CLIENT KILL` does that too.
                let Err(_closed) = receive(&backends, &conn, &shared, stream, buf).await;
            }
            Err(reason) => {
                if !shared.has_failed.replace(true) {
                    let member = &member.addr;
                    tracing::warn!(%member, reason, "cannot subscribe to a member of the set");
                }
                backends.local.tick();
                conn.note_unreached(&backends, member, &reason);
                conn.confirm_marked(&backends);
                tokio::time::sleep(RETRY).await;
            }
        }
    }
}

/// Subscribes at the member's address, if the member's process still runs there. Returns whether
/// the connection uses RESP3.
async fn open(
    backends: &Backends,
    channel: &str,
    member: &Member,
    buf: &mut BytesMut,
) -> Result<(tls::Stream, bool), String> {
    let settings = backends.settings();
    let stream = connect(&member.addr.to_string(), settings).await;
    let mut stream = stream.map_err(|error| error.to_string())?;
    let login = settings.server_login();
    let mut commands = Vec::from_iter(login.command());
    commands.extend(settings.ha_resend.then(|| vec!["HELLO", "3"]));
    commands.extend([vec!["INFO", "server"], vec!["SUBSCRIBE", channel]]);
    let (mut out, mut is_resp3) = (Vec::new(), false);
    commands.iter().for_each(|it| encode_command(&mut out, it));
    let written = stream.send(&out).await;
    written.map_err(|error| error.to_string())?;
    for name in commands.iter().map(|words| words[0]) {
        let reply = read_reply(&mut stream, buf).await?;
        if name == "HELLO" {
            is_resp3 = reply.starts_with(b"%");
        } else if reply.starts_with(b"-") {
            let error = rights::explain(settings, &member.addr.to_string(), name, &reply);
            return Err(format!("{name}: {error}"));
        }
        let reply = String::from_utf8_lossy(&reply);
        let is_member = |line: &str| line.strip_prefix("run_id:") == Some(&member.run_id);
        if name == "INFO" && !reply.lines().any(is_member) {
            return Err("the member has restarted".to_owned());
        }
    }
    Ok((stream, is_resp3))
}

async fn receive(
    backends: &Rc<Backends>,
    conn: &Rc<Conn>,
    shared: &Shared,
    mut stream: tls::Stream,
    mut buf: BytesMut,
) -> Result<Infallible, String> {
    let channel = conn.marks.channel.as_str();
    let written = stream.send(&raw::encode(&["SSUBSCRIBE", channel])).await;
    written.map_err(|error| error.to_string())?;
    // There is no trial unless the member confirms that subscription.
    let mut trial_at = u64::MAX;
    // `None` while a reply is outstanding, at first that to `SSUBSCRIBE`.
    let mut sample_at = None;
    loop {
        if shared.is_sampled.get()
            && sample_at
                .take_if(|at| *at <= backends.local.now())
                .is_some()
        {
            let written = stream.send(&raw::encode(&["INFO", "replication"])).await;
            written.map_err(|error| error.to_string())?;
        }
        if buf.capacity() < READ_BYTES / 4 {
            buf.reserve(READ_BYTES);
        }
        let frame = tokio::select! {
            biased;
            frame = read_reply(&mut stream, &mut buf) => frame?,
            () = shared.wants_sample.notified(), if sample_at.is_some() => {
                sample_at = Some(0);
                continue;
            }
        };
        backends.local.tick();
        let (now, kind) = (backends.local.now(), &frame[1..]);
        let is_shard = kind.starts_with(b"3\r\n$8\r\nsmessage\r\n");
        if is_shard || kind.starts_with(b"3\r\n$7\r\nmessage\r\n") {
            let position = position(&frame).unwrap_or(0);
            shared.witness.borrow_mut().handle_mark(position);
            shared.overtaken_at.set(None);
            shared.receives_shard_marks.update(|it| it || is_shard);
            if shared.is_sampled.get() {
                conn.ask_threshold(backends);
            }
        } else if kind.starts_with(b"3\r\n$10\r\nssubscribe\r\n") {
            (trial_at, sample_at) = (0, Some(0));
        } else if let Some(sample) = Sample::parse(&String::from_utf8_lossy(&frame)) {
            sample_at = Some(now + SAMPLE_PAUSE);
            shared.witness.borrow_mut().handle_sample(
                backends.local.time(),
                sample,
                &conn.marks.state.borrow().sent,
            );
            backends.decide();
        } else if !frame.starts_with(b"-") {
            return Err("unexpected message".to_owned());
        } else {
            // Redis 6.2 lacks `SSUBSCRIBE`, and a busy member refuses `INFO`.
            sample_at = Some(now + 1);
        }
        if now >= trial_at && conn.is_up() && !shared.receives_shard_marks.get() {
            trial_at = now + TRIAL_PAUSE;
            let trial = raw::encode(&["SPUBLISH", channel, TRIAL_POSITION]);
            conn.push(backends, Request::internal(trial, now));
        }
        conn.confirm_marked(backends);
    }
}

/// Returns the position in a message: its last 16 hex digits.
fn position(message: &[u8]) -> Option<u64> {
    let digits = message.strip_suffix(b"\r\n")?.last_chunk::<16>()?;
    u64::from_str_radix(std::str::from_utf8(digits).ok()?, 16).ok()
}
