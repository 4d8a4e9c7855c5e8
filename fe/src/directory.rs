//! The list of products, and the addresses of their dashboards.
//!
//! The table is read again when it is older than [`FRESH`], when a request names an unknown
//! product, and when a dashboard cannot be reached at its listed address. One read runs at a time,
//! in its own task. Callers wait at most `WAIT_MAX` and then use the previous table, so a
//! coordinator that hangs causes only a short delay.

use std::collections::BTreeMap;
use std::fmt;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use codis_coordinator::Shared;
use codis_core::model::Topom;
use codis_core::{json, paths};
use tokio::sync::watch;
use tokio::time::Instant;

use super::list::{self, List};
use super::serve::Counters;

/// The age at which the table is read again.
pub(crate) const FRESH: Duration = Duration::from_secs(5);
/// The least time between two reads for unknown names, which limits the coordinator's load.
const MISS_PAUSE: Duration = Duration::from_millis(200);
/// How long a caller waits for a read.
const WAIT_MAX: Duration = Duration::from_secs(1);

/// Where the products are listed.
#[derive(Clone)]
pub(crate) enum Source {
    /// A file in the form that `codis-admin --dashboard-list` prints.
    File(PathBuf),
    /// A coordinator.
    Store {
        /// The coordinator.
        store: Shared,
        /// Its kind and addresses, for the log.
        shown: String,
    },
}

impl fmt::Display for Source {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File(file) => write!(f, "{}", file.display()),
            Self::Store { shown, .. } => f.write_str(shown),
        }
    }
}

/// Products by name, with the addresses of their dashboards: empty while there is none.
pub(crate) type Dashboards = BTreeMap<String, String>;

#[derive(Default)]
struct Table {
    dashboards: Arc<Dashboards>,
    /// When the read that produced the table began.
    read_at: Option<Instant>,
    /// When the last read began, whether or not it succeeded.
    tried_at: Option<Instant>,
    /// Why the last read failed.
    trouble: Option<String>,
    /// What is wrong with single entries of the file.
    doubts: Vec<String>,
    /// The read in progress: when it began, and a channel that closes when it ends.
    reading: Option<(Instant, watch::Receiver<()>)>,
}

/// The table of products.
pub(crate) struct Directory {
    source: Source,
    counters: Counters,
    table: Mutex<Table>,
}

impl Directory {
    /// Creates an empty table.
    pub(crate) fn new(source: Source, counters: Counters) -> Self {
        Self {
            source,
            counters,
            table: Mutex::default(),
        }
    }

    /// All products, sorted.
    pub(crate) async fn names(self: &Arc<Self>) -> Vec<String> {
        if self.age().is_none_or(|age| age >= FRESH) {
            self.refresh().await;
        }
        self.table().dashboards.keys().cloned().collect()
    }

    /// The address of a product's dashboard, empty when it has none; `None` for no such product.
    pub(crate) async fn find(self: &Arc<Self>, name: &str) -> Option<String> {
        let known = |directory: &Self| directory.table().dashboards.get(name).cloned();
        let found = known(self).filter(|addr| !addr.is_empty());
        match self.age() {
            Some(age) if age < FRESH && found.is_some() => return found,
            _ => self.refresh_soon().await,
        }
        known(self)
    }

    /// Reads the address again, after a dashboard was unreachable at the listed one.
    pub(crate) async fn find_again(self: &Arc<Self>, name: &str) -> Option<String> {
        self.refresh_soon().await;
        self.table().dashboards.get(name).cloned()
    }

    /// Checks that the table has been read at least once.
    ///
    /// # Errors
    /// The reason why it has not.
    pub(crate) fn readiness(&self) -> Result<(), String> {
        let table = self.table();
        if table.read_at.is_some() {
            return Ok(());
        }
        let why = table.trouble.as_deref().unwrap_or("not read yet");
        Err(format!("the list of products: {why}"))
    }

    /// Like [`Self::readiness`], and reads the table again until that succeeds. A load balancer
    /// sends no request that would.
    pub(crate) fn probe(self: &Arc<Self>) -> Result<(), String> {
        self.readiness().inspect_err(|_| drop(self.reading()))
    }

    /// Reads the table, no sooner than `MISS_PAUSE` after the last read began.
    async fn refresh_soon(self: &Arc<Self>) {
        let tried = self.table().tried_at;
        let left = tried.map_or(Duration::ZERO, |at| MISS_PAUSE.saturating_sub(at.elapsed()));
        tokio::time::sleep(left).await;
        self.refresh().await;
    }

    /// Reads the table, or joins the read in progress. Waits until at most `WAIT_MAX` after the
    /// read began, so that a read that hangs delays only its first callers.
    pub(crate) async fn refresh(self: &Arc<Self>) {
        let (began, mut reading) = self.reading();
        let left = WAIT_MAX.saturating_sub(began.elapsed());
        // The sender is dropped when the read succeeds or fails.
        let ended = async { while reading.changed().await.is_ok() {} };
        let _ = tokio::time::timeout(left, ended).await;
    }

    /// Returns the read in progress and when it began. Starts one if there is none.
    fn reading(self: &Arc<Self>) -> (Instant, watch::Receiver<()>) {
        let mut table = self.table();
        if let Some(reading) = &table.reading {
            return reading.clone();
        }
        let (end, ended) = watch::channel(());
        let began = Instant::now();
        let reading = (began, ended);
        table.reading = Some(reading.clone());
        table.tried_at = Some(began);
        drop(table);
        let directory = self.clone();
        tokio::spawn(async move {
            let read = read(&directory.source, &directory.dashboards()).await;
            directory.handle_read(began, read);
            drop(end);
        });
        reading
    }

    fn handle_read(&self, began: Instant, read: anyhow::Result<List>) {
        let mut table = self.table();
        table.reading = None;
        match read {
            Ok(List { dashboards, doubts }) => {
                if table.trouble.take().is_some() {
                    tracing::info!(products = %self.source, "list of clusters is readable again");
                }
                // The file is read every few seconds, so only changes are logged.
                if table.doubts != doubts {
                    for doubt in &doubts {
                        tracing::warn!("{}: {doubt}", self.source);
                    }
                    table.doubts = doubts;
                }
                table.dashboards = Arc::new(dashboards);
                table.read_at = Some(began);
                self.counters.list_reads.inc();
            }
            Err(error) => {
                let trouble = format!("{error:#}");
                // It is retried every few seconds, so only changes are logged.
                if table.trouble.as_ref() != Some(&trouble) {
                    let kept = table.dashboards.len();
                    tracing::warn!(
                        kept,
                        "cannot read the list of clusters, using the last one: {trouble}"
                    );
                }
                table.trouble = Some(trouble);
                self.counters.list_reads_failed.inc();
            }
        }
    }

    /// The products that are known, without a read.
    pub(super) fn dashboards(&self) -> Arc<Dashboards> {
        self.table().dashboards.clone()
    }

    fn age(&self) -> Option<Duration> {
        Some(self.table().read_at?.elapsed())
    }

    fn table(&self) -> MutexGuard<'_, Table> {
        self.table.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl fmt::Debug for Directory {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Directory").finish_non_exhaustive()
    }
}

async fn read(source: &Source, last: &Dashboards) -> anyhow::Result<List> {
    match source {
        Source::File(file) => {
            let file = file.clone();
            tokio::task::spawn_blocking(move || list::load(&file)).await?
        }
        Source::Store { store, .. } => {
            let dashboards = of_store(store, last).await?;
            let doubts = Vec::new();
            Ok(List { dashboards, doubts })
        }
    }
}

/// A record that cannot be decoded keeps the address known so far: one broken product does not
/// affect the others.
async fn of_store(store: &Shared, last: &Dashboards) -> anyhow::Result<Dashboards> {
    let mut dashboards = Dashboards::new();
    for path in store.list(paths::ROOT).await? {
        let name = path.rsplit('/').next().unwrap_or_default();
        if paths::check_product_name(name).is_err() {
            continue;
        }
        let record = store.read(&paths::topom(name)).await?;
        let addr = match record.as_deref().map(json::decode::<Topom>) {
            None => String::new(),
            Some(Ok(topom)) => topom.admin_addr,
            Some(Err(error)) => {
                tracing::warn!(product = name, %error, "dashboard record is malformed");
                last.get(name).cloned().unwrap_or_default()
            }
        };
        dashboards.insert(name.to_owned(), addr);
    }
    Ok(dashboards)
}

#[cfg(test)]
mod tests {
    use codis_coordinator::Memory;

    use super::*;

    fn directory() -> Arc<Directory> {
        let source = Source::Store {
            store: Arc::new(Memory::new()),
            shown: "memory".to_owned(),
        };
        Arc::new(Directory::new(source, Counters::default()))
    }

    #[tokio::test(start_paused = true)]
    async fn the_table_is_read_again_when_it_is_stale() {
        let (directory, tick) = (directory(), Duration::from_millis(1));
        for (wait, reads) in [(Duration::ZERO, 1), (FRESH - tick, 1), (tick, 2)] {
            tokio::time::advance(wait).await;
            directory.names().await;
            assert_eq!(directory.counters.list_reads.get(), reads, "{wait:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn reads_for_unknown_names_are_paced() {
        let (directory, started) = (directory(), Instant::now());
        for pauses in 0..3 {
            assert_eq!(directory.find("unknown").await, None);
            assert_eq!(started.elapsed(), MISS_PAUSE * pauses);
        }
        assert_eq!(directory.counters.list_reads.get(), 3);
    }

    #[tokio::test(start_paused = true)]
    async fn a_read_that_hangs_delays_only_its_first_callers() {
        let (directory, started) = (directory(), Instant::now());
        let (_in_progress, ended) = watch::channel(());
        directory.table().reading = Some((started, ended));
        for _ in 0..2 {
            directory.refresh().await;
            assert_eq!(started.elapsed(), WAIT_MAX);
        }
    }
}
