//! The TLS handshake of a client. It runs on a thread of the [`TlsPort`], because its signature
//! costs as much as dozens of requests.
//!
//! Stalled handshakes must not lock out new clients, and a burst of real clients must not evict
//! itself. So a handshake is evicted only if the port is crowded and the client, not the proxy, has
//! kept it waiting.

use std::io::{self, ErrorKind};
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use codis_runtime::tls::{HANDSHAKE_MAX, explain};
use rustix::net::{RecvFlags, recv};
use rustls::{AlertDescription, Connection, ServerConnection};
use tokio::io::Interest;

use crate::data::net::socket;
use crate::data::net::stream::Stream;
use crate::data::net::tls::{Socket, flush};
use crate::data::shared::Shared;
use crate::data::shared::tls_port::TlsPort;
use crate::data::stats::tls::Reason;

/// A client that has not completed its next message after this time is stalled.
const STALL_MIN: Duration = Duration::from_secs(1);
/// How often a waiting handshake checks that time and its deadline.
const CHECK_PERIOD: Duration = Duration::from_millis(250);
/// The most bytes that a client may send, including its certificate chain.
const RECEIVED_BYTES_MAX: usize = 32 * 1024;
/// The first byte of a ClientHello.
const HANDSHAKE_RECORD: u8 = 0x16;

/// How a handshake has ended.
#[derive(Debug)]
pub(super) enum Outcome {
    Established(Stream),
    /// The socket is returned so that the client gets time to read why.
    Failed(Stream, Failure),
    /// The client closed without sending anything, as a health check does.
    Probed,
}

#[derive(Debug)]
pub(super) struct Failure {
    pub reason: Reason,
    pub cause: String,
}

/// What a handshake does next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    Wait(Interest),
    Done,
}

struct Handshake<'a> {
    port: &'a TlsPort,
    /// Created when the first byte arrives.
    session: Option<Connection>,
    received: usize,
    /// When the proxy last answered a message of the client.
    answered_at: Instant,
}

/// Runs the handshake on an accepted socket.
pub(super) async fn run(shared: &Shared, port: &TlsPort, accepted: OwnedFd) -> io::Result<Outcome> {
    let (socket, started) = (socket::stream(accepted)?, Instant::now());
    let mut handshake = Handshake {
        port,
        session: None,
        received: 0,
        answered_at: started,
    };
    let result = loop {
        let interest = match handshake.advance(socket.as_fd()) {
            Ok(Step::Wait(interest)) => interest,
            Ok(Step::Done) => break Ok(()),
            Err(failure) => break Err(failure),
        };
        let is_urgent = port.is_crowded() || shared.stopping.load(Ordering::Relaxed);
        let waited = handshake.answered_at.elapsed();
        if let Some(failure) = overdue(started.elapsed(), waited, is_urgent) {
            break Err(failure);
        }
        let _ = tokio::time::timeout(CHECK_PERIOD, socket.ready(interest)).await;
        // Clears the readiness: `advance` continues until the socket blocks.
        let _ = socket.try_io(interest, || Err::<(), _>(ErrorKind::WouldBlock.into()));
    };
    let fd = OwnedFd::from(socket.into_std()?);
    Ok(match result {
        Ok(()) => Outcome::Established(Stream::new(fd, handshake.session)),
        Err(failure) if failure.reason == Reason::Closed && handshake.received == 0 => {
            Outcome::Probed
        }
        Err(failure) => Outcome::Failed(Stream::from(fd), failure),
    })
}

/// Decides whether to abandon a handshake that has `waited` for the client's next message.
fn overdue(age: Duration, waited: Duration, is_urgent: bool) -> Option<Failure> {
    if age >= HANDSHAKE_MAX {
        let cause = format!("the client did not complete it within {HANDSHAKE_MAX:?}");
        Some(Failure::new(Reason::Timeout, cause))
    } else if is_urgent && waited >= STALL_MIN {
        let cause = format!(
            "the client stalled for {STALL_MIN:?} while many handshakes were in progress, or the \
             proxy was stopping"
        );
        Some(Failure::new(Reason::Evicted, cause))
    } else {
        None
    }
}

impl Handshake<'_> {
    /// Reads and writes until the socket blocks.
    fn advance(&mut self, socket: BorrowedFd<'_>) -> Result<Step, Failure> {
        let session = match &mut self.session {
            Some(session) => session,
            None => match start(self.port, socket)? {
                Some(session) => self.session.insert(session),
                None => return Ok(Step::Wait(Interest::READABLE)),
            },
        };
        loop {
            if !flush(session, socket)? {
                return Ok(Step::Wait(Interest::WRITABLE));
            }
            if !session.is_handshaking() {
                return Ok(Step::Done);
            }
            if self.received > RECEIVED_BYTES_MAX {
                let cause = format!("the client sent more than {RECEIVED_BYTES_MAX} bytes");
                return Err(Failure::new(Reason::Protocol, cause));
            }
            match session.read_tls(&mut Socket(socket)) {
                Ok(0) => return Err(Failure::closed()),
                Ok(len) => self.received += len,
                Err(error) if error.kind() == ErrorKind::WouldBlock => {
                    return Ok(Step::Wait(Interest::READABLE));
                }
                Err(error) => return Err(error.into()),
            }
            if let Err(error) = session.process_new_packets() {
                let _alert = flush(session, socket);
                return Err(error.into());
            }
            if session.wants_write() {
                self.answered_at = Instant::now();
            }
        }
    }
}

/// Creates the session with the current certificates, once the client has sent its first byte.
fn start(port: &TlsPort, socket: BorrowedFd<'_>) -> Result<Option<Connection>, Failure> {
    let mut first = [0];
    match recv(socket, &mut first, RecvFlags::PEEK | RecvFlags::DONTWAIT) {
        Ok((0, _)) => Err(Failure::closed()),
        Ok(_) if first == [HANDSHAKE_RECORD] => {
            let acceptor = port.tls.acceptor();
            let acceptor = acceptor.expect("the certificates of a TLS port are loaded to serve");
            Ok(Some(
                ServerConnection::new(acceptor.config().clone())?.into(),
            ))
        }
        Ok(_) => {
            let cause = "the client does not use TLS: enable TLS in it, or connect to proxy_addr";
            Err(Failure::new(Reason::Plaintext, cause))
        }
        Err(rustix::io::Errno::AGAIN) => Ok(None),
        Err(error) => Err(io::Error::from(error).into()),
    }
}

impl Failure {
    fn new(reason: Reason, cause: impl Into<String>) -> Self {
        let cause = cause.into();
        Self { reason, cause }
    }

    fn closed() -> Self {
        let cause =
            "the client closed the connection: check that it trusts the proxy's certificate";
        Self::new(Reason::Closed, cause)
    }
}

impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        match error.kind() {
            ErrorKind::InvalidData => Self::new(Reason::Protocol, error.to_string()),
            _ => Self::closed(),
        }
    }
}

impl From<rustls::Error> for Failure {
    fn from(error: rustls::Error) -> Self {
        use AlertDescription::{BadCertificate, CertificateExpired, CertificateUnknown, UnknownCA};
        let is_certificate = matches!(
            error,
            rustls::Error::InvalidCertificate(_)
                | rustls::Error::NoCertificatesPresented
                | rustls::Error::AlertReceived(
                    BadCertificate | CertificateExpired | CertificateUnknown | UnknownCA
                )
        );
        let reason = if is_certificate {
            Reason::Certificate
        } else {
            Reason::Protocol
        };
        Self::new(reason, explain(&error))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_stalled_client_is_evicted_and_only_under_pressure() {
        let reason = |age, waited, is_urgent| {
            let [age, waited] = [age, waited].map(Duration::from_millis);
            overdue(age, waited, is_urgent).map(|failure| failure.reason)
        };
        assert_eq!(reason(9_999, 9_999, false), None);
        assert_eq!(reason(9_000, 999, true), None, "the proxy was slow");
        assert_eq!(reason(1_000, 1_000, true), Some(Reason::Evicted));
        assert_eq!(reason(10_000, 0, false), Some(Reason::Timeout));
    }
}
