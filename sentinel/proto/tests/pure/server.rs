//! A simulated data server: as much of Redis as a sentinel needs.

use std::sync::Arc;

use codis_core::addr::Addr;
use codis_sentinel_proto::effect::Command;
use codis_sentinel_proto::info::Info;
use codis_sentinel_proto::{OrderProbe, PingReply, Reply, WriteProbe, WriteRefusal};

pub(crate) struct Server {
    pub alive: bool,
    pub frozen: bool,
    /// The target of its `FAILOVER` in progress.
    pub hands_over: Option<Addr>,
    /// Its reply to `FAILOVER`; `None` before Redis 6.2.
    pub failover: Option<Result<(), String>>,
    /// True if its hand-over never times out.
    pub stuck: bool,
    /// True if, as a replica, it never catches up with its master.
    pub lags: bool,
    /// True if it ignores `SLAVEOF NO ONE`.
    pub stubborn: bool,
    /// True if it rejects the whole transaction, as when `CONFIG` is renamed.
    pub refuses_transactions: bool,
    /// Whether it accepts `SLAVEOF` at all.
    pub orders: OrderProbe,
    pub run_id: String,
    pub master: Option<Addr>,
    pub link_up: bool,
    pub offset: u64,
    pub priority: u32,
    pub replicas: Vec<Addr>,
    /// True if its replicas have acknowledged an offset.
    pub has_offsets: bool,
    pub loading: bool,
    /// Its reply to a write; with `Hang` there is none.
    pub writes: WriteProbe,
    /// Additional INFO lines.
    pub trouble: String,
    /// -1000 when the link was never up.
    pub link_down_ms: i64,
    pub data: Stored,
}

/// A server's data set.
#[derive(Clone, Default)]
pub(crate) struct Stored {
    pub history: String,
    pub history_before: String,
    pub offset_before: u64,
    pub keys: u64,
}

impl Server {
    pub(crate) fn new(n: u8, master: Option<Addr>) -> Self {
        Self {
            alive: true,
            frozen: false,
            stubborn: false,
            refuses_transactions: false,
            orders: OrderProbe::Taken,
            hands_over: None,
            failover: Some(Ok(())),
            stuck: false,
            lags: false,
            run_id: format!("run{n}"),
            link_up: master.is_some(),
            master,
            offset: 1000,
            priority: 100,
            replicas: Vec::new(),
            has_offsets: true,
            loading: false,
            writes: WriteProbe::Accepted,
            trouble: String::new(),
            link_down_ms: 0,
            data: Stored {
                history: "first".into(),
                keys: 100,
                ..Stored::default()
            },
        }
    }

    pub(crate) fn pong(command: &Command) -> Reply {
        match command {
            Command::Ping => Reply::Ping(PingReply::Pong),
            Command::Info => Reply::Info(None),
            Command::Publish(_) => Reply::Published(true),
            Command::IsMasterDown { .. } => Reply::MasterDown(None),
            Command::Reconfigure { .. }
            | Command::HandOver { .. }
            | Command::AbortHandOver
            | Command::PauseWrites { .. }
            | Command::ResetStats
            | Command::ResumeWrites => Reply::Reconfigured(Ok(())),
            Command::ReconfigureSingly { .. } => Reply::Reconfigured(Ok(())),
            Command::OrderProbe { .. } => Reply::OrderProbed(OrderProbe::Taken),
            Command::ScriptKill => Reply::ScriptKilled,
            Command::WriteProbe => Reply::WriteProbed(WriteProbe::Accepted),
        }
    }

    pub(crate) fn execute(&mut self, command: &Command) -> Reply {
        match command {
            Command::WriteProbe => return Reply::WriteProbed(self.writes),
            Command::Ping if self.disk_refuses() => {
                return Reply::Ping(PingReply::Misconf);
            }
            Command::Info => return Reply::Info(Some(Arc::new(Info::parse(&self.info())))),
            Command::Reconfigure { follow: Some(_) } if self.is_full() => {
                let error = "OOM command not allowed when used memory > 'maxmemory'.";
                return Reply::Reconfigured(Err(error.into()));
            }
            Command::Reconfigure { .. } if self.refuses_transactions => {
                return refused("EXECABORT Transaction discarded because of previous errors.");
            }
            Command::OrderProbe { .. } => return Reply::OrderProbed(self.orders),
            Command::ReconfigureSingly { .. } if self.orders != OrderProbe::Taken => {
                return refused("ERR unknown command 'slaveof'");
            }
            Command::Reconfigure { follow: None } | Command::ReconfigureSingly { follow: None }
                if self.stubborn => {}
            Command::AbortHandOver => self.hands_over = None,
            Command::HandOver { to, .. } => match self.failover.clone() {
                Some(Ok(())) if self.replicas.contains(to) => self.hands_over = Some(to.clone()),
                Some(Ok(())) => {
                    return refused("ERR FAILOVER target HOST and PORT is not a replica.");
                }
                Some(Err(error)) => return refused(&error),
                None => return refused("ERR unknown command"),
            },
            Command::Reconfigure { follow } | Command::ReconfigureSingly { follow }
                if *follow != self.master =>
            {
                if follow.is_none() {
                    let history = format!("of{}", self.run_id);
                    self.data.history_before = std::mem::replace(&mut self.data.history, history);
                    self.data.offset_before = self.offset;
                }
                self.master.clone_from(follow);
                self.link_up = false;
            }
            Command::Ping
            | Command::Publish(_)
            | Command::IsMasterDown { .. }
            | Command::Reconfigure { .. }
            | Command::ReconfigureSingly { .. }
            | Command::ScriptKill
            | Command::PauseWrites { .. }
            | Command::ResetStats
            | Command::ResumeWrites => {}
        }
        Self::pong(command)
    }

    fn info(&self) -> String {
        let state = match (&self.failover, &self.hands_over) {
            (None, _) => "",
            (_, None) => "master_failover_state:no-failover\r\n",
            (_, Some(_)) => "master_failover_state:waiting-for-sync\r\n",
        };
        let common = format!(
            "run_id:{}\r\nslave_priority:{}\r\n{state}",
            self.run_id, self.priority
        );
        let offset = self.offset;
        let data = self.data_info();
        let common = format!("{common}{data}{}", self.trouble);
        match &self.master {
            None => {
                let heard = if self.has_offsets { offset } else { 0 };
                let line = |(n, addr): (usize, &Addr)| {
                    format!(
                        "slave{n}:ip={},port={},state=online,offset={heard},lag=0\r\n",
                        addr.host(),
                        addr.port()
                    )
                };
                let list: String = self.replicas.iter().enumerate().map(line).collect();
                format!("{common}role:master\r\n{list}master_repl_offset:{offset}\r\n")
            }
            Some(master) => {
                let status = if self.link_up { "up" } else { "down" };
                let (host, port) = (master.host(), master.port());
                let down = self.link_down_ms / 1000;
                let common = format!("{common}master_link_down_since_seconds:{down}\r\n");
                format!(
                    "{common}role:slave\r\nmaster_host:{host}\r\nmaster_port:{port}\r\n\
                     master_link_status:{status}\r\nslave_repl_offset:{offset}\r\n\
                     master_repl_offset:{offset}\r\n"
                )
            }
        }
    }

    /// Only a master fails PING because of a disk error.
    fn disk_refuses(&self) -> bool {
        self.master.is_none() && self.writes == WriteProbe::Refused(WriteRefusal::Disk)
    }

    fn is_full(&self) -> bool {
        self.writes == WriteProbe::Refused(WriteRefusal::Memory)
    }

    fn data_info(&self) -> String {
        let Stored {
            history,
            history_before,
            offset_before,
            keys,
        } = &self.data;
        let loading = u8::from(self.loading);
        let second = offset_before + 1;
        let count = match keys {
            0 => String::new(),
            keys => format!("db0:keys={keys},expires=0\r\n"),
        };
        format!(
            "loading:{loading}\r\nmaster_replid:{history}\r\nmaster_replid2:{history_before}\r\n\
             second_repl_offset:{second}\r\n# Keyspace\r\n{count}"
        )
    }
}

fn refused(error: &str) -> Reply {
    Reply::Reconfigured(Err(error.to_owned()))
}
