//! The socket that notices the first bytes of a protocol.

use super::HandshakeStream;
use std::pin::Pin;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

const LONG: Duration = Duration::from_secs(60);

async fn connected() -> (TcpStream, HandshakeStream<TcpStream>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a loopback port");
    let client = TcpStream::connect(listener.local_addr().expect("it is bound")).await.expect("it listens");
    let (stream, _) = listener.accept().await.expect("the client has connected");
    (client, HandshakeStream::new(stream, CancellationToken::new(), |_| {}))
}

#[tokio::test]
async fn the_handshake_is_done_with_the_24th_byte_in_however_many_pieces() {
    let (mut client, mut server) = connected().await;
    let mut bytes = [0; 24];
    let mut buffer = tokio::io::ReadBuf::new(&mut bytes);
    for sent_count in 1..=24 {
        client
            .write_all(&b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"[sent_count - 1..sent_count])
            .await
            .expect("it is open");
        let read = std::future::poll_fn(|context| Pin::new(&mut server).poll_read(context, &mut buffer));
        timeout(LONG, read).await.expect("it arrives").expect("it is open");
        assert_eq!(server.handshake_done.is_cancelled(), sent_count == 24, "after {sent_count} bytes");
    }
}

#[tokio::test]
async fn writes_and_their_end_reach_the_client() {
    let (mut client, mut server) = connected().await;
    assert!(server.is_write_vectored(), "otherwise HTTP/1 copies every response");
    server.write_all(b"abc").await.expect("it is open");
    server.shutdown().await.expect("it is open");
    let mut received = Vec::new();
    timeout(LONG, client.read_to_end(&mut received)).await.expect("it ends").expect("it ends well");
    assert_eq!(received, b"abc");
}

#[tokio::test]
async fn what_a_client_has_sent_in_vain_causes_no_reset() {
    let (mut client, mut server) = connected().await;
    client.write_all(b"unread").await.expect("it is open");
    server.stream.readable().await.expect("it arrives");
    server.shutdown().await.expect("it is open");
    drop(server);
    client.write_all(b"more").await.expect("the first write after an orderly close succeeds");
}
