//! What a client can make a proxy or a master remember.

use codis_core::units::ByteSize;

use super::*;

const READER: &str = "user reader on >pw ~* &* +@read +@connection +@blocking +@transaction\n";

fn resident_mib() -> u64 {
    codis_runtime::process::Memory::now().resident >> 20
}

#[codis_bed::test]
#[ignore = "make test-slow"]
fn waits_on_long_names_cost_a_master_nothing_and_still_end() {
    let proxy = WithUsers::start(READER);
    let mut readers = Vec::from_iter((0..60).map(|_| proxy.login("reader")));
    let name = |number: usize| format!("{number:0>60000}");
    for round in 0..100 {
        for (number, reader) in readers.iter_mut().enumerate() {
            reader.send(&[
                "XREAD",
                "BLOCK",
                "5",
                "STREAMS",
                &name(round * 60 + number),
                "0",
            ]);
        }
        readers.iter_mut().for_each(|it| drop(it.read()));
    }
    readers[0].send(&["XREAD", "BLOCK", "0", "STREAMS", &name(0), "0"]);
    let mut admin = proxy.login("admin");
    admin.text(&["XADD", &name(0), "1-1", "field", "value"]);
    assert!(readers[0].read().text().contains("value"));
    for server in &proxy.servers {
        let info = server.run(&["INFO", "stats"]).text();
        assert!(info.contains("tracking_total_keys:0"), "{info}");
    }
}

#[codis_bed::test]
fn large_waits_count_against_the_limit_of_buffers() {
    let settings = Settings {
        session_max_buffered: ByteSize::from_mib(64),
        ..settings()
    };
    let proxy = WithUsers::with(settings, "");
    let (long, short) = (
        ["x".repeat(4 << 20)],
        (0..16_384).map(|it| format!("{{a}}{it}")),
    );
    let before = resident_mib();
    for (keys, clients) in [(&long[..], 800), (&Vec::from_iter(short), 300)] {
        let keys = keys.iter().map(String::as_str);
        let words = Vec::from_iter(["BLPOP"].into_iter().chain(keys).chain(["0"]));
        let mut timed = words.clone();
        *timed.last_mut().unwrap() = "0.01";
        let until_blocked = |count: usize| {
            codis_bed::plain::wait_for("they wait", || {
                proxy.metric("blocked_clients") as usize == count
            });
        };
        // The timed request counts too while it waits, so it must not overlap with another one.
        let (mut client, mut waiting) = (proxy.login("admin"), Vec::new());
        while !client.text(&timed).contains("exceed session_max_buffered") {
            assert!(waiting.len() < 6, "the limit is not reached");
            until_blocked(waiting.len());
            client.send(&words);
            waiting.push(std::mem::replace(&mut client, proxy.login("admin")));
            until_blocked(waiting.len());
        }
        assert!(waiting.len() >= 2, "the limit is too low");
        for _ in 0..clients {
            assert!(client.text(&words).contains("exceed session_max_buffered"));
        }
        expect(&mut client, &[("BLPOP small 0.01", "(nil array)")]);
        drop(waiting);
        codis_bed::plain::wait_for("all have gone", || proxy.metric("blocked_clients") == 0);
    }
    assert!(resident_mib() < before + 256, "{} MiB", resident_mib());
}

#[codis_bed::test]
fn filters_have_limits_and_a_transaction_lists_its_own_client() {
    let proxy = WithUsers::start("");
    let mut client = proxy.login("admin");
    let ids = [&["CLIENT", "LIST", "ID"][..], &["1"; 1025]].concat();
    assert!(
        client
            .text(&ids)
            .starts_with("-ERR a filter may have 1024 ids")
    );
    assert!(!client.text(&ids[..1027]).starts_with("-ERR a filter"));
    let prefix = [
        "CLIENT",
        "TRACKING",
        "ON",
        "BCAST",
        "PREFIX",
        &"p".repeat(513),
    ];
    assert!(
        client
            .text(&prefix)
            .starts_with("-ERR a prefix may have 512 bytes")
    );
    let id = run(&mut client, "CLIENT ID");
    expect(&mut client, &[("MULTI", "OK"), ("CLIENT LIST", "QUEUED")]);
    let listed = run(&mut client, "EXEC");
    assert!(listed.contains(&format!("id={id} ")), "{listed}");
}

#[codis_bed::test]
fn a_login_as_another_user_ends_a_redirection() {
    let proxy = WithUsers::start(READER);
    let (mut recipient, mut client) = (proxy.login("reader"), proxy.login("reader"));
    let id = run(&mut recipient, "CLIENT ID");
    let track = format!("CLIENT TRACKING ON REDIRECT {id}");
    let steps = [
        (&*track, "OK"),
        ("AUTH reader pw", "OK"),
        ("CLIENT GETREDIR", &id),
    ];
    expect(&mut client, &steps);
    expect(
        &mut client,
        &[("AUTH admin pw", "OK"), ("CLIENT GETREDIR", "-1")],
    );
}
