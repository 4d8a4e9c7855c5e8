//! HTTP calls, each logged to stderr when `-v` asks for it.

use std::time::Duration;

use codis_runtime::http::change::Change;
use codis_runtime::http::{Client, ClientError, masked, scheme};
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::changes::Changes;

/// Returns true if the port rejected the call for a missing or wrong password.
pub(crate) const fn is_locked(error: &ClientError) -> bool {
    matches!(error, ClientError::Status { code: 401, .. })
}

/// An HTTP client; with `verbose` it logs each call to stderr.
#[derive(Clone)]
pub(crate) struct VerboseClient {
    client: Client,
    verbose: bool,
    pub changes: Changes,
}

impl VerboseClient {
    /// Calls through `client`; `verbose` logs each call to stderr.
    pub(crate) const fn new(client: Client, verbose: bool, changes: Changes) -> Self {
        Self {
            client,
            verbose,
            changes,
        }
    }

    /// Returns a client with another timeout for a whole call.
    #[must_use]
    pub(crate) fn within(&self, limit: Duration) -> Self {
        Self {
            client: self.client.with_total_timeout(limit),
            ..self.clone()
        }
    }

    /// Returns a client that treats a response from stale records as an error.
    #[must_use]
    pub(crate) fn fresh_only(&self) -> Self {
        Self {
            client: self.client.fresh_only(),
            ..self.clone()
        }
    }

    /// Calls GET.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub(crate) async fn get<T: DeserializeOwned>(
        &self,
        addr: &str,
        path: &str,
    ) -> Result<T, ClientError> {
        self.log("GET", addr, path, self.client.get(addr, path).await)
    }

    /// Reads a page that is not JSON.
    pub(crate) async fn get_text(&self, addr: &str, path: &str) -> Result<String, ClientError> {
        self.log("GET", addr, path, self.client.get_text(addr, path).await)
    }

    /// Calls PUT without a body.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub(crate) async fn put<T: DeserializeOwned>(
        &self,
        addr: &str,
        path: &str,
    ) -> Result<T, ClientError> {
        self.log("PUT", addr, path, self.client.put(addr, path).await)
    }

    /// Calls PUT with a JSON body.
    ///
    /// # Errors
    /// See [`ClientError`].
    pub(crate) async fn put_json<B: Serialize + ?Sized + Sync, T: DeserializeOwned>(
        &self,
        addr: &str,
        path: &str,
        body: &B,
    ) -> Result<T, ClientError> {
        self.log(
            "PUT",
            addr,
            path,
            self.client.put_json(addr, path, body).await,
        )
    }

    /// Sends a change to a dashboard, and waits for the proxies.
    pub(crate) async fn change(
        &self,
        addr: &str,
        xauth: &str,
        path: &str,
        body: Option<&Value>,
    ) -> Change {
        let mut change = Box::pin(self.client.change(addr, xauth, path, body)).await;
        change.answer = self.log("PUT", addr, path, change.answer);
        change
    }

    /// `POST` with a JSON body.
    pub(crate) async fn query<B: Serialize + Sync, T: DeserializeOwned>(
        &self,
        addr: &str,
        path: &str,
        body: &B,
    ) -> Result<T, ClientError> {
        self.log(
            "POST",
            addr,
            path,
            self.client.query(addr, path, body).await,
        )
    }

    fn log<T>(
        &self,
        method: &str,
        addr: &str,
        path: &str,
        outcome: Result<T, ClientError>,
    ) -> Result<T, ClientError> {
        if self.verbose {
            let ending = outcome
                .as_ref()
                .map_or_else(ToString::to_string, |_| "ok".to_owned());
            eprintln!("{method} {}://{addr}{}: {ending}", scheme(), masked(path));
        }
        outcome
    }
}
