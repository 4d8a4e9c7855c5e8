//! Helpers of the tests.

use std::future::Future;

use codis_bed::stores::Kind;
use codis_cluster::testing::skip;

/// Runs a test on each kind of server, in parallel because it mostly waits. A kind that is not
/// installed is skipped.
pub(crate) async fn on_both<F: Future<Output = ()> + Send + 'static>(test: fn(Kind) -> F) {
    let runs = [Kind::Etcd, Kind::ZooKeeper].map(|kind| tokio::spawn(test(kind)));
    for run in runs {
        if let Err(error) = run.await {
            skip::resume_failure(error.into_panic());
        }
    }
}
