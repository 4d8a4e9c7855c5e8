//! TLS with client certificates to the real etcd and ZooKeeper.

use std::fs;
use std::net::TcpStream;
use std::process::Command;

use codis_bed::certs::{Authority, Issued};
use codis_bed::need;
use codis_bed::process::{Process, free_port};
use codis_bed::stores::{Kind, Store};
use codis_bed::wait::{WAIT_MAX, eventually};
use codis_coordinator::{Error, Shared, Takeover, VALUE_BYTES_MAX};
use tempfile::TempDir;

use crate::support::on_both;

/// Debian's ZooKeeper omits the parts of Netty that TLS needs from its class path.
const JARS: [&str; 5] = [
    "zookeeper",
    "slf4j-simple",
    "netty-codec",
    "netty-resolver",
    "netty-transport-native-unix-common",
];

/// A server that requires client certificates from `authority`.
struct Server {
    name: &'static str,
    addr: String,
    _etcd: Option<Store>,
    _zookeeper: Option<(Process, TempDir)>,
}

impl Server {
    async fn start(kind: Kind, authority: &Authority, issued: &Issued) -> Self {
        if kind == Kind::ZooKeeper {
            return Self::zookeeper(authority, issued).await;
        }
        let args = [
            format!("--cert-file={}", issued.cert.display()),
            format!("--key-file={}", issued.key.display()),
            format!("--trusted-ca-file={}", authority.ca_file().display()),
        ];
        let store = Store::start_with(kind, "https", &args);
        Self {
            name: "etcd",
            addr: store.addr(),
            _etcd: Some(store),
            _zookeeper: None,
        }
    }

    async fn zookeeper(authority: &Authority, issued: &Issued) -> Self {
        let (dir, host, port) = (tempfile::tempdir().unwrap(), Store::host(), free_port());
        let both = [&issued.key, &issued.cert].map(|file| fs::read(file).unwrap());
        fs::write(dir.path().join("host.pem"), both.concat()).unwrap();
        let settings = format!(
            "tickTime=2000\ndataDir=data\nadmin.enableServer=false\nforceSync=no\n\
             secureClientPort={port}\nsecureClientPortAddress={host}\n\
             serverCnxnFactory=org.apache.zookeeper.server.NettyServerCnxnFactory\n\
             ssl.keyStore.location=host.pem\nssl.trustStore.location={}\n",
            authority.ca_file().display()
        );
        let types = "ssl.keyStore.type=PEM\nssl.trustStore.type=PEM\n";
        fs::write(dir.path().join("zoo.cfg"), settings + types).unwrap();
        let jars = JARS.map(|name| format!("/usr/share/java/{name}.jar"));
        need::file("/usr/share/java/zookeeper.jar");
        let mut command = Command::new("java");
        command
            .args(["-Xmx128m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"])
            .args(["-cp", &jars.join(":")])
            .args(["org.apache.zookeeper.server.ZooKeeperServerMain", "zoo.cfg"])
            .current_dir(dir.path());
        let process = Process::start(command, &dir.path().join("log"));
        let addr = format!("{host}:{port}");
        eventually("ZooKeeper listens", || async {
            TcpStream::connect(&addr).ok()
        })
        .await;
        Self {
            name: "zookeeper",
            addr,
            _etcd: None,
            _zookeeper: Some((process, dir)),
        }
    }

    async fn open(&self, files: &str) -> Shared {
        let addr = format!("{}{files}", self.addr);
        codis_coordinator::open(self.name, &addr, "").await.unwrap()
    }
}

fn files(trusted: &Authority, client: Option<&Issued>) -> String {
    let identity = client.map(|it| format!("&cert={}&key={}", it.cert.display(), it.key.display()));
    let ca = trusted.ca_file();
    format!("?ca={}{}", ca.display(), identity.unwrap_or_default())
}

/// Waits for an error with all of `parts`. A server that is still starting causes other errors.
async fn fails_with(store: &Shared, parts: &[&str]) {
    eventually(&format!("an error with {parts:?}"), || async {
        let error = store.read("/a").await.unwrap_err();
        assert!(matches!(error, Error::Unreachable { .. }), "{error}");
        let text = error.to_string();
        eprintln!("{text}");
        assert!(!text.contains("tls_"), "names a setting: {text}");
        parts.iter().all(|part| text.contains(part)).then_some(())
    })
    .await;
}

#[codis_bed::test(flavor = "multi_thread", worker_threads = 4)]
async fn clients_need_a_certificate_and_reload_it() {
    on_both(verifies_clients).await;
}

async fn verifies_clients(kind: Kind) {
    let (authority, other) = (Authority::new(), Authority::new());
    let issued = authority.issue("server", &[&Store::host()]);
    let server = Server::start(kind, &authority, &issued).await;
    let client = authority.issue("client", &["client"]);
    let store = server.open(&files(&authority, Some(&client))).await;
    let large = vec![7; VALUE_BYTES_MAX];
    eventually("the server answers", || async {
        store.read("/a").await.ok()
    })
    .await;
    store.update("/a", &large).await.unwrap();
    assert_eq!(store.read("/a").await.unwrap(), Some(large));
    let lock = store.lock("/l", b"me", Takeover::Refuse).await.unwrap();
    let mut watch = store.watch("/a").await.unwrap();

    let distrusts = server.open(&files(&other, Some(&client))).await;
    fails_with(&distrusts, &["unknown CA", "`ca` in the address"]).await;
    let anonymous = server.open(&files(&authority, None)).await;
    fails_with(&anonymous, &["TLS", "certificate"]).await;
    let foreign = other.issue("client", &["client"]);
    let foreign = server.open(&files(&authority, Some(&foreign))).await;
    fails_with(&foreign, &["TLS", "certificate"]).await;
    fails_with(&server.open("").await, &["cannot reach it"]).await;

    let expired = authority.issue_until("renewed", &["client"], -1);
    let renewed = server.open(&files(&authority, Some(&expired))).await;
    fails_with(&renewed, &["renewed.crt", "expired"]).await;
    authority.issue("renewed", &["client"]);
    eventually("the new certificate is used", || async {
        renewed.read("/a").await.ok()
    })
    .await;
    renewed.update("/a", b"2").await.unwrap();
    let changed = tokio::time::timeout(WAIT_MAX, watch.changed()).await;
    changed.expect("a watch works over TLS");
    lock.release().await.unwrap();
}

#[codis_bed::test(flavor = "multi_thread", worker_threads = 4)]
async fn the_fault_of_a_server_certificate_is_named() {
    on_both(verifies_servers).await;
}

async fn verifies_servers(kind: Kind) {
    let authority = Authority::new();
    let client = authority.issue("client", &["client"]);
    for (issued, cause) in [
        (
            authority.issue_until("old", &[&Store::host()], -1),
            "expired",
        ),
        (authority.issue("other", &["elsewhere"]), "wrong name"),
    ] {
        let server = Server::start(kind, &authority, &issued).await;
        let store = server.open(&files(&authority, Some(&client))).await;
        fails_with(&store, &["TLS: the peer's certificate", cause]).await;
    }
}

#[codis_bed::test(flavor = "multi_thread", worker_threads = 4)]
async fn tls_never_falls_back_to_plaintext() {
    on_both(refuses_plaintext).await;
}

async fn refuses_plaintext(kind: Kind) {
    let (server, authority) = (Store::start(kind), Authority::new());
    let addr = format!("{}{}", server.addr(), files(&authority, None));
    let store = codis_coordinator::open(server.name(), &addr, "").await;
    fails_with(&store.unwrap(), &["TLS", "this port"]).await;
}
