//! Times small requests to one process. [`codis_topom::servers::slowness`] judges them.

use std::os::fd::AsRawFd as _;
use std::sync::Arc;
use std::time::Duration;

use codis_core::resp::{Limits, ReplyScanner};
use codis_core::sickness::Sickness;
use codis_core::time::Time;
use codis_runtime::beat;
use codis_runtime::peer::{Connection, Login};
use codis_runtime::tls::{self, Stream};
use codis_runtime::unsafe_tcp;
use codis_topom::servers::slowness::{CALM_PAUSE, Slowness};
use tokio::io::AsyncReadExt as _;
use tokio::sync::Semaphore;
use tokio::time::{Instant, sleep, timeout};

use crate::term::context::Context;

/// A process that takes longer is down, which the regular polls report.
const REPLY_MAX: Duration = Duration::from_secs(8);
const REPLY_BYTES_MAX: usize = 1 << 20;
const RECONNECT_AFTER: Duration = Duration::from_secs(1);

/// Limits how many processes are probed at the higher rate. If the dashboard itself is overloaded,
/// all replies are late, and more probes would keep it overloaded.
static ALERTS: Semaphore = Semaphore::const_new(32);

/// The kind of a process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Server,
    Sentinel,
    Proxy,
}

/// The probes of one process. Its verdict ends with them.
struct Prober {
    context: Arc<Context>,
    addr: String,
    kind: Kind,
    slowness: Slowness,
    origin: Instant,
}

/// Probes the process until the task is aborted.
pub(super) async fn poll(context: Arc<Context>, addr: String, kind: Kind) {
    let (slowness, origin) = (Slowness::default(), Instant::now());
    let mut prober = Prober {
        context,
        addr,
        kind,
        slowness,
        origin,
    };
    let mut heard = origin;
    loop {
        sleep(RECONNECT_AFTER).await;
        // A change of role closes all connections, so a lost one says nothing about the process.
        if let Ok(Some(mut stream)) = timeout(REPLY_MAX, prober.connect()).await {
            while let Ok(Some(())) = timeout(REPLY_MAX, prober.probe(&mut stream)).await {
                heard = Instant::now();
                prober.show(prober.slowness.sickness());
                pause(prober.slowness.pause()).await;
            }
        }
        if heard.elapsed() >= REPLY_MAX {
            prober.show(None);
        }
    }
}

/// Waits for the next probe. Processes that need a short pause take turns.
async fn pause(wanted: Duration) {
    let short = async {
        let _permit = ALERTS.acquire().await;
        sleep(wanted).await;
    };
    tokio::select! {
        () = short, if wanted < CALM_PAUSE => {}
        () = beat::next(CALM_PAUSE) => {}
    }
}

impl Prober {
    async fn connect(&self) -> Option<Stream> {
        let (addr, settings) = (&self.addr, &self.context.settings);
        let connection = match self.kind {
            Kind::Proxy => return tls::http_dialer().http(addr).await.ok(),
            Kind::Server => Connection::open_as(addr, &settings.server_login()).await,
            Kind::Sentinel => match Connection::open_as(addr, &settings.sentinel_login()).await {
                Err(_) => Connection::open_as(addr, &Login::default()).await,
                connected => connected,
            },
        };
        Some(connection.ok()?.into_parts().0)
    }

    async fn probe(&mut self, stream: &mut Stream) -> Option<()> {
        // The reading of the work is a probe too, so that it leaves no gap between the probes.
        let wants_work = self.slowness.wants_work(self.now());
        let request = match self.kind {
            Kind::Proxy => "HEAD /live HTTP/1.1\r\nHost: proxy\r\n\r\n",
            Kind::Server if wants_work => "*2\r\n$4\r\nINFO\r\n$3\r\nall\r\n",
            Kind::Server | Kind::Sentinel => "*1\r\n$4\r\nPING\r\n",
        };
        let socket = stream.tcp().as_raw_fd();
        let resent = || unsafe_tcp::info(socket).map_or(0, |it| it.retransmitted);
        let (began, before, mut reply) = (Instant::now(), resent(), Vec::new());
        stream.send(request.as_bytes()).await.ok()?;
        let mut scanner = ReplyScanner::new(Limits::default());
        let mut is_whole = |reply: &[u8]| match self.kind {
            Kind::Proxy => Some(reply.ends_with(b"\r\n\r\n")),
            Kind::Server | Kind::Sentinel => Some(scanner.scan(reply).ok()?.is_some()),
        };
        while !is_whole(&reply)? {
            let read = stream.read_buf(&mut reply).await.ok()?;
            (read > 0 && reply.len() < REPLY_BYTES_MAX).then_some(())?;
        }
        if wants_work {
            self.slowness
                .handle_work(self.now(), work(&String::from_utf8_lossy(&reply)));
        }
        // A server that loads its data or runs a long script is late for that reason.
        let took = if reply.starts_with(b"-") {
            Duration::ZERO
        } else {
            began.elapsed()
        };
        self.slowness
            .handle_reply(self.now(), took, resent() > before);
        Some(())
    }

    fn now(&self) -> Time {
        Time::from_origin(self.origin.elapsed())
    }

    fn show(&self, sickness: Option<Sickness>) {
        let slow = &mut self.context.polls.notes().slow;
        let before = match sickness {
            Some(sickness) => slow.insert(self.addr.clone(), sickness),
            None => slow.remove(&self.addr),
        };
        if let Some(sickness) = sickness.filter(|_| before.is_none()) {
            tracing::warn!(
                peer = self.addr,
                cause = sickness.as_str(),
                "a process is sick"
            );
        }
    }
}

impl Drop for Prober {
    fn drop(&mut self) {
        self.show(None);
    }
}

/// Adds up the processor time and the time of all commands in a reply to `INFO`.
fn work(info: &str) -> Duration {
    let time = |line: &str| match line.split_once(':')? {
        ("used_cpu_sys" | "used_cpu_user", seconds) => {
            Duration::try_from_secs_f64(seconds.parse().ok()?).ok()
        }
        (_, counters) => {
            let micros = counters
                .split(',')
                .find_map(|it| it.strip_prefix("usec="))?;
            micros.parse().ok().map(Duration::from_micros)
        }
    };
    info.lines()
        .filter_map(time)
        .fold(Duration::ZERO, Duration::saturating_add)
}
