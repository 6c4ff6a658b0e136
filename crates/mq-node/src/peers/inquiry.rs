//! The calls of `mqd recover`, which asks the brokers of the old cluster whether they still run.

use super::connection::{Connection, PeerError, in_time};
use futures::future::join_all;
use mq_peer::wire::{self, Purpose};
use mq_peer::{Frame, HANDSHAKE_BYTES_MAX, Heard, Hello, Inquiry, Objection};
use mq_tls::{Stream, Tls};
use mq_types::{BrokerId, Levels};
use std::io;
use std::time::Duration;
use tokio::net::{TcpStream, lookup_host};

/// How long an endpoint has to accept the connection, and then again to say who it is.
const ANSWER_WAIT: Duration = Duration::from_secs(2);

/// Calls all endpoints of the inquiry at once, in the name of the stopped broker `own`.
pub(crate) async fn inquire(inquiry: &Inquiry, own: BrokerId, tls: Option<&Tls>) -> Vec<Objection> {
    let calls = inquiry
        .endpoints()
        .map(|endpoint| async move { inquiry.judge(endpoint, call(inquiry, endpoint, own, tls).await) });
    join_all(calls).await.into_iter().flatten().collect()
}

async fn call(inquiry: &Inquiry, endpoint: &str, own: BrokerId, tls: Option<&Tls>) -> Heard {
    // Only the system's own timeout limits the lookup. Otherwise a slow name server would make a running broker look absent.
    let Ok(addresses) = lookup_host(endpoint).await.map(Vec::from_iter) else { return Heard::Nobody };
    let Ok(socket) = in_time(ANSWER_WAIT, async { Ok(TcpStream::connect(&addresses[..]).await?) }).await
    else {
        return Heard::Nobody;
    };
    match in_time(ANSWER_WAIT, greet(inquiry, socket, own, tls)).await {
        Ok(hello) => Heard::Broker(Box::new(hello)),
        Err(PeerError::Http | PeerError::Decode(_)) => Heard::Nobody,
        Err(error) => Heard::Unclear(error.to_string()),
    }
}

async fn greet(
    inquiry: &Inquiry,
    socket: TcpStream,
    own: BrokerId,
    tls: Option<&Tls>,
) -> Result<Hello, PeerError> {
    let address = socket.peer_addr()?;
    let stream = match tls {
        None => Stream::Left(socket),
        Some(tls) => match tls.connect_to_peer(socket).await {
            Ok(stream) => stream,
            Err(error) if error.kind() == io::ErrorKind::InvalidData => return Err(PeerError::Tls(error)),
            // A broker without TLS just closes the connection.
            Err(_) => Stream::Left(TcpStream::connect(address).await?),
        },
    };
    let mut connection = Connection::new(stream)?;
    // A version that knows no inquiries refuses a caller without a cluster and seeds, and says who it is all the same.
    let hello = Hello { broker: own, levels: Levels::SUPPORTED, ..Hello::default() };
    let greeting = wire::Greeting {
        hello: Some(hello.encode()),
        purpose: Purpose::Inquiry.into(),
        inquired_cluster_id: inquiry.cluster_id().to_owned(),
        ..wire::Greeting::default()
    };
    connection.writer.write(&Frame::new(greeting).encode()).await?;
    let answer: wire::Answer = connection.reader.read(HANDSHAKE_BYTES_MAX).await?.head;
    Ok(Hello::decode(answer.hello)?)
}
