//! Redis ACL users: passwords, and the commands, keys, channels and databases that each may use.
//!
//! Rules, their descriptions and error texts are those of Redis 7.2, plus the database rules of
//! Valkey 9.1, so that existing ACL files work unchanged. The crate is pure: it uses no socket,
//! file or clock.
//!
//! [`Users`] and [`User`] are generic over a [`Table`], which lists the commands that rules can
//! name and says what a request needs. The proxy's table is in [`proxy`]; the sentinel has its own.
//! Checking a request allocates only if the request is denied.

mod channels;
mod databases;
mod denied;
mod file;
pub mod log;
pub mod merge;
mod password;
mod pattern;
pub mod proxy;
mod reply;
mod rule_error;
mod rules;
mod selector;
mod table;
mod user;
mod users;

pub use channels::Lost;
pub use denied::Denied;
pub use file::{FileErrors, parse as parse_file, text as file_text};
pub use log::Log;
pub use merge::Unmatched;
pub use password::Digest;
pub use reply::genpass;
pub use rule_error::RuleError;
pub use selector::Selector;
use table::KeyAccess;
pub use table::{CATEGORIES, Catalog, Needs, Table};
pub use user::{User, checked_name};
pub use users::{DEFAULT, PubsubDefault, SetError, USERS_MAX, Users};
