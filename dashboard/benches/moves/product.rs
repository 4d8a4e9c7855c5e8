//! A dashboard, a proxy and two groups of one server each.

use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use codis_bed::plain::{Client, Server, Text as _, free_port, wait_for};
use codis_bed::product::{Process, Product};
use codis_core::model::{ActionState, SlotMapping};
use codis_core::rng::SplitMix64;
use codis_core::slot::SlotId;

/// The first so many slots have keys.
pub(crate) const SLOTS: u16 = 512;
pub(crate) const MEMBERS: usize = 100_000;
const KEYS: usize = 1_000_000;
const VALUE_BYTES: usize = 100;
const SETS: usize = 20;
/// Keys or members in one command of the fill, and in one page of the bare scan.
const BATCH: usize = 1_000;
/// How often a record is read.
const POLL: Duration = Duration::from_millis(10);
const WAIT_MAX: Duration = Duration::from_secs(120);

pub(crate) struct Migration {
    product: Product,
    program: PathBuf,
    servers: [Server; 2],
}

/// Processor time.
#[derive(Clone, Copy)]
pub(crate) struct Cpu {
    pub servers: [Duration; 2],
    pub dashboard: Duration,
    pub proxy: Duration,
}

impl Migration {
    /// Group 1 has all slots.
    pub(crate) async fn start(program: &Path, is_scanned: bool) -> Self {
        let settings = match is_scanned {
            true => "migration_snapshot_max_memory = \"0\"",
            false => "",
        };
        let servers = [(); 2].map(|()| Server::start_program(program, free_port(), &[]));
        let builder = Product::groups(&[])
            .without_sentinels()
            .masters(servers.iter().map(Server::addr));
        Self {
            product: builder.settings(settings).proxies(1).start().await,
            program: program.to_owned(),
            servers,
        }
    }

    pub(crate) fn proxy_addr(&self) -> &str {
        self.product.data()
    }

    /// Writes strings and sets to group 1, and returns the keys of the strings.
    pub(crate) fn fill(&self, is_random: bool) -> Vec<String> {
        let names = |prefix: &'static str| {
            let moves = |key: &String| SlotId::of_key(key.as_bytes()).get() < SLOTS;
            (0..).map(move |n| format!("{prefix}:{n}")).filter(moves)
        };
        let mut dice = SplitMix64::new(1);
        let mut letter = |_| char::from(b'0' + (dice.next_u64() % 75) as u8);
        let mut value = || match is_random {
            true => (0..VALUE_BYTES).map(&mut letter).collect(),
            false => "x".repeat(VALUE_BYTES),
        };
        let mut client = self.servers[0].client();
        let keys: Vec<String> = names("key").take(KEYS).collect();
        let pairs = keys.iter().map(|key| [key.clone(), value()]);
        write(&mut client, &["MSET"], pairs);
        for set in names("set").take(SETS) {
            let members = (0..MEMBERS).map(|n| [format!("member:{n}")]);
            write(&mut client, &["SADD", &set], members);
        }
        keys
    }

    /// Writes a sorted set to group 1.
    pub(crate) fn fill_sorted_set(&self, key: &str) {
        let members = (0..MEMBERS).map(|n| [n.to_string(), format!("member:{n}")]);
        write(&mut self.servers[0].client(), &["ZADD", key], members);
    }

    /// Returns when the records show that the slots have moved. Each poll of the statistics would
    /// take milliseconds from the processors that are measured.
    pub(crate) async fn move_slots(&self, slots: RangeInclusive<u16>, group: u32) -> Duration {
        let (begun, first, last) = (Instant::now(), slots.start(), slots.end());
        let path = format!("slots/action/create-range/X/{first}/{last}/{group}");
        self.product.board.put(&path).await;
        for id in slots {
            let has_moved = |record: &str| {
                let slot: SlotMapping = serde_json::from_str(record).expect("JSON");
                slot.group_id == group && slot.action.state == ActionState::Nothing
            };
            self.wait(&format!("slots/slot-{id:04}"), has_moved).await;
        }
        begun.elapsed()
    }

    /// Waits until outdated keys are deleted.
    pub(crate) async fn wait_until_clean(&self) {
        let is_clean = |record: &str| !record.contains("copies");
        self.wait("ha/slot-action", is_clean).await;
    }

    async fn wait(&self, path: &str, condition: impl Fn(&str) -> bool) {
        let deadline = Instant::now() + WAIT_MAX;
        loop {
            let record = self.product.bed.record(&format!("/codis3/demo/{path}"));
            let record = record.expect("a record");
            if condition(&record) {
                return;
            }
            assert!(Instant::now() < deadline, "{record}");
            tokio::time::sleep(POLL).await;
        }
    }

    /// How long the server of a group takes to list its keys. They are not looked at.
    pub(crate) fn scan(&self, group: usize) -> Duration {
        let (mut client, begun) = (self.servers[group - 1].client(), Instant::now());
        let mut cursor = "0".to_owned();
        loop {
            client.send(&["SCAN", &cursor, "COUNT", &BATCH.to_string()]);
            let page = client.try_read_raw().expect("a page");
            let next = page.split(|byte| *byte == b'\n').nth(2).expect("a cursor");
            cursor = String::from_utf8_lossy(next.trim_ascii()).into_owned();
            if cursor == "0" {
                return begun.elapsed();
            }
        }
    }

    /// How long a new replica takes for the data of a group, and the CPU time of both servers.
    pub(crate) fn sync_replica(&self, group: usize) -> (Duration, Duration) {
        let master = &self.servers[group - 1];
        let (begun, before) = (Instant::now(), of_server(master));
        let replica = self.replica_of(group);
        let took = begun.elapsed();
        (took, of_server(master) + of_server(&replica) - before)
    }

    /// Starts a replica, and returns when it is in sync.
    pub(crate) fn replica_of(&self, group: usize) -> Server {
        let diskless = ["--repl-diskless-load", "swapdb"];
        let replica = Server::start_program(&self.program, free_port(), &diskless);
        replica.follow(&self.servers[group - 1]);
        replica
    }

    pub(crate) fn cpu(&self) -> Cpu {
        Cpu {
            servers: self.servers.each_ref().map(of_server),
            dashboard: of_process(&self.product.board.process),
            proxy: of_process(&self.product.proxies[0].process),
        }
    }
}

impl Cpu {
    pub(crate) fn since(self, before: Self) -> Self {
        Self {
            servers: [0, 1].map(|at| self.servers[at] - before.servers[at]),
            dashboard: self.dashboard - before.dashboard,
            proxy: self.proxy - before.proxy,
        }
    }

    pub(crate) fn total(self) -> Duration {
        self.servers.iter().sum::<Duration>() + self.dashboard + self.proxy
    }
}

/// Sends `head` with a batch of elements at a time.
fn write<const N: usize>(
    client: &mut Client,
    head: &[&str],
    mut elements: impl Iterator<Item = [String; N]>,
) {
    loop {
        let batch: Vec<String> = elements.by_ref().take(BATCH).flatten().collect();
        if batch.is_empty() {
            return;
        }
        let words = head.iter().copied().chain(batch.iter().map(String::as_str));
        let reply = client.text(&words.collect::<Vec<_>>());
        assert!(!reply.starts_with('-'), "{head:?}: {reply}");
    }
}

fn of_process(process: &Process) -> Duration {
    let stat = std::fs::read_to_string(format!("/proc/{}/stat", process.pid()));
    let stat = stat.expect("a running process");
    let fields = stat.rsplit(") ").next().unwrap_or_default().split(' ');
    let ticks = fields.skip(11).take(2).flat_map(str::parse::<u64>);
    Duration::from_millis(10 * ticks.sum::<u64>())
}

fn of_server(server: &Server) -> Duration {
    // A child process writes the snapshot, and its time is added when it has ended.
    let has_no_child = || {
        server
            .run(&["INFO"])
            .text()
            .contains("rdb_bgsave_in_progress:0")
    };
    wait_for("the child process ends", has_no_child);
    let info = server.run(&["INFO", "cpu"]).text();
    let field = |name: &str| {
        let line = info.lines().find_map(|line| line.strip_prefix(name));
        line.and_then(|seconds| seconds.trim().parse::<f64>().ok())
    };
    let names = ["user", "sys", "user_children", "sys_children"].iter();
    let seconds = names.filter_map(|name| field(&format!("used_cpu_{name}:")));
    Duration::from_secs_f64(seconds.sum())
}
