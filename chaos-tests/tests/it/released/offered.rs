//! What programs of a release offer to scripts, tools and dashboards of charts: flags, settings,
//! routes, metrics and commands. A test names what is missing today.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::process::Command;

use codis_bed::http;
use codis_bed::process::{Process, free_port, neighbour};
use codis_bed::wait;
use codis_cluster::layout::Layout;
use codis_cluster::query;
use codis_core::addr::Addr;

use super::{LAST, listed, recorded};

const PROGRAMS: [&str; 7] = [
    "admin",
    "dashboard",
    "drill",
    "fe",
    "ha",
    "proxy",
    "sentinel",
];

/// What a program prints.
fn printed(name: &str, words: &str) -> String {
    let program = neighbour(&format!("codis-{name}"));
    let done = Command::new(program)
        .args(words.split(' '))
        .output()
        .unwrap();
    assert!(done.status.success(), "codis-{name} {words}");
    String::from_utf8(done.stdout).unwrap()
}

/// The flags and sub-commands that a page of help lists: the first words of its indented lines.
fn flags(help: &str) -> BTreeSet<String> {
    let entries = help.lines().filter(|line| line.starts_with("  "));
    let heads = entries.filter_map(|line| line.trim_start().split("  ").next());
    let words = heads.flat_map(|head| head.split([' ', ',']));
    words
        .filter(|word| word.starts_with('-') && word.len() > 1)
        .map(str::to_owned)
        .collect()
}

/// The keys of a settings file.
fn keys(toml: &str) -> BTreeSet<String> {
    let pairs = toml.lines().filter_map(|line| line.split_once(" = "));
    pairs
        .map(|(key, _)| key.trim_start_matches("# ").to_owned())
        .collect()
}

fn missing(before: &BTreeSet<String>, now: &BTreeSet<String>) -> Vec<String> {
    assert!(!before.is_empty());
    before.difference(now).cloned().collect()
}

#[codis_bed::test]
fn every_flag_is_there() {
    for name in PROGRAMS.into_iter().chain(["server-start"]) {
        let before = recorded(LAST, &format!("help/{name}.txt"), Path::new(""));
        let mut now = printed(name, "--help");
        if name == "admin" {
            now += &printed(name, "flags");
        }
        let gone = missing(&flags(&before), &flags(&now));
        assert_eq!(gone, Vec::<String>::new(), "flags of codis-{name}");
    }
}

#[codis_bed::test]
fn every_sub_command_of_codis_admin_is_there() {
    let text = recorded(LAST, "help/admin-commands.json", Path::new(""));
    let pages: BTreeMap<String, String> = serde_json::from_str(&text).unwrap();
    for (command, before) in pages {
        let now = printed("admin", &format!("{command} --help"));
        let gone = missing(&flags(&before), &flags(&now));
        assert_eq!(gone, Vec::<String>::new(), "flags of {command}");
    }
}

#[codis_bed::test]
fn every_setting_is_there() {
    for name in ["dashboard", "proxy"] {
        let before = recorded(LAST, &format!("default/{name}.toml"), Path::new(""));
        let gone = missing(&keys(&before), &keys(&printed(name, "--default-config")));
        assert_eq!(gone, Vec::<String>::new(), "settings of codis-{name}");
    }
}

/// Asks a running cluster for every route, metric and command of the release.
pub(crate) async fn by_a_cluster(layout: &Layout, folder: &Path) {
    let supervisor = format!("127.0.0.1:{}", free_port());
    let mut command = Command::new(neighbour("codis-ha"));
    command.arg(format!("--dashboard={}", layout.dashboard_list()));
    command.arg(format!("--listen={supervisor}"));
    let _ha = Process::start(command, &folder.join("codis-ha.out"));
    wait::until("codis-ha answers", async || {
        http::call(&supervisor, "GET", "/live", "").await.is_ok()
    })
    .await;
    let leader = leader(layout).await;
    let addr_of = |program: &str| match program {
        "dashboard" => leader.clone(),
        "proxy" => layout.proxies().next().unwrap().admin.to_string(),
        "fe" => layout.front_end().unwrap().to_string(),
        "ha" => supervisor.clone(),
        other => panic!("{other}"),
    };
    metrics(addr_of).await;
    routes(addr_of).await;
    for (name, member) in [
        ("proxy", layout.proxies().next()),
        ("sentinel", layout.sentinels().next()),
    ] {
        commands(name, &member.unwrap().addr).await;
    }
}

async fn leader(layout: &Layout) -> String {
    for dashboard in layout.dashboards() {
        let addr = dashboard.addr.to_string();
        let answer = http::call(&addr, "GET", "/metrics", "").await.unwrap();
        if answer
            .body
            .lines()
            .any(|line| line == "codis_dashboard_leader 1")
        {
            return addr;
        }
    }
    panic!("no dashboard leads");
}

async fn metrics(addr_of: impl Fn(&str) -> String) {
    let mut now = BTreeSet::new();
    for program in ["dashboard", "proxy", "fe", "ha"] {
        let page = http::call(&addr_of(program), "GET", "/metrics", "")
            .await
            .unwrap();
        let types = page
            .body
            .lines()
            .filter_map(|line| line.strip_prefix("# TYPE "));
        now.extend(types.map(|line| format!("{program} {line}")));
    }
    let gone = missing(&listed("metrics.txt"), &now);
    assert_eq!(gone, Vec::<String>::new(), "metrics");
}

/// A route that is missing answers 404; one that is there refuses the nonsense in its parameters.
async fn routes(addr_of: impl Fn(&str) -> String) {
    let mut gone = Vec::new();
    for route in listed("routes.txt") {
        let [program, method, path]: [&str; 3] =
            route.split(' ').collect::<Vec<_>>().try_into().unwrap();
        let path = path.replace(['{', '}'], "");
        let answer = http::call(&addr_of(program), method, &path, "")
            .await
            .unwrap();
        if matches!(answer.status, 404 | 405) {
            gone.push(route.clone());
        }
    }
    assert_eq!(gone, Vec::<String>::new(), "routes");
    let unknown = http::call(&addr_of("dashboard"), "GET", "/api/topom/nothing", "")
        .await
        .unwrap();
    assert_eq!(unknown.status, 404, "what a missing route answers");
}

async fn commands(name: &str, addr: &Addr) {
    let answer = query::ask(addr, &["COMMAND"]).await.unwrap();
    let redis::Value::Array(entries) = answer else {
        panic!("{answer:?}");
    };
    let names = entries.into_iter().map(|entry| match entry {
        redis::Value::Array(fields) => {
            redis::from_redis_value::<String>(fields[0].clone()).unwrap()
        }
        other => panic!("{other:?}"),
    });
    let gone = missing(&listed(&format!("commands-{name}.txt")), &names.collect());
    assert_eq!(gone, Vec::<String>::new(), "commands of codis-{name}");
}
