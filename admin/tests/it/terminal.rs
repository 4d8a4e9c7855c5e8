//! The tool at a terminal of 80 columns.

use std::io::{BufReader, Bytes, Read as _, Write as _};
use std::process::{Child, ChildStdout, Command, ExitStatus, Stdio};

use codis_bed::need;
use codis_bed::product::Dashboard;

pub(crate) struct Terminal {
    child: Child,
    output: Bytes<BufReader<ChildStdout>>,
}

impl Terminal {
    pub(crate) fn run(board: &Dashboard, options: &str) -> Self {
        let addr = &board.addr;
        let command = format!("stty cols 80 rows 24; \"$ADMIN\" --dashboard={addr} {options}");
        let mut child = Command::new(need::program("script"))
            .args(["--quiet", "--return", "--command", &command, "/dev/null"])
            .env("ADMIN", env!("CARGO_BIN_EXE_codis-admin"))
            .env("SHELL", "/bin/sh")
            .env("TERM", "xterm")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let output = BufReader::new(child.stdout.take().unwrap()).bytes();
        Self { child, output }
    }

    /// Reads up to the end of a text. A progress bar ends no line.
    pub(crate) fn prints(&mut self, text: &str) {
        let mut printed = Vec::new();
        while !printed.ends_with(text.as_bytes()) {
            let Some(byte) = self.output.next() else {
                panic!("no {text:?} in {}", String::from_utf8_lossy(&printed));
            };
            printed.push(byte.unwrap());
        }
    }

    /// Waits for the end of the tool, and returns the rest of its output.
    pub(crate) fn finish(&mut self) -> (ExitStatus, String) {
        let rest: Vec<u8> = self.output.by_ref().map(Result::unwrap).collect();
        let rest = String::from_utf8_lossy(&rest).into_owned();
        (self.child.wait().unwrap(), rest)
    }

    pub(crate) fn enter(&mut self) {
        self.press(b"\n");
    }

    pub(crate) fn press(&mut self, keys: &[u8]) {
        self.child.stdin.as_mut().unwrap().write_all(keys).unwrap();
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        let _ended = self.child.kill();
        let _status = self.child.wait();
    }
}
