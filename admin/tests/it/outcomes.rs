//! What each changing command says agrees with the records, also beside a proxy that hangs.

use std::time::Duration;

use codis_bed::operator::{self, until_members, until_writes};
use codis_bed::process::Signal;
use codis_bed::product::{Bed, PRODUCT, Product, Redis, call, free_port, neighbour, until};
use codis_bed::relay::{Mode, Relay};
use codis_core::xauth;
use serde_json::{Value, json};
use tokio::task::{JoinHandle, spawn_blocking};
use tokio::time::timeout;

use crate::tool::{admin_with, refusal, stderr};

const PAUSE: Duration = Duration::from_millis(1500);

/// What a command has said in JSON.
#[derive(Debug)]
struct Said {
    is_ok: bool,
    /// Its object on stderr, or null.
    report: Value,
}

fn start(dashboard: &str, line: &str) -> JoinHandle<Said> {
    let (dashboard, line) = (dashboard.to_owned(), format!("{line} --output=json"));
    spawn_blocking(move || {
        let output = admin_with(&dashboard, &Vec::from_iter(line.split(' ')));
        let last = stderr(&output).lines().last().map(serde_json::from_str);
        Said {
            is_ok: output.status.success(),
            report: last.and_then(Result::ok).unwrap_or_default(),
        }
    })
}

/// What a command needs of the proxies.
#[derive(Clone, Copy, PartialEq)]
enum Needs {
    Nothing,
    /// They must confirm routes after the change.
    Routes,
    /// They must answer, so the command may fail.
    Answers,
}

/// Runs commands while the first proxy is stopped.
struct Trial {
    product: Product,
    /// It stays stopped until each command has ended, instead of for [`PAUSE`].
    is_frozen: bool,
}

impl Trial {
    async fn start(is_frozen: bool) -> Self {
        let product = Product::groups(&[1, 0]).slots(&[(0..=1023, 1)]);
        let product = product.proxies(2).start().await;
        until_writes(product.data(), "key").await;
        product.proxies[0].until_armed().await;
        Self { product, is_frozen }
    }

    async fn get(&self, route: &str) -> Value {
        let path = format!("/api/topom/{route}/{}", xauth::dashboard(PRODUCT));
        self.product.board.get(&path).await
    }

    async fn record(&self, pointer: &str) -> Option<Value> {
        json!(self.product.board.stats().await)
            .pointer(pointer)
            .cloned()
    }

    /// Runs a command that changes the part of the statistics at `pointer`, or no record at all.
    async fn run(&self, needs: Needs, line: &str, pointer: &str) {
        let (board, proxy) = (&self.product.board, &self.product.proxies[0]);
        let before = self.record(pointer).await;
        proxy.process.signal(Signal::STOP);
        let mut command = start(&board.addr, line);
        let limit = if self.is_frozen { Duration::MAX } else { PAUSE };
        let early = timeout(limit, &mut command).await;
        let is_early = early.is_ok();
        proxy.process.signal(Signal::CONT);
        let Said { is_ok, report } = match early {
            Ok(said) => said.unwrap(),
            Err(_) => command.await.unwrap(),
        };
        let (outcome, about) = (report["outcome"].as_str(), format!("{line}: {report}"));
        assert!(
            is_ok || (needs == Needs::Answers && outcome.is_some()),
            "{about}"
        );
        if !pointer.is_empty() {
            let has_changed = self.record(pointer).await != before;
            assert_eq!(has_changed, is_ok || outcome == Some("stored"), "{about}");
        }
        if needs == Needs::Routes && is_early {
            assert_eq!(outcome, Some("stored"), "{about}");
            assert_eq!(report["behind"][0]["admin_addr"], proxy.admin, "{about}");
        } else if needs == Needs::Routes && outcome.is_none() {
            assert!(self.has_routes().await, "{about}");
        }
        until("the proxy is back", async || {
            let stats = board.stats().await.proxy.stats;
            stats
                .values()
                .all(|poll| poll.stats.is_some() && poll.age_ms.is_none())
                && self.get("confirm").await["behind"] == json!([])
        })
        .await;
        if outcome == Some("refused") {
            operator::admin(board, line);
        }
    }

    /// Returns true if the first proxy has the masters that the records have.
    async fn has_routes(&self) -> bool {
        let masters = |slots: &Value| {
            let slots = slots.as_array().unwrap().iter();
            Vec::from_iter(slots.map(|slot| slot["backend_addr"].clone()))
        };
        let held = call(&self.product.proxies[0].admin, "GET", "/proxy/slots", "").await;
        let held = serde_json::from_str(&held.unwrap().body).unwrap();
        masters(&held) == masters(&self.get("slots").await)
    }

    async fn routes(self) {
        let replica = &self.product.groups[0][1].addr;
        let servers = "/group/models/0/servers";
        for (line, pointer) in [
            ("slots assign 0 --to 2 --confirm", "/slots/0"),
            (
                "--slots-assign --beg=1 --end=1 --gid=2 --confirm",
                "/slots/1",
            ),
            ("slots assign 2 --offline --confirm", "/slots/2"),
            ("group resync 1", ""),
            ("--resync-group --all", ""),
            (&format!("group reads on 1 {replica}"), servers),
            ("group reads off --all", servers),
        ] {
            self.run(Needs::Routes, line, pointer).await;
        }
        until_members(&self.product.board, 1).await;
        let promote = format!("group promote 1 {replica}");
        self.run(Needs::Routes, &promote, servers).await;
        let acts = admin_with(&self.product.board.addr, &["audit"]).stdout;
        let acts = String::from_utf8_lossy(&acts);
        assert!(acts.contains(&promote), "{acts}");
    }

    async fn records(self) {
        let bed = &self.product.bed;
        let server = Redis::up(&bed.identified_spec(free_port(), &[])).await;
        until("it is open", async || server.call(&["PING"]).await.is_ok()).await;
        let (addr, third) = (&server.addr, "/group/models/2/servers");
        for (line, pointer) in [
            (&*format!("spare add {addr}"), "/placement"),
            (&format!("spare remove {addr}"), "/placement"),
            ("group create 3", third),
            (&format!("group add-server 3 {addr}"), third),
            (&format!("group remove-server 3 {addr}"), third),
            ("group remove 3", third),
            ("group pause 1 --for 1m", "/group/paused"),
            ("group resume 1", "/group/paused"),
            ("group balance", ""),
            ("host zone 127.0.0.1 a", "/placement"),
            ("server set maxmemory-samples 6", "/server_settings"),
            ("server unset maxmemory-samples", "/server_settings"),
            ("slots pause", "/slot_action/disabled"),
            ("slots interval 5", "/slot_action/interval"),
            ("slots move 5 --to 2 --force", "/slots/5"),
            ("slots cancel 5", "/slots/5"),
            ("slots rebalance --confirm --force", "/slots"),
            ("slots cancel 0-1023", "/slots"),
            ("slots resume", "/slot_action/disabled"),
            ("--reload", ""),
            ("host drain 127.0.0.1 --force", "/drained"),
            ("host resume 127.0.0.1", "/drained"),
        ] {
            self.run(Needs::Nothing, line, pointer).await;
        }
    }

    async fn members(self) {
        let (bed, stopped) = (&self.product.bed, &self.product.proxies[0].admin);
        let (proxy, sentinel) = (
            bed.proxy().await,
            bed.sentinel(&neighbour("codis-sentinel")).await,
        );
        let (replica, sentinels) = (&self.product.groups[0][1].addr, "/sentinels/model/servers");
        for (needs, line, pointer) in [
            (Needs::Answers, "db pin 3", "/pins"),
            (Needs::Answers, "db unpin 3", "/pins"),
            (Needs::Answers, &format!("group replicate {replica}"), ""),
            (Needs::Answers, &format!("proxy resync {stopped}"), ""),
            (
                Needs::Nothing,
                &format!("proxy add {}", proxy.admin),
                "/proxy/models",
            ),
            (
                Needs::Nothing,
                &format!("proxy remove {} --force", proxy.admin),
                "/proxy/models",
            ),
            (Needs::Nothing, "sentinel resync", ""),
            (
                Needs::Nothing,
                &format!("sentinel add {}", sentinel.addr),
                sentinels,
            ),
            (
                Needs::Answers,
                &format!("sentinel remove {} --force", sentinel.addr),
                sentinels,
            ),
            (Needs::Answers, "write-ack 0", "/write_ack/mode"),
        ] {
            self.run(needs, line, pointer).await;
        }
    }
}

#[codis_bed::test(flavor = "multi_thread")]
async fn changes_of_routes_wait_for_a_proxy_that_pauses() {
    Trial::start(false).await.routes().await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn changes_of_routes_name_a_frozen_proxy() {
    Trial::start(true).await.routes().await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn other_records_change_beside_a_proxy_that_pauses_or_is_frozen() {
    for is_frozen in [false, true] {
        Trial::start(is_frozen).await.records().await;
    }
}

#[codis_bed::test(flavor = "multi_thread")]
async fn changes_that_ask_a_pausing_proxy_agree_with_the_records() {
    Trial::start(false).await.members().await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn changes_that_ask_a_frozen_proxy_agree_with_the_records() {
    Trial::start(true).await.members().await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_change_without_an_answer_is_unknown_and_is_not_repeated() {
    let bed = Bed::new();
    let board = bed.dashboard().await;
    let relay = Relay::before(&board.addr).await;
    relay.set(Mode::Reject(&["group/create"]));
    let both = format!("{},{}", relay.addr, board.addr);
    let said = start(&both, "group create 1").await.unwrap();
    assert_eq!(said.report["outcome"], "unknown", "{said:?}");
    assert!(board.stats().await.group.models.is_empty());

    operator::admin(&board, "group create 1");
    let text = refusal(&admin_with(&board.addr, &["group", "create", "1"]));
    assert!(text.ends_with("refused: nothing was changed\n"), "{text}");

    std::fs::write(bed.fault(board.port), "store.write.unanswered 1").unwrap();
    let said = start(&board.addr, "group create 2").await.unwrap();
    assert_eq!(
        said.report["unknown"],
        json!(["group/create 2"]),
        "{said:?}"
    );
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_write_mode_is_not_confirmed_while_a_proxy_is_cut_off() {
    let bed = Bed::new();
    let (board, servers) = (bed.dashboard().await, bed.replicated(1).await);
    board.fill_group(1, &servers).await;
    let (_proxy, relay) = bed.relayed_proxy().await;
    board.put(&format!("proxy/create/X/{}", relay.addr)).await;
    relay.make(Mode::Dark).await;
    for (line, is_ok) in [
        ("write-ack 1", false),
        ("host drain 127.0.0.1 --force", true),
    ] {
        let said = start(&board.addr, line).await.unwrap();
        assert_eq!(
            (said.is_ok, &said.report["outcome"]),
            (is_ok, &json!("stored")),
            "{said:?}"
        );
        assert_eq!(
            said.report["behind"][0]["admin_addr"], relay.addr,
            "{said:?}"
        );
    }
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_number_of_replicas_is_not_confirmed_while_a_proxy_seems_to_be_down() {
    let builder = Product::groups(&[1]).without_sentinels();
    let mut product = builder.proxies(1).start().await;
    product.proxies[0].process.kill();
    let [master, replica] = [0, 1].map(|index| &product.groups[0][index].addr);
    let file = product.bed.path("cluster.toml");
    let text = format!("write_ack = 1\n[[groups]]\nid = 1\nservers = ['{master}', '{replica}']");
    std::fs::write(&file, text).unwrap();
    until("its poll fails", async || {
        let polls = product.board.stats().await.proxy.stats;
        polls.values().all(|poll| poll.stats.is_none())
    })
    .await;
    let apply = format!("apply {}", file.display());
    for (line, is_ok) in [
        ("write-ack 1", false),
        (&*apply, false),
        ("write-ack 0", true),
    ] {
        let said = start(&product.board.addr, line).await.unwrap();
        assert_eq!(said.is_ok, is_ok, "{line}: {said:?}");
        assert_eq!(
            said.report["behind"][0]["admin_addr"],
            product.proxies[0].admin
        );
    }
}

#[codis_bed::test(flavor = "multi_thread")]
async fn an_interrupted_command_says_what_it_has_stored() {
    let product = Product::groups(&[0, 0]).without_sentinels().start().await;
    operator::admin(&product.board, "slots pause");
    let mut command = std::process::Command::new(neighbour("codis-admin"));
    command.args(["--dashboard", &product.board.addr]);
    command.args("slots move 5 --to 2 --wait --force".split(' '));
    let mut admin = codis_bed::process::Process::start(command, &product.bed.path("admin.log"));
    until("the migration is stored", async || {
        product.board.stats().await.slots[5].action.target_id == 2
    })
    .await;
    admin.signal(Signal::TERM);
    until("it has ended", async || admin.status().is_some()).await;
    assert_eq!(admin.status().unwrap().code(), Some(143));
    assert!(
        admin.log().contains(": slots/action/create"),
        "{}",
        admin.log()
    );
}
