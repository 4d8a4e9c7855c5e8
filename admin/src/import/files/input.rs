//! Turns the forms in which backups come into one file that a server loads.

use std::fs::{self, File};
use std::io::{self, BufRead as _, BufReader, Read};
use std::os::unix::fs::{FileExt as _, symlink};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail, ensure};
use crc::{CRC_64_REDIS, Crc, Table};
use flate2::read::MultiGzDecoder;

/// The names under which a server looks for its files.
const SNAPSHOT: &str = "dump.rdb";
pub(crate) const APPEND_ONLY: &str = "appendonly.aof";
/// The first RDB version that can begin an append-only file.
const PREAMBLE_VERSION: u32 = 8;
/// A snapshot ends with this byte and its checksum.
const END: u8 = 0xff;
/// A snapshot from `redis-cli --rdb -` may be followed by a mark of this many hex digits.
const MARK_BYTES: usize = 40;
/// Enough bytes to recognize any format.
const HEAD_BYTES: u64 = 512;
const GZIP: &[u8] = b"\x1f\x8b";
/// Packed formats that are not read: the offset and bytes of the signature, and the program.
const PACKED: [(usize, &[u8], &str); 7] = [
    (0, GZIP, "gzip"),
    (0, b"\x28\xb5\x2f\xfd", "zstd"),
    (0, b"\xfd7zXZ", "xz"),
    (0, b"BZh", "bzip2"),
    (0, b"\x04\x22\x4d\x18", "lz4"),
    (0, b"PK\x03\x04", "zip"),
    (257, b"ustar", "tar"),
];
static CHECKSUM: Crc<u64, Table<16>> = Crc::<u64, Table<16>>::new(&CRC_64_REDIS);

/// How a server must load a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Format {
    /// An RDB file.
    Snapshot,
    /// Commands, with or without a snapshot before them.
    AppendOnly,
}

/// Puts the data at `path` into the folder of a server.
pub(crate) fn stage(path: &Path, folder: &Path) -> anyhow::Result<Format> {
    let parts = parts(path)?;
    if let [part] = &parts[..]
        && let Ok(part) = part.canonicalize()
        && part.is_file()
        && is_snapshot(&File::open(&part)?)?
    {
        symlink(part, folder.join(SNAPSHOT))?;
        return Ok(Format::Snapshot);
    }
    let joined = folder.join(APPEND_ONLY);
    let mut output = File::create(&joined)?;
    for part in &parts {
        ensure!(
            part.exists(),
            "its manifest names {}, which is missing: restore or unpack that file",
            part.display()
        );
        append(part, &mut output)
            .with_context(|| format!("copy {} to {}", part.display(), folder.display()))?;
    }
    let file = File::open(&joined)?;
    if is_snapshot(&file)? {
        fs::rename(joined, folder.join(SNAPSHOT))?;
        return Ok(Format::Snapshot);
    }
    check_signature(&head(&mut &File::open(&joined)?)?)?;
    Ok(Format::AppendOnly)
}

/// Returns the files that hold the data, in the order in which a server loads them.
fn parts(path: &Path) -> anyhow::Result<Vec<PathBuf>> {
    if path.is_dir() {
        let [manifest] = &manifests(path)[..] else {
            bail!(
                "the folder does not have exactly one *.manifest file: name the appendonlydir of \
                 a server, a manifest, or an RDB file"
            );
        };
        return listed(manifest);
    }
    if is_manifest(path) {
        return listed(path);
    }
    // A pipe has no real path.
    let real = path.canonicalize().unwrap_or_else(|_| path.to_owned());
    for manifest in real.parent().map(manifests).unwrap_or_default() {
        let parts = listed(&manifest).unwrap_or_default();
        let is_named = |part: &PathBuf| part.file_name() == real.file_name();
        let has_data = |part: &PathBuf| part.metadata().is_ok_and(|it| it.len() > 0);
        ensure!(
            !parts.iter().any(is_named) || !parts.iter().any(|it| !is_named(it) && has_data(it)),
            "it is only one part of an append-only file: import {} instead",
            manifest.display()
        );
    }
    Ok(vec![path.to_owned()])
}

fn is_manifest(path: &Path) -> bool {
    path.extension().is_some_and(|it| it == "manifest")
}

fn manifests(folder: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    let paths = entries.map(|entry| entry.path());
    paths.filter(|path| is_manifest(path)).collect()
}

/// Returns the base file and the incremental files of a manifest, whose lines look like
/// `file appendonly.aof.1.base.rdb seq 1 type b`.
fn listed(manifest: &Path) -> anyhow::Result<Vec<PathBuf>> {
    let text = fs::read_to_string(manifest)?;
    let (mut base, mut increments) = (Vec::new(), Vec::new());
    let lines = text.lines().map(str::trim);
    for line in lines.filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let entry = line.strip_prefix("file ").and_then(|rest| {
            let (name, rest) = rest.rsplit_once(" seq ")?;
            Some((name, rest.split_once(" type ")?.1.chars().next()?))
        });
        let path = |name: &str| manifest.with_file_name(name.trim_matches('"'));
        match entry {
            Some((name, 'b')) => base.push(path(name)),
            Some((name, 'i')) => increments.push(path(name)),
            // The history is part of the base file already.
            Some((_, 'h')) => {}
            _ => bail!("{} has an invalid line: {line}", manifest.display()),
        }
    }
    base.append(&mut increments);
    Ok(base)
}

/// Appends a file or a pipe, and decompresses it if it is gzip.
fn append(path: &Path, output: &mut File) -> io::Result<u64> {
    let mut file = File::open(path)?;
    let head = head(&mut file)?;
    let mut input = head.as_slice().chain(file);
    if head.starts_with(GZIP) {
        io::copy(&mut MultiGzDecoder::new(input), output)
    } else {
        io::copy(&mut input, output)
    }
}

fn head(input: &mut impl Read) -> io::Result<Vec<u8>> {
    let mut head = Vec::new();
    input.take(HEAD_BYTES).read_to_end(&mut head)?;
    Ok(head)
}

/// Returns the version of the snapshot with which a file begins.
fn snapshot_version(head: &[u8]) -> Option<u32> {
    let digits = head.get(..9)?;
    let digits = (digits.strip_prefix(b"REDIS")).or_else(|| digits.strip_prefix(b"VALKEY"))?;
    str::from_utf8(digits).ok()?.parse().ok()
}

/// Returns true if a file is a snapshot without commands after it.
fn is_snapshot(mut file: &File) -> io::Result<bool> {
    let head = head(&mut file)?;
    match snapshot_version(&head) {
        None => return Ok(false),
        Some(version) if version < PREAMBLE_VERSION => return Ok(true),
        Some(_) => {}
    }
    let mut len = file.metadata()?.len();
    let mut mark = [0; MARK_BYTES];
    if let Some(at) = len.checked_sub(MARK_BYTES as u64) {
        file.read_exact_at(&mut mark, at)?;
        if mark.iter().all(u8::is_ascii_hexdigit) {
            len = at;
        }
    }
    let mut end = [0; 9];
    let Some(at) = len.checked_sub(end.len() as u64).filter(|at| *at >= 9) else {
        return Ok(false);
    };
    file.read_exact_at(&mut end, at)?;
    let [END, stored @ ..] = end else {
        return Ok(false);
    };
    // A server with `rdbchecksum no` writes 0.
    let stored = u64::from_le_bytes(stored);
    Ok(stored == 0 || stored == checksum(head.as_slice().chain(file).take(at + 1))?)
}

fn checksum(input: impl Read) -> io::Result<u64> {
    let (mut input, mut digest) = (BufReader::with_capacity(1 << 20, input), CHECKSUM.digest());
    loop {
        let chunk = input.fill_buf()?;
        if chunk.is_empty() {
            return Ok(digest.finalize());
        }
        digest.update(chunk);
        let len = chunk.len();
        input.consume(len);
    }
}

/// Fails, with the cause, unless the bytes can begin an append-only file.
fn check_signature(head: &[u8]) -> anyhow::Result<()> {
    ensure!(!head.is_empty(), "it is empty: check what produced it");
    if snapshot_version(head).is_some() || matches!(head[0], b'*' | b'#') {
        return Ok(());
    }
    ensure!(
        !head.starts_with(b"VCS"),
        "it is a snapshot that Valkey has compressed as a whole: start valkey-server with it, and \
         import from that server"
    );
    for (at, signature, program) in PACKED {
        ensure!(
            !head.get(at..).is_some_and(|it| it.starts_with(signature)),
            "it is packed with {program}: unpack it first, or into a pipe and import /dev/stdin"
        );
    }
    bail!("it is neither an RDB file nor an append-only file: check the path")
}
