//! Posts to systems outside the product.

use axum::Router;
use axum::http::{HeaderMap, StatusCode};
use axum::routing::post;
use codis_bed::wait::WAIT_MAX;
use codis_runtime::http::{Client, Target};

use crate::support::Server;

fn router() -> Router {
    let echo = |headers: HeaderMap, body: String| async move {
        let mut names: Vec<&str> = headers.keys().map(|name| name.as_str()).collect();
        names.sort_unstable();
        let login = headers["authorization"].to_str().unwrap();
        format!("{} {login} {body}\n", names.join(","))
    };
    let long = || async { (StatusCode::BAD_REQUEST, "x".repeat(1000)) };
    let huge = || async { "x".repeat(1024 * 1024 + 1) };
    Router::new()
        .route("/echo", post(echo))
        .route("/long", post(long))
        .route("/huge", post(huge))
}

async fn post_to(path: &str) -> (u16, String) {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("u:p@{}{path}", listener.local_addr().unwrap());
    tokio::spawn(axum::serve(listener, router()).into_future());
    let client = Client::external(WAIT_MAX, WAIT_MAX).unwrap();
    let target: Target = url.parse().unwrap();
    let response = client.post(&target, "text/plain", "report".into()).await;
    response.unwrap()
}

#[codis_bed::test]
async fn a_post_carries_its_login_and_no_header_of_the_product() {
    let expected = "authorization,content-length,content-type,host Basic dTpw report";
    assert_eq!(post_to("/echo").await, (200, expected.to_owned()));
}

#[codis_bed::test]
async fn the_status_is_returned_with_a_bounded_text() {
    assert_eq!(post_to("/long").await, (400, "x".repeat(256)));
    assert_eq!(post_to("/huge").await, (200, String::new()));
}

#[codis_bed::test]
async fn an_https_url_is_never_sent_in_plaintext() {
    let server = Server::start(router()).await;
    let url = format!("https://u:secret@{}/echo", server.addr);
    let target: Target = url.parse().unwrap();
    let external = Client::external(WAIT_MAX, WAIT_MAX).unwrap();
    for client in [Client::new(WAIT_MAX, WAIT_MAX), external] {
        let response = client.post(&target, "text/plain", "report".into()).await;
        let error = response.unwrap_err();
        assert!(error.is_unsent(), "{error}");
        assert!(!format!("{error:?}").contains("secret"), "{error}");
    }
}
