//! Client libraries as their users install them: `scripts/clients` fetches them.
//!
//! Each script in `clients/` leaves its library at its default protocol, which is RESP3. It
//! connects with and without a password, with a name, in another database; runs commands and
//! pipelines of thousands; and reconnects after its connection was lost and after the proxy was
//! restarted, which it asks this test for.

use std::io::{BufRead, BufReader, Write};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use codis_bed::need;
use codis_bed::process::fetched;
use codis_proxy::Settings;

use super::harness::{Fixture, Server, free_port, settings};

/// Where `scripts/clients` puts the libraries.
pub(crate) fn libraries() -> PathBuf {
    let libraries = fetched("clients");
    need::file(libraries.join("ready"));
    libraries.canonicalize().unwrap()
}

/// Runs a script to its end.
fn run(script: &str, password: &str) {
    let servers = [Server::start(&[]), Server::start(&[])];
    let servers = [&servers[0], &servers[1]];
    let settings = Settings {
        proxy_addr: format!("127.0.0.1:{}", free_port()),
        session_auth: password.to_owned(),
        ..settings()
    };
    let mut fixture = Some(Fixture::online(settings.clone(), &servers));
    let libraries = libraries();
    let program = if script.ends_with(".py") {
        need::program("python3")
    } else {
        need::node()
    };
    let mut child = Command::new(program)
        .arg(
            Path::new(env!("CARGO_MANIFEST_DIR"))
                .join("tests/it/clients")
                .join(script),
        )
        .env("PROXY", &settings.proxy_addr)
        .env("PASSWORD", password)
        .env("PYTHONPATH", libraries.join("python"))
        .env("PYTHONDONTWRITEBYTECODE", "1")
        .env("MODULES", libraries.join("node/package.json"))
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut orders = child.stdin.take().unwrap();
    let mut finished = false;
    for line in BufReader::new(child.stdout.take().unwrap()).lines() {
        let line = line.unwrap();
        if line == "RESTART" {
            fixture.take();
            fixture = Some(Fixture::online(settings.clone(), &servers));
            writeln!(orders, "done").unwrap();
        }
        finished |= line.starts_with("finished with ");
    }
    let status = child.wait().unwrap();
    assert!(status.success() && finished, "{script}: {status}");
}

/// It asks for RESP3 by default.
#[codis_bed::test]
fn redis_py_works() {
    for password in ["", "secret"] {
        run("redis_py.py", password);
    }
}

/// They load their scripts and call them by name.
#[codis_bed::test]
fn locks_and_scripts_of_redis_py_work() {
    run("redis_py_scripts.py", "");
}

/// It asks for RESP3 by default.
#[codis_bed::test]
fn node_redis_works() {
    for password in ["", "secret"] {
        run("node_redis.mjs", password);
    }
}

/// It asks for RESP3 by default.
#[codis_bed::test]
fn ioredis_works() {
    for password in ["", "secret"] {
        run("ioredis.mjs", password);
    }
}
