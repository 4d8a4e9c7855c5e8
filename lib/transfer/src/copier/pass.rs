//! The I/O of a pass: opens the replication stream, receives the snapshot, and checks replicas.

use std::collections::HashSet;

use super::Copier;
use super::machine::{Ending, Goals, snapshot_pays};
use crate::error::Error;
use crate::link::field;
use crate::replication::{self, ReplicationStream};
use crate::scan::Page;
use crate::snapshot::Snapshot;
use crate::snapshot::rdb::Form;
use crate::sweep;

/// Sample size for estimating the share of keys that migrate.
const SAMPLE: &str = "500";

/// A snapshot that is being received.
#[derive(Debug)]
pub(crate) struct Loading {
    snapshot: Snapshot,
    /// The number of keys at the server.
    keys: u64,
}

/// Completes when a batch has arrived; stays pending without a snapshot. Cancel-safe.
pub(crate) async fn next_batch(loading: Option<&mut Loading>) {
    match loading {
        Some(loading) => loading.snapshot.fill().await,
        None => std::future::pending().await,
    }
}

impl Copier {
    /// Begins the pass for the requested slots, if it is due.
    pub(super) async fn begin_pass(&mut self) -> Result<(), Error> {
        if !self.machine.is_pass_due(self.now()) {
            return Ok(());
        }
        self.finish_reads().await?;
        let info = self.source.info("default").await?;
        self.check_targets(&info).await;
        if self.machine.discard_empty_pass() {
            return Ok(());
        }
        // A master without replicas forks to start its replication stream. If that is the fork of
        // the snapshot, its clients wait only once.
        let starts_stream = field(&info, "role") == Some("master") && !replication::is_kept(&info);
        if !starts_stream {
            self.open_stream().await?;
        }
        let loading = self.request_snapshot(&info).await?;
        if let (None, Some(loading)) = (&self.stream, &loading)
            && !self.is_idle
        {
            // The stream that follows a snapshot begins with a `SELECT`.
            let (server, position) = (self.source.addr(), loading.snapshot.position.clone());
            let stream = ReplicationStream::follow_from(server, &self.route.login, position);
            self.stream = Some(stream.await?);
        }
        self.open_stream().await?;
        // A key that gets a TTL from here on is in the stream, so without `expires` in `INFO` the
        // other keys of a database need no `PTTL`.
        let databases = sweep::databases(&mut self.source).await?;
        let mut sizes = sweep::keys_by_database(&info);
        sizes.retain(|db, _| self.machine.requested().has_database(*db));
        self.progress.set_databases(sizes);
        self.machine.begin_pass(databases, loading.is_some());
        self.loading = loading;
        self.progress.begin();
        Ok(())
    }

    /// Follows the replication stream from its current end, unless it is followed already.
    async fn open_stream(&mut self) -> Result<(), Error> {
        if self.stream.is_none() && !self.is_idle {
            let mut stream =
                ReplicationStream::follow(self.source.addr(), &self.route.login).await?;
            if !self.features.is_cluster {
                stream.find_database(&mut self.master).await?;
            }
            self.stream = Some(stream);
        }
        Ok(())
    }

    /// Requests a snapshot for the next pass, if it is allowed and costs less than a scan. The
    /// largest sharded database is the sample for all sharded ones.
    async fn request_snapshot(&mut self, info: &str) -> Result<Option<Loading>, Error> {
        // Its keys would arrive without their ages, and their pieces without guards.
        if self.machine.ledger.has_cache
            || self.features.needs_dumps
            || !self.machine.may_snapshot(info, self.pace.snapshot_memory())
        {
            return Ok(None);
        }
        let (slots, keys) = (self.machine.requested(), sweep::keys_by_database(info));
        let sharded = keys.iter().filter(|(db, _)| slots.pin_of(**db).is_none());
        let mut sample = None;
        if let Some((&db, _)) = sharded.max_by_key(|(_, keys)| **keys) {
            self.source.call(&["SELECT", &db.to_string()]).await?;
            self.selected = db;
            let is_wanted = |key: &[u8]| slots.has_key(db, key);
            sample = Some(Page::call(&mut self.source, ("0", SAMPLE), is_wanted).await?);
        }
        if !snapshot_pays(slots, &keys, sample.as_ref()) {
            return Ok(None);
        }
        let server = self.source.addr();
        match Snapshot::request(server, &self.route.login, slots.clone()).await {
            Ok(snapshot) => {
                tracing::info!(server, "keys are copied from a snapshot");
                let keys = sweep::keys(info);
                Ok(Some(Loading { snapshot, keys }))
            }
            Err(reason) => {
                tracing::info!(server, %reason, "no snapshot: keys are scanned");
                Ok(None)
            }
        }
    }

    /// Copies the next batch of the snapshot, if one has arrived.
    pub(super) async fn take_batch(&mut self) -> Result<(), Error> {
        if self.loading.is_some() && self.pace.snapshot_memory().is_none() {
            self.abandon_snapshot("the copy is paused or limited");
        }
        let may_search = self.may_search();
        let Some(loading) = self.loading.as_mut().filter(|_| may_search) else {
            return Ok(());
        };
        let batch = match loading.snapshot.take() {
            None => return Ok(()),
            Some(Ok(batch)) => batch,
            Some(Err(error)) => {
                self.abandon_snapshot(&error.to_string());
                return Ok(());
            }
        };
        let date = loading.snapshot.date();
        self.progress.reach(batch.keys_seen, loading.keys);
        let last = batch.records.last().map(|it| (it.db, batch.key(it).into()));
        let Some(slots) = self.machine.handle_batch(last, batch.is_last) else {
            return Ok(());
        };
        self.execute_effects();
        if batch.records.iter().any(|it| it.form == Form::Dump) {
            self.test_format(batch.version).await;
        }
        let copied = self.converter(HashSet::new()).batch(&batch, &slots, date);
        self.progress.count(copied);
        // A snapshot arrives faster than a target stores it. Clients of the target and of held
        // slots would wait for a whole backlog.
        for target in &mut self.targets {
            target.send_when_idle().await;
        }
        self.throttle(copied).await
    }

    fn abandon_snapshot(&mut self, reason: &str) {
        self.machine.abandon_snapshot(reason);
        self.execute_effects();
    }

    /// Ends the pass if the targets and their replicas have its keys.
    pub(super) async fn end_pass(&mut self) {
        let ending = self.machine.poll_ending(self.now());
        self.execute_effects();
        let is_ready = match ending {
            Ending::NotYet => false,
            Ending::CheckReplicas(goals) => !self.waits_for_replicas(goals).await,
            Ending::Ready => true,
        };
        if is_ready {
            self.unfollow_failed_targets();
            self.machine.end_pass();
            self.execute_effects();
        }
    }

    /// Checks the replicas that the targets list, including those in their first sync. Returns true
    /// if the pass must wait for one of them.
    async fn waits_for_replicas(&mut self, mut goals: Goals) -> bool {
        let mut late = None;
        for (number, goal) in &mut goals {
            let target = &mut self.targets[*number];
            if target.has_late_replica(goal).await {
                late = Some(target.addr().to_owned());
            }
        }
        let waits = self
            .machine
            .handle_replicas(self.now(), goals, late.is_some());
        self.progress.set_late_target(late.filter(|_| waits));
        waits
    }
}
