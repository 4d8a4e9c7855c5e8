//! A target in the file system. Only its owner can read it.

use std::fs::{self, DirBuilder, File};
use std::io::{self, ErrorKind, Read, Seek as _, SeekFrom};
use std::ops::Range;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::Path;

use super::Listing;

/// Takes a missing file for `None`.
fn found<T>(outcome: io::Result<T>) -> io::Result<Option<T>> {
    match outcome {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        other => other.map(Some),
    }
}

pub fn list(dir: &Path) -> io::Result<Listing> {
    let mut listing = Listing::default();
    for entry in found(fs::read_dir(dir))?.into_iter().flatten() {
        let entry = entry?;
        let name = entry.file_name().to_string_lossy().into_owned();
        match found(fs::metadata(entry.path()))? {
            Some(it) if it.is_dir() => drop(listing.folders.insert(name)),
            Some(it) => drop(listing.files.insert(name, it.len())),
            None => {}
        }
    }
    Ok(listing)
}

pub fn read(path: &Path, range: Range<u64>) -> io::Result<Option<Vec<u8>>> {
    let Some(mut file) = found(File::open(path))? else {
        return Ok(None);
    };
    let len = range
        .end
        .min(file.metadata()?.len())
        .saturating_sub(range.start);
    let mut bytes = Vec::with_capacity(len.try_into().unwrap_or(0));
    file.seek(SeekFrom::Start(range.start))?;
    file.take(len).read_to_end(&mut bytes)?;
    Ok(Some(bytes))
}

/// Creates the folder of a file, and returns it.
fn parent(path: &Path) -> io::Result<&Path> {
    let dir = path.parent().unwrap_or(path);
    if !dir.is_dir() {
        let above = parent(dir)?;
        DirBuilder::new().recursive(true).mode(0o700).create(dir)?;
        File::open(above)?.sync_all()?;
    }
    Ok(dir)
}

pub fn put(local: &Path, path: &Path) -> io::Result<()> {
    let dir = parent(path)?;
    found(fs::remove_file(path))?;
    if fs::hard_link(local, path).is_err() {
        fs::copy(local, path)?;
    }
    File::open(path)?.sync_all()?;
    File::open(dir)?.sync_all()
}

pub fn create(mut contents: impl Read, path: &Path) -> io::Result<bool> {
    let dir = parent(path)?;
    let mut file = tempfile::NamedTempFile::new_in(dir)?;
    io::copy(&mut contents, file.as_file_mut())?;
    file.as_file().sync_all()?;
    let is_new = match file.persist_noclobber(path) {
        Err(failed) if failed.error.kind() == ErrorKind::AlreadyExists => false,
        persisted => persisted.map(|_| true)?,
    };
    File::open(dir)?.sync_all().map(|()| is_new)
}

pub fn remove(path: &Path) -> io::Result<()> {
    found(if path.is_dir() {
        fs::remove_dir_all(path)
    } else {
        fs::remove_file(path)
    })?;
    File::open(path.parent().unwrap_or(path))?.sync_all()
}
