//! One connection: reads requests, and answers them in their order.
//!
//! Batches are handed to the broker as soon as they are read, so those of many requests share a sync. Every other
//! request has the connection to itself, as in Kafka: it begins when those before it are answered, and the next is read
//! when it is.

use crate::apis::{self, produce};
use crate::call::{Call, Client, QUOTA_PAUSE_MAX};
use crate::fault::Fault;
use crate::frames::{PendingReply, Reply, RequestFrame, read_frame, write_replies};
use crate::login::{Login, Offer};
use crate::server::Server;
use bytes::Bytes;
use futures::FutureExt;
use mq_broker::auth::Meter;
use mq_broker::tls::{Accepted, Port, Stream};
use mq_kafka_wire::{self as wire, Frame, RequestHeader};
use mq_port::{ConnectionSlot, SharedStream};
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use std::{future, io};
use tokio::io::{AsyncBufRead, AsyncBufReadExt, AsyncWrite, AsyncWriteExt, BufReader};
use tokio::sync::{mpsc, oneshot};
use tokio::time::{sleep, timeout};

/// Requests of one connection that are read and not answered. Further ones wait in the socket.
const REQUESTS_IN_FLIGHT_MAX_COUNT: usize = 64;
/// How long requests are still carried out after the last was read. Clients commit or leave, and close without waiting.
const DRAIN_TIME_MAX: Duration = Duration::from_secs(5);
/// The pause before a faulty connection is closed. Without it, some clients come back a thousand times a second.
const CLOSE_PAUSE: Duration = Duration::from_secs(1);

/// How long the client gets to close its side. Closing on unread requests would destroy unsent responses.
const LINGER_TIME_MAX: Duration = Duration::from_millis(250);

/// Serves a connection of the listener with this number until it ends.
pub(crate) async fn serve(
    server: Arc<Server>,
    listener: usize,
    slot: ConnectionSlot,
    socket: std::net::TcpStream,
) {
    let (pool, connection) = (&server.pool, &slot.connection);
    let served = async {
        let opened =
            timeout(pool.limits.handshake_max(), pool.open(Port::Kafka, socket, &connection.session));
        let Some(Ok(Ok(accepted))) = server.stopping.run_until_cancelled(opened).await else { return };
        let (mut stream, ended) = match accepted {
            Accepted::NeedsTls(socket) => {
                (connection.fence.watch(&pool.broker, Stream::Left(socket)), Err(Fault::NeedsTls))
            }
            Accepted::Allowed(mut stream) => {
                let client = Arc::new(Client::new(Arc::clone(&server), listener, Arc::clone(connection)));
                let offer = Offer {
                    trusts_network: server.trusts_network,
                    mechanisms: server.mechanisms.get(listener),
                };
                let login = Login::begin(&pool.broker, connection, &mut stream, offer).await;
                let stream = connection.fence.watch(&pool.broker, stream);
                let ended = serve_requests(&client, login, &stream).await;
                (stream, ended)
            }
        };
        if let Some(fault) = ended.err().filter(|fault| !matches!(fault, Fault::Ended(_))) {
            let why = format!("the Kafka client at {} is disconnected: {fault}", connection.session.address);
            match fault {
                Fault::TooLarge { .. } | Fault::NoMemory | Fault::Slow => {
                    pool.refuse(&connection.session, "request", &why);
                }
                _ => pool.warn(&why),
            }
            // A producer without acknowledgements would go on sending during the pause, and lose all that too.
            if !matches!(fault, Fault::Unacknowledged(_)) {
                server.stopping.run_until_cancelled(sleep(CLOSE_PAUSE)).await;
            }
        }
        let lingering = async {
            stream.shutdown().await?;
            tokio::io::copy(&mut stream, &mut tokio::io::sink()).await
        };
        let _ = timeout(LINGER_TIME_MAX, lingering).await;
    };
    tokio::select! {
        biased;
        () = served => {}
        () = connection.close.cancelled() => {}
        () = pool.until_overstayed(connection) => {}
    }
}

/// Reads requests and writes responses side by side, until either ends.
async fn serve_requests(client: &Arc<Client>, login: Login, stream: &SharedStream) -> Result<(), Fault> {
    let (queue, replies) = mpsc::channel(REQUESTS_IN_FLIGHT_MAX_COUNT);
    let reading = read_requests(client, login, BufReader::new(stream.clone()), queue);
    let mut writing = pin!(answer_requests(client, stream.clone(), replies));
    let read = tokio::select! {
        biased;
        () = client.server.stopping.cancelled() => Ok(()),
        read = reading => read,
        written = &mut writing => return written,
    };
    client.is_closing.store(true, Ordering::Relaxed);
    timeout(DRAIN_TIME_MAX, writing).await.unwrap_or(Ok(())).and(read)
}

/// Carries out the requests that were read, also once the client has gone: the first response to a client that has
/// closed resets the connection, and its commit or leave may be behind that.
async fn answer_requests(
    client: &Client,
    output: impl AsyncWrite + Unpin,
    mut replies: mpsc::Receiver<PendingReply>,
) -> Result<(), Fault> {
    let written = write_replies(output, &mut replies).await;
    if matches!(written, Err(Fault::Ended(_))) {
        client.is_closing.store(true, Ordering::Relaxed);
        while let Some(reply) = replies.recv().await {
            reply.await?;
        }
    }
    written
}

/// Starts each request, and queues its reply for [`answer_requests`].
async fn read_requests(
    client: &Arc<Client>,
    mut login: Login,
    mut input: impl AsyncBufRead + Unpin,
    queue: mpsc::Sender<PendingReply>,
) -> Result<(), Fault> {
    while let Ok(slot) = queue.reserve().await {
        login.check_not_failed()?;
        let RequestFrame { bytes, mut permit, buffer } = tokio::select! {
            biased;
            read = read_frame(&mut input, &client.server, &client.connection) => read?,
            fault = login.until_ended() => return Err(fault),
        };
        let (header, body) = match answer_without_login(&mut login, bytes).await? {
            Received::Answered(frame) => {
                slot.send(future::ready(Ok(Some(Reply::from(frame)))).boxed());
                continue;
            }
            Received::Call(header, body) => (header, body),
        };
        let (key, version) = (header.key, header.version);
        let broker =
            login.admit(apis::find(key, version).ok_or(Fault::Unsupported { key, version })?.name)?;
        let mut pause = broker.quota_pause(Meter::Requests);
        let call = Call::new(Arc::clone(client), broker, header);
        if key == wire::produce::KEY {
            let (reply, pause_for_bytes) = produce::submit(call, body, buffer, permit.as_mut()).await?;
            slot.send(reply.inspect(move |_| drop(permit)).boxed());
            pause = pause.max(pause_for_bytes);
        } else {
            // Dropping `answering` tells that the request is answered, and the next may be read.
            let (answering, answered) = oneshot::channel::<()>();
            slot.send(answer_while_logged_in(call, body).inspect(move |_| drop((permit, answering))).boxed());
            tokio::select! {
                biased;
                _ = answered => {}
                ended = until_closed(&mut input) => return Err(ended.into()),
            }
        }
        if !pause.is_zero() {
            sleep(pause.min(QUOTA_PAUSE_MAX)).await;
        }
    }
    Ok(())
}

/// Closes the connection instead of answering if the login has ended meanwhile, e.g. by a new password. Kafka has no
/// error code for that: the response would tell of a failed authorisation, which clients hand to their programs.
async fn answer_while_logged_in(call: Call, body: Bytes) -> Result<Option<Reply>, Fault> {
    // An administrator who changes its own password is told that this has worked.
    let may_end_login = call.header.key == wire::alter_user_scram_credentials::KEY;
    let broker = call.broker.clone();
    let reply = apis::answer(call, body).await?;
    match broker.authority().admit(broker.session()) {
        Err(error) if !may_end_login => Err(Fault::NotLoggedIn(error.to_string())),
        _ => Ok(reply),
    }
}

enum Received {
    Answered(Frame),
    /// A request that needs a login, with its body.
    Call(RequestHeader, Bytes),
}

/// Answers what a client may send before it is logged in.
async fn answer_without_login(login: &mut Login, mut frame: Bytes) -> Result<Received, Fault> {
    if login.expects_bare_message() {
        return Ok(Received::Answered(login.bare_message(&frame).await?));
    }
    let header = RequestHeader::read(&mut frame)?;
    login.note_client_id(&header);
    Ok(Received::Answered(match header.key {
        wire::api_versions::KEY => apis::versions(&header),
        wire::sasl_handshake::KEY => login.handshake(&header, frame)?,
        wire::sasl_authenticate::KEY => Box::pin(login.authenticate(&header, frame)).await?,
        _ => return Ok(Received::Call(header, frame)),
    }))
}

/// Completes if the client closes the connection without sending more. A member that has gone must not go on joining.
async fn until_closed(input: &mut (impl AsyncBufRead + Unpin)) -> io::Error {
    match input.fill_buf().await {
        Ok([]) => io::ErrorKind::UnexpectedEof.into(),
        Ok(_) => future::pending().await,
        Err(error) => error,
    }
}
