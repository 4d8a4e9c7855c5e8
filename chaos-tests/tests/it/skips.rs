//! A test that lacks a program is skipped and says so, unless skips are forbidden.

use std::process::Command;

use codis_bed::need;

/// A blocking and an async test. They need `promtool` and `etcd`.
const TESTS: [&str; 2] = [
    "monitoring::settings_are_valid_and_alerts_fire_when_they_should",
    "released::stored::records_in_etcd_open",
];

/// Runs [`TESTS`] on a machine that has only a server. Returns the exit code and the output.
fn run(no_skips: &str) -> (Option<i32>, String) {
    let dir = tempfile::tempdir().unwrap();
    let server = need::program("redis-server");
    std::os::unix::fs::symlink(server, dir.path().join("redis-server")).unwrap();
    let mut tests = Command::new(std::env::current_exe().unwrap());
    tests.arg("--exact").args(TESTS).env("PATH", dir.path());
    let output = tests.env("CODIS_TEST_NO_SKIPS", no_skips).output().unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    (output.status.code(), text)
}

#[test]
fn a_missing_program_is_named() {
    let (code, text) = run("0");
    assert_eq!(code, Some(0), "{text}");
    for program in ["promtool", "etcd"] {
        let line = format!("SKIPPED: {program} is missing: run `make setup`");
        assert!(text.contains(&line), "{text}");
    }
}

#[test]
fn a_forbidden_skip_is_a_failure() {
    let (code, text) = run("1");
    assert_eq!(code, Some(101), "{text}");
    assert!(text.contains("0 passed; 2 failed"), "{text}");
}
