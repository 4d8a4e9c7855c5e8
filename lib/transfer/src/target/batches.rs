//! Group commit at a target that syncs before it replies (`docs/design/0062-group-commit.md`).
//!
//! Such a server syncs after each read from a connection that has changed data, and a read has one
//! TLS record or about 16 KB. So small batches wait for the replies to earlier ones, and large ones
//! become transactions, which change nothing before their end.

use std::collections::VecDeque;
use std::ops::RangeInclusive;

use codis_core::resp::{Value, encode_command};

use super::Target;
use crate::error::Error;
use crate::link::{Link, field};

/// The sizes of a batch that becomes a transaction. A smaller one is a single read, and a larger
/// one would block the server for too long.
const TRANSACTION_BYTES: RangeInclusive<usize> = 16 * 1024..=1024 * 1024;

/// The transactions in flight at a target.
#[derive(Debug, Default)]
pub struct Transactions {
    syncs: bool,
    /// The number of replies so far.
    answered: usize,
    /// The number of replies before that to each `EXEC`.
    ends: VecDeque<usize>,
}

impl Transactions {
    /// Assumes that a server with an append-only file syncs each write, as a master does by
    /// default. The user of an import may not read that setting.
    pub fn new(info: &str) -> Self {
        Self {
            syncs: field(info, "aof_enabled") == Some("1"),
            ..Self::default()
        }
    }

    /// Makes `batch` a transaction if that saves syncs. `awaited` counts the outstanding replies,
    /// including those to the batch.
    fn wrap(&mut self, batch: &mut Vec<u8>, awaited: &mut usize) {
        if self.syncs && TRANSACTION_BYTES.contains(&batch.len()) {
            let mut multi = Vec::new();
            encode_command(&mut multi, &["MULTI"]);
            batch.splice(..0, multi);
            encode_command(batch, &["EXEC"]);
            *awaited += 2;
            self.ends.push_back(self.answered + *awaited - 1);
        }
    }

    /// Reads and drops replies. An error reply is an error, also within a transaction.
    pub async fn expect(&mut self, link: &mut Link, replies: usize) -> Result<(), Error> {
        let goal = self.answered + replies;
        while let Some(end) = self.ends.pop_front_if(|end| *end < goal) {
            link.expect(end - self.answered).await?;
            self.answered = end + 1;
            let reply = link.reply().await?;
            let mut replies = reply.as_array().into_iter().flatten();
            if let Some(text) = replies.find_map(Value::as_error) {
                return Err(link.refused("", &text));
            }
        }
        link.expect(goal - std::mem::replace(&mut self.answered, goal))
            .await
    }
}

impl Target {
    /// Sends what is queued, unless the server has yet to answer earlier commands. Returns true if
    /// commands still wait for that.
    pub async fn send_if_idle(&mut self) -> bool {
        let collects = self.transactions.syncs;
        while collects && self.sent > 0 && self.failure.is_none() && self.link.has_reply() {
            self.expect(1).await;
        }
        self.send(!collects || self.sent == 0).await;
        !self.link.output().is_empty()
    }

    /// Prepares the queued commands for their flush.
    pub(super) fn end_batch(&mut self) {
        if !self.needs_each_reply() {
            let batch = self.link.output();
            self.transactions.wrap(batch, &mut self.awaited);
        }
        self.sent = self.awaited;
    }
}

#[cfg(test)]
mod tests {
    use codis_bed::plain::Server;
    use codis_runtime::peer::Login;

    use super::*;

    #[test]
    fn only_a_batch_of_several_reads_for_a_server_that_syncs_becomes_a_transaction() {
        let wrap = |syncs, bytes| {
            let (mut batch, mut awaited) = (vec![b'x'; bytes], 10);
            let mut transactions = Transactions {
                syncs,
                answered: 100,
                ends: VecDeque::new(),
            };
            transactions.wrap(&mut batch, &mut awaited);
            let is_wrapped = batch.starts_with(b"*1\r\n$5\r\nMULTI\r\nx")
                && batch.ends_with(b"x*1\r\n$4\r\nEXEC\r\n");
            (is_wrapped, awaited, Vec::from(transactions.ends))
        };
        assert_eq!(wrap(true, 64 * 1024), (true, 12, vec![111]));
        for (syncs, bytes) in [(false, 64 * 1024), (true, 1000), (true, 2 << 20)] {
            assert_eq!(wrap(syncs, bytes), (false, 10, vec![]));
        }
    }

    #[codis_bed::test]
    async fn an_error_within_a_transaction_is_found_when_its_reply_is_due() {
        let server = Server::start(&["--appendonly", "yes", "--appendfsync", "always"]);
        let mut link = Link::open(&server.addr(), &Login::default()).await.unwrap();
        let info = link.info("default").await.unwrap();
        let mut transactions = Transactions::new(&info);
        let mut awaited = 0;
        for last in ["STRLEN", "INCR"] {
            link.push(&["SET", "key", &"v".repeat(20_000)]);
            link.push(&[last, "key"]);
            awaited += 2;
            transactions.wrap(link.output(), &mut awaited);
            link.flush().await.unwrap();
        }
        assert_eq!(awaited, 8);
        for replies in [3, 4] {
            transactions.expect(&mut link, replies).await.unwrap();
        }
        let error = transactions.expect(&mut link, 1).await.unwrap_err();
        assert!(error.to_string().contains("not an integer"), "{error}");
    }
}
