//! Scripts triggered by real events.

use crate::support::{Kind, Quorum, Sentinel, Server, script, show, wait_for};

/// The notification script gets the name and payload of every warning. The reconfig script runs
/// once per switch on each sentinel, as leader on one of them.
#[codis_bed::test]
fn scripts_run_with_the_arguments_of_the_event() {
    let dir = tempfile::tempdir().unwrap();
    let (notify, reconfig) = (dir.path().join("notify.sh"), dir.path().join("reconfig.sh"));
    let calls = dir.path().join("calls");
    // Write the line at once: the scripts of three sentinels append to the file concurrently.
    let body = format!(
        "line=$(basename \"$0\")$(printf ' [%s]' \"$@\")\nprintf '%s\\n' \"$line\" >> {}",
        calls.display()
    );
    script(&notify, &body);
    script(&reconfig, &body);
    let lines = format!(
        "sentinel notification-script m {}\nsentinel client-reconfig-script m {}\n",
        notify.display(),
        reconfig.display()
    );
    let mut quorum = Quorum::start(&[Kind::Ours; 3], 1, &lines);
    let old = quorum.servers[0].words();
    quorum.servers[0].process.kill();
    let (new, _) = quorum.wait_for_switch(0);
    let bracketed = |server: &Server| format!("[{}] [{}]", server.host, server.port);
    let (from, to) = (
        bracketed(&quorum.servers[0]),
        bracketed(&quorum.servers[new]),
    );
    let expected = |role: &str| format!("reconfig.sh [m] [{role}] [start] {from} {to}");
    let text = || std::fs::read_to_string(&calls).unwrap_or_default();
    let count = |line: &str| text().lines().filter(|l| *l == line).count();
    wait_for("the reconfig script has run on all", || {
        count(&expected("leader")) == 1 && count(&expected("observer")) == 2
    });
    let sdown = format!("notify.sh [+sdown] [master m {old}]");
    wait_for("the notification script has run on a majority", || {
        count(&sdown) >= 2
    });
    let switch = format!(
        "notify.sh [+switch-master] [m {old} {}]",
        quorum.servers[new].words()
    );
    wait_for("the switch was notified by all", || count(&switch) == 3);
}

/// Starts a sentinel with the masters `m` and `own`, and then without the default script.
fn default_script_follows_the_file(start: fn(&str) -> Sentinel) {
    let (dir, server) = (tempfile::tempdir().unwrap(), Server::start());
    let [default, own, calls] = ["my default", "own", "calls"].map(|it| dir.path().join(it));
    let body = format!("echo \"${{0##*/}} $1 $2\" >> {}", calls.display());
    script(&default, &body);
    script(&own, &body);
    let (at, path) = (server.words(), default.display().to_string());
    let mut sentinel = start(&format!(
        "sentinel default-notification-script \"{path}\"\nsentinel monitor m {at} 2\n\
         sentinel monitor own {at} 2\nsentinel notification-script own {}\n",
        own.display()
    ));
    let count = |start: &str| {
        let text = std::fs::read_to_string(&calls).unwrap_or_default();
        text.lines().filter(|it| it.starts_with(start)).count()
    };
    sentinel.call(&format!("SENTINEL MONITOR later {at} 2"));
    for starts in 1..=2 {
        wait_for("each master has run its script", || {
            count("my default +monitor master m ") == starts
                && count("my default +monitor master later ") == starts
                && count("own +monitor master own ") == starts
        });
        assert_eq!(sentinel.master_field("default-notification-script"), path);
        assert_eq!(sentinel.master_field("notification-script"), "");
        for command in ["SENTINEL SET m", "SENTINEL CONFIG SET"] {
            let reply = sentinel.call(&format!("{command} default-notification-script /bin/sh"));
            assert!(reply.as_error().is_some(), "{command}");
        }
        assert_eq!(show(&sentinel.call("SENTINEL FLUSHCONFIG")), "+OK");
        sentinel.process.kill();
        if starts == 2 {
            let text = sentinel.config();
            let kept = text.lines().filter(|it| !it.contains("default-notif"));
            let text = Vec::from_iter(kept).join("\n") + "\n";
            std::fs::write(sentinel.dir.path().join("sentinel.conf"), text).unwrap();
        }
        sentinel.restart();
    }
    wait_for("the own script has run again", || count("own +mon") == 3);
    assert_eq!(sentinel.master_field("default-notification-script"), "");
    assert_eq!(count("my default +monitor"), 4);
}

#[codis_bed::test]
fn the_default_script_follows_a_rewritten_file() {
    default_script_follows_the_file(Sentinel::ours);
}

#[codis_bed::test]
fn the_default_script_follows_the_file_beside_a_state_directory() {
    default_script_follows_the_file(Sentinel::ours_with_state_dir);
}

#[codis_bed::test]
fn the_default_script_survives_a_stock_sentinel() {
    let mut sentinel = Sentinel::ours("sentinel default-notification-script /bin/true\n");
    for program in ["redis-sentinel".into(), Sentinel::our_program()] {
        assert_eq!(show(&sentinel.call("SENTINEL FLUSHCONFIG")), "+OK");
        let line = "\n# codis-ha default-notification-script /bin/true\n";
        assert_eq!(sentinel.config().matches(line).count(), 1);
        sentinel.process.kill();
        sentinel.restart_as(program);
    }
}
