//! A connection whose packets are dropped for a while.

use std::time::Duration;

use codis_bed::unsafe_partition::{cut, heal};
use codis_runtime::peer::Peer;
use tokio::io::AsyncReadExt;
use tokio::net::TcpListener;
use tokio::time::{sleep, timeout};

const LIMIT: Duration = Duration::from_secs(1);

#[codis_bed::test]
async fn a_command_that_has_timed_out_does_not_arrive_when_the_partition_heals() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let addr = listener.local_addr().unwrap().to_string();
    let mut peer = Peer::connect(&addr, "", LIMIT).await.unwrap();
    let (mut server, _) = listener.accept().await.unwrap();
    cut(&server);
    assert!(peer.ping().await.is_err());
    drop(peer);
    sleep(LIMIT).await;

    // The next retransmission would be about 3 s after the command.
    heal(&server);
    let received = timeout(LIMIT * 3, server.read_u8()).await;
    assert!(!matches!(received, Ok(Ok(_))), "{received:?}");
}
