//! Reports to InfluxDB 1.x: one point in line protocol.

use std::time::{SystemTime, UNIX_EPOCH};

use codis_core::api::ProxyStats;
use codis_core::model;
use codis_runtime::http::{Client, Target};

use super::post;
use super::usage::{Metric, metrics};
use crate::control::Control;
use crate::control::metrics::FLAG_RUNTIME;
use crate::settings::Settings;

const MEASUREMENT: &str = "codis_usage";

/// Returns the write endpoint. A user in the settings takes precedence over one in the address.
pub(crate) fn target(settings: &Settings) -> Result<Target, String> {
    let server: Target = settings.metrics_report_influxdb_server.parse()?;
    let database = codis_runtime::http::percent_encoded(&settings.metrics_report_influxdb_database);
    let target = server.below(&format!(
        "/write?consistency=&db={database}&precision=ns&rp="
    ))?;
    let user = &settings.metrics_report_influxdb_username;
    if user.is_empty() {
        return Ok(target);
    }
    Ok(target.with_login(user, &settings.metrics_report_influxdb_password))
}

/// Writes one point.
pub(crate) async fn send(
    control: &Control,
    client: &Client,
    target: &Target,
) -> Result<(), String> {
    let now = SystemTime::now().duration_since(UNIX_EPOCH);
    let nanos = now.map_or(0, |span| span.as_nanos());
    let line = line(&control.model, &control.stats(FLAG_RUNTIME), nanos);
    let kind = "text/plain; charset=utf-8";
    post(client, target, kind, line.into(), &[200, 204]).await
}

/// Formats the point at `nanos` nanoseconds since 1970. Empty tags are omitted, since the protocol
/// does not allow them.
fn line(model: &model::Proxy, stats: &ProxyStats, nanos: u128) -> String {
    let tags = [
        ("admin_addr", &model.admin_addr),
        ("hostname", &model.hostname),
        ("product_name", &model.product_name),
        ("proxy_addr", &model.proxy_addr),
        ("token", &model.token),
    ];
    let mut out = MEASUREMENT.to_owned();
    for (name, value) in tags {
        if !value.is_empty() {
            out.push_str(&format!(",{name}={}", escaped(value)));
        }
    }
    for (index, (name, metric)) in metrics(stats).into_iter().enumerate() {
        out.push(if index == 0 { ' ' } else { ',' });
        out.push_str(&match metric {
            Metric::Whole(value) => format!("{name}={value}i"),
            Metric::Fraction(value) => format!("{name}={value}"),
            Metric::Text(value) => format!("{name}=\"{value}\""),
        });
    }
    out.push_str(&format!(" {nanos}\n"));
    out
}

/// Escapes a tag value: comma, equals sign and space get a backslash. A line break would end the
/// point, and no valid value has one.
fn escaped(value: &str) -> String {
    let mut out = String::with_capacity(value.len());
    for c in value.chars() {
        match c {
            ',' | '=' | ' ' => out.extend(['\\', c]),
            '\n' | '\r' => out.push('_'),
            other => out.push(other),
        }
    }
    out
}

#[cfg(test)]
mod tests {
    use codis_core::api::{Ops, Runtime, Rusage};

    use super::*;

    #[test]
    fn a_point_has_the_form_of_the_original() {
        let model = model::Proxy {
            token: "t".to_owned(),
            admin_addr: "10.0.0.1:11080".to_owned(),
            proxy_addr: "10.0.0.1:19000".to_owned(),
            product_name: "a b,c=d".to_owned(),
            ..model::Proxy::default()
        };
        let stats = ProxyStats {
            ops: Ops {
                total: 7,
                ..Ops::default()
            },
            rusage: Rusage {
                cpu: 0.25,
                ..Rusage::default()
            },
            runtime: Some(Runtime::default()),
            ..ProxyStats::default()
        };
        assert_eq!(
            line(&model, &stats, 12),
            "codis_usage,admin_addr=10.0.0.1:11080,product_name=a\\ b\\,c\\=d,\
             proxy_addr=10.0.0.1:19000,token=t ops_total=7i,ops_fails=0i,ops_redis_errors=0i,\
             ops_qps=0i,sessions_total=0i,sessions_alive=0i,rusage_mem=0i,rusage_cpu=0.25,\
             runtime_gc_num=0i,runtime_gc_total_pausems=\"0\",runtime_num_procs=0i,\
             runtime_num_goroutines=0i,runtime_num_cgo_call=0i,runtime_num_mem_offheap=0i 12\n"
        );
        assert_eq!(codis_runtime::http::percent_encoded("a b&c"), "a%20b%26c");
    }
}
