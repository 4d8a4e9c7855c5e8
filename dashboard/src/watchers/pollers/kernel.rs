//! Distinguishes a blocked server from a lost one: the kernel of a blocked one still answers.
//!
//! Other processes keep reconnecting, and soon fill the accept queue of a blocked server. New
//! connections then time out as they do at a dead host. So the probe keeps its first connection,
//! and TCP keep-alives show whether the kernel is still there.

use std::io::ErrorKind;
use std::time::Duration;

use rustix::net::sockopt;
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::term::context::Context;

/// How long the probe may delay the next poll.
const CONNECT_MAX: Duration = Duration::from_millis(250);
const KEEPALIVE_EVERY: Duration = Duration::from_secs(1);
const KEEPALIVES_LOST_MAX: u32 = 3;

/// An idle connection to a silent server. The server counts as blocked while this exists.
pub(super) struct KernelProbe<'a> {
    context: &'a Context,
    addr: &'a str,
    stream: TcpStream,
}

impl<'a> KernelProbe<'a> {
    /// Returns `None` unless the kernel accepts a connection.
    pub(super) async fn open(context: &'a Context, addr: &'a str) -> Option<Self> {
        let connected = timeout(CONNECT_MAX, codis_runtime::resolver::connect(addr)).await;
        let stream = connected.ok()?.ok()?;
        sockopt::set_tcp_keepidle(&stream, KEEPALIVE_EVERY).ok()?;
        sockopt::set_tcp_keepintvl(&stream, KEEPALIVE_EVERY).ok()?;
        sockopt::set_tcp_keepcnt(&stream, KEEPALIVES_LOST_MAX).ok()?;
        sockopt::set_socket_keepalive(&stream, true).ok()?;
        context.polls.notes().listening.insert(addr.to_owned());
        Some(Self {
            context,
            addr,
            stream,
        })
    }

    pub(crate) fn is_connected(&self) -> bool {
        let read = self.stream.try_read(&mut [0]);
        read.is_err_and(|error| error.kind() == ErrorKind::WouldBlock)
    }
}

impl Drop for KernelProbe<'_> {
    fn drop(&mut self) {
        self.context.polls.notes().listening.remove(self.addr);
    }
}
