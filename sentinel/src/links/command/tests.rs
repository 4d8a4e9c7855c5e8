//! Unit tests of command encoding and reply decoding.

use super::*;

#[test]
fn a_reconfiguration_is_six_commands() {
    let renames = BTreeMap::from([("CONFIG".to_owned(), "cfg".to_owned())]);
    let follow = Some(Addr::new("127.0.0.1", 6379));
    let out = encode(CommandId(1), &Command::Reconfigure { follow }, &renames);
    let text = String::from_utf8(out.bytes).unwrap();
    let words: Vec<&str> = text
        .split("\r\n")
        .filter(|w| !w.starts_with(['*', '$']))
        .collect();
    assert_eq!(
        words.join(" ").trim(),
        "MULTI SLAVEOF 127.0.0.1 6379 cfg REWRITE CLIENT KILL TYPE normal \
         CLIENT KILL TYPE pubsub EXEC"
    );
    assert_eq!(out.expect.count(), 6);
}

#[test]
fn a_promotion_with_leases_marks_the_stream_and_keeps_subscribers() {
    let out = promotion(CommandId(1), &BTreeMap::new(), "7");
    let text = String::from_utf8(out.bytes).unwrap();
    let is_word = |word: &&str| !word.is_empty() && !word.starts_with(['*', '$']);
    let words: Vec<&str> = text.split("\r\n").filter(is_word).collect();
    assert_eq!(
        words.join(" "),
        "MULTI SLAVEOF NO ONE PUBLISH codis:pubsub:promoted 7 CONFIG REWRITE \
         CLIENT KILL TYPE normal EXEC"
    );
    assert_eq!(out.expect.count(), 6);
}

fn words_of(command: &Command, renames: &BTreeMap<String, String>) -> (String, Expect) {
    let out = encode(CommandId(1), command, renames);
    let text = String::from_utf8(out.bytes).unwrap();
    let words = text.split("\r\n").filter(|w| !w.starts_with(['*', '$']));
    let words: Vec<&str> = words.collect();
    (words.join(" ").trim().to_owned(), out.expect)
}

#[test]
fn without_a_transaction_either_name_of_the_command_is_enough() {
    let renames = BTreeMap::from([("SLAVEOF".to_owned(), "hidden".to_owned())]);
    let command = Command::ReconfigureSingly { follow: None };
    let (words, expect) = words_of(&command, &renames);
    assert_eq!(
        words,
        "hidden NO ONE REPLICAOF NO ONE CONFIG REWRITE CLIENT KILL TYPE normal \
         CLIENT KILL TYPE pubsub"
    );
    assert_eq!(expect.count(), 5);
    let refused = || Value::error("ERR unknown command");
    for (two, taken) in [
        ([refused(), Value::ok()], true),
        ([Value::ok(), refused()], true),
        ([refused(), refused()], false),
    ] {
        let replies: Vec<Value> = two.into_iter().chain([refused(), refused()]).collect();
        let Reply::Reconfigured(result) = expect.reply(&replies, false) else {
            panic!("the result of an order");
        };
        assert_eq!(result.is_ok(), taken, "{replies:?}");
    }
}

/// The texts are those of Redis 3.2, 6.2 and 7.0 and of Valkey 9.
#[test]
fn an_order_that_no_server_carries_out_shows_whether_it_would_obey() {
    let probe = |with_port| Command::OrderProbe {
        new_name: false,
        with_port,
    };
    assert_eq!(words_of(&probe(true), &BTreeMap::new()).0, "SLAVEOF ? ?");
    let (words, expect) = words_of(&probe(false), &BTreeMap::new());
    assert_eq!(words, "SLAVEOF");
    let refused = OrderProbe::Refused;
    for (error, expected) in [
        (
            "ERR wrong number of arguments for 'slaveof' command",
            OrderProbe::Taken,
        ),
        (
            "ERR value is not an integer or out of range",
            OrderProbe::Taken,
        ),
        ("ERR Invalid master port", OrderProbe::Taken),
        (
            "ERR unknown command 'slaveof'",
            refused(OrderRefusal::Unknown),
        ),
        (
            "ERR unknown command `SLAVEOF`, with args",
            refused(OrderRefusal::Unknown),
        ),
        (
            "NOPERM User t has no permissions",
            refused(OrderRefusal::NoPermission),
        ),
        (
            "ERR REPLICAOF not allowed in cluster mode.",
            refused(OrderRefusal::Cluster),
        ),
        ("LOADING Redis is loading", OrderProbe::NotNow),
        ("NOAUTH Authentication required.", OrderProbe::NotNow),
    ] {
        let Reply::OrderProbed(probe) = expect.reply(&[Value::error(error)], false) else {
            panic!("a probe");
        };
        assert_eq!(probe, expected, "{error}");
    }
}

#[test]
fn a_hand_over_names_the_replica_and_a_timeout() {
    let renames = BTreeMap::from([("FAILOVER".to_owned(), "fo".to_owned())]);
    let command = Command::HandOver {
        to: Addr::new("127.0.0.1", 6379),
        timeout: std::time::Duration::from_micros(500_900),
    };
    let out = encode(CommandId(1), &command, &renames);
    let text = String::from_utf8(out.bytes).unwrap();
    let mut words = text.split("\r\n").filter(|w| !w.starts_with(['*', '$']));
    let line: Vec<&str> = words.by_ref().collect();
    assert_eq!(line.join(" ").trim(), "fo TO 127.0.0.1 6379 TIMEOUT 500");
    let refused = Value::error("NOPERM no");
    let reply = out.expect.reply(&[refused], false);
    assert!(matches!(reply, Reply::Reconfigured(Err(text)) if text == "NOPERM no"));
}

#[test]
fn only_the_change_of_role_counts() {
    let queued = || Value::simple("QUEUED");
    let exec = |first: Value| {
        Value::array([
            first,
            Value::error("ERR no config file"),
            Value::Integer(0),
            Value::Integer(0),
        ])
    };
    let replies = |first| {
        vec![
            Value::ok(),
            queued(),
            queued(),
            queued(),
            queued(),
            exec(first),
        ]
    };
    let good = Expect::Reconfigured.reply(&replies(Value::ok()), false);
    assert!(matches!(good, Reply::Reconfigured(Ok(()))));
    let bad = Expect::Reconfigured.reply(&replies(Value::error("ERR x")), false);
    assert!(matches!(bad, Reply::Reconfigured(Err(_))));
}

#[test]
fn the_write_probe_shows_whether_writes_are_accepted() {
    let renames = BTreeMap::from([("SETRANGE".to_owned(), "sr".to_owned())]);
    let out = encode(CommandId(1), &Command::WriteProbe, &renames);
    let key = WRITE_PROBE_KEY;
    let words = format!(
        "*4\r\n$2\r\nsr\r\n${}\r\n{key}\r\n$1\r\n0\r\n$0\r\n\r\n",
        key.len()
    );
    assert_eq!(String::from_utf8(out.bytes).unwrap(), words);
    let refused = WriteProbe::Refused;
    let cannot_tell = WriteProbe::CannotTell;
    for (value, expected) in [
        (Value::Integer(0), WriteProbe::Accepted),
        (Value::error("WRONGTYPE x"), WriteProbe::Accepted),
        (Value::error("MISCONF x"), refused(WriteRefusal::Disk)),
        (Value::error("OOM x"), refused(WriteRefusal::Memory)),
        (
            Value::error("NOREPLICAS x"),
            refused(WriteRefusal::Replicas),
        ),
        (Value::error("READONLY x"), refused(WriteRefusal::ReadOnly)),
        (Value::error("LOADING x"), WriteProbe::NotNow),
        (
            Value::error("NOPERM x"),
            cannot_tell(CannotTell::NoPermission),
        ),
        (
            Value::error("ERR unknown command"),
            cannot_tell(CannotTell::Other),
        ),
    ] {
        let Reply::WriteProbed(probe) = Expect::WriteProbed.reply(&[value], false) else {
            panic!("a probe");
        };
        assert_eq!(probe, expected);
    }
}

#[test]
fn replies_are_classified() {
    let of = |value| match Expect::Ping.reply(&[value], false) {
        Reply::Ping(ping) => ping,
        other => panic!("{other:?}"),
    };
    assert_eq!(of(Value::simple("PONG")), PingReply::Pong);
    assert_eq!(of(Value::error("LOADING x")), PingReply::Loading);
    assert_eq!(of(Value::error("NOAUTH x")), PingReply::NoAuth);
    assert_eq!(of(Value::error("ERR x")), PingReply::Other);
    assert_eq!(of(Value::error("MISCONF x")), PingReply::Misconf);
    let vote = Value::array([Value::Integer(1), Value::bulk("*"), Value::Integer(4)]);
    let Reply::MasterDown(Some(opinion)) = Expect::MasterDown.reply(&[vote], false) else {
        panic!("an opinion");
    };
    assert!(opinion.down && opinion.leader.is_none() && opinion.leader_epoch.0 == 4);
    let text = "slave0:ip=127.0.0.1,port=1\r\nslave1:ip=some.host,port=2\r\n";
    for (names, count) in [(false, 1), (true, 2)] {
        let Reply::Info(Some(info)) = Expect::Info.reply(&[Value::bulk(text)], names) else {
            panic!("an INFO");
        };
        assert_eq!(info.replicas.len(), count);
    }
}
