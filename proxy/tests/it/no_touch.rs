//! `CLIENT NO-TOUCH`, on connections that clients share.

use codis_bed::process::peer;

use super::harness::{Client, Fixture, Server, free_port, patient, wait_for};

fn run(client: &mut Client, lines: &str) -> String {
    let run = |line: &str| client.text(&Vec::from_iter(line.split(' ')));
    lines.split("; ").map(run).last().unwrap()
}

#[codis_bed::test]
fn only_the_reads_of_that_client_are_not_counted() {
    let Some(program) = peer("redis-8") else {
        return;
    };
    let counts_all = "--maxmemory-policy allkeys-lfu --lfu-log-factor 0 --lfu-decay-time 0";
    let options = Vec::from_iter(counts_all.split(' '));
    let server = Server::start_program(&program, free_port(), &options);
    wait_for("it answers", || server.client().text(&["PING"]) == "PONG");
    let fixture = Fixture::online(patient(), &[&server]);
    let (mut quiet, mut other) = (fixture.client(), fixture.client());
    let uses = || {
        run(&mut server.client(), "OBJECT FREQ k")
            .parse::<u32>()
            .unwrap()
    };
    run(&mut other, "SET k v");
    let before = uses();
    assert_eq!(
        run(&mut quiet, "CLIENT NO-TOUCH ON; CLIENT NO-TOUCH ON"),
        "OK"
    );
    let reads = "GET k; MGET k j; MULTI; GET k; EXEC; WATCH j; MULTI; GET k; EXEC";
    assert_eq!(run(&mut quiet, reads), "v");
    assert!(run(&mut quiet, "CLIENT INFO").contains("flags=T"));
    assert_eq!(uses(), before);
    run(&mut other, reads);
    assert_eq!(uses(), before + 4);
    run(
        &mut quiet,
        "CLIENT NO-TOUCH OFF; GET k; CLIENT NO-TOUCH ON; RESET; GET k",
    );
    assert_eq!(uses(), before + 6);
}

#[codis_bed::test]
fn a_server_without_the_command_refuses_it() {
    let server = Server::start(&[]);
    let fixture = Fixture::online(patient(), &[&server]);
    let (mut client, line) = (fixture.client(), "CLIENT NO-TOUCH ON");
    let reply = run(&mut client, line);
    assert_eq!(reply, run(&mut server.client(), line));
    let info = run(&mut client, "CLIENT INFO");
    assert_eq!(info.contains("flags=T"), reply == "OK", "{reply}: {info}");
}
