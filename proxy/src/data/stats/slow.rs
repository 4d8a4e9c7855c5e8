//! The slow log: requests that took longer than `slowlog_log_slower_than`.
//!
//! Each worker keeps its own ring, so that a fast request costs one comparison; a reader merges the
//! rings by the ids of their entries. Arguments are truncated as in Redis, and those that may be
//! secret are left out.

mod stalls;

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{SystemTime, UNIX_EPOCH};

use codis_core::command::{self, Name};

pub(crate) use self::stalls::{Sample, Stalls};

/// Arguments of a request that an entry shows; the last one says how many more there were.
const ARGS_MAX: usize = 32;
/// Bytes of an argument that an entry shows, before it says how many more there were.
const ARG_BYTES_MAX: usize = 128;
/// Stands for an argument that is not shown.
pub(crate) const REDACTED: &[u8] = b"(redacted)";

/// A slow request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Entry {
    /// Unique in the process, ascending in time.
    pub id: u64,
    /// When its reply came, in seconds since 1970.
    pub time: u64,
    /// From its decoding to its reply, in microseconds.
    pub micros: u64,
    /// The command and its arguments, truncated.
    pub args: Vec<Vec<u8>>,
    /// The client's address.
    pub client: String,
    /// The client's name, often empty.
    pub name: Vec<u8>,
    /// The server that answered last; empty when the proxy did.
    pub backend: String,
}

/// What is known of a slow request beside its bytes.
#[derive(Clone, Copy, Debug)]
pub struct SlowRequest<'a> {
    /// From its decoding to its reply, in microseconds.
    pub micros: u64,
    /// The client's address.
    pub client: &'a str,
    /// The client's name.
    pub name: &'a [u8],
    /// The server that answered; empty when the proxy did.
    pub backend: &'a str,
}

/// The ring of one worker.
#[derive(Debug)]
pub struct SlowLog {
    ids: Arc<AtomicU64>,
    len_max: usize,
    entries: Mutex<VecDeque<Arc<Entry>>>,
}

impl SlowLog {
    /// A ring of `len_max` entries that takes its ids from `ids`.
    pub fn new(ids: Arc<AtomicU64>, len_max: usize) -> Self {
        Self {
            ids,
            len_max,
            entries: Mutex::default(),
        }
    }

    /// Returns the number of slow requests at all rings that share the ids.
    pub(crate) fn taken(&self) -> u64 {
        self.ids.load(Ordering::Relaxed)
    }

    /// Counts a slow request that gets no entry.
    pub(crate) fn skip(&self) {
        self.ids.fetch_add(1, Ordering::Relaxed);
    }

    fn entries(&self) -> MutexGuard<'_, VecDeque<Arc<Entry>>> {
        self.entries.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Keeps a request, given as a multi-bulk. The oldest entry makes room.
    pub fn add(&self, raw: &[u8], request: SlowRequest<'_>) {
        if self.len_max == 0 {
            return;
        }
        let time = SystemTime::now().duration_since(UNIX_EPOCH);
        let mut entry = Entry {
            id: 0,
            time: time.map_or(0, |span| span.as_secs()),
            micros: request.micros,
            args: shown(raw),
            client: request.client.to_owned(),
            name: request.name.to_vec(),
            backend: request.backend.to_owned(),
        };
        let mut entries = self.entries();
        entry.id = self.ids.fetch_add(1, Ordering::Relaxed);
        entries.truncate(self.len_max - 1);
        entries.push_front(Arc::new(entry));
    }
}

/// The latest entries of all rings, newest first, `max` at the most.
pub(crate) fn latest<'a>(rings: impl Iterator<Item = &'a SlowLog>, max: usize) -> Vec<Arc<Entry>> {
    let mut all = Vec::new();
    let mut len_max = 0;
    for ring in rings {
        len_max = ring.len_max;
        all.extend(ring.entries().iter().cloned());
    }
    all.sort_by_key(|entry| std::cmp::Reverse(entry.id));
    all.truncate(max.min(len_max));
    all
}

/// Returns how many entries [`latest`] would return without a limit.
pub(crate) fn len<'a>(rings: impl Iterator<Item = &'a SlowLog>) -> usize {
    let (mut all, mut len_max) = (0, 0);
    for ring in rings {
        len_max = ring.len_max;
        all += ring.entries().len();
    }
    all.min(len_max)
}

/// Forgets all entries; ids continue.
pub(crate) fn reset<'a>(rings: impl Iterator<Item = &'a SlowLog>) {
    for ring in rings {
        ring.entries().clear();
    }
}

/// The arguments of a multi-bulk request as an entry shows them.
fn shown(raw: &[u8]) -> Vec<Vec<u8>> {
    let (count, mut rest) = header(raw, b'*').unwrap_or((0, &[]));
    let mut args = Vec::with_capacity(count.min(ARGS_MAX));
    while args.len() < count {
        if args.len() == ARGS_MAX - 1 && count > ARGS_MAX {
            let more = count - ARGS_MAX + 1;
            args.push(format!("... ({more} more arguments)").into_bytes());
            break;
        }
        let Some((len, data)) = header(rest, b'$') else {
            break;
        };
        let Some((arg, behind)) = data.split_at_checked(len) else {
            break;
        };
        args.push(cut(arg, ARG_BYTES_MAX));
        rest = behind.get(2..).unwrap_or_default();
    }
    redact(&mut args);
    args
}

/// Parses the number after `mark` at the start of `text`, and returns it with the following lines.
fn header(text: &[u8], mark: u8) -> Option<(usize, &[u8])> {
    let text = text.strip_prefix(&[mark])?;
    let end = text.iter().position(|byte| *byte == b'\r')?;
    let number = std::str::from_utf8(&text[..end]).ok()?.parse().ok()?;
    Some((number, text.get(end + 2..)?))
}

/// Returns at most `max` bytes of an argument, followed by the number of the others.
pub(crate) fn cut(arg: &[u8], max: usize) -> Vec<u8> {
    if arg.len() <= max {
        return arg.to_vec();
    }
    let mut out = arg[..max].to_vec();
    let more = arg.len() - max;
    out.extend_from_slice(format!("... ({more} more bytes)").as_bytes());
    out
}

/// Hides the arguments that may be secret. The proxy does not know where a refused or an unknown
/// command has its secrets, so only the words that name it remain.
pub(crate) fn redact(args: &mut [Vec<u8>]) {
    let is = |at: usize, word: &str| {
        let arg = args.get(at);
        arg.is_some_and(|it| it.eq_ignore_ascii_case(word.as_bytes()))
    };
    let command = args.first().and_then(|name| command::lookup(name).ok());
    let known = command.filter(|it| it.index().is_some());
    let open = match known {
        None => 1,
        Some(_) if is(0, "AUTH") => 1,
        Some(_) if is(0, "HELLO") || is(0, "ACL") => 2,
        Some(_) if is(0, "COMMAND") && (is(1, "GETKEYS") || is(1, "GETKEYSANDFLAGS")) => 3,
        Some(command) if command.resolve(&*args).is_ok() => return,
        Some(_) if is(0, "CONFIG") && is(1, "SET") => 3,
        Some(command) => 1 + usize::from(command.parts().next().is_some()),
    };
    for (index, arg) in args.iter_mut().enumerate() {
        let kept = if index < open {
            Name::first_word(arg).len()
        } else {
            0
        };
        if index >= open || kept < arg.len() {
            arg.truncate(kept);
            arg.extend_from_slice(REDACTED);
        }
    }
}

#[cfg(test)]
mod tests {
    use codis_core::resp::encode_command;

    use super::*;

    fn raw(args: &[&str]) -> Vec<u8> {
        let mut out = Vec::new();
        encode_command(&mut out, args);
        out
    }

    fn texts(args: &[&str]) -> Vec<String> {
        let shown = shown(&raw(args));
        shown
            .into_iter()
            .map(|arg| String::from_utf8(arg).unwrap())
            .collect()
    }

    fn request(micros: u64) -> SlowRequest<'static> {
        SlowRequest {
            micros,
            client: "127.0.0.1:1",
            name: b"n",
            backend: "b:1",
        }
    }

    #[test]
    fn arguments_are_cut_as_redis_cuts_them() {
        let long = "x".repeat(130);
        assert_eq!(
            texts(&["GET", &long]),
            ["GET", &format!("{}... (2 more bytes)", "x".repeat(128))]
        );
        let many: Vec<&str> = std::iter::repeat_n("DEL", 33).collect();
        let shown = texts(&many);
        assert_eq!((shown.len(), &*shown[31]), (32, "... (2 more arguments)"));
        assert_eq!(texts(&many[..32]).len(), 32);
        assert_eq!(texts(&many[..32])[31], "DEL");
    }

    #[test]
    fn passwords_are_not_shown() {
        assert_eq!(
            texts(&["auth", "u", "p"]),
            ["auth", "(redacted)", "(redacted)"]
        );
        assert_eq!(
            texts(&["HELLO", "2", "AUTH", "u", "p"]),
            ["HELLO", "2", "(redacted)", "(redacted)", "(redacted)"]
        );
    }

    #[test]
    fn refused_and_unknown_commands_show_only_their_names() {
        for (request, expected) in [
            ("config,set,requirepass,p", "config set requirepass #"),
            ("CONFIG,SET,hz,10,masterauth,p", "CONFIG SET hz # # #"),
            ("CONFIG,SET,requirepass p", "CONFIG SET requirepass#"),
            ("CONFIG,SET\0,requirepass,p", "CONFIG SET# # #"),
            ("CONFIG,GET,hz", "CONFIG GET hz"),
            ("MIGRATE,h,1,k,0,1,AUTH,p", "MIGRATE # # # # # # #"),
            ("SLOTSRESTORE-ASYNC-AUTH,p", "SLOTSRESTORE-ASYNC-AUTH #"),
            ("SENTINEL,SET,m,auth-pass,p", "SENTINEL # # # #"),
            ("ACL,SETUSER,u,>p", "ACL SETUSER # #"),
            ("COMMAND,GETKEYS,AUTH,p", "COMMAND GETKEYS AUTH #"),
            ("AUTH\0,p", "AUTH# #"),
            ("AUTH p", "AUTH#"),
            ("SET,AUTH,v", "SET AUTH v"),
        ] {
            let args: Vec<&str> = request.split(',').collect();
            assert_eq!(texts(&args).join(" ").replace("(redacted)", "#"), expected);
        }
    }

    #[test]
    fn broken_bytes_show_what_is_whole() {
        assert_eq!(shown(b""), Vec::<Vec<u8>>::new());
        assert_eq!(shown(b"*2\r\n$3\r\nGET\r\n$9\r\nab"), vec![b"GET".to_vec()]);
        assert_eq!(shown(b"*2\r\n$-1\r\n"), Vec::<Vec<u8>>::new());
    }

    #[test]
    fn rings_are_merged_newest_first_and_bounded() {
        let ids = Arc::new(AtomicU64::new(0));
        let rings = [SlowLog::new(ids.clone(), 3), SlowLog::new(ids, 3)];
        for n in 0..10 {
            rings[n % 2].add(&raw(&["GET", "k"]), request(n as u64));
        }
        let newest: Vec<u64> = latest(rings.iter(), 2).iter().map(|e| e.id).collect();
        assert_eq!(newest, [9, 8]);
        assert_eq!(latest(rings.iter(), usize::MAX).len(), 3);
        assert_eq!(len(rings.iter()), 3);
        reset(rings.iter());
        assert_eq!(len(rings.iter()), 0);
        rings[0].add(&raw(&["GET", "k"]), request(1));
        assert_eq!(latest(rings.iter(), 1)[0].id, 10);
    }

    #[test]
    fn a_length_of_zero_keeps_nothing() {
        let ring = SlowLog::new(Arc::default(), 0);
        ring.add(&raw(&["GET"]), request(1));
        assert_eq!(len(std::iter::once(&ring)), 0);
    }
}
