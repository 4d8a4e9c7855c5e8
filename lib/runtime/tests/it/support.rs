//! Helpers of the tests.

use std::net::SocketAddr;

use codis_runtime::http::{self, Guarded};
use codis_runtime::shutdown::Shutdown;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::task::JoinHandle;

/// A server that stops when it is dropped.
pub(crate) struct Server {
    pub addr: SocketAddr,
    pub shutdown: Shutdown,
    pub task: JoinHandle<()>,
}

impl Server {
    pub(crate) async fn start(routes: impl Into<Guarded>) -> Self {
        let routes = routes.into();
        let listener = http::bind("127.0.0.1:0").await.unwrap();
        let addr = listener.local_addr().unwrap();
        let shutdown = Shutdown::new();
        let stop = shutdown.clone();
        let task = tokio::spawn(async move { http::serve(listener, routes, stop).await.unwrap() });
        Self {
            addr,
            shutdown,
            task,
        }
    }

    /// Sends a request without a body on a new connection, and returns the whole response.
    pub(crate) async fn ask(&self, method: &str, path: &str) -> String {
        self.send(&format!(
            "{method} {path} HTTP/1.1\r\nHost: t\r\nConnection: close\r\n\r\n"
        ))
        .await
    }

    pub(crate) async fn send(&self, request: &str) -> String {
        let mut stream = TcpStream::connect(self.addr).await.unwrap();
        stream.write_all(request.as_bytes()).await.unwrap();
        let mut answer = Vec::new();
        stream.read_to_end(&mut answer).await.unwrap();
        String::from_utf8(answer).unwrap()
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.shutdown.request("test over");
    }
}
