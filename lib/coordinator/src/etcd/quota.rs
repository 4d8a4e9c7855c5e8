//! How much of its quota etcd has used.

use codis_runtime::usage::{Limited, Usage};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::timeout;

use super::channel::{self, CONNECT_MAX};
use super::connection::Connection;

const METRIC: &str = "etcd_server_quota_backend_bytes ";
const METRICS_BYTES_MAX: u64 = 4 << 20;

/// Returns `None` if etcd does not answer, or does not reveal its quota.
pub(crate) async fn usage(connection: &Connection) -> Option<Usage> {
    let ask = |mut client: etcd_client::Client| async move { client.status().await };
    let status = connection.call("status", "/", ask).await.ok()?;
    let used = status.db_size().unsigned_abs();
    // It refuses writes until the alarm is disarmed, whatever its size is.
    let is_full = status.errors().iter().any(|it| it.contains("NOSPACE"));
    let limit = match status.db_size_quota() {
        _ if is_full => used,
        quota @ 1.. => quota.unsigned_abs(),
        _ => from_metrics(connection).await?,
    };
    let of = Limited::Disk;
    Some(Usage { of, used, limit })
}

/// Before etcd 3.6, only the metrics have the quota.
async fn from_metrics(connection: &Connection) -> Option<u64> {
    let address = connection.address();
    for url in &address.endpoints {
        let read = async {
            let mut stream = channel::connect_http1(url, address.tls.as_ref()).await?;
            stream
                .write_all(b"GET /metrics HTTP/1.0\r\n\r\n")
                .await
                .ok()?;
            let mut text = Vec::new();
            // The server may close without the end of TLS.
            let _ = stream.take(METRICS_BYTES_MAX).read_to_end(&mut text).await;
            let text = String::from_utf8_lossy(&text);
            let value = text.lines().find_map(|it| it.strip_prefix(METRIC))?;
            value.parse::<f64>().ok()
        };
        if let Ok(Some(bytes)) = timeout(CONNECT_MAX, read).await {
            return Some(bytes as u64);
        }
    }
    None
}
