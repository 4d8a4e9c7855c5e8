//! Random users and requests get the same verdict from a proxy as from a real server.
//!
//! Both load the same ACL file. Only the class of each reply is compared, because error texts
//! differ between versions of Redis, and a proxy has errors of its own such as `CROSSSLOT`.
//! [`Session::compare`] has the one intended difference that these requests can show.
//!
//! `CODIS_TEST_SEEDS=1-500` runs more seeds, and `CODIS_TEST_SEEDS=7` one of them.

mod requests;
mod rules;
mod table;

use std::collections::BTreeMap;

use codis_bed::seeds::seeds;
use codis_core::resp::Value;
use codis_core::rng::SplitMix64;
use codis_proxy::Settings;

use super::harness::{Client, Fixture, Server, Text, patient};
use requests::Requests;

const SESSIONS: usize = 16;
const STEPS: usize = 30;
/// The user that loads the files.
const LOADER: &str = "user loader on nopass +@all\n";

/// What a reply says about permissions.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Class {
    Allowed,
    NoAuth,
    WrongPass,
    Command,
    Key,
    Channel,
    SortPattern,
    Script,
}

impl Class {
    /// Classifies an error or a reply of `ACL DRYRUN`.
    fn of_text(text: &str) -> Self {
        let has = |part: &str| text.contains(part);
        if has("NOAUTH") {
            Self::NoAuth
        } else if has("WRONGPASS") {
            Self::WrongPass
        } else if has("insufficient ACL permissions") {
            Self::SortPattern
        } else if !has("o permissions to ") {
            Self::Allowed
        } else if has("scripts need") {
            Self::Script
        } else if has("to run the") {
            Self::Command
        } else if has("channel") {
            Self::Channel
        } else {
            assert!(has("key"), "{text}");
            Self::Key
        }
    }

    fn of(reply: &Value) -> Self {
        let error = reply.as_error();
        error.map_or(Self::Allowed, |text| Self::of_text(&text))
    }
}

/// How many requests had each class, outside (`false`) and inside transactions.
type Counts = BTreeMap<(bool, Class), u64>;

/// A connection to each side, with the same history.
struct Session<'a> {
    proxy: Client,
    reference: Client,
    in_multi: bool,
    transcript: String,
    counts: &'a mut Counts,
}

impl Session<'_> {
    /// Sends a request to both sides. Returns the proxy's reply.
    fn compare(&mut self, line: &str) -> Value {
        let args: Vec<&str> = line.split(' ').collect();
        let (ours, real) = (self.proxy.run(&args), self.reference.run(&args));
        let class = Class::of(&ours);
        self.transcript += &format!("{line}: {class:?}\n");
        // A server checks each command that a script calls. A proxy cannot, and denies the script.
        let expected = match class {
            Class::Script => Class::Allowed,
            _ => class,
        };
        assert!(
            Class::of(&real) == expected,
            "{}proxy: {}\nserver: {}",
            self.transcript,
            ours.text(),
            real.text()
        );
        *self.counts.entry((self.in_multi, class)).or_default() += 1;
        ours
    }

    /// Returns true if the proxy allowed the request.
    fn allows(&mut self, line: &str) -> bool {
        Class::of(&self.compare(line)) == Class::Allowed
    }

    fn play(&mut self, rng: &mut SplitMix64, requests: &Requests) {
        // The first login may be omitted or fail, which leaves the default user.
        let is_admitted = rng.percent(90) && self.allows(&rules::login(rng));
        for _ in 0..if is_admitted { STEPS } else { 3 } {
            if rng.percent(15) {
                self.transaction(rng, requests);
            } else {
                self.compare(&requests.draw(rng, false));
            }
        }
        // Last, because it changes the mode of the connection.
        self.compare(&requests::subscription(rng));
    }

    fn transaction(&mut self, rng: &mut SplitMix64, requests: &Requests) {
        if !self.allows("MULTI") {
            return;
        }
        self.in_multi = true;
        let mut is_denied = false;
        for _ in 0..rng.within(1..=3) {
            is_denied |= !self.allows(&requests.draw(rng, true));
        }
        // Even a denied EXEC ends the transaction.
        let reply = self.compare("EXEC").text();
        self.in_multi = false;
        assert!(
            !is_denied || reply.contains("EXECABORT"),
            "{}{reply}",
            self.transcript
        );
    }
}

#[codis_bed::test]
fn random_users_get_the_verdicts_of_a_server() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("users.acl").display().to_string();
    std::fs::write(&path, format!("{LOADER}user default on nopass +@all\n")).unwrap();
    let reference = Server::start(&["--aclfile", &path]);
    let requests = Requests::of(&table::of_server(&mut reference.client()));
    let groups = [(); 2].map(|()| Server::start(&[]));
    let settings = Settings {
        proxy_acl_file: path.clone(),
        proxy_allow_flush: true,
        ..patient()
    };
    let fixture = Fixture::online(settings, &groups.each_ref());
    let mut counts = Counts::new();
    for seed in seeds() {
        let mut rng = SplitMix64::new(seed);
        let file = rules::file(&mut rng, &requests);
        std::fs::write(&path, format!("{LOADER}{file}")).unwrap();
        for mut loader in [fixture.client(), reference.client()] {
            assert_eq!(loader.text(&["AUTH", "loader", "x"]), "OK");
            assert_eq!(loader.text(&["ACL", "LOAD"]), "OK", "{file}");
        }
        for _ in 0..SESSIONS {
            let mut session = Session {
                proxy: fixture.client(),
                reference: reference.client(),
                in_multi: false,
                transcript: format!("CODIS_TEST_SEEDS={seed}\n{file}"),
                counts: &mut counts,
            };
            session.play(&mut rng, &requests);
        }
    }
    println!("requests by (inside MULTI, class): {counts:?}");
    assert!(counts.len() > 2, "the requests are too alike: {counts:?}");
}

#[codis_bed::test]
fn the_server_decides_whether_zrank_takes_withscore() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("users.acl").display().to_string();
    std::fs::write(&path, "user default on nopass +@read ~a*").unwrap();
    let server = Server::start(&[]);
    let settings = Settings {
        proxy_acl_file: path,
        ..patient()
    };
    let fixture = Fixture::online(settings, &[&server]);
    let mut client = fixture.client();
    let denied = client.run(&["ZRANK", "b", "m", "WITHSCORE"]);
    assert_eq!(Class::of(&denied), Class::Key);
    client.run(&["ZRANK", "a", "m", "WITHSCORE"]);
    let counted = server.client().text(&["INFO", "commandstats"]);
    assert!(counted.contains("cmdstat_zrank:"), "{counted}");
}
