//! `codis-drill run` with several faults at once, on isolated hosts.

use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use codis_bed::skip;
use codis_cluster::hosts;
use codis_scenarios::combined::pairs;

use crate::cluster::ONE_AT_A_TIME;

const DRILL: &str = env!("CARGO_BIN_EXE_codis-drill");

fn drill(state: &Path, line: &str) -> Command {
    let mut command = Command::new(DRILL);
    command.args(line.split(' ')).arg("--state").arg(state);
    command
}

fn can_run() -> bool {
    let checked = hosts::check();
    checked.map_err(|why| skip(&format!("{why:#}"))).is_ok()
}

/// The contents of `/proc/PID/{file}` that mention `state`.
fn mentions(file: &str, state: &Path) -> Vec<String> {
    let processes = std::fs::read_dir("/proc").unwrap().flatten();
    let texts = processes.filter_map(|it| std::fs::read_to_string(it.path().join(file)).ok());
    let state = state.to_str().unwrap();
    texts.filter(|text| text.contains(state)).collect()
}

fn wait_for(what: &str, is_so: impl Fn() -> bool) {
    let deadline = Instant::now() + Duration::from_secs(120);
    while !is_so() {
        assert!(Instant::now() < deadline, "not in time: {what}");
        std::thread::sleep(Duration::from_millis(100));
    }
}

#[codis_bed::test]
fn some_seeds_and_scenarios_pass() {
    // `make drills` runs all of them.
    pass_side_by_side(["run pairs --seed 1", "run proxy-restart-in-minority"]);
}

#[codis_bed::test]
fn a_late_order_to_a_reelected_master_loses_nothing() {
    pass_side_by_side(["run switchover-demotion-cut-off"]);
}

fn pass_side_by_side<const N: usize>(lines: [&str; N]) {
    if !can_run() {
        return;
    }
    let _turn = ONE_AT_A_TIME.blocking_lock();
    let runs = lines.map(|line| {
        let state = tempfile::tempdir().unwrap();
        let run = drill(state.path(), line).stdout(Stdio::piped()).spawn();
        (state, run.unwrap())
    });
    for (_state, run) in runs {
        let output = run.wait_with_output().unwrap();
        let text = String::from_utf8_lossy(&output.stdout);
        assert!(
            output.status.success() && text.ends_with("PASS\n"),
            "{text}"
        );
    }
}

#[codis_bed::test]
fn a_drill_that_is_killed_while_a_disk_is_frozen_leaves_nothing() {
    if !can_run() {
        return;
    }
    let _turn = ONE_AT_A_TIME.blocking_lock();
    let state = tempfile::tempdir().unwrap();
    let state = state.path();
    let seed = (1..).find(|seed| pairs(*seed).about.starts_with("stall"));
    let line = format!("run pairs --write-ack 0 --seed {}", seed.unwrap());
    let mut run = drill(state, &line).spawn().unwrap();
    let is_stalled = || mentions("cmdline", state).concat().contains("fsfreeze");
    wait_for("the disk stalls", is_stalled);
    assert!(!mentions("mountinfo", state).is_empty());
    run.kill().unwrap();
    run.wait().unwrap();
    // Every process of the run is in its mount namespace, which ends with the last of them.
    let has_ended = || mentions("mountinfo", state).is_empty();
    wait_for("all processes end", has_ended);
}

#[codis_bed::test]
fn without_root_it_says_so_and_exits_with_2() {
    let mut command = drill(Path::new("unused"), "run pairs");
    if rustix::process::geteuid().is_root() {
        // By its own directory: another user may not search the ones above.
        command = Command::new("setpriv");
        command.current_dir(Path::new(DRILL).parent().unwrap());
        command.args(["--reuid=65534", "./codis-drill", "run", "pairs"]);
    }
    let output = command.output().unwrap();
    let text = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(2), "{text}");
    assert!(text.contains("needs root"), "{text}");
}
