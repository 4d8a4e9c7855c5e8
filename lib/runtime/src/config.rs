//! Settings from a flat TOML file and from the command line, with all problems reported at once.
//!
//! A daemon declares its settings with [`settings!`](crate::settings), which calls one getter of
//! [`Document`] for each key. A getter checks the type and the rule of its key, and records any
//! problem with its line and the accepted range. [`Document::finish`] returns all problems. After
//! that the settings are valid, and nothing checks them again. Unknown keys are [`Warnings`],
//! unless there is a problem too.
//!
//! ```
//! # use codis_runtime::config::Document;
//! let (mut name, mut quorum) = ("codis-demo".to_owned(), 2_i64);
//! let text = "sentinel_quorum = 0\nprodct_name = 'a'";
//! let mut doc = Document::parse("dashboard.toml", text).unwrap();
//! doc.text("product_name", &mut name, |_| Ok(()));
//! doc.integer("sentinel_quorum", &mut quorum, 1..=100);
//! assert_eq!(
//!     doc.finish().unwrap_err().to_string(),
//!     "dashboard.toml: 2 problems\n  \
//!      key \"sentinel_quorum\" at line 1: 0 is out of range, expected 1..=100\n  \
//!      key \"prodct_name\" at line 2: unknown key, did you mean \"product_name\"?"
//! );
//! ```

mod declare;
mod document;
pub mod fuzzing;
mod problems;
mod raw;
mod spelling;
mod text;
mod warnings;

pub use document::Document;
pub use problems::Problems;
pub use text::{TEXT_MAX, Text, TextError, read_text};
pub use warnings::Warnings;
