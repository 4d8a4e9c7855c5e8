//! One connection to one server of the cluster, and the next server when that fails.

use etcd_client::{Client, ConnectOptions, Error as Fault};
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout, timeout_at};
use tonic::Code;

use super::address::Address;
use super::channel::{self, CONNECT_MAX};
use crate::{At, CALL_MAX, Credentials, Error};

/// Asked for on a new connection. Whether it exists, or may be read, does not matter.
const PROBE_KEY: &str = "/";

/// The messages of etcd for calls that it refuses because of their token, or because they have
/// none. Other refusals have the same codes. Nothing was done then.
const LOGIN_NEEDED: [&str; 4] = [
    "revision of auth store is old",
    "user name is empty",
    "invalid auth token",
    LOGIN_OFF,
];
/// Its message for a login while authentication is off.
const LOGIN_OFF: &str = "authentication is not enabled";

/// The way to a cluster.
#[derive(Debug)]
pub struct Connection {
    address: Address,
    auth: Option<Credentials>,
    current: Mutex<Current>,
}

#[derive(Default)]
struct Current {
    /// The server to use, an index that wraps around.
    server: usize,
    client: Option<Client>,
    /// Tells connections apart, so that an old failure does not end a new one.
    number: u64,
}

impl std::fmt::Debug for Current {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Current")
            .field("server", &self.server)
            .field("connected", &self.client.is_some())
            .finish()
    }
}

/// How a call went wrong, before the record is named.
enum Failure {
    Unreachable(String),
    Unanswered(String),
    Refused(String),
}

impl Connection {
    pub fn new(address: Address, auth: Option<Credentials>) -> Self {
        Self {
            address,
            auth,
            current: Mutex::default(),
        }
    }

    /// For error texts.
    fn store(&self) -> String {
        format!("etcd {}", self.address.endpoints.join(","))
    }

    /// Runs `call` on a living connection, all within [`CALL_MAX`].
    pub async fn call<T, F: Future<Output = Result<T, Fault>>>(
        &self,
        operation: &'static str,
        path: &str,
        call: impl FnOnce(Client) -> F + Clone,
    ) -> Result<T, Error> {
        let failure = match self.try_call(call).await {
            Ok(answer) => return Ok(answer),
            Err(failure) => failure,
        };
        let at = At {
            operation,
            path: path.to_owned(),
            store: self.store(),
        };
        Err(match failure {
            Failure::Unreachable(reason) => Error::Unreachable { at, reason },
            Failure::Unanswered(reason) => Error::Unanswered { at, reason },
            Failure::Refused(reason) => Error::Refused { at, reason },
        })
    }

    async fn try_call<T, F: Future<Output = Result<T, Fault>>>(
        &self,
        call: impl FnOnce(Client) -> F + Clone,
    ) -> Result<T, Failure> {
        let deadline = Instant::now() + CALL_MAX;
        let (client, number) = match timeout_at(deadline, self.client()).await {
            Ok(connected) => connected?,
            Err(_) => {
                return Err(Failure::Unreachable(format!(
                    "timed out after {CALL_MAX:?}"
                )));
            }
        };
        let failure = match timeout_at(deadline, self.logged_in(client, call)).await {
            Ok(Ok(answer)) => return Ok(answer),
            Ok(Err(fault)) => failure(&fault),
            Err(_) => Failure::Unanswered(format!("timed out after {CALL_MAX:?}")),
        };
        if !matches!(failure, Failure::Refused(_)) {
            self.give_up(number).await;
        }
        Err(failure)
    }

    /// Runs `call`, and once more with a new token when it was refused for that of the first time.
    /// A token expires, one of the kind `jwt` with each change of any user, and authentication may
    /// be switched on and off while this process runs.
    async fn logged_in<T, F: Future<Output = Result<T, Fault>>>(
        &self,
        mut client: Client,
        call: impl FnOnce(Client) -> F + Clone,
    ) -> Result<T, Fault> {
        if self.auth.is_none() {
            return call(client).await;
        }
        match call.clone()(client.clone()).await {
            Err(fault) if says(&fault, &LOGIN_NEEDED) => {
                self.log_in(&mut client).await?;
                call(client).await
            }
            outcome => outcome,
        }
    }

    /// Gets a token for all clones of `client`; none while authentication is off, so that it can be
    /// switched on after the password is in all settings.
    async fn log_in(&self, client: &mut Client) -> Result<(), Fault> {
        let Some(Credentials { user, password }) = self.auth.clone() else {
            return Ok(());
        };
        match client.update_user(Some((user, password))).await {
            Err(fault) if says(&fault, &[LOGIN_OFF]) => client.update_user(None).await,
            outcome => outcome,
        }
    }

    /// The connection in use, or a new one to the first server that answers.
    async fn client(&self) -> Result<(Client, u64), Failure> {
        let mut current = self.current.lock().await;
        if let Some(client) = &current.client {
            return Ok((client.clone(), current.number));
        }
        let servers = self.address.endpoints.len();
        let mut last = Failure::Unreachable(String::new());
        for _ in 0..servers {
            let endpoint = &self.address.endpoints[current.server % servers];
            match self.connect(endpoint).await {
                Ok(client) => {
                    current.number += 1;
                    current.client = Some(client.clone());
                    return Ok((client, current.number));
                }
                Err(failure) => last = failure,
            }
            current.server = (current.server + 1) % servers;
        }
        Err(last)
    }

    async fn connect(&self, endpoint: &str) -> Result<Client, Failure> {
        let certificates = self.address.tls.as_ref();
        let connect = async {
            let channel = channel::open(endpoint, certificates)?;
            let options = ConnectOptions::new().with_require_leader(true);
            let mut client = Client::from_channel(channel, Some(options)).await?;
            self.log_in(&mut client).await?;
            // A server without the majority, or a learner, does not answer this. Any other answer
            // will do: the call to come gets its own.
            match client.get(PROBE_KEY, None).await {
                Err(fault) if !matches!(failure(&fault), Failure::Refused(_)) => Err(fault),
                _ => Ok(client),
            }
        };
        match timeout(CONNECT_MAX, connect).await {
            Ok(Ok(client)) => Ok(client),
            Ok(Err(fault)) => Err(match failure(&fault) {
                Failure::Unanswered(reason) => {
                    let cause = match certificates {
                        Some(certificates) => channel::diagnose(endpoint, certificates).await,
                        None => None,
                    };
                    Failure::Unreachable(format!("{endpoint}: {}", cause.unwrap_or(reason)))
                }
                other => other,
            }),
            Err(_) => {
                let reason = format!("{endpoint}: no answer within {CONNECT_MAX:?}");
                Err(Failure::Unreachable(reason))
            }
        }
    }

    /// Lets the next call connect, and to the next server.
    async fn give_up(&self, number: u64) {
        let mut current = self.current.lock().await;
        if current.number == number && current.client.take().is_some() {
            current.server = (current.server + 1) % self.address.endpoints.len();
        }
    }
}

/// Whether the server says that there is no such lease.
pub fn is_not_found(fault: &Fault) -> bool {
    matches!(fault, Fault::GRpcStatus(status) if status.code() == Code::NotFound)
}

fn says(fault: &Fault, words: &[&str]) -> bool {
    matches!(fault, Fault::GRpcStatus(status)
        if words.iter().any(|words| status.message().contains(words)))
}

fn failure(fault: &Fault) -> Failure {
    let Fault::GRpcStatus(status) = fault else {
        return Failure::Unanswered(fault.to_string());
    };
    // The first cause says most: "tcp connect error" alone does not say that it was refused.
    let mut text = status.message().to_owned();
    let mut cause = std::error::Error::source(status);
    while let Some(deeper) = cause.and_then(std::error::Error::source) {
        cause = Some(deeper);
    }
    if let Some(cause) = cause {
        text = format!("{text}: {cause}");
    }
    match status.code() {
        Code::InvalidArgument
        | Code::NotFound
        | Code::PermissionDenied
        | Code::ResourceExhausted
        | Code::FailedPrecondition
        | Code::OutOfRange
        | Code::Unimplemented => Failure::Refused(text),
        _ => Failure::Unanswered(text),
    }
}
