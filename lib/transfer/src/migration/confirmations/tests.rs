use std::collections::BTreeSet;
use std::sync::atomic::{AtomicUsize, Ordering};

use codis_core::pins::Pins;
use codis_runtime::peer::Login;
use tokio::net::TcpListener;
use tokio::task::JoinSet;

use super::*;
use crate::fence::Names;
use crate::migration::Copying;
use crate::pace::Limits;

/// A product that counts how often its replicas are looked up.
#[derive(Debug, Default)]
struct Counting {
    copying: Copying,
    replicas: Mutex<Vec<String>>,
    lookups: AtomicUsize,
}

impl Product for Counting {
    fn required_replicas(&self, _: &str) -> Vec<String> {
        self.lookups.fetch_add(1, Ordering::Relaxed);
        lock(&self.replicas).clone()
    }
    fn copying(&self) -> &Copying {
        &self.copying
    }
    fn spawn(&self, _: impl Future<Output = ()> + Send + 'static) {}
    fn pins(&self) -> Pins {
        Pins::default()
    }
    fn limits(&self) -> Limits {
        Limits::default()
    }
    fn accepted(&self) -> crate::Accepted {
        crate::Accepted::All
    }
    fn allows_eviction(&self) -> bool {
        false
    }
    fn other_servers(&self, _: &str) -> Vec<String> {
        Vec::new()
    }
    fn serves_slots(&self, _: &str) -> bool {
        true
    }
    fn may_have_aof(&self, _: &str) -> bool {
        false
    }
    fn leaving(&self, _: &str) -> Option<usize> {
        None
    }
    fn pending(&self) -> usize {
        0
    }
    fn is_migrating(&self, _: SlotId) -> bool {
        true
    }
    async fn stop_reason(&self, _: &str) -> Option<String> {
        None
    }
    fn stop(&self, _: &str, _: &Obstacle) {}
    async fn kept(
        &self,
        _: &mut Witness,
        _: &str,
        _: &BTreeSet<SlotId>,
    ) -> BTreeMap<SlotId, String> {
        BTreeMap::new()
    }
    fn explain(&self, _: &str, _: &Unconfirmed) -> String {
        String::new()
    }
}

#[tokio::test(start_paused = true)]
async fn one_call_checks_for_all_slots_and_another_takes_over() {
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let target = silent.local_addr().unwrap().to_string();
    let shared = Arc::new(Shared {
        product: Counting::default(),
        login: Login::default(),
        names: Names::new("demo", ""),
    });
    lock(&shared.product.replicas).push(target.clone());
    let confirmations = Arc::new(Confirmations::new(shared.clone()));
    let wait = || {
        let (confirmations, target) = (confirmations.clone(), target.clone());
        async move { confirmations.wait_for_replicas(&target).await }
    };
    let checker = tokio::spawn(wait());
    let mut others = JoinSet::from_iter((1..1024).map(|_| wait()));
    tokio::time::sleep(20 * POLL).await;
    assert!(!checker.is_finished() && others.try_join_next().is_none());
    let lookups = shared.product.lookups.load(Ordering::Relaxed);
    assert!((1..=21).contains(&lookups), "{lookups}");

    checker.abort();
    lock(&shared.product.replicas).clear();
    let ended = tokio::time::timeout(2 * TAKE_OVER_AFTER, others.join_all()).await;
    assert!(ended.is_ok());
}
