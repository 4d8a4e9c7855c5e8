//! Helpers of the tests.

use std::future::Future;

use codis_bed::stores::Kind;

/// Runs a test on each kind of server, in parallel because it mostly waits.
pub async fn on_both<F: Future<Output = ()> + Send + 'static>(test: fn(Kind) -> F) {
    let runs = [Kind::Etcd, Kind::ZooKeeper].map(|kind| tokio::spawn(test(kind)));
    for run in runs {
        run.await.unwrap();
    }
}
