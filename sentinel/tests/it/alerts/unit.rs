//! The hook as the packages run it: as the default script, with the variables of the unit.

use std::os::unix::fs::PermissionsExt as _;
use std::process::{Command, Output};

use codis_bed::certs::Authority;
use codis_bed::need;

use super::receivers::Receiver;
use super::{hook, run, run_with_mode};
use crate::support::{Sentinel, Server, script, wait_for};

fn text(output: &Output) -> String {
    String::from_utf8([&output.stdout[..], &output.stderr].concat()).unwrap()
}

#[codis_bed::test]
fn a_check_lists_all_problems_and_sends_nothing() {
    let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    listener.set_nonblocking(true).unwrap();
    let at = listener.local_addr().unwrap();
    let valid = format!("slack_url = http://{at}/a\nsentinel = {at}\n");
    let (output, dir) = run(valid.as_bytes(), &["--check"]);
    assert_eq!((output.status.code(), &*text(&output)), (Some(0), ""));
    assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 1);
    let wrong = format!("{valid}mail_too = hunter2\nwait = 99\n");
    let (output, _dir) = run_with_mode(wrong.as_bytes(), &["--check"], 0o644);
    let shown = text(&output);
    assert_eq!(output.status.code(), Some(2));
    for cause in ["line 3: unknown key mail_too", "wait must be", "0640"] {
        assert!(
            shown.contains(cause) && !shown.contains("hunter2"),
            "{shown}"
        );
    }
    assert_eq!(run(b"wait = 5\n", &["--check"]).0.status.code(), Some(2));
    assert!(listener.accept().is_err());
}

#[codis_bed::test]
fn the_default_script_logs_in_with_the_variable_of_the_sentinel() {
    let (http, mut server) = (Receiver::http(), Server::start());
    let dir = tempfile::tempdir().unwrap();
    let [settings, password, program] = ["alerts", "auth", "start"].map(|it| dir.path().join(it));
    let lines = format!("slack_url = http://{}/a\nwait = 1\n", http.addr);
    std::fs::write(&settings, lines).unwrap();
    std::fs::write(&password, "\nsecret\r\n").unwrap();
    let line = format!(
        "CODIS_ALERTS_CONF={} CODIS_SENTINEL_AUTH_FILE={} exec {} \"$@\"",
        settings.display(),
        password.display(),
        Sentinel::our_program().display()
    );
    script(&program, &line);
    let lines = format!(
        "requirepass secret\nsentinel default-notification-script {}\nsentinel monitor m {} 1\n\
         sentinel down-after-milliseconds m 1000\n",
        hook().display(),
        server.words()
    );
    let _sentinel = Sentinel::run_by(&program, &lines);
    server.process.kill();
    let messages = || Vec::from_iter(http.all().into_iter().map(|it| it.body)).join("\n");
    let down = format!("master {}:{} is down", server.host, server.port);
    wait_for("the master was reported", || {
        assert!(!messages().contains("cannot read"), "{}", messages());
        messages().contains(&down)
    });
}

#[codis_bed::test]
fn environment_files_are_read_as_systemd_reads_them() {
    let file = "# A=1\n; don't\nB = a b \nC=\"q\\\"\\$\\n\" 'x\\'\nD=a\\\nb\\\\\"\nE='1\nF=2'\nG=";
    let program = "import sys, json; sys.path.insert(0, sys.argv[1]); import alert_environment; \
                   print(json.dumps(alert_environment.parse(sys.argv[2])))";
    let mut command = Command::new(need::peer("python-3.6"));
    command.args(["-BIS", "-c", program]);
    let output = command.arg(hook().with_file_name("")).arg(file).output();
    let found: serde_json::Value = text(&output.unwrap()).parse().unwrap();
    let expected = serde_json::json!({
        "B": "a b", "C": "q\"$\\nx\\", "D": "ab\\\"", "E": "1\nF=2", "G": ""
    });
    assert_eq!(found, expected);
}

/// A host as `join` leaves it, in namespaces of its own. The folder `$0` becomes `/etc`.
const HOST: &str = r#"
set -eu
ip link set lo up
mount --bind "$0" /etc
cd /etc/codis
as_user='setpriv --reuid=65534 --regid=65534 --clear-groups'
echo 'mail_to = a@example.org
mail_sendmail = /bin/true' >alerts.conf
echo secret >sentinel-auth
echo 'CODIS_TLS_REDIS=on
CODIS_TLS_CA_FILE=/etc/codis/tls/ca.crt
CODIS_TLS_CERT_FILE=/etc/codis/tls/it.crt
CODIS_TLS_KEY_FILE=/etc/codis/tls/it.key' >tls/environment
echo 'CODIS_SENTINEL_AUTH_FILE="/etc/codis/sentinel-auth"' >../default/codis-sentinel
echo 'bind 127.0.0.2 127.0.0.1
port 0
tls-port 26379
tls-cert-file /etc/codis/tls/it.crt
tls-key-file /etc/codis/tls/it.key
tls-ca-cert-file /etc/codis/tls/ca.crt
requirepass secret
sentinel metrics-port 9355
sentinel monitor m 127.0.0.1 1 2
sentinel default-notification-script /bin/true' >sentinel.conf
mkdir state
chown 65534 state
chmod -R a+rX /etc
: >log
(
    set -a
    . ./tls/environment
    . ../default/codis-sentinel
    exec $as_user ./codis-sentinel /etc/codis/sentinel.conf --state-dir state
) >log &
until grep -q '+monitor' log; do kill -0 $!; sleep 0.1; done
try() { $as_user env "$@" scripts/codis-alert --test && echo 'code 0' || echo "code $?"; }
try
try CODIS_SENTINEL_AUTH=wrong
chmod 600 ../default/codis-sentinel
try
echo >../default/codis-sentinel
chmod 644 ../default/codis-sentinel
try
"#;

#[codis_bed::test]
fn a_manual_test_logs_in_at_the_sentinel_of_the_host() {
    need::mounts();
    need::program("ip");
    let (dir, authority) = (tempfile::tempdir().unwrap(), Authority::new());
    let issued = authority.issue("it", &["127.0.0.1"]);
    let codis = dir.path().join("codis");
    for folder in ["default", "codis/tls", "codis/scripts"] {
        std::fs::create_dir_all(dir.path().join(folder)).unwrap();
    }
    let scripts = std::fs::read_dir(hook().with_file_name("")).unwrap();
    let scripts = scripts.map(|it| (it.unwrap().path(), "scripts"));
    let certs = [authority.ca_file(), issued.cert, issued.key].map(|it| (it, "tls"));
    let files = scripts.chain(certs).chain([(Sentinel::our_program(), "")]);
    for (file, folder) in files.filter(|it| it.0.is_file()) {
        std::fs::copy(&file, codis.join(folder).join(file.file_name().unwrap())).unwrap();
    }
    std::fs::set_permissions(dir.path(), std::fs::Permissions::from_mode(0o755)).unwrap();
    let mut command = Command::new("unshare");
    command.args(["--net", "--pid", "--kill-child", "--mount-proc"]);
    command.args(["sh", "-c", HOST]).arg(dir.path());
    let shown = text(&command.output().unwrap());
    let runs = Vec::from_iter(shown.split("mail: sent\n").skip(1));
    let well = ":26379: 1 masters, 0 other sentinels\ncode 0\n";
    assert_eq!(runs.len(), 4, "{shown}");
    assert!(
        runs[0].ends_with(well) && runs[2].ends_with(well),
        "{shown}"
    );
    for (run, cause) in [(runs[1], "WRONGPASS"), (runs[3], "NOAUTH")] {
        assert!(run.contains(cause) && run.ends_with("code 2\n"), "{shown}");
    }
}
