//! Dialers against a real server, and certificate files as people save them.

use std::io;
use std::path::Path;
use std::time::Duration;

use codis_bed::certs::{Authority, Issued};
use codis_bed::process::{Process, Spec, free_port, local};
use codis_runtime::tls::{self, Mode, Options, Role, Stream};
use tempfile::TempDir;
use tokio::io::AsyncReadExt as _;

fn options(authority: &Authority, own: &Issued) -> Options {
    Options {
        redis: Mode::On,
        cert_file: Some(own.cert.clone()),
        key_file: Some(own.key.clone()),
        ca_file: Some(authority.ca_file()),
        ..Options::default()
    }
}

struct Server {
    addr: String,
    _process: Process,
    _dir: TempDir,
}

impl Server {
    fn start() -> Self {
        let (dir, addr) = (tempfile::tempdir().unwrap(), local(free_port()));
        let spec = Spec::server("redis-server", dir.path(), &addr).in_memory();
        Self {
            addr: addr.to_string(),
            _process: spec.up_blocking(),
            _dir: dir,
        }
    }
}

/// Returns a server that has turned its port into a TLS port, like one that is converted.
fn converted(authority: &Authority, days: i64, host: Option<&str>) -> Server {
    let server = Server::start();
    let (own_host, port) = server.addr.rsplit_once(':').unwrap();
    let issued = authority.issue_until("server", &[host.unwrap_or(own_host)], days);
    let settings = format!("{}port 0 tls-port {port}", authority.redis_lines(&issued));
    let mut command = redis::cmd("CONFIG");
    command
        .arg("SET")
        .arg(Vec::from_iter(settings.split_whitespace()));
    let mut client = redis::Client::open(format!("redis://{}", server.addr)).unwrap();
    command.exec(&mut client).unwrap();
    server
}

async fn ping(options: &Options, mode: Mode, server: &Server) -> io::Result<Stream> {
    let mut stream = options.dialer(mode).unwrap().redis(&server.addr).await?;
    stream.send(b"PING\r\n").await?;
    let mut reply = [0; 7];
    stream.read_exact(&mut reply).await?;
    assert_eq!(&reply, b"+PONG\r\n");
    Ok(stream)
}

async fn refusal(options: &Options, mode: Mode, server: &Server) -> String {
    let error = ping(options, mode, server).await.unwrap_err();
    assert!(tls::is_failure(&error), "{error}");
    error.to_string()
}

#[codis_bed::test]
async fn mixed_follows_the_server_and_on_names_a_plaintext_port() {
    let authority = Authority::new();
    let options = options(&authority, &authority.issue("client", &[]));
    let (plain, secure) = (Server::start(), converted(&authority, 30, None));
    assert!(!ping(&options, Mode::Mixed, &plain).await.unwrap().is_tls());
    assert!(ping(&options, Mode::Mixed, &secure).await.unwrap().is_tls());
    let stream = ping(&options, Mode::On, &secure).await.unwrap();
    let validity = stream.peer_validity().unwrap();
    assert_eq!(validity.not_after - validity.not_before, 430 * 24 * 3600);
    let text = refusal(&options, Mode::On, &plain).await;
    assert!(text.contains("does not use TLS"), "{text}");
}

#[codis_bed::test]
async fn a_bad_certificate_is_named_and_never_falls_back_to_plaintext() {
    let (authority, other) = (Authority::new(), Authority::new());
    let good = options(&authority, &authority.issue("client", &[]));
    let misnamed = converted(&authority, 30, Some("elsewhere.example"));
    for (server, cause) in [
        (&converted(&authority, -2, None), "certificate expired on"),
        (
            &misnamed,
            "wrong name: it is for DNS:elsewhere.example; issue one with",
        ),
        (&converted(&other, 30, None), "unknown CA"),
    ] {
        for mode in [Mode::On, Mode::Mixed] {
            let text = refusal(&good, mode, server).await;
            assert!(text.contains(cause), "{text}");
            assert!(tls::is_about_certificate(&text), "{text}");
        }
    }
    let unnamed = Options {
        verify_name: false,
        ..good
    };
    ping(&unnamed, Mode::On, &misnamed).await.unwrap();
}

#[codis_bed::test]
async fn a_rejected_client_certificate_is_named_and_can_be_replaced() {
    let (authority, other) = (Authority::new(), Authority::new());
    let server = converted(&authority, 30, None);
    let expired = options(&authority, &authority.issue_until("client", &[], -2));
    let foreign = options(&authority, &other.issue("client", &[]));
    let none = Options {
        cert_file: None,
        key_file: None,
        ..expired.clone()
    };
    for (options, cause) in [
        (&expired, "rejected our certificate as expired"),
        (&foreign, "rejected our certificate as from an unknown CA"),
        (&none, "requires a client certificate"),
    ] {
        let text = refusal(options, Mode::On, &server).await;
        assert!(text.contains(cause), "{text}");
    }

    let dialer = expired.dialer(Mode::On).unwrap();
    authority.issue("client", &[]);
    let works = async || {
        let mut stream = dialer.redis(&server.addr).await?;
        stream.send(b"PING\r\n").await?;
        stream.read_u8().await
    };
    let renewed = async {
        while works().await.is_err() {
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    };
    let limit = Duration::from_secs(60);
    tokio::time::timeout(limit, renewed).await.unwrap();
}

fn rewrite(path: &Path, change: impl Fn(String) -> Vec<u8>) {
    std::fs::write(path, change(std::fs::read_to_string(path).unwrap())).unwrap();
}

#[codis_bed::test]
fn files_as_people_save_them_work_or_the_error_names_the_cause() {
    let authority = Authority::new();
    let check = |change: &dyn Fn(String) -> Vec<u8>| {
        let own = authority.issue("own", &[]);
        rewrite(&own.cert, change);
        rewrite(&own.key, change);
        let checked = options(&authority, &own).check(Role::Client);
        checked.map_err(|error| error.to_string())
    };
    check(&|text| format!("\u{feff}{}", text.replace('\n', "\r\n")).into()).unwrap();
    check(&|text| format!("Bag Attributes\n{}", text.trim_end()).into()).unwrap();
    let utf16 = |text: String| {
        let units = format!("\u{feff}{text}").encode_utf16().collect::<Vec<_>>();
        units.into_iter().flat_map(u16::to_le_bytes).collect()
    };
    assert!(check(&utf16).unwrap_err().contains("UTF-16"));
    assert!(check(&|_| vec![0x30, 0x82, 1]).unwrap_err().contains("DER"));
    assert!(
        check(&|_| Vec::new())
            .unwrap_err()
            .contains("no PEM certificate")
    );

    let mismatched = Options {
        key_file: Some(authority.issue("other", &[]).key),
        ..options(&authority, &authority.issue("own", &[]))
    };
    let text = mismatched.check(Role::Client).unwrap_err().to_string();
    assert!(text.contains("the key does not belong to"), "{text}");
    let expired = options(&authority, &authority.issue_until("own", &[], -1));
    let text = expired.check(Role::Client).unwrap_err().to_string();
    assert!(text.contains("own.crt: the certificate expired"), "{text}");
}
