//! Reads the last commands of the append-only files.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::Path;

use codis_core::identity::Tail;

use super::DataFiles;

/// Two files can be ordered if the earlier one lacks much less than this.
const READ_MAX: u64 = 64 << 20;
/// A time in milliseconds, and the end of its line.
const DEADLINE_BYTES: usize = 15;
/// Each server adds these to its files in its own way.
const FRAMING: [&[u8]; 3] = [b"SELECT", b"MULTI", b"EXEC"];
/// The last line of the file `starts`. A start that does not repair the files writes none.
const REPAIRED: &str = "repaired";

/// Returns the size of the last file at the last start, if that has repaired the files.
pub(crate) fn repaired_at(starts: &Path) -> Option<u64> {
    let text = fs::read_to_string(starts).ok()?;
    let size = text.split(' ').next()?.parse().unwrap_or(0);
    (text.lines().last() == Some(REPAIRED)).then_some(size)
}

impl DataFiles {
    /// Returns a sample of the last commands of repaired files. It records this start in the file
    /// `starts`.
    ///
    /// It has only the commands of the last run that wrote any. That run may have continued files
    /// which had lost their end, so earlier commands would make a fork look like a continuation.
    pub(crate) fn tail(&self, starts: &Path) -> io::Result<Tail> {
        if !self.is_appended {
            return Ok(Tail::default());
        }
        let parts = self.appended_parts()?;
        let end = parts.last().map(|it| place(it, it.metadata()?.len()));
        let end = end.transpose()?.unwrap_or_default();
        let earlier = fs::read_to_string(starts).unwrap_or_default();
        let start = earlier.lines().find(|it| *it != end).unwrap_or_default();
        fs::write(starts, format!("{end}\n{start}\n{REPAIRED}\n"))?;
        File::open(starts)?.sync_all()?;
        let (mut left, mut commands) = (READ_MAX, Vec::new());
        for part in parts.into_iter().rev() {
            let start = start
                .split(' ')
                .next()
                .and_then(|it| it.parse().ok())
                .filter(|it| place(&part, *it).is_ok_and(|it| it == start));
            let file = File::open(part)?;
            let size = file.metadata()?.len();
            let written = start.and_then(|it| size.checked_sub(it));
            let count = written.unwrap_or(size).min(left);
            let mut bytes = vec![0; count as usize];
            file.read_exact_at(&mut bytes, size - count)?;
            commands.splice(..0, checksums(&bytes));
            left = written.map_or(left - count, |_| 0);
        }
        Ok(Tail::of(&commands))
    }
}

/// Names an offset in a file. The name includes a checksum of the bytes before it, because a
/// rewrite in Redis 6.2 keeps the name of the file.
fn place(part: &Path, offset: u64) -> io::Result<String> {
    let mut bytes = vec![0; offset.min(4096) as usize];
    let from = offset - bytes.len() as u64;
    File::open(part)?.read_exact_at(&mut bytes, from)?;
    Ok(format!(
        "{offset} {:08x} {}",
        crc32fast::hash(&bytes),
        part.display()
    ))
}

/// Returns the checksum of a command. In Redis 6.2, each server computes its own deadlines.
fn checksum(name: &[u8], command: &[u8]) -> u32 {
    let rest = &command[..command.len().saturating_sub(DEADLINE_BYTES)];
    let has_deadline = name == b"PEXPIREAT" || rest.ends_with(b"PXAT\r\n$13\r\n");
    crc32fast::hash(if has_deadline { rest } else { command })
}

/// Why no command begins at some byte.
enum Break {
    Incomplete,
    Invalid,
}

/// Returns the checksums of the writes. `bytes` may begin anywhere.
fn checksums(mut bytes: &[u8]) -> Vec<u32> {
    let mut found = Vec::new();
    loop {
        let start = bytes;
        match command(&mut bytes) {
            Ok(Some(name)) if !FRAMING.iter().any(|it| it.eq_ignore_ascii_case(name)) => {
                found.push(checksum(name, &start[..start.len() - bytes.len()]));
            }
            Ok(_) => {}
            Err(Break::Incomplete) => return found,
            // What came before was a snapshot, or a part of a value.
            Err(Break::Invalid) => {
                found.clear();
                let next = bytes.iter().position(|it| *it == b'*');
                bytes = &bytes[next.unwrap_or(bytes.len())..];
            }
        }
    }
}

/// Consumes one command and returns its name, or consumes an annotation.
fn command<'a>(bytes: &mut &'a [u8]) -> Result<Option<&'a [u8]>, Break> {
    if bytes.starts_with(b"#") {
        return number(bytes, b"#TS:").map(|_| None);
    }
    let mut name = None;
    for _ in 0..number(bytes, b"*")? {
        let len = number(bytes, b"$")?;
        let argument = bytes.split_off(..len).ok_or(Break::Incomplete)?;
        name.get_or_insert(argument);
        expect(bytes, b"\r\n")?;
    }
    Ok(name)
}

fn number(bytes: &mut &[u8], prefix: &[u8]) -> Result<usize, Break> {
    expect(bytes, prefix)?;
    let mut number = 0_usize;
    while let [digit @ b'0'..=b'9', rest @ ..] = *bytes {
        number = number
            .saturating_mul(10)
            .saturating_add(usize::from(digit - b'0'));
        *bytes = rest;
    }
    expect(bytes, b"\r\n").map(|()| number)
}

fn expect(bytes: &mut &[u8], text: &[u8]) -> Result<(), Break> {
    match bytes.strip_prefix(text) {
        Some(rest) => *bytes = rest,
        None if text.starts_with(bytes) => return Err(Break::Incomplete),
        None => return Err(Break::Invalid),
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn file(commands: &str) -> Vec<u8> {
        let encode = |line: &str| {
            redis::Cmd::new()
                .arg(Vec::from_iter(line.split(' ')))
                .get_packed_command()
        };
        commands.split("; ").flat_map(encode).collect()
    }

    #[test]
    fn a_rewrite_under_the_same_name_voids_a_place() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let [first, appended, rewritten] = ["abc", "abcd", "xbcd"].map(|content| {
            fs::write(&file, content).unwrap();
            place(file.path(), 3).unwrap()
        });
        assert!(first == appended && first != rewritten);
    }

    #[test]
    fn only_the_writes_that_a_server_loads_are_counted() {
        let plain = checksums(&file("SET a 1; DEL a; INCR b"));
        let framed = file("SELECT 0; SET a 1; multi; DEL a; INCR b; exec; INCR c");
        assert_eq!(plain.len(), 3);
        assert_eq!(
            checksums(&[b"#TS:17\r\n", &framed[..framed.len() - 1]].concat()),
            plain
        );
    }

    proptest! {
        #[test]
        fn any_part_of_a_file_has_a_part_of_its_commands(from in 0..40_usize, cut in 0..30_usize) {
            let whole = file("SET a *1; SET b $2; SET c #3; SET d 4; SET e 5; SET f 6");
            let part = checksums(&whole[from..whole.len() - cut]);
            prop_assert!(part.len() >= 2);
            prop_assert!(checksums(&whole).windows(part.len()).any(|it| it == part));
        }

        #[test]
        fn any_bytes_are_read(text in "([*$#][0-9]{0,21}|\r\n|x){0,20}") {
            prop_assert!(checksums(text.as_bytes()).len() <= text.matches('*').count());
        }
    }
}
