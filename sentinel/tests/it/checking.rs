//! `--check-config`.

use std::path::Path;
use std::process::Command;

use crate::support::{Certs, Sentinel, free_port, own_host};

/// Returns the exit code and the output.
fn check(dir: &Path, text: &str, options: &[&str]) -> (Option<i32>, String) {
    let file = dir.join("sentinel.conf");
    std::fs::write(&file, text).unwrap();
    let mut command = Command::new(Sentinel::our_program());
    command.arg(&file).arg("--check-config").args(options);
    let output = command.current_dir(dir).output().unwrap();
    assert_eq!(std::fs::read_to_string(file).unwrap(), text);
    assert_eq!(std::fs::read_dir(dir).unwrap().count(), 1);
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    (output.status.code(), text)
}

#[codis_bed::test]
fn a_valid_file_passes_without_its_port_and_its_state() {
    let (dir, certs, host) = (tempfile::tempdir().unwrap(), Certs::new(), own_host());
    let port = free_port(&host);
    let _taken = std::net::TcpListener::bind((host.as_str(), port)).unwrap();
    let text = format!(
        "bind {host}\nport 0\ntls-port {port}\n{}requirepass a\nlogfile log\npidfile pid\n\
         sentinel default-notification-script /bin/true\nsentinel metrics-port {port}\n",
        certs.lines()
    );
    let shipped = include_str!("../../../conf/sentinel.conf");
    let unit = ["--state-dir", "state", "--supervised", "systemd"];
    for (text, options) in [(&*text, &unit[..]), (&text, &[]), (shipped, &[])] {
        let (code, output) = check(dir.path(), text, options);
        assert_eq!(code, Some(0), "{output}");
    }
}

#[codis_bed::test]
fn each_problem_fails_and_all_are_listed_without_passwords() {
    let dir = tempfile::tempdir().unwrap();
    let cases = [
        ("port many", "must be an integer"),
        ("requirepas hunter2", "requirepas"),
        ("sentinel sentinel-psas hunter2", "sentinel-psas"),
        ("masterauth hunter2", "masterauth has no effect"),
        ("maxmemory 1gb", "maxmemory has no effect"),
        ("tls-ciphers DEFAULT", "tls-ciphers is not supported"),
        ("sentinel default-notification-script /none", "`/none`"),
        ("sentinel sentinel-user ana", "without `sentinel sentinel"),
        ("bind localhost", "only IP addresses"),
        ("dir /none", "cannot enter"),
        ("tls-port 1", "tls-cert-file"),
        (
            "requirepass hunter2\nuser default on >other +@all",
            "requirepass has no effect",
        ),
    ];
    let (_, all) = check(dir.path(), &cases.map(|it| it.0).join("\n"), &[]);
    assert!(!all.contains("hunter2"), "{all}");
    for (line, cause) in cases {
        let (code, output) = check(dir.path(), line, &[]);
        assert_eq!(code, Some(1), "{line}");
        assert!(output.contains(cause), "{line}: {output}");
        assert!(all.contains(cause), "{line}: {all}");
    }
    let (code, output) = check(dir.path(), "", &["--hz", "10"]);
    assert_eq!(code, Some(1));
    assert!(output.contains("command line, at line 1"), "{output}");
}
