//! The tar archives of format 2: an index, and then the gzip files that it lists.

use std::io::{self, Read, Seek as _, Write};
use std::path::Path;

use anyhow::{Context as _, ensure};
use codis_backup::digest::{Hashing, digest_of};
use codis_backup::index::{File, Index, Part};
use codis_backup::log::BLOCK_BYTES;
use flate2::Compression;
use flate2::write::GzEncoder;
use tempfile::SpooledTempFile;

/// The cuts, one in each line.
pub(crate) const CUTS: &str = "cuts.json.gz";
const INDEX: &str = "index.json";
const HEADER_BYTES: usize = BLOCK_BYTES as usize;
/// A larger segment is compressed into a file.
const MEMORY_MAX: usize = 1 << 20;

/// Builds the archive of one segment.
pub(crate) struct Builder {
    index: Index,
    /// The compressed files, one after another.
    body: SpooledTempFile,
}

impl Builder {
    pub(super) fn new(index: Index, spool: &Path) -> Self {
        Self {
            index,
            body: tempfile::spooled_tempfile_in(MEMORY_MAX, spool),
        }
    }

    /// Compresses the concatenation of `inputs` as one file.
    pub(crate) fn add(
        &mut self,
        name: String,
        part: Option<Part>,
        inputs: impl IntoIterator<Item = impl Read>,
    ) -> io::Result<()> {
        let mut encoder = GzEncoder::new(Hashing::new(&mut self.body), Compression::fast());
        let copied = inputs
            .into_iter()
            .map(|mut it| io::copy(&mut it, &mut encoder));
        let plain_bytes = copied.sum::<io::Result<u64>>()?;
        let mut file = File::new(name, encoder.finish()?.finish(), part);
        file.plain_bytes = Some(plain_bytes);
        self.index.add_file(file);
        Ok(())
    }

    /// Writes the archive, and returns its index.
    pub(super) fn finish(mut self, output: impl Write) -> io::Result<Index> {
        let mut lines = Vec::new();
        for cut in self.index.cuts.drain(..) {
            serde_json::to_writer(&mut lines, &cut)?;
            lines.push(b'\n');
        }
        self.add(CUTS.to_owned(), None, [&lines[..]])?;
        self.body.rewind()?;
        write(&self.index, self.body, output)?;
        Ok(self.index)
    }
}

fn write(index: &Index, mut body: impl Read, output: impl Write) -> io::Result<()> {
    let mut archive = tar::Builder::new(io::BufWriter::new(output));
    let mut append = |name: &str, bytes: u64, data: &mut dyn Read| {
        let mut header = tar::Header::new_ustar();
        header.set_size(bytes);
        header.set_mode(0o600);
        header.set_uid(0);
        header.set_gid(0);
        header.set_mtime((index.end_ms() / 1000).unsigned_abs());
        archive.append_data(&mut header, name, data.take(bytes))
    };
    let text = index.encode()?;
    append(INDEX, text.len() as u64, &mut &text[..])?;
    for file in index.files.iter().filter(|it| it.plain_bytes.is_some()) {
        append(&file.name, file.bytes, &mut body)?;
    }
    archive.into_inner()?.flush()
}

/// Returns where the index ends in an archive that starts with these bytes.
pub(crate) fn index_end(head: &[u8]) -> Option<u64> {
    let header = tar::Header::from_byte_slice(head.get(..HEADER_BYTES)?);
    header.entry_size().ok()?.checked_add(BLOCK_BYTES)
}

/// Reads the index at the start of the archive `name`, and locates its files.
pub(crate) fn index(name: &str, head: &[u8]) -> anyhow::Result<Index> {
    let mut end = index_end(head).context("it is no tar archive")?;
    let text = head.get(HEADER_BYTES..end.try_into()?);
    let mut index = Index::decode(text.context("it is truncated")?)?;
    for file in index.files.iter_mut().filter(|it| it.plain_bytes.is_some()) {
        let start = end.next_multiple_of(BLOCK_BYTES) + BLOCK_BYTES;
        (file.location, end) = (Some((name.to_owned(), start)), start + file.bytes);
    }
    Ok(index)
}

/// Joins consecutive archives. The concatenation of gzip files is one too.
#[derive(Default)]
pub(crate) struct Merger {
    last: Index,
    files: Vec<(File, Vec<u8>)>,
}

impl Merger {
    /// Checks the next archive, and adds it.
    pub(crate) fn add(&mut self, archive: &[u8]) -> anyhow::Result<()> {
        self.last = index("", archive)?;
        for file in self.last.files.drain(..) {
            let Some((_, start)) = file.location else {
                self.files.push((file, Vec::new()));
                continue;
            };
            let bytes = archive.get(start.try_into()?..(start + file.bytes).try_into()?);
            let bytes = bytes.filter(|it| digest_of(it).1 == file.sha256);
            let bytes = bytes.with_context(|| format!("the checksum of {} is wrong", file.name))?;
            let Some((known, all)) = self.files.iter_mut().find(|it| it.0.name == file.name) else {
                self.files.push((file, bytes.to_vec()));
                continue;
            };
            if let Some((part, next)) = known.part.as_mut().zip(file.part) {
                ensure!(
                    part.end == next.start,
                    "{} does not continue its stream",
                    file.name
                );
                part.end = next.end;
            }
            known.plain_bytes = [known.plain_bytes, file.plain_bytes].into_iter().sum();
            all.extend_from_slice(bytes);
        }
        Ok(())
    }

    pub(super) fn finish(mut self) -> io::Result<Vec<u8>> {
        let (mut body, mut archive) = (Vec::new(), Vec::new());
        for (mut file, bytes) in self.files {
            if file.plain_bytes.is_some() {
                (file.bytes, file.sha256) = digest_of(&bytes);
            }
            body.extend(bytes);
            self.last.files.push(file);
        }
        write(&self.last, &body[..], &mut archive)?;
        Ok(archive)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn merged(archives: &[Vec<u8>]) -> anyhow::Result<Vec<u8>> {
        let mut merger = Merger::default();
        archives.iter().try_for_each(|it| merger.add(it))?;
        Ok(merger.finish()?)
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]
        #[test]
        fn a_merge_has_all_bytes_or_fails(parts: [Vec<u8>; 3], at: prop::sample::Index, mask: u8) {
            let mut archives = parts.clone().map(|part| {
                let mut builder = Builder::new(Index::default(), Path::new(""));
                let mut archive = Vec::new();
                builder.add("a.gz".to_owned(), None, [&part[..]]).unwrap();
                builder.finish(&mut archive).unwrap();
                archive
            });
            let (whole, mut plain) = (merged(&archives).unwrap(), Vec::new());
            let mut reader = tar::Archive::new(&whole[..]);
            let file = reader.entries().unwrap().nth(1).unwrap().unwrap();
            flate2::read::MultiGzDecoder::new(file).read_to_end(&mut plain).unwrap();
            prop_assert_eq!(plain, parts.concat());
            *at.get_mut(&mut archives[1]) ^= mask;
            prop_assert!(merged(&archives).ok().is_none_or(|it| it == whole));
        }
    }
}
