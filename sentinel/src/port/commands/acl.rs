//! `ACL`: users and their rules, with the replies of Redis.

use bytes::Bytes;
use codis_core::resp::Value;

use super::super::render::bulk;
use super::super::session::Session;
use super::super::table;
use super::text;
use crate::acl::User;
use crate::random;

pub(crate) mod change;
pub(crate) mod file;

/// Answers the subcommands that change no user. The name and arity are already validated.
pub(super) fn answer(session: &Session, subcommand: &str, args: &[Bytes]) -> Value {
    let access = &session.shared.access;
    let rest = &args[2..];
    let word = rest.first().map(|word| &word[..]);
    match (subcommand, rest) {
        ("whoami", _) => bulk(session.user.as_str()),
        ("users", _) => {
            let state = access.state();
            Value::array(state.users.iter().map(|user| bulk(user.name())))
        }
        ("list", _) => Value::array(access.state().users.lines().into_iter().map(bulk)),
        ("getuser", [name]) => {
            let state = access.state();
            let user = state.users.get(&text(name));
            user.map_or(Value::Null, User::describe)
        }
        ("cat", []) => Value::array(table::CATEGORIES.map(bulk)),
        ("cat", [category]) => category_of(category),
        ("dryrun", [name, request @ ..]) => dry_run(session, name, request),
        ("genpass", [] | [_]) => codis_acl::genpass(word, |bytes| random::fill(bytes).is_ok()),
        ("log", [] | [_]) => access.state().log.command(word, access.now()),
        ("help", _) => Value::array(HELP.lines().map(Value::simple)),
        _ => wrong_words(&args[1]),
    }
}

/// Returns the error for an argument count that the table allows but the subcommand does not.
fn wrong_words(subcommand: &Bytes) -> Value {
    let word = text(subcommand);
    error(format!(
        "ERR unknown subcommand or wrong number of arguments for '{word}'. Try ACL HELP."
    ))
}

fn error(text: impl Into<String>) -> Value {
    Value::error(text.into().into_bytes())
}

fn category_of(category: &Bytes) -> Value {
    let wanted = text(category).to_ascii_lowercase();
    if !table::CATEGORIES.contains(&wanted.as_str()) {
        return error(format!("ERR Unknown category '{}'", text(category)));
    }
    let rows = table::rows().iter();
    let listed = rows.filter(|row| row.is_in(&wanted) && !row.extension);
    Value::array(listed.map(|row| bulk(row.name.as_str())))
}

fn dry_run(session: &Session, name: &Bytes, request: &[Bytes]) -> Value {
    let name = text(name);
    let state = session.shared.access.state();
    let Some(user) = state.users.get(&name) else {
        return error(format!("ERR User '{name}' not found"));
    };
    let Ok(spec) = table::resolve(request) else {
        let command = request.first().map(text).unwrap_or_default();
        return error(format!("ERR Command '{command}' not found"));
    };
    if !spec.fits(request.len()) {
        let command = &spec.name;
        return error(format!(
            "ERR wrong number of arguments for '{command}' command"
        ));
    }
    match user.check(spec, request) {
        Ok(()) => Value::ok(),
        Err(denied) => bulk(denied.sentence(&name)),
    }
}

const HELP: &str = "\
ACL <subcommand> [<arg> [value] [opt] ...]. Subcommands are:
CAT [<category>]
    List all commands that belong to <category>, or all command categories
    when no category is specified.
DELUSER <username> [<username> ...]
    Delete a list of users.
DRYRUN <username> <command> [<arg> ...]
    Returns whether the user can execute the given command without executing the command.
GETUSER <username>
    Get the user's details.
GENPASS [<bits>]
    Generate a secure 256-bit user password. The optional `bits` argument can
    be used to specify a different size.
LIST
    Show users details in config file format.
LOAD
    Reload users from the ACL file.
LOG [<count> | RESET]
    Show the ACL log entries.
SAVE
    Save the current config to the ACL file.
SETUSER <username> <attribute> [<attribute> ...]
    Create or modify a user with the specified attributes.
USERS
    List all the registered usernames.
WHOAMI
    Return the current connection username.
HELP
    Prints this help.";
