//! Runs a script as root on a host, through the system's `ssh`.

use std::fmt;
use std::process::Stdio;

use anyhow::{Context as _, anyhow};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::process::Command;

use crate::apply::cluster::Host;
use crate::command::Deploy;
use crate::output::{note, printable};
use crate::setup::join::host::has_address;
use codis_core::escape::shell_word;

/// No prompt can be answered, and a host that loses its power must end the connection.
const OPTIONS: [&str; 4] = [
    "BatchMode=yes",
    "ConnectTimeout=10",
    "ServerAliveInterval=5",
    "ServerAliveCountMax=3",
];
/// The exit code of `ssh` itself.
const FAILED: i32 = 255;
/// The first line that a script prints, after any banner. It shows that the script runs as root.
const MARK: &str = "codis-deploy-begins";
const PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
const PROGRESS: &str = "codis-admin: ";

pub(crate) struct Shell<'a> {
    pub host: Host,
    command: &'a Deploy,
    /// This machine is the host, and needs no `ssh`.
    is_local: bool,
}

/// The standard input of a script.
#[derive(Clone, Copy)]
pub(crate) enum Input<'a> {
    Whole(&'a [u8]),
    /// It ends only with the connection, so the script can notice an interruption.
    Open(&'a [u8]),
}

impl Input<'_> {
    pub(crate) const NONE: Self = Self::Whole(&[]);
}

pub(crate) struct Output {
    pub is_success: bool,
    pub stdout: String,
    /// Without the lines of progress.
    pub stderr: String,
}

/// The host may come back.
#[derive(Debug)]
pub(crate) struct Unreachable(String);

impl fmt::Display for Unreachable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for Unreachable {}

impl<'a> Shell<'a> {
    pub(super) fn new(host: Host, command: &'a Deploy) -> Self {
        Self {
            is_local: has_address(&host),
            host,
            command,
        }
    }

    fn process(&self, script: &str) -> Command {
        let words = as_root(script);
        let mut process = Command::new(if self.is_local { "env" } else { "ssh" });
        if self.is_local {
            process.args(words);
        } else {
            process
                .arg("-T")
                .args(OPTIONS.iter().flat_map(|it| ["-o", it]));
            if let Some(file) = &self.command.ssh_config {
                process.arg("-F").arg(file);
            }
            process.args(self.command.ssh_user.iter().flat_map(|it| ["-l", it]));
            // The login shell splits this line again.
            process.args(["--", &self.host.label(), &line(&words)]);
        }
        process
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped());
        process.kill_on_drop(true);
        process
    }

    /// Runs one line of `sh`. Secrets belong into `input`. The progress of `codis-admin` is shown.
    pub(super) async fn run(&self, script: &str, input: Input<'_>) -> anyhow::Result<Output> {
        let mut child = self
            .process(script)
            .spawn()
            .context("cannot run ssh: install openssh-client")?;
        let pipes = child
            .stdin
            .take()
            .zip(child.stdout.take())
            .zip(child.stderr.take());
        let ((mut stdin, mut from), errors) = pipes.context("ssh has no pipes")?;
        let (mut stdout, mut stderr, label) = (Vec::new(), Vec::new(), self.host.label());
        // The exit code shows why a script has not read all its input.
        let send = async move {
            let (Input::Whole(bytes) | Input::Open(bytes)) = input;
            let _ = stdin.write_all(bytes).await;
            matches!(input, Input::Open(_)).then_some(stdin)
        };
        let show = async {
            let mut lines = BufReader::new(errors).split(b'\n');
            while let Ok(Some(line)) = lines.next_segment().await {
                let line = String::from_utf8_lossy(&line).trim_end().to_owned();
                match line.strip_prefix(PROGRESS) {
                    Some(text) => note(&format!("{label}: {}\n", printable(text))),
                    None => stderr.push(line),
                }
            }
        };
        let (_open, read, ()) = tokio::join!(send, from.read_to_end(&mut stdout), show);
        read?;
        let (status, stderr) = (child.wait().await?, stderr.join("\n"));
        let stdout = String::from_utf8_lossy(&stdout);
        match stdout.split_once(&format!("{MARK}\n")) {
            _ if status.code() == Some(FAILED) && !self.is_local => Err(ssh_error(&label, &stderr)),
            None => Err(anyhow!(
                "{label} allows no root shell ({}): install sudo there, and allow it without a \
                 password, or use --ssh-user root",
                stderr.replace('\n', " ")
            )),
            Some((_, stdout)) => Ok(Output {
                is_success: status.success(),
                stdout: stdout.to_owned(),
                stderr,
            }),
        }
    }
}

fn as_root(script: &str) -> [String; 5] {
    let script = format!("echo {MARK}; PATH={PATH}; export PATH; cd /; {script}");
    let elevate = r#"[ "$(id -u)" = 0 ] || exec sudo -n sh -c "$1"; exec sh -c "$1""#;
    ["sh", "-c", elevate, "sh", &script].map(str::to_owned)
}

/// Returns the line that a shell splits into these words.
pub(crate) fn line(words: &[impl AsRef<str>]) -> String {
    Vec::from_iter(words.iter().map(|it| shell_word(it.as_ref()))).join(" ")
}

fn ssh_error(host: &str, stderr: &str) -> anyhow::Error {
    let last = stderr.lines().last().unwrap_or("the connection was lost");
    if stderr.contains("IDENTIFICATION HAS CHANGED") {
        anyhow!(
            "{host} has another host key than before. If you have replaced that machine, run \
             `ssh-keygen -R {host}`, and then `ssh {host}` to check the new key"
        )
    } else if stderr.contains("Host key verification failed") {
        anyhow!(
            "the host key of {host} is unknown: run `ssh {host}` once, and check its fingerprint"
        )
    } else if stderr.contains("Permission denied") {
        anyhow!(
            "{host} refuses the login ({last}): load your key with `ssh-add`, or use --ssh-user"
        )
    } else {
        Unreachable(format!("{host} is unreachable ({last})")).into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_stay_text_through_two_shells() {
        let text = "a b'c\"d $(exit 1) `e` \\ ; * \n-f";
        let inner = line(&["printf", "%s", text]);
        let outer = line(&["sh", "-c", &inner]);
        let output = std::process::Command::new("sh")
            .args(["-c", &outer])
            .output();
        assert_eq!(output.unwrap().stdout, text.as_bytes());
    }

    #[test]
    fn only_a_host_that_may_come_back_is_awaited() {
        for (printed, advice) in [
            (
                "HOST IDENTIFICATION HAS CHANGED!\nHost key verification failed.",
                "ssh-keygen -R a",
            ),
            ("Host key verification failed.", "run `ssh a` once"),
            ("me@a: Permission denied (publickey).", "--ssh-user"),
            (
                "ssh: connect to host a port 22: No route to host",
                "unreachable",
            ),
            ("", "unreachable"),
        ] {
            let error = ssh_error("a", printed);
            assert!(error.to_string().contains(advice), "{error}");
            assert_eq!(error.is::<Unreachable>(), advice == "unreachable");
        }
    }
}
