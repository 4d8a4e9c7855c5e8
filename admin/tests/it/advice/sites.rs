//! A standby zone, on the hosts of [`codis_bed::sites`].

mod harmless;
mod restarts;

use std::net::TcpListener;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use codis_bed::operator::{
    admin, attempt, commands, follow_finding, json, refused, run, slot_error, until_absent,
    until_served_by, until_writes,
};
use codis_bed::oracle::Oracle;
use codis_bed::process::{Process, Signal};
use codis_bed::product::{
    Bed, Dashboard, Product, Proxy, Redis, Spec, call, free_port, leads, neighbour, redis_call,
    until, until_leads, until_within,
};
use codis_bed::relay::{Mode, Relay};
use codis_bed::sites::{eastern, until_standby, with_standby};
use codis_bed::stores::{Kind, Store};
use codis_core::addr::Addr;
use codis_core::api::{Severity, Takeover, ZoneRole};
use codis_core::slot::SlotId;

fn now() -> i64 {
    UNIX_EPOCH.elapsed().unwrap().as_secs().try_into().unwrap()
}

fn key_in(slots: RangeInclusive<u16>) -> String {
    let mut keys = (0..).map(|number: u32| format!("key{number}"));
    let is_wanted = |key: &String| slots.contains(&SlotId::of_key(key.as_bytes()).get());
    keys.find(is_wanted).unwrap()
}

async fn until_readiness(proxy: &Proxy, code: u16) {
    until(&format!("/ready answers {code}"), async || {
        let answer = call(&proxy.admin, "GET", "/ready", "").await;
        answer.is_ok_and(|it| it.status == code)
    })
    .await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_switch_there_and_back_loses_nothing_and_survives_its_dashboard() {
    let (mut product, east) = with_standby(&[1], "leader_lease = \"3s\"").await;
    let promote = format!("codis-admin group promote 1 {}", east[0].addr);
    refused(&product.board, &promote, "zone switch east");
    let takeover = "codis-admin zone takeover east --confirm --force";
    refused(&product.board, takeover, "still reaches the master");

    let oracle = Oracle::start(&product.data_addrs(), 1);
    admin(&product.board, "zone switch east");
    assert_eq!(product.board.order(1).await[0], east[0].addr);
    until_standby(&product.board, "west", 0).await;

    // The pause keeps the masters where they are until the dashboard has died.
    admin(&product.board, "group pause 1 --for 10m");
    // A test that runs in the background has inherited an ignored SIGINT.
    let mut command = std::process::Command::new("env");
    command.arg("--default-signal=INT");
    command.arg(neighbour("codis-admin"));
    command.args(["--dashboard", &product.board.addr]);
    command.args(["zone", "switch", "west", "--force"]);
    let mut switch = Process::start(command, &product.bed.path("admin.log"));
    follow_finding(&product.board, "zone-switching", &[]).await;
    switch.signal(Signal::INT);
    until("it has ended", async || switch.status().is_some()).await;
    let said = switch.log();
    assert!(said.contains("unknown: zone/switch west"), "{said}");
    product.board.process.kill();
    product.board.process.restart().unwrap();
    until_leads(&product.board).await;
    admin(&product.board, "group resume 1");
    until_standby(&product.board, "east", 1).await;
    admin(&product.board, "zone switch west");
    let tally = oracle.stop();
    assert!(tally.failures.is_empty(), "{tally:?}");
    until_absent(&product.board, "zone-switching").await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_takeover_dates_its_loss_and_the_lost_zone_returns_as_the_standby() {
    let (mut product, east) = with_standby(&[1], "sentinel_down_after = \"2s\"").await;
    let (board, standby) = (&product.board, &east[0]);
    until_writes(product.data(), "before").await;
    let written = now();
    until_sampled(board).await;
    // The master stops feeding the standby, which cannot reconnect.
    standby.process.signal(Signal::STOP);
    let master = &product.groups[0][0];
    let clients = ["CLIENT", "KILL", "TYPE", "replica"];
    master.call(&clients).await.unwrap();
    until_writes(product.data(), "unreplicated").await;
    let lost = now();
    let dir = dir_of(master).await;
    product.groups[0]
        .iter_mut()
        .for_each(|it| it.process.kill());
    standby.process.signal(Signal::CONT);

    let shown = follow_finding(board, "zone-lost", &[]).await;
    assert!(shown.contains("Nothing was changed"), "{shown}");
    assert_eq!(standby.info("role").await.as_deref(), Some("slave"));
    let done: Takeover = json(board, "zone takeover east --confirm");
    let since = done.groups[0].missing_since.unwrap();
    assert!(written < since && since <= lost, "{written} {since} {lost}");
    until_writes(product.data(), "after").await;
    assert!(standby.has("before").await && !standby.has("unreplicated").await);
    assert!(admin(board, "failovers 1").contains("data lost"));

    for server in &mut product.groups[0] {
        server.process.restart().unwrap();
    }
    until_standby(board, "west", 0).await;
    let former = &product.groups[0][0];
    // It does not listen while it sets its files aside.
    until("it has the new writes", async || {
        former.call(&["EXISTS", "after"]).await == Ok(redis::Value::Int(1))
    })
    .await;
    assert!(has_text(&dir.join("set-aside"), b"unreplicated"));
}

/// Waits until the sentinels know that the standby has all earlier writes.
async fn until_sampled(board: &Dashboard) {
    let written = now();
    until("the sentinels know that the standby has it", async || {
        let zones: Vec<ZoneRole> = json(board, "zone list");
        // The poll behind that figure can be some seconds old.
        let behind = zones[0].behind_seconds;
        behind.is_some_and(|it| now() - it.cast_signed() > written + 4)
    })
    .await;
}

pub(super) async fn dir_of(server: &Redis) -> PathBuf {
    let reply = server.call(&["CONFIG", "GET", "dir"]).await.unwrap();
    let (_, dir): (String, String) = redis::from_redis_value(reply).unwrap();
    dir.into()
}

pub(super) fn has_text(path: &Path, text: &[u8]) -> bool {
    match std::fs::read_dir(path) {
        Ok(mut entries) => entries.any(|entry| has_text(&entry.unwrap().path(), text)),
        Err(_) => (std::fs::read(path).unwrap().windows(text.len())).any(|it| it == text),
    }
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_migration_waits_for_the_standby_of_its_target_until_it_is_skipped() {
    let (product, east) = with_standby(&[1, 1], "").await;
    let (board, keys) = (&product.board, [key_in(0..=0), key_in(1..=1)]);
    for key in &keys {
        until_writes(product.data(), key).await;
    }
    refused(board, "codis-admin zone skip --force", "no migration waits");
    east[1].process.signal(Signal::STOP);
    admin(board, "slots move 0 --to 2");
    slot_error(board, 0, "waiting for the standby").await;
    until_writes(product.data(), &keys[0]).await;
    assert!(east[0].has(&keys[0]).await);
    east[1].process.signal(Signal::CONT);
    until_served_by(board, 0, 2).await;
    assert!(east[1].has(&keys[0]).await);

    east[1].process.signal(Signal::STOP);
    admin(board, "slots move 1 --to 2");
    let error = slot_error(board, 1, "a takeover would lose all keys").await;
    refused(board, "codis-admin zone skip", "would lose all keys");
    run(board, commands(&error, "codis-admin zone")[0], &[]);
    until_served_by(board, 1, 2).await;
    until_within(
        Duration::from_secs(90),
        "the standby is behind",
        async || {
            until_writes(product.data(), &keys[1]).await;
            let zones: Vec<ZoneRole> = json(board, "zone list");
            zones[0].behind_seconds > Some(30)
        },
    )
    .await;
    follow_finding(board, "standby-behind", &[]).await;
    east[1].process.signal(Signal::CONT);
    until_absent(board, "standby-behind").await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_standby_replica_is_replaced_only_in_its_zone() {
    let settings = "ha_replace_after = \"1s\"\nsentinel_down_after = \"2s\"";
    let (product, mut east) = with_standby(&[1], settings).await;
    let (board, near) = (&product.board, eastern(&product, 4).await);
    admin(board, "host zone 127.0.0.4 west");
    admin(board, &format!("spare add {}", near.addr));
    east[0].process.kill();
    // Until down-after has passed, the first obstacle is the opinion of the sentinels.
    until("the spare's zone is the obstacle", async || {
        let blocked = board.finding("replacement-blocked").await;
        blocked.detail.contains("not in the standby zone east")
    })
    .await;

    let far = eastern(&product, 3).await;
    admin(board, &format!("spare add {}", far.addr));
    until("the spare of that zone has replaced it", async || {
        board.order(1).await[2..] == [far.addr.as_str()]
    })
    .await;
    until_standby(board, "east", 1).await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_standby_with_priority_0_is_a_finding() {
    let (product, east) = with_standby(&[1], "").await;
    let words = ["CONFIG", "SET", "replica-priority", "0"];
    east[0].call(&words).await.unwrap();
    follow_finding(&product.board, "standby-behind", &[]).await;
    until_absent(&product.board, "standby-behind").await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_standby_proxy_is_ready_only_while_no_active_one_is() {
    let (mut product, _east) = with_standby(&[1], "").await;
    let [data, admin_addr] = [(); 2].map(|()| Addr::new("127.0.0.2", free_port()));
    let (program, dir) = (neighbour("codis-proxy"), product.bed.path("distant"));
    let spec = Spec::proxy(program, dir, &product.bed.product, &data, &admin_addr);
    let distant = Proxy {
        process: spec.up().await,
        admin: admin_addr.to_string(),
        data: data.to_string(),
    };
    admin(&product.board, &format!("proxy add {}", distant.admin));
    until_writes(&distant.data, "key").await;
    until("all is well", async || product.board.status().await.ok).await;
    until_readiness(&distant, 503).await;
    product.proxies[0].process.kill();
    until_readiness(&distant, 200).await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_link_that_only_the_dashboard_has_lost_is_named() {
    let bed = Bed::new();
    let board = bed.dashboard_offline("127.0.0.5", free_port(), &[]);
    board.online().await;
    let builder = Product::groups(&[1]).asynchronous();
    let product = builder.start_with(bed, board).await;
    let (board, replica) = (&product.board, &product.groups[0][1]);
    // The sentinels reach the replica directly, and the dashboard through the relay.
    let link = Relay::over(TcpListener::bind("127.0.0.2:0").unwrap(), &replica.addr);
    admin(
        board,
        &format!("group remove-server 1 {} --force", replica.addr),
    );
    admin(board, &format!("group add-server 1 {}", link.addr));
    admin(board, "host zone 127.0.0.5 west");
    admin(board, "host zone 127.0.0.2 east");
    until("the dashboard has polled it", async || {
        board.status().await.groups[0].servers[1].health.state == "up"
    })
    .await;
    link.set(Mode::Mute);
    let summary = board.finding("link-down").await.summary;
    assert!(summary.contains("between west and east"), "{summary}");
    // Each sentinel counts once its own poll shows a later reply.
    until("it names all that reach the east", async || {
        let summary = board.finding("link-down").await.summary;
        let mut sentinels = product.sentinels.iter();
        sentinels.all(|it| summary.contains(&it.addr))
    })
    .await;
    link.set(Mode::Pass);
    until_absent(board, "link-down").await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_dashboard_that_is_cut_off_names_the_leader_and_the_tool_asks_that() {
    let (bed, port) = (Bed::new(), free_port());
    let link = Relay::before(format!("127.0.0.1:{port}")).await;
    let announced = format!("--host-admin={}", link.addr);
    let leader = bed.dashboard_offline("127.0.0.1", port, &[&announced]);
    until_leads(&leader).await;
    let other = bed.dashboard_offline("127.0.0.1", free_port(), &[]);
    let lists = async || {
        attempt(&other, "codis-admin spare list", &[])
            .status
            .success()
    };
    until("it forwards", lists).await;
    link.make(Mode::Dark).await;
    let summary = other.status().await.findings.remove(0).summary;
    assert!(summary.contains(&link.addr), "{summary}");
    refused(&other, "codis-admin spare list", "the spares are unknown");
    let both = format!("{},{}", other.addr, leader.addr);
    let output = crate::tool::admin_with(&both, &["spare", "list"]);
    assert!(
        output.status.success() && output.stderr.is_empty(),
        "{output:?}"
    );
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_dashboard_without_a_coordinator_reports_that_as_critical() {
    let etcd = Store::start(Kind::Etcd);
    let lines = format!(
        "coordinator_name = \"etcd\"\ncoordinator_addr = \"{}\"\nleader_lease = \"3s\"",
        etcd.addr()
    );
    let product = Product::groups(&[1]).settings(&lines).start().await;
    drop(etcd);
    let board = &product.board;
    until("the term has ended", async || !leads(board).await).await;
    until("the finding is critical", async || {
        board.status().await.findings[0].severity == Severity::Critical
    })
    .await;
    let status = board.printed_status().await;
    assert!(status.findings[0].advice.contains("A lost quorum"));
    assert_eq!(status.without_ids, [""; 0]);
}

#[codis_bed::test(flavor = "multi_thread")]
async fn removed_sentinels_do_not_undo_a_takeover() {
    let (mut product, east) = with_standby(&[0], "sentinel_down_after = \"2s\"").await;
    let (board, standby) = (&product.board, &east[0]);
    let (kept, lost) = product.sentinels.split_first().unwrap();
    lost.iter().for_each(|it| it.process.signal(Signal::STOP));
    product.groups[0][0].process.kill();
    let takeover = "codis-admin zone takeover east --confirm";
    refused(board, takeover, "Take over without a witness");
    for sentinel in lost {
        admin(board, &format!("sentinel remove {} --force", sentinel.addr));
    }
    let program = neighbour("codis-sentinel");
    let new = product.bed.sentinel(&program).await;
    admin(board, &format!("sentinel add {}", new.addr));
    until("the takeover succeeds", async || {
        let attempt = attempt(board, takeover, &[]);
        attempt.status.success()
    })
    .await;
    assert!(product.bed.held().epoch.0 > 100_000_000);
    until_writes(product.data(), "after").await;

    lost.iter().for_each(|it| it.process.signal(Signal::CONT));
    let name = format!("{}-1", product.bed.product);
    let field = async |sentinel: &Redis, field: &str| {
        let reply = redis_call(&sentinel.addr, &["SENTINEL", "MASTER", &name]).await;
        let fields: std::collections::BTreeMap<String, String> =
            redis::from_redis_value(reply.unwrap()).unwrap();
        fields[field].clone()
    };
    until("they have learnt of the takeover", async || {
        field(&lost[0], "port").await == standby.port().to_string()
    })
    .await;
    // They have sent hellos by now, and do so every two seconds.
    tokio::time::sleep(Duration::from_secs(3)).await;
    assert_eq!(field(kept, "num-other-sentinels").await, "1");
    assert!(standby.has("after").await);
    let finding = board.finding("sentinel-removed").await;
    assert!(lost.iter().any(|it| it.addr == finding.object));
    lost[1].process.signal(Signal::KILL);
    admin(board, &format!("sentinel add {}", lost[0].addr));
    until_absent(board, "sentinel-removed").await;
    until("it counts again", async || {
        field(kept, "num-other-sentinels").await == "2"
    })
    .await;
}
