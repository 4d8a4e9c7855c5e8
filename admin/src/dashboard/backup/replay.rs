//! Makes a replication stream independent of the time at which it is replayed.
//!
//! Redis 6.2 replicates relative TTLs. `HPERSIST` and `HSETEX FXX` of Redis 8 skip a field whose
//! deadline has passed, even while the server loads a file.

use std::io::{Read, Write};

use anyhow::Context as _;
use codis_core::resp::encode_command;
use redis::Parser;

/// A deadline in the year 3000. Redis refuses those above 2^46.
const NEVER_MS: &[u8] = b"32503680000000";

type Command = Vec<Vec<u8>>;

/// Copies a stream of `len` bytes. `times` has its cuts in order: the number of bytes after each,
/// and its time.
pub fn copy(
    (mut input, mut len): (impl Read, u64),
    mut times: &[(u64, i64)],
    output: &mut impl Write,
) -> anyhow::Result<()> {
    let (mut parser, mut bytes) = (Parser::new(), Vec::new());
    while len > 0 {
        let command: Command = redis::from_redis_value(parser.parse_value(&mut input)?)?;
        bytes.clear();
        encode_command(&mut bytes, &command);
        let rest = len.checked_sub(bytes.len() as u64);
        len = rest.context("the stream ends within a command")?;
        times = &times[times.partition_point(|it| it.0 > len)..];
        let time_ms = times.first().context("the stream has no last cut")?.1;
        if let Some(commands) = rewrite(&command, time_ms) {
            bytes.clear();
            for command in commands {
                encode_command(&mut bytes, &command);
            }
        }
        output.write_all(&bytes)?;
    }
    Ok(output.flush()?)
}

/// Returns the commands that replace one which ran just before `time_ms`, if it needs any.
fn rewrite(command: &[Vec<u8>], time_ms: i64) -> Option<Vec<Command>> {
    let [name, key, rest @ ..] = command else {
        return None;
    };
    let is = |word: &[u8], wanted: &str| word.eq_ignore_ascii_case(wanted.as_bytes());
    let (ttl, unit_ms) = match (&name.to_ascii_uppercase()[..], rest) {
        (b"HPERSIST", _) => {
            let words: [&[u8]; 4] = [b"HPEXPIREAT", key, NEVER_MS, b"XX"];
            let extend = [&words.map(<[u8]>::to_vec), rest].concat();
            return Some(vec![extend, command.to_vec()]);
        }
        (b"HSETEX", _) => {
            // The condition has held at the master.
            let mut options = rest.iter().take_while(|it| !is(it, "FIELDS"));
            let place = options.position(|it| is(it, "FXX"))?;
            return Some(vec![[&command[..place + 2], &rest[place + 1..]].concat()]);
        }
        (b"EXPIRE" | b"SETEX", [ttl, ..]) => (ttl, 1000),
        (b"PEXPIRE" | b"PSETEX", [ttl, ..]) => (ttl, 1),
        (b"RESTORE", [ttl, _, options @ ..]) if !options.iter().any(|it| is(it, "ABSTTL")) => {
            (ttl, 1)
        }
        (b"SET", [_, options @ ..]) => options.windows(2).find_map(|it| {
            let unit_ms = is(&it[0], "PX").then_some(1);
            Some((&it[1], unit_ms.or(is(&it[0], "EX").then_some(1000))?))
        })?,
        _ => return None,
    };
    let ttl: i64 = str::from_utf8(ttl).ok()?.parse().ok()?;
    let deadline = time_ms.checked_add(ttl.checked_mul(unit_ms).filter(|it| *it > 0)?)?;
    let expire = vec![
        b"PEXPIREAT".to_vec(),
        key.clone(),
        deadline.to_string().into(),
    ];
    Some(vec![command.to_vec(), expire])
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn stream(lines: &str) -> Vec<u8> {
        let mut bytes = Vec::new();
        for line in lines.split("; ") {
            encode_command(&mut bytes, &Vec::from_iter(line.split(' ')));
        }
        bytes
    }

    fn replayed(input: &[u8], times: &[(u64, i64)]) -> anyhow::Result<Vec<u8>> {
        let mut output = Vec::new();
        copy((input, input.len() as u64), times, &mut output)?;
        Ok(output)
    }

    #[test]
    fn a_relative_ttl_counts_from_the_next_cut() {
        let later = "set b EX px 7; RESTORE c 0 x; SET d v PXAT 5; HSETEX h FXX FIELDS 1 FXX v";
        let times = [(stream(later).len() as u64, 100), (0, 200)];
        let output = replayed(&stream(&format!("EXPIRE a 2; {later}")), &times);
        let expected = "EXPIRE a 2; PEXPIREAT a 2100; set b EX px 7; PEXPIREAT b 207; \
                        RESTORE c 0 x; SET d v PXAT 5; HSETEX h FIELDS 1 FXX v";
        assert_eq!(output.unwrap(), stream(expected));
    }

    proptest! {
        #[test]
        fn other_commands_stay_and_a_part_is_refused(
            arguments in prop::collection::vec(any::<Vec<u8>>(), 0..4),
            end: prop::sample::Index,
        ) {
            let mut input = Vec::new();
            encode_command(&mut input, &[vec![b"RPUSH".to_vec()], arguments].concat());
            prop_assert_eq!(&replayed(&input, &[(0, 0)]).unwrap(), &input);
            let part = &input[..1 + end.index(input.len() - 1)];
            prop_assert!(replayed(part, &[(0, 0)]).is_err());
        }
    }
}
