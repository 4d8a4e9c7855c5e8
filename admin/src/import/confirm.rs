//! The confirmation of a cut-over at a terminal.

use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use rustix::event::{PollFd, PollFlags, Timespec, poll};

use crate::output::note;

const POLL: Duration = Duration::from_millis(50);

/// Asks a question, and waits for Enter or `yes`. Lines typed before the question do not count.
/// Cancel-safe.
pub(crate) async fn ask(question: &str) -> anyhow::Result<()> {
    while read()?.is_some() {}
    note(&format!("codis-admin: {question}\n"));
    let mut typed = Vec::new();
    while !typed.contains(&b'\n') {
        tokio::time::sleep(POLL).await;
        typed.extend(read()?.unwrap_or_default());
    }
    ensure!(
        matches!(typed.to_ascii_lowercase().trim_ascii(), b"" | b"y" | b"yes"),
        "the cut-over was not confirmed: only Enter alone, or `yes`, confirms it"
    );
    Ok(())
}

/// Returns the input that has arrived, without waiting. The end of the input is an error.
fn read() -> anyhow::Result<Option<Vec<u8>>> {
    const UNCONFIRMED: &str = "the terminal was closed before the cut-over was confirmed; the \
                               source still takes writes: import again, or use --cut-over";
    let stdin = std::io::stdin();
    let mut watched = [PollFd::new(&stdin, PollFlags::IN)];
    if poll(&mut watched, Some(&Timespec::default())).unwrap_or(0) == 0 {
        return Ok(None);
    }
    let mut input = [0; 1024];
    match rustix::io::read(&stdin, &mut input[..]).context(UNCONFIRMED)? {
        0 => bail!(UNCONFIRMED),
        len => Ok(Some(input[..len].to_vec())),
    }
}
