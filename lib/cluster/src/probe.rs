//! Checks whether a process that was just started is ready.
//!
//! A probe uses a blocking socket, so that it works with and without an async runtime.

use std::io::{self, BufRead as _, BufReader, Write as _};
use std::net::{TcpStream, ToSocketAddrs as _};
use std::time::{Duration, Instant};

use crate::process::{POLL, Process, describe};

/// The timeout for connecting, and for the reply.
const REPLY_MAX: Duration = Duration::from_secs(2);
/// Lines of the log that an error quotes.
const QUOTED_LINES: usize = 10;

/// A request that succeeds once a process is ready.
#[derive(Clone, Debug)]
pub struct Probe {
    addr: String,
    request: String,
    /// The reply must start with one of these.
    accepted: &'static [&'static str],
}

impl Probe {
    /// `PING`, which must return `PONG` or ask for a password.
    pub fn ping(addr: impl ToString) -> Self {
        Self {
            addr: addr.to_string(),
            request: "*1\r\n$4\r\nPING\r\n".to_owned(),
            accepted: &["+PONG", "-NOAUTH"],
        }
    }

    /// An HTTP `GET` of `path`, which must return status 200.
    pub fn http(addr: impl ToString, path: &str) -> Self {
        let addr = addr.to_string();
        Self {
            request: format!("GET {path} HTTP/1.1\r\nHost: {addr}\r\nConnection: close\r\n\r\n"),
            addr,
            accepted: &["HTTP/1.1 200"],
        }
    }

    /// Returns the address that receives the request.
    pub fn addr(&self) -> &str {
        &self.addr
    }

    /// Sends the request once.
    ///
    /// # Errors
    /// The process is not ready.
    pub async fn check(&self) -> io::Result<()> {
        let probe = self.clone();
        tokio::task::spawn_blocking(move || probe.check_blocking()).await?
    }

    fn check_blocking(&self) -> io::Result<()> {
        let mut stream = self.connect()?;
        stream.set_read_timeout(Some(REPLY_MAX))?;
        stream.write_all(self.request.as_bytes())?;
        let mut line = String::new();
        BufReader::new(stream).read_line(&mut line)?;
        if self.accepted.iter().any(|start| line.starts_with(start)) {
            return Ok(());
        }
        let line = line.trim_end();
        Err(io::Error::other(format!("unexpected reply `{line}`")))
    }

    fn connect(&self) -> io::Result<TcpStream> {
        let mut stream = Err(io::ErrorKind::AddrNotAvailable.into());
        for addr in self.addr.to_socket_addrs()? {
            stream = stream.or_else(|_| TcpStream::connect_timeout(&addr, REPLY_MAX));
        }
        stream
    }

    /// Waits until `process` is ready.
    ///
    /// # Errors
    /// It exits, or is not ready within `limit`; the error quotes its log.
    pub async fn wait(&self, process: &mut Process, limit: Duration) -> anyhow::Result<()> {
        let deadline = Instant::now() + limit;
        while let Err(error) = self.check().await {
            self.ensure_starting(process, deadline, &error)?;
            tokio::time::sleep(POLL).await;
        }
        Ok(())
    }

    /// The blocking form of [`Self::wait`].
    ///
    /// # Errors
    /// As [`Self::wait`].
    pub(crate) fn wait_blocking(
        &self,
        process: &mut Process,
        limit: Duration,
    ) -> anyhow::Result<()> {
        let deadline = Instant::now() + limit;
        while let Err(error) = self.check_blocking() {
            self.ensure_starting(process, deadline, &error)?;
            std::thread::sleep(POLL);
        }
        Ok(())
    }

    fn ensure_starting(
        &self,
        process: &mut Process,
        deadline: Instant,
        error: &io::Error,
    ) -> anyhow::Result<()> {
        let cause = match process.status() {
            Some(status) => format!("the process ended ({})", describe(status)),
            None if Instant::now() >= deadline => error.to_string(),
            None => return Ok(()),
        };
        let (addr, log) = (&self.addr, process.log_tail(QUOTED_LINES));
        anyhow::bail!("{addr} is not ready: {cause}; last lines of its log:\n{log}")
    }
}
