//! Metrics in the OpenMetrics text format; [`answer`] also serves the older Prometheus format.
//!
//! Each daemon has one [`Metrics`]. A metric is declared next to the code that it measures, and
//! registered here. Names have the form `codis_<daemon>_<thing>_<unit>`. Build and process metrics
//! are always included.

mod plain;

use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric};
use prometheus_client::metrics::counter::{ConstCounter, Counter};
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::metrics::info::Info;
use prometheus_client::registry::Registry;

use crate::{build, process, tls};

pub use plain::answer;

/// The content type of [`Metrics::encode`].
pub(crate) const CONTENT_TYPE: &str = "application/openmetrics-text; version=1.0.0; charset=utf-8";

/// The metrics of one daemon. Clones share them.
#[derive(Clone, Debug)]
pub struct Metrics {
    registry: Arc<Mutex<Registry>>,
}

impl Metrics {
    /// A registry whose names start with `codis_<daemon>_`.
    pub fn new(daemon: &str) -> Self {
        let mut registry = Registry::with_prefix(format!("codis_{daemon}"));
        let labels = vec![("version", build::version()), ("compile", build::compile())];
        registry.register(
            "build",
            "Version and commit of the build",
            Info::new(labels),
        );
        registry.register_collector(Box::new(ProcessCollector));
        registry.register_collector(Box::new(CertificateCollector));
        Self {
            registry: Arc::new(Mutex::new(registry)),
        }
    }

    /// Calls `add` with the registry.
    pub fn register<T>(&self, add: impl FnOnce(&mut Registry) -> T) -> T {
        add(&mut self.registry())
    }

    /// Registers counters without labels: name, help text, counter.
    pub fn counters<'a>(&self, rows: impl IntoIterator<Item = (&'a str, &'a str, &'a Counter)>) {
        let mut registry = self.registry();
        for (name, help, counter) in rows {
            registry.register(name, help, counter.clone());
        }
    }

    /// All metrics as text.
    ///
    /// # Errors
    /// A collector failed.
    pub fn encode(&self) -> Result<String, fmt::Error> {
        let mut text = String::with_capacity(4096);
        prometheus_client::encoding::text::encode(&mut text, &self.registry())?;
        Ok(text)
    }

    fn registry(&self) -> MutexGuard<'_, Registry> {
        self.registry.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Reads the resource usage of this process at each scrape.
#[derive(Debug)]
struct ProcessCollector;

impl Collector for ProcessCollector {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), fmt::Error> {
        // Without /proc, omit these metrics instead of failing the scrape.
        let Ok(sample) = process::Sample::take() else {
            return Ok(());
        };
        let cpu = ConstCounter::new(sample.busy().as_secs_f64());
        put(
            &mut encoder,
            "process_cpu_seconds",
            "CPU time used since the start",
            &cpu,
        )?;
        let gauges = [
            (
                "process_resident_memory_bytes",
                "Memory in use",
                Some(sample.raw.vm_rss),
            ),
            (
                "process_virtual_memory_bytes",
                "Memory mapped",
                Some(sample.raw.vm_size),
            ),
            ("process_threads", "Threads", Some(sample.raw.num_threads)),
            (
                "process_open_files",
                "Open file descriptors",
                process::open_files(),
            ),
        ];
        for (name, help, value) in gauges {
            if let Some(value) = value {
                let value = i64::try_from(value).unwrap_or(i64::MAX);
                put(&mut encoder, name, help, &ConstGauge::new(value))?;
            }
        }
        Ok(())
    }
}

/// Reports when the first certificate of this process expires.
#[derive(Debug)]
struct CertificateCollector;

impl Collector for CertificateCollector {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), fmt::Error> {
        let all = tls::certificates();
        let Some(first) = all.iter().map(|it| it.validity.not_after).min() else {
            return Ok(());
        };
        let name = "tls_expiry_timestamp_seconds";
        let help = "When the first TLS certificate of this process expires";
        put(&mut encoder, name, help, &ConstGauge::new(first))
    }
}

/// Encodes one metric without labels, for use in a
/// [collector](prometheus_client::collector::Collector).
///
/// # Errors
/// Writing failed.
pub fn put(
    encoder: &mut DescriptorEncoder<'_>,
    name: &str,
    help: &str,
    metric: &impl EncodeMetric,
) -> Result<(), fmt::Error> {
    let metric_encoder = encoder.encode_descriptor(name, help, None, metric.metric_type())?;
    metric.encode(metric_encoder)
}
