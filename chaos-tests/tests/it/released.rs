//! What is released stays usable: what its programs stored opens whole, and what they offered is
//! still there.
//!
//! `tests/released/N` holds what `scripts/record-release` recorded with the programs of format
//! version N. A fixture is never changed: when a test here fails, the product must be fixed.

mod backups;
mod folders;
pub(crate) mod offered;
mod seals;
mod stored;
mod upgrade;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

const FIXTURES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/released");
/// The format versions of all releases.
const RELEASES: [&str; 8] = ["1", "2", "3", "4", "5", "6", "7", "8"];
/// The last release. Only it has recorded help texts and lists.
const LAST: &str = RELEASES[RELEASES.len() - 1];
/// What stands for the folder that a daemon worked in.
const FOLDER: &str = "@DIR@";

/// A recorded file, as it would be had its daemon worked in `folder`.
fn recorded(release: &str, name: &str, folder: &Path) -> String {
    let path = PathBuf::from(FIXTURES).join(release).join(name);
    let text = std::fs::read_to_string(&path)
        .unwrap_or_else(|error| panic!("{}: {error}", path.display()));
    text.replace(FOLDER, folder.to_str().unwrap())
}

/// The lines of a recorded list.
fn listed(name: &str) -> BTreeSet<String> {
    let text = recorded(LAST, name, Path::new(""));
    text.lines().map(str::to_owned).collect()
}
