//! Puts connections into `BLPOP` or `SUBSCRIBE`, and checks afterwards that each one is served.

use std::io::{Read as _, Write as _};
use std::net::{Ipv4Addr, SocketAddr};
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use codis_cluster::query;
use codis_core::addr::Addr;
use tokio::task::spawn_blocking;

use super::{CROWD, REPLY_MAX};
use crate::load::{self, Stream};
use crate::shape::Waiting;

const BLOCKED_POLL: Duration = Duration::from_millis(50);

/// Returns the connections once all of them wait at the proxy.
pub(crate) async fn begin(
    proxy: SocketAddr,
    mut connections: Vec<Stream>,
    waiting: Waiting,
) -> anyhow::Result<Vec<Stream>> {
    let count = connections.len();
    let sending = spawn_blocking(move || {
        for (index, stream) in connections.iter_mut().enumerate() {
            let name = name(index);
            match waiting {
                Waiting::Nothing => break,
                Waiting::Element => stream.write_all(array(&["BLPOP", &name, "0"]).as_bytes())?,
                Waiting::Message => {
                    stream.write_all(array(&["SUBSCRIBE", &name]).as_bytes())?;
                    let confirmation = format!("*3\r\n{}{}:1\r\n", bulk("subscribe"), bulk(&name));
                    expect(stream, &confirmation).with_context(|| format!("subscribe {name}"))?;
                }
            }
        }
        anyhow::Ok(connections)
    });
    let connections = sending.await??;
    if waiting == Waiting::Element {
        wait_until_blocked(proxy, count).await?;
    }
    Ok(connections)
}

/// Sends an element or a message to each connection, checks that it arrives, and closes them.
pub(crate) async fn serve(
    proxy: SocketAddr,
    mut connections: Vec<Stream>,
    waiting: Waiting,
) -> anyhow::Result<()> {
    let (command, kind): (_, &[&str]) = match waiting {
        Waiting::Nothing => return Ok(()),
        Waiting::Element => ("RPUSH", &[]),
        Waiting::Message => ("PUBLISH", &["message"]),
    };
    let serving = spawn_blocking(move || {
        let mut sender = Stream::Plain(load::connect(proxy, Ipv4Addr::UNSPECIFIED)?);
        sender.socket().set_read_timeout(Some(REPLY_MAX))?;
        let names: Vec<_> = (0..connections.len()).map(name).collect();
        for (crowd, names) in connections.chunks_mut(CROWD).zip(names.chunks(CROWD)) {
            let requests: String = names.iter().map(|it| array(&[command, it, "x"])).collect();
            sender.write_all(requests.as_bytes())?;
            for (stream, name) in crowd.iter_mut().zip(names) {
                expect(&mut sender, ":1\r\n").with_context(|| format!("{command} {name}"))?;
                let delivery = array(&[kind, &[name, "x"]].concat());
                expect(stream, &delivery).with_context(|| format!("serve {name}"))?;
            }
        }
        Ok(())
    });
    serving.await?
}

async fn wait_until_blocked(proxy: SocketAddr, count: usize) -> anyhow::Result<()> {
    let proxy = Addr::new(proxy.ip().to_string().as_str(), proxy.port());
    let deadline = Instant::now() + REPLY_MAX;
    loop {
        // The query can time out while the proxy works through the requests.
        let info = query::info(&proxy, "clients").await.unwrap_or_default();
        let blocked = info.get("blocked_clients").map_or("0", String::as_str);
        if blocked == count.to_string() {
            return Ok(());
        }
        ensure!(
            Instant::now() < deadline,
            "only {blocked} of {count} clients are blocked"
        );
        tokio::time::sleep(BLOCKED_POLL).await;
    }
}

fn expect(stream: &mut Stream, expected: &str) -> anyhow::Result<()> {
    let mut reply = vec![0; expected.len()];
    stream.read_exact(&mut reply)?;
    ensure!(
        reply == expected.as_bytes(),
        "wrong reply: {}",
        reply.escape_ascii()
    );
    Ok(())
}

/// Returns the list or channel of a connection.
fn name(index: usize) -> String {
    format!("waiter:{index}")
}

fn array(words: &[&str]) -> String {
    let elements: String = words.iter().map(|word| bulk(word)).collect();
    format!("*{}\r\n{elements}", words.len())
}

fn bulk(word: &str) -> String {
    format!("${}\r\n{word}\r\n", word.len())
}
