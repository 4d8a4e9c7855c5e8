//! Recognizes a TLS port without any certificate.

use std::time::Duration;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

/// A handshake record with an empty `ClientHello`, which every TLS server rejects with an alert.
pub const EMPTY_HELLO: &[u8] = b"\x16\x03\x01\x00\x04\x01\x00\x00\x00";
const ALERT_RECORD: u8 = 0x15;
/// A plaintext Redis server never answers the record.
const ANSWER_MAX: Duration = Duration::from_millis(500);

/// Returns true if a running process speaks TLS at `addr`, whatever its certificate is.
pub async fn is_tls_port(addr: &str) -> bool {
    let first_byte = async {
        let mut tcp = crate::resolver::connect(addr).await?;
        tcp.write_all(EMPTY_HELLO).await?;
        tcp.read_u8().await
    };
    let answer = tokio::time::timeout(ANSWER_MAX, first_byte).await;
    matches!(answer, Ok(Ok(ALERT_RECORD)))
}
