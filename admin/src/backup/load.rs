//! Loads a group up to a cut into a temporary server.
//!
//! That server is a replica of this process. So no key or field expires until it is promoted, and
//! it needs no file.

mod link;

use std::io::Write as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail, ensure};
use codis_backup::index::{File, Place, Point};
use codis_backup::log::{self, Chunk};
use codis_backup::replay::{Replay, Stop};
use codis_runtime::peer::{self, Peer};
use codis_transfer::KeyFilter;
use futures_util::StreamExt as _;
use link::{Closed, Link};
use redis::{Value, cmd};
use tokio_util::task::AbortOnDropHandle;

use super::reader::{self, Reader};
use super::spool;
use crate::import::files::{self, Loaded, private_folder};
use crate::import::sources::{self, Source};

const ANSWER_MAX: Duration = Duration::from_secs(30);
/// The start of a snapshot of Valkey 9 and later, whose hash fields can expire.
const VALKEY_9: &[u8] = b"VALKEY";
/// How long the last notifications of expired keys may take.
const NOTIFIED_MAX: Duration = Duration::from_secs(2);

/// A temporary server with the keys of one group.
pub(crate) struct Group {
    pub source: Source,
    /// Why some of its keys may differ from what the master had.
    pub doubt: Option<String>,
    /// The keys that have expired there, and the wanted ones among them.
    expired: Arc<[AtomicU64; 2]>,
    _counting: AbortOnDropHandle<()>,
}

/// What is loaded.
pub(crate) struct Loading<'a> {
    pub reader: &'a Reader<'a>,
    pub group: u32,
    pub place: &'a Place,
    /// Receives each number of bytes that is sent.
    pub progress: &'a dyn Fn(usize),
}

impl Loading<'_> {
    /// Checks the files, and loads them. `filter` selects the keys that count as expired.
    pub(super) async fn run(&self, filter: KeyFilter) -> anyhow::Result<Group> {
        let needed = self.reader.needed(self.group, self.place).await?;
        let name = format!("{}{}", self.reader.backup.prefix, needed[0].0.name);
        let mut doubt = None;
        let server = match needed[0].0.sha256.is_empty() {
            true => self.load_unchecked(&name, &needed).await?,
            false => self.replicate_to_any(&name, &needed, &mut doubt).await?,
        };
        let mut peer = Peer::connect_as(&server.addr, &server.login, ANSWER_MAX).await?;
        let failed = peer.info().await?.remove("unexpected_error_replies");
        if let Some(count) = failed.filter(|it| it != "0") {
            // A master also replicates the commands that a full Bloom filter has refused.
            let bloom: Vec<Value> = peer.call(cmd("COMMAND").arg("INFO").arg("BF.ADD")).await?;
            let has_unknown = server.log().contains("unknown command");
            ensure!(
                bloom != [Value::Nil] && !has_unknown,
                "{count} commands after {name} have failed in the temporary server. {}",
                files::ADVICE
            );
        }
        let expired = Arc::<[AtomicU64; 2]>::default();
        let _counting = count_expired(&server, filter, expired.clone()).await?;
        peer.call::<()>(cmd("CONFIG").arg(&["SET", "notify-keyspace-events", "Ex"]))
            .await?;
        peer.call::<()>(cmd("REPLICAOF").arg("NO").arg("ONE"))
            .await?;
        Ok(Group {
            source: Source::of_loaded(&name, server).await?,
            doubt,
            expired,
            _counting,
        })
    }

    /// A file that was saved by hand may be compressed, or have commands after its snapshot.
    async fn load_unchecked(&self, name: &str, needed: &[(File, u64)]) -> anyhow::Result<Loaded> {
        if let Some(folder) = self.reader.target.folder() {
            return files::load(&folder.join(name)).await;
        }
        let spool = spool::Spool::temporary(u64::MAX)?;
        let (mut file, path) = spool.file()?;
        let write = async |bytes: &[u8]| file.write_all(bytes).context("write to TMPDIR");
        reader::read_files(self.reader.folder(), needed, write).await?;
        files::load(&path).await
    }

    async fn replicate_to_any(
        &self,
        name: &str,
        needed: &[(File, u64)],
        doubt: &mut Option<String>,
    ) -> anyhow::Result<Loaded> {
        let folder = private_folder(&spool::temporary_dir(), "codis-restore-")?;
        let fill = async |server: &Loaded| match self.replicate(server, needed).await {
            Err(error) if error.is::<Closed>() => Ok(false),
            outcome => {
                *doubt = outcome?;
                Ok(true)
            }
        };
        match files::serve_with(folder, files::Format::Snapshot, name, fill).await {
            // Damage shows at the end of a file, which the server may not have reached.
            Err(error) if error.is::<files::Refused>() || error.is::<Stop>() => {
                let check = async |chunks: &[Chunk]| {
                    let needed = log::needed(chunks, self.group, self.place)?;
                    reader::check(self.reader.folder(), needed.iter().map(|it| &it.0)).await
                };
                self.reader.with_chunks(check).await.and(Err(error))
            }
            outcome => outcome,
        }
    }

    /// Returns [`Group::doubt`].
    async fn replicate(
        &self,
        server: &Loaded,
        needed: &[(File, u64)],
    ) -> anyhow::Result<Option<String>> {
        let (snapshot, stream) = needed.split_at(1);
        let mut link = Link::open(server, snapshot[0].1).await?;
        let mut magic = Vec::<u8>::new();
        let send = async |bytes: &[u8]| {
            magic.extend(bytes.iter().take(VALKEY_9.len() - magic.len()));
            (self.progress)(bytes.len());
            Ok(link.send(bytes).await?)
        };
        reader::read_files(self.reader.folder(), snapshot, send).await?;
        link.begin_stream();
        let (mut replay, mut commands) =
            (Replay::new(stream.iter().map(|it| it.1).sum()), Vec::new());
        let send = async |bytes: &[u8]| {
            (self.progress)(bytes.len());
            commands.clear();
            match replay.push(bytes, &mut commands) {
                Err(Stop::NeedsTimes) => {
                    replay.set_times(Box::pin(self.times()).await?);
                    replay.push(&[], &mut commands)?;
                }
                outcome => outcome?,
            }
            Ok(link.send(&commands).await?)
        };
        self.reader.stream((self.group, self.place), send).await?;
        if !replay.is_done() {
            bail!("the stream of group {} ends within a command", self.group);
        }
        link.finish().await?;
        let sorted = replay.sorted_from_fields().filter(|_| magic == VALKEY_9);
        Ok(sorted.map(|key| {
            format!(
                "SORT has stored keys from fields of hashes, last {}. If those fields have TTLs, \
             such keys may have expired values: sort them again.",
                key.escape_ascii()
            )
        }))
    }

    /// Returns the cuts as [`Replay::set_times`] takes them.
    async fn times(&self) -> anyhow::Result<Vec<(u64, i64)>> {
        let errors_ms = self.reader.backup.last.clock_errors_ms();
        let add = |times: &mut Vec<_>, cut: Point| {
            let earlier = cut
                .groups
                .get(&self.group)
                .filter(|it| it.base == self.place.base);
            let left = earlier.and_then(|it| self.place.offset.checked_sub(it.offset));
            let error_ms = cut.span.and_then(|it| errors_ms.get(it)).unwrap_or(&0);
            times.extend(left.map(|it| (it, cut.time_ms - error_ms)));
        };
        let mut times = self.reader.fold_cuts(add).await?;
        // Later writes have no cut, and a segment of version 0.4 has no time.
        let last = &self.reader.backup.last;
        if self.reader.reads_to_end && times.last().is_none_or(|(left, _)| *left > 0) {
            let written_ms = (last.lag_ms > 0).then(|| last.end_ms() + last.lag_ms);
            times.push((0, written_ms.unwrap_or_else(super::now_ms)));
        }
        Ok(times)
    }
}

async fn count_expired(
    server: &Loaded,
    filter: KeyFilter,
    counts: Arc<[AtomicU64; 2]>,
) -> anyhow::Result<AbortOnDropHandle<()>> {
    let mut subscription = peer::subscribe(&server.addr, &server.login, &[]).await?;
    subscription.psubscribe("__keyevent@*__:expired").await?;
    Ok(AbortOnDropHandle::new(tokio::spawn(async move {
        while let Some(event) = subscription.on_message().next().await {
            let db = event
                .get_channel_name()
                .trim_matches(|it: char| !it.is_ascii_digit());
            let is_wanted = db
                .parse()
                .is_ok_and(|db| filter(db, event.get_payload_bytes()));
            counts[0].fetch_add(1, Ordering::Relaxed);
            counts[1].fetch_add(is_wanted.into(), Ordering::Relaxed);
        }
    })))
}

impl Group {
    /// Returns a number in the server's `INFO`.
    pub(crate) async fn figure(&self, name: &str) -> anyhow::Result<u64> {
        let info = sources::info(&self.source.addr, &self.source.login).await?;
        Ok(info.get(name).and_then(|it| it.parse().ok()).unwrap_or(0))
    }

    /// Returns the number of wanted keys that have expired. A scan finds the last ones.
    pub(crate) async fn expired(&self) -> anyhow::Result<u64> {
        let (all, began) = (self.figure("expired_keys").await?, Instant::now());
        while self.expired[0].load(Ordering::Relaxed) < all && began.elapsed() < NOTIFIED_MAX {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        Ok(self.expired[1].load(Ordering::Relaxed))
    }
}
