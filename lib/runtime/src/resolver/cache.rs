//! The addresses of names for all connections of this process.
//!
//! A name keeps its last addresses, so a failed resolver cuts off no peer that has stayed.

use std::collections::BTreeMap;
use std::io;
use std::net::IpAddr;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, timeout};

use super::{LookUp, PAUSE, Resolver, System};

/// How long a connection waits for the resolver if the name has had addresses.
const REFRESH_MAX: Duration = Duration::from_millis(100);
/// The most names that keep their addresses.
const NAMES_MAX: usize = 8192;
/// The capacity of the queue of requests.
const REQUESTS_LEN: usize = 4096;

/// The cache has its own thread, because a process may have several runtimes.
static CACHE: LazyLock<Cache> = LazyLock::new(|| {
    let (cache, serving) = Cache::new(Arc::new(System));
    let thread = std::thread::Builder::new().name("resolver".to_owned());
    let spawned = thread.spawn(|| {
        let mut builder = tokio::runtime::Builder::new_current_thread();
        builder.enable_time().build().map(|it| it.block_on(serving))
    });
    if let Err(error) = spawned {
        tracing::error!(%error, "cannot start the resolver: no host name will resolve");
    }
    cache
});

/// Returns the addresses of a host, the preferred one first.
///
/// # Errors
/// The name does not resolve, and never has.
pub async fn resolve(host: &str) -> io::Result<Vec<IpAddr>> {
    match host.parse() {
        Ok(ip) => Ok(vec![ip]),
        Err(_) => CACHE.resolve(host).await,
    }
}

/// Resolves a name in the background, so that it is known before a connection needs it.
pub fn prefetch(host: &str) {
    if host.parse::<IpAddr>().is_err() {
        drop(CACHE.request(host));
    }
}

/// The last addresses of a name, and the result of the next lookup if they may be outdated.
type Reply = (Vec<IpAddr>, Option<oneshot::Receiver<Vec<IpAddr>>>);

#[derive(Debug)]
pub(super) struct Cache(mpsc::Sender<(String, oneshot::Sender<Reply>)>);

#[derive(Default)]
struct Entry {
    addresses: Vec<IpAddr>,
    answered: Option<Instant>,
    waiters: Vec<oneshot::Sender<Vec<IpAddr>>>,
}

impl Cache {
    /// Returns the cache, and the future that serves it until it is dropped.
    pub(super) fn new(source: Arc<dyn LookUp>) -> (Self, impl Future<Output = ()>) {
        let (requests, received) = mpsc::channel(REQUESTS_LEN);
        (Self(requests), serve(source, received))
    }

    fn request(&self, host: &str) -> oneshot::Receiver<Reply> {
        let (reply, replied) = oneshot::channel();
        // A request that does not fit is dropped, which fails it.
        let _ = self.0.try_send((host.to_ascii_lowercase(), reply));
        replied
    }

    pub(super) async fn resolve(&self, host: &str) -> io::Result<Vec<IpAddr>> {
        let (last, next) = self.request(host).await.unwrap_or_default();
        let found = match next {
            None => last,
            Some(next) if last.is_empty() => next.await.unwrap_or_default(),
            Some(next) => {
                let next = timeout(REFRESH_MAX, next).await;
                next.ok().and_then(Result::ok).unwrap_or(last)
            }
        };
        if found.is_empty() {
            let text = format!("failed to lookup address information for `{host}`");
            return Err(io::Error::other(text));
        }
        Ok(found)
    }
}

async fn serve(
    source: Arc<dyn LookUp>,
    mut requests: mpsc::Receiver<(String, oneshot::Sender<Reply>)>,
) {
    let (mut resolver, mut answers) = Resolver::new(source);
    let mut entries: BTreeMap<String, Entry> = BTreeMap::new();
    loop {
        tokio::select! {
            request = requests.recv() => {
                let Some((host, reply)) = request else { return };
                if entries.len() >= NAMES_MAX {
                    entries.retain(|_, it| !it.waiters.is_empty());
                }
                let entry = entries.entry(host.clone()).or_default();
                let is_fresh = entry.answered.is_some_and(|at| at.elapsed() < PAUSE);
                let next = (!is_fresh && resolver.resolve(&host)).then(|| {
                    let (waiter, next) = oneshot::channel();
                    entry.waiters.push(waiter);
                    next
                });
                let _ = reply.send((entry.addresses.clone(), next));
            }
            Some(answer) = answers.recv() => {
                resolver.answered(&answer);
                let entry = entries.entry(answer.host).or_default();
                entry.answered = Some(Instant::now());
                if !answer.answers.is_empty() {
                    entry.addresses = answer.answers;
                }
                for waiter in entry.waiters.drain(..) {
                    let _ = waiter.send(entry.addresses.clone());
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use super::*;

    #[derive(Debug, Default)]
    struct Zone(Mutex<Option<IpAddr>>);

    impl LookUp for Zone {
        fn look_up(&self, _: &str) -> io::Result<Vec<IpAddr>> {
            let ip = self.0.lock().unwrap().ok_or(io::ErrorKind::NotFound)?;
            Ok(vec![ip])
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_name_follows_its_address_and_survives_the_resolver() {
        let zone = Arc::new(Zone::default());
        let (cache, serving) = Cache::new(zone.clone());
        tokio::spawn(serving);
        let after = async |published: Option<&str>| {
            *zone.0.lock().unwrap() = published.map(|it| it.parse().unwrap());
            tokio::time::sleep(2 * PAUSE).await;
            let found = cache.resolve("DB").await;
            found.map_or(String::new(), |it| it[0].to_string())
        };
        assert_eq!(after(None).await, "");
        assert_eq!(after(Some("10.0.0.1")).await, "10.0.0.1");
        assert_eq!(after(None).await, "10.0.0.1");
        assert_eq!(after(Some("10.0.0.2")).await, "10.0.0.2");
    }
}
