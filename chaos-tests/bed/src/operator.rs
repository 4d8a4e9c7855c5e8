//! What an operator does: reads the status, an alert or a finding, and runs the command in it.

use std::collections::BTreeMap;
use std::process::{Command, Output};

use codis_core::api::Finding;
use codis_core::model::SlotAction;
use serde::de::DeserializeOwned;

use crate::product::{Dashboard, figure, redis_call, until};
use crate::tool::{admin_with, refusal, stderr, stdout};

const RULES: &str = include_str!("../../../conf/prometheus/codis.rules.yml");
/// These need a booted system with the units installed, so they are not run here.
const NEED_SYSTEMD: [&str; 2] = ["systemctl ", "journalctl "];
/// Parts of commands that belong to an installed system. A test must replace them with its own.
const INSTALLED: [&str; 4] = ["{{", ":11080", "26379", "/var/"];

/// Placeholders and their values.
pub type Values<'a> = &'a [(&'a str, &'a str)];

/// The commands of an alert that have not been run yet. None may be left when it is dropped.
pub struct Alert(Vec<String>);

impl Alert {
    pub fn new(name: &str) -> Self {
        let commands = alerts().remove(name).unwrap();
        assert!(!commands.is_empty(), "{name} has no command");
        Self(commands)
    }

    /// Runs the first remaining command that contains `word`; returns stdout and stderr.
    pub fn run(&mut self, board: &Dashboard, word: &str, values: Values<'_>) -> String {
        shown(board, &self.take(word, values), values)
    }

    /// Returns that command for the caller to run.
    pub fn take(&mut self, word: &str, values: Values<'_>) -> String {
        let at = self.0.iter().position(|it| it.contains(word));
        let command = self
            .0
            .remove(at.unwrap_or_else(|| panic!("no {word} in {:?}", self.0)));
        for part in INSTALLED.iter().filter(|part| command.contains(*part)) {
            let is_replaced = values.iter().any(|(name, _)| name.contains(part));
            assert!(is_replaced, "no value for {part} in {command}");
        }
        command
    }

    /// Repeats the first remaining command that contains `word` until its output has `text`.
    pub async fn until_shows(&mut self, board: &Dashboard, word: &str, text: &str) {
        let command = self.0.iter().find(|it| it.contains(word)).unwrap();
        until(text, async || shown(board, command, &[]).contains(text)).await;
        self.run(board, word, &[]);
    }
}

impl Drop for Alert {
    fn drop(&mut self) {
        if !std::thread::panicking() {
            assert!(self.0.is_empty(), "not run: {:?}", self.0);
        }
    }
}

/// Returns the commands in the description of each alert.
pub fn alerts() -> BTreeMap<&'static str, Vec<String>> {
    let parse = |alert: &'static str| {
        let (_, description) = alert.split_once("description:").unwrap();
        let quoted = description.split('`').skip(1).step_by(2);
        let commands = quoted
            .map(|it| it.split_whitespace().collect::<Vec<_>>().join(" "))
            .filter(|it| it.contains(' ') && !NEED_SYSTEMD.iter().any(|p| it.starts_with(p)));
        (alert.lines().next().unwrap(), commands.collect())
    };
    RULES.split("- alert: ").skip(1).map(parse).collect()
}

/// Runs all commands of an alert in order; returns their output.
pub fn follow_alert(board: &Dashboard, name: &str, values: Values<'_>) -> String {
    let mut alert = Alert::new(name);
    let count = alert.0.len();
    (0..count).map(|_| alert.run(board, "", values)).collect()
}

/// Waits for a finding and runs its command; returns the output.
pub async fn follow_finding(board: &Dashboard, code: &str, values: Values<'_>) -> String {
    shown(board, &board.finding(code).await.command, values)
}

/// Waits until `--group-status` mentions `text`, and returns its notes.
pub async fn notes_with(board: &Dashboard, text: &str) -> String {
    let mut notes = String::new();
    until(text, async || {
        notes = stderr(&admin_with(&board.addr, &["--group-status"]));
        notes.contains(text)
    })
    .await;
    notes
}

/// Waits until a note of `--group-status` mentions `text`, and returns the commands in that line.
pub async fn advised(board: &Dashboard, text: &str) -> Vec<String> {
    let notes = notes_with(board, text).await;
    let line = notes.lines().find(|line| line.contains(text)).unwrap();
    let found = commands(line, "codis-admin ").into_iter();
    found.map(str::to_owned).collect()
}

pub async fn until_gone(board: &Dashboard, text: &str) {
    until(&format!("{text} is gone"), async || {
        !stderr(&admin_with(&board.addr, &["--group-status"])).contains(text)
    })
    .await;
}

pub async fn until_figure(addr: &str, series: &str, value: f64) {
    until(series, async || figure(addr, series).await == Some(value)).await;
}

/// Waits until the proxy at `data` accepts writes to the slot of `key`, and then writes it once.
pub async fn until_writes(data: &str, key: &str) {
    // Only a write shows that writes are accepted. This one changes nothing.
    let absent = format!("{{{key}}}absent");
    until("writes are accepted", async || {
        redis_call(data, &["SET", &absent, "v", "XX"]).await.is_ok()
    })
    .await;
    redis_call(data, &["SET", key, "v"]).await.unwrap();
}

/// Returns the commands in `text` that start with `start` and end at a bracket or a backtick.
pub fn commands<'a>(text: &'a str, start: &str) -> Vec<&'a str> {
    let tails = text.match_indices(start).map(|(at, _)| &text[at..]);
    let found: Vec<_> = tails.filter_map(|it| it.split([')', '`']).next()).collect();
    assert!(!found.is_empty(), "no {start} in {text}");
    found
}

/// Runs a command, which must succeed, after filling in its placeholders.
pub fn run(board: &Dashboard, command: &str, values: Values<'_>) -> Output {
    let output = attempt(board, command, values);
    assert!(output.status.success(), "{command}: {output:?}");
    assert!(!stdout(&output).starts_with("ERR"), "{command}: {output:?}");
    output
}

/// Runs `codis-admin status`, which exits with 1 if there is a problem, and returns its report.
fn status(board: &Dashboard) -> String {
    let output = admin_with(&board.addr, &["status"]);
    let report = String::from_utf8_lossy(&output.stdout).into_owned();
    // The table of groups is missing if the dashboard could not be read.
    assert!(report.contains("\nGROUP "), "{output:?}");
    let code = i32::from(!report.contains(": all is well\n"));
    assert_eq!(output.status.code(), Some(code), "{output:?}");
    report
}

/// Like [`run`], but returns stdout and stderr as one text, and lets `status` report problems.
pub fn shown(board: &Dashboard, command: &str, values: Values<'_>) -> String {
    if command == "codis-admin status" {
        return status(board);
    }
    let output = run(board, command, values);
    stdout(&output) + &stderr(&output)
}

/// Runs a command that must be refused for `cause`, and returns the message.
#[track_caller]
pub fn refused(board: &Dashboard, command: &str, cause: &str) -> String {
    let message = refusal(&attempt(board, command, &[]));
    assert!(message.contains(cause), "{message}");
    message
}

/// Returns the flag that follows `words` in `text`.
pub fn flag_after<'a>(text: &'a str, words: &str) -> &'a str {
    let (_, rest) = text.split_once(words).expect(text);
    let mut flags = rest.split(|it: char| it != '-' && !it.is_ascii_lowercase());
    flags.next().filter(|it| it.starts_with("--")).expect(text)
}

/// Waits until the error of a moving slot contains `text`, and returns it.
pub async fn slot_error(board: &Dashboard, slot: u16, text: &str) -> String {
    let mut error = String::new();
    until(text, async || {
        let mut slots = board.stats().await.slot_action.slots.into_iter();
        error = slots.find(|it| it.id == slot).unwrap_or_default().error;
        error.contains(text)
    })
    .await;
    error
}

/// Waits until `group` owns `slot`, and the slot has no action.
pub async fn until_served_by(board: &Dashboard, slot: u16, group: u32) {
    until("the move has ended", async || {
        let slot = &board.stats().await.slots[usize::from(slot)];
        slot.group_id == group && slot.action == SlotAction::default()
    })
    .await;
}

/// Runs a command that may fail.
pub fn attempt(board: &Dashboard, command: &str, values: Values<'_>) -> Output {
    let fill = |text: String, (name, value): &(&str, &str)| text.replace(name, value);
    let command = values.iter().fold(command.to_owned(), fill);
    let mut words = Vec::new();
    for (index, part) in command.split('\'').enumerate() {
        match index % 2 {
            0 => words.extend(part.split_whitespace()),
            _ => words.push(part),
        }
    }
    if words[0] == "codis-admin" {
        return admin_with(&board.addr, &words[1..]);
    }
    let mut program = Command::new(crate::need::program(words[0]));
    program.args(&words[1..]).env("no_proxy", "*");
    program.output().unwrap()
}

/// Runs a command of codis-admin, and returns stdout and stderr.
pub fn admin(board: &Dashboard, words: &str) -> String {
    let output = run(board, &format!("codis-admin {words}"), &[]);
    stdout(&output) + &stderr(&output)
}

/// Runs a command of codis-admin, and returns its JSON output.
pub fn json<T: DeserializeOwned>(board: &Dashboard, words: &str) -> T {
    let output = attempt(board, &format!("codis-admin {words} --output json"), &[]);
    serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{output:?}"))
}

/// Waits until no finding has this code, also not as a consequence.
pub async fn until_absent(board: &Dashboard, code: &str) {
    until(&format!("{code} is gone"), async || {
        let findings = board.status().await.findings;
        let mut all = findings.iter().flat_map(Finding::with_consequences);
        all.all(|it| it.code != code)
    })
    .await;
}

/// Waits until the status shows this many replicas as in sync.
pub async fn until_members(board: &Dashboard, count: usize) {
    until(&format!("{count} members"), async || {
        admin(board, "--group-status").matches("[in sync]").count() == count
    })
    .await;
}
