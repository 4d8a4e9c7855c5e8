//! Jodis: a record by which clients find this proxy, for as long as it serves them.
//!
//! The record is created when the proxy goes online and removed first when the proxy stops. If the
//! process dies, it expires after `jodis_timeout`. It is recreated whenever it is lost.
//!
//! The token in its path makes it unique to this proxy, with two exceptions. After a restart the
//! previous run's record may still exist: it is replaced, whereas Codis 3.2 waits for it to expire.
//! And two proxies may have the same token, which is derived from hardware and listening addresses:
//! the second leaves the first one's record alone and logs the conflict.
//!
//! The same record can also be created for twemproxy clients, at a path that contains the address.

use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use anyhow::{Context, ensure};
use codis_coordinator::{Ephemeral, Error, Shared};
use codis_core::backoff::Backoff;
use codis_core::model::{self, Jodis};
use codis_core::{json, paths};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout_at};

use crate::settings::Settings;

/// The first delay after a failure; it doubles up to [`PAUSE_MAX`].
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(30);
/// A record that is lost sooner than this is recreated only after a delay.
const CALM: Duration = Duration::from_secs(1);
/// How long shutdown waits for the record to be removed.
const LEAVE_MAX: Duration = Duration::from_secs(3);
/// How many attempts are made on a concurrently changed record before backing off.
const TRIES: u32 = 3;
/// The timeout used if `jodis_timeout` is zero.
const TIMEOUT_DEFAULT: Duration = Duration::from_secs(5);

/// Returns the path of the record, if registration is configured.
pub(crate) fn path(settings: &Settings, token: &str) -> Option<String> {
    let product = &settings.product_name;
    let path = if settings.jodis_compatible {
        paths::jodis_compatible(product, token)
    } else {
        paths::jodis(product, token)
    };
    (!settings.jodis_addr.is_empty()).then_some(path)
}

/// Returns the path that twemproxy clients read, if that registration is configured.
fn twemproxy_path(settings: &Settings, addr: &str) -> anyhow::Result<Option<String>> {
    let cluster = &settings.jodis_twemproxy;
    if cluster.is_empty() {
        return Ok(None);
    }
    ensure!(
        !addr.contains('/'),
        "jodis_twemproxy needs a TCP address that clients reach: set proxy_addr, or --host-proxy"
    );
    Ok(Some(format!("/redis/proxy/{cluster}/{addr}")))
}

/// The registration of a proxy; empty if it is not configured.
#[derive(Debug, Default)]
pub struct Registration(Vec<Record>);

/// A record of this proxy, and the task that maintains it.
#[derive(Debug)]
struct Record {
    store: Shared,
    path: String,
    own: Jodis,
    leaving: watch::Sender<bool>,
    is_withdrawn: watch::Sender<bool>,
    task: Mutex<Option<JoinHandle<()>>>,
}

impl Registration {
    /// Prepares the configured registration, without contacting the coordinator.
    ///
    /// # Errors
    /// The address or the credentials are not valid.
    pub async fn prepare(settings: &Settings, proxy: &model::Proxy) -> anyhow::Result<Self> {
        let Some(path) = path(settings, &proxy.token) else {
            return Ok(Self::default());
        };
        let session = match settings.jodis_timeout.duration() {
            Duration::ZERO => TIMEOUT_DEFAULT,
            set => set,
        };
        let (name, addr) = (&settings.jodis_name, &settings.jodis_addr);
        let store = codis_coordinator::open_with(name, addr, &settings.jodis_auth, session).await;
        let store = store.context("jodis_name, jodis_addr and jodis_auth")?;
        let twemproxy = twemproxy_path(settings, &proxy.proxy_addr)?;
        let record = |path| Record {
            store: store.clone(),
            path,
            own: Jodis {
                addr: proxy.proxy_addr.clone(),
                admin: proxy.admin_addr.clone(),
                start: proxy.start_time.clone(),
                state: Jodis::ONLINE.to_owned(),
                token: proxy.token.clone(),
            },
            leaving: watch::Sender::new(false),
            is_withdrawn: watch::Sender::new(false),
            task: Mutex::default(),
        };
        Ok(Self(
            std::iter::once(path).chain(twemproxy).map(record).collect(),
        ))
    }

    /// Starts the registration, at most once. It lasts until [`Registration::leave`].
    pub fn start(&self) {
        self.0.iter().for_each(Record::start);
    }

    /// Removes the records for a time, or creates them again.
    pub(super) fn withdraw(&self, is_withdrawn: bool) {
        for record in &self.0 {
            record.is_withdrawn.send_replace(is_withdrawn);
        }
    }

    /// Removes the records, and returns when they are gone or cannot be removed in time.
    pub async fn leave(&self) {
        let deadline = Instant::now() + LEAVE_MAX;
        for record in &self.0 {
            record.leaving.send_replace(true);
        }
        for record in &self.0 {
            record.left(deadline).await;
        }
    }
}

impl Record {
    fn start(&self) {
        let mut task = self.task();
        if task.is_none() && !*self.leaving.borrow() {
            let registrar = Registrar {
                store: self.store.clone(),
                path: self.path.clone(),
                value: json::encode(&self.own),
                own: self.own.clone(),
                was_held: false,
            };
            *task = Some(tokio::spawn(
                registrar.run(self.leaving.subscribe(), self.is_withdrawn.subscribe()),
            ));
        }
    }

    async fn left(&self, deadline: Instant) {
        let task = self.task().take();
        if let Some(task) = task
            && timeout_at(deadline, task).await.is_err()
        {
            tracing::warn!(
                path = self.path,
                "jodis record not removed within {LEAVE_MAX:?}: it expires after jodis_timeout"
            );
        }
    }

    /// Locks the registration task. Hold the lock briefly, and never across an await.
    fn task(&self) -> MutexGuard<'_, Option<JoinHandle<()>>> {
        self.task.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Maintains one record.
struct Registrar {
    store: Shared,
    path: String,
    own: Jodis,
    value: Vec<u8>,
    /// Whether this process has had the record before.
    was_held: bool,
}

impl Registrar {
    async fn run(
        mut self,
        mut leaving: watch::Receiver<bool>,
        mut is_withdrawn: watch::Receiver<bool>,
    ) {
        let seed = self.path.bytes().fold(1, |seed: u64, byte| {
            seed.wrapping_mul(31).wrapping_add(u64::from(byte))
        });
        let mut backoff = Backoff::new(PAUSE_MIN, PAUSE_MAX, seed);
        loop {
            tokio::select! {
                biased;
                _ = is_withdrawn.wait_for(|it| !it) => {}
                () = unregistered(&mut leaving) => return,
            }
            // Never cancelled midway: a created record must be known, so that it can be removed.
            match self.register().await {
                Ok(record) => {
                    let began = Instant::now();
                    self.was_held = true;
                    tracing::info!(path = self.path, "registered with jodis");
                    let reason = tokio::select! {
                        biased;
                        () = unregistered(&mut leaving) => return self.remove(record).await,
                        () = unregistered(&mut is_withdrawn) => {
                            self.remove(record).await;
                            continue;
                        }
                        reason = record.lost() => reason,
                    };
                    tracing::warn!(path = self.path, "jodis record lost: {reason}");
                    if began.elapsed() >= CALM {
                        backoff.reset();
                        continue;
                    }
                }
                Err(error) => tracing::warn!("cannot register with jodis: {error}"),
            }
            tokio::select! {
                () = tokio::time::sleep(backoff.next_delay()) => {}
                () = unregistered(&mut leaving) => return,
            }
        }
    }

    async fn register(&self) -> Result<Ephemeral, Failure> {
        let (path, value) = (&self.path, &self.value);
        let mut last = Error::Changed { path: path.clone() };
        for _ in 0..TRIES {
            match self.store.create_ephemeral(path, value, None).await {
                Err(Error::Exists { .. }) => {}
                outcome => return Ok(outcome?),
            }
            let Some(found) = self.store.read(path).await? else {
                continue;
            };
            self.check_replaceable(&found)?;
            tracing::info!(path, "replacing the jodis record of an earlier run");
            let replaced = self.store.create_ephemeral(path, value, Some(&found));
            match replaced.await {
                Err(error @ (Error::Changed { .. } | Error::Exists { .. })) => last = error,
                outcome => return Ok(outcome?),
            }
        }
        Err(last.into())
    }

    /// Checks whether an existing record may be replaced. One with this proxy's token and addresses
    /// belongs to an earlier run or, if this process has held the record, to its successor.
    fn check_replaceable(&self, found: &[u8]) -> Result<(), Failure> {
        let own = &self.own;
        let Ok(record) = json::decode::<Jodis>(found) else {
            return Ok(());
        };
        if found == self.value || record.token != own.token {
            return Ok(());
        }
        let path = self.path.clone();
        if record.addr != own.addr || record.admin != own.admin {
            Err(Failure::Twin(path, record.addr))
        } else if self.was_held {
            Err(Failure::Successor(path))
        } else {
            Ok(())
        }
    }

    async fn remove(&self, record: Ephemeral) {
        match record.remove().await {
            Ok(()) => tracing::info!(path = self.path, "jodis record removed"),
            Err(error) => tracing::warn!(
                "cannot remove the jodis record, it expires after jodis_timeout: {error}"
            ),
        }
    }
}

/// Waits until the proxy unregisters.
async fn unregistered(leaving: &mut watch::Receiver<bool>) {
    let _ = leaving.wait_for(|leave| *leave).await;
}

/// Why the record was not created.
#[derive(Debug, thiserror::Error)]
enum Failure {
    #[error(transparent)]
    Store(#[from] Error),
    #[error(
        "{0} belongs to another proxy with the same token, at {1}: change proxy_addr or admin_addr \
         of one of them, or stop it"
    )]
    Twin(String, String),
    #[error("{0} belongs to a newer process of this proxy: stop one of the two")]
    Successor(String),
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use codis_coordinator::{Coordinator, Memory};

    use super::*;

    fn registrar(store: &Memory, start: &str, addr: &str) -> Registrar {
        let own = Jodis {
            addr: addr.to_owned(),
            admin: "a:2".to_owned(),
            start: start.to_owned(),
            state: Jodis::ONLINE.to_owned(),
            token: "t".to_owned(),
        };
        Registrar {
            store: Arc::new(store.clone()),
            path: paths::jodis("p", "t"),
            value: json::encode(&own),
            own,
            was_held: false,
        }
    }

    #[test]
    fn the_path_follows_the_settings() {
        let mut settings = Settings {
            product_name: "p".to_owned(),
            ..Settings::default()
        };
        assert_eq!(path(&settings, "t"), None);
        settings.jodis_addr = "h:1".to_owned();
        assert_eq!(path(&settings, "t").as_deref(), Some("/jodis/p/proxy-t"));
        settings.jodis_compatible = true;
        let old = "/zk/codis/db_p/proxy/t";
        assert_eq!(path(&settings, "t").as_deref(), Some(old));
    }

    #[test]
    fn clients_of_twemproxy_find_an_address() {
        let mut settings = Settings::default();
        assert_eq!(twemproxy_path(&settings, "h:1").unwrap(), None);
        settings.jodis_twemproxy = "icd".to_owned();
        let path = twemproxy_path(&settings, "h:1").unwrap();
        assert_eq!(path.as_deref(), Some("/redis/proxy/icd/h:1"));
        assert!(twemproxy_path(&settings, "/run/proxy.sock").is_err());
    }

    #[tokio::test]
    async fn an_earlier_run_is_replaced_and_a_later_one_is_not() {
        let store = Memory::new();
        let first = registrar(&store, "1", "a:1");
        let _left_by_a_crash = first.register().await.unwrap();
        let mut second = registrar(&store, "2", "a:1");
        let held = second.register().await.unwrap();
        second.was_held = true;
        let _again = second.register().await.expect("its own is made again");
        let _later = registrar(&store, "3", "a:1").register().await.unwrap();
        assert!(!held.lost().await.is_empty());
        let refused = second.register().await.unwrap_err();
        assert!(matches!(refused, Failure::Successor(_)), "{refused}");
    }

    #[tokio::test]
    async fn a_twin_is_left_alone_and_damage_is_not() {
        let store = Memory::new();
        let other = registrar(&store, "1", "b:1").register().await.unwrap();
        let own = registrar(&store, "2", "a:1");
        let told = own.register().await.unwrap_err().to_string();
        assert!(told.contains("at b:1"), "{told}");
        store.update(other.path(), b"{broken").await.unwrap();
        own.register().await.unwrap();
    }

    #[tokio::test(start_paused = true)]
    async fn a_lost_record_is_recreated_and_a_withdrawn_one_is_not() {
        let (store, tick) = (Memory::new(), Duration::from_millis(1));
        let own = registrar(&store, "1", "a:1");
        let (path, (_leave, leaving)) = (own.path.clone(), watch::channel(false));
        let (withdraw, is_withdrawn) = watch::channel(false);
        tokio::spawn(own.run(leaving, is_withdrawn));
        let exists_after = async |wait: Duration| {
            tokio::time::sleep(wait).await;
            store.read(&path).await.unwrap().is_some()
        };
        assert!(exists_after(CALM).await);
        store.delete(&path).await.unwrap();
        assert!(exists_after(tick).await);
        // Jitter shortens each delay by less than a half.
        for delay in [PAUSE_MIN, PAUSE_MIN * 2, PAUSE_MIN * 4] {
            store.delete(&path).await.unwrap();
            let lost = Instant::now();
            assert!(!exists_after(delay / 2).await, "{delay:?}");
            while !exists_after(tick).await {
                assert!(lost.elapsed() <= delay, "{delay:?}");
            }
        }
        withdraw.send_replace(true);
        assert!(!exists_after(PAUSE_MAX).await);
        withdraw.send_replace(false);
        assert!(exists_after(tick).await);
    }

    #[tokio::test(start_paused = true)]
    async fn records_that_hang_share_one_deadline_at_shutdown() {
        let hanging = || {
            let own = registrar(&Memory::new(), "1", "a:1");
            Record {
                store: own.store,
                path: own.path,
                own: own.own,
                leaving: watch::Sender::new(false),
                is_withdrawn: watch::Sender::new(false),
                task: Mutex::new(Some(tokio::spawn(std::future::pending()))),
            }
        };
        let started = Instant::now();
        Registration(vec![hanging(), hanging()]).leave().await;
        assert_eq!(started.elapsed(), LEAVE_MAX);
    }
}
