//! Reports to other systems: JSON over HTTP, InfluxDB, statsd.
//!
//! Each sink has its own task in the control plane. A sink that hangs, refuses or is gone delays
//! only that task, for a bounded time; it is retried with increasing delays.

mod influx;
mod statsd;
mod usage;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use codis_core::json;
use codis_core::units::TimeSpan;
use codis_runtime::http::{Client, ClientError, Target};

use super::Control;
use super::metrics::FLAG_RUNTIME;
use crate::settings::Settings;

/// The shortest period between two reports.
const PERIOD_MIN: Duration = Duration::from_secs(1);
/// The first pause after a failed report, and the longest one.
const PAUSE_MIN: Duration = Duration::from_secs(1);
const PAUSE_MAX: Duration = Duration::from_secs(15);
/// How long a connection may take to open.
const CONNECT_MAX: Duration = Duration::from_secs(1);
/// How long one report may take.
const REPORT_MAX: Duration = Duration::from_secs(5);

/// The settings keys of the addresses.
const SERVERS: [&str; 3] = [
    "metrics_report_server",
    "metrics_report_influxdb_server",
    "metrics_report_statsd_server",
];

/// Where reports go.
#[derive(Debug)]
enum Sink {
    Json(Client, Target),
    Influx(Client, Target),
    Statsd(String),
}

impl Sink {
    const fn name(&self) -> &'static str {
        match self {
            Self::Json(..) => "json",
            Self::Influx(..) => "influxdb",
            Self::Statsd(_) => "statsd",
        }
    }

    /// Returns the destination of its reports, without credentials.
    fn to(&self) -> String {
        match self {
            Self::Json(_, target) | Self::Influx(_, target) => target.shown(),
            Self::Statsd(server) => server.clone(),
        }
    }

    fn json(settings: &Settings) -> Result<Self, String> {
        let target = settings.metrics_report_server.parse()?;
        Ok(Self::Json(client()?, target))
    }

    fn influx(settings: &Settings) -> Result<Self, String> {
        Ok(Self::Influx(client()?, influx::target(settings)?))
    }

    fn statsd(settings: &Settings) -> Result<Self, String> {
        statsd::target(&settings.metrics_report_statsd_server).map(Self::Statsd)
    }
}

fn client() -> Result<Client, String> {
    Client::external(CONNECT_MAX, REPORT_MAX).map_err(|error| format!("TLS: {error}"))
}

/// Returns the keys with invalid sink addresses, and the reasons. These are not fatal: clients are
/// served without reports.
pub(crate) fn doubts(settings: &Settings) -> Vec<(&'static str, String)> {
    let json = settings.metrics_report_server.parse::<Target>().map(drop);
    let influx = influx::target(settings).map(drop);
    let statsd = statsd::target(&settings.metrics_report_statsd_server).map(drop);
    let rows = [
        (SERVERS[0], &settings.metrics_report_server, json),
        (SERVERS[1], &settings.metrics_report_influxdb_server, influx),
        (SERVERS[2], &settings.metrics_report_statsd_server, statsd),
    ];
    let set = rows.into_iter().filter(|(_, server, _)| !server.is_empty());
    set.filter_map(|(key, _, parsed)| {
        Some((key, format!("{}; no reports are sent", parsed.err()?)))
    })
    .collect()
}

/// Starts a task for each sink that the settings name. They end with the process.
pub(crate) fn start(control: &Arc<Control>) {
    let settings = control.settings();
    type Row<'a> = (
        &'a str,
        &'a str,
        TimeSpan,
        fn(&Settings) -> Result<Sink, String>,
    );
    let rows: [Row<'_>; 3] = [
        (
            SERVERS[0],
            &settings.metrics_report_server,
            settings.metrics_report_period,
            Sink::json,
        ),
        (
            SERVERS[1],
            &settings.metrics_report_influxdb_server,
            settings.metrics_report_influxdb_period,
            Sink::influx,
        ),
        (
            SERVERS[2],
            &settings.metrics_report_statsd_server,
            settings.metrics_report_statsd_period,
            Sink::statsd,
        ),
    ];
    // Invalid addresses were already reported when the settings were read.
    let doubted = doubts(settings);
    for (key, server, period, sink) in rows {
        if server.is_empty() || doubted.iter().any(|(wrong, _)| *wrong == key) {
            continue;
        }
        match sink(settings) {
            Ok(sink) => {
                tracing::info!(
                    sink = sink.name(),
                    to = sink.to(),
                    "sending metrics reports"
                );
                let reporting = report(control.clone(), sink, period.duration());
                tokio::spawn(reporting);
            }
            Err(why) => tracing::warn!(key, why, "cannot send metrics reports"),
        }
    }
}

async fn report(control: Arc<Control>, sink: Sink, period: Duration) {
    let mut pace = Pace::new(period);
    let ending = control.shutdown.clone();
    let reporting = async {
        loop {
            let sent = tokio::time::timeout(REPORT_MAX, send(&control, &sink)).await;
            let sent = sent.unwrap_or_else(|_| Err(timed_out()));
            log_outcome(sink.name(), &sent, pace.failures);
            tokio::time::sleep(pace.after(sent.is_ok())).await;
        }
    };
    tokio::select! {
        () = ending.requested() => {}
        () = reporting => {}
    }
}

/// Logs the first failure and the recovery prominently, but not the failures in between.
fn log_outcome(sink: &str, sent: &Result<(), String>, failures: u32) {
    match sent {
        Ok(()) if failures > 0 => tracing::info!(sink, failures, "metrics reports succeed again"),
        Ok(()) => {}
        Err(reason) if failures == 0 => tracing::warn!(sink, reason, "metrics report failed"),
        Err(reason) => tracing::debug!(sink, reason, failures, "metrics report failed again"),
    }
}

async fn send(control: &Control, sink: &Sink) -> Result<(), String> {
    match sink {
        Sink::Json(client, target) => send_json(control, client, target).await,
        Sink::Influx(client, target) => influx::send(control, client, target).await,
        Sink::Statsd(server) => statsd::send(control, server).await,
    }
}

/// Posts the overview without commands and slots.
async fn send_json(control: &Control, client: &Client, target: &Target) -> Result<(), String> {
    let mut overview = control.overview();
    overview.stats = control.stats(FLAG_RUNTIME);
    overview.slots.clear();
    let body = json::encode(&overview).into();
    post(client, target, "application/json", body, &[200]).await
}

/// Posts a report, and fails unless the status is one of `accepted`.
async fn post(
    client: &Client,
    target: &Target,
    content_type: &str,
    body: Bytes,
    accepted: &[u16],
) -> Result<(), String> {
    match client.post(target, content_type, body).await {
        Ok((status, _)) if accepted.contains(&status) => Ok(()),
        Ok((status, text)) => Err(format!("status {status}: {text}")),
        Err(ClientError::Connect { reason, .. } | ClientError::Broken { reason, .. }) => {
            Err(format!("{}: {reason}", target.shown()))
        }
        Err(ClientError::Timeout { .. }) => Err(timed_out()),
        Err(error) => Err(error.to_string()),
    }
}

fn timed_out() -> String {
    format!("timed out after {REPORT_MAX:?}")
}

/// When the next report is due.
#[derive(Debug)]
struct Pace {
    period: Duration,
    pause: Duration,
    /// Failed reports in a row.
    failures: u32,
}

impl Pace {
    fn new(period: Duration) -> Self {
        Self {
            period: period.max(PERIOD_MIN),
            pause: PAUSE_MIN,
            failures: 0,
        }
    }

    /// Returns the delay after a successful or failed report.
    fn after(&mut self, arrived: bool) -> Duration {
        if arrived {
            self.pause = PAUSE_MIN;
            self.failures = 0;
            return self.period;
        }
        let pause = self.pause;
        self.pause = (pause * 2).min(PAUSE_MAX);
        self.failures = self.failures.saturating_add(1);
        pause
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failures_pause_for_longer_and_longer() {
        let mut pace = Pace::new(Duration::from_millis(10));
        let mut wait = |arrived| pace.after(arrived).as_secs();
        assert_eq!(wait(true), 1, "no period is shorter");
        let waits: Vec<u64> = (0..6).map(|_| wait(false)).collect();
        assert_eq!(waits, [1, 2, 4, 8, 15, 15]);
        assert_eq!((wait(true), wait(false)), (1, 1));
        assert_eq!(Pace::new(Duration::from_secs(7)).after(true).as_secs(), 7);
    }
}
