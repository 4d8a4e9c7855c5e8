//! A connection whose packets are dropped for a while.

use std::time::Duration;

use codis_runtime::peer::Peer;
use socket2::{SockFilter, SockRef};
use tokio::io::AsyncReadExt;
use tokio::net::TcpListener;
use tokio::time::{sleep, timeout};

/// The BPF instruction that returns a constant number of bytes to keep.
const RETURN: u16 = 0x06;
const LIMIT: Duration = Duration::from_secs(1);

#[codis_bed::test]
async fn a_command_that_has_timed_out_does_not_arrive_when_the_partition_heals() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let addr = listener.local_addr().unwrap().to_string();
    let mut peer = Peer::connect(&addr, "", LIMIT).await.unwrap();
    let (mut server, _) = listener.accept().await.unwrap();
    let drop_all = [SockFilter::new(RETURN, 0, 0, 0)];
    SockRef::from(&server).attach_filter(&drop_all).unwrap();
    assert!(peer.ping().await.is_err());
    drop(peer);
    sleep(LIMIT).await;

    // The next retransmission would be about 3 s after the command.
    SockRef::from(&server).detach_filter().unwrap();
    let received = timeout(LIMIT * 3, server.read_u8()).await;
    assert!(!matches!(received, Ok(Ok(_))), "{received:?}");
}
