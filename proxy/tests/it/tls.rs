//! TLS from clients and to servers. The policy belongs to the process, so each proxy is a daemon.

mod clients;
mod group_commit;
mod handshakes;
mod lifecycle;
mod port;
mod sentinel_port;
mod servers;

use std::io::{self, ErrorKind, Read, Write};
use std::net::TcpStream;
use std::sync::Arc;

use bytes::{Buf, BytesMut};
use codis_bed::certs::{Authority, Issued};
use codis_core::resp::{Limits, Value, encode_command};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};

use super::daemon::{Daemon, Place};
use super::harness::{SOON, Server, Text, free_port, slot, wait_for};
use super::http::ask;

const HOST: &[&str] = &["127.0.0.1"];

/// The files and addresses of a proxy with a TLS port.
struct TlsProxy {
    place: Place,
    authority: Authority,
    /// The TLS port.
    addr: String,
    /// The settings that name the proxy's certificate.
    files: String,
    /// A client that trusts the authority and has no certificate.
    trusting: Arc<ClientConfig>,
}

impl TlsProxy {
    fn new(more: &str) -> Self {
        let authority = Authority::new();
        let Issued { cert, key } = authority.issue("proxy", HOST);
        let ca = authority.ca_file();
        let site = Self {
            place: Place::new(""),
            addr: format!("127.0.0.1:{}", free_port()),
            files: format!(
                "tls_cert_file = {cert:?}\ntls_key_file = {key:?}\ntls_ca_file = {ca:?}"
            ),
            trusting: config(&authority, None),
            authority,
        };
        site.write_settings(more);
        site
    }

    fn write_settings(&self, more: &str) {
        let lines = format!("proxy_tls_addr = {:?}\n{}\n{more}", self.addr, self.files);
        self.place.write_settings(&lines);
    }

    /// Routes all slots to `backend`, and pins database 1.
    fn write_slots(&self, backend: &str) {
        let mut slots: Vec<_> = (0..1024).map(|id| slot(id, 1, backend, 0)).collect();
        slots[0].pinned = vec![1];
        self.place.write_slots(&slots);
    }

    fn start(&self, backend: &str) -> Daemon {
        self.write_slots(backend);
        let daemon = self.place.start(&["--fillslots=slots.json"]);
        self.wait_online();
        daemon
    }

    fn wait_online(&self) {
        wait_for("the admin API answers", || {
            self.place.status("/live") == 200
        });
        let model = || ask(&self.place.admin, "GET", "/proxy/stats", "", b"").json();
        wait_for("the proxy is online", || model()["online"] == true);
    }

    /// Starts a server with this certificate on a second port, and returns that address.
    fn server(&self, issued: &Issued) -> (Server, String) {
        let port = free_port();
        let lines = self.authority.redis_lines(issued) + &format!("tls-port {port}");
        let pairs = lines.lines().filter_map(|line| line.split_once(' '));
        let args = pairs.flat_map(|(key, value)| [format!("--{key}"), value.to_owned()]);
        let args: Vec<String> = args.collect();
        let server = Server::start(&args.iter().map(String::as_str).collect::<Vec<_>>());
        assert_eq!(server.run(&["PING"]).text(), "PONG");
        (server, format!("127.0.0.1:{port}"))
    }

    fn client(&self) -> TlsClient {
        TlsClient::connect(&self.addr, &self.trusting).unwrap()
    }

    fn metric(&self, name: &str) -> u64 {
        let text = ask(&self.place.admin, "GET", "/metrics", "", b"").text();
        let prefix = format!("codis_proxy_{name} ");
        let value = text.lines().find_map(|line| line.strip_prefix(&prefix));
        value.expect(name).parse().unwrap()
    }

    fn failures(&self, reason: &str) -> u64 {
        let name = format!("tls_handshake_failures_total{{reason=\"{reason}\"}}");
        self.metric(&name)
    }

    fn wait_logged(&self, text: &str) {
        wait_for(text, || self.place.said().contains(text));
    }
}

/// Returns a client that trusts `authority` and presents `own`.
fn config(authority: &Authority, own: Option<&Issued>) -> Arc<ClientConfig> {
    let mut roots = RootCertStore::empty();
    let ca = CertificateDer::from_pem_file(authority.ca_file()).unwrap();
    roots.add(ca).unwrap();
    let builder = ClientConfig::builder().with_root_certificates(roots);
    let mut config = match own {
        None => builder.with_no_client_auth(),
        Some(Issued { cert, key }) => {
            let chain = vec![CertificateDer::from_pem_file(cert).unwrap()];
            let key = PrivateKeyDer::from_pem_file(key).unwrap();
            builder.with_client_auth_cert(chain, key).unwrap()
        }
    };
    config.resumption = rustls::client::Resumption::disabled();
    Arc::new(config)
}

/// A blocking client. Its handshake happens with its first request.
struct TlsClient {
    stream: StreamOwned<ClientConnection, TcpStream>,
    unread: BytesMut,
}

impl TlsClient {
    fn connect(addr: &str, config: &Arc<ClientConfig>) -> io::Result<Self> {
        let socket = TcpStream::connect(addr)?;
        socket.set_nodelay(true)?;
        socket.set_read_timeout(Some(SOON))?;
        socket.set_write_timeout(Some(SOON))?;
        let session = ClientConnection::new(config.clone(), HOST[0].try_into().unwrap());
        Ok(Self {
            stream: StreamOwned::new(session.unwrap(), socket),
            unread: BytesMut::new(),
        })
    }

    fn send(&mut self, args: &[&str]) -> io::Result<()> {
        let mut out = Vec::new();
        encode_command(&mut out, args);
        self.stream.write_all(&out)?;
        self.stream.flush()
    }

    /// Returns the next reply; `None` after close_notify.
    fn receive(&mut self) -> io::Result<Option<String>> {
        let mut chunk = vec![0; 16 * 1024];
        loop {
            if let Some((value, len)) = Value::parse(&self.unread, &Limits::default()).unwrap() {
                self.unread.advance(len);
                return Ok(Some(value.text()));
            }
            match self.stream.read(&mut chunk) {
                Ok(0) => return Ok(None),
                Ok(len) => self.unread.extend_from_slice(&chunk[..len]),
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
    }

    fn read(&mut self) -> String {
        self.receive().unwrap().expect("a reply")
    }

    fn try_text(&mut self, args: &[&str]) -> io::Result<String> {
        self.send(args)?;
        self.receive()?.ok_or(ErrorKind::UnexpectedEof.into())
    }

    fn text(&mut self, args: &[&str]) -> String {
        self.try_text(args).unwrap()
    }
}

/// Returns a value in which a lost, repeated or swapped record shows.
fn value(len: usize) -> String {
    let blocks = (0..len / 1000).map(|n| format!("{n:->1000}"));
    blocks.collect()
}
