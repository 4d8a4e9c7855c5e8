//! The sockets of the Sentinel port. They have a thread and a limit of their own, so that their
//! clients cannot starve the data port.

use std::io;
use std::net::SocketAddr;
use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use bytes::{Buf as _, BytesMut};
use codis_core::addr::Addr;
use codis_core::resp::{Limits, ProtocolError, RequestScanner, Value};
use codis_runtime::tls::{self, Stream};
use codis_runtime::usage;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use super::roster::{ClientKey, View};
use super::seats::Seat;
use super::session::{Context, Effect, Session};
use super::standing::Transport;
use crate::control::Control;
use crate::data::client::listen::{ACCEPT_PAUSE, Acceptor, is_reserved};
use crate::data::net::socket::{self, Listener, Purpose};
use crate::data::reply;
use crate::data::shared::tls_port::NICENESS;
use crate::data::stats::log_limit::LogLimit;

/// The longest request.
const REQUEST_BYTES_MAX: usize = 8 * 1024;
/// The size of a read. Its requests are answered before any other client's.
const READ_BYTES: usize = 512;
/// The port gets at most one in this many of the open files.
const FILES_PART: u64 = 8;
/// How long a client waits for a starting proxy to ask its peers.
const VIEW_WAIT_MAX: Duration = Duration::from_secs(3);
/// How long a refused client has to read the error.
const LINGER_MAX: Duration = Duration::from_secs(1);
/// Libraries treat this code as a failed connection, and ask the next sentinel.
const NOT_ONLINE: &[u8] = b"-LOADING this proxy is not online yet: ask another one\r\n";

/// The thread of the port. It ends when this value is dropped.
#[derive(Debug)]
pub(crate) struct Port {
    is_accepting: watch::Sender<bool>,
}

/// What the connections share.
struct Server {
    control: Arc<Control>,
    own: Addr,
    unknown_names: LogLimit,
    failures: LogLimit,
    refusals: LogLimit,
}

impl Port {
    /// Serves those of `listeners` that belong to the port, if there are any.
    pub(crate) fn start(
        control: &Arc<Control>,
        listeners: &[Listener],
    ) -> anyhow::Result<Option<Self>> {
        let own = listeners
            .iter()
            .filter(|it| it.purpose == Purpose::Sentinel);
        let listeners: Vec<_> = own.map(Listener::try_clone).collect::<Result<_, _>>()?;
        if listeners.is_empty() {
            return Ok(None);
        }
        let own = control
            .discovery
            .announcement
            .borrow()
            .ports
            .sentinel
            .clone();
        let server = Arc::new(Server {
            control: control.clone(),
            own: own.context("proxy_sentinel_addr: the proxy has no TCP address to announce")?,
            unknown_names: LogLimit::default(),
            failures: LogLimit::default(),
            refusals: LogLimit::default(),
        });
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()?;
        let (is_accepting, mut stop) = watch::channel(true);
        let keepalive = control.settings().session_keepalive_period.duration();
        for listener in listeners {
            let _context = runtime.enter();
            let acceptor = Acceptor::new(listener, keepalive)?;
            runtime.spawn(server.clone().accept(acceptor, stop.clone()));
        }
        let run = move || {
            // Linux keeps a priority for each thread.
            let _ = rustix::process::nice(NICENESS);
            runtime.block_on(async { while stop.changed().await.is_ok() {} });
        };
        let thread = std::thread::Builder::new().name("sentinel-port".to_owned());
        thread.spawn(run).context("start the Sentinel port")?;
        Ok(Some(Self { is_accepting }))
    }

    /// Closes the listening sockets. Connected clients are still served.
    pub(crate) fn stop_accepting(&self) {
        self.is_accepting.send_replace(false);
    }
}

impl Server {
    async fn accept(self: Arc<Self>, acceptor: Acceptor, mut is_accepting: watch::Receiver<bool>) {
        for id in 1.. {
            let accepted = tokio::select! {
                biased;
                _ = is_accepting.wait_for(|it| !*it) => return,
                accepted = acceptor.accept() => accepted,
            };
            let Ok((accepted, Some(peer))) = accepted else {
                sleep(ACCEPT_PAUSE).await;
                continue;
            };
            if let Some(seat) = self.admit(&accepted) {
                let (server, evicted) = (self.clone(), seat.evicted.clone());
                tokio::spawn(async move {
                    tokio::select! {
                        _ = server.serve(accepted, (peer, id), seat) => {}
                        () = evicted.notified() => {}
                    }
                });
            }
            tokio::task::yield_now().await;
        }
    }

    fn admit(&self, accepted: &OwnedFd) -> Option<Seat> {
        let seats = &self.control.discovery.seats;
        let files = usize::try_from(usage::files_max() / FILES_PART).unwrap_or(usize::MAX);
        let limit = self.control.settings().proxy_max_clients.min(files);
        if !is_reserved(accepted)
            && let Some(seat) = seats.take(limit)
        {
            return Some(seat);
        }
        seats.note_refusal();
        if self.refusals.is_due() {
            tracing::warn!(
                limit,
                "the Sentinel port refuses clients: raise proxy_max_clients and the limit of open \
                 files"
            );
        }
        let _ = rustix::net::send(
            accepted,
            reply::MAX_CLIENTS,
            rustix::net::SendFlags::NOSIGNAL,
        );
        None
    }

    async fn serve(
        &self,
        accepted: OwnedFd,
        (peer, id): (SocketAddr, i64),
        mut seat: Seat,
    ) -> io::Result<()> {
        let (shared, began) = (&self.control.shared, Instant::now());
        let settings = &shared.settings.proxy_sentinel;
        let mut session = Session::new(id, ClientKey::of(peer.ip()), Transport::Plain, settings);
        let opening = self.open(accepted, peer);
        let mut stream = within(self.patience(&session, began), opening).await?;
        if stream.is_tls() {
            session.transport = Transport::Tls;
        } else if shared.settings.proxy_tls.only {
            return close(stream, reply::TLS_EXPECTED).await;
        }
        let mut views = self.control.discovery.view.subscribe();
        if self.control.is_online() || !*shared.accepting.borrow() {
            let _ = timeout(VIEW_WAIT_MAX, views.wait_for(Option::is_some)).await;
        }
        let (mut input, mut scanner) = (BytesMut::new(), RequestScanner::new(Limits::default()));
        loop {
            let view = views.borrow_and_update().clone();
            let Some(context) = view.as_deref().and_then(|it| self.context(it, &session)) else {
                return close(stream, NOT_ONLINE).await;
            };
            session.follow(context);
            let has_input = !input.is_empty();
            if !self.answer(&mut session, context, (&mut input, &mut scanner), peer) {
                return close(stream, &session.take_output()).await;
            }
            if has_input {
                seat.note_activity(session.subscriptions() > 0);
            }
            let limit = non_zero(shared.settings.session_send_timeout.duration());
            within(limit, stream.send(&session.take_output())).await?;
            // A client that always has input must let the others run.
            tokio::task::yield_now().await;
            input.reserve(READ_BYTES);
            let mut limited = (&mut stream).take(READ_BYTES as u64);
            tokio::select! {
                read = within(self.patience(&session, began), limited.read_buf(&mut input)) => {
                    if read? == 0 {
                        return Ok(());
                    }
                }
                _ = views.changed() => {}
            }
        }
    }

    /// Performs the TLS handshake, if the client begins with one.
    async fn open(&self, accepted: OwnedFd, peer: SocketAddr) -> io::Result<Stream> {
        let tcp = socket::stream(accepted)?;
        if !tls::starts_handshake(&tcp).await? {
            return Ok(Stream::Plain(tcp));
        }
        let port = self.control.shared.tls_port.as_ref();
        let opened = match port.and_then(|port| port.tls.acceptor()) {
            Some(acceptor) => Stream::accept(&acceptor, tcp).await,
            None => Err(io::Error::other("TLS is off: set proxy_tls_addr")),
        };
        opened.inspect_err(|error| {
            if self.failures.is_due() {
                tracing::warn!(client = %peer, %error, "TLS handshake failed at the Sentinel port");
            }
        })
    }

    fn context<'a>(&'a self, view: &'a View, session: &Session) -> Option<Context<'a>> {
        Some(Context {
            settings: &self.control.shared.settings.proxy_sentinel,
            own: &self.own,
            view,
            master: view.master(session.key, session.transport)?,
        })
    }

    /// Returns how long a client that has connected at `began` may be silent from now on.
    fn patience(&self, session: &Session, began: Instant) -> Option<Duration> {
        let settings = self.control.settings();
        let login = non_zero(settings.session_auth_timeout.duration());
        match login.filter(|_| !session.is_logged_in()) {
            Some(limit) => Some(limit.saturating_sub(began.elapsed())),
            None if session.subscriptions() > 0 => None,
            None => non_zero(settings.session_recv_timeout.duration()),
        }
    }

    /// Answers the complete requests in `input`. Returns false if the connection must be closed.
    fn answer(
        &self,
        session: &mut Session,
        context: Context<'_>,
        (input, scanner): (&mut BytesMut, &mut RequestScanner),
        client: SocketAddr,
    ) -> bool {
        let reason = loop {
            let words = match next_request(input, scanner) {
                Ok(Some(words)) => words,
                Ok(None) if input.len() <= REQUEST_BYTES_MAX => return true,
                Ok(None) => break format!("a request has more than {REQUEST_BYTES_MAX} bytes"),
                Err(error) => break error.fault.to_string(),
            };
            match session.handle(context, &Vec::from_iter(words.iter().map(Vec::as_slice))) {
                Some(Effect::Close) => return false,
                Some(Effect::UnknownMaster(name)) if self.unknown_names.is_due() => tracing::warn!(
                    %client,
                    name,
                    "a client asks for an unknown master: add it to proxy_sentinel_masters"
                ),
                Some(Effect::FailedLogin) if self.failures.is_due() => tracing::warn!(
                    %client,
                    "failed login at the Sentinel port, which expects proxy_sentinel_auth"
                ),
                _ => {}
            }
        };
        session.send(&Value::error(format!("ERR Protocol error: {reason}")));
        false
    }
}

/// Removes a complete request from `input`, and returns its words.
fn next_request(
    input: &mut BytesMut,
    scanner: &mut RequestScanner,
) -> Result<Option<Vec<Vec<u8>>>, ProtocolError> {
    let Some(len) = scanner.scan(input)? else {
        return Ok(None);
    };
    let unquoted = scanner.unquoted(&input[..len]);
    if let Some(request) = &unquoted {
        scanner.reset();
        scanner.scan(request)?;
    }
    let request = unquoted.as_deref().unwrap_or(input);
    let words = scanner.args().iter().map(|it| request[it.clone()].to_vec());
    let words = words.collect();
    scanner.reset();
    input.advance(len);
    Ok(Some(words))
}

/// Sends the last output, and leaves the client time to read it.
async fn close(mut stream: Stream, output: &[u8]) -> io::Result<()> {
    within(Some(LINGER_MAX), async {
        stream.send(output).await?;
        stream.shutdown().await?;
        tokio::io::copy(&mut stream, &mut tokio::io::sink())
            .await
            .map(drop)
    })
    .await
}

fn non_zero(limit: Duration) -> Option<Duration> {
    (!limit.is_zero()).then_some(limit)
}

async fn within<T>(
    limit: Option<Duration>,
    work: impl Future<Output = io::Result<T>>,
) -> io::Result<T> {
    match limit {
        Some(limit) => timeout(limit, work).await?,
        None => work.await,
    }
}
