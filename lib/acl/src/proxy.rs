//! Users of the proxy: its command table, its ACL file, and the checks that only it needs.
//!
//! Servers see all clients as the proxy's own user, so they cannot enforce a client's rules. Where
//! the proxy cannot tell what a request will touch (scripts, unknown commands, malformed key
//! counts), the user must have everything that it could touch.

mod about;
mod facts;
mod file;
mod needs;
#[cfg(test)]
mod tests;

use codis_core::command::{Args, Command};
use codis_core::resp::Value;

use crate::reply::bulk;
use crate::{Catalog, Denied, KeyAccess, Needs, Selector, Table};
pub use about::describe;
use facts::{FACTS, Kind};
pub use file::{FILE_BYTES_MAX, parse_file};
pub use file::{digest_of, users_digest};

/// The proxy's command table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Commands;

/// A user of the proxy.
pub type User = crate::User<Commands>;

/// All users of the proxy.
pub type Users = crate::Users<Commands>;

impl Table for Commands {
    type Command = Command;

    const HAS_DATABASES: bool = true;

    fn catalog() -> &'static Catalog {
        &FACTS.catalog
    }

    fn needs<A: Args + ?Sized>(command: &Command, args: &A) -> Needs {
        needs::of(*command, args)
    }
}

impl User {
    /// Checks a whole request from a session that has selected `db`. `command` may be resolved to
    /// its subcommand or not, and `args` includes the name.
    ///
    /// # Errors
    /// The user lacks a permission. [`Denied::Script`] means that the request is otherwise allowed.
    pub fn verdict<A: Args + ?Sized>(
        &self,
        command: Command,
        db: u32,
        args: &A,
    ) -> Result<(), Denied> {
        let needs = needs::of(command, args);
        self.check_needs(&needs, db, args)?;
        if let Some(row) = needs.row
            && let Kind::Script { read_only } = FACTS.rows[row].kind
            && let Some(lacks) = lacks_for_scripts(self.root(), read_only)
            && self
                .all_selectors()
                .all(|it| lacks_for_scripts(it, read_only).is_some())
        {
            let command = FACTS.catalog.name(row).to_owned();
            return Err(Denied::Script { command, lacks });
        }
        Ok(())
    }

    /// Returns true if no selector is limited to some databases.
    pub fn has_all_databases(&self) -> bool {
        let mut selectors = self.all_selectors();
        selectors.all(|selector| selector.databases.is_all())
    }

    /// Returns true if the user may learn that `key` exists in `db`, for example from `SCAN`.
    pub fn may_see_key(&self, db: u32, key: &[u8]) -> bool {
        let mut selectors = self.selectors_for(db);
        selectors.any(|selector| selector.allows_key(key, KeyAccess::METADATA))
    }

    /// Returns true if [`Self::may_see_key`] is true for every key of `db`.
    pub fn sees_all_keys(&self, db: u32) -> bool {
        let mut selectors = self.selectors_for(db);
        selectors.any(|selector| selector.covers_all_keys(KeyAccess::METADATA))
    }

    /// Returns true if one selector allows a request, and reading all keys, channels and databases.
    pub fn may_run_on_everything<A: Args + ?Sized>(&self, command: Command, args: &A) -> bool {
        let needs = needs::of(command, args);
        self.all_selectors().any(|selector| {
            selector.check(&needs, 0, args).is_ok()
                && selector.covers_all_keys(KeyAccess::READ)
                && selector.has_all_channels()
                && selector.databases.is_all()
        })
    }

    /// Returns true if one of the user's channel patterns matches `channel`.
    pub fn may_see_channel(&self, channel: &[u8]) -> bool {
        let mut selectors = self.all_selectors();
        selectors.any(|selector| selector.allows_channel(channel, false))
    }

    fn selectors_for(&self, db: u32) -> impl Iterator<Item = &Selector> {
        let selectors = self.all_selectors();
        selectors.filter(move |selector| selector.databases.contains(db))
    }
}

/// Returns a rule that the selector lacks for something that a script could do. A `read_only`
/// script (`EVAL_RO`, `EVALSHA_RO`, `FCALL_RO`) needs neither write commands nor write access.
fn lacks_for_scripts(selector: &Selector, read_only: bool) -> Option<String> {
    let (commands, access, keys) = if read_only {
        (&FACTS.read_only_scripts, KeyAccess::READ, "%R~*")
    } else {
        (&FACTS.scripts, KeyAccess::BOTH, "~*")
    };
    let needs = [
        (selector.covers_all_keys(access), keys),
        (selector.has_all_channels(), "&*"),
        (selector.databases.is_all(), "alldbs"),
        (selector.has_unlisted_commands(), "+@all"),
    ];
    match needs.into_iter().find(|(has, _)| !has) {
        Some((_, rule)) => Some(rule.to_owned()),
        None => Some(format!(
            "+{}",
            FACTS.catalog.name(selector.first_lacking(commands)?)
        )),
    }
}

/// Returns the reply of `ACL CAT [category]`.
pub fn categories(category: Option<&[u8]>) -> Value {
    let catalog = Commands::catalog();
    let Some(category) = category else {
        return Value::array(catalog.categories().iter().copied().map(bulk));
    };
    let is_named = |known: &&&str| known.as_bytes().eq_ignore_ascii_case(category);
    match catalog.categories().iter().find(is_named) {
        Some(known) => Value::array(catalog.members(known).map(|row| bulk(catalog.name(row)))),
        None => {
            let shown = category[..category.len().min(128)].escape_ascii();
            Value::error(format!("ERR Unknown category '{shown}'"))
        }
    }
}
