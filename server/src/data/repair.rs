//! Removes torn commands and transactions from the append-only files, before a server loads them.

use std::fs::{self, File};
use std::io::{self, Read as _, Seek as _, SeekFrom};
use std::ops::Range;
use std::os::unix::fs::{FileExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use anyhow::Context as _;

use super::seams::{Seam, Transactions};
use super::{ASIDE, DataFiles, commands, names_in, preamble};

/// The start of the name of a set with files that had a seam.
const SEAM_SET: &str = "seam-";
/// The same, if the seam was ambiguous.
const AMBIGUOUS_SET: &str = "ambiguous-";
/// A power cut keeps whole sectors of an unfinished write.
const SECTOR_BYTES: u64 = 512;

/// What a start knows about the files, and may do with them.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RepairOptions<'a> {
    /// The size of the last file at the last start, if that left no open transaction.
    pub(crate) repaired_at: Option<u64>,
    /// False with `aof-load-truncated no`, where the server must refuse a torn end.
    pub(crate) may_truncate: bool,
    /// The file that gets the bytes of a torn end.
    pub(crate) torn_end: &'a Path,
}

/// The faults of one file.
#[derive(Debug, Default)]
struct Faults {
    seams: Vec<Seam>,
    /// The incomplete command or transaction at the end. Only NUL bytes follow it.
    torn: Range<u64>,
}

impl DataFiles {
    /// Leaves only complete commands and transactions in the append-only files, and keeps their
    /// times. A file with other damage is left to the server, which refuses it.
    pub(crate) fn repair(&self, options: RepairOptions<'_>) -> anyhow::Result<()> {
        // The server reports a manifest that cannot be read, and a missing part.
        let parts = self.appended_parts().unwrap_or_default();
        let mut is_last = true;
        for part in parts.iter().rev().filter(|it| it.is_file()) {
            let name = part.display();
            let faults = examine(part, options.repaired_at);
            let Faults { seams, mut torn } = faults.with_context(|| format!("read {name}"))?;
            // Before later commands, a torn end is a gap in the data.
            if is_last {
                if !options.may_truncate {
                    torn.start = torn.end;
                }
                is_last = torn.start == 0;
                let truncated = truncate(part, torn, options.torn_end);
                truncated.with_context(|| format!("remove the torn end of {name}"))?;
            }
            if !seams.is_empty() {
                self.close_seams(part, &seams).with_context(|| {
                    format!(
                        "copy {name} without its torn transaction, which would make the server \
                         drop later writes: free some disk space"
                    )
                })?;
            }
        }
        Ok(())
    }

    /// Replaces `part` with a copy that lacks the torn transactions, and keeps the original.
    fn close_seams(&self, part: &Path, seams: &[Seam]) -> io::Result<()> {
        let name = part.file_name().unwrap_or_default().display();
        let partial = part.with_file_name(format!(".repaired-{name}"));
        let doubtful = seams.iter().find(|it| !it.is_certain);
        let set = self.free_set(doubtful.map_or(SEAM_SET, |_| AMBIGUOUS_SET));
        let replace = || {
            let original = File::open(part)?;
            let metadata = original.metadata()?;
            let starts = [0].into_iter().chain(seams.iter().map(|it| it.torn.end));
            let ends = seams.iter().map(|it| it.torn.start).chain([metadata.len()]);
            let copy = copy(&original, starts.zip(ends).map(|it| it.0..it.1), &partial)?;
            copy.set_permissions(metadata.permissions())?;
            copy.set_modified(metadata.modified()?)?;
            copy.sync_all()?;
            self.link_into(&set)?;
            rustix::fs::syncfs(&copy)?;
            fs::rename(&partial, part)?;
            File::open(part.with_file_name("."))?.sync_all()
        };
        replace().inspect_err(|_| drop(fs::remove_file(&partial)))?;
        let (part, set) = (part.display(), set.display());
        match doubtful {
            None => tracing::warn!(
                "{part}: a torn transaction before later writes is removed. The original files \
                 are kept in {set}"
            ),
            Some(seam) => tracing::error!(
                "{part}: the transaction at byte {} is torn, and its end is ambiguous. No \
                 acknowledged write is removed, but a part of that transaction may be applied. \
                 The original files are kept in {set}: see \"A torn transaction\" in \
                 docs/reference/recovery.md",
                seam.torn.start
            ),
        }
        Ok(())
    }

    /// Returns the directory for a set that no later set replaces.
    fn free_set(&self, prefix: &str) -> PathBuf {
        let path = |number: u32| self.dir.join(ASIDE).join(format!("{prefix}{number}"));
        let mut paths = (1..u32::MAX).map(path);
        paths.find(|it| !it.exists()).unwrap_or_else(|| path(0))
    }
}

/// Returns true if the originals of ambiguous files are still kept beside the data in `dir`.
pub(crate) fn has_ambiguous_set(dir: &Path) -> bool {
    let names = names_in(&dir.join(ASIDE)).unwrap_or_default();
    names.iter().any(|it| it.starts_with(AMBIGUOUS_SET))
}

fn examine(part: &Path, repaired_at: Option<u64>) -> io::Result<Faults> {
    let file = File::open(part)?;
    let (len, written) = (file.metadata()?.len(), written_len(&file)?);
    let Some(first) = preamble::end(&file, written)? else {
        let torn = len..len;
        return Ok(Faults {
            torn,
            ..Faults::default()
        });
    };
    // The checksum of a snapshot may end in NUL.
    let written = written.max(first);
    let mut transactions = Transactions::default();
    let handle = |place, command| transactions.handle(place, command);
    let Some(complete) = commands::read(&file, first..written, handle)? else {
        let torn = written..written;
        return Ok(Faults {
            torn,
            ..Faults::default()
        });
    };
    let is_cut = complete < len || len.is_multiple_of(SECTOR_BYTES);
    let (seams, open) = transactions.finish(repaired_at, is_cut);
    let torn = open.unwrap_or(complete)..written;
    Ok(Faults { seams, torn })
}

/// Returns the size of a file without its trailing NUL bytes. A power cut leaves them where the
/// size has reached the disk before the content. No command ends in NUL.
fn written_len(file: &File) -> io::Result<u64> {
    let (mut end, mut buffer) = (file.metadata()?.len(), [0; 4096]);
    while end > 0 {
        let size = end.min(buffer.len() as u64);
        let block = &mut buffer[..size as usize];
        end -= size;
        file.read_exact_at(block, end)?;
        if let Some(last) = block.iter().rposition(|byte| *byte != 0) {
            return Ok(end + last as u64 + 1);
        }
    }
    Ok(0)
}

/// Truncates `part` before the `torn` bytes, and saves those in `kept`.
fn truncate(part: &Path, torn: Range<u64>, kept: &Path) -> io::Result<()> {
    let (metadata, name) = (part.metadata()?, part.display());
    if torn.start == metadata.len() {
        return Ok(());
    }
    let file = File::options().read(true).write(true).open(part)?;
    // A damaged length in the middle of a file looks like a torn end too.
    if !torn.is_empty()
        && let Err(error) = copy(&file, [torn.clone()], kept).and_then(|it| it.sync_all())
    {
        tracing::warn!("cannot save the torn end in {}: {error}", kept.display());
        let _absent = fs::remove_file(kept);
    }
    file.set_len(torn.start)?;
    // The time of the last write shows the sentinels how recent the data is.
    if let Err(error) = file.set_modified(metadata.modified()?) {
        tracing::warn!("cannot keep the time of {name}: {error}");
    }
    file.sync_all()?;
    let count = metadata.len() - torn.start;
    match torn.is_empty() {
        true => {
            tracing::warn!("{name}: its last {count} bytes never reached the disk and are removed");
        }
        false => tracing::warn!(
            "{name}: its last {count} bytes are a torn command or transaction and are removed"
        ),
    }
    Ok(())
}

/// Creates the file `to` with these `ranges` of a file.
fn copy(
    mut from: &File,
    ranges: impl IntoIterator<Item = Range<u64>>,
    to: &Path,
) -> io::Result<File> {
    let mut options = File::options();
    options.write(true).create(true).truncate(true).mode(0o600);
    let mut copy = options.open(to)?;
    for range in ranges {
        from.seek(SeekFrom::Start(range.start))?;
        io::copy(&mut from.take(range.end - range.start), &mut copy)?;
    }
    Ok(copy)
}

#[cfg(test)]
mod tests;
