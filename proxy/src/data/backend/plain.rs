//! A connection to a server that one task reads and writes by itself.

use std::os::fd::AsRawFd as _;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use codis_core::resp::ReplyScanner;
use codis_runtime::tls;
use tokio::io::AsyncReadExt;

use super::dial::{self, Endpoint};
use super::forgotten;
use super::link::REPLY_LIMITS;
use super::pool::Backends;
use super::reply_limit::ReplyLimit;
use crate::data::request::raw;
use crate::settings::Settings;

/// The least room for one read.
const READ_BYTES_MIN: usize = 512;

/// A connection without a queue. After any error it is unusable.
#[derive(Debug)]
pub(crate) struct Plain {
    stream: tls::Stream,
    buf: BytesMut,
    scanner: ReplyScanner,
    limit: ReplyLimit,
    address: Box<str>,
    settings: Arc<Settings>,
}

impl Plain {
    pub(crate) async fn open(backends: &Backends, to: Endpoint<'_>) -> Result<Self, String> {
        Ok(Self {
            // A dial needs much more state than a task that waits.
            stream: Box::pin(dial::open_plain(backends, to)).await?,
            buf: BytesMut::new(),
            scanner: ReplyScanner::new(REPLY_LIMITS),
            limit: ReplyLimit::new(&backends.shared),
            address: to.address.into(),
            settings: backends.local.settings.clone(),
        })
    }

    pub(crate) async fn send(&mut self, requests: &[u8]) -> Result<(), String> {
        let written = self.stream.send(requests).await;
        written.map_err(|error| error.to_string())
    }

    /// Returns the next reply or push message. This method is cancel safe.
    pub(crate) async fn reply(&mut self) -> Result<Bytes, String> {
        loop {
            let scanned = self.scanner.scan(&self.buf);
            if let Some(len) = scanned.map_err(|error| error.to_string())? {
                self.scanner.reset();
                let reply = self.buf.split_to(len).freeze();
                if self.buf.is_empty() {
                    self.buf = BytesMut::new();
                }
                return Ok(reply);
            }
            self.buf.reserve(self.buf.len().max(READ_BYTES_MIN));
            let socket = self.stream.tcp().as_raw_fd();
            let read = tokio::select! {
                biased;
                read = self.stream.read_buf(&mut self.buf) => read,
                Some(reason) = forgotten::watch_socket(socket, &self.address, &self.settings) => {
                    self.discard_unsent();
                    return Err(reason.to_owned());
                }
            };
            if read.map_err(|error| error.to_string())? == 0 {
                return Err("EOF".to_owned());
            }
            let (buf, scanner) = (&mut self.buf, &mut self.scanner);
            let enforced = self.limit.enforce(buf, scanner, |len| len);
            enforced.map_err(|error| error.to_string())?;
        }
    }

    /// Sends one request, and returns its reply.
    pub(crate) async fn call<A: AsRef<[u8]>>(&mut self, args: &[A]) -> Result<Bytes, String> {
        self.send(&raw::encode(args)).await?;
        self.reply().await
    }

    /// Makes the kernel drop what it has not delivered when the connection is closed.
    pub(crate) fn discard_unsent(&self) {
        let _ = rustix::net::sockopt::set_socket_linger(self.stream.tcp(), Some(Duration::ZERO));
    }

    /// Returns true if the server has neither sent anything unread nor closed the connection.
    pub(crate) fn is_quiet(&self) -> bool {
        let flags = rustix::net::RecvFlags::PEEK | rustix::net::RecvFlags::DONTWAIT;
        let peeked = rustix::net::recv(self.stream.tcp(), &mut [0], flags);
        self.buf.is_empty() && matches!(peeked, Err(rustix::io::Errno::AGAIN))
    }
}
