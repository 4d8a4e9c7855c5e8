//! Stores the later snapshots of a backup beside its segments. A segment names a snapshot only
//! when it is stored, so the writes of the other groups never wait for one.

use std::convert::Infallible;
use std::path::PathBuf;

use tokio::time::sleep;

use super::super::chain::Chain;
use super::super::report;
use super::{Current, RETRY, TICK};

/// A snapshot that no segment names yet.
#[derive(Clone)]
pub(crate) struct Upload {
    name: String,
    local: PathBuf,
    is_stored: bool,
}

impl Current<'_> {
    /// Queues the new snapshots of the chain, and holds their feeds back until they are stored.
    /// Feeds run on this thread, so no snapshot is completed before the caller next waits.
    pub(super) fn queue_uploads(&self, chain: &Chain<'_>) {
        let (writer, mut uploads) = (self.writer.borrow(), self.uploads.borrow_mut());
        let known = std::mem::take(&mut *uploads);
        for feed in chain.feeds.values() {
            let Some((part, local)) = feed.new_snapshot() else {
                continue;
            };
            let name = format!("{}/{}.rdb", writer.id, writer.stem(&part));
            let is_stored = known
                .iter()
                .any(|known| known.name == name && known.is_stored);
            feed.tape().awaits_upload = !is_stored;
            uploads.push(Upload {
                name,
                local,
                is_stored,
            });
        }
    }

    /// Stores the queued snapshots, one at a time.
    pub(super) async fn keep_uploading(&self) -> Infallible {
        let mut last_error = None;
        loop {
            let next = self
                .uploads
                .borrow()
                .iter()
                .find(|upload| !upload.is_stored)
                .cloned();
            let Some(Upload { name, local, .. }) = next else {
                sleep(TICK).await;
                continue;
            };
            if let Err(error) = self.product.target.put(&name, &local).await {
                let error = format!("{error:#}");
                if last_error.replace(error.clone()).as_ref() != Some(&error) {
                    report(format_args!("{error}; retrying"));
                }
                sleep(RETRY).await;
                continue;
            }
            for upload in &mut *self.uploads.borrow_mut() {
                upload.is_stored |= upload.name == name;
            }
        }
    }
}
