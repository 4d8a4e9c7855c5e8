//! The keys of requests, beside what a real server says of the same.

use std::collections::BTreeSet;

use codis_bed::process::peer;
use codis_core::command::{self, Handling};
use codis_core::resp::Value;
use codis_core::rng::SplitMix64;

use super::harness::{Fixture, ONE_GROUP, Server, Text, free_port, pipeline, settings};

/// Requests whose keys both must name alike, or both refuse with the same text.
const GETKEYS: &[&str] = &[
    "GET a",
    "PING a b",
    "NOTHING a",
    "SPUBLISH a b",
    "MSET a 1 b 2",
    "MGET a b c",
    "ZUNIONSTORE d 2 a b",
    "ZUNIONSTORE d x a b",
    "ZUNIONSTORE d 3 a b",
    "ZUNION 2 a b",
    "ZINTERCARD 2 a b LIMIT 1",
    "LMPOP 2 a b LEFT",
    "EVAL s 2 a b c",
    "EVAL s 0 c",
    "EVAL s 5 c",
    "FCALL f 1 a b",
    "XREAD COUNT 1 STREAMS a b 0 0",
    "XREADGROUP GROUP g c STREAMS a >",
    "SORT a BY x GET STORE STORE d",
    "SORT a STORE d STORE e",
    "GEORADIUS a 1 1 1 km STORE d",
    "GEORADIUSBYMEMBER a m 1 km STOREDIST d",
    "COPY a b",
    "LMOVE a b LEFT LEFT",
    "OBJECT ENCODING a",
    "MEMORY USAGE a",
    "XGROUP CREATE a g 0",
    "XINFO STREAM a",
    "PFCOUNT a b",
    "GEOSEARCHSTORE a b FROMMEMBER m BYBOX 1 1 km",
    "ZRANGESTORE a b 0 1",
];

#[codis_bed::test]
fn getkeys_answers_as_a_server_does() {
    let [server] = ONE_GROUP.masters();
    let fixture = Fixture::online(settings(), &[&server]);
    let (mut ours, mut real) = (fixture.client(), server.client());
    for line in GETKEYS {
        let mut request = vec!["COMMAND", "GETKEYS"];
        request.extend(line.split(' '));
        assert_eq!(ours.text(&request), real.text(&request), "{line}");
    }
}

/// Words that mean something to some command, and keys. Numbers are such that asking for the keys
/// reads them as running the command does.
const WORDS: &[&str] = &[
    "a",
    "b",
    "c",
    "{t}d",
    "0",
    "1",
    "2",
    "3",
    "-1",
    "x",
    "STREAMS",
    "store",
    "STORE",
    "STOREDIST",
    "BY",
    "GET",
    "LIMIT",
    "COUNT",
    "GROUP",
    "NOACK",
    "WEIGHTS",
    "LEFT",
    "km",
    "",
];

/// Whatever a request looks like: where the server finds keys, the table finds the same.
#[codis_bed::test]
fn random_requests_have_the_keys_that_a_server_finds() {
    const ROUNDS: u64 = 150;
    const SEED: u64 = 0x0c0d_15ca;
    let server = Server::start(&[]);
    let mut client = server.client();
    let mut rng = SplitMix64::new(SEED);
    let mut compared = 0;
    for name in command::names() {
        let command = command::lookup(name.as_bytes()).unwrap();
        // Asked for the keys of XREAD, the server looks for STREAMS even where a value stands.
        let skipped = [Handling::Refuse, Handling::Unblocked].contains(&command.handling());
        if skipped || !command.keys().may_be_several() {
            continue;
        }
        for _ in 0..ROUNDS {
            let mut request = vec!["COMMAND", "GETKEYS", name];
            let words = 1 + rng.below(9);
            request.extend((0..words).map(|_| rng.pick(WORDS).copied().unwrap()));
            // Of several destinations the last counts, and what it is called is no option: the
            // server knows that when it runs the request, but not when it is asked for its keys.
            let stores = |word: &&&str| word.to_uppercase().starts_with("STORE");
            if request[3..].iter().filter(stores).count() > 1 {
                continue;
            }
            let real = client.run(&request);
            let Value::Array(Some(_)) = real else {
                continue;
            };
            compared += 1;
            let ours = command::describe(&request[..]);
            assert_eq!(ours.text(), real.text(), "{request:?}, seed {SEED}");
        }
    }
    assert!(compared > 500, "{compared} requests had keys");
}

/// Requests whose flags depend on their options.
const VARIABLE: &[&str] = &[
    "SET a v GET",
    "SET a v IFEQ w",
    "DELEX a IFEQ w",
    "BITFIELD a GET u8 0",
    "BITFIELD a INCRBY u8 0 1",
    "PFMERGE a b",
    "XINFO STREAM a",
    "PING",
    "",
];

#[codis_bed::test]
fn keys_have_the_flags_of_redis_8() {
    let Some(program) = peer("redis-8") else {
        return;
    };
    let server = Server::start_program(&program, free_port(), &[]);
    let fixture = Fixture::online(settings(), &[&server]);
    let (mut ours, mut real) = (fixture.client(), server.client());
    for client in [&mut ours, &mut real] {
        client.run(&["HELLO", "3"]);
    }
    let mut compare = |line: &str, is_required: bool| {
        let line = format!("COMMAND GETKEYSANDFLAGS {line}");
        let request: Vec<&str> = line.split_whitespace().collect();
        let (ours, real) = (ours.run(&request), real.run(&request));
        let is_compared = is_required || (ours.as_array().is_some() && real.as_array().is_some());
        assert!(!is_compared || ours == real, "{line}: {ours:?}, {real:?}");
        is_compared
    };
    for line in GETKEYS.iter().chain(VARIABLE) {
        compare(line, true);
    }
    // Redis marks the vector set commands that only read as writes.
    let names = command::names().filter(|name| !name.starts_with('V'));
    let lines = names.flat_map(|name| (1..8).map(move |len| name.to_owned() + &" 1".repeat(len)));
    let compared = lines.filter(|line| compare(line, false)).count();
    assert!(compared > 500, "{compared}");
}

#[codis_bed::test]
fn command_list_is_filtered_as_by_a_server() {
    let [server] = ONE_GROUP.masters();
    let fixture = Fixture::online(settings(), &[&server]);
    let (mut ours, mut real) = (fixture.client(), server.client());
    let list = |client: &mut _, options: &str| -> BTreeSet<String> {
        let reply = pipeline(client, &[&format!("COMMAND LIST {options}")]).remove(0);
        reply.split_whitespace().map(str::to_owned).collect()
    };
    let common = &list(&mut ours, "") & &list(&mut real, "");
    for (filter, member) in [
        ("PATTERN *", "get"),
        ("pattern GETR?N[f-h]*", "getrange"),
        ("PATTERN config*", "config|get"),
        ("ACLCAT STRING", "mset"),
        ("aclcat dangerous", "keys"),
    ] {
        let filter = format!("FILTERBY {filter}");
        let found = &list(&mut ours, &filter) & &common;
        assert!(found.contains(member), "{filter}");
        assert_eq!(found, &list(&mut real, &filter) & &common, "{filter}");
    }
    for options in [
        "FILTERBY ACLCAT no",
        "FILTERBY MODULE no",
        "FILTERBY no no",
        "FILTERBY",
    ] {
        assert_eq!(
            list(&mut ours, options),
            list(&mut real, options),
            "{options}"
        );
    }
    assert_eq!(
        list(&mut ours, "FILTERBY MODULE ReJSON"),
        list(&mut ours, "FILTERBY PATTERN json.*")
    );
    let long = ours.text(&["COMMAND", "LIST", "FILTERBY", "PATTERN", &"*".repeat(257)]);
    assert_eq!(long, "-ERR the pattern is too long: use at most 256 bytes");
}

/// An unknown command is forwarded as a write to its first argument, on a shared connection.
#[codis_bed::test]
fn the_proxy_knows_the_commands_of_other_servers() {
    for program in ["redis-6.2", "redis-8", "valkey-9"]
        .into_iter()
        .filter_map(peer)
    {
        let server = Server::start_program(&program, free_port(), &[]);
        for entry in server.run(&["COMMAND"]).as_array().unwrap() {
            let entry = entry.as_array().unwrap();
            let (name, flags) = (entry[0].text(), entry[2].text());
            let command = command::lookup(name.as_bytes()).unwrap();
            let has_one_key = entry[3..6] == [1, 1, 1].map(Value::Integer);
            let is_known = command.index().is_some() || name == "stralgo";
            assert!(is_known || has_one_key, "{name}");
            let has = |flag| flags.split(' ').any(|it| it == flag);
            let writes = command.access() == command::Access::Write;
            assert!(writes || !has("write"), "{name}");
            let is_forwarded = command.handling() == Handling::Forward;
            assert!(!(is_forwarded && has("blocking")), "{name}");
        }
    }
}
