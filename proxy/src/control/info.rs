//! `INFO proxy`: the proxy's own statistics, in the format of Redis's `INFO`.

use std::fmt::Write as _;
use std::sync::atomic::Ordering;

use codis_runtime::{build, process};

use super::Control;
use super::prometheus::slot_states;
use crate::data::stats::counters::ERROR_CODES;
use crate::data::stats::latency::{self, CLASSES};
use crate::data::stats::slow;

/// Lines under a heading.
struct Section(String);

impl Section {
    fn new(title: &str) -> Self {
        Self(format!("# {title}\r\n"))
    }

    fn line(mut self, name: &str, value: impl std::fmt::Display) -> Self {
        // Writing into memory does not fail.
        let _ = write!(self.0, "{name}:{value}\r\n");
        self
    }

    fn lines(self, lines: impl Iterator<Item = (String, String)>) -> Self {
        lines.fold(self, |section, (name, value)| section.line(&name, value))
    }
}

impl Control {
    /// All sections.
    pub(crate) fn info(&self) -> String {
        let sections = [
            self.about(),
            self.clients(),
            self.pubsub(),
            self.requests(),
            self.errors(),
            self.times(),
            self.slots(),
            self.backends(),
            self.resources(),
            self.epochs(),
        ];
        sections.map(|section| section.0).join("\r\n")
    }

    fn about(&self) -> Section {
        let yes_no = u8::from;
        Section::new("Proxy")
            .line("codis_version", build::version())
            .line("codis_compile", build::compile())
            .line("process_id", self.model.pid)
            .line("product_name", &self.model.product_name)
            .line("proxy_addr", &self.model.proxy_addr)
            .line("admin_addr", &self.model.admin_addr)
            .line("uptime_in_seconds", self.since.elapsed().as_secs())
            .line("workers", self.shared.started().count())
            .line("online", yes_no(self.is_online()))
            .line("ready", yes_no(self.readiness().is_ok()))
    }

    fn clients(&self) -> Section {
        Section::new("Clients")
            .line("connected_clients", self.metrics.alive())
            .line(
                "blocked_clients",
                self.shared.blocked.load(Ordering::Relaxed),
            )
            .line("maxclients", self.settings().proxy_max_clients)
            .line(
                "total_connections_received",
                self.metrics.sum(|c| &c.sessions),
            )
            .line(
                "rejected_connections",
                self.shared.own_counts.rejected.load(Ordering::Relaxed),
            )
    }

    fn pubsub(&self) -> Section {
        let totals = self.shared.pubsub.totals();
        Section::new("Pubsub")
            .line("pubsub_clients", totals.clients)
            .line("pubsub_channels", totals.channels)
            .line("pubsub_patterns", totals.patterns)
            .line("pubsubshard_channels", totals.shard_channels)
            .line("total_pubsub_messages", totals.delivered)
            .line("total_pubsub_gaps", totals.gaps)
    }

    fn requests(&self) -> Section {
        let metrics = &self.metrics;
        Section::new("Stats")
            .line("total_commands_processed", metrics.sum(|c| &c.total))
            .line("instantaneous_ops_per_sec", metrics.qps())
            .line("total_error_replies", metrics.sum(|c| &c.errors))
            .line("total_proxy_fails", metrics.sum(|c| &c.fails))
            .line("total_retries", metrics.sum(|c| &c.retries))
            .line("total_writes_unknown", metrics.sum(|c| &c.unknown))
            .line("total_writes_resent", metrics.sum(|c| &c.resent))
            .line("total_writes_recovered", metrics.sum(|c| &c.recovered))
            .line("total_writes_abandoned", metrics.sum(|c| &c.abandoned))
            .line("total_cross_slot_requests", metrics.sum(|c| &c.crossing))
            .line("requests_held", metrics.sum(|c| &c.waiting))
            .line("total_net_input_bytes", metrics.sum(|c| &c.bytes_in))
            .line("total_net_output_bytes", metrics.sum(|c| &c.bytes_out))
            .line("slowlog_len", slow::len(self.shared.slow()))
            .line("total_slow_requests", metrics.slow_total())
    }

    fn errors(&self) -> Section {
        let codes = ERROR_CODES.iter().copied().chain(["other"]);
        let counted = codes.enumerate().map(|(index, code)| {
            let count = self.metrics.sum(|c| &c.codes[index]);
            (code, count)
        });
        let seen = counted.filter(|(_, count)| *count > 0);
        Section::new("Errorstats").lines(
            seen.map(|(code, count)| (format!("errorstat_{code}"), format!("count={count}"))),
        )
    }

    /// Upper bounds, in microseconds.
    fn times(&self) -> Section {
        let used = CLASSES.into_iter().filter_map(|(class, name)| {
            let sums = self.metrics.latency(class);
            let at = |part: f64| latency::quantile(&sums, part).map(|seconds| seconds * 1e6);
            let (p50, p99, p999) = (at(0.5)?, at(0.99)?, at(0.999)?);
            let value = format!("p50={p50:.0},p99={p99:.0},p99.9={p999:.0}");
            Some((format!("latency_percentiles_usec_{name}"), value))
        });
        Section::new("Latencystats").lines(used)
    }

    fn slots(&self) -> Section {
        let table = self.shared.table.load();
        let states = slot_states(&table).into_iter();
        Section::new("Slots")
            .lines(states.map(|(state, count)| (format!("slots_{state}"), count.to_string())))
            .line("route_version", table.version)
    }

    fn backends(&self) -> Section {
        let backends = self.metrics.backends();
        let count = backends.len();
        let all = backends
            .into_iter()
            .enumerate()
            .map(|(n, (address, sums))| {
                let [connections, up, queued, in_flight, replies, losses] = sums;
                let value = format!(
                    "address={address},connections={connections},up={up},queued={queued},\
                 in_flight={in_flight},replies={replies},losses={losses}"
                );
                (format!("backend{n}"), value)
            });
        Section::new("Backends").line("backends", count).lines(all)
    }

    fn resources(&self) -> Section {
        let memory = process::Memory::now();
        let raw = process::Sample::take().map(|sample| sample.raw);
        let raw = raw.unwrap_or_default();
        let seconds = |nanos: u64| format!("{:.3}", nanos as f64 / 1e9);
        Section::new("Resources")
            .line("used_memory", memory.resident)
            .line("used_memory_rss", raw.vm_rss)
            .line("used_cpu_sys", seconds(raw.stime))
            .line("used_cpu_user", seconds(raw.utime))
            .line("cpu_cores", format!("{:.3}", self.metrics.cores()))
    }

    fn epochs(&self) -> Section {
        let pairs = self.route_state().groups().clone().into_iter();
        Section::new("Groups").lines(pairs.map(|(group, pair)| {
            let value = format!("master={},epoch={}", pair.master, pair.epoch.0);
            (format!("group{group}"), value)
        }))
    }
}
