//! Whom a password is given to when an address is new.

use std::sync::{Arc, Mutex};

use codis_bed::process::{Spec, free_port, local};
use codis_runtime::peer::{Error, Login, meet};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;

use codis_bed::wait::WAIT_MAX;

const PASSWORD: &str = "the-password-of-the-product";

/// Somebody who listens, gives one answer to everything and writes down what he is sent.
struct Trap {
    addr: String,
    heard: Arc<Mutex<Vec<u8>>>,
}

impl Trap {
    async fn answering(answer: &'static str) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let addr = listener.local_addr().unwrap().to_string();
        let heard = Arc::new(Mutex::new(Vec::new()));
        let hears = heard.clone();
        tokio::spawn(async move {
            while let Ok((mut stream, _)) = listener.accept().await {
                let hears = hears.clone();
                tokio::spawn(async move {
                    let mut buf = [0; 4096];
                    while let Ok(len @ 1..) = stream.read(&mut buf).await {
                        hears.lock().unwrap().extend(&buf[..len]);
                        if stream.write_all(answer.as_bytes()).await.is_err() {
                            return;
                        }
                    }
                });
            }
        });
        Self { addr, heard }
    }

    fn heard(&self) -> String {
        String::from_utf8_lossy(&self.heard.lock().unwrap()).into_owned()
    }
}

#[tokio::test]
async fn who_is_no_server_with_a_password_is_not_told_it() {
    let login = Login::with_password(PASSWORD);
    for answer in [
        "+OK\r\n",
        "-NOAUTH Authentication required.\r\n",
        "-ERR unknown command\r\n",
        "$34\r\nredis_version:7.0.0\r\nrole:master\r\n\r\n",
        "HTTP/1.1 400 Bad Request\r\n\r\n",
    ] {
        let trap = Trap::answering(answer).await;
        let met = meet(&trap.addr, &login, WAIT_MAX).await;
        assert!(met.is_err(), "{answer}");
        let heard = trap.heard();
        assert!(
            heard.contains("INFO") && !heard.contains(PASSWORD),
            "{answer}: {heard}"
        );
    }
}

#[tokio::test]
async fn a_server_is_given_its_password() {
    let (dir, port) = (tempfile::tempdir().unwrap(), free_port());
    let server = Spec::server("redis-server", dir.path(), &local(port)).in_memory();
    let _server = server.set("requirepass", PASSWORD).up().await;
    let (addr, login) = (format!("127.0.0.1:{port}"), Login::with_password(PASSWORD));
    let (_, info) = meet(&addr, &login, WAIT_MAX).await.unwrap();
    assert_eq!(info["role"], "master");
    for wrong in ["", "other"] {
        let met = meet(&addr, &Login::with_password(wrong), WAIT_MAX).await;
        assert!(matches!(met, Err(Error::WrongPassword { .. })), "{wrong}");
    }
}
