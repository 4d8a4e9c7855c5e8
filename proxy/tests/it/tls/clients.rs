//! Real clients, with TLS, a client certificate and a user.

use std::path::Path;
use std::process::Command;

use codis_bed::need;

use super::{HOST, TlsProxy};
use crate::clients::libraries;
use crate::harness::{Server, Text};

const USERS: &str = "user app on >secret ~app:* &app:* +@all\n";

/// Runs the command that `client` builds from port, CA, certificate and key. Returns its output.
fn run(client: impl FnOnce([&str; 4]) -> Command) -> String {
    let more = "proxy_tls_auth_clients = \"yes\"\nproxy_acl_file = \"users.acl\"";
    let (server, site) = (Server::start(&[]), TlsProxy::new(more));
    std::fs::write(site.place.path("users.acl"), USERS).unwrap();
    let _proxy = site.start(&server.addr());
    let (own, ca) = (site.authority.issue("app", HOST), site.authority.ca_file());
    let [ca, cert, key] = [&ca, &own.cert, &own.key].map(|it| it.to_str().unwrap());
    let port = site.addr.rsplit_once(':').unwrap().1;
    let output = client([port, ca, cert, key]).output().unwrap();
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{errors}\n{}", site.place.said());
    assert_eq!(server.run(&["GET", "app:k"]).text(), "v", "{errors}");
    String::from_utf8(output.stdout).unwrap()
}

fn script(program: &Path, name: &str, args: [&str; 4]) -> Command {
    let scripts = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/it/clients");
    let mut command = Command::new(program);
    command
        .arg(scripts.join(name))
        .args(args)
        .env("PYTHONPATH", libraries().join("python"))
        .env("PYTHONDONTWRITEBYTECODE", "1")
        .env("MODULES", libraries().join("node/package.json"));
    command
}

#[codis_bed::test]
fn redis_cli_works() {
    let printed = run(|[port, ca, cert, key]| {
        let mut command = Command::new("redis-cli");
        command.args(["--tls", "-p", port, "--cacert", ca, "--cert", cert]);
        command.args(["--key", key, "--user", "app", "--pass", "secret"]);
        command.args(["SET", "app:k", "v"]);
        command
    });
    assert_eq!(printed, "OK\n");
}

#[codis_bed::test]
fn redis_py_works() {
    let printed = run(|args| script(&need::program("python3"), "redis_py_tls.py", args));
    assert_eq!(printed, "refused\n");
}

#[codis_bed::test]
fn ioredis_works() {
    let printed = run(|args| script(&need::node(), "ioredis_tls.mjs", args));
    assert_eq!(printed, "TLSv1.2\nTLSv1.3\n");
}
