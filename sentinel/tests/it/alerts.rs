//! The alert hook in `conf/scripts`: each incident causes one message, which every receiver gets.
//! These tests need python3.

mod receivers;
mod unit;

use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use codis_bed::need;
use tempfile::TempDir;

use crate::support::{Kind, Quorum, Sentinel, Server, free_port, own_host, script, show, wait_for};
use receivers::Receiver;

fn hook() -> PathBuf {
    need::file("/usr/bin/python3");
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap();
    root.join("conf/scripts/codis-alert")
}

/// Runs the hook as a sentinel does, with these settings.
fn run(settings: &[u8], args: &[&str]) -> (Output, TempDir) {
    run_with_mode(settings, args, 0o600)
}

fn run_with_mode(settings: &[u8], args: &[&str], mode: u32) -> (Output, TempDir) {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("alerts.conf");
    std::fs::write(&path, settings).unwrap();
    let private = std::fs::Permissions::from_mode(mode);
    std::fs::set_permissions(&path, private).unwrap();
    // The oldest Python that a supported host has.
    let mut command = Command::new(need::peer("python-3.6"));
    command.arg("-IS").arg(hook());
    command.args(args).env("CODIS_ALERTS_CONF", &path);
    let output = command.current_dir(dir.path()).output().unwrap();
    (output, dir)
}

/// Starts a sentinel whose master has a notification script.
fn sentinel(server: &Server, lines: &str) -> Sentinel {
    Sentinel::ours(&format!(
        "sentinel monitor m {} 1\nsentinel notification-script m /bin/true\n{lines}",
        server.words()
    ))
}

/// Runs `--test` with a sentinel and these settings. Returns its output and exit code.
fn test_message(sentinel: &Sentinel, lines: &str) -> (String, Option<i32>) {
    let at = format!("sentinel = {}:{}\n", sentinel.host, sentinel.port);
    let (output, _dir) = run(format!("{at}{lines}").as_bytes(), &["--test"]);
    let text = [output.stdout, output.stderr].concat();
    (String::from_utf8(text).unwrap(), output.status.code())
}

/// `--test` reaches each receiver in its own format, and leaves no alert firing.
#[codis_bed::test]
fn every_receiver_gets_the_test_message() {
    let server = Server::start();
    let sentinel = sentinel(&server, "");
    let (http, smtp) = (Receiver::http(), Receiver::smtp());
    let url = format!("http://{}", http.addr);
    let settings = format!(
        "mail_to = a@example.org, b@example.org\nmail_smtp = {}\nmail_smtp_user = me\n\
         mail_smtp_password = secret\nmail_smtp_security = none\nwebhook_url = {url}/hook\n\
         webhook_authorization = Bearer t0ken\nslack_url = {url}/slack\npagerduty_key = k3y\n\
         pagerduty_url = {url}/pager\nalertmanager_url = {url}\n",
        smtp.addr
    );
    let (text, code) = test_message(&sentinel, &settings);
    assert_eq!(code, Some(0), "{text}");
    assert_eq!(text.matches(": sent\n").count(), 5, "{text}");
    assert!(text.contains("1 masters, 0 other sentinels"), "{text}");

    let mail = &smtp.all()[0];
    // The login is base64 of an empty identity, the user and the password, separated by NUL bytes.
    assert!(mail.path.contains("AG1lAHNlY3JldA=="), "{}", mail.path);
    assert!(mail.path.contains("<a@example.org>") && mail.path.contains("<b@example.org>"));
    assert!(mail.head.contains("Subject: [codis] Test message"));
    assert!(mail.body.starts_with("Test message"), "{}", mail.body);

    let hook = &http.at("/hook")[0];
    assert!(hook.head.contains("Authorization: Bearer t0ken"));
    assert_eq!(hook.json()["alerts"][0]["status"], "problem");
    let slack = http.at("/slack")[0].json();
    assert!(slack["text"].as_str().unwrap().starts_with("Test message"));

    let pager: Vec<_> = http.at("/pager").iter().map(|one| one.json()).collect();
    assert_eq!(pager.len(), 2);
    assert_eq!(pager[0]["event_action"], "trigger");
    assert_eq!(pager[1]["event_action"], "resolve");
    assert_eq!(pager[0]["dedup_key"], pager[1]["dedup_key"]);
    assert_eq!(pager[0]["routing_key"], "k3y");
    assert_eq!(pager[0]["payload"]["severity"], "warning");

    let alerts: Vec<_> = http.at("/api/v2/alerts").iter().map(|o| o.json()).collect();
    assert_eq!(alerts.len(), 2);
    let (begin, end) = (&alerts[0][0], &alerts[1][0]);
    assert_eq!(begin["labels"], end["labels"]);
    // Timestamps with the same format and zone can be compared as text.
    let time = |alert: &serde_json::Value, name: &str| alert[name].as_str().unwrap().to_owned();
    assert!(time(begin, "endsAt") > time(begin, "startsAt"));
    assert!(time(end, "endsAt") < time(begin, "endsAt"));
}

/// The sendmail program gets the mail on standard input, and its recipients not as arguments.
#[codis_bed::test]
fn the_sendmail_program_gets_the_mail() {
    let server = Server::start();
    let sentinel = sentinel(&server, "");
    let dir = tempfile::tempdir().unwrap();
    let (program, out) = (dir.path().join("sendmail"), dir.path().join("out"));
    script(
        &program,
        &format!("{{ echo \"$@\"; cat; }} > {}", out.display()),
    );
    let settings = format!(
        "mail_to=a@example.org\nmail_sendmail={}\n",
        program.display()
    );
    let (text, code) = test_message(&sentinel, &settings);
    assert_eq!(code, Some(0), "{text}");
    let mail = std::fs::read_to_string(&out).unwrap();
    assert!(mail.starts_with("-i -t\n"), "{mail}");
    assert!(mail.contains("\nTo: a@example.org\n"), "{mail}");

    script(&program, "cat >/dev/null; exit 75");
    let (text, code) = test_message(&sentinel, &settings);
    assert_eq!(code, Some(1), "{text}");
}

/// Exit code 1 makes a sentinel retry; 2 does not, because a retry would fail too.
#[codis_bed::test]
fn exit_codes_say_whether_another_run_helps() {
    let server = Server::start();
    let sentinel = sentinel(&server, "");
    let http = Receiver::http();
    let host = own_host();
    let closed = free_port(&host);
    let cases = [
        (format!("slack_url = http://{}/200", http.addr), 0),
        (format!("slack_url = http://{}/503", http.addr), 1),
        (format!("slack_url = http://{}/429", http.addr), 1),
        (format!("slack_url = http://{}/404", http.addr), 2),
        (format!("slack_url = http://{}/302", http.addr), 2),
        (format!("slack_url = http://{host}:{closed}/"), 1),
        (
            "mail_to = a@example.org\nmail_sendmail = /missing".to_owned(),
            2,
        ),
        ("slack_url = ftp://example.org/".to_owned(), 2),
        ("wait = 3".to_owned(), 2),
    ];
    for (lines, expected) in cases {
        let (text, code) = test_message(&sentinel, &lines);
        assert_eq!(code, Some(expected), "{lines}: {text}");
        // The Slack URL is a secret.
        assert!(!text.contains("slack_url = "), "{text}");
    }
    assert_eq!(run(b"", &["one"]).0.status.code(), Some(2));
    let open = format!("slack_url = http://{}/200", http.addr);
    let (output, _dir) = run_with_mode(open.as_bytes(), &["--test"], 0o644);
    assert_eq!(output.status.code(), Some(2));
    let text = String::from_utf8(output.stdout).unwrap();
    assert!(
        text.contains("every user of this host can read the passwords"),
        "{text}"
    );
}

/// A settings file is accepted in the forms in which editors save it.
#[codis_bed::test]
fn settings_are_read_as_people_save_them() {
    let server = Server::start();
    let sentinel = sentinel(&server, "");
    let http = Receiver::http();
    let at = format!("{}:{}", sentinel.host, sentinel.port);
    let plain = format!("sentinel = {at}\nslack_url = http://{}/a#b\n", http.addr);
    let forms: Vec<Vec<u8>> = vec![
        plain.clone().into(),
        plain.replace('\n', "\r\n").into(),
        format!("\u{feff}{plain}").into(),
        plain
            .replace(" = ", "=")
            .replace("slack", "export SLACK")
            .into(),
        plain
            .replace(" = ", " : ")
            .replace("#b", "#b  # ours")
            .into(),
        plain
            .replace(" = ", "=\"")
            .replace('\n', "\" ; ours\n")
            .replace(" ; ours", "")
            .into(),
        plain
            .replace(" = ", " = \u{201c}")
            .replace('\n', "\u{201d}\n")
            .into(),
        plain.replace("slack_url", "[Slack]\n  URL").into(),
    ];
    for (number, form) in forms.iter().enumerate() {
        let (output, _dir) = run(form, &["--test"]);
        assert_eq!(output.status.code(), Some(0), "form {number}: {output:?}");
        assert_eq!(http.all().len(), number + 1, "form {number}");
    }
    let (text, code) = test_message(&sentinel, &plain.replace("slack_url", "slak_url"));
    assert_eq!(code, Some(2));
    assert!(
        text.contains("unknown key slak_url; did you mean slack_url?"),
        "{text}"
    );
}

/// The message is sent even if the sentinel cannot be queried, and event text never reaches a
/// shell.
#[codis_bed::test]
fn an_event_is_passed_on_as_it_is_if_the_sentinel_cannot_be_read() {
    let server = Server::start();
    let sentinel = sentinel(&server, "requirepass secret\n");
    let http = Receiver::http();
    let settings = format!(
        "sentinel = {}:{}\nslack_url = http://{}/a\nwait = 1\n",
        sentinel.host, sentinel.port, http.addr
    );
    let event = "m $(touch made) `touch made` \"'\\ \u{e9}\n; touch made";
    let (output, dir) = run(settings.as_bytes(), &["+switch-master", event]);
    assert_eq!(output.status.code(), Some(0), "{output:?}");
    let text = http.all()[0].json()["text"].as_str().unwrap().to_owned();
    let shown = event.replace('\n', " ");
    assert!(
        text.starts_with(&format!("+switch-master {shown} (event")),
        "{text}"
    );
    assert!(text.contains("NOAUTH"), "{text}");
    assert!(!dir.path().join("made").exists());
}

/// Which sentinel sends, and what is merged: see `alerts/rules.py`.
#[codis_bed::test]
fn one_sentinel_sends_and_storms_are_merged() {
    run_python("rules.py");
}

#[codis_bed::test]
fn senders_cope_with_clocks_refused_recipients_and_private_authorities() {
    run_python("senders.py");
}

fn run_python(name: &str) {
    let tests = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/it/alerts");
    let output = Command::new("/usr/bin/python3")
        .arg(tests.join(name))
        .arg(hook().parent().unwrap())
        .output()
        .unwrap();
    let text = String::from_utf8(output.stderr).unwrap();
    assert!(output.status.success() && text.contains("Ran "), "{text}");
}

/// Returns the sentences received so far, except two that are optional:
/// - A sentinel that returns may report the end of an incident again (docs/reference/alerts.md).
/// - Stock sentinels that all voted for themselves replace a master half a minute later, and until
///   then it is reported as down.
fn sentences(http: &Receiver, kind: Kind) -> Vec<String> {
    let mut sentences: Vec<String> = Vec::new();
    for message in http.all() {
        let text = message.json()["text"].as_str().unwrap().to_owned();
        for line in text.lines() {
            let is_repeated =
                line.contains(" is up again") && sentences.iter().any(|known| known == line);
            let is_late = kind == Kind::Stock && line.contains(" no replica has replaced it");
            if !is_repeated && !is_late {
                sentences.push(line.to_owned());
            }
        }
    }
    sentences
}

fn wait_for_scripts(quorum: &Quorum) {
    for sentinel in &quorum.sentinels {
        wait_for("all scripts have ended", || {
            show(&sentinel.call("SENTINEL PENDING-SCRIPTS")) == "[]"
        });
    }
}

/// A master is killed, then a sentinel, and both return. Each incident causes one sentence when it
/// starts and one when it ends.
fn one_message_for_one_incident(kind: Kind) {
    let http = Receiver::http();
    let dir = tempfile::tempdir().unwrap();
    let (settings, program) = (dir.path().join("alerts.conf"), dir.path().join("hook"));
    let text = format!("slack_url = http://{}/a\nwait = 6\n", http.addr);
    std::fs::write(&settings, text).unwrap();
    let line = format!(
        "CODIS_ALERTS_CONF={} exec {} \"$@\"",
        settings.display(),
        hook().display()
    );
    script(&program, &line);
    let lines = format!(
        "sentinel notification-script m {0}\nsentinel client-reconfig-script m {0}\n",
        program.display()
    );
    // Two stock sentinels can lead in consecutive epochs, and then promote different replicas.
    let replicas = if kind == Kind::Stock { 1 } else { 2 };
    let mut quorum = Quorum::start(&[kind; 3], replicas, &lines);
    let colon = |words: String| words.replace(' ', ":");
    let old = colon(quorum.servers[0].words());

    quorum.servers[0].process.kill();
    let (new, _) = quorum.wait_for_switch(0);
    let new = colon(quorum.servers[new].words());
    wait_for("the failover was reported", || {
        !sentences(&http, kind).is_empty()
    });
    // If the reporting sentinel dies before another has checked, the other reports it too.
    wait_for_scripts(&quorum);
    quorum.sentinels[2].process.kill();
    wait_for("the dead sentinel was reported", || {
        sentences(&http, kind).len() > 1
    });
    quorum.servers[0].restart();
    wait_for("the server was reported as up", || {
        sentences(&http, kind).len() > 2
    });
    quorum.sentinels[2].restart();
    wait_for("the sentinel was reported as up", || {
        sentences(&http, kind).len() > 3
    });
    wait_for_scripts(&quorum);

    let peer = format!(
        "sentinel {}:{}",
        quorum.sentinels[2].host, quorum.sentinels[2].port
    );
    let expected = [
        format!("m: master {old} failed and {new} has replaced it; reads and writes work again"),
        format!("{peer} is down; 2 of 3 are up and can replace a master"),
        format!("m: {old} is up again as a replica of {new}"),
        format!("{peer} is up again; 3 of 3 are up"),
    ];
    let got = sentences(&http, kind);
    assert_eq!(got.len(), expected.len(), "{got:#?}");
    for (got, expected) in got.iter().zip(&expected) {
        assert!(got.starts_with(expected), "{got} is not {expected}");
    }
}

#[codis_bed::test]
fn one_message_for_one_incident_of_our_sentinels() {
    one_message_for_one_incident(Kind::Ours);
}

#[codis_bed::test]
fn one_message_for_one_incident_of_stock_sentinels() {
    one_message_for_one_incident(Kind::Stock);
}
