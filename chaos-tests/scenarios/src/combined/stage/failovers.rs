//! Watches the sentinels for masters that a fault has replaced or restarted.

use std::collections::BTreeMap;
use std::time::Instant;

use codis_cluster::layout::Layout;
use codis_core::topology::Topology;
use tokio::task::JoinHandle;

use super::{POLL, topology};
use crate::combined::objects::Failover;

type Records = BTreeMap<u32, Topology>;

pub(crate) struct Failovers {
    pub seen: Vec<Failover>,
    layout: Layout,
    query: JoinHandle<Records>,
    known: Records,
    /// The start of the first fault since the cluster was last redundant.
    faults_began: Option<Instant>,
}

fn query(layout: Layout) -> JoinHandle<Records> {
    tokio::spawn(async move {
        tokio::time::sleep(POLL).await;
        topology(&layout).await
    })
}

impl Failovers {
    pub(super) fn watch(layout: &Layout) -> Self {
        Self {
            seen: Vec::new(),
            layout: layout.clone(),
            query: query(layout.clone()),
            known: Records::new(),
            faults_began: None,
        }
    }

    pub(crate) fn begin_fault(&mut self) {
        self.faults_began.get_or_insert_with(Instant::now);
    }

    /// Records that the cluster is redundant again, with these masters.
    pub(crate) fn end_faults(&mut self, records: Records) {
        self.compare(records);
        self.faults_began = None;
    }

    /// Takes the result of the last query, if it has ended, and starts the next one.
    pub(crate) async fn poll(&mut self) -> anyhow::Result<()> {
        if self.query.is_finished() {
            let done = std::mem::replace(&mut self.query, query(self.layout.clone()));
            self.compare(done.await?);
        }
        Ok(())
    }

    fn compare(&mut self, records: Records) {
        for (group, record) in records.into_iter().filter(|it| !it.1.run_id.is_empty()) {
            let known = self.known.entry(group).or_insert_with(|| record.clone());
            if record.epoch < known.epoch {
                continue;
            }
            if let Some(from) = self.faults_began.filter(|_| record.run_id != known.run_id) {
                let until = Instant::now();
                self.seen.push(Failover { group, from, until });
            }
            *known = record;
        }
    }
}
