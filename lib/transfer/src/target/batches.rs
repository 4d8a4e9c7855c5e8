//! Group commit at a target that syncs before it replies (`docs/design/0062-group-commit.md`).
//!
//! Such a server syncs after each read from a connection that has changed data, and a read has one
//! TLS record or about 16 KB. So small batches wait for the replies to earlier ones, and large ones
//! become transactions, which change nothing before their end.

use std::collections::VecDeque;
use std::ops::RangeInclusive;

use codis_core::resp::{Value, encode_command};
use codis_runtime::peer::Login;

use super::Target;
use crate::error::Error;
use crate::link::{Link, field};

/// The sizes of a batch that becomes a transaction. A smaller one is a single read, and a larger
/// one would block the server for too long.
const TRANSACTION_BYTES: RangeInclusive<usize> = 16 * 1024..=1024 * 1024;

/// The transactions in flight at a target.
#[derive(Debug, Default)]
pub(crate) struct Transactions {
    syncs: bool,
    /// A restart of the server would load the transactions of its append-only file.
    are_loaded: bool,
    /// The database of the connection before the next batch.
    db: u32,
    /// The number of replies so far.
    answered: usize,
    /// The number of replies before that to each `EXEC`.
    ends: VecDeque<usize>,
}

impl Transactions {
    /// Assumes that a server with an append-only file syncs each write, as a master does by
    /// default. The user of an import may not read that setting.
    pub(super) async fn new(link: &mut Link, login: &Login, info: &str) -> Result<Self, Error> {
        let syncs = field(info, "aof_enabled") == Some("1");
        Ok(Self {
            syncs,
            are_loaded: syncs && (login.user.is_empty() || default_user_writes(link).await?),
            ..Self::default()
        })
    }

    /// Makes `batch` a transaction if that saves syncs. `awaited` counts the outstanding replies,
    /// including those to the batch. `db` is the database at its end.
    fn wrap(&mut self, batch: &mut Vec<u8>, awaited: &mut usize, db: u32) {
        let selects = std::mem::replace(&mut self.db, db) != db;
        if self.are_loaded && TRANSACTION_BYTES.contains(&batch.len()) {
            let mut multi = Vec::new();
            encode_command(&mut multi, &["MULTI"]);
            batch.splice(..0, multi);
            encode_command(batch, &["EXEC"]);
            *awaited += 2;
            self.ends.push_back(self.answered + *awaited - 1);
            // An aborted transaction selects nothing, and the next batch may be on its way.
            if selects {
                encode_command(batch, &["SELECT", &db.to_string()]);
                *awaited += 1;
            }
        }
    }

    /// Reads and drops replies. An error reply is an error, also within a transaction.
    pub(super) async fn expect(&mut self, link: &mut Link, replies: usize) -> Result<(), Error> {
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

/// Returns true if the default user is known to have the rights of a copy. Redis 7.0 and Valkey 9
/// load transactions as that user, and silently skip what it may not do.
async fn default_user_writes(link: &mut Link) -> Result<bool, Error> {
    let trial = ["ACL", "DRYRUN", "default", "RESTORE", "any key", "0", ""];
    match link.call(&trial).await {
        Err(Error::Refused { .. }) => Ok(false),
        reply => Ok(reply?.as_str() == Some("OK")),
    }
}

impl Target {
    /// Sends what is queued, unless the server has yet to answer earlier commands. Returns true if
    /// commands still wait for that.
    pub(crate) async fn send_if_idle(&mut self) -> bool {
        let collects = self.transactions.syncs;
        while collects && self.sent > 0 && self.failure.is_none() && self.link.has_reply() {
            self.expect(1).await;
        }
        self.send(!collects || self.sent == 0).await;
        !self.link.output().is_empty()
    }

    /// Prepares the queued commands for their flush.
    pub(super) fn end_batch(&mut self) {
        if self.needs_each_reply() {
            self.transactions.db = self.db;
        } else {
            let batch = self.link.output();
            self.transactions.wrap(batch, &mut self.awaited, self.db);
        }
        self.sent = self.awaited;
    }
}

#[cfg(test)]
mod tests {
    use codis_bed::plain::Server;

    use super::*;

    const SYNCING: [&str; 4] = ["--appendonly", "yes", "--appendfsync", "always"];

    async fn open(server: &Server, login: &Login) -> (Link, Transactions) {
        let mut link = Link::open(&server.addr(), login).await.unwrap();
        let info = link.info("default").await.unwrap();
        let transactions = Transactions::new(&mut link, login, &info).await.unwrap();
        (link, transactions)
    }

    #[test]
    fn only_a_batch_of_several_reads_for_a_server_that_syncs_becomes_a_transaction() {
        let wrap = |syncs, bytes| {
            let (mut batch, mut awaited) = (vec![b'x'; bytes], 10);
            let mut transactions = Transactions {
                are_loaded: syncs,
                answered: 100,
                ..Transactions::default()
            };
            transactions.wrap(&mut batch, &mut awaited, 0);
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
        let server = Server::start(&SYNCING);
        let (mut link, mut transactions) = open(&server, &Login::default()).await;
        let mut awaited = 0;
        for last in ["STRLEN", "INCR"] {
            link.push(&["SET", "key", &"v".repeat(20_000)]);
            link.push(&[last, "key"]);
            awaited += 2;
            transactions.wrap(link.output(), &mut awaited, 0);
            link.flush().await.unwrap();
        }
        assert_eq!(awaited, 8);
        for replies in [3, 4] {
            transactions.expect(&mut link, replies).await.unwrap();
        }
        let error = transactions.expect(&mut link, 1).await.unwrap_err();
        assert!(error.to_string().contains("not an integer"), "{error}");
    }

    #[codis_bed::test]
    async fn the_batch_behind_an_aborted_transaction_runs_in_its_own_database() {
        let server = Server::start(&SYNCING);
        let (mut link, mut transactions) = open(&server, &Login::default()).await;
        link.push(&["SELECT", "3"]);
        link.push(&["REFUSED", &"v".repeat(20_000)]);
        let mut awaited = 2;
        transactions.wrap(link.output(), &mut awaited, 3);
        link.push(&["SET", "key", "v"]);
        link.flush().await.unwrap();
        for _ in 0..=awaited {
            drop(link.reply().await);
        }
        let keys = link.info("keyspace").await.unwrap();
        assert!(keys.contains("db3:") && !keys.contains("db0:"), "{keys}");
    }

    #[codis_bed::test]
    async fn a_server_whose_default_user_may_lack_rights_gets_no_transactions() {
        let server = Server::start(&SYNCING);
        let (mut admin, _) = open(&server, &Login::default()).await;
        let login = Login {
            user: "copier".into(),
            password: "secret".into(),
        };
        for (rules, is_loaded) in [
            ("copier on >secret ~* +@all", true),
            ("copier -acl", false),
            ("copier +acl", true),
            ("default resetkeys", false),
        ] {
            let command = ["ACL", "SETUSER"].into_iter().chain(rules.split(' '));
            admin.call(&Vec::from_iter(command)).await.unwrap();
            assert_eq!(
                open(&server, &login).await.1.are_loaded,
                is_loaded,
                "{rules}"
            );
        }
    }
}
