//! Stands before an S3 server, and delays or refuses its requests.

use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::thread;

use super::Target;

/// Takes the head of a request in lower case, and may sleep. Returns the status and the code of a
/// refusal.
type Rule = Arc<dyn Fn(&str) -> Option<(u16, &'static str)> + Send + Sync>;

#[derive(Clone)]
pub(super) struct Gateway(Arc<Mutex<Rule>>);

impl Gateway {
    /// Sends the requests of a target through a new gateway.
    pub(super) fn before(target: &mut Target) -> Self {
        let (listener, gateway) = (
            TcpListener::bind("127.0.0.1:0").unwrap(),
            Self(Arc::new(Mutex::new(Arc::new(|_| None)))),
        );
        let endpoint = &mut target
            .env
            .iter_mut()
            .find(|it| it.0 == "AWS_ENDPOINT")
            .unwrap()
            .1;
        let (server, own) = (endpoint.replace("http://", ""), gateway.clone());
        *endpoint = format!("http://{}", listener.local_addr().unwrap());
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let (own, server) = (own.clone(), server.clone());
                thread::spawn(move || {
                    let server = TcpStream::connect(server)?;
                    let _ = own.relay(&client, &server);
                    server.shutdown(Shutdown::Both)
                });
            }
        });
        gateway
    }

    pub(super) fn set(
        &self,
        rule: impl Fn(&str) -> Option<(u16, &'static str)> + Send + Sync + 'static,
    ) {
        *self.0.lock().unwrap() = Arc::new(rule);
    }

    fn relay(&self, mut client: &TcpStream, mut server: &TcpStream) -> io::Result<()> {
        let (mut from, mut to) = (server.try_clone()?, client.try_clone()?);
        to.set_nodelay(true)?;
        thread::spawn(move || (io::copy(&mut from, &mut to), to.shutdown(Shutdown::Both)));
        let mut input = BufReader::new(client);
        loop {
            let mut head = String::new();
            while !head.ends_with("\r\n\r\n") {
                if input.read_line(&mut head)? == 0 {
                    return Ok(());
                }
            }
            let (lower, mut request) = (head.to_lowercase(), head.into_bytes());
            let len = lower
                .lines()
                .find_map(|it| it.strip_prefix("content-length: ")?.parse().ok());
            input
                .by_ref()
                .take(len.unwrap_or(0))
                .read_to_end(&mut request)?;
            let rule = self.0.lock().unwrap().clone();
            let Some((status, code)) = rule(&lower) else {
                server.write_all(&request)?;
                continue;
            };
            let body = format!("<Error><Code>{code}</Code></Error>");
            write!(
                client,
                "HTTP/1.1 {status} No\r\ncontent-length: {}\r\n\r\n{body}",
                body.len()
            )?;
        }
    }
}
