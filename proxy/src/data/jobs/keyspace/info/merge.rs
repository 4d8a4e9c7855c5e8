//! Merges the `INFO` texts of several masters into that of one server.
//!
//! The first text provides the sections and their order. Amounts are summed, figures derived from
//! them are computed again, and any other field keeps the value of the first text that has it.

use std::collections::HashMap;
use std::fmt::Write as _;

/// Amounts outside the sections Memory, Stats and CPU.
const SUMMED: [&str; 4] = [
    "rdb_changes_since_last_save",
    "aof_current_size",
    "aof_base_size",
    "aof_buffer_length",
];
/// Words that mark a field in those sections as something other than an amount.
const NOT_AMOUNTS: [&str; 9] = [
    "avg", "perc", "ratio", "active", "latest", "current", "number", "max", "expanded",
];
/// Amounts although their names contain such a word.
const AMOUNTS: [&str; 1] = ["allocator_active"];

/// Not amounts although their names contain no such word.
const TIMES: [&str; 2] = [
    "used_memory_peak_time",
    "instantaneous_eventloop_duration_usec",
];

/// The merged sections.
#[derive(Debug, Default)]
pub(super) struct Merged {
    sections: Vec<Section>,
}

#[derive(Debug, Default)]
struct Section {
    title: String,
    fields: Vec<(String, String)>,
    /// The position of each name in `fields`.
    positions: HashMap<String, usize>,
}

impl Merged {
    /// Adds the text of one master. `number` returns how a database is listed, if it is.
    pub(super) fn add(&mut self, text: &str, number: impl Fn(u16) -> Option<u16>) {
        let mut current = None;
        let is_first = self.sections.is_empty();
        for line in text.lines() {
            if let Some(title) = line.strip_prefix("# ") {
                current = Some(self.section(title));
            } else if let (Some(at), Some((name, value))) = (current, line.split_once(':')) {
                let section = &mut self.sections[at];
                match database(name).map(&number) {
                    Some(Some(db)) => section.add(&format!("db{db}"), value, is_first),
                    None if is_first || !is_of_one_server(section.title.as_bytes()) => {
                        section.add(name, value, is_first);
                    }
                    Some(None) | None => {}
                }
            }
        }
    }

    /// Sets a field of a section, if the reply has that section.
    pub(super) fn set(&mut self, title: &str, name: &str, value: impl ToString) {
        if let Some(section) = self.sections.iter_mut().find(|it| it.title == title) {
            section.set(name, value.to_string());
        }
    }

    /// Adds to a counter of the section Stats, if the reply has that counter.
    pub(crate) fn increase(&mut self, name: &str, count: u64) {
        let stats = self.sections.iter_mut().find(|it| it.title == "Stats");
        if let Some(section) = stats.filter(|it| it.get(name).is_some()) {
            section.add(name, &count.to_string(), false);
        }
    }

    /// Adds errors with one code, if the reply lists errors.
    pub(crate) fn add_errors(&mut self, code: &str, count: u64) {
        if let Some(section) = self.sections.iter_mut().find(|it| it.title == "Errorstats") {
            section.add(
                &format!("errorstat_{code}"),
                &format!("count={count}"),
                false,
            );
        }
    }

    /// Returns the position of a section, which is appended if it is new.
    pub(crate) fn section(&mut self, title: &str) -> usize {
        let found = self.sections.iter().position(|it| it.title == title);
        found.unwrap_or_else(|| {
            self.sections.push(Section {
                title: title.to_owned(),
                ..Section::default()
            });
            self.sections.len() - 1
        })
    }

    /// Returns the reply.
    pub(super) fn text(mut self) -> String {
        let mut out = String::new();
        for section in &mut self.sections {
            if section.title == "Keyspace" {
                section.fields.sort_by_key(|(name, _)| database(name));
            }
            let gap = if out.is_empty() { "" } else { "\r\n" };
            // Writing into memory does not fail.
            let _ = write!(out, "{gap}# {}\r\n", section.title);
            for (name, value) in &section.fields {
                let _ = write!(out, "{name}:{value}\r\n");
            }
        }
        out
    }
}

/// Returns true if a section describes one server, and cannot be summed.
pub(crate) fn is_of_one_server(title: &[u8]) -> bool {
    let is_named = |it: &&str| title.eq_ignore_ascii_case(it.as_bytes());
    let titles = ["server", "replication", "cluster", "modules"];
    titles.iter().any(is_named)
}

impl Section {
    fn get(&self, name: &str) -> Option<&str> {
        Some(&self.fields[*self.positions.get(name)?].1)
    }

    fn number(&self, name: &str) -> Option<f64> {
        self.get(name)?.parse().ok()
    }

    fn set(&mut self, name: &str, value: String) {
        match self.positions.get(name) {
            Some(at) => self.fields[*at].1 = value,
            None => self.push(name, value),
        }
    }

    fn push(&mut self, name: &str, value: String) {
        self.positions.insert(name.to_owned(), self.fields.len());
        self.fields.push((name.to_owned(), value));
    }

    /// The first text may repeat a name, as it does for each module.
    fn add(&mut self, name: &str, value: &str, is_first: bool) {
        let Some(before) = self.get(name).filter(|_| !is_first) else {
            return self.push(name, value.to_owned());
        };
        let merged = match self.title.as_str() {
            "Keyspace" | "Keysizes" | "Commandstats" | "Errorstats" => {
                merge_pairs(before, value, sum)
            }
            "Latencystats" => merge_pairs(before, value, larger),
            _ if name == "maxmemory" => sum_limits(before, value),
            _ if self.is_amount(name) => sum(before, value).or_else(|| self.derive(name)),
            _ => self.derive(name),
        };
        if let Some(merged) = merged {
            self.set(name, merged);
        }
    }

    fn is_amount(&self, name: &str) -> bool {
        let is_plain = || !name.split('_').any(|word| NOT_AMOUNTS.contains(&word));
        match self.title.as_str() {
            _ if TIMES.contains(&name) => false,
            "Memory" | "Stats" | "CPU" => AMOUNTS.contains(&name) || is_plain(),
            _ => SUMMED.contains(&name),
        }
    }

    /// Computes a field from sums that precede it.
    fn derive(&self, name: &str) -> Option<String> {
        let ratio = |part, whole| {
            let whole = self.number(whole).filter(|it| *it > 0.0)?;
            Some(self.number(part)? / whole)
        };
        let percent = |ratio: f64| format!("{:.2}%", ratio * 100.0);
        match name {
            "used_memory_peak_perc" => ratio("used_memory", "used_memory_peak").map(percent),
            "mem_fragmentation_ratio" => {
                ratio("used_memory_rss", "used_memory").map(|it| format!("{it:.2}"))
            }
            _ => self.number(name.strip_suffix("_human")?).map(human),
        }
    }
}

/// Returns the number in the name of a line such as `db3`.
fn database(name: &str) -> Option<u16> {
    name.strip_prefix("db")?.parse().ok()
}

/// Adds two numbers. A fraction keeps its number of digits.
fn sum(one: &str, other: &str) -> Option<String> {
    if let (Ok(one), Ok(other)) = (one.parse::<i128>(), other.parse::<i128>()) {
        return Some(one.saturating_add(other).to_string());
    }
    let digits = one.split_once('.').map_or(0, |(_, it)| it.len().min(9));
    let total = one.parse::<f64>().ok()? + other.parse::<f64>().ok()?;
    Some(format!("{total:.digits$}"))
}

/// Adds two limits, of which 0 means none.
pub(crate) fn sum_limits(one: &str, other: &str) -> Option<String> {
    if one == "0" || other == "0" {
        return Some("0".to_owned());
    }
    sum(one, other)
}

fn larger(one: &str, other: &str) -> Option<String> {
    let is_other = other.parse::<f64>().ok()? > one.parse::<f64>().ok()?;
    Some(if is_other { other } else { one }.to_owned())
}

/// Merges two values of the form `keys=1,expires=0`.
fn merge_pairs(one: &str, other: &str, join: fn(&str, &str) -> Option<String>) -> Option<String> {
    let number = |text, name| pair(text, name)?.parse::<f64>().ok();
    let both = |name| Some(number(one, name)? + number(other, name)?);
    let merge = |name, value| match name {
        "usec_per_call" => Some(format!("{:.2}", both("usec")? / both("calls")?.max(1.0))),
        "avg_ttl" => {
            let total = |text| Some(number(text, name)? * number(text, "expires")?);
            let mean = (total(one)? + total(other)?) / both("expires")?.max(1.0);
            Some(format!("{mean:.0}"))
        }
        _ => join(value, pair(other, name)?),
    };
    let pairs = one.split(',').map(|text| {
        let (name, value) = text.split_once('=')?;
        let merged = merge(name, value);
        Some(format!("{name}={}", merged.as_deref().unwrap_or(value)))
    });
    let is_new = |text: &&str| {
        text.split_once('=')
            .is_some_and(|it| pair(one, it.0).is_none())
    };
    let new = other
        .split(',')
        .filter(is_new)
        .map(|it| Some(it.to_owned()));
    Some(pairs.chain(new).collect::<Option<Vec<_>>>()?.join(","))
}

fn pair<'a>(text: &'a str, name: &str) -> Option<&'a str> {
    let mut pairs = text.split(',').filter_map(|it| it.split_once('='));
    pairs.find(|it| it.0 == name).map(|it| it.1)
}

/// Formats a number of bytes as Redis does.
fn human(bytes: f64) -> String {
    let (mut value, mut unit) = (bytes, None);
    for next in ['K', 'M', 'G', 'T', 'P'] {
        if value >= 1024.0 {
            (value, unit) = (value / 1024.0, Some(next));
        }
    }
    unit.map_or_else(|| format!("{value}B"), |unit| format!("{value:.2}{unit}"))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    use super::*;

    fn merged(texts: &[&str]) -> String {
        let mut merged = Merged::default();
        for (n, text) in texts.iter().enumerate() {
            merged.add(&text.replace(';', "\r\n"), |db| {
                (db != 7 || n == 0).then_some(db)
            });
        }
        merged.text().replace("\r\n", ";")
    }

    #[test]
    fn one_text_stays_as_it_is() {
        let text = "# Server;os:Linux x:y;;# Modules;module:name=a;module:name=b;;# Keyspace;";
        assert_eq!(merged(&[text]), text);
        assert_eq!(merged(&[text, &text.replace("name=b", "name=c")]), text);
        assert_eq!(merged(&["", ""]), "");
    }

    #[test]
    fn amounts_are_summed_and_derived_figures_follow() {
        let one = "# Memory;used_memory:1024;used_memory_human:1.00K;used_memory_rss:1024;\
                   maxmemory:10;maxmemory_human:10B;maxmemory_policy:noeviction;\
                   mem_fragmentation_ratio:1.00;;# Stats;evicted_keys:1;latest_fork_usec:5;;\
                   # CPU;used_cpu_sys:0.250000;;# Persistence;loading:0;";
        let other = "# Memory;used_memory:512;used_memory_human:512B;used_memory_rss:2048;\
                     maxmemory:0;maxmemory_human:0B;maxmemory_policy:allkeys-lru;\
                     mem_fragmentation_ratio:4.00;;# Stats;evicted_keys:2;latest_fork_usec:7;;\
                     # CPU;used_cpu_sys:1.500000;;# Persistence;loading:1;";
        assert_eq!(
            merged(&[one, other]),
            "# Memory;used_memory:1536;used_memory_human:1.50K;used_memory_rss:3072;\
             maxmemory:0;maxmemory_human:0B;maxmemory_policy:noeviction;\
             mem_fragmentation_ratio:2.00;;# Stats;evicted_keys:3;latest_fork_usec:5;;\
             # CPU;used_cpu_sys:1.750000;;# Persistence;loading:0;"
        );
    }

    #[test]
    fn lines_of_databases_and_commands_are_merged_by_name() {
        let one = "# Commandstats;cmdstat_get:calls=1,usec=10,usec_per_call=10.00;;\
                   # Latencystats;latency_percentiles_usec_get:p50=1.003,p99=9.000;;\
                   # Keyspace;db7:keys=5,expires=0,avg_ttl=0;db10:keys=2,expires=1,avg_ttl=100;";
        let other = "# Commandstats;cmdstat_set:calls=1,usec=1,usec_per_call=1.00;\
                     cmdstat_get:calls=3,usec=2,usec_per_call=0.67;;\
                     # Latencystats;latency_percentiles_usec_get:p50=2.007,p99=3.000;;\
                     # Keyspace;db0:keys=1,expires=0,avg_ttl=0;db7:keys=4,expires=0,avg_ttl=0;\
                     db10:keys=3,expires=3,avg_ttl=500;";
        assert_eq!(
            merged(&[one, other]),
            "# Commandstats;cmdstat_get:calls=4,usec=12,usec_per_call=3.00;\
             cmdstat_set:calls=1,usec=1,usec_per_call=1.00;;\
             # Latencystats;latency_percentiles_usec_get:p50=2.007,p99=9.000;;\
             # Keyspace;db0:keys=1,expires=0,avg_ttl=0;db7:keys=5,expires=0,avg_ttl=0;\
             db10:keys=5,expires=4,avg_ttl=400;"
        );
    }

    #[test]
    fn histograms_are_summed_and_timestamps_are_not() {
        let one = "# Memory;used_memory_peak_time:5;;# Keysizes;db0_distrib_sets_items:1=1,2=1;";
        assert_eq!(
            merged(&[one, &one.replace("1=1,2=1", "2=3,4=1")]),
            one.replace("1=1,2=1", "1=1,2=4,4=1")
        );
    }

    proptest! {
        #![proptest_config(ProptestConfig {
            rng_seed: RngSeed::Fixed(35),
            failure_persistence: None,
            ..ProptestConfig::default()
        })]

        #[test]
        fn any_texts_merge_into_sections_and_fields(
            texts in prop::collection::vec(
                "(# (Memory|Keyspace);|(db1|a|a_human):(avg_ttl=|[0-9.,=e-]){0,6};){0,8}",
                1..4,
            ),
        ) {
            let texts: Vec<&str> = texts.iter().map(String::as_str).collect();
            for line in merged(&texts).split(';').filter(|line| !line.is_empty()) {
                prop_assert!(line.starts_with("# ") || line.contains(':'), "{line}");
            }
        }
    }
}
