//! The sentinel's users: the rules of [`codis_acl`] applied to its command table, and the config
//! directives that declare them.
//!
//! A sentinel has no keys and no databases. Rules about them are stored and have no effect.

use std::sync::LazyLock;

use codis_acl::{Catalog, Needs, Table};
use codis_core::command::Args;

use crate::port::table::{self, Spec};

mod declare;
mod file;
pub(crate) mod settings;

pub(crate) use codis_acl::{
    DEFAULT, Denied, FileErrors, Log, Lost, PubsubDefault, RuleError, USERS_MAX, log,
};
pub(crate) use declare::{DeclarationError, Declared};
pub(crate) use file::{parse as parse_file, text as file_text};
pub(crate) use settings::{Settings, fingerprint};

/// A user of the sentinel.
pub(crate) type User = codis_acl::User<Commands>;

/// All users of the sentinel.
pub(crate) type Users = codis_acl::Users<Commands>;

/// The sentinel's command table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Commands;

impl Table for Commands {
    type Command = Spec;

    const HAS_DATABASES: bool = false;

    fn catalog() -> &'static Catalog {
        static CATALOG: LazyLock<Catalog> = LazyLock::new(|| {
            let rows = table::rows().iter().map(|row| {
                let categories = row.categories.iter().map(String::as_str);
                (row.name.clone(), categories.collect())
            });
            Catalog::new(&table::CATEGORIES, rows)
        });
        &CATALOG
    }

    fn needs<A: Args + ?Sized>(spec: &Spec, args: &A) -> Needs {
        // Unsubscribing needs no channel permission.
        let channels = match spec.name.as_str() {
            "publish" => 1..args.count().min(2),
            "subscribe" | "psubscribe" => 1..args.count(),
            _ => 0..0,
        };
        Needs {
            exempt: spec.has_flag("no_auth"),
            channels,
            channels_are_patterns: spec.name == "psubscribe",
            ..Needs::command(spec.number)
        }
    }
}

#[cfg(test)]
mod tests;
