//! Snapshots of the records, and the layouts that proxies receive with them.

use std::sync::Arc;

use codis_core::records::Term;
use codis_core::table::{Layout, Revision};

use crate::Cluster;
use crate::proxies::form;

/// A snapshot of the records at one revision.
#[derive(Clone, Debug)]
pub struct View {
    /// Grows with each change.
    pub revision: u64,
    /// The records.
    pub cluster: Arc<Cluster>,
    /// The routes of the slots, with the revision at which they last changed.
    pub layout: Arc<Layout>,
}

impl View {
    /// Returns the first snapshot of a term.
    pub fn first(term: Term, cluster: Arc<Cluster>) -> Self {
        let layout = Layout {
            revision: Revision { term, count: 0 },
            ..Layout::default()
        };
        let before = Self {
            revision: 0,
            cluster: cluster.clone(),
            layout: Arc::new(layout),
        };
        before.next(cluster)
    }

    /// Returns the snapshot that follows this one.
    #[must_use]
    pub fn next(&self, cluster: Arc<Cluster>) -> Self {
        let (revision, leases) = (self.revision + 1, cluster.fence().leases);
        let routes = cluster.slots().iter().map(|it| form::route(&cluster, it));
        let routes: Vec<_> = routes.collect();
        let mut layout = self.layout.clone();
        let version = cluster.stamp().version;
        let is_same = layout.leases == leases
            && layout.routes == routes
            && layout.pins == *cluster.pins()
            && layout.revision.version() == version;
        if !is_same {
            layout = Arc::new(Layout {
                revision: Revision::of(layout.revision.term, version, revision),
                leases,
                routes,
                pins: cluster.pins().clone(),
            });
        }
        Self {
            revision,
            cluster,
            layout,
        }
    }
}
