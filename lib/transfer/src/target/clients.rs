//! What a copy does at a target for the clients of the slots, besides writing keys.

use codis_core::slot::SlotId;

use super::Target;
use crate::error::Error;
use crate::functions::{self, Library};
use crate::markers;
use crate::request::Failure;

impl Target {
    /// Makes the server have the libraries of the source. Libraries that this connection has loaded
    /// are replaced or deleted for that. With `is_unused` all are: proxies do not update a group
    /// without slots.
    ///
    /// # Errors
    /// The server refuses a library, or the connection fails, which ends its copies.
    pub(crate) async fn copy_libraries(
        &mut self,
        wanted: &[Library],
        is_unused: bool,
    ) -> Result<(), Error> {
        self.settle().await;
        if self.failure.is_some() {
            return Ok(());
        }
        if is_unused {
            self.libraries = functions::libraries(&mut self.link).await?;
        }
        let outcome = functions::update(&mut self.link, wanted, &mut self.libraries).await;
        if !matches!(outcome, Err(Error::Stopped(_) | Error::Refused { .. })) {
            self.note(outcome.clone());
        }
        outcome
    }

    /// Publishes that the copy of slots is complete, so that later keyspace notifications are those
    /// of clients. All commands must be answered.
    ///
    /// # Errors
    /// The connection fails. A server may forbid the channel.
    pub(crate) async fn announce(&mut self, slots: &[SlotId]) -> Result<(), Failure> {
        if let Err(error) = markers::publish(&mut self.link, "gained", slots).await {
            self.note(Err(error));
        }
        self.failure.clone().map_or(Ok(()), Err)
    }
}
