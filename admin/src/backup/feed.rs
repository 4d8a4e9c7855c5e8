//! Records one snapshot of a group, and the stream after it, in the spool.

mod snapshot;
mod stream;

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufWriter, Write as _};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use anyhow::Context as _;
use codis_backup::history::{History, Reach};
use codis_backup::index::{Part, Tail};
use codis_core::api::Sources;
use codis_core::copy::Report;
use codis_runtime::peer::{Fields, Login, Peer};
use tokio::sync::{Semaphore, watch};
use tokio_util::task::AbortOnDropHandle;

use super::spool::{Piece, Spool};

const ANSWER_MAX: Duration = Duration::from_secs(3);
const BUFFER_BYTES: usize = 128 * 1024;

/// What all feeds share.
pub(crate) struct Shared {
    pub login: Login,
    pub spool: Spool,
    /// The servers of each group, as the dashboard has last named them.
    pub groups: watch::Sender<BTreeMap<u32, Sources>>,
    /// Limits the snapshots in progress.
    pub forks: Semaphore,
}

/// A recording, which ends when it is dropped.
pub(crate) struct Feed {
    reader: Arc<Reader>,
    _task: AbortOnDropHandle<()>,
}

struct Reader {
    shared: Arc<Shared>,
    group: u32,
    base: String,
    tape: Mutex<Tape>,
}

/// What was recorded.
#[derive(Default)]
pub(crate) struct Tape {
    /// `None` until the server has forked.
    pub history: Option<History>,
    /// The snapshot is complete.
    pub has_snapshot: bool,
    /// The snapshot is on its way to the target, so no segment may name it yet.
    pub awaits_upload: bool,
    /// The server and the file of a snapshot that is being received.
    pub receiving: Option<(String, File)>,
    /// Why the recording has ended.
    pub end: Option<String>,
    /// Why the stream is not being read; empty if it is.
    pub trouble: String,
    /// When the stream has last grown, or has waited for the spool.
    pub active_at: Option<Instant>,
    complete: Vec<Piece>,
    open: Option<(Piece, BufWriter<File>)>,
}

impl Feed {
    /// Takes a snapshot, or continues after `tail`. Later attempts prefer other servers.
    pub(super) fn start(
        shared: &Arc<Shared>,
        group: u32,
        tail: Option<Tail>,
        attempt: usize,
    ) -> io::Result<Self> {
        let (base, history) = match tail {
            Some(Tail { base, history, .. }) => (base, Some(history)),
            None => (format!("{:016x}", codis_runtime::identity::random()?), None),
        };
        let has_snapshot = history.is_some();
        let tape = Mutex::new(Tape {
            history,
            has_snapshot,
            active_at: Some(Instant::now()),
            ..Tape::default()
        });
        let reader = Arc::new(Reader {
            shared: shared.clone(),
            group,
            base,
            tape,
        });
        let own = reader.clone();
        let task = tokio::spawn(async move {
            let Err(error) = match has_snapshot {
                true => own.follow(None).await,
                false => own.record(attempt).await,
            };
            own.tape().end = Some(format!("{error:#}"));
        });
        Ok(Self {
            reader,
            _task: AbortOnDropHandle::new(task),
        })
    }

    pub(crate) fn base(&self) -> &str {
        &self.reader.base
    }

    pub(crate) fn tape(&self) -> MutexGuard<'_, Tape> {
        self.reader.tape()
    }

    /// Returns whether its files have this position.
    pub(crate) fn reach(&self, id: &str, offset: u64) -> Reach {
        let tape = self.tape();
        match tape.history.as_ref().map(|it| it.reach(id, offset)) {
            Some(Reach::Now) if tape.has_snapshot => Reach::Now,
            Some(Reach::Never) => Reach::Never,
            _ => Reach::Later,
        }
    }

    /// Returns its snapshot and the file of that, unless [`Self::seal`] has returned them.
    pub(crate) fn new_snapshot(&self) -> Option<(Part, PathBuf)> {
        let tape = self.tape();
        let snapshot = tape
            .complete
            .first()
            .filter(|piece| piece.part.keys.is_some())?;
        Some((snapshot.part.clone(), snapshot.path.to_path_buf()))
    }

    /// Returns the files since the last call, and where they end; `None` without a snapshot, or
    /// during its upload.
    pub(crate) fn seal(&self) -> io::Result<Option<(Vec<Piece>, Tail)>> {
        let mut tape = self.tape();
        let Some(history) = tape
            .history
            .clone()
            .filter(|_| tape.has_snapshot && !tape.awaits_upload)
        else {
            return Ok(None);
        };
        if let Some((piece, mut writer)) = tape.open.take() {
            writer.flush()?;
            tape.complete.push(piece);
        }
        tape.receiving = None;
        let base = self.base().to_owned();
        Ok(Some((
            std::mem::take(&mut tape.complete),
            Tail::new(base, history),
        )))
    }
}

/// A server's answer to `INFO`.
struct Probe {
    peer: Peer,
    fields: Fields,
    report: Report,
}

impl Probe {
    async fn of(mut peer: Peer) -> anyhow::Result<Self> {
        let fields = peer.info().await?;
        let report = Report::read(|name| fields.get(name).map(String::as_str));
        let report = report.filter(|_| fields.get("loading").is_none_or(|it| it == "0"));
        let report = report.with_context(|| format!("{} is loading its data", peer.addr()))?;
        Ok(Self {
            peer,
            fields,
            report,
        })
    }
}

impl Reader {
    fn tape(&self) -> MutexGuard<'_, Tape> {
        self.tape.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns true if the stream must wait. One that cannot be stored yet leaves half of the spool
    /// to the others.
    fn lacks_room(&self) -> bool {
        let spool = &self.shared.spool;
        spool.is_full() || (self.tape().awaits_upload && spool.is_half_full())
    }

    fn sources(&self) -> Sources {
        self.shared
            .groups
            .borrow()
            .get(&self.group)
            .cloned()
            .unwrap_or_default()
    }

    async fn probe(&self, addr: &str) -> anyhow::Result<Probe> {
        Probe::of(Peer::connect_as(addr, &self.shared.login, ANSWER_MAX).await?).await
    }

    /// Creates an empty file at this offset.
    fn piece(&self, offset: u64) -> io::Result<(Piece, File)> {
        let (file, path) = self.shared.spool.file()?;
        let part = Part::new(self.group, self.base.clone(), offset);
        Ok((
            Piece {
                path,
                part,
                digest: None,
                charge: self.shared.spool.charge(),
            },
            file,
        ))
    }

    /// Records the next bytes of the stream.
    fn append(&self, bytes: &[u8]) -> io::Result<()> {
        let tape = &mut *self.tape();
        let Some(history) = tape.history.as_mut().filter(|_| !bytes.is_empty()) else {
            return Ok(());
        };
        let (piece, writer) = match &mut tape.open {
            Some(open) => open,
            none => {
                let (piece, file) = self.piece(history.offset)?;
                none.insert((piece, BufWriter::with_capacity(BUFFER_BYTES, file)))
            }
        };
        if let Err(error) = writer.write_all(bytes) {
            // The file has an unknown part of these bytes.
            history.offset = piece.part.start;
            tape.open = None;
            return Err(error);
        }
        history.offset += bytes.len() as u64;
        piece.part.end = history.offset;
        tape.active_at = Some(Instant::now());
        piece.charge.add(bytes.len() as u64);
        Ok(())
    }
}
