//! `SLOWLOG` about the proxy's own slow requests, in the reply shape of Redis.

use bytes::Bytes;
use codis_core::resp::{write_array, write_bulk, write_integer, write_simple};

use super::call::Call;
use crate::data::reply;
use crate::data::stats::slow::{self, Entry};

/// The number of entries that `SLOWLOG GET` returns by default.
const GET_DEFAULT: usize = 10;
const HELP: [&str; 9] = [
    "SLOWLOG <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
    "GET [<count>]",
    "    The latest slow requests of this proxy (default: 10, -1: all): id, time, microseconds,",
    "    arguments, client address, client name.",
    "LEN",
    "    The number of entries.",
    "RESET",
    "    Removes all entries.",
    "HELP",
];

impl Call<'_> {
    /// `SLOWLOG GET [n] | LEN | RESET | HELP`.
    pub(super) fn slowlog(&self) -> Bytes {
        let Some(part) = self.arg(1) else {
            return reply::wrong_arguments("SLOWLOG");
        };
        let shared = self.env.shared();
        let is = |name: &str| part.eq_ignore_ascii_case(name.as_bytes());
        match (self.arg(2), self.arg(3)) {
            (count, None) if is("GET") => self.slowlog_get(count),
            (None, None) if is("LEN") => reply::integer(slow::len(shared.slow()) as u64),
            (None, None) if is("RESET") => {
                slow::reset(shared.slow());
                reply::OK
            }
            (None, None) if is("HELP") => help(),
            (_, _) if ["GET", "LEN", "RESET", "HELP"].into_iter().any(is) => {
                reply::wrong_arguments(&format!("SLOWLOG|{}", self.arg_text(1).to_uppercase()))
            }
            (_, _) => {
                let part = self.arg_text(1);
                reply::error(&format!(
                    "ERR unknown subcommand '{part}'. Try SLOWLOG HELP."
                ))
            }
        }
    }

    fn slowlog_get(&self, count: Option<&[u8]>) -> Bytes {
        let count = match count.map(|text| std::str::from_utf8(text).map(str::parse::<i64>)) {
            None => GET_DEFAULT,
            Some(Ok(Ok(-1))) => usize::MAX,
            Some(Ok(Ok(count))) => match usize::try_from(count) {
                Ok(count) => count,
                Err(_) => {
                    return reply::error("ERR count should be greater than or equal to -1");
                }
            },
            Some(Ok(Err(_)) | Err(_)) => {
                return reply::error("ERR value is not an integer or out of range");
            }
        };
        let entries = slow::latest(self.env.shared().slow(), count);
        let mut out = Vec::new();
        write_array(&mut out, entries.len());
        // Arguments are the keys and values of other users.
        let hides_args =
            (0..self.settings().backend_number_databases).any(|db| self.hides_keys(db));
        for entry in entries {
            write_entry(&mut out, &entry, hides_args);
        }
        Bytes::from(out)
    }
}

/// Writes exactly the fields of Redis, because client libraries fail on additional ones.
fn write_entry(out: &mut Vec<u8>, entry: &Entry, hides_args: bool) {
    write_array(out, 6);
    for number in [entry.id, entry.time, entry.micros] {
        write_integer(out, i64::try_from(number).unwrap_or(i64::MAX));
    }
    write_array(out, entry.args.len());
    for (index, arg) in entry.args.iter().enumerate() {
        let is_hidden = hides_args && index > 0;
        write_bulk(out, if is_hidden { slow::REDACTED } else { arg });
    }
    write_bulk(out, entry.client.as_bytes());
    write_bulk(out, &entry.name);
}

fn help() -> Bytes {
    let mut out = Vec::new();
    write_array(&mut out, HELP.len());
    for line in HELP {
        write_simple(&mut out, line.as_bytes());
    }
    Bytes::from(out)
}
