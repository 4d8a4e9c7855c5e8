//! Plays each step through the proxies and at the reference server, and compares the replies.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use codis_bed::condition::{Condition, Entered};
use codis_bed::plain::{Client, SOON, Text};
use codis_core::resp::{Value, encode_command};

use super::sessions::{CONNECTIONS, Command, Step, WORKERS};
use super::{Kind, Sides, compare};

/// The argument of the `PING` whose reply follows all that a subscriber has to receive.
const MARKER: &str = "marker";
/// Commands that concern all groups, or one that no key selects.
const WITHOUT_KEYS: [&str; 5] = ["DBSIZE", "KEYS", "RANDOMKEY", "FLUSHDB", "EVAL"];

/// The error describes the first difference.
type Compared<T = ()> = Result<T, String>;

pub(super) struct Player<'a> {
    sides: &'a Sides,
    kind: Kind,
    connections: Vec<Connection>,
    /// A connection to the reference, for `CLIENT LIST`.
    observer: Client,
    state: Option<Condition>,
    entered: Vec<Entered>,
    /// The requests so far, with the replies of the proxies.
    pub transcript: String,
}

/// The same connection on both sides.
struct Connection {
    proxy: Client,
    reference: Client,
    /// Its id at the reference.
    id: String,
    /// The commands of its open transaction.
    queued: Option<Vec<Command>>,
    /// The groups of its watched keys and queued commands, one bit for each.
    groups: u8,
    /// Whether a `WATCH` was refused, which aborts the next transaction.
    has_failed_watch: bool,
    /// The read in which it is blocked.
    blocked: Option<Command>,
}

impl<'a> Player<'a> {
    pub(super) fn new(sides: &'a Sides, kind: Kind) -> Self {
        let connect = |index: usize| {
            let mut reference = sides.reference.client();
            Connection {
                proxy: sides.client(index),
                id: reference.text(&["CLIENT", "ID"]),
                reference,
                queued: None,
                groups: 0,
                has_failed_watch: false,
                blocked: None,
            }
        };
        Self {
            sides,
            kind,
            connections: (0..CONNECTIONS).map(connect).collect(),
            observer: sides.reference.client(),
            state: None,
            entered: Vec::new(),
            transcript: String::new(),
        }
    }

    pub(super) fn play(&mut self, step: &Step) -> Compared {
        match step {
            Step::Pipeline(index, commands) => self.pipeline(*index, commands),
            Step::Wait(index, read) => self.wait(*index, read),
            Step::Release(index, feed, waiter) => {
                while self.connections[*waiter].blocked.is_some() {
                    self.pipeline(*index, std::slice::from_ref(feed))?;
                }
                Ok(())
            }
            Step::Subscriber(index, command) => self.subscriber(*index, Some(command)),
            Step::Scan(index, options) => self.scan(*index, options),
            Step::State(state) => {
                self.transcript += &format!("the servers are {state:?}\n");
                self.state = *state;
                self.leave_state();
                for server in self.sides.servers() {
                    self.entered.extend(state.map(|it| it.enter(&server)));
                }
                Ok(())
            }
        }
    }

    fn leave_state(&mut self) {
        self.entered.drain(..).for_each(Entered::leave);
    }

    /// The proxy goes first, because the reference must not run what the proxy refuses.
    fn pipeline(&mut self, index: usize, commands: &[Command]) -> Compared {
        self.note(index, &format!("pipeline of {}", commands.len()));
        send(&mut self.connections[index].proxy, commands);
        for command in commands {
            let connection = &mut self.connections[index];
            let got = receive(&mut connection.proxy, command)?;
            let compared = connection.follow(command, &got, self.kind);
            self.note(index, &format!("  {command} -> {}", got.text()));
            compared?;
        }
        self.collect_served()?;
        (WORKERS..CONNECTIONS).try_for_each(|index| self.subscriber(index, None))
    }

    /// Returns when the read is answered or blocks on both sides, so waiters have the same order.
    fn wait(&mut self, index: usize, read: &Command) -> Compared {
        self.note(index, &format!("waits in {read}"));
        let connection = &mut self.connections[index];
        send(&mut connection.reference, std::slice::from_ref(read));
        send(&mut connection.proxy, std::slice::from_ref(read));
        connection.blocked = Some(read.clone());
        let is_settled = |it: &mut Self| {
            it.is_blocked_at_reference(index) || has_reply(&mut it.connections[index].reference)
        };
        self.until(is_settled, read)?;
        self.collect_served()?;
        let waiters = self.connections.iter().filter(|it| it.blocked.is_some());
        let waiters = waiters.count();
        if self.connections[index].blocked.is_none() {
            return Ok(());
        }
        let mut proxy = self.sides.client(index);
        self.until(|_| blocked_clients(&mut proxy) == waiters, read)
    }

    /// Compares the replies of the waiters that the reference has served.
    fn collect_served(&mut self) -> Compared {
        for index in 0..WORKERS {
            if self.connections[index].blocked.is_none() || self.is_blocked_at_reference(index) {
                continue;
            }
            let connection = &mut self.connections[index];
            let read = connection.blocked.take().unwrap();
            let expected = connection.reference.read();
            let got = receive(&mut connection.proxy, &read)?;
            self.note(index, &format!("is served: {}", got.text()));
            same(&read, &got, &expected)?;
        }
        Ok(())
    }

    /// Compares the replies to a request of a subscriber, or the messages that it has received.
    fn subscriber(&mut self, index: usize, command: Option<&Command>) -> Compared {
        let ping = Command::new(&format!("PING {MARKER}"));
        let commands: Vec<_> = command.cloned().into_iter().chain([ping]).collect();
        let kind = self.kind;
        let exchange = |client: &mut Client| {
            send(client, &commands);
            let mut frames = Vec::new();
            let marker = loop {
                match receive(client, &commands[0])? {
                    frame if frame.text().ends_with(MARKER) => break frame,
                    frame => frames.push(frame),
                }
            };
            match command {
                None => compare::order_messages(&mut frames, kind),
                Some(it) if it.words.len() == 1 => compare::order_confirmations(&mut frames),
                Some(_) => {}
            }
            Compared::Ok(Value::array(frames.into_iter().chain([marker])))
        };
        let connection = &mut self.connections[index];
        let got = exchange(&mut connection.proxy)?;
        // The reference has to answer the marker.
        let mut stop_writes = |answer: &str| {
            if self.state == Some(Condition::Unsavable) {
                let name = "stop-writes-on-bgsave-error";
                self.observer.run(&["CONFIG", "SET", name, answer]);
            }
        };
        stop_writes("no");
        let expected = exchange(&mut connection.reference)?;
        stop_writes("yes");
        if command.is_some() || got.as_array().unwrap().len() > 1 {
            self.note(index, &format!("{} -> {}", commands[0], got.text()));
        }
        same(
            &format!("connection {index}, {}", commands[0]),
            &got,
            &expected,
        )
    }

    /// Compares the keys of whole scans; cursors and pages differ.
    fn scan(&mut self, index: usize, options: &Command) -> Compared {
        self.note(index, &format!("SCAN {options}"));
        let scan = |client: &mut Client| {
            let (mut cursor, mut keys) = ("0".to_owned(), BTreeSet::new());
            loop {
                let command = Command::new(&format!("SCAN {cursor} {options}"));
                send(client, std::slice::from_ref(&command));
                let reply = receive(client, &command)?;
                let Some([next, page]) = reply.as_array() else {
                    return Err(format!("{command}: {reply:?}"));
                };
                keys.extend(page.as_array().unwrap().iter().map(Text::text));
                cursor = next.text();
                if cursor == "0" {
                    return Ok(Value::array(keys.into_iter().map(Value::bulk)));
                }
            }
        };
        let connection = &mut self.connections[index];
        let got = scan(&mut connection.proxy)?;
        same(&"SCAN", &got, &scan(&mut connection.reference)?)
    }

    fn is_blocked_at_reference(&mut self, index: usize) -> bool {
        let list = ["CLIENT", "LIST", "ID", &self.connections[index].id];
        self.observer.text(&list).contains(" flags=b")
    }

    fn until(&mut self, mut is_so: impl FnMut(&mut Self) -> bool, read: &Command) -> Compared {
        let deadline = Instant::now() + SOON;
        while !is_so(self) {
            if Instant::now() >= deadline {
                return Err(format!("{read} does not block"));
            }
            std::thread::sleep(Duration::from_millis(1));
        }
        Ok(())
    }

    fn note(&mut self, index: usize, text: &str) {
        self.transcript += &format!("{index}: {text}\n");
    }
}

impl Connection {
    /// Runs at the reference what the proxy has answered with `got`.
    fn follow(&mut self, command: &Command, got: &Value, kind: Kind) -> Compared {
        let name = command.name();
        let mut groups = command.groups();
        if self.queued.is_some() && groups == 0 && WITHOUT_KEYS.contains(&name) {
            groups = u8::MAX;
        }
        if self.queued.is_some() || name == "WATCH" {
            self.groups |= groups;
        }
        let may_be_refused = kind == Kind::Sharded
            && if self.queued.is_some() || name == "WATCH" {
                self.groups.count_ones() > 1
            } else {
                command.needs_one_group && groups.count_ones() > 1
            };
        let is_aborted = self.has_failed_watch && got.text().starts_with("-EXECABORT");
        let is_across = kind == Kind::Sharded && groups.count_ones() > 1 && self.queued.is_none();
        let missing = compare::missing_code(self.queued.as_deref().unwrap_or_default(), got);
        let is_refused = is_aborted
            || missing.is_some()
            || (may_be_refused && compare::is_refusal(got))
            || (is_across && compare::is_refused_transfer(command, got));
        let substitute = match (is_refused, name, &self.queued) {
            (false, ..) => command.clone(),
            (true, "EXEC", _) => Command::new("DISCARD"),
            // A refusal aborts the transaction, as a request with too few arguments does.
            (true, _, Some(_)) => Command::new("GET"),
            (true, _, None) => {
                self.has_failed_watch |= name == "WATCH";
                return Ok(());
            }
        };
        send(&mut self.reference, &[substitute]);
        let expected = self.reference.read();
        if let Some((words, proof)) = missing {
            let words: Vec<&str> = words.iter().map(String::as_str).collect();
            same(&"the missing code", &proof, &self.reference.run(&words))?;
        }
        let queued = self.queued.as_deref().unwrap_or_default();
        if !is_refused && !compare::is_same(command, queued, got, &expected) {
            return same(command, got, &expected);
        }
        match (name, &mut self.queued) {
            ("MULTI", None) => self.queued = Some(Vec::new()),
            ("EXEC" | "DISCARD", Some(_)) | ("UNWATCH", None) => {
                (self.queued, self.groups, self.has_failed_watch) = (None, 0, false);
            }
            (_, Some(queued)) if expected.text() == "QUEUED" => queued.push(command.clone()),
            _ => {}
        }
        Ok(())
    }
}

fn send(client: &mut Client, commands: &[Command]) {
    let mut bytes = Vec::new();
    for command in commands {
        encode_command(&mut bytes, &command.words);
    }
    client.send_raw(&bytes);
}

fn receive(client: &mut Client, command: &Command) -> Compared<Value> {
    let received = client.receive();
    received.map_err(|error| format!("no reply to {command}: {error}"))
}

fn same(what: &dyn std::fmt::Display, got: &Value, expected: &Value) -> Compared {
    if got == expected {
        return Ok(());
    }
    Err(format!(
        "{what}\n    proxy: {got:?}\nreference: {expected:?}"
    ))
}

fn has_reply(client: &mut Client) -> bool {
    !client.is_silent_for(Duration::from_millis(1))
}

fn blocked_clients(client: &mut Client) -> usize {
    let info = client.text(&["INFO", "clients"]);
    let mut lines = info.lines();
    let count = lines.find_map(|line| line.strip_prefix("blocked_clients:"));
    count.map_or(0, |count| count.parse().unwrap())
}
