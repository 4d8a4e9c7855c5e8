//! Queries and settings of single Redis servers.

use std::io::ErrorKind;
use std::time::Duration;

use codis_runtime::peer::{Error, Fields};
use codis_topom::groups::inquiry::ServerState;

use crate::term::context::Context;
use crate::term::state::Audit;

/// How long a server may take to answer.
pub(crate) const ANSWER_MAX: Duration = Duration::from_secs(1);
/// How long a server may take to change a setting.
const ORDER_MAX: Duration = Duration::from_secs(2);

/// Whether an order may leave: another dashboard may lead by now.
///
/// # Errors
/// It may not.
pub(crate) fn may_order(context: &Context) -> Result<(), Error> {
    let ordered = context.order();
    ordered.map_or_else(
        |failure| Err(Error::Refused(failure.to_string())),
        |_| Ok(()),
    )
}

/// Returns the `INFO` of a server.
///
/// # Errors
/// It does not answer, or refuses.
pub(crate) async fn info(context: &Context, addr: &str) -> Result<Fields, Error> {
    context.connect(addr, ANSWER_MAX).await?.info().await
}

/// Checks whether a process listens at the address. Only a refused connection proves that a server
/// accepts no writes: one that does not answer the dashboard may still answer clients.
pub(crate) async fn knock(addr: &str) -> ServerState {
    match tokio::time::timeout(ANSWER_MAX, codis_runtime::resolver::connect(addr)).await {
        Ok(Ok(_)) => ServerState::Listens,
        Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused => ServerState::Gone,
        Ok(Err(error)) => ServerState::Unknown(format!("{addr}: {error}")),
        Err(_) => ServerState::Unknown(format!("{addr}: no answer in time")),
    }
}

/// Closes the connections of the proxies with these tokens.
///
/// # Errors
/// The server does not answer or refuses, or the term has ended.
pub(crate) async fn disconnect(
    context: &Context,
    addr: &str,
    tokens: &[String],
) -> Result<(), Error> {
    let mut peer = context.connect(addr, ORDER_MAX).await?;
    let list: String = peer.call(redis::cmd("CLIENT").arg("LIST")).await?;
    for line in list.lines() {
        let value = |prefix: &str| line.split(' ').find_map(|word| word.strip_prefix(prefix));
        let name = value("name=codis-proxy").and_then(|rest| rest.split_once(':'));
        if let Some(((_, token), id)) = name.zip(value("id="))
            && tokens.iter().any(|it| it == token)
        {
            may_order(context)?;
            peer.call::<u64>(redis::cmd("CLIENT").arg("KILL").arg("ID").arg(id))
                .await?;
            tracing::info!(server = addr, proxy = token, id, "connection closed");
        }
    }
    Ok(())
}

/// Sets the replica priority of a server.
///
/// # Errors
/// As for [`configure`].
pub(crate) async fn set_priority(
    context: &Context,
    audit: &Audit,
    addr: &str,
    priority: u32,
) -> Result<(), Error> {
    configure(context, audit, addr, ("slave-priority", priority)).await
}

/// Changes a setting, in the configuration file of the server too. Its name is the old one, which
/// all versions know.
///
/// # Errors
/// The server did not take it, or the lease is over.
pub(crate) async fn configure(
    context: &Context,
    audit: &Audit,
    addr: &str,
    (name, value): (&str, u32),
) -> Result<(), Error> {
    let work = async {
        let mut peer = context.connect(addr, ORDER_MAX).await?;
        may_order(context)?;
        let mut command = redis::cmd("CONFIG");
        command.arg("SET").arg(name).arg(value);
        peer.call::<redis::Value>(&command).await?;
        let mut rewrite = redis::cmd("CONFIG");
        rewrite.arg("REWRITE");
        if let Err(error) = peer.call::<redis::Value>(&rewrite).await {
            tracing::debug!(
                server = addr,
                %error,
                "the server did not save its configuration file"
            );
        }
        Ok(())
    };
    let words = format!("CONFIG SET {name} {value}");
    context.audit.ordered(audit, addr, words, work).await
}
