//! Clients that begin something before a fault, and check one promise after it.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use anyhow::{Context as _, anyhow, ensure};
use codis_core::addr::Addr;
use codis_core::resp::Value;
use codis_peers::client::{Client, Text as _};
use codis_peers::load::{Clients, Control};
use codis_peers::session::{PATIENCE, Session};

const WAITERS: usize = 10;
/// Elements of each collection: too many for a compact encoding, which one call returns whole.
const ELEMENTS: usize = 2000;
/// Enough for the consumers of a queue until a failover has ended.
const JOBS: usize = 5000;
const JOB_TIME: Duration = Duration::from_millis(20);
/// The rest of a lease, the second that the proxy may take after it, and 0.5 s for a busy machine.
const INVALIDATION_MAX: Duration = Duration::from_secs(2);

/// Returns what the clients saw, or fails with the broken promise.
pub(crate) type Check = Box<dyn FnOnce() -> anyhow::Result<String>>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Probe {
    /// Clients in `BLPOP` at the first proxy, which is then lost, take no later job.
    Waiters,
    /// `BLMOVE` and `XREADGROUP` deliver no job twice.
    Claims,
    /// A transaction runs whole or not at all, if only the first proxy has loaded its script.
    Script,
    /// Scans that begin at the first proxy and end at the second miss no element.
    Cursors,
    /// A cache at the first proxy, which is then cut off, is flushed in time.
    Cache,
    /// No `HINCRBYFLOAT` is lost. Redis 8 replicates it as a command that Redis 7 lacks.
    Floats,
    /// A client keeps writing new keys with this TTL, and gets no error.
    Churn(Duration),
}

impl Probe {
    /// Starts the clients. Their keys begin with `key`.
    pub(super) fn begin(self, proxies: &[Addr], key: &str) -> anyhow::Result<Check> {
        let [first, second] = proxies else {
            anyhow::bail!("expected two proxies");
        };
        let (key, later) = (key.to_owned(), Session::new(second.clone()));
        match self {
            Self::Waiters => waiters(first, later, key),
            Self::Claims => claims([first, second], &key),
            Self::Script => script(first, later, key),
            Self::Cursors => cursors(first, later, &key),
            Self::Floats => floats(first, later, key),
            Self::Churn(ttl) => churn(later, key, ttl),
            Self::Cache => cache(first, &key),
        }
    }
}

pub(crate) fn ask(session: &mut Session, words: &[&str]) -> anyhow::Result<Value> {
    let answer = session.call(words).answer;
    answer.map_err(|text| anyhow!("{} failed: {text}", words[0]))
}

/// Sends a command on a new connection, and returns that connection with the reply unread.
fn open(proxy: &Addr, setup: &[&[&str]], words: &[&str]) -> anyhow::Result<Client> {
    let mut session = Session::new(proxy.clone());
    ask(&mut session, &["PING"])?;
    for words in setup {
        ask(&mut session, words)?;
    }
    let mut client = session.take_client().context("no connection")?;
    client.write(words)?;
    Ok(client)
}

/// Runs `call`, a Lua statement with the number `n`, `count` times on `key`.
pub(crate) fn fill(
    session: &mut Session,
    key: &str,
    count: usize,
    call: &str,
) -> anyhow::Result<()> {
    let script = format!("for n = 1, {count} do redis.call({call}) end return 1");
    ask(session, &["EVAL", &script, "1", key]).map(drop)
}

fn waiters(first: &Addr, mut later: Session, key: String) -> anyhow::Result<Check> {
    let wait = |_| open(first, &[], &["BLPOP", &key, "0"]);
    let clients: Vec<_> = (0..WAITERS).map(wait).collect::<Result<_, _>>()?;
    let (mut session, deadline) = (Session::new(first.clone()), Instant::now() + PATIENCE);
    let blocked = format!("blocked_clients:{WAITERS}\r");
    while !ask(&mut session, &["INFO", "clients"])?
        .text()
        .contains(&blocked)
    {
        ensure!(Instant::now() < deadline, "the clients do not block");
        std::thread::sleep(JOB_TIME);
    }
    // A proxy may count a client before it has sent anything to the server for it.
    std::thread::sleep(Duration::from_millis(500));
    Ok(Box::new(move || {
        for _ in 0..WAITERS {
            ask(&mut later, &["RPUSH", &key, "job"])?;
        }
        std::thread::sleep(Duration::from_secs(1));
        let left = ask(&mut later, &["LLEN", &key])?.text();
        drop(clients);
        let text = format!("{left} of {WAITERS} jobs that were pushed after the fault are left");
        ensure!(left == WAITERS.to_string(), text);
        Ok(text)
    }))
}

fn claims(proxies: [&Addr; 2], key: &str) -> anyhow::Result<Check> {
    let [list, done, stream] = ["list", "done", "stream"].map(|name| format!("{key}:{name}"));
    let mut session = Session::new(proxies[0].clone());
    fill(&mut session, &list, JOBS, "'RPUSH', KEYS[1], n")?;
    fill(&mut session, &stream, JOBS, "'XADD', KEYS[1], n, 'job', n")?;
    ask(&mut session, &["XGROUP", "CREATE", &stream, "all", "0"])?;
    let lines = [
        format!("BLMOVE {list} {done} LEFT RIGHT 1"),
        format!("XREADGROUP GROUP all worker COUNT 1 BLOCK 1000 STREAMS {stream} >"),
    ];
    // Two at each proxy: one may be waiting for a confirmation when the fault begins.
    let proxies = [proxies[0], proxies[0], proxies[1], proxies[1]];
    let inputs = lines
        .iter()
        .flat_map(|it| proxies.map(|proxy| (proxy.clone(), it.clone())));
    let consumers = Clients::try_start(inputs, consume)?;
    let per_command = proxies.len();
    Ok(Box::new(move || {
        let received = consumers.try_stop()?;
        let (mut texts, mut is_kept) = (Vec::new(), true);
        for (command, jobs) in ["BLMOVE", "XREADGROUP"]
            .iter()
            .zip(received.chunks(per_command))
        {
            ensure!(
                jobs.iter().all(|it| !it.is_empty()),
                "a consumer got no job from {command}"
            );
            let jobs = jobs.concat();
            let twice = jobs.len() - jobs.iter().collect::<BTreeSet<_>>().len();
            texts.push(format!(
                "{command} delivered {twice} of {} jobs twice",
                jobs.len()
            ));
            is_kept &= twice == 0;
        }
        ensure!(is_kept, texts.join("; "));
        Ok(texts.join("; "))
    }))
}

/// Repeats a command, and returns the replies that have a job.
fn consume((proxy, line): (Addr, String), control: &Control) -> Vec<String> {
    let (mut session, mut jobs) = (Session::new(proxy), Vec::new());
    let words: Vec<_> = line.split(' ').collect();
    while control.is_running() {
        let job = session.call(&words).answer.ok().filter(|it| !it.is_null());
        jobs.extend(job.map(|it| it.text()));
        std::thread::sleep(JOB_TIME);
    }
    jobs
}

fn script(first: &Addr, mut later: Session, key: String) -> anyhow::Result<Check> {
    const LOAD: [&str; 3] = ["SCRIPT", "LOAD", "return redis.call('INCR', KEYS[1])"];
    let sha = ask(&mut Session::new(first.clone()), &LOAD)?.text();
    Ok(Box::new(move || {
        let other = format!("{key}:script");
        let call = ["EVALSHA", &sha, "1", &other];
        let commands: [&[&str]; 4] = [&["MULTI"], &["INCR", &key], &call, &["EXEC"]];
        let exec = |session: &mut Session| {
            let answer = session.pipeline(&commands, |it| Some(it.text())).answer;
            answer.unwrap_or_else(|text| text)
        };
        let reply = exec(&mut later);
        let counts = ask(&mut later, &["MGET", &key, &other])?.text();
        let is_aborted = reply.starts_with("EXECABORT") && reply.contains("NOSCRIPT");
        let (expected, next) = match is_aborted {
            true => ("(nil) (nil)", "1 1"),
            false => ("1 1", "2 2"),
        };
        let text = format!("EXEC returned `{reply}`, and its two counters are {counts}");
        ensure!(counts == expected, text);
        ask(&mut later, &LOAD)?;
        let reply = exec(&mut later);
        ensure!(reply == next, "after SCRIPT LOAD, EXEC returned `{reply}`");
        Ok(text)
    }))
}

/// One iteration over a collection.
struct Scan {
    command: &'static str,
    key: String,
    cursor: String,
    seen: BTreeSet<String>,
}

impl Scan {
    /// Continues until it has seen `enough` elements, or to the end.
    fn advance(&mut self, session: &mut Session, enough: usize) -> anyhow::Result<()> {
        for _ in 0..ELEMENTS {
            let reply = ask(
                session,
                &[self.command, &self.key, &self.cursor, "COUNT", "50"],
            )?;
            let Some([cursor, elements]) = reply.as_array() else {
                anyhow::bail!("{} returned {reply:?}", self.command);
            };
            self.cursor = cursor.text();
            let texts = elements
                .as_array()
                .unwrap_or_default()
                .iter()
                .map(Value::text);
            self.seen.extend(texts.filter(|it| it.starts_with('e')));
            if self.cursor == "0" || self.seen.len() >= enough {
                return Ok(());
            }
        }
        anyhow::bail!("{} does not end", self.command)
    }
}

fn cursors(first: &Addr, mut later: Session, key: &str) -> anyhow::Result<Check> {
    let (mut session, mut scans) = (Session::new(first.clone()), Vec::new());
    for (command, add) in [
        ("SSCAN", "'SADD', KEYS[1], 'e' .. n"),
        ("HSCAN", "'HSET', KEYS[1], 'e' .. n, 1"),
        ("ZSCAN", "'ZADD', KEYS[1], 1, 'e' .. n"),
    ] {
        let mut scan = Scan {
            command,
            key: format!("{key}:{command}"),
            cursor: "0".to_owned(),
            seen: BTreeSet::new(),
        };
        fill(&mut session, &scan.key, ELEMENTS, add)?;
        scan.advance(&mut session, ELEMENTS / 2)?;
        ensure!(scan.cursor != "0", "{command} ended before the fault");
        scans.push(scan);
    }
    Ok(Box::new(move || {
        let mut texts = Vec::new();
        for scan in &mut scans {
            scan.advance(&mut later, usize::MAX)?;
            texts.push(format!("{} returned {}", scan.command, scan.seen.len()));
        }
        let text = format!("of {ELEMENTS} elements, {}", texts.join(", "));
        ensure!(scans.iter().all(|it| it.seen.len() == ELEMENTS), text);
        Ok(text)
    }))
}

fn cache(first: &Addr, key: &str) -> anyhow::Result<Check> {
    let setup: [&[&str]; 3] = [
        &["SET", key, "cached"],
        &["HELLO", "3"],
        &["CLIENT", "TRACKING", "ON"],
    ];
    let mut client = open(first, &setup, &["GET", key])?;
    let value = client.receive()?.text();
    ensure!(value == "cached", "GET returned {value}");
    let is_cached = client.is_silent_for(Duration::from_millis(500));
    ensure!(is_cached, "the cache is invalidated before the fault");
    Ok(Box::new(move || {
        let began = Instant::now();
        client.stream.set_read_timeout(Some(INVALIDATION_MAX))?;
        let missing = || format!("the cache got no invalidation within {INVALIDATION_MAX:?}");
        let push = client.receive().with_context(missing)?.text();
        ensure!(push == "invalidate (nil)", "the cache got `{push}`");
        Ok(format!(
            "the cache was flushed after {} ms",
            began.elapsed().as_millis()
        ))
    }))
}

fn floats(first: &Addr, mut later: Session, key: String) -> anyhow::Result<Check> {
    const WRITES: usize = 100;
    let mut session = Session::new(first.clone());
    let add = |_| ask(&mut session, &["HINCRBYFLOAT", &key, "sum", "1"]).map(drop);
    let written = (0..WRITES).try_for_each(add);
    Ok(Box::new(move || {
        written?;
        let sum = ask(&mut later, &["HGET", &key, "sum"])?.text();
        let text = format!("after {WRITES} acknowledged increments, the sum is {sum}");
        ensure!(sum == WRITES.to_string(), text);
        Ok(text)
    }))
}

fn churn(session: Session, key: String, ttl: Duration) -> anyhow::Result<Check> {
    /// Fills much memory with little replication traffic.
    const SCRIPT: &str = "for n = 1, 10 do local key = KEYS[1] .. ':' .. n \
        redis.call('SETRANGE', key, 20000, 'x') redis.call('PEXPIRE', key, ARGV[1]) end return 1";
    let clients = Clients::try_start([session], move |mut session, control| {
        let (millis, mut count) = (ttl.as_millis().to_string(), 0);
        while control.is_running() {
            ask(
                &mut session,
                &["EVAL", SCRIPT, "1", &format!("{key}:{count}"), &millis],
            )?;
            count += 10;
            std::thread::sleep(JOB_TIME);
        }
        Ok(format!("wrote {count} keys with a TTL of {ttl:?}"))
    })?;
    Ok(Box::new(move || clients.try_stop()?.remove(0)))
}
