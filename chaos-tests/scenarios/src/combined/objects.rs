//! Registers, counters and queues that clients share through all proxies, and their histories.
//!
//! Linearizability holds for a set of keys if it holds for each, and the cost of checking one grows
//! faster than its history. So all clients change to new keys every few seconds. Every key is read
//! once more at the end, which shows what a later fault has taken back.

mod checker;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::time::{Duration, Instant};
use std::{fmt, io};

use codis_core::addr::Addr;
use codis_core::resp::Value;
use codis_core::rng::SplitMix64;
use codis_peers::load::{Clients, Control};
use codis_peers::session::{CONNECTION_FAILED, Session};

pub(crate) use checker::{Failover, Finding, check, excerpt};

/// How long the clients use one key.
const KEY_TIME: Duration = Duration::from_secs(5);
const PAUSE_MAX: Duration = Duration::from_millis(60);
const PAUSE_AFTER_ERROR: Duration = Duration::from_millis(200);
/// Longer than any drawn fault, so that a client abandons only a connection that is dead.
const PATIENCE: Duration = Duration::from_secs(12);
/// The only error reply after which a command may have had an effect.
const UNKNOWN: &str = "outcome of the write is unknown";
/// Stands for a reply that no command may return.
const MALFORMED: u64 = u64::MAX;

/// A command. Each value and element is positive and is written once.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Call {
    Get,
    Set(u64),
    Incr,
    Push(u64),
    Pop,
    BlockingPop,
    /// A blocking pop whose connection ended before its reply.
    AbandonedPop,
    Len,
}

/// A command that has a reply, or that may have had an effect.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Event {
    pub call: Call,
    /// 0 stands for null and for `OK`, and `None` for an unknown outcome.
    pub reply: Option<u64>,
    pub sent: Instant,
    pub done: Instant,
}

/// The history of one key.
#[derive(Clone, Debug)]
pub(crate) struct Record {
    /// The name of the lanes in its slot.
    pub lane: u32,
    pub key: String,
    /// Ordered by their start.
    pub events: Vec<Event>,
    pub has_final_read: bool,
}

/// The clients of all objects.
pub(crate) struct Objects {
    clients: Clients<Vec<(Key, Event)>>,
    proxies: Vec<Addr>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    Register,
    Counter,
    Queue,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Key {
    lane: u32,
    kind: Kind,
    name: String,
}

/// The two commands between which a client chooses, given a new value.
type Choice = fn(u64) -> [Call; 2];

/// The clients of one slot at each proxy. Those that only read continue while writes wait.
const ROLES: [(Kind, Choice); 6] = [
    (Kind::Register, |value| [Call::Set(value), Call::Get]),
    (Kind::Register, |_| [Call::Get; 2]),
    (Kind::Counter, |_| [Call::Incr, Call::Get]),
    (Kind::Counter, |_| [Call::Get; 2]),
    (Kind::Queue, |value| [Call::Push(value), Call::Len]),
    (Kind::Queue, |_| [Call::Pop, Call::BlockingPop]),
];

impl Objects {
    /// Starts the clients. Each of `places` is the name of a slot's lanes and a prefix for keys.
    pub(super) fn start(
        proxies: &[Addr],
        places: impl Iterator<Item = (u32, String)>,
    ) -> io::Result<Self> {
        let (began, mut inputs) = (Instant::now(), Vec::new());
        for (lane, prefix) in places {
            for (kind, choice) in ROLES {
                let name = format!("{prefix}:{kind:?}").to_lowercase();
                let key = Key { lane, kind, name };
                inputs.extend(proxies.iter().map(|it| (it.clone(), key.clone(), choice)));
            }
        }
        let work = move |(id, (proxy, key, choice)): (u64, (Addr, Key, Choice)),
                         control: &Control| {
            Caller::new(proxy).run(id, &key, choice, began, control)
        };
        Ok(Self {
            clients: Clients::try_start((1..).zip(inputs), work)?,
            proxies: proxies.to_vec(),
        })
    }

    /// Stops the clients, reads every register and counter, and empties every queue.
    pub(super) fn stop(self, read_max: Duration) -> io::Result<Vec<Record>> {
        let mut histories = BTreeMap::<_, Vec<_>>::new();
        for (key, event) in self.clients.try_stop()?.into_iter().flatten() {
            histories.entry(key).or_default().push(event);
        }
        let deadline = Instant::now() + read_max;
        let finish = |((key, mut events), proxy): ((Key, Vec<Event>), &Addr)| {
            let has_final_read = Caller::new(proxy.clone()).read_all(&key, &mut events, deadline);
            events.sort_by_key(|it| it.sent);
            Record {
                lane: key.lane,
                key: key.name,
                events,
                has_final_read,
            }
        };
        let proxies = self.proxies.iter().cycle();
        Ok(histories.into_iter().zip(proxies).map(finish).collect())
    }
}

struct Caller {
    session: Session,
    is_connected: bool,
}

impl Caller {
    const fn new(proxy: Addr) -> Self {
        Self {
            session: Session::new(proxy).with_patience(PATIENCE),
            is_connected: false,
        }
    }

    fn run(
        mut self,
        id: u64,
        object: &Key,
        choice: Choice,
        began: Instant,
        control: &Control,
    ) -> Vec<(Key, Event)> {
        let (mut rng, mut events) = (SplitMix64::new(id), Vec::new());
        for value in (id * 1_000_000..).take_while(|_| control.is_running()) {
            let mut key = object.clone();
            key.name += &format!(":{}", began.elapsed().as_secs() / KEY_TIME.as_secs());
            let event = self.call(&key.name, choice(value)[rng.below(2) as usize]);
            events.extend(event.map(|event| (key, event)));
            std::thread::sleep(rng.span_below(PAUSE_MAX));
        }
        events
    }

    /// Returns true if it has seen all that `key` holds.
    fn read_all(mut self, key: &Key, events: &mut Vec<Event>, deadline: Instant) -> bool {
        let is_queue = key.kind == Kind::Queue;
        while Instant::now() < deadline {
            let event = self.call(&key.name, if is_queue { Call::Pop } else { Call::Get });
            events.extend(event);
            if event
                .and_then(|it| it.reply)
                .is_some_and(|it| !is_queue || it == 0)
            {
                return true;
            }
        }
        false
    }

    /// Returns `None` if the command has had no effect and has shown nothing.
    fn call(&mut self, key: &str, call: Call) -> Option<Event> {
        // A command that fails on a new connection might count as sent although it never was.
        if !self.is_connected && self.session.call(&["PING"]).answer.is_err() {
            std::thread::sleep(PAUSE_AFTER_ERROR);
            return None;
        }
        let line = call.line(key);
        let timed = self.session.call(&line.split(' ').collect::<Vec<_>>());
        let error = timed.answer.as_ref().err();
        self.is_connected = !error.is_some_and(|it| it.starts_with(CONNECTION_FAILED));
        if let Some(error) = error {
            std::thread::sleep(PAUSE_AFTER_ERROR);
            let is_unknown = !self.is_connected || error.contains(UNKNOWN);
            if !is_unknown || matches!(call, Call::Get | Call::Len) {
                return None;
            }
        }
        Some(Event {
            call: match call {
                Call::BlockingPop if !self.is_connected => Call::AbandonedPop,
                _ => call,
            },
            reply: timed.answer.ok().map(|it| number(&it).unwrap_or(MALFORMED)),
            sent: timed.sent,
            done: timed.done,
        })
    }
}

fn number(reply: &Value) -> Option<u64> {
    match reply.as_array() {
        _ if reply.is_null() || *reply == Value::ok() => Some(0),
        Some([_key, element]) => number(element),
        _ => match reply.as_int() {
            Some(integer) => integer.try_into().ok(),
            None => reply.as_str()?.parse().ok(),
        },
    }
}

impl Call {
    fn line(self, key: &str) -> String {
        match self {
            Self::Get => format!("GET {key}"),
            Self::Set(value) => format!("SET {key} {value}"),
            Self::Incr => format!("INCR {key}"),
            Self::Push(element) => format!("RPUSH {key} {element}"),
            Self::Pop => format!("LPOP {key}"),
            Self::BlockingPop | Self::AbandonedPop => format!("BLPOP {key} 0.5"),
            Self::Len => format!("LLEN {key}"),
        }
    }
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let line = self.call.line("key");
        match (self.call, self.reply) {
            (Call::AbandonedPop, _) => write!(f, "{line}: disconnected"),
            (_, None) => write!(f, "{line}: unknown"),
            (Call::Set(_), Some(0)) => write!(f, "{line}: OK"),
            (Call::Get | Call::Pop | Call::BlockingPop, Some(0)) => write!(f, "{line}: null"),
            (_, Some(reply)) => write!(f, "{line}: {reply}"),
        }
    }
}
