//! Finds the applications that write to a master directly, from samples of `CLIENT LIST`.
//!
//! A sample shows only the last command of each connection. An operator's `redis-cli` writes too,
//! so a host counts only if it is busy for longer or writes more than a person does.

use std::collections::BTreeMap;
use std::time::Duration;

use codis_core::command::{self, Access, Keys};
use codis_core::time::Time;

/// The least time between two samples.
const SAMPLE_EVERY: Duration = Duration::from_secs(2);
/// A host counts if it is busy in this many samples in a row, and writes in one of them.
const STREAK_MIN: u32 = 4;
/// It also counts if only it can have made this many changes between two samples.
const BURST_MIN: u64 = 100;
/// How long it counts afterwards, while it stays connected.
const KEPT_FOR: Duration = Duration::from_secs(300);
const NAMED_MAX: usize = 5;
const NAME_CHARS_MAX: usize = 40;

/// What the samples of one master have shown.
#[derive(Debug, Default)]
pub struct Writers {
    /// The time of the last sample, and the master's count of changes then.
    last: Option<(Time, u64)>,
    hosts: BTreeMap<String, Host>,
    /// The samples in a row with changes that only a transaction or a script can have made.
    unexplained: u32,
}

#[derive(Debug, Default)]
struct Host {
    streak: u32,
    /// A connection that has written during the streak.
    writer: Option<String>,
    /// That connection, and when it last counted.
    reported: Option<(String, Time)>,
}

/// A line of `CLIENT LIST`.
#[derive(Clone, Copy)]
struct Client<'a>(&'a str);

impl<'a> Client<'a> {
    fn get(self, name: &str) -> &'a str {
        let value = |word: &'a str| word.strip_prefix(name)?.strip_prefix('=');
        self.0.split(' ').find_map(value).unwrap_or_default()
    }

    fn was_active_within(self, seconds: u64) -> bool {
        self.get("idle").parse().is_ok_and(|it: u64| it <= seconds)
    }

    /// Returns what its last command has done to keys, unless it is one of our programs.
    fn access(self) -> Option<Access> {
        let (name, word) = (self.get("name"), self.get("cmd"));
        if ["codis-", "sentinel-"]
            .iter()
            .any(|it| name.starts_with(it))
            || word.starts_with("slots")
        {
            return None;
        } else if word == "exec" {
            return Some(Access::Write);
        }
        let command = command::lookup(word.as_bytes()).ok()?;
        let has_keys = command.index().is_some() && command.keys() != Keys::None;
        has_keys.then(|| command.access())
    }

    /// Returns true if its last command may only have read, although it counts as a write.
    fn is_opaque(self) -> bool {
        ["exec", "eval", "evalsha", "fcall"].contains(&self.get("cmd"))
    }

    fn describe(self) -> String {
        let name = String::from_iter(self.get("name").chars().take(NAME_CHARS_MAX));
        let detail = format!("{} {name}", self.get("cmd").to_uppercase());
        format!("{} ({})", self.get("addr"), detail.trim_end())
    }
}

impl Writers {
    /// Returns true if a sample is due. `changes` is `rdb_changes_since_last_save`, so an idle
    /// master is not asked.
    pub fn poll_due(&mut self, now: Time, changes: u64) -> bool {
        let (at, before) = self.last.get_or_insert((now, changes));
        if *before == changes
            && self
                .hosts
                .values()
                .all(|it| it.streak == 0 && it.reported.is_none())
        {
            *at = now;
        }
        now.since(*at) >= SAMPLE_EVERY
    }

    /// Takes the text of `CLIENT LIST`.
    pub fn handle_sample(&mut self, now: Time, changes: u64, list: &str) {
        let (at, before) = self.last.replace((now, changes)).unwrap_or((now, changes));
        let is_recent = |it: &Client<'_>| it.was_active_within(now.since(at).as_secs() + 1);
        let is_own_writer = |it: Client<'_>| {
            let is_own = ["codis-proxy", "codis-transfer"]
                .iter()
                .any(|own| it.get("name").starts_with(own));
            is_own && !["ping", "info"].contains(&it.get("cmd"))
        };
        let recent = || list.lines().map(Client).filter(is_recent);
        let has_own_writer = recent().any(is_own_writer);
        let is_burst = changes >= before + BURST_MIN && !has_own_writer;
        let has_writer = has_own_writer
            || recent().any(|it| !it.is_opaque() && it.access() == Some(Access::Write));
        self.unexplained = match changes > before && !has_writer {
            true => self.unexplained + 1,
            false => 0,
        };
        // A monitor's transaction or script only reads, and looks the same as one that writes.
        let is_opaque_writing = self.unexplained >= STREAK_MIN || (is_burst && !has_writer);
        let mut by_host = BTreeMap::<&str, Vec<_>>::new();
        for client in list.lines().map(Client).filter(|it| it.access().is_some()) {
            let host = client.get("addr").rsplit_once(':').unwrap_or_default().0;
            by_host.entry(host).or_default().push(client);
        }
        self.hosts.retain(|it, _| by_host.contains_key(&**it));
        for (name, mut clients) in by_host {
            let host = self.hosts.entry(name.to_owned()).or_default();
            let is_pool = clients.len() > 2;
            clients.retain(is_recent);
            match clients.iter().any(|it| it.was_active_within(1)) {
                true => host.streak += 1,
                false => (host.streak, host.writer) = (0, None),
            }
            // The script of an operator may only read, or make many changes.
            clients.retain(|it| it.get("cmd") != "eval" || is_pool);
            clients.retain(|it| !it.is_opaque() || is_opaque_writing);
            let writer = clients.iter().find(|it| it.access() == Some(Access::Write));
            host.writer = writer.map(|it| it.describe()).or(host.writer.take());
            let has_burst = is_burst && writer.is_some();
            if let Some(writer) = host
                .writer
                .take_if(|_| has_burst || host.streak >= STREAK_MIN)
            {
                host.reported = Some((writer, now));
            }
            host.reported.take_if(|it| now.since(it.1) > KEPT_FOR);
        }
    }

    /// Returns one connection of each such host, if there are any.
    pub fn describe(&self) -> Option<String> {
        let all = self
            .hosts
            .values()
            .filter_map(|it| Some(&*it.reported.as_ref()?.0));
        Some(Vec::from_iter(all.take(NAMED_MAX)).join(", ")).filter(|it| !it.is_empty())
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn found(samples: &[&str], changes: u64) -> Option<String> {
        let mut writers = Writers::default();
        assert!(!writers.poll_due(Time::ZERO, 0));
        for (round, list) in (1..).zip(samples) {
            let now = Time::from_millis(round * 2000);
            assert!(writers.poll_due(now, round * changes));
            writers.handle_sample(now, round * changes, list);
        }
        writers.describe()
    }

    #[test]
    fn an_application_counts_and_an_operator_or_exporter_does_not() {
        let (set, get) = (
            "addr=a:1 name=shop idle=0 cmd=set",
            "addr=a:2 idle=1 cmd=get",
        );
        let proxy = "addr=a:3 name=codis-proxy:t idle=0 cmd=set";
        assert_eq!(found(&[get, set, get, get], 1).unwrap(), "a:1 (SET shop)");
        assert!(found(&[set], 400).is_some());
        assert_eq!(found(&[set, ""], 400), None);
        assert_eq!(found(&[&format!("{set}\n{proxy}")], 400), None);
        assert_eq!(
            found(&[set, set, "addr=a:1 idle=2 cmd=set", set, set], 1),
            None
        );
        for other in [
            get,
            proxy,
            "idle=0 cmd=config|set",
            "idle=0 cmd=publish",
            "idle=0 cmd=NULL",
            "idle=0 cmd=eval",
        ] {
            assert_eq!(found(&[other; 9], 400), None, "{other}");
        }
    }

    #[test]
    fn a_transaction_counts_only_if_no_other_client_explains_the_changes() {
        let exec = "addr=a:1 idle=0 cmd=exec";
        assert_eq!(found(&[exec; 4], 1).unwrap(), "a:1 (EXEC)");
        assert!(found(&[exec], 400).is_some());
        let beside_proxy = format!("{exec}\naddr=b:1 name=codis-proxy:t idle=0 cmd=set");
        assert_eq!(found(&[&*beside_proxy; 9], 400), None);
        assert_eq!(found(&[&beside_proxy, exec, &beside_proxy, exec], 1), None);
        let beside_writer = format!("{exec}\naddr=b:1 idle=0 cmd=set");
        assert_eq!(found(&[&*beside_writer; 9], 400).unwrap(), "b:1 (SET)");
    }

    #[test]
    fn a_script_counts_only_if_no_other_client_explains_the_changes() {
        for command in ["evalsha", "fcall"] {
            let script = format!("addr=a:1 idle=0 cmd={command}");
            assert!(found(&[&*script; 4], 1).is_some());
            let beside_proxy = format!("{script}\naddr=b:1 name=codis-proxy:t idle=0 cmd=set");
            assert_eq!(found(&[&*beside_proxy; 9], 400), None);
        }
    }

    proptest! {
        #[test]
        fn no_name_makes_a_reader_a_writer(name in "(cmd=set|idle=0|[!-~]){0,9}") {
            let line = format!("addr=a:1 name={name} idle=0 cmd=get");
            prop_assert_eq!(found(&[&*line; 5], 400), None);
        }
    }
}
