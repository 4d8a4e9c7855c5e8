//! A master and its replica as a model that answers `INFO` and `CONFIG` like Redis 7.0.

mod cases;
mod standbys;

use std::collections::BTreeSet;

use codis_core::api::{Resource, SyncFailure};
use codis_core::buffers::{LIMIT_SETTING, Limit, MIB, Memory};
use codis_core::server_settings::{NOTE_SETTING, REPLICA_LIMIT, reported};

use super::*;

const ADDRS: [&str; 2] = ["10.0.0.1:6379", "10.0.0.2:6379"];
const BACKLOG: &str = "repl-backlog-size";
const DELAY: &str = "repl-diskless-sync-delay";
/// The seconds of each long step.
const STEP: u64 = 30;

/// What the replica does, with the seconds that it has done so.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Doing {
    Start(u64),
    Wait(u64),
    Receive(u64),
    Flush(u64),
    Load(u64),
    Save(u64),
    Follow,
}

/// Sizes are in MiB.
struct World {
    machine: Replication,
    has_dashboard: bool,
    second: u64,
    version: &'static str,
    configs: [Values; 2],
    stored: Values,
    memory: u64,
    maxmemory: u64,
    data: u64,
    rate: u64,
    offset: u64,
    buffer: u64,
    has_overflowed: bool,
    full_syncs: u64,
    doing: Doing,
    shown: Vec<SyncProgress>,
}

fn reporting(values: &Values) -> Config {
    let (values, report) = (values.clone(), None);
    Config { values, report }
}

impl World {
    fn new(memory: u64) -> Self {
        let config = |host| {
            let available = memory * MIB;
            let note = Memory {
                host,
                available,
                container: None,
            };
            let limits = format!("normal 0 0 0 slave {} pubsub 1 1 1", Limit::DEFAULT);
            let values = [
                (NOTE_SETTING, note.to_string()),
                (LIMIT_SETTING, limits),
                (BACKLOG, (64 * MIB).to_string()),
                (DELAY, "0".to_owned()),
                ("appendonly", "yes".to_owned()),
                ("auto-aof-rewrite-percentage", "100".to_owned()),
                ("replica-lazy-flush", "no".to_owned()),
                ("save", "3600 1 300 100".to_owned()),
            ];
            values.map(|it| (it.0.to_owned(), it.1)).into()
        };
        Self {
            machine: Replication::new(Duration::from_secs(60)),
            has_dashboard: true,
            second: 100,
            version: "7.0.15",
            configs: [config(1), config(2)],
            stored: Values::new(),
            memory,
            maxmemory: 0,
            data: 3000,
            rate: 5,
            offset: 0,
            buffer: 0,
            has_overflowed: false,
            full_syncs: 0,
            doing: Doing::Follow,
            shown: Vec::new(),
        }
    }

    fn number(&self, server: usize, name: &str) -> u64 {
        self.configs[server][name].parse().unwrap()
    }

    fn delay(&self) -> u64 {
        let mode = self.configs[0].get("repl-diskless-sync");
        self.number(0, DELAY) * u64::from(mode.is_none_or(|it| it == "yes"))
    }

    fn limit(&self) -> Limit {
        Limit::parse(&reported(REPLICA_LIMIT, &self.configs[0][LIMIT_SETTING]).unwrap()).unwrap()
    }

    /// Returns the master's backlog, the rest of its buffer, and its copied pages.
    fn extras(&self) -> [u64; 3] {
        let backlog = (self.number(0, BACKLOG) / MIB).min(self.offset);
        let copied = if let Doing::Receive(time) = self.doing {
            2 * time * self.rate
        } else {
            0
        };
        [
            backlog,
            self.buffer.saturating_sub(backlog),
            copied.min(self.data),
        ]
    }

    fn replicate(&mut self) {
        self.offset += self.rate;
        if matches!(
            self.doing,
            Doing::Receive(_) | Doing::Flush(_) | Doing::Load(_)
        ) {
            self.buffer += self.rate;
            let limit = self
                .limit()
                .reached_at(self.rate * MIB)
                .max(self.number(0, BACKLOG));
            self.has_overflowed |= self.buffer * MIB > limit;
        }
        self.doing = match self.doing {
            Doing::Start(STEP) => Doing::Wait(0),
            Doing::Receive(_) | Doing::Load(STEP) if self.has_overflowed => Doing::Wait(0),
            Doing::Wait(time) if time >= self.delay() => Doing::Receive(0),
            Doing::Receive(STEP) => Doing::Flush(0),
            Doing::Flush(10) => Doing::Load(0),
            Doing::Load(STEP) => Doing::Save(0),
            Doing::Save(STEP) | Doing::Follow => Doing::Follow,
            Doing::Start(time) => Doing::Start(time + 1),
            Doing::Wait(time) => Doing::Wait(time + 1),
            Doing::Receive(time) => Doing::Receive(time + 1),
            Doing::Flush(time) => Doing::Flush(time + 1),
            Doing::Load(time) => Doing::Load(time + 1),
            Doing::Save(time) => Doing::Save(time + 1),
        };
        self.full_syncs += u64::from(self.doing == Doing::Wait(0));
        self.has_overflowed &= self.doing != Doing::Wait(0);
        if self.has_overflowed || matches!(self.doing, Doing::Wait(_) | Doing::Save(_)) {
            self.buffer = 0;
        }
        let used = self.data + self.extras().iter().sum::<u64>();
        assert!(used < self.memory, "the master is killed at {used} MiB");
    }

    fn info(&self, server: usize) -> String {
        let percent = |time| format!("{}.00", time * 100 / STEP);
        let loading = |time| {
            let (left, done) = (STEP - time, percent(time));
            format!(
                "loading:1 loading_total_bytes:9 loading_eta_seconds:{left} \
                 loading_loaded_perc:{done}"
            )
        };
        let transfer = |time| {
            format!(
                "master_sync_in_progress:1 master_sync_read_bytes:{}",
                time * MIB
            )
        };
        let waiting = "slave0:ip=10.0.0.2,port=6379,state=wait_bgsave";
        let own = match (server, self.doing) {
            (0, Doing::Wait(_)) => waiting.to_owned(),
            (0, Doing::Receive(time)) => {
                format!(
                    "{waiting} rdb_bgsave_in_progress:1 current_fork_perc:{}",
                    percent(time)
                )
            }
            (0, _) | (_, Doing::Wait(_) | Doing::Flush(_)) => String::new(),
            (_, Doing::Start(time)) => loading(time),
            (_, Doing::Receive(time)) => transfer(time),
            (_, Doing::Load(time)) => format!("{} {}", transfer(STEP), loading(time)),
            (_, Doing::Save(_)) => "master_link_status:up aof_rewrite_in_progress:1".to_owned(),
            (_, Doing::Follow) => "master_link_status:up".to_owned(),
        };
        let extras = if server == 0 { self.extras() } else { [0; 3] };
        let [backlog, excess, copied] = extras.map(|it| it * MIB);
        let (role, used) = (
            ["master", "slave"][server],
            self.data * MIB + backlog + excess,
        );
        format!(
            "run_id:{server} role:{role} redis_version:{} aof_enabled:1 used_memory:{used} \
             used_memory_rss:{used} mem_replication_backlog:{backlog} mem_clients_slaves:{excess} \
             current_cow_size:{copied} maxmemory:{} total_system_memory:{} sync_full:{} \
             master_repl_offset:{} {own}",
            self.version,
            self.maxmemory * MIB,
            self.memory * MIB,
            self.full_syncs * (1 - server as u64),
            self.offset * MIB,
        )
    }

    fn poll(&mut self) {
        let now = Time::from_millis(self.second * 1000);
        for (server, addr) in ADDRS.into_iter().enumerate() {
            let info = self.info(server);
            let fields: BTreeMap<_, _> =
                info.split(' ').flat_map(|it| it.split_once(':')).collect();
            match (server, self.doing) {
                (1, Doing::Flush(_)) => self.machine.handle_silence(addr, Silence::Timeout),
                _ => self.machine.handle_reading(
                    now,
                    addr,
                    Reading::of(|it| fields.get(it).copied()),
                ),
            }
        }
        let servers = ADDRS.map(str::to_owned).into();
        let (id, members, stored) = (1, None, self.stored.clone());
        self.machine.advance(
            now,
            vec![Group {
                id,
                servers,
                members,
                stored,
            }],
        );
        self.shown.extend(self.machine.progress().into_values());
        for addr in self.machine.due() {
            let config = &mut self.configs[usize::from(addr == ADDRS[1])];
            self.machine.handle_config(now, &addr, reporting(config));
            let changes = self.machine.changes(&addr).into_iter();
            config.extend(changes.map(|it| (it.0.to_owned(), it.1)));
            self.machine.handle_config(now, &addr, reporting(config));
        }
    }

    fn run(&mut self, seconds: u64) -> &mut Self {
        for _ in 0..seconds {
            self.second += 1;
            self.replicate();
            if self.has_dashboard {
                self.poll();
            }
        }
        self
    }

    fn restart_replica(&mut self) -> &mut Self {
        self.run(10).doing = Doing::Start(0);
        self
    }

    fn change_leader(&mut self) -> &mut Self {
        self.machine = Replication::new(self.machine.span);
        self
    }

    fn last(&self) -> &SyncProgress {
        self.shown.last().unwrap()
    }
}
