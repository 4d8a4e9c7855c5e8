//! The counters in `INFO`, summed over the masters so that none ever falls.
//!
//! A plain sum falls when a master is late, restarts or is replaced. Monitoring takes that for a
//! reset, and counts the whole value again. So a total only grows by what each master has counted
//! since its last reply.

use std::collections::{BTreeMap, HashMap};
use std::time::Instant;

use crate::route::BackendId;

/// The sections that have counters.
pub(crate) const SECTIONS: [&str; 4] = ["Stats", "CPU", "Commandstats", "Errorstats"];
/// How the names of the counters in the section Stats begin or end.
const STARTS: [&str; 11] = [
    "total_",
    "keyspace_",
    "expired_",
    "evicted_",
    "rejected_",
    "sync_",
    "acl_access_denied_",
    "eventloop_",
    "reply_buffer_",
    "io_threaded_",
    "active_defrag_",
];
const ENDS: [&str; 4] = [
    "_disconnections",
    "_replies",
    "_sanitizations",
    "_milliseconds",
];
/// Words that mark a field as something other than a counter.
const NOT_COUNTERS: [&str; 5] = ["perc", "avg", "max", "call", "running"];

/// The numbers of one line, such as `calls=1,usec=2`. That of a plain line has an empty name.
type Line = Vec<(String, f64)>;
type Lines = BTreeMap<String, Line>;

/// The totals of this process, by section.
#[derive(Debug, Default)]
pub(crate) struct Totals(HashMap<&'static str, Section>);

#[derive(Debug, Default)]
struct Section {
    totals: Lines,
    /// The last reply of each master, and when it was stored.
    last: HashMap<BackendId, (Lines, Instant)>,
}

impl Totals {
    /// Adds the texts with which masters have answered a request that was sent at `asked`.
    pub(crate) fn add(&mut self, texts: &[(BackendId, String)], asked: Instant, now: Instant) {
        for title in SECTIONS {
            let section = self.0.entry(title).or_default();
            let is_first = section.last.is_empty() && section.totals.is_empty();
            for (master, text) in texts {
                if let Some(lines) = parse(text, title) {
                    section.add(*master, lines, is_first, (asked, now));
                }
            }
        }
    }

    /// Forgets servers that are no longer masters. What they count as replicas is not added.
    pub(crate) fn retain(&mut self, is_master: impl Fn(BackendId) -> bool) {
        for section in self.0.values_mut() {
            section.last.retain(|server, _| is_master(*server));
        }
    }

    /// Returns the names and the values of a section's counters, as `INFO` shows them.
    pub(crate) fn lines(&self, title: &str) -> impl Iterator<Item = (&str, String)> {
        let digits = if title == "CPU" { 6 } else { 0 };
        let totals = self.0.get(title).into_iter().flat_map(|it| &it.totals);
        totals.map(move |(name, line)| (name.as_str(), format(line, digits)))
    }
}

impl Section {
    fn add(&mut self, master: BackendId, lines: Lines, is_first: bool, times: (Instant, Instant)) {
        let (asked, now) = times;
        let last = self.last.get(&master);
        let growth = |name: &String, part: &str, value: f64| {
            let Some((last, _)) = last else {
                // What a later master has counted before is not news.
                return if is_first { value } else { 0.0 };
            };
            value
                - last
                    .get(name)
                    .and_then(|it| number(it, part))
                    .unwrap_or(0.0)
        };
        let falls =
            |(name, line): (&String, &Line)| line.iter().any(|it| growth(name, &it.0, it.1) < 0.0);
        let has_fallen = lines.iter().any(falls);
        // Of two requests at the same time, the older reply may arrive here later.
        if has_fallen && last.is_some_and(|(_, stored)| asked <= *stored) {
            return;
        }
        for (name, line) in &lines {
            let total = self.totals.entry(name.clone()).or_default();
            for (part, value) in line {
                // After a restart or a reset, a server counts from zero.
                let grown = Some(growth(name, part, *value)).filter(|it| *it >= 0.0);
                match total.iter_mut().find(|it| it.0 == *part) {
                    Some(known) => known.1 += grown.unwrap_or(*value),
                    None => total.push((part.clone(), grown.unwrap_or(*value))),
                }
            }
        }
        let mut lines = lines;
        if let Some((old, _)) = self.last.remove(&master).filter(|it| asked <= it.1) {
            // An older reply lacks the lines of commands that have only just run.
            for (name, line) in old {
                lines.entry(name).or_insert(line);
            }
        }
        self.last.insert(master, (lines, now));
    }
}

fn number(line: &Line, part: &str) -> Option<f64> {
    line.iter().find(|it| it.0 == part).map(|it| it.1)
}

/// Returns the counters in one section of a text, if it has that section.
fn parse(text: &str, title: &str) -> Option<Lines> {
    let mut lines = text.lines();
    lines.find(|it| it.strip_prefix("# ") == Some(title))?;
    let is_plain = |name: &str| !name.split('_').any(|word| NOT_COUNTERS.contains(&word));
    let is_counter = |name: &str| {
        let is_listed = STARTS.iter().any(|it| name.starts_with(it))
            || ENDS.iter().any(|it| name.ends_with(it));
        title != "Stats" || (is_listed && is_plain(name))
    };
    let part = |text: &str| {
        let (name, value) = text.split_once('=').unwrap_or(("", text));
        let value = value
            .parse()
            .ok()
            .filter(|it: &f64| it.is_finite() && is_plain(name));
        Some((name.to_owned(), value?))
    };
    let fields = lines.take_while(|it| !it.starts_with('#'));
    let fields = fields.filter_map(|it| it.split_once(':').filter(|it| is_counter(it.0)));
    let parsed = fields.map(|(name, value)| {
        (
            name.to_owned(),
            Line::from_iter(value.split(',').filter_map(part)),
        )
    });
    Some(parsed.filter(|it| !it.1.is_empty()).collect())
}

fn format(line: &Line, digits: usize) -> String {
    let parts = line.iter().map(|(name, value)| match name.as_str() {
        "" => format!("{value:.digits$}"),
        "usec" => {
            let mean = value / number(line, "calls").unwrap_or(0.0).max(1.0);
            format!("usec={value},usec_per_call={mean:.2}")
        }
        _ => format!("{name}={value}"),
    });
    Vec::from_iter(parts).join(",")
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    struct Polled(Totals, Instant);

    impl Polled {
        /// Adds the replies to a request that has taken `seconds`, and returns a section.
        fn poll(&mut self, title: &str, seconds: u64, replies: &[(u32, &str)]) -> String {
            let text = |it: &(u32, &str)| (BackendId(it.0), format!("# {title}\r\n{}", it.1));
            self.1 += Duration::from_secs(10);
            let asked = self.1 - Duration::from_secs(seconds);
            self.0
                .add(&Vec::from_iter(replies.iter().map(text)), asked, self.1);
            let lines = self
                .0
                .lines(title)
                .map(|(name, value)| format!("{name}:{value}"));
            Vec::from_iter(lines).join(" ")
        }
    }

    #[test]
    fn a_total_neither_falls_nor_jumps() {
        let mut polled = Polled(Totals::default(), Instant::now());
        let mut hits = |seconds, counts: &[(u32, u64)]| {
            let texts = Vec::from_iter(counts.iter().map(|it| format!("keyspace_hits:{}", it.1)));
            let replies = Vec::from_iter(counts.iter().zip(&texts).map(|it| (it.0.0, &**it.1)));
            polled.poll("Stats", seconds, &replies)["keyspace_hits:".len()..].to_owned()
        };
        assert_eq!(hits(1, &[(0, 100), (1, 200)]), "300");
        assert_eq!(hits(1, &[(0, 110)]), "310", "one master is late");
        assert_eq!(hits(1, &[(0, 110), (1, 205)]), "315");
        assert_eq!(hits(15, &[(0, 105), (1, 204)]), "315", "an older reply");
        assert_eq!(hits(1, &[(0, 2), (1, 205)]), "317", "a restart");
        assert_eq!(hits(1, &[(0, 2), (2, 9000)]), "317", "a failover");
        assert_eq!(hits(1, &[(0, 2), (2, 9001)]), "318");
    }

    #[test]
    fn lines_keep_their_form_and_gauges_are_left_out() {
        let mut polled = Polled(Totals::default(), Instant::now());
        let get = "cmdstat_get:calls=2,usec=5,usec_per_call=2.50,failed_calls=0";
        assert_eq!(polled.poll("Commandstats", 1, &[(0, get)]), get);
        assert_eq!(polled.poll("Commandstats", 1, &[(0, "")]), get);
        let cpu = "used_cpu_sys:0.250000";
        assert_eq!(polled.poll("CPU", 1, &[(0, cpu)]), cpu);
        let gauges = "expired_stale_perc:0.50\r\npubsub_channels:3\r\ntracking_total_keys:1";
        assert_eq!(polled.poll("Stats", 1, &[(0, gauges)]), "");
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..Default::default() })]

        #[test]
        fn no_order_of_replies_lowers_a_total(
            replies in prop::collection::vec((0..3_u32, 0..25_u64, 0..100_u32), 1..20),
        ) {
            let (mut polled, mut before) = (Polled(Totals::default(), Instant::now()), 0);
            polled.1 += Duration::from_secs(25);
            for (master, seconds, count) in replies {
                let text = format!("sync_full:{count}");
                let line = polled.poll("Stats", seconds, &[(master, &text)]);
                let total: u64 = line["sync_full:".len()..].parse().unwrap();
                prop_assert!(total >= std::mem::replace(&mut before, total));
            }
        }
    }
}
