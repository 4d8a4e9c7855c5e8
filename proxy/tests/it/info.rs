//! `INFO` of the proxy itself, of any server and of a certain one.

use codis_bed::process::Signal;

use super::harness::{
    Fixture, Server, TWO_GROUPS, Text, key_on, patient, pipeline, settings, spread, wait_for,
};

/// A client reads the state of the proxy as it reads that of a server.
#[codis_bed::test]
fn info_proxy_tells_of_the_proxy() {
    let servers = [Server::start(&[]), Server::start(&[])];
    let fixture = Fixture::online(settings(), &[&servers[0], &servers[1]]);
    let mut client = fixture.client();
    client.run(&["SET", &key_on(0, 2, 0), "v"]);
    client.run(&["LPUSH", &key_on(0, 2, 0), "v"]);
    client.run(&["GET", &key_on(1, 2, 0)]);
    for section in ["proxy", "PROXY", "Proxy"] {
        let text = client.text(&["INFO", section]);
        for line in [
            "# Proxy\r\n",
            "\r\nonline:1\r\n",
            "\r\nready:1\r\n",
            "\r\nworkers:2\r\n",
            "\r\nconnected_clients:1\r\n",
            "\r\nmaxclients:1000\r\n",
            "\r\nerrorstat_WRONGTYPE:count=1\r\n",
            "\r\nslots_open:1024\r\n",
            "\r\nbackends:2\r\n",
            "\r\nlatency_percentiles_usec_write:p50=",
            "\r\nused_cpu_user:",
            "\r\nused_memory_rss:",
        ] {
            assert!(text.contains(line), "{line:?} in {text}");
        }
        let backend = format!(":address={},connections=1,", servers[0].addr());
        assert!(text.contains(&backend), "{backend} in {text}");
        let group = format!("group2:master={},epoch=0\r\n", servers[1].addr());
        assert!(text.contains(&group), "{group} in {text}");
        let lines = text.split("\r\n").filter(|line| !line.is_empty());
        for line in lines {
            assert!(line.starts_with("# ") || line.contains(':'), "{line}");
        }
    }
}

/// What looks like an address is one; everything else is for a server as it stands.
#[codis_bed::test]
fn sections_and_addresses_are_told_apart() {
    let servers = TWO_GROUPS.masters();
    let fixture = Fixture::online(settings(), &[&servers[0], &servers[1]]);
    let mut client = fixture.client();
    assert!(client.text(&["INFO"]).contains("redis_version:"));
    for section in [
        "replication",
        "REPLICATION",
        "server",
        "keyspace",
        "nothing",
    ] {
        let wanted = servers[0].run(&["INFO", section]).text();
        let heading = |text: &str| text.lines().next().map(str::to_owned);
        assert_eq!(
            heading(&client.text(&["INFO", section])),
            heading(&wanted),
            "{section}"
        );
    }
    // The check of haproxy.
    client.send_raw(b"info replication\r\n");
    assert!(client.read().text().contains("role:master"));
    let all = client.text(&["INFO", "all"]);
    assert!(
        all.contains("# Commandstats") && all.contains("# Memory"),
        "{all}"
    );
    let two = client.text(&["INFO", "memory", "cpu"]);
    assert!(
        two.contains("# Memory") && two.contains("# CPU") && !two.contains("# Server"),
        "{two}"
    );
    let memory = client.text(&["INFO", &servers[1].addr(), "memory", "cpu"]);
    assert!(
        memory.starts_with("# Memory") && memory.contains("# CPU"),
        "{memory}"
    );
    for unknown in ["127.0.0.1:1", "codis09:6379", "[::1]:1"] {
        let told = format!("-ERR backend server '{unknown}' not found");
        assert_eq!(client.text(&["INFO", unknown]), told);
        assert_eq!(client.text(&["PING", unknown]), told);
    }
    assert_eq!(client.text(&["PING", &servers[1].addr()]), "PONG");
    assert_eq!(client.text(&["PING", &servers[1].addr(), "hello"]), "hello");
    assert_eq!(client.text(&["PING", "12:30"]), "12:30");
}

/// A health check is about the proxy, which works while one of its groups does not.
#[codis_bed::test]
fn a_group_that_is_down_answers_no_info() {
    let mut servers = [Server::start(&[]), Server::start(&[])];
    let fixture = Fixture::online(patient(), &[&servers[0], &servers[1]]);
    let mut client = fixture.client();
    let port = |server: &Server| format!("tcp_port:{}", server.port);
    assert!(
        client
            .text(&["INFO", "server"])
            .contains(&port(&servers[0]))
    );
    let is_shown = |server: &Server, state: &str| {
        let line = format!("address={},connections=1,up={state}", server.addr());
        fixture.client().text(&["INFO", "proxy"]).contains(&line)
    };
    // What is shown may be from before the connection was there.
    wait_for("it is up", || is_shown(&servers[0], "1"));
    servers[0].kill();
    wait_for("the proxy knows", || is_shown(&servers[0], "0"));
    assert!(
        client
            .text(&["INFO", "server"])
            .contains(&port(&servers[1]))
    );
}

/// Returns the value of a field in a reply to `INFO`.
fn field<'a>(text: &'a str, name: &str) -> Option<&'a str> {
    text.lines()
        .find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))
}

#[codis_bed::test]
fn info_sums_the_groups_that_answer() {
    let servers = [(); 2].map(|()| Server::start(&["--maxmemory", "64mb"]));
    let fixture = Fixture::online(patient(), &servers.each_ref());
    let mut client = fixture.client();
    for n in 0..2 {
        client.run(&["SET", &key_on(n, 2, 0), "v"]);
    }
    let _direct = servers[0].client();
    let sums = [
        ("db0", "keys=2,expires=0,avg_ttl=0"),
        ("maxmemory_human", "128.00M"),
        ("connected_clients", "1"),
        ("blocked_clients", "0"),
        ("role", "master"),
        ("groups", "2"),
        ("groups_counted", "2"),
    ];
    for protocol in ["2", "3"] {
        client.run(&["HELLO", protocol]);
        wait_for("the sums", || {
            let text = client.text(&["INFO", "all"]);
            let calls = field(&text, "cmdstat_set").unwrap_or_default();
            calls.starts_with("calls=2,") && sums.iter().all(|it| field(&text, it.0) == Some(it.1))
        });
    }
    wait_for("one section", || {
        client.text(&["INFO", "keyspace"]) == "# Keyspace\r\ndb0:keys=2,expires=0,avg_ttl=0\r\n"
    });
    servers[0].signal(Signal::STOP);
    let text = client.text(&["INFO"]);
    assert_eq!(field(&text, "role"), Some("master"));
    assert_eq!(field(&text, "groups_counted"), Some("1"));
    let text = client.text(&["INFO", "keyspace"]);
    assert!(
        text.contains("db0:keys=1,") && text.contains("groups_counted:1"),
        "{text}"
    );
    servers[0].signal(Signal::CONT);
}

#[codis_bed::test]
fn no_counter_falls_while_a_master_is_silent_or_after_it_was_replaced() {
    let servers = [(); 3].map(|()| Server::start(&[]));
    let fixture = Fixture::online(patient(), &[&servers[0], &servers[1]]);
    let mut client = fixture.client();
    for key in [0, 1].map(|it| key_on(it, 2, 0)) {
        pipeline(
            &mut client,
            &[&format!("SET {key} v"), &format!("GET {key}")],
        );
    }
    let mut counters = || {
        let text = client.text(&["INFO", "all"]);
        let calls = field(&text, "cmdstat_get").unwrap().split(',').next();
        format!(
            "{} {}",
            field(&text, "keyspace_hits").unwrap(),
            calls.unwrap()
        )
    };
    wait_for("both are counted", || counters() == "2 calls=2");
    servers[0].signal(Signal::STOP);
    assert_eq!(counters(), "2 calls=2");
    servers[0].signal(Signal::CONT);
    assert_eq!(counters(), "2 calls=2");
    fixture
        .fill(&spread(&[&servers[2], &servers[1]], 1))
        .unwrap();
    assert_eq!(counters(), "2 calls=2");
}

#[codis_bed::test]
fn the_counters_include_what_only_the_proxy_has_seen() {
    let server = Server::start(&[]);
    let mut settings = settings();
    settings.proxy_max_clients = 1;
    let fixture = Fixture::online(settings, &[&server]);
    let mut client = fixture.client();
    pipeline(&mut client, &["SET k v", "INCR k", "SYNC", "EXEC"]);
    for _ in 0..3 {
        assert!(
            fixture
                .client()
                .read()
                .text()
                .contains("max number of clients")
        );
    }
    let text = client.text(&["INFO"]);
    assert_eq!(field(&text, "rejected_connections"), Some("3"));
    assert_eq!(field(&text, "total_error_replies"), Some("3"));
    assert_eq!(field(&text, "errorstat_ERR"), Some("count=3"));
}

#[codis_bed::test]
fn config_get_shows_only_listed_parameters() {
    let args = [
        "--maxmemory",
        "1gb",
        "--masterauth",
        "secret",
        "--databases",
        "32",
    ];
    let servers = [(); 2].map(|()| Server::start(&args));
    let fixture = Fixture::online(settings(), &servers.each_ref());
    let mut client = fixture.client();
    for protocol in ["2", "3"] {
        client.run(&["HELLO", protocol]);
        let all = client.run(&["CONFIG", "GET", "*"]);
        assert_eq!(all.as_map().is_some(), protocol == "3");
        let all = all.text();
        for pair in [
            "databases 16",
            "timeout 1800",
            "maxmemory-policy noeviction",
            "appendonly",
        ] {
            assert!(all.contains(pair), "{pair} in {all}");
        }
        assert!(
            !all.contains("secret") && !all.contains("requirepass"),
            "{all}"
        );
        let secrets = ["CONFIG", "GET", "MasterAuth", "requirepass", "dir"];
        assert_eq!(client.text(&secrets), "");
        wait_for("the sum", || {
            client.text(&["config", "get", "maxmemory"]) == format!("maxmemory {}", 2_u64 << 30)
        });
    }
}

/// A library that looks for replicas would connect to one, and find only the keys of its group.
#[codis_bed::test]
fn no_reply_about_the_product_names_a_replica() {
    let (master, replica) = (Server::start(&[]), Server::start(&[]));
    replica.follow(&master);
    let mut slots = spread(&[&master], 0);
    for slot in &mut slots {
        slot.replica_groups = vec![vec![replica.addr()]];
    }
    let fixture = Fixture::serving(settings(), &slots);
    let mut client = fixture.client();
    for protocol in ["2", "3"] {
        client.run(&["HELLO", protocol]);
        let lines = [
            "INFO",
            "INFO all",
            "INFO replication",
            "INFO Server REPLICATION",
        ];
        let mut replies = pipeline(&mut client, &lines);
        replies.extend(pipeline(&mut client, &["MULTI", "INFO", "EXEC"]).pop());
        for text in replies {
            assert!(
                text.contains("role:master\r\nconnected_slaves:1\r\n"),
                "{text}"
            );
            assert!(!text.contains("ip="), "{text}");
        }
        let roles = pipeline(&mut client, &["ROLE", "MULTI", "ROLE", "EXEC"]);
        for role in [&roles[0], &roles[3]] {
            let words: Vec<&str> = role.split_whitespace().collect();
            assert!(matches!(words[..], ["master", _]), "{role}");
        }
    }
    let one = client.text(&["INFO", &master.addr(), "replication"]);
    assert!(one.contains("slave0:ip="), "{one}");
}

#[codis_bed::test]
fn another_master_describes_the_server_while_the_first_one_is_frozen() {
    let servers = [(); 2].map(|()| Server::start(&[]));
    let fixture = Fixture::online(patient(), &servers.each_ref());
    let mut client = fixture.client();
    client.run(&["INFO", "server"]);
    servers[0].signal(Signal::STOP);
    for _ in 0..3 {
        assert!(client.text(&["INFO", "server"]).contains("redis_version"));
    }
}
