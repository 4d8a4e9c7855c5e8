//! An HTTP server and a mail server that record the messages that they receive.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use serde_json::Value as Json;

use crate::support::own_host;

/// One request or one mail.
#[derive(Clone, Debug)]
#[allow(missing_docs, reason = "the names are self-explanatory")]
pub(super) struct Received {
    /// The request path; for mail, the login and the envelope.
    pub path: String,
    /// The HTTP or mail headers.
    pub head: String,
    pub body: String,
}

impl Received {
    /// Parses the body as JSON.
    pub(super) fn json(&self) -> Json {
        serde_json::from_str(&self.body).unwrap()
    }
}

/// A server on its own address, which runs until the test program ends.
#[allow(missing_docs, reason = "the names are self-explanatory")]
pub(super) struct Receiver {
    pub addr: String,
    received: Arc<Mutex<Vec<Received>>>,
}

impl Receiver {
    /// Accepts POST requests. A path that begins with a number is answered with that status.
    pub(super) fn http() -> Self {
        Self::start(read_request)
    }

    /// Accepts mail, with or without a login.
    pub(super) fn smtp() -> Self {
        Self::start(read_mail)
    }

    fn start(read: fn(&TcpStream) -> Option<(Received, String)>) -> Self {
        let listener = TcpListener::bind((own_host(), 0)).unwrap();
        let addr = listener.local_addr().unwrap().to_string();
        let received = Arc::new(Mutex::new(Vec::new()));
        let kept = Arc::clone(&received);
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                stream
                    .set_read_timeout(Some(Duration::from_secs(20)))
                    .unwrap();
                // Record it before replying, because the sender may exit right after the reply.
                if let Some((one, answer)) = read(&stream) {
                    kept.lock().unwrap().push(one);
                    let _ = (&stream).write_all(answer.as_bytes());
                }
            }
        });
        Self { addr, received }
    }

    /// Returns everything received, in order.
    pub(super) fn all(&self) -> Vec<Received> {
        self.received.lock().unwrap().clone()
    }

    /// Returns the requests to one path, in order.
    pub(super) fn at(&self, path: &str) -> Vec<Received> {
        let mut all = self.all();
        all.retain(|one| one.path == path);
        all
    }
}

/// Reads lines up to an empty one.
fn read_head(reader: &mut impl BufRead) -> Option<String> {
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        (reader.read_line(&mut head).ok()? > 0).then_some(())?;
    }
    Some(head)
}

fn read_request(stream: &TcpStream) -> Option<(Received, String)> {
    let mut reader = BufReader::new(stream);
    let head = read_head(&mut reader)?;
    let path = head.split(' ').nth(1)?.to_owned();
    let lower = head.to_lowercase();
    let (_, rest) = lower.split_once("content-length: ")?;
    let length: usize = rest.lines().next()?.parse().ok()?;
    let mut body = vec![0; length];
    reader.read_exact(&mut body).ok()?;
    let status: u16 = path.trim_start_matches('/').parse().unwrap_or(202);
    let answer =
        format!("HTTP/1.1 {status} x\r\ncontent-length: 4\r\nconnection: close\r\n\r\ndone");
    let body = String::from_utf8(body).ok()?;
    Some((Received { path, head, body }, answer))
}

fn read_mail(mut stream: &TcpStream) -> Option<(Received, String)> {
    let mut reader = BufReader::new(stream);
    let mut path = String::new();
    stream.write_all(b"220 mail\r\n").ok()?;
    loop {
        let mut line = String::new();
        (reader.read_line(&mut line).ok()? > 0).then_some(())?;
        let answer = match line.split([' ', '\r']).next()?.to_lowercase().as_str() {
            "ehlo" => "250-mail\r\n250 AUTH PLAIN\r\n",
            "auth" => "235 welcome\r\n",
            "data" => break,
            _ => "250 good\r\n",
        };
        if !line.to_lowercase().starts_with("ehlo") {
            path += &line;
        }
        stream.write_all(answer.as_bytes()).ok()?;
    }
    stream.write_all(b"354 go on\r\n").ok()?;
    let head = read_head(&mut reader)?;
    let mut body = String::new();
    while !body.ends_with("\r\n.\r\n") {
        (reader.read_line(&mut body).ok()? > 0).then_some(())?;
    }
    Some((Received { path, head, body }, "250 taken\r\n".to_owned()))
}
