//! Receives a snapshot of a server, as a new replica does.
//!
//! A child process of the server writes it, so the thread that serves clients reads no key. The
//! price is a fork, and the memory of the pages that change while the child runs.

pub(crate) mod download;
mod input;
mod lzf;
pub(crate) mod rdb;

use std::io::{self, BufRead as _, BufReader, Read as _};
use std::net::{Shutdown, TcpStream};
use std::time::Instant;

use codis_core::resp::Value;
use codis_runtime::peer::Login;
use tokio::sync::mpsc;

use crate::error::Error;
use crate::link::{ANSWER_MAX, Link, broken, field};
use crate::replication::Position;
use crate::slots::Slots;
use rdb::Batch;

/// A scan of a smaller server takes a few tenths of a second.
const MEMORY_MIN: u64 = 8 * 1024 * 1024;
/// The settings that a server must have. A snapshot on its disk would be loaded at its next start,
/// with the keys of slots that have left. A sync delay takes as long as a scan.
const SETTINGS: [(&str, &str); 2] = [
    ("repl-diskless-sync", "yes"),
    ("repl-diskless-sync-delay", "0"),
];
/// Batches that are decoded ahead.
const BATCHES_MAX: usize = 2;
/// A limit for the lines before the data.
const PREAMBLE_BYTES_MAX: usize = 1024;

/// A snapshot that is being received. Dropping it ends the child process of the server.
#[derive(Debug)]
pub(crate) struct Snapshot {
    /// The end of the replication stream at the fork.
    pub position: Position,
    stream: TcpStream,
    batches: mpsc::Receiver<io::Result<Batch>>,
    next: Option<io::Result<Batch>>,
    /// The date of the server in milliseconds since 1970, and when it was read.
    date: (u64, Instant),
}

/// Whether a snapshot of a server is worth a fork, and the fork allowed, by its `INFO`.
pub(crate) fn has_right_size(info: &str, memory_max: u64) -> bool {
    let bytes = |name| field(info, name).and_then(|it| it.parse::<u64>().ok());
    let used = bytes("used_memory");
    used >= Some(MEMORY_MIN) && used.max(bytes("used_memory_rss")) <= Some(memory_max)
}

/// Whether a server has a child process, or is about to fork for a replica. That replica would get
/// the same snapshot, at the speed of the copy.
pub(crate) fn is_forked(info: &str) -> bool {
    let forks = [
        "rdb_bgsave_in_progress",
        "aof_rewrite_in_progress",
        "module_fork_in_progress",
    ];
    forks.iter().any(|name| field(info, name) == Some("1")) || info.contains("state=wait_bgsave")
}

impl Snapshot {
    /// Makes a server fork, and decodes the keys of `slots` in a thread.
    ///
    /// # Errors
    /// The server has other settings, refuses a command, or cannot fork.
    pub(crate) async fn request(addr: &str, login: &Login, slots: Slots) -> Result<Self, Error> {
        let mut link = Link::open(addr, login).await?;
        for (name, wanted) in SETTINGS {
            if setting(&mut link, name).await?.as_deref() != Some(wanted) {
                return Err(Error::Setting { name, wanted });
            }
        }
        let date = (date(&mut link).await?, Instant::now());
        ask_for_snapshot_only(&mut link).await?;
        let answer = link.call(&["PSYNC", "?", "-1"]).await?;
        let position = answer.as_str().and_then(Position::of_snapshot);
        let position = position.ok_or_else(|| broken(addr, &"the reply to PSYNC has no offset"))?;
        Self::receive(link, slots, position, date).map_err(|error| broken(addr, &error))
    }

    fn receive(
        link: Link,
        slots: Slots,
        position: Position,
        date: (u64, Instant),
    ) -> io::Result<Self> {
        let (stream, arrived) = link.into_parts();
        let (stream, reader) = stream.into_blocking()?;
        stream.set_read_timeout(Some(ANSWER_MAX))?;
        let input = io::Cursor::new(arrived).chain(reader);
        let (sender, batches) = mpsc::channel(BATCHES_MAX);
        let thread = std::thread::Builder::new().name("snapshot".to_owned());
        thread.spawn(move || {
            if let Err(error) = decode(input, slots, &sender) {
                let _dropped = sender.blocking_send(Err(error));
            }
        })?;
        Ok(Self {
            position,
            stream,
            batches,
            next: None,
            date,
        })
    }

    /// Waits for a batch. Cancel-safe.
    pub(crate) async fn fill(&mut self) {
        if self.next.is_none() {
            let ended = || Err(io::ErrorKind::UnexpectedEof.into());
            self.next = Some(self.batches.recv().await.unwrap_or_else(ended));
        }
    }

    /// The next batch, if it has arrived.
    pub(crate) fn take(&mut self) -> Option<io::Result<Batch>> {
        self.next.take().or_else(|| self.batches.try_recv().ok())
    }

    /// Milliseconds since 1970 by the clock of the server, which its keys expire by.
    pub(crate) fn date(&self) -> u64 {
        let since = u64::try_from(self.date.1.elapsed().as_millis()).unwrap_or(u64::MAX);
        self.date.0.saturating_add(since)
    }
}

impl Drop for Snapshot {
    fn drop(&mut self) {
        let _closed = self.stream.shutdown(Shutdown::Both);
    }
}

/// Prepares a `PSYNC` that is answered with a snapshot alone. Old servers send their stream too.
async fn ask_for_snapshot_only(link: &mut Link) -> Result<(), Error> {
    link.call(&["REPLCONF", "capa", "eof"]).await?;
    // Valkey writes the newest format that the announced version reads, and fails at a key that
    // this format cannot hold. So this is the highest version that it accepts.
    for [name, value] in [["rdb-only", "1"], ["version", "255.255.255"]] {
        match link.call(&["REPLCONF", name, value]).await {
            Ok(_) | Err(Error::Refused { .. }) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

async fn setting(link: &mut Link, name: &str) -> Result<Option<String>, Error> {
    let pair = link.call(&["CONFIG", "GET", name]).await?;
    let value = pair.as_array().and_then(|pair| pair.get(1)?.as_str());
    Ok(value.map(str::to_owned))
}

async fn date(link: &mut Link) -> Result<u64, Error> {
    let number = |value: &Value| value.as_str()?.parse::<u64>().ok();
    let time = link.call(&["TIME"]).await?;
    let millis = time.as_array().and_then(|time| {
        let (seconds, micros) = (number(time.first()?)?, number(time.get(1)?)?);
        seconds.checked_mul(1000)?.checked_add(micros / 1000)
    });
    millis.ok_or_else(|| broken(link.addr(), &"unexpected reply to TIME"))
}

fn decode(
    input: impl io::Read,
    slots: Slots,
    batches: &mpsc::Sender<io::Result<Batch>>,
) -> io::Result<()> {
    // The decoder has a larger buffer of its own, which is filled past this one.
    let mut input = BufReader::with_capacity(PREAMBLE_BYTES_MAX, input);
    // Empty lines keep the connection alive; `$EOF:mark` comes before the data.
    let mut preamble = input.by_ref().take(PREAMBLE_BYTES_MAX as u64);
    preamble.skip_until(b'$')?;
    preamble.skip_until(b'\n')?;
    let mut decoder = rdb::Decoder::new(&mut input, slots)?;
    loop {
        let batch = decoder.batch()?;
        let is_last = batch.is_last;
        if batches.blocking_send(Ok(batch)).is_err() || is_last {
            return Ok(());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::{has_right_size, is_forked};

    #[test]
    fn only_a_server_of_middle_size_without_a_child_forks() {
        let forks = |info: &str| {
            let info = info.replace(' ', "\r\n");
            has_right_size(&info, 1_000_000_000) && !is_forked(&info)
        };
        assert!(forks("used_memory:50000000 rdb_bgsave_in_progress:0"));
        for info in [
            "",
            "used_memory:1000000",
            "used_memory:1000000001",
            "used_memory:50000000 used_memory_rss:2000000000",
            "used_memory:50000000 aof_rewrite_in_progress:1",
            "used_memory:50000000 slave0:port=1,state=wait_bgsave,offset=0",
        ] {
            assert!(!forks(info), "{info}");
        }
    }
}
