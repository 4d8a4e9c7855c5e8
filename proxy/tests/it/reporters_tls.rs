//! Reports to servers that speak HTTPS, and to addresses that are none.

use std::io::Write as _;
use std::net::TcpListener;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, channel};

use rustls::pki_types::PrivateKeyDer;
use rustls::{ServerConfig, ServerConnection, StreamOwned};

use super::daemon::{Daemon, Place};
use super::harness::{SOON, Server, spread};
use super::reporters::request;

/// An HTTPS server on this host that takes everything: its URL, its certificate and what it got.
fn secure() -> (String, String, Receiver<(String, String)>) {
    let named = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    let certificate = named.cert.der().clone();
    let key = PrivateKeyDer::Pkcs8(named.signing_key.serialize_der().into());
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let config = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(vec![certificate], key)
        .unwrap();
    let config = Arc::new(config);
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("https://{}", listener.local_addr().unwrap());
    let (got, reports) = channel();
    // The thread ends with the process of the test.
    std::thread::spawn(move || {
        for stream in listener.incoming() {
            let stream = stream.unwrap();
            stream.set_read_timeout(Some(SOON)).unwrap();
            let connection = ServerConnection::new(config.clone()).unwrap();
            let mut stream = StreamOwned::new(connection, stream);
            if let Some(report) = request(&mut stream) {
                let answer = b"HTTP/1.1 204 X\r\nConnection: close\r\n\r\n";
                let _ = stream.write_all(answer);
                let _ = got.send(report);
            }
        }
    });
    (url, named.cert.pem(), reports)
}

#[codis_bed::test]
fn a_report_goes_over_tls_to_a_server_that_this_host_trusts() {
    let (url, certificate, reports) = secure();
    let place = Place::new(&format!("metrics_report_influxdb_server = \"{url}\""));
    std::fs::write(place.path("trusted.pem"), certificate).unwrap();
    let mut command = place.command(&[]);
    command.env("SSL_CERT_FILE", place.path("trusted.pem"));
    let _proxy = Daemon::of(command, &place.path("err.log"));
    let (head, body) = reports.recv_timeout(SOON).unwrap();
    assert!(head.starts_with("POST /write?"), "{head}");
    assert!(body.starts_with("codis_usage,"), "{body}");
}

/// Reports are for looking back; clients are served without them.
#[codis_bed::test]
fn a_server_that_cannot_be_reported_to_keeps_no_proxy_down() {
    let (url, _, _reports) = secure();
    let server = Server::start(&[]);
    for (address, word) in [
        (url.as_str(), "certificate"),
        ("ftp://u:secret@h", "is not an HTTP address"),
        ("http://u:secret@", "is not a valid URL"),
    ] {
        let place = Place::new(&format!("metrics_report_influxdb_server = \"{address}\""));
        place.write_slots(&spread(&[&server], 0));
        let _proxy = place.start(&["--fillslots=slots.json"]);
        place.wait_served();
        super::harness::wait_for("the log says why", || place.said().contains(word));
        assert!(!place.said().contains("secret"), "{}", place.said());
    }
}
