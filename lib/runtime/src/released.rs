//! The released forms of public items, as adapters.

use std::collections::BTreeMap;

use codis_core::probes::Fault;
use futures_util::TryFutureExt as _;

use crate::peer::Connection;
use crate::probes::{Prober, Target};
use crate::tls;

impl Prober {
    /// Runs `probe` for the targets that are due, and for those that `is_urgent` selects.
    pub async fn round<T, F: Future<Output = Result<(), String>>>(
        &self,
        targets: BTreeMap<String, T>,
        is_urgent: impl Fn(&str) -> bool,
        probe: impl Fn(T) -> F,
    ) {
        let probe = |target| probe(target).map_err(Fault::from);
        self.run_due(targets, is_urgent, probe).await;
    }
}

impl Target {
    /// Connects by the TLS policy of the process, and runs [`Self::greet`].
    ///
    /// # Errors
    /// The text of the failure.
    pub async fn probe(&self) -> Result<Connection, String> {
        self.connect().await.map_err(|fault| fault.text)
    }

    /// Logs in, and waits for the reply to a command.
    ///
    /// # Errors
    /// The text of the failure.
    pub async fn greet(&self, stream: tls::Stream) -> Result<Connection, String> {
        self.log_in(stream).await.map_err(|fault| fault.text)
    }
}
