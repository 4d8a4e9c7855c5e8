//! Code that runs in child processes: see [`codis_bed::again`].

use std::time::Duration;

use codis_bed::again::argument;
use codis_runtime::shutdown::Shutdown;
use codis_runtime::telemetry;

#[codis_bed::test]
#[ignore = "a child process of another test"]
async fn waits_for_signals() {
    let shutdown = Shutdown::on_signals().unwrap();
    println!("ready");
    shutdown.requested().await;
    println!("requested by {}", shutdown.reason().unwrap());
    tokio::time::sleep(Duration::from_secs(60)).await;
}

#[codis_bed::test]
#[ignore = "a child process of another test"]
fn logs_to_a_file() {
    let file = Some(argument().into());
    let level = telemetry::Level::Info;
    let log = telemetry::init(telemetry::Options { level, file }).unwrap();
    tracing::debug!("too small at first");
    tracing::info_span!("session", id = 7).in_scope(|| {
        tracing::warn!(slot = 3, name = "a b", "something happened");
    });
    tracing::warn!(target: "hyper::proto", "a library warns");
    tracing::info!(target: "hyper::proto", "a library chats");
    log.set_level(telemetry::Level::Debug);
    tracing::debug!("shown after the change");
    let panicked = std::thread::spawn(|| panic!("on purpose")).join();
    assert!(panicked.is_err());
    log.set_level(telemetry::Level::None);
    tracing::error!("silenced");
    log.flush();
}
