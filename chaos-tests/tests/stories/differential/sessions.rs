//! Draws the steps of a session from a seed.

use std::fmt;

use codis_bed::condition::Condition;
use codis_core::rng::SplitMix64;
use codis_core::slot::SlotId;

use super::templates::{self, CONTENTS, WAITS};
use super::{GROUPS, Kind};

/// Connections that run commands; the subscribers follow them. Even ones use the first proxy.
pub(super) const WORKERS: usize = 6;
pub(super) const CONNECTIONS: usize = WORKERS + 3;
const SCENES: usize = 60;
/// Hash tags of slots on all three groups. The first two are on the same group.
const TAGS: [char; 4] = ['a', 'b', 'd', 'g'];

/// One request.
#[derive(Clone, Debug)]
pub(super) struct Command {
    pub words: Vec<String>,
    /// Whether a sharded database may refuse it for keys on several groups.
    pub needs_one_group: bool,
}

/// One step. Its first member is the connection.
#[derive(Clone, Debug)]
pub(super) enum Step {
    /// Requests in one write, each of which gets one reply.
    Pipeline(usize, Vec<Command>),
    /// A read that is answered at once, or blocks until a later step serves it.
    Wait(usize, Command),
    /// Repeats the command until the other connection is no longer blocked.
    Release(usize, Command, usize),
    /// A request of a subscriber, which may get several replies.
    Subscriber(usize, Command),
    /// `SCAN` with these options, to its end.
    Scan(usize, Command),
    /// All servers enter this state, or return to normal.
    State(Option<Condition>),
}

impl Command {
    pub(super) fn new(line: &str) -> Self {
        Self {
            words: line.split(' ').map(|it| it.replace('~', " ")).collect(),
            needs_one_group: false,
        }
    }

    pub(super) fn name(&self) -> &str {
        &self.words[0]
    }

    /// Returns the groups that have its keys in a sharded database, as one bit for each group.
    pub(super) fn groups(&self) -> u8 {
        let keys = self.words.iter().filter(|word| word.starts_with('{'));
        let group = |key: &String| SlotId::of_key(key.as_bytes()).index() % GROUPS;
        keys.fold(0, |groups, key| groups | 1 << group(key))
    }
}

impl fmt::Display for Command {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.words.join(" "))
    }
}

/// Returns a session that starts by emptying the product and ends without subscriptions.
pub(super) fn draw(seed: u64, kind: Kind, state: Option<Condition>) -> Vec<Step> {
    let mut draw = Draw {
        rng: SplitMix64::new(seed),
        kind,
        state: None,
        tags: &TAGS,
        keys: Default::default(),
        words: 0,
        steps: Vec::new(),
    };
    draw.begin();
    for scene in 0..SCENES {
        // The normal scenes replenish the data.
        draw.enter(state.filter(|_| scene % 10 >= 3));
        // Half of the scenes keep to one group, where a sharded database refuses nothing.
        draw.tags = draw.one_of(&[&TAGS[..], &TAGS, &TAGS, &TAGS[..2], &TAGS[2..3], &TAGS[3..]]);
        match draw.rng.below(22) {
            0..=5 => draw.pipeline(),
            6..=11 => draw.transaction(),
            12..=14 => draw.waits(),
            15..=18 => draw.subscriber(),
            19..=20 => draw.script_cache(),
            _ => draw.scan(),
        }
    }
    draw.enter(None);
    draw.end();
    draw.steps
}

struct Draw {
    rng: SplitMix64,
    kind: Kind,
    state: Option<Condition>,
    /// The tags of the current scene.
    tags: &'static [char],
    /// The values of `$1` and `$2`.
    keys: [String; 2],
    /// The number of unique words so far.
    words: u64,
    steps: Vec<Step>,
}

impl Draw {
    fn enter(&mut self, state: Option<Condition>) {
        if std::mem::replace(&mut self.state, state) != state {
            self.steps.push(Step::State(state));
        }
    }

    fn begin(&mut self) {
        self.send(0, &["FLUSHALL", "SCRIPT FLUSH", "FUNCTION FLUSH"]);
        for connection in 0..CONNECTIONS {
            if self.rng.percent(50) {
                self.send(connection, &["HELLO 3"]);
            }
            self.send(connection, &["SELECT $d"]);
        }
        let writes = [
            "SET $s $v",
            "RPUSH $l $u",
            "SADD $e $v $v",
            "ZADD $z $v m$v",
            "PFADD $h $u",
        ];
        for connection in 0..WORKERS {
            self.send(connection, &writes.repeat(3));
        }
    }

    /// Compares all data, which shows a write that only one side has run.
    fn end(&mut self) {
        for db in self.kind.databases() {
            let mut reads = vec![
                Command::new(&format!("SELECT {db}")),
                Command::new("KEYS *"),
            ];
            for (kind, read) in CONTENTS {
                let keys = TAGS
                    .iter()
                    .flat_map(|tag| [0, 1].map(|n| key(*tag, kind, n)));
                reads.extend(keys.map(|key| Command::new(&read.replace("$1", &key))));
            }
            self.steps.push(Step::Pipeline(0, reads));
        }
        for connection in WORKERS..CONNECTIONS {
            self.steps
                .push(Step::Subscriber(connection, Command::new("RESET")));
        }
    }

    fn pipeline(&mut self) {
        let connection = self.worker();
        let command = |draw: &mut Self| match draw.rng.below(100) {
            0..=17 => draw.fill_one(templates::PRODUCT),
            18 => draw.fill_one(&["EXEC", "DISCARD", "UNWATCH"]),
            _ => draw.command(),
        };
        let commands = (0..self.rng.within(1..=12))
            .map(|_| command(self))
            .collect();
        self.steps.push(Step::Pipeline(connection, commands));
    }

    /// A transaction in one or several writes, between which another connection may interfere.
    fn transaction(&mut self) {
        let connection = self.worker();
        let other = (connection + self.rng.within(1..=3) as usize) % WORKERS;
        self.keys = [self.key('s'), self.key('l')];
        let mut commands = Vec::new();
        if self.rng.percent(50) {
            commands.push(self.fill_one(&["WATCH $1", "WATCH $1 $2"]));
            if self.rng.percent(40) {
                commands.push(self.fill_one(&["GET $1", "INCR $1", "UNWATCH", "SELECT $d"]));
            }
        }
        commands.push(Command::new("MULTI"));
        // A full server refuses even the commands that the proxy would answer by itself.
        if self.state == Some(Condition::Full) {
            commands.push(self.fill("GET $1"));
        }
        for _ in 0..self.rng.below(5) {
            commands.push(match self.rng.below(20) {
                0 => self.fill_one(templates::NESTED),
                1 => self.fill("SELECT $d"),
                2 => self.fill("BLPOP $2 0"),
                _ => self.command(),
            });
        }
        commands.push(self.fill_one(&["EXEC", "EXEC", "EXEC", "EXEC", "DISCARD"]));
        while !commands.is_empty() {
            let len = commands.len() as u64;
            let len = self.rng.within(1..=len * 3 / 2).min(len) as usize;
            self.steps
                .push(Step::Pipeline(connection, commands.drain(..len).collect()));
            if self.rng.percent(50) {
                let write = self.one_of(&["SET $1 $v", "DEL $1", "RPUSH $2 $u", "GET $1"]);
                self.send(other, &[write]);
            }
        }
    }

    /// Up to three connections wait for the same keys, and the fourth one serves them.
    fn waits(&mut self) {
        // Only a full server lets a pop wait, and none accepts the elements.
        let state = self.state.filter(|it| *it == Condition::Full);
        self.enter(None);
        let waits = &WAITS[self.one_of(&[0, 0, 1, 2])];
        let mut connections: Vec<_> = (0..WORKERS).collect();
        self.rng.shuffle(&mut connections);
        // Waiters are served in order only within one proxy.
        let proxy = connections[0] % 2;
        connections.sort_by_key(|connection| connection % 2 != proxy);
        let select = self.fill("SELECT $d").to_string();
        connections.iter().for_each(|it| self.send(*it, &[&select]));
        self.keys = [self.key(waits.kind), self.key(waits.kind)];
        if self.keys[0] == self.keys[1] {
            self.keys[1] = key(self.tags[0], waits.kind, 2);
        }
        let (feeder, empty) = (connections[3], self.fill("DEL $1 $2"));
        let count = self.rng.within(1..=3) as usize;
        let reads = if self.kind == Kind::Sharded && empty.groups().count_ones() > 1 {
            waits.anywhere.to_vec()
        } else {
            [waits.anywhere, waits.on_one_group].concat()
        };
        if self.rng.percent(75) {
            self.steps.push(Step::Pipeline(feeder, vec![empty]));
        }
        if waits.kind == 'x' {
            self.send(feeder, &["XGROUP CREATE $1 g 0 MKSTREAM"]);
        }
        self.enter(state);
        for &connection in &connections[..count] {
            let read = self.fill_one(&reads);
            self.steps.push(Step::Wait(connection, read));
        }
        self.enter(None);
        match self.rng.below(3) {
            0 => self.send(feeder, &["MULTI", waits.feed, "EXEC"]),
            1 => self.send(feeder, &[&waits.feed.replace("$1", "$2")]),
            _ => {}
        }
        for &connection in &connections[..count] {
            let feed = self.fill(waits.feed);
            self.steps.push(Step::Release(feeder, feed, connection));
        }
    }

    fn subscriber(&mut self) {
        let connection = self.rng.within(WORKERS as u64..=CONNECTIONS as u64 - 1) as usize;
        for _ in 0..self.rng.within(1..=3) {
            let command = self.fill_one(templates::SUBSCRIBERS);
            self.steps.push(Step::Subscriber(connection, command));
        }
    }

    fn script_cache(&mut self) {
        let (connection, commands) = (self.worker(), self.one_of(templates::SCRIPT_CACHE));
        self.send(connection, commands);
    }

    fn scan(&mut self) {
        let options = ["COUNT 3", "COUNT 1000", "MATCH *s? COUNT 5", "TYPE list"];
        let step = Step::Scan(self.worker(), self.fill_one(&options));
        self.steps.push(step);
    }

    /// Returns a command that may be sent inside and outside of a transaction.
    fn command(&mut self) -> Command {
        match self.rng.below(200) {
            0 => Command::new("FLUSHDB"),
            1..=5 => self.fill_one(templates::MISTAKES),
            6..=13 => self.fill_one(templates::TIMEOUTS),
            14..=17 => self.fill("SELECT $d"),
            18..=25 if self.kind != Kind::Sharded => self.fill_one(templates::PINNED),
            26..=49 => Command {
                needs_one_group: true,
                ..self.fill_one(templates::ONE_GROUP)
            },
            _ => {
                let family = self.one_of(templates::ANYWHERE);
                self.fill_one(family)
            }
        }
    }

    fn send(&mut self, connection: usize, templates: &[&str]) {
        let commands = templates.iter().map(|it| self.fill(it)).collect();
        self.steps.push(Step::Pipeline(connection, commands));
    }

    fn fill_one(&mut self, templates: &[&str]) -> Command {
        let template = self.one_of(templates);
        self.fill(template)
    }

    fn fill(&mut self, template: &str) -> Command {
        let (mut line, mut letters) = (String::new(), template.chars().peekable());
        while let Some(letter) = letters.next() {
            match letters.next_if(|next| letter == '$' && *next != ' ') {
                Some(placeholder) => line += &self.value(placeholder),
                None => line.push(letter),
            }
        }
        Command::new(&line)
    }

    fn value(&mut self, placeholder: char) -> String {
        match placeholder {
            '1' => self.keys[0].clone(),
            '2' => self.keys[1].clone(),
            'v' => self.rng.below(5).to_string(),
            'u' => {
                self.words += 1;
                format!("w{}", self.words)
            }
            'd' => self.one_of(&self.kind.databases()).to_owned(),
            'c' => self.one_of(&["news.1", "news.2", "chat.1"]).to_owned(),
            'p' => self.one_of(&["news.*", "*.1", "[cn]???.2", "*"]).to_owned(),
            't' => self.key('t'),
            'k' => {
                let kind = self.one_of(&['s', 'l', 'e', 'z']);
                self.key(kind)
            }
            kind => self.key(kind),
        }
    }

    fn key(&mut self, kind: char) -> String {
        key(self.one_of(self.tags), kind, self.rng.below(2))
    }

    fn worker(&mut self) -> usize {
        self.rng.below(WORKERS as u64) as usize
    }

    fn one_of<T: Copy>(&mut self, choices: &[T]) -> T {
        *self.rng.pick(choices).unwrap()
    }
}

fn key(tag: char, kind: char, number: u64) -> String {
    format!("{{{tag}}}{kind}{number}")
}
