//! The audit log's file: one line of JSON per entry, rotated by size.
//!
//! One thread writes, from a bounded queue. If the disk hangs until the queue is full, further
//! lines are dropped and counted, and a `gap` line precedes the next line that is written.

use std::fs::{self, File};
use std::io::{self, Read as _, Seek as _, SeekFrom, Write as _};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::mpsc::{self, Receiver, SyncSender, TrySendError};
use std::thread;
use std::time::Duration;

use codis_runtime::host;
use prometheus_client::metrics::counter::Counter;

/// The most lines that may wait for the disk.
const QUEUE_MAX: usize = 1024;
/// How many rotated files are kept. `FILE.1` is the newest.
const OLD_MAX: u32 = 4;
/// How long a flush may take.
const FLUSH_MAX: Duration = Duration::from_secs(2);
/// Only the owner and its group may read, because entries contain addresses.
const MODE: u32 = 0o640;

/// A handle to the writing thread.
#[derive(Debug)]
pub(crate) struct Writer {
    queue: SyncSender<Message>,
    lost: Counter,
}

enum Message {
    Line(String),
    Flush(SyncSender<()>),
}

impl Writer {
    /// Creates the directory, opens the file, and starts the thread.
    ///
    /// # Errors
    /// The file cannot be opened or the thread cannot be started.
    pub(super) fn open(path: &Path, bytes_max: u64, lost: Counter) -> io::Result<Self> {
        let log = Log::open(path, bytes_max).map_err(|error| {
            let text = format!(
                "audit_log {}: {error}; name a file that this user may write",
                path.display()
            );
            io::Error::new(error.kind(), text)
        })?;
        let (queue, lines) = mpsc::sync_channel(QUEUE_MAX);
        let counted = lost.clone();
        thread::Builder::new()
            .name("audit".to_owned())
            .spawn(move || run(log, &lines, &counted))?;
        Ok(Self { queue, lost })
    }

    /// Queues a line; never waits.
    pub(super) fn write(&self, line: String) {
        match self.queue.try_send(Message::Line(line)) {
            Ok(()) => {}
            Err(TrySendError::Full(_) | TrySendError::Disconnected(_)) => {
                self.lost.inc();
            }
        }
    }

    /// Waits, for a bounded time, until the queued lines are written.
    pub(crate) fn flush(&self) {
        let (done, written) = mpsc::sync_channel(1);
        if self.queue.try_send(Message::Flush(done)).is_ok() {
            // A hung disk must not delay the exit of the process.
            let _ = written.recv_timeout(FLUSH_MAX);
        }
    }
}

/// Writes queued lines until all senders are dropped.
fn run(mut log: Log, lines: &Receiver<Message>, lost: &Counter) {
    let (mut told, mut well) = (lost.get(), true);
    while let Ok(message) = lines.recv() {
        let line = match message {
            Message::Line(line) => line,
            Message::Flush(done) => {
                // The caller may have timed out.
                let _ = done.send(());
                continue;
            }
        };
        let missing = lost.get() - told;
        let gap = (missing > 0).then(|| {
            let at = host::now_rfc3339();
            format!("{{\"at\":\"{at}\",\"kind\":\"gap\",\"lost\":{missing}}}")
        });
        let written = gap
            .iter()
            .chain([&line])
            .try_for_each(|line| log.write(line));
        match written {
            Ok(()) => {
                told += missing;
                if !well {
                    tracing::info!(path = %log.path.display(), "audit log is writable again");
                }
                well = true;
            }
            Err(error) => {
                lost.inc();
                if well {
                    let path = log.path.display();
                    tracing::error!(%path, %error, "cannot write the audit log; entries are lost");
                }
                well = false;
            }
        }
    }
}

/// The file and its size.
struct Log {
    path: PathBuf,
    bytes_max: u64,
    file: File,
    size: u64,
}

impl Log {
    fn open(path: &Path, bytes_max: u64) -> io::Result<Self> {
        if let Some(folder) = path
            .parent()
            .filter(|folder| !folder.as_os_str().is_empty())
        {
            fs::create_dir_all(folder)?;
        }
        let (file, size) = open(path)?;
        Ok(Self {
            path: path.to_owned(),
            bytes_max,
            file,
            size,
        })
    }

    fn write(&mut self, line: &str) -> io::Result<()> {
        self.follow()?;
        let len = line.len() as u64 + 1;
        if self.size > 0 && self.size + len > self.bytes_max {
            self.rotate()?;
        }
        self.file.write_all(format!("{line}\n").as_bytes())?;
        self.size += len;
        Ok(())
    }

    /// Reopens the file if another program has moved or removed it.
    fn follow(&mut self) -> io::Result<()> {
        let held = self.file.metadata()?;
        let there = fs::metadata(&self.path);
        let same = there.is_ok_and(|there| (there.dev(), there.ino()) == (held.dev(), held.ino()));
        if !same {
            (self.file, self.size) = open(&self.path)?;
        }
        Ok(())
    }

    fn rotate(&mut self) -> io::Result<()> {
        let old = |n: u32| PathBuf::from(format!("{}.{n}", self.path.display()));
        for n in (1..OLD_MAX).rev() {
            if let Err(error) = fs::rename(old(n), old(n + 1))
                && error.kind() != io::ErrorKind::NotFound
            {
                return Err(error);
            }
        }
        fs::rename(&self.path, old(1))?;
        (self.file, self.size) = open(&self.path)?;
        Ok(())
    }
}

/// Opens the file for appending. Terminates a line that a crash left incomplete, so that the next
/// entry starts on its own line.
fn open(path: &Path) -> io::Result<(File, u64)> {
    let mut file = File::options()
        .create(true)
        .read(true)
        .append(true)
        .mode(MODE)
        .open(path)?;
    let mut size = file.metadata()?.len();
    if size > 0 {
        let mut last = [0];
        file.seek(SeekFrom::End(-1))?;
        file.read_exact(&mut last)?;
        if last != *b"\n" {
            file.write_all(b"\n")?;
            size += 1;
        }
    }
    Ok((file, size))
}
