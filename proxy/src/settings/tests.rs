use codis_runtime::config::Document;

use super::*;

#[test]
fn the_shipped_file_holds_the_defaults() {
    let file = concat!(env!("CARGO_MANIFEST_DIR"), "/../conf/proxy.toml");
    let config = Settings::read(Document::load(file).unwrap()).unwrap();
    // Only new installations get this.
    let shipped = Settings {
        session_break_on_unready: true,
        ..Settings::default()
    };
    assert_eq!(config, shipped);
}

#[test]
fn where_reports_go_is_no_reason_to_stay_down() {
    let file = concat!(env!("CARGO_MANIFEST_DIR"), "/../conf/proxy.toml");
    for (key, server) in [
        ("metrics_report_server", "h:8086"),
        (
            "metrics_report_influxdb_server",
            "https://influx.example:8086",
        ),
        ("metrics_report_statsd_server", "h"),
    ] {
        let mut document = Document::load(file).unwrap();
        document.set("file", key, server);
        let shown = serde_json::to_value(Settings::read(document).unwrap()).unwrap();
        assert_eq!(shown[key], server);
    }
}

/// The value is invalid for every key. The error names the file, the key and what is expected.
#[test]
fn a_wrong_value_of_any_key_is_reported() {
    let known = serde_json::to_value(Settings::default()).unwrap();
    let mut keys: Vec<String> = known.as_object().unwrap().keys().cloned().collect();
    let secret = [
        "product_auth",
        "product_auth_pass",
        "product_auth_previous",
        "session_auth",
        "session_auth_previous",
        "sentinel_auth_pass",
        "admin_auth",
        "jodis_auth",
        "proxy_sentinel_auth",
    ];
    keys.extend(secret.map(str::to_owned));
    for key in keys {
        let text = format!("{key} = 1979-05-27");
        let error = Settings::read(Document::parse("p.toml", &text).unwrap());
        let error = error.unwrap_err().to_string();
        for part in ["p.toml", &key, "line 1", "expected"] {
            assert!(error.contains(part), "{part} in {error}");
        }
    }
    for text in [
        "proxy_max_clients = -1",
        "backend_primary_parallel = 257",
        "backend_number_databases = 0",
        "session_send_timeout = \"-1s\"",
        "session_recv_timeout = \"1h30m\"",
        "session_max_buffered = \"-1mb\"",
        "backend_recv_bufsize = \"1zb\"",
        "proxy_addr = \"\"",
        "proxy_unix_mode = \"1777\"",
        "drain_timeout = \"2h\"",
        "ha_hold = \"-1s\"",
        "proxy_write_ack = 256",
        "proxy_write_ack_timeout = \"0\"",
        "ha_hold = \"automatic\"",
        "proxy_sentinel_addr = \"19379\"",
        "proxy_sentinel_addr = \"0.0.0.0:19000\"",
        "proxy_sentinel_masters = \"my master\"",
        "proxy_sentinel_masters = \" , \"",
        "proxy_cluster_announce = \"redis://lb\"",
        "proxy_cluster_announce = \"lb:0\"",
        "proxy_cluster_announce = \"::1\"",
        "sentinel_auth_user = \"two words\"\nsentinel_auth_pass = \"p\"",
    ] {
        let error = Settings::read(Document::parse("p.toml", text).unwrap());
        let error = error.unwrap_err().to_string();
        assert!(error.contains("expected"), "{error}");
    }
}

#[test]
fn every_problem_is_reported_at_once() {
    let text = "product_name = \"-x\"\nha_hold = \"2h\"\nproto_type = \"udp\"\n\
                proxy_unix_mode = \"9\"\nproxy_adr = \"\"";
    let error = Settings::read(Document::parse("p", text).unwrap())
        .unwrap_err()
        .to_string();
    for part in [
        "bad product name",
        "ha_hold",
        "unknown transport",
        "octal",
        "proxy_addr",
    ] {
        assert!(error.contains(part), "{part} in {error}");
    }
}
