//! A dashboard whose clock steps.

use std::path::PathBuf;

use codis_bed::need;
use codis_bed::product::Product;

/// The file that has the offset of the clock.
pub(super) struct Clock(PathBuf);

impl Clock {
    /// Restarts the dashboard with a clock of its own.
    pub(super) async fn of(product: &mut Product) -> Self {
        let (clock, process) = (Self(product.bed.path("clock")), &mut product.board.process);
        clock.set(0);
        process.stop();
        process.set_env("LD_PRELOAD", need::faketime());
        process.set_env("FAKETIME_TIMESTAMP_FILE", &clock.0);
        process.set_env("FAKETIME_DONT_FAKE_MONOTONIC", "1");
        process.set_env("FAKETIME_CACHE_DURATION", "1");
        process.restart().unwrap();
        product.board.online().await;
        clock
    }

    /// Sets the offset in seconds. It applies within two.
    pub(super) fn set(&self, seconds: i64) {
        let new = self.0.with_extension("new");
        std::fs::write(&new, format!("{seconds:+}")).unwrap();
        std::fs::rename(new, &self.0).unwrap();
    }
}
