//! What the cluster is made of, and the tool as the test uses it.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::process::Output;

use codis_admin::{ACTIONS, Action};
use codis_bed::process::{free_port, neighbour};
pub(super) use codis_bed::product::PRODUCT;
use codis_bed::product::{Bed, Dashboard, Proxy, Redis};
pub(super) use codis_bed::redis::{call, info};
pub(super) use codis_bed::wait::until;
use codis_coordinator::Shared;
use codis_core::model::Group;
use codis_core::{json, paths};
use serde_json::Value;

use crate::tool::{admin, admin_with, refusal, stderr, stdout};

/// A cluster under test.
pub(super) struct Life {
    bed: Bed,
    /// The name and the address of the coordinator.
    store: (&'static str, String),
    /// The store, as the test looks at it.
    pub records: Shared,
    /// The dashboard, the one that leads if there are two.
    pub board: Dashboard,
    /// One that stands by. With it, the tool gets both addresses from its environment, and asks
    /// this one first.
    pub standby: Option<Dashboard>,
    /// Servers: three for the groups, and one that joins later.
    pub servers: Vec<Redis>,
    /// Proxies, in the order in which they joined.
    pub proxies: Vec<Proxy>,
    /// Sentinels.
    pub sentinels: Vec<Redis>,
    /// Which patterns were used.
    used: RefCell<BTreeSet<String>>,
}

impl Life {
    /// A dashboard on an empty store, and servers that are in no group yet.
    pub(super) async fn begin(name: &'static str, addr: String) -> Self {
        let bed = Bed::new();
        let records = codis_coordinator::open(name, &addr, "").await.unwrap();
        let store = (name, addr);
        let board = dashboard(&bed, &store);
        let mut servers = Vec::new();
        for _ in 0..4 {
            servers.push(bed.redis().await);
        }
        let life = Self {
            bed,
            store,
            records,
            board,
            standby: None,
            servers,
            proxies: Vec::new(),
            sentinels: Vec::new(),
            used: RefCell::default(),
        };
        life.board_leads().await;
        life
    }

    /// Starts a dashboard that stands by.
    pub(super) async fn stand_by(&mut self) {
        let standby = dashboard(&self.bed, &self.store);
        until("the other dashboard stands by", async || {
            let option = format!("--dashboard={}", standby.addr);
            admin(&[&option, "--slots-status"]).status.success()
        })
        .await;
        self.standby = Some(standby);
    }

    /// Kills the dashboard that leads, if another is there; another stands by for that one then.
    pub(super) async fn lose_leader(&mut self) {
        let Some(heir) = self.standby.take() else {
            return;
        };
        self.board.process.kill();
        self.board = heir;
        self.board_leads().await;
        self.stand_by().await;
    }

    /// Starts another dashboard in place of the one that is gone.
    pub(super) async fn another_board(&mut self) {
        self.board = dashboard(&self.bed, &self.store);
        self.board_leads().await;
    }

    async fn board_leads(&self) {
        until("the dashboard leads", async || {
            let option = format!("--dashboard={}", self.board.addr);
            admin(&[&option, "--slots-status"]).status.success()
        })
        .await;
    }

    /// Starts a proxy that knows of no dashboard.
    pub(super) async fn proxy(&mut self) {
        self.proxies.push(self.bed.proxy().await);
    }

    /// Starts a sentinel.
    pub(super) async fn sentinel(&mut self) {
        let sentinel = self.bed.sentinel(&neighbour("codis-sentinel")).await;
        self.sentinels.push(sentinel);
    }

    /// A path for a file of the test.
    pub(super) fn file(&self, name: &str) -> String {
        self.bed.path(name).display().to_string()
    }

    /// Runs the tool on the dashboard, or on both.
    pub(super) fn on_board(&self, words: &[&str]) -> Output {
        match &self.standby {
            None => self.run(&format!("--dashboard={}", self.board.addr), words),
            Some(standby) => {
                let both = format!("{},{}", standby.addr, self.board.addr);
                self.run_with(&both, "", words)
            }
        }
    }

    /// Runs the tool on the store.
    pub(super) fn on_store(&self, words: &[&str]) -> Output {
        let (name, addr) = &self.store;
        self.run(&format!("--{name}={addr}"), words)
    }

    /// Runs the tool on a proxy.
    pub(super) fn on_proxy(&self, proxy: usize, words: &[&str]) -> Output {
        self.run(&format!("--proxy={}", self.proxies[proxy].admin), words)
    }

    /// Runs the tool, and remembers which pattern of its table that was.
    pub(super) fn run(&self, target: &str, words: &[&str]) -> Output {
        self.run_with("", target, words)
    }

    fn run_with(&self, dashboards: &str, target: &str, words: &[&str]) -> Output {
        let all: Vec<&str> = [target]
            .into_iter()
            .chain(words.iter().copied())
            .filter(|word| !word.is_empty())
            .collect();
        let line = ["codis-admin"].iter().chain(&all);
        let line = line.map(|word| (*word).to_owned());
        let given = Some(dashboards.to_owned()).filter(|given| !given.is_empty());
        if let Ok(invocation) = codis_admin::parse(line, given) {
            let shown = pattern(invocation.action);
            self.used.borrow_mut().insert(shown);
        }
        admin_with(dashboards, &all)
    }

    /// A change at the dashboard that must succeed and print nothing.
    pub(super) fn done(&self, words: &[&str]) {
        assert_eq!(stdout(&self.on_board(words)), "", "{words:?}");
    }

    /// A change of slots, which must reach the proxies.
    pub(super) async fn filled(&self, words: &[&str]) {
        self.done(words);
        self.proxies_in_step().await;
    }

    /// A change at the dashboard that must be refused for this reason.
    pub(super) fn refused(&self, words: &[&str], reason: &str) {
        let told = refusal(&self.on_board(words));
        assert!(told.contains(reason), "{words:?}: {told}");
    }

    /// What the dashboard answers to a question.
    pub(super) fn asked(&self, words: &[&str]) -> Value {
        parsed(&self.on_board(words))
    }

    /// A group as the dashboard has it; the store must have it alike. The dashboard may clear a
    /// mark between the two looks.
    pub(super) async fn group(&self, id: u32) -> Group {
        let found = RefCell::new(None);
        until("the store has what the API tells", async || {
            let told = stdout(&self.on_board(&["--list-group"]));
            let groups: Vec<Group> = json::decode(told.as_bytes()).unwrap();
            let group = groups.into_iter().find(|group| group.id == id).unwrap();
            let record = self.record(&paths::group(PRODUCT, id)).await.unwrap();
            let record: Group = serde_json::from_value(record).unwrap();
            let is_alike = record == group;
            *found.borrow_mut() = Some(group);
            is_alike
        })
        .await;
        found.into_inner().unwrap()
    }

    /// A record of the store.
    pub(super) async fn record(&self, path: &str) -> Option<Value> {
        let text = self.records.read(path).await.unwrap()?;
        Some(serde_json::from_slice(&text).unwrap())
    }

    /// The group of a slot by its record; 0 without one.
    pub(super) async fn owner(&self, slot: u16) -> u64 {
        let record = self.record(&paths::slot(PRODUCT, slot)).await;
        record.map_or(0, |record| record["group_id"].as_u64().unwrap())
    }

    /// Waits until all proxies route as the dashboard wants them to.
    pub(super) async fn proxies_in_step(&self) {
        until("the proxies route as the dashboard wants", async || {
            let wanted = self.asked(&["--slots-status"]);
            (0..self.proxies.len()).all(|proxy| {
                let held = parsed(&self.on_proxy(proxy, &["slots"]));
                routes(&held) == routes(&wanted)
            })
        })
        .await;
    }

    /// Every pattern of the table was used.
    pub(super) fn nothing_was_left_out(&self) {
        let used = self.used.borrow();
        let unused: Vec<String> = ACTIONS
            .iter()
            .map(pattern)
            .filter(|pattern| !used.contains(pattern))
            .collect();
        assert_eq!(unused, Vec::<String>::new(), "never used in this life");
    }
}

fn pattern(action: &Action) -> String {
    format!("{:?} {} {}", action.target, action.verb, action.form)
}

/// What a question printed.
pub(super) fn parsed(output: &Output) -> Value {
    let text = stdout(output);
    serde_json::from_str(&text).unwrap_or_else(|error| {
        panic!("{error} in `{text}`, aside: {}", stderr(output));
    })
}

/// Where each slot goes, and whence keys may still come.
fn routes(slots: &Value) -> Vec<(u64, Value, Value, bool)> {
    let slots = slots.as_array().unwrap();
    let mut routes: Vec<_> = slots
        .iter()
        .map(|slot| {
            let locked = slot["locked"].as_bool().unwrap_or(false);
            (
                slot["id"].as_u64().unwrap(),
                slot["backend_addr"].clone(),
                slot["migrate_from"].clone(),
                locked,
            )
        })
        .collect();
    routes.sort_by_key(|route| route.0);
    routes
}

/// Starts a dashboard on this coordinator.
fn dashboard(bed: &Bed, (name, addr): &(&str, String)) -> Dashboard {
    let spec = bed.dashboard_spec("127.0.0.1", free_port());
    let spec = spec.coordinator(name, addr);
    Dashboard::launch(&spec.set("sentinel_down_after", "10s"), PRODUCT)
}
