//! How long a new connection may take before its first request.

use super::Both;
use super::client::Client;
use mq_port::Limits;
use mq_rocketmq::remoting::Remoting;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::time::timeout;

/// The first bytes of a TLS handshake.
const HALF_HELLO: [u8; 3] = [0x16, 3, 1];

#[tokio::test]
async fn the_time_limit_of_a_handshake_begins_with_its_first_byte() {
    let both = Both::start().await;
    let limits = Limits { handshake_ms_max: 200, ..Limits::default() };
    let port = both.server.serve_separately(Box::new(Remoting::default()), limits).await;
    let mut silent = Client::connect(port.address, "silent").await;

    // The second round ends well after a limit that began when the silent client connected.
    for _ in 0..2 {
        let mut stalled = Client::connect(port.address, "stalled").await;
        stalled.socket.write_all(&HALF_HELLO).await.unwrap();
        let read = timeout(Duration::from_secs(30), stalled.socket.read(&mut [0])).await;
        assert!(matches!(read, Ok(Ok(0) | Err(_))), "the stalled handshake is not ended: {read:?}");
    }

    silent.ok(silent.send("first", "")).await;
}
