//! Commands that a session answers by itself.

use bytes::Bytes;
use codis_core::resp::{Protocol, Value};

use super::super::render::bulk;
use super::super::session::Session;
use super::super::table;
use super::{about, acl, auth, client, hello};

/// How a session handles a request.
#[derive(Debug)]
pub(crate) enum Local {
    /// Send this reply.
    Answer(Value),
    /// Send no reply.
    Silent,
    /// Forward the request to the event loop.
    Forward,
    /// Read the ACL file.
    LoadUsers,
    /// Write the ACL file.
    SaveUsers,
}

/// Answers a request that [`admit`] accepted, or says who must handle it.
pub(crate) fn run(session: &mut Session, command: &str, args: &[Bytes]) -> Local {
    let (name, subcommand) = command.split_once('|').unwrap_or((command, ""));
    Local::Answer(match name {
        "ping" => ping(session, args),
        "acl" => match subcommand {
            "setuser" | "deluser" => return Local::Forward,
            "load" => return Local::LoadUsers,
            "save" => return Local::SaveUsers,
            _ => acl::answer(session, subcommand, args),
        },
        "auth" => auth::run(session, args),
        "client" => return client::run(session, subcommand, args),
        "hello" => hello::run(session, args),
        "command" => about::run(args),
        _ => return Local::Forward,
    })
}

/// Checks a request's name, arity and permissions. Returns the full command name
/// (`command|subcommand`), or the text of the error reply.
pub(crate) fn admit(session: &Session, args: &[Bytes]) -> Result<&'static str, String> {
    const WHILE_SUBSCRIBED: &[&str] = &[
        "ping",
        "psubscribe",
        "punsubscribe",
        "subscribe",
        "unsubscribe",
    ];
    let spec = table::find(args)?;
    auth::permit(session, spec, args)?;
    let command = spec.name.as_str();
    let restricted = session.protocol == Protocol::Resp2 && session.subscriptions.all() > 0;
    if restricted && !WHILE_SUBSCRIBED.contains(&command) {
        return Err(format!(
            "ERR Can't execute '{command}': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / \
             RESET are allowed in this context"
        ));
    }
    Ok(command)
}

fn ping(session: &Session, args: &[Bytes]) -> Value {
    let listens = session.protocol == Protocol::Resp2 && session.subscriptions.all() > 0;
    match args {
        [_] if listens => Value::array([bulk("pong"), bulk("")]),
        [_] => Value::simple("PONG"),
        [_, word] if listens => Value::array([bulk("pong"), Value::bulk(word.clone())]),
        [_, word] => Value::bulk(word.clone()),
        _ => Value::error("ERR wrong number of arguments for 'ping' command"),
    }
}
