//! Emulates a newer etcd: forwards to the installed server, but rejects what newer versions reject.

use bytes::Bytes;
use http_body_util::{Either, Empty};
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper::{Request, Response, client, server};
use hyper_util::rt::{TokioExecutor, TokioIo};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinHandle;

/// In etcd 3.6.0 to 3.6.11, and from 3.5.28, only root may request the status of a server.
const ROOT_ONLY: &str = "/etcdserverpb.Maintenance/Status";
/// A gRPC status code.
const PERMISSION_DENIED: &str = "7";

/// A proxy in front of a server.
pub(crate) struct Front {
    addr: String,
    task: JoinHandle<()>,
}

impl Front {
    pub(crate) async fn before(server: String) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let addr = listener.local_addr().unwrap().to_string();
        let task = tokio::spawn(async move {
            loop {
                let (client, _) = listener.accept().await.unwrap();
                tokio::spawn(serve(client, server.clone()));
            }
        });
        Self { addr, task }
    }

    pub(crate) fn addr(&self) -> &str {
        &self.addr
    }
}

impl Drop for Front {
    fn drop(&mut self) {
        self.task.abort();
    }
}

async fn serve(caller: TcpStream, server: String) {
    let upstream = TokioIo::new(TcpStream::connect(server).await.unwrap());
    let (sender, link) = client::conn::http2::handshake(TokioExecutor::new(), upstream)
        .await
        .unwrap();
    tokio::spawn(link);
    let answer = service_fn(move |request: Request<Incoming>| {
        let mut sender = sender.clone();
        async move {
            if request.uri().path() == ROOT_ONLY {
                return Ok(refusal());
            }
            let answer = sender.send_request(request).await;
            answer.map(|answer| answer.map(Either::Left))
        }
    });
    let link = server::conn::http2::Builder::new(TokioExecutor::new());
    // The client may close the connection in any way.
    let _ = link.serve_connection(TokioIo::new(caller), answer).await;
}

fn refusal() -> Response<Either<Incoming, Empty<Bytes>>> {
    Response::builder()
        .header("content-type", "application/grpc")
        .header("grpc-status", PERMISSION_DENIED)
        .header("grpc-message", "etcdserver: permission denied")
        .body(Either::Right(Empty::new()))
        .unwrap()
}
