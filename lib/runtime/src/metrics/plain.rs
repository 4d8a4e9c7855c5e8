//! Version 0.0.4 of the Prometheus text format, which most scrapers and `promtool` read.
//!
//! It is derived from the OpenMetrics text. The samples are the same, but the `HELP` and `TYPE`
//! lines include the suffixes `_total` and `_info`, and there is no `info` type.

use std::fmt;

use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse as _, Response};

/// The media type in the `Accept` header of a scraper that reads OpenMetrics.
const OPEN_METRICS: &str = "application/openmetrics-text";
/// The content type of the older format.
const CONTENT_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

/// Returns the response to a scrape: OpenMetrics if `Accept` names it or is absent, and otherwise
/// the older format.
pub fn answer(headers: &HeaderMap, text: Result<String, fmt::Error>) -> Response {
    let text = match text {
        Ok(text) => text,
        Err(error) => {
            let text = format!("encode metrics: {error}\n");
            return (StatusCode::INTERNAL_SERVER_ERROR, text).into_response();
        }
    };
    let mut accepted = headers.get_all(header::ACCEPT).iter();
    let names_it = |types: &HeaderValue| types.to_str().is_ok_and(|t| t.contains(OPEN_METRICS));
    if !headers.contains_key(header::ACCEPT) || accepted.any(names_it) {
        return ([(header::CONTENT_TYPE, super::CONTENT_TYPE)], text).into_response();
    }
    let text = of_open_metrics(&text);
    ([(header::CONTENT_TYPE, CONTENT_TYPE)], text).into_response()
}

/// Converts OpenMetrics text to version 0.0.4.
fn of_open_metrics(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    let mut help = None;
    for line in text.lines() {
        let Some(comment) = line.strip_prefix("# ") else {
            out.extend([line, "\n"]);
            continue;
        };
        let mut words = comment.splitn(3, ' ');
        match (words.next(), words.next(), words.next()) {
            // Deferred, because the name depends on the type, which follows.
            (Some("HELP"), Some(_), text) => help = text,
            (Some("TYPE"), Some(name), Some(kind)) => {
                let (suffix, kind) = match kind {
                    "counter" => ("_total", kind),
                    "info" => ("_info", "gauge"),
                    "unknown" => ("", "untyped"),
                    _ => ("", kind),
                };
                if let Some(help) = help.take() {
                    out.push_str(&format!("# HELP {name}{suffix} {help}\n"));
                }
                out.push_str(&format!("# TYPE {name}{suffix} {kind}\n"));
            }
            // This format has no `UNIT` and `EOF` lines.
            _ => {}
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use prometheus_client::metrics::counter::Counter;
    use prometheus_client::metrics::gauge::ConstGauge;
    use prometheus_client::metrics::histogram::Histogram;

    use super::*;
    use crate::metrics::Metrics;

    #[test]
    fn each_metric_is_described_by_the_name_of_its_samples() {
        let metrics = Metrics::new("test");
        metrics.register(|registry| {
            registry.register("asked", "Questions asked", Counter::<u64>::default());
            registry.register("open", "Files open", ConstGauge::new(3_i64));
            registry.register("took_seconds", "Times", Histogram::new([0.5]));
        });
        let text = of_open_metrics(&metrics.encode().unwrap());
        for lines in [
            "# HELP codis_test_asked_total Questions asked.\n\
             # TYPE codis_test_asked_total counter\ncodis_test_asked_total 0\n",
            "# HELP codis_test_open Files open.\n# TYPE codis_test_open gauge\ncodis_test_open 3\n",
            "# TYPE codis_test_build_info gauge\ncodis_test_build_info{version=",
            "# TYPE codis_test_took_seconds histogram\ncodis_test_took_seconds_sum ",
            "codis_test_took_seconds_bucket{le=\"0.5\"} 0\n",
        ] {
            assert!(text.contains(lines), "{lines}\n{text}");
        }
        for line in text.lines().filter(|line| line.starts_with('#')) {
            assert!(
                line.starts_with("# HELP ") || line.starts_with("# TYPE "),
                "{line}"
            );
        }
    }
}
