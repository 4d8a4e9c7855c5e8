//! Every dialog is submitted with its defaults, and has its effect.

mod operations;
mod zones;

use std::path::Path;

use codis_core::api::Status;
use codis_core::model::ActionState;
use rustix::process::Signal;
use serde_json::json;

use super::browser::Browser;
use super::migration::populate;
use super::page::open;
use codis_bed::product::{Bed, Dashboard, Redis, free_port, neighbour, until};
use codis_bed::relay::Relay;

/// A reader of the page who changes no default.
struct Operator<'a> {
    page: Browser,
    dashboard: &'a Dashboard,
    /// The titles of the submitted dialogs.
    submitted: Vec<String>,
}

impl Operator<'_> {
    /// Clicks a button in `place`, and fills in the fields that have no default.
    async fn open(&mut self, place: &str, button: &str, fields: &[(&str, &str)]) {
        self.page.click(&format!("{place} button"), button).await;
        for (name, value) in fields {
            let field = format!("#dialog [name={name}]");
            let default = format!("document.querySelector({}).value", json!(field));
            assert_eq!(self.page.eval(&default).await, "", "{button}: {name}");
            self.page.fill(&field, value).await;
        }
    }

    /// Submits the open dialog, and waits for its effect.
    async fn submit(&mut self, effect: impl Fn(&Status) -> bool) {
        let title = self.page.text("#dialog-title").await;
        self.page.click("#dialog [type=submit]", &title).await;
        let has_ended = "!document.querySelector('#dialog[open] [role=alert]:empty')";
        self.page.until(&title, has_ended).await;
        let error = self.page.text("#dialog[open] [role=alert]").await;
        assert_eq!(error, "", "{title}");
        // It stays open if the dashboard has sent a warning.
        self.page.eval("dialog.close()").await;
        until(&title, async || effect(&self.dashboard.status().await)).await;
        self.submitted.push(title);
    }

    /// Opens and submits a dialog whose fields all have defaults.
    async fn run(&mut self, place: &str, button: &str, effect: impl Fn(&Status) -> bool) {
        assert!(!effect(&self.dashboard.status().await), "before {button}");
        self.open(place, button, &[]).await;
        self.submit(effect).await;
    }

    /// Asserts that the dashboard has executed a call. For effects that it also reaches by itself.
    async fn has_called(&self, route: &str) {
        let is_done = |call: &serde_json::Value| {
            call["what"].as_str().unwrap().starts_with(route) && call["outcome"] == "done"
        };
        until(route, async || {
            self.dashboard.audit("call").await.iter().any(is_done)
        })
        .await;
    }
}

/// Returns the titles of all dialogs in the source files of the page whose names pass a test.
fn titles(is_wanted: impl Fn(&str) -> bool) -> Vec<String> {
    let ui = Path::new(env!("CARGO_MANIFEST_DIR")).join("ui");
    let files = [ui.clone(), ui.join("views")].map(|dir| std::fs::read_dir(dir).unwrap());
    let files = files.into_iter().flatten().map(|it| it.unwrap().path());
    let mut titles = Vec::new();
    for file in files.filter(|it| it.extension().is_some_and(|it| it == "js")) {
        let source = std::fs::read_to_string(&file).unwrap();
        let dialogs = source.matches(" effect:").count() + source.matches(" effect(").count();
        if dialogs == 0 || !is_wanted(&file.file_name().unwrap().to_string_lossy()) {
            continue;
        }
        let lines = source.lines().filter(|it| it.contains(" title: "));
        assert_eq!(lines.clone().count(), dialogs, "{}", file.display());
        for line in lines {
            let texts: Vec<_> = line.split("t(\"").skip(1).collect();
            assert!(!texts.is_empty(), "a title without a text: {line}");
            let texts = texts.iter().map(|it| it.split('"').next().unwrap());
            titles.extend(texts.map(str::to_owned));
        }
    }
    titles.sort();
    titles
}

fn is_moving(status: &Status) -> bool {
    status
        .slots
        .iter()
        .any(|it| it.state != ActionState::Nothing)
}

fn has_finding(status: &Status, code: &str) -> bool {
    let mut all = status.findings.iter().flat_map(|it| it.with_consequences());
    all.any(|it| it.code == code)
}

#[codis_bed::test(flavor = "multi_thread")]
async fn every_dialog_works_with_its_defaults() {
    let bed = Bed::with_settings("migration_keys_per_second = 100\nha_replace_after = \"1s\"");
    let dashboard = bed.dashboard().await;
    let (first, second, spare) = (bed.redis().await, bed.redis().await, bed.redis().await);
    dashboard.fill_group(1, std::slice::from_ref(&first)).await;
    dashboard.give(0..=519, 1).await;
    let (_fe, page) = open(&bed, &dashboard, "demo/groups").await;
    let mut operator = Operator {
        page,
        dashboard: &dashboard,
        submitted: Vec::new(),
    };
    groups(&mut operator, &second, &first).await;
    replicas(&mut operator, &spare).await;
    maintenance(&mut operator).await;
    slots(&mut operator).await;
    migration(&mut operator, &spare).await;
    proxies(&mut operator, &bed).await;
    queued_replication(&mut operator, &first).await;
    sentinels(&mut operator, &bed).await;
    operations::settings(&mut operator, &spare).await;
    operations::load(&mut operator, &bed, &spare).await;
    operations::hosts(&mut operator, &spare).await;
    operations::spares(&mut operator, &bed).await;
    operations::backups(&mut operator).await;

    operator.page.check();
    operator.submitted.sort();
    let titles = titles(|file| file != zones::FILE);
    assert_eq!(operator.submitted, titles, "submit each dialog once");
}

/// Leaves group 2 with `server` as its master.
async fn groups(operator: &mut Operator<'_>, server: &Redis, other: &Redis) {
    operator
        .run("#groups", "Create group", |it| it.groups.len() == 2)
        .await;
    operator.page.go("groups/2").await;
    operator
        .run("#group", "Remove group", |it| it.groups.len() == 1)
        .await;
    operator
        .dashboard
        .fill_group(2, std::slice::from_ref(server))
        .await;
    let port = other.port().to_string();
    server
        .call(&["REPLICAOF", "127.0.0.1", &port])
        .await
        .unwrap();
    operator.open("#group", "Make it a master", &[]).await;
    operator
        .submit(|it| !has_finding(it, "master-follows"))
        .await;
    assert_eq!(server.info("role").await.unwrap(), "master");
}

/// Leaves group 1 with `spare` as its master, and the old master as its replica.
async fn replicas(operator: &mut Operator<'_>, spare: &Redis) {
    let replicates = |it: &Status| {
        let replica = it.groups[0].servers.get(1);
        replica.is_some_and(|it| it.replication == "replicating")
    };
    let row = "#group tbody tr:nth-child(2)";
    operator.page.go("groups/1").await;
    operator.page.shows("#group h2", "Group 1").await;
    operator
        .open("#group", "Add server", &[("addr", &spare.addr)])
        .await;
    operator.submit(replicates).await;
    spare.call(&["REPLICAOF", "NO", "ONE"]).await.unwrap();
    until("the replica is detached", async || {
        !replicates(&operator.dashboard.status().await)
    })
    .await;
    operator.run(row, "Make it a replica", replicates).await;

    let reads = |it: &Status| it.groups[0].servers[1].reads;
    operator.run(row, "Allow reads", reads).await;
    operator.run(row, "Stop reads", |it| !reads(it)).await;
    operator.dashboard.put("group/replica-groups-all/X/1").await;
    operator.page.go("groups").await;
    operator
        .run("#groups", "Set reads from replicas", |it| !reads(it))
        .await;
    operator.page.go("groups/1").await;
    operator
        .run(row, "Promote", |it| {
            it.groups[0].servers[0].addr == spare.addr
        })
        .await;
    assert_eq!(spare.info("role").await.unwrap(), "master");
}

async fn maintenance(operator: &mut Operator<'_>) {
    let is_paused = |it: &Status| it.groups[0].paused.is_some();
    let is_seen = |it: &Status| it.findings.iter().any(|it| it.acknowledged.is_some());
    let finding = "[data-code=failover-paused]";
    operator.run("#group", "Pause failover", is_paused).await;
    operator.run(finding, "Acknowledge", is_seen).await;
    operator
        .run(finding, "Withdraw acknowledgement", |it| !is_seen(it))
        .await;
    operator
        .run("#group", "Resume failover", |it| !is_paused(it))
        .await;
}

async fn slots(operator: &mut Operator<'_>) {
    operator.dashboard.give(520..=1023, 2).await;
    operator.page.go("slots").await;
    operator.open("#slots", "Throttle migration", &[]).await;
    operator.submit(|it| it.migration.interval == 0).await;
    operator.has_called("slots/action/interval/0").await;
    operator.open("#sharding", "Reset counts", &[]).await;
    operator.submit(|_| true).await;
    operator.has_called("db/recheck").await;

    let pinned =
        |it: &Status| -> Vec<u32> { it.databases.iter().flat_map(|it| it.group).collect() };
    operator
        .open("#databases", "Pin databases", &[("dbs", "1-2")])
        .await;
    operator
        .submit(|it| pinned(it) == [1, 2] || pinned(it) == [2, 1])
        .await;
    operator
        .run("#databases", "Unpin", |it| pinned(it).len() == 1)
        .await;
    let is_balanced = |it: &Status| it.groups[1].slots == 512 && !is_moving(it);
    operator.run("#slots", "Rebalance", is_balanced).await;
}

async fn migration(operator: &mut Operator<'_>, master: &Redis) {
    populate(master).await;
    let status = operator.dashboard.status().await;
    let own = status.slots.iter().find(|it| it.group_id == 1).unwrap();
    operator
        .page
        .go(&format!("slots/{}-{}", own.begin, own.end))
        .await;
    operator.page.shows("#selection", "Selected").await;
    operator.run("#slots", "Migrate slots", is_moving).await;
    operator
        .run("#migration", "Pause migration", |it| it.migration.disabled)
        .await;
    operator
        .run("#migration", "Resume migration", |it| {
            !it.migration.disabled
        })
        .await;
    operator
        .run("#migration", "Cancel migration", |it| !is_moving(it))
        .await;
    assert_eq!(operator.dashboard.status().await.slots, status.slots);
}

async fn proxies(operator: &mut Operator<'_>, bed: &Bed) {
    let (admin, data) = (free_port(), free_port());
    let relay = Relay::before(format!("127.0.0.1:{admin}")).await;
    let flag = format!("--host-admin={}", relay.addr);
    let _proxy = bed.proxy_at(admin, data, &[&flag]).await;
    operator.page.go("proxies").await;
    operator
        .open("#proxies", "Add proxy", &[("addr", &relay.addr)])
        .await;
    operator
        .submit(|it| it.proxies.iter().any(|it| it.health.state == "up"))
        .await;

    // These dialogs are offered only while a proxy accepts no slots.
    for (view, place, finding, route, reads) in [
        (
            "groups/1",
            "#group",
            "group-out-of-sync",
            "group/resync/1",
            1,
        ),
        ("proxies", "#proxies", "proxy-behind", "proxy/reinit/", 0),
    ] {
        relay.reject(&["fillslots"]);
        let change = format!("group/replica-groups-all/X/{reads}");
        operator.dashboard.put(&change).await;
        operator.page.go(view).await;
        operator.open(place, "Send slots again", &[]).await;
        relay.reject(&[]);
        operator.submit(|it| !has_finding(it, finding)).await;
        operator.has_called(route).await;
    }
    // The last proxy is removed only by force.
    operator.open("#proxies", "Remove", &[]).await;
    let page = &mut operator.page;
    page.click("#dialog [type=submit]", "Remove proxy").await;
    let is_refused = "dialog.textContent.includes('0 running proxies would remain')";
    page.until("it is refused", is_refused).await;
    page.eval("dialog.close()").await;
    let flag = format!("--dashboard={}", operator.dashboard.addr);
    let _other = bed.proxy_at(free_port(), free_port(), &[&flag]).await;
    until("both run", async || {
        let proxies = operator.dashboard.status().await.proxies;
        proxies.iter().filter(|it| it.health.state == "up").count() == 2
    })
    .await;
    operator
        .run("#proxies", "Remove", |it| it.proxies.len() == 1)
        .await;
}

async fn queued_replication(operator: &mut Operator<'_>, replica: &Redis) {
    let row = "#group tbody tr:nth-child(2)";
    let button = "Cancel queued replication";
    operator.page.go("groups/1").await;
    // A command stays queued while the one before it waits for the server.
    replica.process.signal(Signal::STOP);
    let queue = format!("group/action/create/X/{}", replica.addr);
    let click = format!(
        "[...document.querySelectorAll('{row} button')]\
         .find((one) => one.textContent === '{button}')?.click(); dialog.open"
    );
    until(button, async || {
        operator.dashboard.try_put(&queue, "").await;
        operator.page.eval(&click).await == true
    })
    .await;
    operator
        .submit(|it| it.groups[0].servers[1].action == ActionState::Nothing)
        .await;
    replica.process.signal(Signal::CONT);
    operator
        .run(row, "Remove", |it| it.groups[0].servers.len() == 1)
        .await;
}

async fn sentinels(operator: &mut Operator<'_>, bed: &Bed) {
    let sentinel = bed.sentinel(&neighbour("codis-sentinel")).await;
    let relay = Relay::before(&sentinel.addr).await;
    relay.reject(&["MONITOR"]);
    operator.page.go("sentinels").await;
    operator
        .open("#sentinels", "Add sentinel", &[("addr", &relay.addr)])
        .await;
    operator.submit(|it| it.sentinels.len() == 1).await;
    operator.open("#sentinels", "Send groups again", &[]).await;
    relay.reject(&[]);
    operator.submit(|it| it.sentinels[0].groups == 2).await;
    operator.has_called("sentinels/resync-all").await;
    operator
        .run("#sentinels", "Remove", |it| it.sentinels.is_empty())
        .await;
}
