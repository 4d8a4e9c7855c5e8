//! Dashboards that share a coordinator.

use std::time::{Duration, Instant};

use codis_coordinator::Shared;
use codis_core::api::Stats;
use codis_core::records::LeaderRecord;
use codis_core::{json, paths};

use codis_bed::product::{Bed, Dashboard, PRODUCT, call, free_port, until};
pub(crate) use codis_bed::product::{leads, until_leads, who};
use codis_bed::stores::{Kind, Store};

/// The lease of the tests: the longest that the test servers of ZooKeeper grant, so that a machine
/// that is busy seldom lets one run out. Takeovers are measured against it.
pub(super) const LEASE: Duration = Duration::from_secs(5);

/// A coordinator, and dashboards on it.
pub(crate) struct Boards {
    pub bed: Bed,
    server: Option<Store>,
}

impl Boards {
    pub(crate) fn on_directory() -> Self {
        Self::with_settings(None, "")
    }

    pub(crate) fn on(kind: Kind) -> Self {
        Self::with_settings(Some(kind), "")
    }

    /// On a directory or a server, with lines for the file of each dashboard.
    pub(crate) fn with_settings(kind: Option<Kind>, settings: &str) -> Self {
        Self {
            bed: Bed::with_settings(settings),
            server: kind.map(Store::start),
        }
    }

    /// What must outlive the dashboards that it started.
    pub(crate) fn into_parts(self) -> (Bed, Option<Store>) {
        (self.bed, self.server)
    }

    /// The server that has the records.
    pub(crate) fn server(&mut self) -> &mut Store {
        self.server
            .as_mut()
            .expect("the records are in a directory")
    }

    /// The kind of coordinator, and where it is.
    pub(crate) fn place(&self) -> (&'static str, String) {
        match &self.server {
            Some(server) => (server.name(), server.addr()),
            None => ("filesystem", self.bed.path("store").display().to_string()),
        }
    }

    /// A dashboard process, which leads or stands by.
    pub(crate) fn start(&self) -> Dashboard {
        self.start_at(free_port(), &[])
    }

    pub(crate) fn start_at(&self, port: u16, flags: &[&str]) -> Dashboard {
        let (_, addr) = self.place();
        self.start_on(&addr, port, flags)
    }

    /// A dashboard that has another way to the records.
    pub(crate) fn start_on(&self, addr: &str, port: u16, flags: &[&str]) -> Dashboard {
        let (name, _) = self.place();
        let text = format!(
            "coordinator_name = \"{name}\"\ncoordinator_addr = \"{addr}\"\n\
             leader_lease = \"{}s\"\n",
            LEASE.as_secs()
        );
        self.bed.dashboard_on("127.0.0.1", port, &text, flags)
    }

    /// The records as a program sees them that is no dashboard.
    pub(crate) async fn records(&self) -> Shared {
        let (name, addr) = self.place();
        codis_coordinator::open(name, &addr, "").await.unwrap()
    }

    /// The record of the last leader.
    pub(crate) async fn last_leader(&self) -> LeaderRecord {
        let path = paths::ha_leader(PRODUCT);
        let text = self.records().await.read(&path).await.unwrap();
        json::decode(&text.unwrap()).unwrap()
    }

    /// Every record but those that say who leads.
    pub(crate) async fn fingerprint(&self) -> Vec<(String, Vec<u8>)> {
        let records = self.records().await;
        let mut all = Vec::new();
        for dir in [
            paths::slots(PRODUCT),
            paths::groups(PRODUCT),
            paths::proxies(PRODUCT),
            paths::ha_groups(PRODUCT),
        ] {
            all.extend(records.read_dir(&dir).await.unwrap());
        }
        all.retain(|(path, _)| *path != paths::ha_leader(PRODUCT));
        all
    }
}

/// Waits until this one stands by and knows who leads.
pub(super) async fn until_stands_by(board: &Dashboard, leader: &Dashboard) {
    until("this one stands by and knows the leader", async || {
        who(board)
            .await
            .is_some_and(|who| who["leading"] == false && who["leader"] == leader.addr)
    })
    .await;
}

/// A leader and a standby.
pub(crate) async fn pair(boards: &Boards) -> (Dashboard, Dashboard) {
    let leader = boards.start();
    until_leads(&leader).await;
    let standby = boards.start();
    until_stands_by(&standby, &leader).await;
    (leader, standby)
}

/// The same, on a coordinator of their own in a directory.
pub(crate) async fn pair_on_directory() -> (Boards, Dashboard, Dashboard) {
    let boards = Boards::on_directory();
    let (leader, standby) = pair(&boards).await;
    (boards, leader, standby)
}

/// Creates groups, and records which calls were acknowledged and which were refused.
pub(super) struct Writer {
    pub acknowledged: Vec<u32>,
    pub next: u32,
    pub refused: Vec<String>,
}

impl Writer {
    pub(super) fn new() -> Self {
        Self {
            acknowledged: Vec::new(),
            next: 1,
            refused: Vec::new(),
        }
    }

    /// One call. An answer that is an error leaves the group's fate open: it is not used again.
    pub(super) async fn write(&mut self, board: &Dashboard) -> bool {
        let id = self.next;
        self.next += 1;
        let xauth = codis_core::xauth::dashboard(PRODUCT);
        let path = format!("/api/topom/group/create/{xauth}/{id}");
        // One that was just started may not listen yet.
        let Ok(answer) = call(&board.addr, "PUT", &path, "").await else {
            return false;
        };
        let done = answer.status == 200;
        if done {
            self.acknowledged.push(id);
        } else {
            assert_eq!(answer.status, 800, "{}", answer.body);
            self.refused.push(answer.cause());
        }
        done
    }

    /// Calls throughout a change of leader, as a client does, until a call is acknowledged. Each
    /// call creates another group, and [`Writer::check`] covers all of them. Returns the time.
    pub(super) async fn until_acknowledged(&mut self, board: &Dashboard) -> Duration {
        let begun = Instant::now();
        until("a call is carried out", async || self.write(board).await).await;
        begun.elapsed()
    }

    /// Asserts that no acknowledged group is lost. It reads from the leader, because a standby's
    /// own records may be older.
    pub(super) async fn check(&self, board: &Dashboard) {
        let answer = board.read_fresh("/topom/stats").await;
        let stats = Stats::decode(answer.body.as_bytes()).unwrap();
        let groups = stats.group.models;
        for id in &self.acknowledged {
            assert!(groups.iter().any(|group| group.id == *id), "group {id}");
        }
    }
}
