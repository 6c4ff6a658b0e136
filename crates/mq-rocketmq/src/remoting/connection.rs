//! One connection: reads requests, carries them out side by side, and writes each response when it is ready.

use super::call::{Call, Client, Server};
use super::frame::{Codec, Frame, Kind, Malformed};
use super::reply::Outgoing;
use super::requests::{self, Asked, Logins};
use super::transactions;
use bytes::BufMut;
use futures::future::join_all;
use mq_broker::auth::Credentials;
use mq_broker::tls::{self, Accepted, Port, Stream};
use mq_port::{
    CallBudget, Connection, ConnectionSlot, FollowedPartitions, Login, RequestPermit, SharedStream,
};
use std::io;
use std::net::{Ipv4Addr, SocketAddr, SocketAddrV4};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::sync::{Semaphore, mpsc};
use tokio::time::timeout;

/// Requests of one connection that are read and not answered, apart from pulls. Further ones wait in the socket.
const REQUESTS_IN_FLIGHT_MAX_COUNT: u32 = 1_024;
/// Frames that wait to be written.
const OUTBOX_MAX_COUNT: usize = 256;
/// Frames up to this size need no shared memory, so pulls and locks get through while large sends wait.
const SMALL_FRAME_BYTES: usize = 1 << 10;
/// How much is read and written at once. A larger frame gets its memory as it arrives.
const BUFFER_BYTES: usize = 32 << 10;
/// How long a new connection may stay silent, as in RocketMQ. The Java client connects to all name servers in advance, and
/// fails to start if a connection closes under its first request.
const FIRST_BYTE_TIME_MAX: Duration = Duration::from_secs(120);
/// How long a frame may take to arrive, or to be taken by the client.
const TRANSFER_TIME_MAX: Duration = Duration::from_secs(60);
/// How long requests are still carried out after the last was read. Clients commit, and close without waiting.
const DRAIN_TIME_MAX: Duration = Duration::from_secs(5);
/// How long a stopping broker continues to read a connection, for the fire-and-forget requests that have arrived.
const LAST_READS_TIME_MAX: Duration = Duration::from_secs(2);
/// A stopping broker assumes that all requests have arrived if none follows within this time.
const QUIET_TIME: Duration = Duration::from_millis(50);

/// Why no more requests are read.
#[derive(Debug, thiserror::Error)]
enum End {
    #[error("it has closed the connection")]
    Closed(#[from] io::Error),
    #[error("it does not speak RocketMQ's remoting protocol: {0}")]
    Malformed(#[from] Malformed),
    #[error(
        "a frame has {0} bytes, which is above limits.request_bytes_max; or this is another protocol, such as RocketMQ's gRPC"
    )]
    TooLarge(usize),
    #[error("a frame has taken more than {TRANSFER_TIME_MAX:?}")]
    Slow,
    #[error("its session has expired, or the broker stops")]
    Dismissed,
}

/// Serves a connection of the listener with this number until it ends.
pub(super) async fn serve(
    server: Arc<Server>,
    listener: usize,
    slot: ConnectionSlot,
    socket: std::net::TcpStream,
) {
    let pool = &server.pool;
    let connection = &slot.connection;
    let served = async {
        let opening = async {
            let handshake_max = pool.limits.handshake_max();
            let socket = timeout(FIRST_BYTE_TIME_MAX.max(handshake_max), until_readable(socket)).await??;
            timeout(handshake_max, pool.open(Port::RocketMq, socket, &connection.session)).await?
        };
        let problem = match server.stopping.run_until_cancelled(opening).await {
            Some(Ok(Accepted::Allowed(stream))) => {
                match serve_stream(&server, listener, connection, stream).await {
                    End::Closed(_) | End::Dismissed => return,
                    fault => fault.to_string(),
                }
            }
            Some(Ok(Accepted::NeedsTls(_))) => "this port needs TLS".to_owned(),
            _ => return,
        };
        pool.warn(&format!(
            "the RocketMQ client at {} is disconnected: {problem}",
            connection.session.address
        ));
    };
    tokio::select! {
        biased;
        () = served => {}
        () = connection.close.cancelled() => {}
        () = pool.until_overstayed(connection) => {}
    }
}

/// Waits for the first byte of a connection, or for its end.
async fn until_readable(socket: std::net::TcpStream) -> io::Result<std::net::TcpStream> {
    let socket = TcpStream::from_std(socket)?;
    socket.peek(&mut [0]).await?;
    socket.into_std()
}

async fn serve_stream(
    server: &Arc<Server>,
    listener: usize,
    connection: &Arc<Connection>,
    stream: Stream,
) -> End {
    let pool = &server.pool;
    let login = || Login::new(&pool.broker, Arc::clone(connection));
    let mut logins = Logins { unsigned: login(), signed: login(), admitted: None };
    if let Some(certificate) = tls::certificate_of(&stream) {
        logins.unsigned.log_in(Credentials::from_certificate(certificate)).await;
    }

    let broker = pool.broker.with_session(connection.session.clone());
    let (outbox, outgoing) = mpsc::channel(OUTBOX_MAX_COUNT);
    let (check_backs, questions) = mpsc::channel(1);
    let client = Arc::new(Client {
        server: Arc::clone(server),
        listener,
        store_host: store_host(broker.routes().own_endpoints().get(listener), &stream),
        born_host: connection.session.address.to_string(),
        budget: CallBudget::new(&pool.follow_limit, Arc::clone(connection)),
        account: OnceLock::new(),
        outbox,
        check_backs,
        ended: server.stopping.child_token(),
        consumers: Default::default(),
        producers: Default::default(),
    });
    let _ends_tasks = client.ended.drop_guard_ref();

    let input = SharedStream::new(&pool.broker, stream);
    let output = input.clone();
    let codec = OnceLock::new();
    let in_flight = Arc::new(Semaphore::new(REQUESTS_IN_FLIGHT_MAX_COUNT as usize));
    let reading = async {
        let end = tokio::select! {
            biased;
            () = after_stop(&client, LAST_READS_TIME_MAX) => End::Dismissed,
            Err(end) = read_requests(&client, logins, input, &codec, &in_flight) => end,
            () = transactions::check_back(Call { client: Arc::clone(&client), broker }, questions) => End::Dismissed,
        };
        client.ended.cancel();
        drop(timeout(DRAIN_TIME_MAX, drain(&client, &in_flight, &end)).await);
        end
    };
    tokio::select! {
        biased;
        // After any other failure, the requests that the client has sent before it closed are still read.
        Err(End::Slow) = write_frames(output, outgoing, &codec) => End::Slow,
        end = reading => end,
    }
}

async fn after_stop(client: &Client, delay: Duration) {
    client.ended.cancelled().await;
    tokio::time::sleep(delay).await;
}

/// The advertised address if that is a number, or else the one that the client has reached.
fn store_host(advertised: Option<&String>, stream: &Stream) -> SocketAddrV4 {
    let advertised = advertised.and_then(|endpoint| endpoint.parse().ok());
    match advertised.or(tls::socket_of(stream).local_addr().ok()) {
        Some(SocketAddr::V4(address)) => address,
        _ => SocketAddrV4::new(Ipv4Addr::UNSPECIFIED, 0),
    }
}

/// Finishes what was read. A client that has gone leaves its groups; one that is sent away goes on at other brokers.
async fn drain(client: &Client, in_flight: &Semaphore, end: &End) {
    client.producers.lock().clear();
    drop(in_flight.acquire_many(REQUESTS_IN_FLIGHT_MAX_COUNT).await);
    let consumers = std::mem::take(&mut *client.consumers.lock());
    let mut endings = Vec::new();
    for (consumer, _) in consumers.into_values() {
        endings.push(async move {
            consumer.commit().await;
            if matches!(end, End::Closed(_)) {
                consumer.register(None);
                drop(consumer.report().await);
            }
        });
    }
    join_all(endings).await;
    // The outbox is empty when all of its places are free.
    drop(client.outbox.reserve_many(OUTBOX_MAX_COUNT).await);
}

async fn read_requests(
    client: &Arc<Client>,
    mut logins: Logins,
    input: SharedStream,
    codec: &OnceLock<Codec>,
    in_flight: &Arc<Semaphore>,
) -> Result<(), End> {
    let mut input = BufReader::with_capacity(BUFFER_BYTES, input);
    loop {
        let slot = Arc::clone(in_flight).acquire_owned().await.expect("it is never closed");
        let (request, mut memory) = tokio::select! {
            biased;
            read = read_frame(&mut input, client) => read?,
            () = logins.until_ended() => return Err(End::Dismissed),
            () = after_stop(client, QUIET_TIME) => return Err(End::Dismissed),
        };
        let is_left_to_client = client.ended.is_cancelled() && !requests::is_fire_and_forget(&request);
        if request.kind == Kind::Response || is_left_to_client {
            continue;
        }
        codec.get_or_init(|| request.codec);

        let (responder, pending) = requests::begin(client, &mut logins, request).await;
        let pending = match pending {
            Ok(pending) => pending,
            Err(refusal) => {
                responder.respond(Err(refusal)).await;
                continue;
            }
        };
        if responder.asked != Asked::Pull {
            tokio::spawn(async move {
                responder.respond(pending.await).await;
                drop((slot, memory));
            });
            continue;
        }

        // A client has a pull waiting for each of its partitions, so pulls count as followed partitions instead.
        let mut followed = FollowedPartitions::default();
        if let Err(error) = client.budget.follow(1, &mut followed) {
            responder.respond(Err(error.into())).await;
            continue;
        }
        memory.iter_mut().for_each(RequestPermit::keep_share_only);
        tokio::spawn(client.ended.clone().run_until_cancelled_owned(async move {
            responder.respond(pending.await).await;
            drop((followed, memory));
        }));
    }
}

/// The next frame, and the memory that it is charged with.
async fn read_frame(
    input: &mut BufReader<SharedStream>,
    client: &Client,
) -> Result<(Frame, Option<RequestPermit>), End> {
    let budget = &client.server.pool.request_budget;
    let size_bytes = input.read_u32().await? as usize;
    if size_bytes > budget.message_bytes_max() {
        return Err(End::TooLarge(size_bytes));
    }
    let mut memory = None;
    if size_bytes > SMALL_FRAME_BYTES {
        memory = Some(budget.acquire(client.budget.connection(), size_bytes).await);
    }

    let mut bytes = Vec::new();
    let arriving = async {
        while let missing_bytes @ 1.. = size_bytes - bytes.len() {
            if bytes.len() == bytes.capacity() {
                bytes.reserve_exact(missing_bytes.min(bytes.len().max(BUFFER_BYTES)));
            }
            if input.read_buf(&mut (&mut bytes).limit(missing_bytes)).await? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
        Ok(())
    };
    in_time(arriving).await?;
    memory.iter_mut().for_each(RequestPermit::arrived);
    Ok((Frame::decode(bytes.into())?, memory))
}

/// Writes frames in the codec of the client's first one. Frames that are ready together share one write.
async fn write_frames(
    mut output: SharedStream,
    mut outgoing: mpsc::Receiver<Outgoing>,
    codec: &OnceLock<Codec>,
) -> Result<(), End> {
    let mut buffer = Vec::new();
    while let Some(Outgoing { mut frame, permit: _permit }) = outgoing.recv().await {
        frame.codec = codec.get().copied().unwrap_or_default();
        frame.encode_head(&mut buffer);
        if buffer.len() + frame.body.len() < BUFFER_BYTES && !outgoing.is_empty() {
            buffer.extend_from_slice(&frame.body);
            continue;
        }

        in_time(async {
            output.write_all_buf(&mut bytes::Buf::chain(buffer.as_slice(), frame.body)).await?;
            output.flush().await
        })
        .await?;
        buffer.clear();
        buffer.shrink_to(BUFFER_BYTES);
    }
    Ok(())
}

async fn in_time(transfer: impl Future<Output = io::Result<()>>) -> Result<(), End> {
    Ok(timeout(TRANSFER_TIME_MAX, transfer).await.map_err(|_| End::Slow)??)
}
