//! `ACL`. The users come from `proxy_acl_file`, so no command changes them.

use bytes::Bytes;
use codis_acl::{DEFAULT, proxy};
use codis_core::command::{self, Acl, Args, Command};
use codis_core::resp::Value;
use ring::rand::{SecureRandom, SystemRandom};

use super::call::{Action, Call};
use super::permit::with_advice;
use crate::data::reply;
use crate::data::shared::users::file;

const ONLY_THE_FILE: &str = "ERR the users of a proxy cannot be changed or saved by a command: \
                             edit proxy_acl_file, which is reloaded automatically";
const HELP: &str = "\
ACL <subcommand> [<arg> ...]. Subcommands are:
CAT [<category>]
    The command categories, or the commands of one.
DRYRUN <username> <command> [<arg> ...]
    Whether the user may run the command in the selected database.
GENPASS [<bits>]
    A random password (default: 256 bits).
GETUSER <username>
    The rules of a user.
LIST
    All users, in the format of proxy_acl_file.
LOAD
    Reloads proxy_acl_file now.
LOG [<count> | RESET]
    The latest failed logins and refused requests of this proxy.
USERS
    The names of all users.
WHOAMI
    The user of this connection.
HELP";

impl Call<'_> {
    /// Returns true for a sub-command that needs `proxy_acl_file`, if that is not set.
    pub(super) fn lacks_users(&self, part: Acl) -> bool {
        part != Acl::WhoAmI && !self.client.has_users
    }

    pub(super) fn acl(&mut self, part: Acl, command: Command) -> Action {
        if let Err(error) = self.check_arity(command) {
            return Action::answer(error);
        }
        let shared = self.env.shared();
        let rules = shared.users.rules();
        let text = |text: &str| Value::bulk(text.to_owned());
        let value = match part {
            Acl::Cat | Acl::GenPass | Acl::Log if self.count() > 3 => {
                let part = self.arg_text(1);
                return Action::answer(reply::error(&format!(
                    "ERR unknown subcommand or wrong number of arguments for '{part}'. Try ACL \
                     HELP."
                )));
            }
            Acl::Change => return Action::refuse(reply::error(ONLY_THE_FILE)),
            Acl::DryRun => return Action::answer(self.dry_run()),
            Acl::Load => return self.load_users(),
            Acl::Cat => proxy::categories(self.arg(2)),
            Acl::GenPass => {
                codis_acl::genpass(self.arg(2), |out| SystemRandom::new().fill(out).is_ok())
            }
            Acl::GetUser => {
                let user = rules.users.get(&self.arg_text(2));
                user.map_or(Value::Null, |user| user.describe())
            }
            Acl::Help => Value::array(HELP.lines().map(Value::simple)),
            Acl::List => Value::array(rules.users.lines().into_iter().map(Value::bulk)),
            Acl::Log => shared.users.log().command(self.arg(2), shared.moment()),
            Acl::Users => Value::array(rules.users.iter().map(|user| text(user.name()))),
            Acl::WhoAmI => Value::bulk(self.user_name()),
        };
        Action::answer(self.encode(&value))
    }

    pub(super) fn user_name(&self) -> String {
        let identity = self.env.identity();
        let name = identity.as_ref().map(|it| it.account.user.name());
        name.unwrap_or(DEFAULT).to_owned()
    }

    fn load_users(&mut self) -> Action {
        self.run_job(|task, _| async move {
            let loaded = file::load(task.router.local.shared.clone()).await;
            Ok(loaded.map_or_else(|it| reply::error(&format!("ERR {it}")), |()| reply::OK))
        })
    }

    /// `ACL DRYRUN user command ...`.
    fn dry_run(&self) -> Bytes {
        let (name, rules) = (self.arg_text(2), self.env.shared().users.rules());
        let Some(account) = rules.listed(&name) else {
            return reply::error(&format!("ERR User '{name}' not found"));
        };
        let args: Vec<&[u8]> = self.args().skip(3).collect();
        let word = self.arg_text(3);
        let known = command::lookup(self.get(3)).ok();
        let Some(command) = known.filter(|it| it.index().is_some()) else {
            return reply::error(&format!("ERR Command '{word}' not found"));
        };
        let command = match command.resolve(&args[..]) {
            Ok(command) if command.takes(args.len()) => command,
            Ok(_) => return reply::wrong_arguments(&word.to_ascii_lowercase()),
            Err(refusal) => return super::explain(self, command, &args[..], &refusal),
        };
        match account.verdict(command, self.client.db, &args[..]) {
            Ok(()) => reply::OK,
            Err(denied) => reply::bulk(with_advice(denied.sentence(&name), &denied).as_bytes()),
        }
    }
}
