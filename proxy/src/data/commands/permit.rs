//! Applies the rules of `proxy_acl_file`. Every request passes here before it is routed or queued.

use std::rc::Rc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use codis_acl::Denied;
use codis_acl::log::Context;
use codis_core::command::{self, Command, Handling, Local, PubSub, Transaction};
use codis_core::resp::{Limits, RequestScanner};

use super::call::{Action, Call};
use crate::data::jobs::transaction::Remote;
use crate::data::reply::{self, Outcome};
use crate::data::shared::users::{Account, Identity, Waiting};

const NO_AUTH: &str = "NOAUTH Authentication required.";
const SCRIPT_ADVICE: &str = "allow the user all of these, or add it to proxy_acl_script_users";
const RULES_CHANGED: &str = "NOPERM ACLs rules changed between the moment the transaction was \
    accumulated and the EXEC call. This command is no longer allowed for the following reason: ";

impl Call<'_> {
    /// Handles any command at a proxy that has users.
    #[inline(never)]
    pub(super) fn permitted(&mut self, command: Command) -> Action {
        if !self.client.authenticated {
            match self.env.shared().users.rules().open_account() {
                Some(account) => self.log_in(Some(account)),
                None if precedes_login(command) => return self.proceed(command),
                None => return Action::answer(reply::error(NO_AUTH)),
            }
        }
        let Some(identity) = self.env.identity() else {
            // The session is being closed.
            return Action::Wait;
        };
        if !precedes_login(command)
            && !identity.account.is_unrestricted
            && let Err(error) = self.check(&identity.account, command)
        {
            if command.handling() == Handling::Transaction(Transaction::Exec) {
                self.client.end_transaction();
                let cause = error.strip_prefix(b"-ERR ").unwrap_or(&error);
                return Action::answer(reply::aborted(cause));
            }
            return self.abort(error, Outcome::Answered);
        }
        match self.proceed(command) {
            Action::Run(job) if may_wait(command) => {
                Action::Run(job.holding(self.waiting(&identity, command)))
            }
            action => action,
        }
    }

    /// Returns the error for a request that the user may not send.
    fn check(&self, account: &Account, command: Command) -> Result<(), Bytes> {
        // The keys of a malformed request are not known, so it must not reach a server.
        self.check_arity(command)?;
        let queue = self.client.queue.as_ref();
        let db = queue.map_or(self.client.db, |queue| queue.db);
        let is_select = command.handling() == Handling::Local(Local::Select);
        let verdict = match is_select.then(|| self.selected_db()) {
            // On `proxy_pinned_addr`, 0 stands for another database.
            Some(Ok(target)) => account.verdict(command, db, &["SELECT", &target.to_string()][..]),
            Some(Err(_)) | None => account.verdict(command, db, self),
        };
        verdict.map_err(|denied| {
            let context = queue.map_or(Context::TopLevel, |_| Context::Multi);
            self.note_denial(account, context, &denied);
            let error = denied.error(account.user.name());
            reply::error(&with_advice(error, &denied))
        })
    }

    /// Checks the queued commands of a transaction again if the rules are newer than `version`.
    pub(super) fn recheck<'r>(
        &self,
        version: u64,
        commands: impl Iterator<Item = &'r Remote>,
    ) -> Result<(), Bytes> {
        if version == self.env.shared().users.version() {
            return Ok(());
        }
        let identity = self.env.identity().ok_or_else(|| reply::error(NO_AUTH))?;
        let account = &identity.account;
        let mut scanner = RequestScanner::new(Limits::default());
        for Remote { raw, db, .. } in commands {
            scanner.reset();
            let is_whole = matches!(scanner.scan(raw), Ok(Some(_)));
            let args: Vec<&[u8]> = scanner.args().iter().map(|it| &raw[it.clone()]).collect();
            let name = args.first().filter(|_| is_whole);
            let command = name.and_then(|name| command::lookup(name).ok());
            let command = command.ok_or(reply::BAD_COMMAND_LENGTH)?;
            if let Err(denied) = account.verdict(command, *db, &args[..]) {
                self.note_denial(account, Context::Multi, &denied);
                let reason = denied.sentence(account.user.name());
                return Err(reply::error(&format!("{RULES_CHANGED}{reason}")));
            }
        }
        Ok(())
    }

    /// Returns the request, which later rules apply to until it is dropped.
    fn waiting(&self, identity: &Identity, command: Command) -> Rc<Waiting> {
        let waiting = Rc::new(Waiting {
            command,
            db: self.client.db,
            args: self.args().map(Bytes::copy_from_slice).collect(),
        });
        identity.waiting.replace(Rc::downgrade(&waiting));
        waiting
    }

    fn note_denial(&self, account: &Account, context: Context, denied: &Denied) {
        let shared = self.env.shared();
        shared.users.denials.fetch_add(1, Ordering::Relaxed);
        shared.own_counts.note_denial(denied.reason());
        let (now, line) = (shared.moment(), self.line());
        let (reason, object, user) = (denied.reason(), denied.object(), account.user.name());
        let mut log = shared.users.log();
        log.add_in(context, now, reason, &object, user, line);
    }
}

/// Adds what an operator can do about a refusal that Redis does not have.
pub(super) fn with_advice(text: String, denied: &Denied) -> String {
    if matches!(denied, Denied::Script { .. }) {
        return format!("{text}; {SCRIPT_ADVICE}");
    }
    text
}

const fn precedes_login(command: Command) -> bool {
    matches!(
        command.handling(),
        Handling::Local(Local::Auth | Local::Hello | Local::Quit | Local::Reset)
    )
}

const fn may_wait(command: Command) -> bool {
    matches!(
        command.handling(),
        Handling::Blocking(_) | Handling::Unblocked | Handling::PubSub(PubSub::Subscribe(_))
    )
}
