//! Tests which calls each command makes, what it prints of the responses, and which dashboard it
//! calls.

use serde_json::json;

use crate::mock_dashboard::{MockDashboard, error};
use crate::tool::{admin, admin_with, refusal, stderr, stdout};

/// A command and the one call that it makes.
const CALLS: &[(&str, &str)] = &[
    ("--shutdown", "shutdown/X"),
    ("--reload", "reload/X"),
    ("--log-level=debug", "loglevel/X/debug"),
    ("--create-proxy --addr=p:1", "proxy/create/X/p:1"),
    ("--online-proxy -x p:1", "proxy/online/X/p:1"),
    ("--create-group --gid=3", "group/create/X/3"),
    ("--remove-group -g 3", "group/remove/X/3"),
    ("--resync-group --gid=3", "group/resync/X/3"),
    ("--resync-group --all", "group/resync-all/X"),
    ("--group-add --gid=3 --addr=s:1", "group/add/X/3/s:1"),
    (
        "--group-add --gid=3 --addr=s:1 --datacenter=d/c",
        "group/add/X/3/s:1/d%2Fc",
    ),
    (
        "--group-add --gid=3 --addr=s:1 --force",
        "group/add/X/3/s:1?force=1",
    ),
    ("--group-del --gid=3 --addr=s:1", "group/del/X/3/s:1"),
    (
        "--replica-groups --gid=3 --addr=s:1 --enable",
        "group/replica-groups/X/3/s:1/1",
    ),
    (
        "--replica-groups --all --disable",
        "group/replica-groups-all/X/0",
    ),
    (
        "--sync-action --create --addr=s:1",
        "group/action/create/X/s:1",
    ),
    (
        "--sync-action --remove --addr=s:1",
        "group/action/remove/X/s:1",
    ),
    (
        "--slot-action --create --sid=7 --gid=2",
        "slots/action/create/X/7/2",
    ),
    ("--slot-action --remove --sid=7", "slots/action/remove/X/7"),
    ("--slot-action --cancel --sid=7", "slots/action/cancel/X/7"),
    (
        "--slot-action --cancel-range --beg=0 --end=1023",
        "slots/action/cancel-range/X/0/1023",
    ),
    (
        "--slot-action --create-some --gid-from=1 --gid-to=2 --num-slots=10",
        "slots/action/create-some/X/1/2/10",
    ),
    (
        "--slot-action --create-range --beg=0 --end=9 --gid=2",
        "slots/action/create-range/X/0/9/2",
    ),
    (
        "--slot-action --interval=1000",
        "slots/action/interval/X/1000",
    ),
    ("--slot-action --disabled=1", "slots/action/disabled/X/1"),
    ("db pin 1-15", "db/pin/X/1-15"),
    ("db pin 3 4 --slot 17", "db/pin/X/3%2C4?slot=17"),
    ("db pin 3 --group 2", "db/pin/X/3?group=2"),
    ("db unpin 3", "db/unpin/X/3"),
    ("--sentinel-add --addr=s:1", "sentinels/add/X/s:1"),
    ("--sentinel-del --addr=s:1", "sentinels/del/X/s:1/0"),
    ("--sentinel-del --addr=s:1 --force", "sentinels/del/X/s:1/1"),
    ("--sentinel-resync", "sentinels/resync-all/X"),
    ("host zone h rack-1", "host/zone/X/h/rack-1"),
    ("host zone h --unset", "host/zone/X/h"),
    ("spare add s:1", "spare/add/X/s:1"),
    ("spare add s:1 --force", "spare/add/X/s:1?force=1"),
    ("spare remove s:1", "spare/remove/X/s:1"),
    ("zone skip", "zone/skip/X?force=0"),
    ("zone skip --force", "zone/skip/X?force=1"),
];

#[codis_bed::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_change_is_one_call_and_prints_nothing() {
    let dashboard = MockDashboard::content().await;
    let option = dashboard.option();
    for (words, call) in CALLS {
        let words: Vec<&str> = words.split(' ').collect();
        let all = [&[option.as_str()], words.as_slice()].concat();
        assert_eq!(stdout(&admin(&all)), "", "{words:?}");
        assert_eq!(dashboard.changes(), [format!("PUT /api/topom/{call}")]);
        let with_json = [all.as_slice(), &["--output=json"]].concat();
        assert_eq!(stdout(&admin(&with_json)), "\"OK\"\n", "{words:?}");
        dashboard.changes();
    }
}

#[codis_bed::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_warning_beside_the_answer_is_told() {
    let dashboard = MockDashboard::content().await;
    let words = [&dashboard.option(), "--group-add", "--gid=3", "--addr=s:1"];
    let output = admin(&words);
    assert_eq!(stdout(&output), "");
    assert_eq!(stderr(&output), "codis-admin: warning: it holds 7 keys\n");
}

#[codis_bed::test(flavor = "multi_thread", worker_threads = 2)]
async fn slots_are_assigned_only_when_confirmed() {
    let dashboard = MockDashboard::content().await;
    let option = dashboard.option();
    let words = [&option, "--slots-assign", "--beg=8", "--end=9", "--gid=2"];
    let output = admin(&words);
    let expected = json!([
        { "id": 8, "group_id": 2, "action": {} },
        { "id": 9, "group_id": 2, "action": {} },
    ]);
    let printed: serde_json::Value = serde_json::from_str(&stdout(&output)).unwrap();
    assert_eq!(printed, expected);
    assert!(stderr(&output).contains("--confirm"), "{output:?}");
    assert_eq!(dashboard.changes(), Vec::<String>::new());

    stdout(&admin(&[&words[..], &["--confirm"]].concat()));
    let changes = dashboard.changes();
    let (call, body) = changes[0].split_once(" [").unwrap();
    assert_eq!(call, "PUT /api/topom/slots/assign/X?check=keys");
    let body: serde_json::Value = serde_json::from_str(&format!("[{body}")).unwrap();
    assert_eq!(body, expected);

    let offline = ["--slots-assign", "--beg=8", "--end=9", "--offline"];
    stdout(&admin(
        &[&[option.as_str()], &offline[..], &["--confirm"]].concat(),
    ));
    let changes = dashboard.changes();
    assert!(
        changes[0].starts_with("PUT /api/topom/slots/assign/X/offline?check=keys ["),
        "{changes:?}"
    );
}

#[codis_bed::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_plan_is_printed_as_the_original_prints_it() {
    let plan = |asked: &str| {
        let plan = json!({ "1": 2, "2": 2, "4": 2, "5": 1 }).to_string();
        asked.contains("/slots/rebalance/").then_some((200, plan))
    };
    let dashboard = MockDashboard::start(plan).await;
    let option = dashboard.option();
    let lines = "[0001,0002] => 2\n[0004,0004] => 2\n[0005,0005] => 1\ndone\n";
    assert_eq!(stdout(&admin(&[&option, "--rebalance"])), lines);
    assert_eq!(dashboard.changes(), ["PUT /api/topom/slots/rebalance/X/0"]);
    assert_eq!(
        stdout(&admin(&[&option, "--rebalance", "--confirm"])),
        lines
    );
    assert_eq!(dashboard.changes(), ["PUT /api/topom/slots/rebalance/X/1"]);
    stdout(&admin(&[&option, "--rebalance", "--by=memory"]));
    assert_eq!(
        dashboard.changes(),
        ["PUT /api/topom/slots/rebalance/X/0?by=memory"]
    );
    let output = stdout(&admin(&[&option, "--rebalance", "--output=json"]));
    let output: serde_json::Value = serde_json::from_str(&output).unwrap();
    assert_eq!(output, json!({ "1": 2, "2": 2, "4": 2, "5": 1 }));

    let original = MockDashboard::start(move |asked| match asked {
        "GET /topom/slots/ranges" => Some((404, String::new())),
        _ => plan(asked),
    });
    let original = original.await;
    let words = [&original.option(), "--rebalance", "--by=keys", "--confirm"];
    let told = refusal(&admin(&words));
    assert!(told.contains("remove --by"), "{told}");
    assert_eq!(original.changes(), Vec::<String>::new());
}

#[codis_bed::test(flavor = "multi_thread", worker_threads = 2)]
async fn waiting_ends_when_the_slots_have_moved() {
    // The slot's state at each poll; the last state repeats.
    let slot = |group: u32, action| json!({ "id": 7, "group_id": group, "action": action });
    let moving = json!({ "index": 1, "state": "migrating", "target_id": 2 });
    let moves = vec![
        slot(1, json!({})),
        slot(1, moving.clone()),
        slot(1, moving.clone()),
        slot(2, json!({})),
    ];
    let stays = vec![slot(1, json!({})), slot(1, moving), slot(1, json!({}))];
    for (mut looks, code) in [(moves, 0), (stays, 1)] {
        // An earlier poll finds out whether one group has all slots.
        looks.insert(0, slot(1, json!({})));
        let looks = std::sync::Mutex::new(looks.into_iter().rev().collect::<Vec<_>>());
        let dashboard = MockDashboard::start(move |asked| {
            if asked != "GET /api/topom/stats/X" {
                return None;
            }
            let mut looks = looks.lock().unwrap();
            let last = looks.len() == 1;
            let slot = if last {
                looks.last().cloned()
            } else {
                looks.pop()
            };
            let action = json!({ "slots": [{ "id": 7, "failures": 1, "error": "it is full" }] });
            Some((
                200,
                json!({ "slots": [slot], "slot_action": action }).to_string(),
            ))
        });
        let dashboard = dashboard.await;
        let option = dashboard.option();
        let words = ["--slot-action", "--create", "--sid=7", "--gid=2", "--wait"];
        let output = admin(&[&[option.as_str()], &words[..]].concat());
        assert_eq!(output.status.code(), Some(code), "{}", stderr(&output));
        assert_eq!(stderr(&output).matches("it is full").count(), 1);
        assert_eq!(
            code == 1,
            stderr(&output).contains("did not migrate"),
            "{}",
            stderr(&output)
        );
    }
}

#[codis_bed::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_first_dashboard_that_leads_is_asked() {
    let dead = "127.0.0.1:1";
    let idle = MockDashboard::start(|asked| {
        let served = asked.contains("/model") || asked.contains("/xping/");
        (!served).then(|| error("topom is not online"))
    });
    let (idle, leader) = (idle.await, MockDashboard::content().await);
    let all = format!("{dead},{},{}", idle.addr, leader.addr);
    stdout(&admin_with(&all, &["--create-group", "--gid=1"]));
    assert_eq!(leader.changes(), ["PUT /api/topom/group/create/X/1"]);

    let refuses = MockDashboard::start(|asked| {
        asked
            .starts_with("PUT")
            .then(|| error("group-[1] already exists"))
    });
    let refuses = refuses.await;
    let all = format!("--dashboard={},{}", refuses.addr, leader.addr);
    let told = refusal(&admin(&[&all, "--create-group", "--gid=1"]));
    assert!(
        told.contains("[Remote Error] group-[1] already exists"),
        "{told}"
    );
    assert_eq!(leader.changes(), Vec::<String>::new(), "it was refused");
}

#[codis_bed::test(flavor = "multi_thread", worker_threads = 2)]
async fn proxies_are_found_by_address_id_and_token() {
    let proxy =
        |id: u32, token: &str| json!({ "id": id, "token": token, "admin_addr": format!("p:{id}") });
    let stats = json!({ "proxy": { "models": [proxy(1, "aa"), proxy(2, "bb")], "stats": {} } });
    let stats = stats.to_string();
    let dashboard = MockDashboard::start(move |asked| {
        (asked == "GET /api/topom/stats/X").then(|| (200, stats.clone()))
    });
    let dashboard = dashboard.await;
    let option = dashboard.option();
    let run = |words: &[&str]| admin(&[&[option.as_str()], words].concat());
    for chosen in ["--addr=p:2", "--token=bb", "--pid=2"] {
        assert_eq!(stdout(&run(&["--remove-proxy", chosen])), "");
        assert_eq!(dashboard.changes(), ["PUT /api/topom/proxy/remove/X/bb/0"]);
        assert_eq!(stdout(&run(&["--reinit-proxy", chosen])), "");
        assert_eq!(dashboard.changes(), ["PUT /api/topom/proxy/reinit/X/bb"]);
    }
    let all = stdout(&run(&["--reinit-proxy", "--all"]));
    assert_eq!(all.matches("reinit proxy: {\n").count(), 2, "{all}");
    assert_eq!(dashboard.changes().len(), 2);
    let all = stdout(&run(&["--reinit-proxy", "--all", "--output=json"]));
    let all: serde_json::Value = serde_json::from_str(&all).unwrap();
    assert_eq!(all[1]["token"], "bb");

    let told = refusal(&run(&["--remove-proxy", "--addr=p:3"]));
    assert!(
        told.contains("can't find specific proxy with addr = p:3"),
        "{told}"
    );
    let told = refusal(&run(&["--remove-proxy", "--pid=3"]));
    assert!(
        told.contains("can't find specific proxy with id = 3"),
        "{told}"
    );
    stdout(&run(&["--remove-proxy", "--pid=3", "--force"]));
    let status = stdout(&run(&["--proxy-status"]));
    assert_eq!(
        status,
        "[?] proxy-1 [T] aa [A] p:1 [P]\n[?] proxy-2 [T] bb [A] p:2 [P]\n"
    );
}

#[codis_bed::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_call_that_the_dashboard_does_not_have_is_explained() {
    let dashboard = MockDashboard::start(|asked| {
        asked
            .contains("/action/cancel/")
            .then(|| (404, "404 page not found".to_owned()))
    });
    let dashboard = dashboard.await;
    let told = refusal(&admin(&[
        &dashboard.option(),
        "--slot-action",
        "--cancel",
        "--sid=1",
    ]));
    assert!(told.contains("does not support this call"), "{told}");
}

/// A dashboard with the standby zone `e` and the preferred zone `w`.
async fn with_zones() -> MockDashboard {
    MockDashboard::start(|asked| {
        let answer = if asked == "GET /api/topom/stats/X" {
            json!({ "placement": { "zones": { "zone:e": "standby", "zone:w": "preferred" } } })
        } else if asked == "GET /topom/status" {
            json!({ "zone_roles": [{ "zone": "e", "role": "standby", "behind_seconds": 2 }] })
        } else if asked.contains("/zone/takeover/") {
            json!({ "groups": [{ "group": 1, "from": "w:1", "to": "e:1" }] })
        } else {
            return None;
        };
        Some((200, answer.to_string()))
    })
    .await
}

#[codis_bed::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_zone_command_makes_at_most_one_change() {
    let dashboard = with_zones().await;
    let option = dashboard.option();
    let run = |words: &str| {
        let all = [option.as_str(), "zone"].into_iter();
        admin(&Vec::from_iter(all.chain(words.split(' '))))
    };
    let (age, loss) = ("at most 2 s", "writes since an unknown time");
    for (words, call, printed) in [
        ("list", None, age),
        ("standby n", Some("role/X/n/standby?force=0"), ""),
        ("standby n --force", Some("role/X/n/standby?force=1"), ""),
        ("standby e --unset", Some("role/X/e/active?force=0"), ""),
        ("prefer n", Some("role/X/n/preferred?force=0"), ""),
        ("prefer w --unset", Some("role/X/w/active?force=0"), ""),
        ("switch e", Some("switch/X/e?force=0"), age),
        ("takeover e", None, loss),
        ("takeover e --confirm", Some("takeover/X/e?force=0"), loss),
        (
            "takeover e --confirm --force",
            Some("takeover/X/e?force=1"),
            loss,
        ),
    ] {
        let text = stdout(&run(words));
        assert!(text.contains(printed), "{words}: {text}");
        let call = call.map(|call| format!("PUT /api/topom/zone/{call}"));
        assert_eq!(dashboard.changes(), Vec::from_iter(call), "{words}");
    }
    for (words, cause) in [
        ("prefer e", "e is a standby zone"),
        ("prefer e --unset", "e is a standby zone"),
        ("standby w --unset", "w is no standby zone"),
    ] {
        let text = refusal(&run(words));
        assert!(text.contains(cause), "{words}: {text}");
        assert_eq!(dashboard.changes(), Vec::<String>::new(), "{words}");
    }
}
