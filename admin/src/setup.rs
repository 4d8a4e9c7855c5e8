//! `init`, `join`, `restart` and `deploy`, which create and change the hosts of a cluster
//! (docs/design/0052, and 0057 to 0059).
//!
//! [`layout`] places the processes, [`files`] renders the settings of a host, and `join::decide`
//! says what may happen on a host. These three do no I/O.

mod bundle;
mod certificates;
mod content;
mod deploy;
mod description;
mod extras;
mod files;
mod folder;
mod init;
mod join;
mod layout;
mod lock;
mod prometheus;
mod releases;
mod restart;
mod rotation;
mod running;
mod secrets;

use std::fs;
use std::os::unix::fs::{PermissionsExt as _, fchown};
use std::path::Path;

use anyhow::Context as _;
use codis_runtime::file;

pub(crate) use content::{Content, missed_change};
pub(crate) use deploy::run as deploy;
pub(crate) use extras::bucket_variables;
pub(crate) use files::{ADMIN_VARIABLES, HEADER};
pub(crate) use folder::Folder;
pub(crate) use init::run as init;
pub(crate) use join::run as join;
pub(crate) use layout::Layout;
pub(crate) use restart::run as restart;
pub(crate) use rotation::Password;
pub(crate) use running::{ANSWER_MAX, Running, accepts_connections};
pub(crate) use secrets::Secret;

const UNCHANGED: &str = "nothing was changed";

/// The mode of a file, and its user and group if they are not those of this process.
#[derive(Clone, Copy, Debug)]
struct Access {
    mode: u32,
    owner: Option<(u32, u32)>,
}

impl Access {
    const PRIVATE: Self = Self {
        mode: 0o600,
        owner: None,
    };
}

/// Replaces a file atomically and durably. No other user can read it before it has its owner.
fn write_file(path: &Path, content: &[u8], access: Access) -> anyhow::Result<()> {
    let prepare = |new: &tempfile::NamedTempFile| {
        let file = new.as_file();
        if let Some((user, group)) = access.owner {
            fchown(file, Some(user), Some(group))?;
        }
        file.set_permissions(fs::Permissions::from_mode(access.mode))
    };
    file::replace(path, content, file::PRIVATE, prepare)
        .with_context(|| format!("cannot write {}", path.display()))
}

/// Fails with all problems, if there are any.
fn refuse(problems: &[String]) -> anyhow::Result<()> {
    anyhow::ensure!(problems.is_empty(), crate::apply::list(problems));
    Ok(())
}

fn warn(text: &str) {
    crate::output::note(&crate::apply::note_line(&format!("warning: {text}")));
}

/// Deletes a file, if it exists.
fn remove_file(path: impl AsRef<Path>) -> anyhow::Result<()> {
    match fs::remove_file(&path) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
            Err(error).with_context(|| format!("cannot remove {}", path.as_ref().display()))
        }
        _ => Ok(()),
    }
}
