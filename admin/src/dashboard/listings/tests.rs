use std::collections::BTreeMap;

use codis_core::api::{ProxyReport, RemoteError};
use codis_core::model::{Group, GroupServer, Proxy};

use super::*;

fn polled(pairs: &[(&str, &str)]) -> ServerStats {
    let stats = pairs
        .iter()
        .map(|(k, v)| ((*k).to_owned(), (*v).to_owned()))
        .collect();
    ServerStats {
        stats,
        ..ServerStats::default()
    }
}

#[test]
fn marks_show_servers_that_do_not_replicate() {
    let server = |addr: &str| GroupServer {
        addr: addr.to_owned(),
        ..GroupServer::default()
    };
    let servers = ["a:1", "b:1", "c:1", "d:1", "e:1"].map(server).to_vec();
    let group = Group {
        id: 1,
        servers,
        ..Group::default()
    };
    let stats = BTreeMap::from([
        ("a:1".to_owned(), polled(&[("role", "master")])),
        (
            "b:1".to_owned(),
            polled(&[("master_addr", "a:1"), ("master_link_status", "up")]),
        ),
        (
            "c:1".to_owned(),
            polled(&[("master_addr", "a:1"), ("master_link_status", "down")]),
        ),
        (
            "d:1".to_owned(),
            ServerStats {
                error: Some(RemoteError::new("x")),
                ..ServerStats::default()
            },
        ),
    ]);
    let lines = server_lines(&GroupSection {
        models: vec![group],
        stats,
        ..GroupSection::default()
    });
    let marks: String = lines.iter().map(|line| line.mark).collect();
    assert_eq!(marks, "  XE?");
    assert_eq!(lines[1].follows.as_deref(), Some("a:1:up"));
}

#[test]
fn the_tables_are_those_of_the_original() {
    let server = |mark, group, index, server: &str, follows: Option<&str>| ServerLine {
        mark,
        group,
        index,
        server: server.to_owned(),
        follows: follows.map(str::to_owned),
        age_ms: None,
        last_follows: None,
        in_sync: None,
        single_copy_ms: None,
        blocked: Vec::new(),
        problems: Vec::new(),
    };
    let one = "127.0.0.1:20102";
    let up = format!("{one}:up");
    let mut lines = vec![
        server(' ', 1, 0, one, Some("NO:ONE")),
        server('X', 1, 1, "127.0.0.1:201", Some("NO:ONE")),
        server('E', 2, 2, "127.0.0.1:20203", None),
    ];
    assert_eq!(
        server_table(&lines),
        "[ ] group-1 [0] 127.0.0.1:20102      ==> NO:ONE\n\
         [X] group-1 [1] 127.0.0.1:201        ==> NO:ONE\n\
         [E] group-2 [2] 127.0.0.1:20203\n"
    );
    lines.push(server(' ', 10, 1, "127.0.0.1:20103", Some(&up)));
    let table = server_table(&lines);
    assert!(table.starts_with("[ ] group-01 [0] "), "{table}");
    assert!(
        table.ends_with("[ ] group-10 [1] 127.0.0.1:20103      ==> 127.0.0.1:20102:up\n"),
        "{table}"
    );
    let proxy = ProxyLine {
        mark: ' ',
        id: 1,
        token: "596b48bfa881fcf4cd737eec94144be2".to_owned(),
        admin_addr: "127.0.0.1:20811".to_owned(),
        proxy_addr: "127.0.0.1:20911".to_owned(),
        age_ms: None,
        slots_error: String::new(),
        problems: Vec::new(),
    };
    let row = "[ ] proxy-1 [T] 596b48bfa881fcf4cd737eec94144be2 [A] 127.0.0.1:20811 \
               [P] 127.0.0.1:20911";
    assert_eq!(proxy_table(&[proxy]), format!("{row}\n"));
}

#[test]
fn what_keeps_a_master_from_being_replaced_stands_below_the_table() {
    let group = |id: u32| Group {
        id,
        servers: ["a", "b"]
            .map(|name| GroupServer {
                addr: format!("{name}{id}:1"),
                ..GroupServer::default()
            })
            .to_vec(),
        ..Group::default()
    };
    let one = |server: &str, text: &str| Blocked {
        reason: "any".to_owned(),
        server: server.to_owned(),
        text: text.to_owned(),
    };
    let mut section = GroupSection {
        models: (1..=10).map(group).collect(),
        ..GroupSection::default()
    };
    assert_eq!(blocked_text(&section), "");
    let few = || one("", "start the sentinels");
    section.blocked = (1..=10).map(|id| (id.to_string(), vec![few()])).collect();
    let second = vec![few(), one("b2:1", "give b2:1 a priority")];
    section.blocked.insert("2".to_owned(), second);
    assert_eq!(
        blocked_text(&section),
        "\nNo replica would take over if the master died now:\n  \
         group-1, group-2, group-3, group-4, group-5, group-6, group-7, group-8, 2 more: start \
         the sentinels\n  \
         group-2: give b2:1 a priority\n"
    );
    let lines = server_lines(&section);
    assert_eq!(
        lines[2].blocked,
        [few()],
        "the master has what is about no server"
    );
    assert_eq!(lines[3].blocked, [one("b2:1", "give b2:1 a priority")]);
    assert!(lines[1].blocked.is_empty());
}

#[test]
fn a_silent_process_is_listed_with_its_age() {
    let hung = ServerStats {
        timeout: true,
        age_ms: Some(12_345),
        last: Some(Box::new(polled(&[
            ("master_addr", "a:1"),
            ("master_link_status", "up"),
        ]))),
        ..ServerStats::default()
    };
    let never = ServerStats {
        timeout: true,
        age_ms: Some(700),
        ..ServerStats::default()
    };
    let servers = ["a:1", "b:1"].map(|addr| GroupServer {
        addr: addr.to_owned(),
        ..GroupServer::default()
    });
    let lines = server_lines(&GroupSection {
        models: vec![Group {
            id: 1,
            servers: servers.to_vec(),
            ..Group::default()
        }],
        stats: BTreeMap::from([("a:1".to_owned(), never), ("b:1".to_owned(), hung)]),
        ..GroupSection::default()
    });
    assert_eq!(
        server_table(&lines),
        "[T] group-1 [0] a:1      stale: no answer for 0.7 s\n\
         [T] group-1 [1] b:1      stale: no answer for 12.3 s, then ==> a:1:up\n"
    );
    let told = serde_json::to_value(&lines).unwrap();
    assert_eq!(told[0]["age_ms"], 700);
    assert_eq!(told[0].get("last_follows"), None);
    assert_eq!(told[1]["age_ms"], 12_345);
    assert_eq!(told[1]["last_follows"], "a:1:up");

    let proxies = proxy_lines(&ProxySection {
        models: vec![Proxy {
            id: 1,
            token: "t".to_owned(),
            admin_addr: "p:1".to_owned(),
            proxy_addr: "p:2".to_owned(),
            ..Proxy::default()
        }],
        stats: BTreeMap::from([(
            "t".to_owned(),
            ProxyReport {
                timeout: true,
                age_ms: Some(61_000),
                ..ProxyReport::default()
            },
        )]),
    });
    assert_eq!(
        proxy_table(&proxies),
        "[T] proxy-1 [T] t [A] p:1 [P] p:2 stale: no answer for 61.0 s\n"
    );
    assert_eq!(serde_json::to_value(&proxies).unwrap()[0]["age_ms"], 61_000);
}
