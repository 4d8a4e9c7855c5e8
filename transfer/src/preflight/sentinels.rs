//! Finds the sentinels that watch a server: each subscribes to the hello channel, and announces
//! itself there every two seconds.

use std::collections::BTreeSet;
use std::time::Duration;

use codis_core::resp::Value;
use codis_runtime::peer::{Error, Login};

use crate::link::Link;

const HELLO: &str = "__sentinel__:hello";
/// How long to wait for the hellos of all subscribers.
const HELLOS_MAX: Duration = Duration::from_secs(5);

/// Returns a description of each sentinel that watches a server.
///
/// # Errors
/// The server cannot be reached.
pub async fn sentinels(addr: &str, login: &Login) -> Result<Vec<String>, Error> {
    let mut link = Link::open(addr, login).await?;
    let subscribers = optional(link.call(&["PUBSUB", "NUMSUB", HELLO]).await)?;
    let subscribers = subscribers.and_then(|it| it.as_array()?.get(1)?.as_int());
    if subscribers == Some(0) {
        return Ok(Vec::new());
    }
    let list = optional(link.call(&["CLIENT", "LIST"]).await)?;
    let clients = clients(list.as_ref().and_then(Value::as_str).unwrap_or_default());
    let count = subscribers.and_then(|it| usize::try_from(it).ok());
    let count = count.unwrap_or(clients.len());
    let mut named = BTreeSet::new();
    let listen = async {
        link.call(&["SUBSCRIBE", HELLO]).await?;
        while named.len() < count {
            named.extend(describe(&link.receive().await?));
        }
        Ok::<(), Error>(())
    };
    // The hellos only improve the description.
    let _incomplete = tokio::time::timeout(HELLOS_MAX, listen).await;
    let mut found: Vec<String> = named.into_iter().collect();
    if found.is_empty() {
        found = clients;
    }
    if found.len() < count {
        found.push(format!("{} subscribers of {HELLO}", count - found.len()));
    }
    Ok(found)
}

fn optional(reply: Result<Value, Error>) -> Result<Option<Value>, Error> {
    match reply {
        Err(Error::Refused(_)) => Ok(None),
        reply => reply.map(Some),
    }
}

/// Describes the command connections of sentinels in the text of `CLIENT LIST`.
fn clients(list: &str) -> Vec<String> {
    let client = |line: &str| {
        let value = |name| line.split(' ').find_map(|word| word.strip_prefix(name));
        let id = value("name=sentinel-")?.strip_suffix("-cmd")?;
        Some(format!("{id} (connected from {})", value("addr=")?))
    };
    list.lines().filter_map(client).collect()
}

/// Describes the sender of a hello: `ip,port,run id,epoch,master name,...`.
fn describe(message: &Value) -> Option<String> {
    let fields: Vec<&str> = message.as_array()?.get(2)?.as_str()?.split(',').collect();
    let [ip, port, _, _, master, ..] = fields[..] else {
        return None;
    };
    Some(format!("{ip}:{port} (master name {master})"))
}
