//! Loads the scripts of clients on the replicas.
//!
//! Otherwise the loss of one host could take the only two copies of a script: that of a proxy, and
//! that of a master. Once there are scripts, one worker keeps a connection to each replica.

use std::collections::{BTreeMap, BTreeSet};
use std::convert::Infallible;
use std::rc::Rc;
use std::time::Duration;

use codis_core::resp::Protocol;
use futures_util::future::join_all;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use super::load;
use crate::data::backend::dial::Endpoint;
use crate::data::backend::plain::Plain;
use crate::data::backend::pool::Backends;
use crate::data::request::raw;
use crate::data::shared::scripts::{COPY_WAIT_MAX, Changes};
use crate::route::Table;

/// How often the list of replicas, and each connection, is checked.
const CHECK_PERIOD: Duration = Duration::from_secs(2);
/// How long a replica may take to answer.
const ANSWER_MAX: Duration = Duration::from_secs(5);
/// The errors of a replica that will accept a script later.
const NOT_READY: [&str; 3] = ["-LOADING", "-BUSY", "-MASTERDOWN"];

/// The task for one replica. It ends when this value is dropped.
struct Copier {
    task: JoinHandle<Infallible>,
    /// What the replica has; `None` while it fails.
    copied: watch::Receiver<Option<Changes>>,
}

impl Drop for Copier {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Backends {
    /// Runs until the worker ends.
    pub(crate) async fn copy_scripts(self: Rc<Self>) -> Infallible {
        let scripts = &self.shared.scripts;
        let mut changes = scripts.wanted.subscribe();
        let mut copiers = BTreeMap::<String, Copier>::new();
        drop(changes.wait_for(|it| *it != Changes::default()).await);
        loop {
            let wanted = *changes.borrow_and_update();
            let replicas = replicas(&self.table.borrow());
            copiers.retain(|address, _| replicas.contains_key(address));
            let mut awaited = Vec::new();
            for (address, is_awaited) in replicas {
                let start = |address: &String| self.start_copier(address.clone());
                let copier = copiers.entry(address).or_insert_with_key(start);
                awaited.extend(is_awaited.then(|| copier.copied.clone()));
            }
            let has_followed = |it: &Option<Changes>| it.is_none_or(|it| it >= wanted);
            let all = awaited
                .iter_mut()
                .map(async |it| drop(it.wait_for(has_followed).await));
            drop(timeout(COPY_WAIT_MAX, join_all(all)).await);
            scripts.copied.send_replace(wanted);
            drop(timeout(CHECK_PERIOD, changes.changed()).await);
        }
    }

    fn start_copier(self: &Rc<Self>, address: String) -> Copier {
        let (backends, scripts) = (self.clone(), &self.shared.scripts);
        let mut flushes = scripts.copied.borrow().flushes;
        let (report, copied) = watch::channel(Some(Changes { added: 0, flushes }));
        let task = tokio::task::spawn_local(async move {
            loop {
                let Err(reason) = backends.copy_to(&address, flushes, &report).await;
                tracing::debug!(address, reason, "cannot load scripts on a replica");
                report.send_replace(None);
                sleep(CHECK_PERIOD).await;
                // A late flush would remove what other proxies have loaded since.
                flushes = backends.shared.scripts.wanted.borrow().flushes;
            }
        });
        Copier { task, copied }
    }

    /// Sends all scripts to a replica, and then each change, until its connection fails.
    async fn copy_to(
        &self,
        address: &str,
        flushes: u64,
        report: &watch::Sender<Option<Changes>>,
    ) -> Result<Infallible, String> {
        let scripts = &self.shared.scripts;
        let to = Endpoint {
            address,
            db: 0,
            protocol: Protocol::Resp2,
            is_no_touch: false,
        };
        let mut connection = Plain::open(self, to).await?;
        let (mut changes, mut copied) = (scripts.wanted.subscribe(), Changes { added: 0, flushes });
        loop {
            let wanted = *changes.borrow_and_update();
            let (first, added) = match wanted.flushes > copied.flushes {
                true => (raw::encode(&["SCRIPT", "FLUSH"]), 0),
                false => (raw::encode(&["PING"]), copied.added),
            };
            let loads = Vec::from_iter(scripts.added_after(added).iter().map(|it| load(it)));
            let exchange = async {
                connection
                    .send(&[&first[..], &loads.concat()].concat())
                    .await?;
                for _ in 0..=loads.len() {
                    let reply = connection.reply().await?;
                    if NOT_READY.iter().any(|it| reply.starts_with(it.as_bytes())) {
                        return Err(String::from_utf8_lossy(&reply).into_owned());
                    }
                }
                Ok(())
            };
            let answered = timeout(ANSWER_MAX, exchange).await;
            answered.map_err(|_| "i/o timeout")??;
            copied = wanted;
            report.send_replace(Some(copied));
            drop(timeout(CHECK_PERIOD, changes.changed()).await);
        }
    }
}

/// Returns the known replicas, and for each whether a reply waits for it. Only a member of an
/// in-sync set can be promoted, so the others of its group are not awaited.
fn replicas(table: &Table) -> BTreeMap<String, bool> {
    let (mut found, mut masters) = (BTreeMap::new(), BTreeSet::new());
    for route in &table.routes {
        let Some(master) = route.master.filter(|it| masters.insert(*it)) else {
            continue;
        };
        let set = table.lease(master).and_then(|it| it.in_sync());
        let members = set.iter().flat_map(|it| &it.members);
        let listed = route.wire.replica_groups.iter().flatten();
        let listed = listed.chain(route.wire.server_ids.keys());
        let has_members = members.clone().next().is_some();
        found.extend(listed.map(|address| (address.clone(), !has_members)));
        found.extend(members.map(|it| (it.addr.to_string(), true)));
    }
    found.retain(|address, _| table.find(address).is_none_or(|it| !table.is_master(it)));
    found
}
