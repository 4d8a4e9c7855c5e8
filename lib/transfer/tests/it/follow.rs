//! A target is in sync with its source while clients write.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use codis_bed::plain::{Server, Text as _, free_port, wait_for};
use codis_bed::process::peer;
use codis_core::slot::SlotId;
use codis_runtime::peer::Login;
use codis_transfer::{Copier, Limits, Names, Pace, Progress, Request, Route};
use tokio::sync::{mpsc, oneshot};

use crate::load::{self, Load};

/// The longest TTL that the clients set.
const ENDS: Duration = Duration::from_millis(3200);

/// A copier that runs.
pub(crate) struct Running {
    pub requests: mpsc::Sender<Request>,
    pub progress: Arc<Progress>,
}

impl Running {
    pub(crate) async fn start(source: &Server, replica: Option<&Server>, names: &Names) -> Self {
        Self::paced(source, replica, names, Pace::new(Limits::default)).await
    }

    pub(crate) async fn paced(
        source: &Server,
        replica: Option<&Server>,
        names: &Names,
        pace: Pace,
    ) -> Self {
        Self::prepared(source, replica, (names, pace), |_| ()).await
    }

    pub(crate) async fn prepared(
        source: &Server,
        replica: Option<&Server>,
        (names, pace): (&Names, Pace),
        prepare: impl FnOnce(&mut Copier),
    ) -> Self {
        let route = Route {
            master: source.addr(),
            replica: replica.map(Server::addr),
            login: Login::default(),
            target_login: Login::default(),
        };
        let (requests, mut received) = mpsc::channel(16);
        let progress = Arc::new(Progress::default());
        let copier = Copier::begin(route, names.hold(), pace, progress.clone());
        let mut copier = copier.await.unwrap();
        prepare(&mut copier);
        tokio::spawn(async move {
            if let Err(error) = copier.run(&mut received).await {
                eprintln!("the copier ended: {error}");
            }
        });
        Self { requests, progress }
    }

    /// Sends a request, and returns whether it succeeds.
    pub(crate) async fn ask(&self, request: impl FnOnce(codis_transfer::Done) -> Request) -> bool {
        let (done, answer) = oneshot::channel();
        // A request that is refused must not keep the channel of its answer open.
        drop(self.requests.send(request(done)).await);
        matches!(answer.await, Ok(Ok(())))
    }

    pub(crate) async fn try_copy(&self, target: &Server, slots: Vec<SlotId>) -> bool {
        let target = target.addr();
        let request = |done| Request::Copy {
            slots,
            target,
            queued: None,
            done,
        };
        self.ask(request).await
    }

    pub(crate) async fn copy(&self, target: &Server, slots: Vec<SlotId>) {
        assert!(self.try_copy(target, slots).await, "the copy fails");
    }

    pub(crate) async fn try_complete(&self, slots: Vec<SlotId>) -> bool {
        self.ask(|done| Request::Complete { slots, done }).await
    }

    pub(crate) async fn complete(&self, slots: Vec<SlotId>) {
        assert!(self.try_complete(slots).await, "the copy stays incomplete");
    }
}

/// The digest of all keys that have not expired. `KEYS` deletes expired ones, which the server
/// itself does later. Old servers write a HyperLogLog in another way, until it is dense.
fn digest(server: &Server) -> String {
    let mut client = server.client();
    for key in 0..load::KEYS {
        client.run(&["PFDEBUG", "TODENSE", &format!("p:{key}")]);
    }
    for db in ["0", "3"] {
        client.run(&["SELECT", db]);
        client.run(&["KEYS", "*"]);
    }
    client.text(&["DEBUG", "DIGEST"])
}

/// Lists keys that differ. A key may expire at the target a moment later than at the source.
pub(crate) async fn compare(source: &Server, target: &Server) {
    for _ in 0..10 {
        if digest(source) == digest(target) {
            return;
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    let login = Login::default();
    let (here, there) = (source.addr(), target.addr());
    let mut named = Vec::new();
    for (one, other) in [(&here, there.clone()), (&there, here.clone())] {
        let all = SlotId::all().map(|slot| (slot, other.clone())).collect();
        let found = codis_transfer::compare((one, &login), (&all, &login), 1, |_| ()).await;
        named.extend(found.unwrap().named);
    }
    panic!("the servers differ: {named:?}");
}

async fn follows(source: Server, replica: Option<Server>, target: Server) {
    follows_within(Limits::default(), &source, replica.as_ref(), &target).await;
}

pub(crate) async fn follows_within(
    limits: Limits,
    source: &Server,
    replica: Option<&Server>,
    target: &Server,
) {
    let seed = 7;
    load::fill(source);
    if let Some(replica) = replica {
        replica.follow(source);
    }
    let load = Load::start(source, seed, 3);
    let names = Names::new("test", "1");
    let running = Running::paced(source, replica, &names, Pace::new(move || limits)).await;
    let began = Instant::now();
    running.copy(target, SlotId::all().collect()).await;
    let copied = began.elapsed();
    tokio::time::sleep(Duration::from_millis(500)).await;
    let written = load.stop();
    let began = Instant::now();
    running.complete(SlotId::all().collect()).await;
    println!(
        "{:?}: {copied:?}, {written} commands meanwhile, completed in {:?}",
        running.progress.figures(),
        began.elapsed()
    );
    tokio::time::sleep(ENDS).await;
    compare(source, target).await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_copy_has_all_that_clients_write_meanwhile() {
    follows(Server::start(&[]), None, Server::start(&[])).await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn a_replica_is_read_in_place_of_its_master() {
    let replica = Server::start(&[]);
    follows(Server::start(&[]), Some(replica), Server::start(&[])).await;
}

pub(crate) fn of(program: PathBuf, args: &[&str]) -> Server {
    let server = Server::start_program(&program, free_port(), args);
    wait_for("it answers", || server.run(&["PING"]).text() == "PONG");
    server
}

#[codis_bed::test(flavor = "multi_thread")]
async fn redis_6_2_gives_to_valkey_9() {
    let (Some(old), Some(new)) = (peer("redis-6.2"), peer("valkey-9")) else {
        return;
    };
    let debugged = ["--enable-debug-command", "yes"];
    follows(of(old, &[]), None, of(new, &debugged)).await;
}

#[codis_bed::test(flavor = "multi_thread")]
async fn redis_8_gives_to_redis_7_by_commands() {
    if let Some(new) = peer("redis-8") {
        let source = of(new, &["--enable-debug-command", "yes"]);
        follows(source, None, Server::start(&[])).await;
    }
}

/// Redis 3.2 is the base of codis-server 3.2.
#[codis_bed::test(flavor = "multi_thread")]
async fn redis_3_2_gives_to_redis_7_and_takes_all_but_streams() {
    let Some(old) = peer("redis-3.2") else {
        return;
    };
    let old = of(old, &[]);
    let new = Server::start(&[]);
    new.run(&["HSET", "h", "f", "v", "g", "w"]);
    let names = Names::new("test", "1");
    let running = Running::start(&new, None, &names).await;
    running.copy(&old, SlotId::all().collect()).await;
    new.run(&["HSET", "h", "f", "x", "g", "y"]);
    running.complete(SlotId::all().collect()).await;
    assert_eq!(old.run(&["HMGET", "h", "f", "g"]).text(), "x y");
    new.run(&["XADD", "x", "*", "f", "v"]);
    let running = Running::start(&new, None, &names).await;
    assert!(!running.try_copy(&old, SlotId::all().collect()).await);
    old.run(&["FLUSHALL"]);
    follows(old, None, Server::start(&[])).await;
}

/// Redis 3.2 cannot say how large a key is, and stores a HyperLogLog as other bytes.
#[codis_bed::test(flavor = "multi_thread")]
async fn equal_keys_of_two_versions_are_found_equal() {
    let Some(old) = peer("redis-3.2") else {
        return;
    };
    let (old, new) = (of(old, &[]), Server::start(&[]));
    let large = "for i = 1, 40000 do redis.call('ZADD', KEYS[1], i, 'member' .. i) end";
    for server in [&old, &new] {
        server.run(&["EVAL", large, "1", "large"]);
        server.run(&["PFADD", "p:1", "a", "b"]);
        server.run(&["PFMERGE", "p:2", "p:1"]);
        server.run(&["SET", "other", &format!("HYLL {}", server.addr())]);
    }
    let targets = SlotId::all().map(|slot| (slot, new.addr())).collect();
    let (source, login) = (old.addr(), Login::default());
    let compared = codis_transfer::compare((&source, &login), (&targets, &login), 1, |_| ());
    assert_eq!(compared.await.unwrap().named, ["other differs"]);
}

/// A client may call them for any key, so they are copied before the first key.
#[codis_bed::test(flavor = "multi_thread")]
async fn functions_come_along() {
    let (source, target) = (Server::start(&[]), Server::start(&[]));
    let code = "#!lua name=lib\nredis.register_function('one', function() return 1 end)";
    source.run(&["FUNCTION", "LOAD", code]);
    let names = Names::new("test", "1");
    let running = Running::start(&source, None, &names).await;
    running.copy(&target, SlotId::all().collect()).await;
    assert_eq!(target.run(&["FCALL", "one", "0"]).text(), "1");
}
