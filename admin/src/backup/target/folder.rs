//! A target in the file system. Only its owner can read it.
//!
//! What root creates in another user's target is given to that user. That user can also rename and
//! replace everything in it. So all changes go through open directories, root follows no symbolic
//! link below the target, and it gives away only files that it has just created.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Read, Seek as _, SeekFrom};
use std::ops::Range;
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::fs::{MetadataExt as _, fchown};
use std::path::Path;
use std::sync::Once;

use rustix::fs::{
    AtFlags, CWD, FileType, Mode, OFlags, RenameFlags, linkat, mkdirat, openat, renameat_with,
    statat, unlinkat,
};
use rustix::io::Errno;

use super::Listing;
use crate::backup::report;

const DIRECTORY: OFlags = OFlags::DIRECTORY.union(OFlags::CLOEXEC);

/// An open directory.
struct Dir {
    file: File,
    /// The user and the group to whom root gives what it creates here.
    heir: Option<(u32, u32)>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum IfMissing {
    Create,
    Fail,
}

/// Takes a missing file for `None`.
fn found<T>(outcome: io::Result<T>) -> io::Result<Option<T>> {
    match outcome {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        other => other.map(Some),
    }
}

pub(crate) fn list(dir: &Path) -> io::Result<Listing> {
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

pub(crate) fn read(path: &Path, range: Range<u64>) -> io::Result<Option<Vec<u8>>> {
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

/// Creates a target if it is missing. Returns true if root writes to it for another user.
pub(crate) fn prepare(target: &Path) -> io::Result<bool> {
    Ok(Dir::target(target, IfMissing::Create)?.heir.is_some())
}

pub(crate) fn put(local: &Path, target: &Path, name: &str) -> io::Result<()> {
    let (dir, name) = Dir::of_file(target, name, IfMissing::Create)?;
    found(dir.unlink(name))?;
    let flags = OFlags::NOFOLLOW | OFlags::CLOEXEC;
    let mut file = File::from(openat(CWD, local, flags, Mode::empty())?);
    if dir.heir.is_some() || linkat(CWD, local, &dir.file, name, AtFlags::empty()).is_err() {
        dir.write(name, &mut file)?;
    } else {
        file.sync_all()?;
    }
    dir.file.sync_all()
}

pub(crate) fn create(contents: impl Read, target: &Path, name: &str) -> io::Result<bool> {
    let (dir, name) = Dir::of_file(target, name, IfMissing::Create)?;
    let temporary = format!(".tmp{:016x}", codis_runtime::identity::random()?);
    let temporary = OsStr::new(&temporary);
    let written = dir.write(temporary, contents);
    let is_new = written.and_then(|()| dir.publish(temporary, name));
    // It is gone if it was renamed.
    let _ = dir.unlink(temporary);
    dir.file.sync_all().and(is_new)
}

pub(crate) fn remove(target: &Path, name: &str) -> io::Result<()> {
    let (dir, name) = Dir::of_file(target, name, IfMissing::Fail)?;
    found(dir.remove(name))?;
    dir.file.sync_all()
}

fn is_root() -> bool {
    rustix::process::geteuid().is_root()
}

impl Dir {
    /// Opens a target, whose own path may have links. If root creates it, it gets the owner of the
    /// directory above it.
    fn target(path: &Path, if_missing: IfMissing) -> io::Result<Self> {
        let file = match (
            openat(CWD, path, DIRECTORY, Mode::empty()),
            path.parent().zip(path.file_name()),
        ) {
            (Err(Errno::NOENT), Some((above, name))) if if_missing == IfMissing::Create => {
                return Self::target(above, if_missing)?.child(name, if_missing);
            }
            (opened, _) => File::from(opened?),
        };
        let metadata = file.metadata()?;
        let heir = (is_root() && metadata.uid() != 0).then(|| (metadata.uid(), metadata.gid()));
        Ok(Self { file, heir })
    }

    /// Opens the directory that has `name`. Also returns the last part of that name.
    fn of_file<'a>(
        target: &Path,
        name: &'a str,
        if_missing: IfMissing,
    ) -> io::Result<(Self, &'a OsStr)> {
        let mut parts = name.split('/').filter(|it| !it.is_empty()).map(OsStr::new);
        let last = parts.next_back().ok_or(ErrorKind::InvalidInput)?;
        let top = Self::target(target, if_missing)?;
        let dir = parts.try_fold(top, |dir, part| dir.child(part, if_missing))?;
        Ok((dir, last))
    }

    fn child(&self, name: &OsStr, if_missing: IfMissing) -> io::Result<Self> {
        match self.open(name) {
            Err(error)
                if error.kind() == ErrorKind::NotFound && if_missing == IfMissing::Create => {}
            opened => return opened,
        }
        match mkdirat(&self.file, name, Mode::RWXU) {
            Err(Errno::EXIST) => return self.open(name),
            created => created?,
        }
        let child = self.open(name)?;
        self.give(&child.file)?;
        self.file.sync_all().map(|()| child)
    }

    fn open(&self, name: &OsStr) -> io::Result<Self> {
        let mut flags = DIRECTORY;
        flags.set(OFlags::NOFOLLOW, is_root());
        match openat(&self.file, name, flags, Mode::empty()) {
            Err(Errno::LOOP | Errno::NOTDIR) if is_root() && self.kind(name)?.is_symlink() => {
                Err(io::Error::other(format!(
                    "{} is a symbolic link, which root does not follow: remove it, or run this \
                     command as the owner of the target",
                    name.display()
                )))
            }
            opened => Ok(Self {
                file: opened?.into(),
                heir: self.heir,
            }),
        }
    }

    fn kind(&self, name: &OsStr) -> io::Result<FileType> {
        let status = statat(&self.file, name, AtFlags::SYMLINK_NOFOLLOW)?;
        Ok(FileType::from_raw_mode(status.st_mode))
    }

    /// Changes the owner of a new file or directory. A backup that only root can read is better
    /// than none, so a file system that refuses this causes only a warning.
    fn give(&self, file: &File) -> io::Result<()> {
        static WARNING: Once = Once::new();
        if let Some((user, group)) = self.heir
            && file.metadata()?.uid() != user
            && let Err(error) = fchown(file, Some(user), Some(group))
        {
            WARNING.call_once(|| {
                report(format_args!(
                    "warning: cannot give the new files to user {user}, who owns the target: \
                     {error}; run this command as that user"
                ));
            });
        }
        Ok(())
    }

    /// Writes a new file durably.
    fn write(&self, name: &OsStr, mut contents: impl Read) -> io::Result<()> {
        let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
        let mut file = File::from(openat(&self.file, name, flags, Mode::RUSR | Mode::WUSR)?);
        self.give(&file)?;
        io::copy(&mut contents, &mut file)?;
        file.sync_all()
    }

    /// Moves a file to its final name. Returns false if that name exists.
    fn publish(&self, old: &OsStr, new: &OsStr) -> io::Result<bool> {
        let dir = &self.file;
        let published = match renameat_with(dir, old, dir, new, RenameFlags::NOREPLACE) {
            // NFS and old kernels lack that flag.
            Err(Errno::INVAL | Errno::NOSYS) => linkat(dir, old, dir, new, AtFlags::empty()),
            renamed => renamed,
        };
        match published {
            Err(Errno::EXIST) => Ok(false),
            other => Ok(other.map(|()| true)?),
        }
    }

    fn unlink(&self, name: &OsStr) -> io::Result<()> {
        Ok(unlinkat(&self.file, name, AtFlags::empty())?)
    }

    /// Deletes a file, a link, or a directory with its contents.
    fn remove(&self, name: &OsStr) -> io::Result<()> {
        if !self.kind(name)?.is_dir() {
            return self.unlink(name);
        }
        let child = self.open(name)?;
        let entries: Result<Vec<_>, _> = rustix::fs::Dir::read_from(&child.file)?.collect();
        for entry in entries? {
            let name = OsStr::from_bytes(entry.file_name().to_bytes());
            if name != "." && name != ".." {
                found(child.remove(name))?;
            }
        }
        Ok(unlinkat(&self.file, name, AtFlags::REMOVEDIR)?)
    }
}
