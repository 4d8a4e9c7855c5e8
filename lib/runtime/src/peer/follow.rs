//! Changes the role of a server.

use codis_core::addr::Addr;
use redis::RedisError;

use super::{Error, Peer};

impl Peer {
    /// Makes the server a replica of `master`, or a master for `None`, and rewrites its config
    /// file.
    ///
    /// Without `masterauth`, the server keeps its own.
    ///
    /// The commands run as one transaction. Each reply is checked, because a Redis transaction
    /// continues after a failed command.
    ///
    /// # Errors
    /// The server rejected one of the commands. Running without a config file is not an error: the
    /// change applies, but is not persisted.
    pub async fn follow(
        &mut self,
        master: Option<&str>,
        masterauth: Option<&str>,
    ) -> Result<(), Error> {
        let (host, port) = match master.map(str::parse::<Addr>) {
            None => ("NO".to_owned(), "ONE".to_owned()),
            Some(Ok(addr)) => (addr.host().to_owned(), addr.port().to_string()),
            Some(Err(error)) => return Err(Error::Refused(error.to_string())),
        };
        let mut pipe = redis::pipe();
        pipe.atomic().ignore_errors();
        if let Some(password) = masterauth {
            let command = pipe.cmd("CONFIG").arg("SET");
            command.arg("masterauth").arg(password);
        }
        let skipped = usize::from(masterauth.is_none());
        pipe.cmd("SLAVEOF").arg(host).arg(port);
        pipe.cmd("CONFIG").arg("REWRITE");
        pipe.cmd("CLIENT").arg("KILL").arg("TYPE").arg("normal");
        let replies: Result<Vec<Result<redis::Value, RedisError>>, _> =
            pipe.query_async(&mut self.connection).await;
        let replies = replies.map_err(|it| self.explain_abort(&FOLLOW_PARTS[skipped..], it))?;
        let mut refused = vec![None; skipped];
        refused.extend(replies.iter().map(|it| it.as_ref().err().map(refusal_text)));
        match judge_follow(&self.addr, &refused)? {
            Kept::InFile => {}
            Kept::InMemory => tracing::warn!(
                server = self.addr,
                "change applied, but not saved: the server has no config file"
            ),
        }
        Ok(())
    }
}

/// The commands of [`Peer::follow`], in the order in which they are sent.
const FOLLOW_PARTS: [&str; 4] = [
    "CONFIG SET masterauth",
    "SLAVEOF",
    "CONFIG REWRITE",
    "CLIENT KILL TYPE normal",
];
/// Part of the error that `CONFIG REWRITE` returns on a server without a config file.
const WITHOUT_FILE: &str = "running without a config file";

/// Where a server has stored its new role.
#[derive(Debug, PartialEq, Eq)]
enum Kept {
    InFile,
    InMemory,
}

/// Returns the server's error reply to one command.
fn refusal_text(error: &RedisError) -> String {
    match (error.code(), error.detail()) {
        (Some(code), Some(detail)) => format!("{code} {detail}"),
        (Some(code), None) => code.to_owned(),
        (None, _) => error.to_string(),
    }
}

/// Checks the replies to [`FOLLOW_PARTS`]. `refused` has the error of each failed command.
fn judge_follow(addr: &str, refused: &[Option<String>]) -> Result<Kept, Error> {
    if refused.len() != FOLLOW_PARTS.len() {
        return Err(Error::Broken {
            addr: addr.to_owned(),
            reason: format!(
                "{} replies to {} commands",
                refused.len(),
                FOLLOW_PARTS.len()
            ),
        });
    }
    let mut kept = Kept::InFile;
    let mut failed = Vec::new();
    for (part, text) in FOLLOW_PARTS.iter().zip(refused) {
        match text {
            None => {}
            Some(text) if *part == "CONFIG REWRITE" && text.contains(WITHOUT_FILE) => {
                kept = Kept::InMemory;
            }
            Some(text) => failed.push(format!("{part}: {text}")),
        }
    }
    if failed.is_empty() {
        Ok(kept)
    } else {
        Err(Error::Refused(format!("{addr}: {}", failed.join("; "))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_part_of_an_order_is_judged() {
        let text = |text: &str| Some(text.to_owned());
        let no_file = "ERR The server is running without a config file";
        assert_eq!(
            judge_follow("s", &[None, None, None, None]).unwrap(),
            Kept::InFile
        );
        assert_eq!(
            judge_follow("s", &[None, None, text(no_file), None]).unwrap(),
            Kept::InMemory
        );
        let both = judge_follow("s", &[None, text("ERR no"), text(no_file), None]);
        assert_eq!(both.unwrap_err().to_string(), "s: SLAVEOF: ERR no");
        let full = judge_follow("s", &[None, None, text("ERR Rewriting: No space"), None]);
        assert!(full.unwrap_err().is_refusal());
        assert!(judge_follow("s", &[None]).is_err());
    }
}
