//! The rules apply on every path that a request can take.

use super::*;
use crate::harness::key_on;

const APP: &str = "user app on >pw ~k:* &news:* +@all -incr";

#[codis_bed::test]
fn no_part_of_a_refused_request_runs() {
    let product = WithUsers::start(APP);
    let (mut admin, mut app) = (product.login("admin"), product.login("app"));
    let (a, b) = (key_on(0, 2, 0), key_on(1, 2, 0));
    expect(&mut admin, &[("SET other secret", "OK")]);
    expect(&mut app, &[(&format!("MSET {a} 1 {b} 2"), "OK")]);
    for line in [
        "GET other",
        "MGET A other",
        "MSET A 8 B 9 other 7",
        "DEL A B other",
        "BLPOP k:list other 0",
        "XREAD BLOCK 0 STREAMS other $",
        "SUNIONSTORE A B other",
        "COPY other A REPLACE",
        "SORT k:list STORE other",
        "WATCH other",
        "OBJECT ENCODING other",
        "SLOTSRESTORE other 0 x",
    ] {
        let word = |word| match word {
            "A" => a.as_str(),
            "B" => b.as_str(),
            word => word,
        };
        let args: Vec<&str> = line.split(' ').map(word).collect();
        assert_eq!(app.text(&args), NO_KEY, "{line}");
    }
    let steps = [
        (
            "INCR k:n",
            "-NOPERM User app has no permissions to run the 'incr' command",
        ),
        ("SORT k:list GET oth*", "-ERR GET option of SORT denied..."),
        (
            "GET k:n other",
            "-ERR wrong number of arguments for 'get'...",
        ),
        ("PUBLISH other m", NO_CHANNEL),
        ("SPUBLISH other m", NO_CHANNEL),
        ("SUBSCRIBE news:1 other", NO_CHANNEL),
        ("PSUBSCRIBE *", NO_CHANNEL),
        ("PUBLISH news:1 m", "0"),
    ];
    expect(&mut app, &steps);
    app.send_raw(b"get \"oth\\x65r\"\r\n");
    assert_eq!(app.read().text(), NO_KEY);
    expect(
        &mut admin,
        &[(&format!("MGET {a} {b} other"), "1 2 secret")],
    );
}

#[codis_bed::test]
fn a_transaction_is_checked_when_queued_and_after_a_reload() {
    let product = WithUsers::start(APP);
    let mut app = product.login("app");
    let begin = [("MULTI", "OK"), ("SET k:{1} v", "QUEUED")];
    expect(&mut app, &begin);
    let aborted = "-EXECABORT Transaction discarded because of previous errors.";
    expect(&mut app, &[("GET other", NO_KEY), ("EXEC", aborted)]);

    expect(&mut app, &begin);
    expect(&mut app, &[("DEL k:{1}:2", "QUEUED")]);
    product.load(&format!("{APP} -del"));
    let changed = "-EXECABORT Transaction discarded because of: NOPERM ACLs rules changed...";
    expect(&mut app, &[("EXEC", changed), ("GET k:{1}", "(nil)")]);

    expect(&mut app, &begin);
    product.load(&format!("{APP} -exec"));
    let denied = "-EXECABORT Transaction discarded because of: NOPERM User app has no...";
    expect(&mut app, &[("EXEC", denied), ("GET k:{1}", "(nil)")]);

    expect(&mut app, &begin);
    product.load(APP);
    expect(&mut app, &[("ACL WHOAMI", "QUEUED"), ("EXEC", "OK app")]);
}

#[codis_bed::test]
fn a_user_stays_in_its_databases() {
    let settings = Settings {
        proxy_allow_flush: true,
        proxy_pinned_addr: "127.0.0.1:0".to_owned(),
        proxy_pinned_database: PINNED,
        ..settings()
    };
    let users = "user app on >pw ~* +@all db=1,3\nuser zero on >pw ~* +@all db=0";
    let product = WithUsers::with(settings, users);
    let steps = [
        ("GET k", NO_DATABASE),
        ("KEYS *", NO_DATABASE),
        ("FLUSHDB", NO_DATABASE),
        ("SELECT 2", NO_DATABASE),
        ("SELECT +2", NO_DATABASE),
        ("SELECT 1", "OK"),
        ("SET k v", "OK"),
        ("MOVE k 2", NO_DATABASE),
        ("COPY k k DB 2", NO_DATABASE),
        ("SWAPDB 3 2", NO_DATABASE),
        ("FLUSHALL", NO_DATABASE),
        ("MULTI", "OK"),
        ("SELECT 0", NO_DATABASE),
        ("DISCARD", "OK"),
        ("GET k", "v"),
    ];
    expect(&mut product.login("app"), &steps);

    let addr = product.proxy.proxy().pinned_addr.as_ref().unwrap();
    let steps = [
        ("AUTH zero pw", "OK"),
        ("GET k", NO_DATABASE),
        ("SELECT 0", NO_DATABASE),
        ("AUTH app pw", "OK"),
        ("SELECT 0", "OK"),
        ("GET k", "(nil)"),
    ];
    expect(&mut Client::connect(&addr.to_string()), &steps);
}

#[codis_bed::test]
fn scripts_need_all_rights_or_trust() {
    let settings = Settings {
        proxy_acl_script_users: "other, worker".to_owned(),
        ..settings()
    };
    let users = format!("{APP}\nuser worker on >pw ~k:* +@all -fcall");
    let product = WithUsers::with(settings, &users);
    let script = "return(redis.call('set',KEYS[1],1))";
    let mut app = product.login("app");
    for name in ["EVAL", "EVAL_RO", "EVALSHA", "FCALL", "FCALL_RO"] {
        let reply = run(&mut app, &format!("{name} {script} 1 k:1"));
        assert!(reply.starts_with("-NOPERM "), "{reply}");
        assert!(
            reply.ends_with("add it to proxy_acl_script_users"),
            "{reply}"
        );
    }
    let mut worker = product.login("worker");
    expect(&mut worker, &[("GET k:1", "(nil)")]);
    expect(&mut worker, &[(&format!("EVAL {script} 1 k:1"), "OK")]);
    expect(&mut worker, &[(&format!("EVAL {script} 1 j"), NO_KEY)]);
    let denied = "-NOPERM User worker has no permissions to run the 'fcall' command";
    expect(&mut worker, &[("FCALL f 1 k:1", denied)]);

    product.load("user app on >pw ~* &* +@all -acl");
    expect(&mut app, &[(&format!("EVAL {script} 1 j"), "OK")]);
}
