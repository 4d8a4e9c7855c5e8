//! Finds the sentinels that watch a server: each subscribes to the hello channel, and announces
//! itself there every two seconds.

use std::collections::BTreeSet;
use std::time::Duration;

use codis_core::addr::Addr;
use codis_core::resp::Value;
use codis_runtime::peer::Login;

use crate::error::Error;
use crate::link::Link;
use crate::obstacle::Obstacle;

const HELLO: &str = "__sentinel__:hello";
/// How long to wait for hellos: each sentinel sends at least two in this time.
const HELLOS_MAX: Duration = Duration::from_secs(5);

/// A sentinel that watches a server.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Watcher {
    /// How a message names it.
    pub description: String,
    /// Its address and its name for the master, if it has announced them.
    pub announced: Option<(Addr, String)>,
}

impl Watcher {
    const fn silent(description: String) -> Self {
        Self {
            description,
            announced: None,
        }
    }
}

/// Returns the sentinels that watch a server.
///
/// # Errors
/// The server cannot be reached, or refuses all commands that show its sentinels.
pub async fn watchers(addr: &str, login: &Login) -> Result<Vec<Watcher>, Error> {
    let mut link = Link::open(addr, login).await?;
    let subscribers = optional(link.call(&["PUBSUB", "NUMSUB", HELLO]).await)?;
    let subscribers = subscribers.and_then(|it| it.as_array()?.get(1)?.as_int());
    let subscribers = subscribers.and_then(|it| usize::try_from(it).ok());
    if subscribers == Some(0) {
        return Ok(Vec::new());
    }
    let list = optional(link.call(&["CLIENT", "LIST"]).await)?;
    let list = list.as_ref().and_then(Value::as_bytes);
    let clients = list.map(|list| clients(&String::from_utf8_lossy(list)));
    let announced = hellos(&mut link, subscribers).await?;
    if subscribers.is_none() && clients.is_none() && announced.is_none() {
        return Err(Obstacle::SentinelsUnknown(addr.to_owned()).into());
    }
    let announced = announced.filter(|it| !it.is_empty());
    let mut found = announced.or(clients).unwrap_or_default();
    if let Some(more @ 1..) = subscribers.map(|it| it.saturating_sub(found.len())) {
        found.push(Watcher::silent(format!("{more} subscribers of {HELLO}")));
    }
    Ok(found)
}

/// Listens until `expected` sentinels have announced themselves, at most for [`HELLOS_MAX`].
/// Returns `None` if the server refuses the subscription.
async fn hellos(link: &mut Link, expected: Option<usize>) -> Result<Option<Vec<Watcher>>, Error> {
    if optional(link.call(&["SUBSCRIBE", HELLO]).await)?.is_none() {
        return Ok(None);
    }
    let mut named = BTreeSet::new();
    let listen = async {
        while expected.is_none_or(|count| named.len() < count) {
            named.extend(describe(&link.receive().await?));
        }
        Ok::<(), Error>(())
    };
    tokio::time::timeout(HELLOS_MAX, listen)
        .await
        .unwrap_or(Ok(()))?;
    Ok(Some(named.into_iter().collect()))
}

fn optional(reply: Result<Value, Error>) -> Result<Option<Value>, Error> {
    match reply {
        Err(error) if error.is_unsupported() => Ok(None),
        reply => reply.map(Some),
    }
}

/// Describes the command connections of sentinels in the text of `CLIENT LIST`.
fn clients(list: &str) -> Vec<Watcher> {
    let client = |line: &str| {
        let value = |name| line.split(' ').find_map(|word| word.strip_prefix(name));
        let id = value("name=sentinel-")?.strip_suffix("-cmd")?;
        Some(format!("{id} (connected from {})", value("addr=")?))
    };
    list.lines()
        .filter_map(client)
        .map(Watcher::silent)
        .collect()
}

/// Describes the sender of a hello: `ip,port,run id,epoch,master name,...`.
fn describe(message: &Value) -> Option<Watcher> {
    let fields: Vec<&str> = message.as_array()?.get(2)?.as_str()?.split(',').collect();
    let [ip, port, _, _, master, ..] = fields[..] else {
        return None;
    };
    Some(Watcher {
        description: format!("{ip}:{port} (master name {master})"),
        announced: (port.parse().ok()).map(|port| (Addr::new(ip, port), master.to_owned())),
    })
}
