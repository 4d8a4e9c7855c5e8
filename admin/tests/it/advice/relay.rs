//! A TCP relay that rejects some requests. The dashboard repairs most differences within a second;
//! this keeps one in place while its polls are still answered.

use std::sync::{Arc, Mutex};

use codis_bed::product::{Bed, Process, free_port};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};

type Words = Arc<Mutex<&'static [&'static str]>>;

pub struct Relay {
    pub addr: String,
    rejected: Words,
}

impl Relay {
    pub async fn before(target: &str) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let addr = listener.local_addr().unwrap().to_string();
        let rejected = Words::default();
        let (target, words) = (target.to_owned(), rejected.clone());
        tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                tokio::spawn(pass(client, target.clone(), words.clone()));
            }
        });
        Self { addr, rejected }
    }

    /// From now on, closes each connection that sends one of these words.
    pub fn reject(&self, words: &'static [&'static str]) {
        *self.rejected.lock().unwrap() = words;
    }
}

async fn pass(mut client: TcpStream, target: String, rejected: Words) -> std::io::Result<()> {
    let mut server = TcpStream::connect(target).await?;
    client.set_nodelay(true)?;
    server.set_nodelay(true)?;
    let ((mut requests, mut to_client), (mut replies, mut to_server)) =
        (client.split(), server.split());
    let forward = async {
        let mut buffer = vec![0; 64 * 1024];
        loop {
            let len = requests.read(&mut buffer).await?;
            let text = String::from_utf8_lossy(&buffer[..len]);
            let words = *rejected.lock().unwrap();
            if len == 0 || words.iter().any(|word| text.contains(word)) {
                return Ok(());
            }
            to_server.write_all(&buffer[..len]).await?;
        }
    };
    tokio::select! {
        ended = forward => ended,
        ended = tokio::io::copy(&mut replies, &mut to_client) => ended.map(drop),
    }
}

/// A proxy that the dashboard reaches through a relay.
pub struct RelayedProxy {
    pub process: Process,
    pub relay: Relay,
    /// Its admin port without the relay.
    pub admin: String,
    pub data: String,
}

impl RelayedProxy {
    pub async fn start(bed: &Bed) -> Self {
        let ports = (free_port(), free_port());
        let admin = format!("127.0.0.1:{}", ports.0);
        let relay = Relay::before(&admin).await;
        let flag = format!("--host-admin={}", relay.addr);
        Self {
            process: bed.proxy_at(ports.0, ports.1, &[&flag]).await,
            relay,
            admin,
            data: format!("127.0.0.1:{}", ports.1),
        }
    }
}
