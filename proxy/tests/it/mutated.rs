//! The proxy and the servers read requests with mutated words in the same way.
//!
//! The servers report each key that they change, and each missing key that they read. Such a key
//! must be one that the user may use in that way, and on the server that owns it. What the proxy
//! accepts is also compared with the `COMMAND GETKEYS` and `ACL DRYRUN` of a server.
//!
//! `CODIS_TEST_SEEDS=1-500` runs more seeds, and `CODIS_TEST_SEEDS=7` one of them.

pub(crate) mod requests;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

use codis_bed::process::peer;
use codis_bed::seeds::seeds;
use codis_core::command;
use codis_core::resp::Value;
use codis_core::rng::SplitMix64;
use codis_core::slot::SlotId;
use codis_proxy::Settings;

use super::harness::{Client, Fixture, Server, Text, free_port, key_on, patient, pipeline};
use requests::{ENDINGS, OWNERS};

const STEPS: usize = 150;
const LIMITED: &str = "on nopass +@all -xgroup|destroy ~shop* %R~ro* %W~wo* &shop*";
/// The servers' `masterauth`, and a channel that the limited user may not see.
const SECRET: &str = "SECRET";
/// The value of the strings that the limited user may only write.
const UNREADABLE: &str = "UNREADABLE";
/// Commands that the proxy refuses, as `INFO commandstats` names them.
const REFUSED: [&str; 6] = [
    "flushall",
    "flushdb",
    "save",
    "monitor",
    "client|kill",
    "script|debug",
];
/// Enough clients that each worker of the proxy has some.
const BYSTANDERS: usize = 8;

#[codis_bed::test]
fn redis_6_reads_requests_as_the_proxy_does() {
    peer("redis-6.2").inspect(|program| run(program));
}

#[codis_bed::test]
fn redis_7_reads_requests_as_the_proxy_does() {
    run(Path::new("redis-server"));
}

#[codis_bed::test]
fn redis_8_reads_requests_as_the_proxy_does() {
    peer("redis-8").inspect(|program| run(program));
}

#[codis_bed::test]
fn valkey_reads_requests_as_the_proxy_does() {
    peer("valkey-9").inspect(|program| run(program));
}

fn run(program: &Path) {
    let folder = tempfile::tempdir().unwrap();
    let mut bed = Observed::start(program, folder.path().join("users.acl"));
    // In this order, since an abandoned blocking command may take effect during a later step.
    for user in ["limited", "default"] {
        bed.user = user;
        for seed in seeds() {
            bed.play(seed);
        }
    }
    println!("{}: {:?}", program.display(), bed.counts);
    for what in ["accepted", "compared", "denied", "key events", "zero byte"] {
        assert!(bed.counts.contains_key(what), "{what}: {:?}", bed.counts);
    }
}

/// A server, with a connection for commands and one for its events.
struct Group {
    server: Server,
    control: Client,
    events: Client,
}

impl Group {
    fn start(program: &Path) -> Self {
        let args = ["--notify-keyspace-events", "KAm", "--masterauth", SECRET];
        let server = Server::start_program(program, free_port(), &args);
        let (mut control, mut events) = (server.client(), server.client());
        events.run(&["PSUBSCRIBE", "__keyspace@*"]);
        events.run(&["SUBSCRIBE", SECRET]);
        // Redis 6.2 rejects these rules, and has no `ACL DRYRUN`.
        pipeline(&mut control, &[&format!("ACL SETUSER limited {LIMITED}")]);
        Self {
            server,
            control,
            events,
        }
    }

    /// Returns the keys and their events since the last call.
    fn take_events(&mut self) -> Vec<(String, String)> {
        self.events.send(&["PING"]);
        let next = || match self.events.read().as_array().unwrap() {
            [_, _, channel, event] => {
                let key = channel.text().split_once("__:").unwrap().1.to_owned();
                Some((key, event.text()))
            }
            _ => None,
        };
        std::iter::from_fn(next).collect()
    }
}

struct Observed {
    fixture: Fixture,
    groups: [Group; 2],
    bystanders: Vec<Client>,
    user: &'static str,
    counts: BTreeMap<&'static str, u64>,
}

fn group_of(key: &str) -> usize {
    SlotId::of_key(key.as_bytes()).index() % 2
}

impl Observed {
    fn start(program: &Path, users: PathBuf) -> Self {
        let rules = format!("user default on nopass +@all ~* &*\nuser limited {LIMITED}\n");
        std::fs::write(&users, rules).unwrap();
        let groups = [(); 2].map(|()| Group::start(program));
        let settings = Settings {
            proxy_acl_file: users.display().to_string(),
            ..patient()
        };
        let fixture = Fixture::online(settings, &groups.each_ref().map(|it| &it.server));
        assert_ne!(group_of("{t}"), group_of("{a}"));
        Self {
            bystanders: (0..BYSTANDERS).map(|_| fixture.client()).collect(),
            fixture,
            groups,
            user: "",
            counts: BTreeMap::new(),
        }
    }

    fn count(&mut self, what: &'static str) {
        *self.counts.entry(what).or_default() += 1;
    }

    fn log_in(&self) -> Client {
        let mut client = self.fixture.client();
        assert_eq!(client.text(&["AUTH", self.user, "x"]), "OK");
        client
    }

    /// Creates the keys. Those of `bank` stay missing, so that a server reports any read of them.
    fn reset(&mut self) {
        for group in &mut self.groups {
            pipeline(&mut group.control, &["FLUSHALL", "CONFIG RESETSTAT"]);
        }
        for (owner, ending) in OWNERS[..3]
            .iter()
            .flat_map(|it| ENDINGS.map(|end| (it, end)))
        {
            let key = |kind: &str| format!("{owner}:{kind}{ending}");
            let control = &mut self.groups[group_of(&key("s"))].control;
            let value = if *owner == "wo" { UNREADABLE } else { "v" };
            for request in [
                &["SET", &key("s"), value][..],
                &["RPUSH", &key("l"), "1", "2", "3", "4", "5", "6"],
                &["GEOADD", &key("g"), "0", "0", "1"],
                &["XADD", &key("x"), "1", "f", "v"],
                &["XGROUP", "CREATE", &key("x"), "STREAMS", "0"],
            ] {
                assert_eq!(control.run(request).as_error(), None);
            }
        }
        for group in &mut self.groups {
            group.take_events();
        }
    }

    fn play(&mut self, seed: u64) {
        self.reset();
        let (mut rng, mut client) = (SplitMix64::new(seed), self.log_in());
        for _ in 0..STEPS {
            let (words, in_multi) = (requests::draw(&mut rng), rng.percent(25));
            let args: Vec<&str> = words.iter().map(String::as_str).collect();
            let user = self.user;
            let step = format!("CODIS_TEST_SEEDS={seed}, {user}, MULTI {in_multi}: {args:?}");
            if let Some(reply) = self.send(&mut client, &args, in_multi, &step) {
                self.check_reply(&args, &reply, &step);
            }
            self.check_events(&step);
        }
        for Group { control, .. } in &mut self.groups {
            let calls = control.text(&["INFO", "commandstats"]);
            let ran = REFUSED
                .iter()
                .find(|it| calls.contains(&format!("cmdstat_{it}:")));
            assert_eq!(ran, None, "CODIS_TEST_SEEDS={seed}");
            let setting = control.text(&["CONFIG", "GET", "maxmemory-samples"]);
            assert_eq!(setting, "maxmemory-samples 5", "CODIS_TEST_SEEDS={seed}");
        }
    }

    /// Returns the reply. A request that waits is abandoned after other clients have been served.
    fn send(
        &mut self,
        to: &mut Client,
        args: &[&str],
        in_multi: bool,
        step: &str,
    ) -> Option<Value> {
        if in_multi {
            assert_eq!(to.text(&["MULTI"]), "OK", "{step}");
            let queued = to.run(args);
            return Some(match to.run(&["EXEC"]) {
                Value::Array(Some(mut replies)) => replies.remove(0),
                _ if queued.as_error().is_some() => queued,
                aborted => aborted,
            });
        }
        to.send(args);
        let name = args[0].to_ascii_uppercase();
        let may_wait = name.starts_with("BL") || name.starts_with("XREAD");
        if !may_wait || !to.is_silent_for(Duration::from_millis(5)) {
            return Some(to.read());
        }
        self.count("waited");
        let lines = [0, 1].map(|group| format!("SETRANGE shop{{{}}} 0 ''", key_on(group, 2, 0)));
        for bystander in &mut self.bystanders {
            assert_eq!(
                pipeline(bystander, &[&lines[0], &lines[1]]),
                ["0"; 2],
                "{step}"
            );
        }
        *to = self.log_in();
        None
    }

    fn check_reply(&mut self, args: &[&str], reply: &Value, step: &str) {
        let (text, is_limited) = (reply.text(), self.user == "limited");
        let is_hidden = is_limited || args[0].to_ascii_uppercase().starts_with("CONFIG");
        assert!(!(is_hidden && text.contains(SECRET)), "{step}: {text}");
        assert!(!(is_limited && text.contains(UNREADABLE)), "{step}: {text}");
        if reply.as_error().is_some() {
            return self.count(match text {
                _ if text.contains("zero byte") => "zero byte",
                _ if text.starts_with("-NOPERM") => "denied",
                _ => "other errors",
            });
        }
        self.count("accepted");
        let publishes = args[0].to_ascii_uppercase().ends_with("PUBLISH");
        assert!(!(publishes && args[1] == "codis:ack"), "{step}");
        // Asked for keys, a server finds these words also where it does not when it runs a request.
        let is_keyword = |word: &&&str| {
            let word = word.to_ascii_uppercase();
            word.starts_with("STORE") || word.starts_with("STREAMS")
        };
        let keywords = args.iter().filter(is_keyword).count();
        if keywords > 1 || publishes {
            return;
        }
        let control = &mut self.groups[0].control;
        if is_limited {
            let verdict = control.text(&[&["ACL", "DRYRUN", "limited"][..], args].concat());
            assert!(!verdict.contains("permissions"), "{step}: {verdict}");
        }
        let asked = [&["COMMAND", "GETKEYS"][..], args].concat();
        let (ours, real) = (command::describe(&asked[..]), control.run(&asked));
        if ours.as_array().is_some() && real.as_array().is_some() {
            let sorted = |keys: &Value| {
                let mut keys: Vec<_> = keys.as_array().unwrap().iter().map(Text::text).collect();
                keys.sort();
                keys
            };
            assert_eq!(sorted(&ours), sorted(&real), "{step}");
            self.count("compared");
        }
    }

    fn check_events(&mut self, step: &str) {
        for index in 0..2 {
            for (key, event) in self.groups[index].take_events() {
                if key.starts_with("codis:tmp:") {
                    continue;
                }
                self.count("key events");
                assert_eq!(group_of(&key), index, "{step}: {event} of {key:?}");
                // `XREADGROUP` needs only read access, as in Redis.
                let reads = event == "keymiss" || event == "xgroup-createconsumer";
                let is_allowed = ["shop", "wo"].iter().any(|it| key.starts_with(it))
                    || (reads && key.starts_with("ro"));
                let is_allowed = is_allowed && event != "xgroup-destroy";
                assert!(
                    is_allowed || self.user != "limited",
                    "{step}: {event} of {key:?}"
                );
            }
        }
    }
}

/// A server takes about one in 200 of these names for the command before the zero byte.
#[codis_bed::test]
fn no_name_with_a_zero_byte_reaches_a_server() {
    let server = Server::start(&[]);
    let fixture = Fixture::online(patient(), &[&server]);
    let mut client = fixture.client();
    let refusal =
        "-ERR syntax error, a command name or an option has a zero byte: correct argument";
    assert_eq!(client.text(&["SET", "k\0", "v\0"]), "OK");
    for number in 0..=3000 {
        let reply = client.text(&[&format!("FLUSHALL\0{number}")]);
        assert_eq!(reply, format!("{refusal} 0"));
    }
    let replies = pipeline(&mut client, &["MULTI", r#"SORT l "GET\x00" *"#, "EXEC"]);
    assert_eq!(replies[1], format!("{refusal} 2"));
    assert!(replies[2].starts_with("-EXECABORT"), "{replies:?}");
    assert_eq!(client.text(&["GET", "k\0"]), "v\0");
}
