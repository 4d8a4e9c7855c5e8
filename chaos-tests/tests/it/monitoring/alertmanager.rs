//! The shipped route and inhibitions, in a real Alertmanager that sends to this test.

use std::process::Command;
use std::sync::{Arc, Mutex};

use codis_bed::process::{Process, free_port};
use codis_bed::{http, wait};
use serde_json::{Value, json};
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::{TcpListener, TcpStream};

use super::shipped;

/// Notifications: the receiver, and the names of the alerts.
type Received = Arc<Mutex<Vec<(String, Vec<String>)>>>;

async fn receive(stream: TcpStream, received: Received) -> std::io::Result<()> {
    let mut stream = BufReader::new(stream);
    let mut length = 0;
    loop {
        let mut line = String::new();
        stream.read_line(&mut line).await?;
        if line.trim().is_empty() {
            break;
        }
        if let Some(value) = line.to_lowercase().strip_prefix("content-length:") {
            length = value.trim().parse().unwrap();
        }
    }
    let mut body = vec![0; length];
    stream.read_exact(&mut body).await?;
    let body: Value = serde_json::from_slice(&body).unwrap();
    let alerts = body["alerts"].as_array().unwrap().iter();
    let names = alerts.map(|alert| alert["labels"]["alertname"].as_str().unwrap().to_owned());
    let receiver = body["receiver"].as_str().unwrap().to_owned();
    received.lock().unwrap().push((receiver, names.collect()));
    let answer = b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\nConnection: close\r\n\r\n";
    stream.write_all(answer).await
}

/// A port of this host that takes notifications.
async fn receiver() -> (u16, Received) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    let received = Received::default();
    let shared = received.clone();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            receive(stream, shared.clone()).await.unwrap();
        }
    });
    (port, received)
}

fn alert(name: &str, severity: &str, product: &str, group: &str) -> Value {
    let labels = json!({"alertname": name, "severity": severity, "product": product});
    let mut alert = json!({ "labels": labels });
    if !group.is_empty() {
        alert["labels"]["group"] = group.into();
    }
    alert
}

#[codis_bed::test]
async fn one_cause_gives_one_page() {
    let dir = tempfile::tempdir().unwrap();
    let (port, received) = receiver().await;
    let settings = shipped("prometheus/alertmanager.yml");
    let (route, _) = settings.split_once("\nreceivers:\n").unwrap();
    let route = route.replace("group_wait: 30s", "group_wait: 2s");
    let receivers = ["page", "warn"].map(|name| {
        let url = format!("http://127.0.0.1:{port}/");
        format!("  - {{name: {name}, webhook_configs: [{{url: '{url}'}}]}}\n")
    });
    let settings = format!("{route}\nreceivers:\n{}", receivers.concat());
    let file = dir.path().join("alertmanager.yml");
    std::fs::write(&file, settings).unwrap();
    let addr = format!("127.0.0.1:{}", free_port());
    let mut command = Command::new("prometheus-alertmanager");
    command
        .arg(format!("--config.file={}", file.display()))
        .arg(format!("--storage.path={}", dir.path().display()))
        .arg(format!("--web.listen-address={addr}"))
        .arg("--cluster.listen-address=");
    let _process = Process::start(command, &dir.path().join("out"));
    wait::until("Alertmanager answers", async || {
        let ready = http::call(&addr, "GET", "/-/ready", "").await;
        ready.is_ok_and(|answer| answer.status == 200)
    })
    .await;

    // A master dies, and its replica was dead already. Another product has failed over.
    let alerts = json!([
        alert("CodisMasterDown", "page", "one", "1"),
        alert("CodisNoReplica", "page", "one", "1"),
        alert("CodisRequestsFail", "page", "one", ""),
        alert("CodisServerDown", "warn", "one", "1"),
        alert("CodisFailover", "warn", "two", ""),
    ]);
    let alerts = alerts.to_string();
    let head = "Content-Type: application/json\r\n";
    let posted = http::call_with(&addr, "POST", "/api/v2/alerts", head, &alerts);
    assert_eq!(posted.await.unwrap().status, 200);
    wait::until("both products are reported", async || {
        received.lock().unwrap().len() >= 2
    })
    .await;
    let mut received = received.lock().unwrap().clone();
    received.sort();
    let only = |receiver: &str, alert: &str| (receiver.to_owned(), vec![alert.to_owned()]);
    let wanted = [
        only("page", "CodisMasterDown"),
        only("warn", "CodisFailover"),
    ];
    assert_eq!(received, wanted);
}
