//! Replaces a file atomically and durably.

use std::fs::File;
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

use tempfile::NamedTempFile;

/// The mode of a file that only its owner may read.
pub const PRIVATE: u32 = 0o600;
/// The mode of a file whose readers the umask decides.
pub const SHARED: u32 = 0o666;

/// Writes `content` into a new file with this `mode`, less the umask, and moves that to `path`.
/// `prepare` gets the new file before the move.
///
/// # Errors
/// Any I/O error. After that or a crash, the file has all of its old or all of its new content.
pub fn replace(
    path: &Path,
    content: &[u8],
    mode: u32,
    prepare: impl FnOnce(&NamedTempFile) -> io::Result<()>,
) -> io::Result<()> {
    let (folder, mut prefix) = (
        folder_of(path),
        path.file_name().unwrap_or_default().to_owned(),
    );
    prefix.push(".");
    // `tempfile_in` would add the random name to an error, so that no two errors were equal.
    let create = |path: &Path| {
        File::options()
            .write(true)
            .create_new(true)
            .mode(mode)
            .open(path)
    };
    let new = tempfile::Builder::new()
        .prefix(&prefix)
        .make_in(folder, create)?;
    new.as_file().write_all(content)?;
    prepare(&new)?;
    new.as_file().sync_all()?;
    new.persist(path)?;
    File::open(folder)?.sync_all()
}

/// Returns the folder that contains a file.
pub fn folder_of(path: &Path) -> &Path {
    let parent = path.parent().filter(|it| !it.as_os_str().is_empty());
    parent.unwrap_or(Path::new("."))
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    #[test]
    fn a_failure_leaves_the_old_file_and_no_other() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("state");
        replace(&path, b"old", PRIVATE, |_| Ok(())).unwrap();
        let fail = |_: &NamedTempFile| Err(io::Error::other("no"));
        replace(&path, b"new", PRIVATE, fail).unwrap_err();
        assert_eq!(fs::read(&path).unwrap(), b"old");
        assert_eq!(
            fs::metadata(&path).unwrap().permissions().mode() & 0o777,
            PRIVATE
        );
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 1);
    }
}
