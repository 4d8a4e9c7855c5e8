//! Dials a backend: connects, authenticates, selects the database, awaits a reply, and loads the
//! scripts.

use std::convert::Infallible;
use std::io;
use std::os::fd::OwnedFd;
use std::time::Duration;

use bytes::BytesMut;
use codis_core::addr::unix_path;
use codis_core::resp::{Limits, Protocol, ReplyScanner, Value, encode_command};
use codis_runtime::{identity, tls};
use tokio::io::AsyncReadExt;

use super::conn::Conn;
use super::pool::Backends;
use super::{retry, rights, scripts};
use crate::data::net::socket;
use crate::data::net::stream::Stream;
use crate::settings::Settings;

/// How long a dial and its handshake may take.
const DIAL_MAX: Duration = Duration::from_secs(5);
/// The interval between attempts to load scripts on a server that is not ready for them.
const LOAD_RETRY: Duration = Duration::from_secs(1);

/// Dials, authenticates, negotiates the protocol, selects the database and loads the scripts of
/// clients. The flag is `false` if the server cannot load them yet.
pub(crate) async fn open(backends: &Backends, conn: &Conn) -> Result<(Stream, bool), String> {
    let opened = tokio::time::timeout(DIAL_MAX, dial(backends, conn)).await;
    match opened {
        Ok(Ok((stream, has_scripts))) => {
            let (socket, session) = stream.into_parts();
            let socket = OwnedFd::from(socket.into_std().map_err(say)?);
            Ok((Stream::new(socket, session), has_scripts))
        }
        Ok(Err(reason)) => Err(format!("dial {}: {reason}", conn.address)),
        Err(_) => Err(format!("dial {}: i/o timeout", conn.address)),
    }
}

/// A request of the handshake.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    Auth,
    Hello,
    Select,
    /// A server that refuses the name is still used.
    Name,
    /// So is one that lacks `CLIENT NO-TOUCH`, as after a downgrade.
    NoTouch,
    /// A frozen server still accepts connections; only a reply shows that it is running.
    Ping,
}

/// The server and the state of a new connection.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Endpoint<'a> {
    pub address: &'a str,
    pub db: u16,
    pub protocol: Protocol,
    pub is_no_touch: bool,
}

/// Why a dial has failed.
#[derive(Debug)]
struct DialError {
    reason: String,
    /// The server has permanently refused the password or the database.
    is_final: bool,
}

impl From<String> for DialError {
    fn from(reason: String) -> Self {
        Self {
            reason,
            is_final: false,
        }
    }
}

/// Dials for a connection that is not a link: authenticates, and loads the scripts of clients.
pub(crate) async fn open_plain(
    backends: &Backends,
    to: Endpoint<'_>,
) -> Result<tls::Stream, String> {
    match tokio::time::timeout(DIAL_MAX, dial_endpoint(backends, to, false)).await {
        Ok(Ok((stream, _))) => Ok(stream),
        Ok(Err(error)) => Err(format!("dial {}: {}", to.address, error.reason)),
        Err(_) => Err(format!("dial {}: i/o timeout", to.address)),
    }
}

/// Returns the name of a connection in `CLIENT LIST`.
pub(super) fn name(backends: &Backends, kind: &str) -> String {
    let token = backends.shared.token.get().map_or("", String::as_str);
    format!("{kind}:{token}")
}

/// The whole handshake, which is sent at once.
fn handshake(backends: &Backends, to: Endpoint<'_>) -> (Vec<Step>, Vec<u8>) {
    let (mut steps, mut out) = (Vec::new(), Vec::new());
    let mut ask = |step, words: &[&str]| {
        steps.push(step);
        encode_command(&mut out, words);
    };
    if let Some(auth) = backends.settings().server_login().command() {
        ask(Step::Auth, &auth);
    }
    if to.protocol == Protocol::Resp3 {
        ask(Step::Hello, &["HELLO", "3"]);
    }
    if to.db != 0 {
        ask(Step::Select, &["SELECT", &to.db.to_string()]);
    }
    let name = name(backends, "codis-proxy");
    ask(Step::Name, &["CLIENT", "SETNAME", &name]);
    if to.is_no_touch {
        ask(Step::NoTouch, &["CLIENT", "NO-TOUCH", "ON"]);
    }
    ask(Step::Ping, &["PING"]);
    (steps, out)
}

async fn dial(backends: &Backends, conn: &Conn) -> Result<(tls::Stream, bool), String> {
    let to = Endpoint {
        address: &conn.address,
        db: conn.db,
        protocol: conn.lane.protocol,
        is_no_touch: conn.lane.is_no_touch,
    };
    let dialled = dial_endpoint(backends, to, !conn.is_up()).await;
    dialled.map_err(|error| {
        conn.state.borrow_mut().refused = error.is_final;
        error.reason
    })
}

/// Returns the connection, and whether the server has the scripts. `warns` logs a sick server.
async fn dial_endpoint(
    backends: &Backends,
    to: Endpoint<'_>,
    warns: bool,
) -> Result<(tls::Stream, bool), DialError> {
    let mut stream = connect(to.address, backends.settings())
        .await
        .map_err(say)?;
    let (steps, asked) = handshake(backends, to);
    stream.send(&asked).await.map_err(say)?;
    let mut buf = BytesMut::new();
    for step in steps {
        let reply = read_reply(&mut stream, &mut buf).await?;
        rights::note(backends.settings(), to.address, "", &reply);
        if step == Step::Hello && retry::lacks_resp3(&reply) {
            let text = String::from_utf8_lossy(&reply);
            if backends.shared.decline_resp3() {
                tracing::warn!(
                    backend = %to.address,
                    reason = text.trim(),
                    "a server does not support HELLO 3: RESP2 only until the proxy restarts"
                );
            }
            let reason = "the server does not support HELLO 3, the client must use RESP2";
            return Err(reason.to_owned().into());
        }
        let is_right = match step {
            Step::Auth | Step::Select => reply.starts_with(b"+"),
            Step::Hello => reply.starts_with(b"%"),
            Step::Name | Step::NoTouch => true,
            Step::Ping => retry::is_alive(&reply),
        };
        if !is_right {
            return Err(DialError {
                reason: String::from_utf8_lossy(&reply).trim().to_owned(),
                is_final: matches!(step, Step::Auth | Step::Select) && retry::is_final(&reply),
            });
        }
        if step == Step::Ping && reply.starts_with(b"-") && warns {
            let reply = String::from_utf8_lossy(&reply);
            tracing::warn!(
                backend = %to.address,
                reply = reply.trim(),
                "backend answers PING with an error"
            );
        }
        if step == Step::Hello {
            backends.shared.note_hello(&reply);
        }
    }
    let has_scripts = load_scripts(backends, to.address, &mut stream, &mut buf).await?;
    Ok((stream, has_scripts))
}

fn say(error: io::Error) -> String {
    error.to_string()
}

/// Loads the scripts of clients that the server lacks. Returns `false` if it cannot load them yet.
/// One that it has is not loaded again: before Redis 7 a server writes each `SCRIPT LOAD` to its
/// replicas and its append-only file, and a new master has many connections opened at once.
async fn load_scripts(
    backends: &Backends,
    address: &str,
    stream: &mut tls::Stream,
    buf: &mut BytesMut,
) -> Result<bool, String> {
    let scripts = backends.shared.scripts.all();
    if scripts.is_empty() {
        return Ok(true);
    }
    let mut words = vec![&b"SCRIPT"[..], b"EXISTS"];
    words.extend(scripts.iter().map(|(name, _)| &name[..]));
    let mut out = Vec::new();
    encode_command(&mut out, &words);
    stream.send(&out).await.map_err(say)?;
    let reply = read_reply(stream, buf).await?;
    rights::note(backends.settings(), address, "SCRIPT EXISTS", &reply);
    let parsed = Value::parse(&reply, &Limits::default());
    let Some(found) = parsed.ok().flatten().and_then(|(found, _)| flags(&found)) else {
        return Ok(retry::is_final(&reply));
    };
    let lacking = scripts.iter().zip(found).filter(|(_, has)| !has);
    let loads: Vec<Vec<u8>> = lacking.map(|((_, text), _)| scripts::load(text)).collect();
    stream.send(&loads.concat()).await.map_err(say)?;
    for _ in loads {
        let reply = read_reply(stream, buf).await?;
        rights::note(backends.settings(), address, "SCRIPT LOAD", &reply);
    }
    Ok(true)
}

fn flags(found: &Value) -> Option<Vec<bool>> {
    let all = found.as_array()?.iter();
    all.map(|one| Some(one.as_int()? != 0)).collect()
}

/// Loads the scripts, over a separate connection, on a server that refused them when its link was
/// opened, for instance because it was loading its data.
pub(crate) async fn load_scripts_late(backends: &Backends, conn: &Conn) -> Infallible {
    loop {
        tokio::time::sleep(LOAD_RETRY).await;
        let dialled = tokio::time::timeout(DIAL_MAX, dial(backends, conn)).await;
        let has_scripts = matches!(&dialled, Ok(Ok((_, true))));
        drop(dialled);
        if has_scripts {
            return std::future::pending().await;
        }
    }
}

pub(crate) async fn read_reply(
    stream: &mut tls::Stream,
    buf: &mut BytesMut,
) -> Result<BytesMut, String> {
    let mut scanner = ReplyScanner::new(Limits::default());
    loop {
        let scanned = scanner.scan(buf).map_err(|error| error.to_string())?;
        if let Some(len) = scanned {
            return Ok(buf.split_to(len));
        }
        let read = stream.read_buf(buf).await;
        if read.map_err(|error| error.to_string())? == 0 {
            return Err("EOF".to_owned());
        }
    }
}

/// Connects under `tls_redis`, and checks the server's id. A Unix socket never uses TLS.
pub(crate) async fn connect(address: &str, settings: &Settings) -> io::Result<tls::Stream> {
    if let Some(path) = unix_path(address) {
        return socket::dial_path(path).await.map(tls::Stream::Plain);
    }
    let mut stream = Box::pin(tls::connect(address)).await?;
    socket::keepalive(stream.tcp(), settings.backend_keepalive_period.duration())?;
    if identity::expected(address).is_some() {
        let checked = check_identity(address, settings, &mut stream).await;
        checked.map_err(io::Error::other)?;
    }
    Ok(stream)
}

/// Logs in, and compares the server's id with that on record.
async fn check_identity(
    address: &str,
    settings: &Settings,
    stream: &mut tls::Stream,
) -> Result<(), String> {
    let (login, mut out, mut buf) = (settings.server_login(), Vec::new(), BytesMut::new());
    let auth = login.command();
    auth.iter().for_each(|it| encode_command(&mut out, it));
    encode_command(&mut out, &identity::COMMAND);
    stream.send(&out).await.map_err(say)?;
    let login = match auth {
        Some(_) => Some(read_reply(stream, &mut buf).await?),
        None => None,
    };
    let info = read_reply(stream, &mut buf).await?;
    match login.iter().chain([&info]).find(|it| it.starts_with(b"-")) {
        Some(refusal) => Err(rights::explain(settings, address, "INFO", refusal)),
        None => {
            identity::check(address, &String::from_utf8_lossy(&info)).map_err(|it| it.to_string())
        }
    }
}
