//! Links: the outgoing connections to servers and to other sentinels.
//!
//! Each connection is a task, and the event loop never waits for one. Commands go into a bounded
//! queue, and a connection whose queue is full is treated as lost. Each report carries its
//! connection's number, so that late reports from a closed connection are dropped.

use std::collections::{BTreeMap, BTreeSet};
use std::os::fd::RawFd;
use std::sync::Arc;

use codis_core::addr::Addr;
use codis_core::guard::gaps::Tenure;
use codis_sentinel_proto::fence::{Request, Response};
use codis_sentinel_proto::ids::{CommandId, LinkId};
use codis_sentinel_proto::{Channel, Command, DisconnectReason, Input, Reply, TcpAcks};
use tokio::sync::{Notify, mpsc};
use tokio::task::AbortHandle;

pub(crate) mod command;
pub(crate) mod connect;
mod fence;
pub(crate) mod pubsub;
pub(crate) mod refusals;
pub(crate) mod tls_log;
mod wire;

use connect::Target;
use wire::Queued;

/// The capacity of each connection's command queue.
const OUTBOX_LEN: usize = 1024;

/// The capacity of the report queue to the event loop.
const REPORTS_LEN: usize = 4096;

/// The maximum size of a reply. An INFO with thousands of replicas fits.
const REPLY_BYTES_MAX: usize = 4 * 1024 * 1024;

/// What a probe of the host writes. Servers ignore an empty line.
const HOST_PROBE: &[u8] = b"\r\n";

/// One of a link's connections.
type Key = (LinkId, Channel);

/// A message from a connection task to the event loop.
#[derive(Debug)]
pub(crate) struct Report {
    key: Key,
    connection: u64,
    news: News,
}

impl Report {
    /// Returns the result of a [`Links::request`], if this is one. The machine ignores that of a
    /// closed connection, because the request is no longer in flight.
    pub(crate) fn response(&self) -> Option<(LinkId, CommandId, Response)> {
        let ((link, _), News::Response(id, response)) = (self.key, &self.news) else {
            return None;
        };
        Some((link, *id, response.clone()))
    }
}

/// The contents of a [`Report`].
#[derive(Debug)]
enum News {
    Connected {
        local_ip: String,
    },
    /// A pub/sub connection is open; `error` is set if the server rejected the subscription.
    Listens {
        local_ip: String,
        error: Option<String>,
    },
    Gone(DisconnectReason),
    Reply(CommandId, Reply),
    Response(CommandId, Response),
    Activity,
    HostProbed(TcpAcks),
    Hello(codis_sentinel_proto::hello::Hello),
    Checkpoint(codis_core::identity::Announcement),
}

/// A connection task's handle for sending reports.
#[derive(Clone, Debug)]
struct Reporter {
    key: Key,
    connection: u64,
    reports: mpsc::Sender<Report>,
    /// Notified when the task should report its acknowledgements and write a probe.
    probes: Arc<Notify>,
}

impl Reporter {
    /// Reports what the peer has acknowledged, if the system provides that.
    async fn send_acks(&self, socket: RawFd) {
        if let Ok(info) = codis_runtime::unsafe_tcp::info(socket) {
            let acks = codis_sentinel_proto::TcpAcks {
                unacked: info.unacked,
                timeouts: info.timeouts,
                since_last: info.since_ack,
            };
            self.send(News::HostProbed(acks)).await;
        }
    }

    /// Sends a report, waiting for queue space. If the loop has ended, the task is about to end
    /// too.
    async fn send(&self, news: News) {
        let report = Report {
            key: self.key,
            connection: self.connection,
            news,
        };
        let _ = self.reports.send(report).await;
    }
}

/// The open connections of all links.
#[derive(Debug)]
pub(crate) struct Links {
    open: BTreeMap<Key, Open>,
    reports: mpsc::Sender<Report>,
    last_connection: u64,
    /// Servers that rejected the last subscription, so that each is logged only once.
    unsubscribed: BTreeSet<Addr>,
    /// The arguments of `INFO` for the servers whose default sections do not suffice.
    sections: BTreeMap<LinkId, &'static [&'static str]>,
}

#[derive(Debug)]
struct Open {
    connection: u64,
    addr: Addr,
    client_name: String,
    outbox: mpsc::Sender<Queued>,
    renames: BTreeMap<String, String>,
    probes: Arc<Notify>,
    task: AbortHandle,
}

impl Drop for Open {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Links {
    /// Creates an empty set of connections, and the receiver of their reports.
    pub(crate) fn new() -> (Self, mpsc::Receiver<Report>) {
        let (reports, receiver) = mpsc::channel(REPORTS_LEN);
        let links = Self {
            open: BTreeMap::new(),
            reports,
            last_connection: 0,
            unsubscribed: BTreeSet::new(),
            sections: BTreeMap::new(),
        };
        (links, receiver)
    }

    /// Opens a connection, closing any previous one on the same channel. With the id of a
    /// `sentinel`, it also looks for its [`refusals`].
    pub(crate) fn connect(
        &mut self,
        link: LinkId,
        channel: Channel,
        target: Target,
        sentinel: Option<String>,
    ) {
        self.last_connection += 1;
        let probes = Arc::new(Notify::new());
        let reporter = Reporter {
            key: (link, channel),
            connection: self.last_connection,
            reports: self.reports.clone(),
            probes: probes.clone(),
        };
        let (outbox, orders) = mpsc::channel(OUTBOX_LEN);
        let (addr, renames) = (target.addr.clone(), target.renames.clone());
        let client_name = target.client_name.clone();
        let task = match channel {
            Channel::Command | Channel::Probe => {
                tokio::spawn(wire::run(target, sentinel, orders, reporter))
            }
            Channel::PubSub => tokio::spawn(pubsub::run(target, reporter)),
        };
        let open = Open {
            connection: self.last_connection,
            addr,
            client_name,
            outbox,
            renames,
            probes,
            task: task.abort_handle(),
        };
        self.open.insert((link, channel), open);
    }

    /// Closes a connection.
    pub(crate) fn disconnect(&mut self, link: LinkId, channel: Channel) {
        self.open.remove(&(link, channel));
    }

    /// Probes the host at the other end of a connection.
    pub(crate) fn probe_host(&self, link: LinkId, channel: Channel) {
        if let Some(open) = self.open.get(&(link, channel)) {
            open.probes.notify_one();
        }
    }

    /// Queues a command. If the connection cannot accept it, closes the connection and returns the
    /// input that reports this to the machine.
    pub(crate) fn send(&mut self, link: LinkId, id: CommandId, command: &Command) -> Option<Input> {
        let sections = self.sections.get(&link).copied().unwrap_or_default();
        self.queue(link, command.channel(), |renames| match command {
            Command::Info => command::encode_info(id, renames, sections),
            _ => command::encode(id, command, renames),
        })
    }

    /// Like [`Self::send`], for the promotion of a replica whose group has leases.
    pub(crate) fn promote(
        &mut self,
        link: LinkId,
        id: CommandId,
        replaced: Tenure,
    ) -> Option<Input> {
        self.queue(link, Channel::Command, |renames| {
            command::promotion(id, renames, &replaced.to_string())
        })
    }

    /// Like [`Self::send`], for a request of the order fence.
    pub(crate) fn request(
        &mut self,
        link: LinkId,
        id: CommandId,
        request: Request,
    ) -> Option<Input> {
        let name = self
            .open
            .get(&(link, Channel::Command))?
            .client_name
            .clone();
        self.queue(link, Channel::Command, |renames| {
            fence::encode(id, request, &name, renames)
        })
    }

    fn queue<T: Into<Queued>>(
        &mut self,
        link: LinkId,
        channel: Channel,
        encode: impl FnOnce(&BTreeMap<String, String>) -> T,
    ) -> Option<Input> {
        let key = (link, channel);
        let open = self.open.get(&key)?;
        if open.outbox.try_send(encode(&open.renames).into()).is_ok() {
            return None;
        }
        self.open.remove(&key);
        Some(Input::Disconnected {
            link,
            channel,
            reason: DisconnectReason::Other,
        })
    }

    /// The choice outlives a connection, because a promotion ends those of its server.
    /// Returns true if the sections are new, so that `info` lacks them.
    fn note_sections(&mut self, link: LinkId, info: &str) -> bool {
        let Some(sections) = codis_core::applies::detailed_sections(info) else {
            self.sections.remove(&link);
            return false;
        };
        let is_new = self.sections.insert(link, sections).is_none();
        if is_new {
            let is_open = |link: LinkId| self.open.contains_key(&(link, Channel::Command));
            self.sections.retain(|link, _| is_open(*link));
        }
        is_new
    }

    /// Converts a report to an input for the machine; `None` if its connection has been replaced or
    /// closed.
    pub(crate) fn input(&mut self, report: Report) -> Option<Input> {
        let Report {
            key,
            connection,
            news,
        } = report;
        if self.open.get(&key)?.connection != connection {
            return None;
        }
        let (link, channel) = key;
        let mut news = news;
        if let News::Reply(_, Reply::Info(reply)) = &mut news {
            // Without the sections, an expected error would count as a skipped write.
            reply.take_if(|it| {
                self.note_sections(link, &it.text)
                    && !it.text.contains("unexpected_error_replies:0")
            });
        }
        Some(match news {
            News::Connected { local_ip } | News::Listens { local_ip, .. } => Input::Connected {
                link,
                channel,
                local_ip,
            },
            News::Gone(reason) => {
                self.open.remove(&key);
                Input::Disconnected {
                    link,
                    channel,
                    reason,
                }
            }
            News::Reply(command, reply) => Input::Reply {
                link,
                command,
                reply,
            },
            News::Response(..) => return None,
            News::Activity => Input::PubSubActivity { link },
            News::HostProbed(acks) => Input::HostProbed {
                link,
                channel,
                acks,
            },
            News::Hello(hello) => Input::Hello(hello),
            News::Checkpoint(announced) => Input::Checkpoint { link, announced },
        })
    }

    /// Returns a log message the first time that a server rejects the subscription.
    pub(crate) fn refused_subscription(&mut self, report: &Report) -> Option<String> {
        let News::Listens { error, .. } = &report.news else {
            return None;
        };
        let addr = &self.open.get(&report.key)?.addr;
        let Some(error) = error else {
            self.unsubscribed.remove(addr);
            return None;
        };
        let is_new = self.unsubscribed.insert(addr.clone());
        is_new.then(|| {
            format!("{addr} refuses SUBSCRIBE ({error}): sentinels cannot be discovered through it")
        })
    }

    /// Returns the address of a link's command connection.
    pub(crate) fn addr_of(&self, link: LinkId) -> Option<&Addr> {
        self.open.get(&(link, Channel::Command)).map(|o| &o.addr)
    }

    /// Returns all links that have a command connection.
    pub(crate) fn ids(&self) -> Vec<LinkId> {
        let commands = self.open.keys().filter(|(_, c)| *c == Channel::Command);
        commands.map(|(link, _)| *link).collect()
    }

    /// Replaces the renamed commands of a link's server.
    pub(crate) fn rename(&mut self, link: LinkId, renames: BTreeMap<String, String>) {
        for channel in [Channel::Command, Channel::Probe] {
            if let Some(open) = self.open.get_mut(&(link, channel)) {
                open.renames.clone_from(&renames);
            }
        }
    }
}
