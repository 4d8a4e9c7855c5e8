//! Runs the commands of `docs/tutorial.md`, and compares their output with the page.

use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use codis_bed::process::Signal;
use codis_cluster::layout::Net;

use crate::cluster::{ONE_AT_A_TIME, net, start_up, wait_end, wait_said, wait_until_none_is_left};

const PAGE: &str = include_str!("../../../docs/tutorial.md");
/// These report a state that the earlier commands reach in the background. A reader is slower than
/// that; the test repeats them until they show it.
const OBSERVERS: [&str; 5] = [
    "admin status",
    "group list",
    "spare list",
    "admin failovers",
    " ping",
];
const OBSERVE_MAX: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
struct Step {
    command: String,
    expected: Vec<String>,
}

fn steps(page: &str) -> Vec<Step> {
    let mut steps: Vec<Step> = Vec::new();
    for block in page.split("```console\n").skip(1) {
        for line in block.lines().take_while(|line| *line != "```") {
            if let Some(command) = line.strip_prefix("$ ") {
                steps.push(Step {
                    command: command.to_owned(),
                    ..Step::default()
                });
            } else if let Some(more) = line.strip_prefix("> ") {
                steps.last_mut().unwrap().command += &format!("\n{more}");
            } else {
                steps.last_mut().unwrap().expected.push(line.to_owned());
            }
        }
    }
    steps
}

/// Whether the words of `text` are those of `expected`, in which `...` stands for any words.
fn matches(expected: &[&str], text: &[&str]) -> bool {
    match expected.split_first() {
        None => text.is_empty(),
        Some((&"...", rest)) => (0..=text.len()).any(|skip| matches(rest, &text[skip..])),
        Some((word, rest)) => text.first() == Some(word) && matches(rest, &text[1..]),
    }
}

fn shows(expected: &[String], text: &str) -> bool {
    let expected = expected.iter().flat_map(|line| line.split_whitespace());
    let words: Vec<_> = text.split_whitespace().collect();
    matches(&expected.collect::<Vec<_>>(), &words)
}

/// The reader's second terminal, in a directory that looks like a checkout.
struct Terminal<'a> {
    dir: &'a Path,
    net: Net,
    /// What the shell remembers. `redis-cli` formats replies as on a terminal.
    prelude: String,
}

impl<'a> Terminal<'a> {
    fn open(dir: &'a Path, net: Net) -> Self {
        let programs = Path::new(env!("CARGO_BIN_EXE_codis-drill")).with_file_name("");
        std::fs::create_dir(dir.join("target")).unwrap();
        symlink(programs, dir.join("target/debug")).unwrap();
        let conf = Path::new(env!("CARGO_MANIFEST_DIR")).join("../conf");
        symlink(conf, dir.join("conf")).unwrap();
        let prelude = r#"redis-cli() {
            [[ $* == *info* ]] || set -- --no-raw "$@"
            command redis-cli "$@"
        }
        "#;
        let prelude = prelude.to_owned();
        Self { dir, net, prelude }
    }

    /// Returns whether `command` succeeded, its standard output and its standard error.
    fn run(&self, command: &str) -> (bool, String, String) {
        let mut shell = Command::new("bash");
        shell.args(["-eo", "pipefail", "-c", &(self.prelude.clone() + command)]);
        let output = shell.current_dir(self.dir).output().unwrap();
        let text = |bytes| String::from_utf8(bytes).unwrap();
        let is_done = output.status.success();
        (is_done, text(output.stdout), text(output.stderr))
    }

    async fn follow(&mut self, step: &Step) {
        let is_observer = OBSERVERS.iter().any(|end| step.command.ends_with(end));
        let deadline = Instant::now() + OBSERVE_MAX;
        loop {
            let (is_done, output, errors) = self.run(&step.command);
            if is_done && shows(&step.expected, &output) {
                break;
            }
            let waits = is_observer && Instant::now() < deadline;
            assert!(waits, "{step:#?}\n{output}{errors}");
            tokio::time::sleep(Duration::from_millis(300)).await;
        }
        if step.command.starts_with("export ") {
            self.prelude += &format!("{}\n", step.command);
        }
    }
}

impl Drop for Terminal<'_> {
    /// Stops the servers that the reader started, if a failure came before the last step.
    fn drop(&mut self) {
        for host in [20, 21, 22] {
            let net = self.net;
            self.run(&format!("redis-cli -h {net}.{host} -p 6381 shutdown now"));
        }
    }
}

/// Compares the files of the trial with the recommended settings. It prints each difference.
fn names_its_differences(log: &str, state: &Path) {
    const INTENDED: [(&str, &str); 3] = [
        ("sentinel_down_after", "a silent server down after 1s"),
        ("sentinel_failover_timeout", "a failover after 10s"),
        ("proxy_max_clients", "takes 1000 clients"),
    ];
    let children = |folder| std::fs::read_dir(folder).into_iter().flatten();
    let hosts = children(state.to_owned());
    let folders = hosts.flat_map(|host| children(host.unwrap().path()));
    let folders = folders.map(|it| it.unwrap().path());
    let files = folders.flat_map(|it| ["dashboard.toml", "proxy.toml"].map(|name| it.join(name)));
    let text: String = files.flat_map(std::fs::read_to_string).collect();
    let recommended = include_str!("../../../conf/recommended.toml");
    let lacking = recommended
        .lines()
        .filter(|it| !it.starts_with('#') && !text.lines().any(|line| line == *it));
    let keys: Vec<&str> = lacking
        .filter_map(|it| Some(it.split_once(" = ")?.0))
        .collect();
    assert_eq!(keys, INTENDED.map(|it| it.0));
    for said in INTENDED
        .map(|it| it.1)
        .into_iter()
        .chain(["allows FLUSHDB"])
    {
        assert!(log.contains(said), "{said}: {log}");
    }
}

#[codis_bed::test]
async fn every_command_prints_what_the_page_shows() {
    let _turn = ONE_AT_A_TIME.lock().await;
    let (dir, net) = (tempfile::tempdir().unwrap(), net(39));
    let steps = steps(&PAGE.replace("127.0.10.", &format!("{net}.")));
    let (first, rest) = steps.split_first().unwrap();
    assert!(rest.len() > 20, "{steps:#?}");

    // `make up` builds the programs under test, and runs this.
    assert_eq!(first.command, "make up");
    std::fs::create_dir(dir.path().join("run")).unwrap();
    let mut up = start_up(net, &dir.path().join("run/up"));
    wait_said(&mut up, first.expected.last().unwrap()).await;
    names_its_differences(&up.log(), &dir.path().join("run/up"));

    let mut terminal = Terminal::open(dir.path(), net);
    for step in rest {
        terminal.follow(step).await;
    }
    up.signal(Signal::INT);
    assert_eq!(wait_end(&mut up).await, Some(0), "{}", up.log());
    wait_until_none_is_left(dir.path()).await;
}

#[codis_bed::test]
fn only_an_ellipsis_hides_output() {
    let expected = ["a ...".to_owned(), "d".to_owned()];
    assert!(shows(&expected, "a  b c\nd\n") && shows(&expected, "a d"));
    assert!(!shows(&expected, "a b") && !shows(&expected, "a d e") && !shows(&[], "a"));
}
