//! Tests of access control by host name, origin and password, and of the connection limit.

use axum::Router;
use axum::extract::Request;
use axum::routing::{get, put};
use codis_runtime::http::forward::{Forwarder, Hop};
use codis_runtime::http::{self, Client, ClientError, Guard};
use rustix::process::{Resource, getrlimit, setrlimit};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use crate::support::Server;
use codis_bed::wait::WAIT_MAX;

fn routes() -> Router {
    Router::new()
        .route("/live", get(async || "live\n"))
        .route("/what", get(async || http::json("read")))
        .route("/what", put(async || http::json("changed")))
}

fn client() -> Client {
    Client::new(WAIT_MAX, WAIT_MAX)
}

async fn called(server: &Server, method: &str, lines: &str) -> String {
    let end = "Connection: close\r\n\r\n";
    let request = format!("{method} /what HTTP/1.1\r\n{lines}{end}");
    server.send(&request).await
}

fn status(answer: &str) -> &str {
    answer.split(' ').nth(1).unwrap_or_default()
}

#[codis_bed::test]
async fn a_strangers_page_is_not_answered() {
    let server = Server::start(Guard::new("", "").over(routes())).await;
    let foreign = "Host: another.example\r\nOrigin: http://another.example\r\n";
    for method in ["GET", "PUT"] {
        let answer = called(&server, method, foreign).await;
        assert_eq!(status(&answer), "403", "{answer}");
        assert!(
            answer.contains("admin_hosts"),
            "it says what helps: {answer}"
        );
    }
    let here = format!("Host: {}\r\n", server.addr);
    assert_eq!(status(&called(&server, "PUT", &here).await), "200");
    let sent_here = format!("{here}Origin: http://another.example\r\n");
    assert_eq!(status(&called(&server, "PUT", &sent_here).await), "403");
    let own = format!("{here}Origin: http://{}\r\n", server.addr);
    assert_eq!(status(&called(&server, "PUT", &own).await), "200");
}

/// Host names are checked for metrics too, although they need no password.
#[codis_bed::test]
async fn a_plain_router_is_guarded() {
    let server = Server::start(routes()).await;
    let answer = called(&server, "GET", "Host: another.example\r\n").await;
    assert_eq!(status(&answer), "403", "{answer}");
}

#[codis_bed::test]
async fn a_password_is_asked_for_and_passed_on() {
    let server = Server::start(Guard::new("secret", "").over(routes())).await;
    let addr = server.addr.to_string();
    let answer = called(&server, "GET", "Host: t\r\n").await;
    assert_eq!(status(&answer), "401", "{answer}");
    assert!(
        answer.contains("www-authenticate: Basic realm="),
        "{answer}"
    );
    assert!(server.ask("GET", "/live").await.ends_with("live\n"));
    let refused = client().get::<String>(&addr, "/what").await.unwrap_err();
    assert!(matches!(refused, ClientError::Status { code: 401, .. }));
    assert!(refused.to_string().contains("admin_auth"), "{refused}");

    let known = client().with_password("secret");
    assert_eq!(
        known.put::<String>(&addr, "/what").await.unwrap(),
        "changed"
    );
    let mut connection = known.connection(&addr);
    assert_eq!(connection.get::<String>("/what").await.unwrap(), "read");

    // A forwarding server passes the credentials on, whatever the name of the next server is.
    let (to, forwarder) = (addr, Forwarder::new(WAIT_MAX));
    let pass = move |request: Request| async move {
        let passed = forwarder.forward(&to, request, &Hop::default()).await;
        passed.unwrap()
    };
    let front = Server::start(Guard::new("secret", "").over(Router::new().fallback(pass))).await;
    let front = front.addr.to_string();
    assert_eq!(
        known.put::<String>(&front, "/what").await.unwrap(),
        "changed"
    );
}

/// Idle connections beyond the limit do not lock other clients out.
#[codis_bed::test]
async fn idle_connections_give_way() {
    // Both ends of each are in this process.
    let needed = 2 * http::CONNECTIONS_MAX as u64 + 1000;
    let mut limit = getrlimit(Resource::Nofile);
    if limit.maximum.is_some_and(|maximum| maximum < needed) {
        codis_bed::skip(&format!("it needs {needed} open files (ulimit -Hn)"));
        return;
    }
    limit.current = limit.current.map(|current| current.max(needed));
    setrlimit(Resource::Nofile, limit).unwrap();
    let server = Server::start(routes()).await;
    let mut idle = Vec::new();
    for _ in 0..http::CONNECTIONS_MAX + 100 {
        idle.push(TcpStream::connect(server.addr).await.unwrap());
    }
    let asked = std::time::Instant::now();
    assert!(server.ask("GET", "/live").await.ends_with("live\n"));
    let limit = std::time::Duration::from_secs(10);
    assert!(asked.elapsed() < limit, "{:?}", asked.elapsed());
    // The first one was closed, the last one is served.
    let ended = tokio::time::timeout(WAIT_MAX, idle[0].read(&mut [0])).await;
    assert!(matches!(ended.unwrap(), Ok(0) | Err(_)));
    let last = idle.last_mut().unwrap();
    let request = b"GET /live HTTP/1.1\r\nHost: t\r\nConnection: close\r\n\r\n";
    last.write_all(request).await.unwrap();
    let mut answer = String::new();
    last.read_to_string(&mut answer).await.unwrap();
    assert!(answer.ends_with("live\n"), "{answer}");
}
