//! Reads frames from a client within the budget for requests, and writes replies in the order of the requests.

use crate::fault::Fault;
use crate::server::Server;
use bytes::{BufMut, Bytes};
use futures::future::{BoxFuture, poll_immediate};
use mq_broker::memory::Buffer;
use mq_kafka_wire::Frame;
use mq_port::{Connection, RequestPermit, ResponsePermit};
use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufWriter};
use tokio::sync::mpsc::Receiver;
use tokio::time::timeout;

/// The largest frame of a client that has yet to log in. Such frames need none of the memory that requests share.
pub const FRAME_BEFORE_LOGIN_BYTES_MAX: usize = 512 << 10;
/// Passwords and all but the largest tokens fit into this size, so strangers who send large frames cannot hold up a login.
const SMALL_LOGIN_BYTES: usize = 32 << 10;
/// Frames up to this size need no shared memory, so heartbeats get through while large requests wait.
const SMALL_FRAME_BYTES: usize = 1 << 10;
/// How long a frame may hold shared memory while it arrives, and a second more for each so many of its bytes.
const ARRIVAL_TIME_MAX: Duration = Duration::from_secs(30);
const ARRIVAL_BYTES_PER_SECOND_MIN: u64 = 1 << 20;
/// A produce request has batches for many partitions, so it may be so many times as large as any other. With the defaults
/// that is above Kafka's 100 MiB, up to which some clients fill their requests.
pub const PRODUCE_REQUEST_FACTOR: usize = 7;

/// How long the socket may refuse a response. The requests behind it hold shared memory meanwhile.
const WRITE_TIME_MAX: Duration = Duration::from_secs(30);

/// An encoded response, with the memory that it is charged with until it is sent.
pub(crate) struct Reply {
    pub(crate) frame: Frame,
    pub(crate) _permits: Vec<ResponsePermit>,
}

/// The reply to a request that was read; `None`: the client expects none.
pub(crate) type PendingReply = BoxFuture<'static, Result<Option<Reply>, Fault>>;

impl From<Frame> for Reply {
    fn from(frame: Frame) -> Reply {
        Reply { frame, _permits: Vec::new() }
    }
}

/// A frame from a client, without its length.
pub(crate) struct RequestFrame {
    pub(crate) bytes: Bytes,
    /// The memory that the frame is charged with until it is answered.
    pub(crate) permit: Option<RequestPermit>,
    pub(crate) buffer: RequestBuffer,
}

/// The kind of memory that holds a request.
#[derive(Clone, Copy)]
pub(crate) enum RequestBuffer {
    /// One of the server's reusable buffers, which is counted for as long as any slice of it lives.
    Pooled,
    /// An ordinary allocation, which is counted only until the request is answered.
    Plain { size_bytes: usize },
}

/// Reads the next frame.
pub(crate) async fn read_frame(
    input: &mut (impl AsyncRead + Unpin),
    Server { pool, logins, buffers, .. }: &Server,
    connection: &Arc<Connection>,
) -> Result<RequestFrame, Fault> {
    let prefix = input.read_u32().await?;
    let (size_bytes, needs_login) = (prefix as usize, pool.is_stranger(connection));
    let max_bytes = match needs_login {
        true => FRAME_BEFORE_LOGIN_BYTES_MAX,
        false => PRODUCE_REQUEST_FACTOR * pool.limits.request_bytes_max,
    };
    if size_bytes > max_bytes {
        // The first bytes of other protocols read as a huge length.
        return Err(match prefix.to_be_bytes() {
            first if mq_broker::tls::begins_like_tls(&first) => Fault::UnexpectedTls,
            [b'A', b'M', b'Q', b'P'] => Fault::Amqp,
            first if first.iter().all(|byte| byte.is_ascii_uppercase() || *byte == b' ') => Fault::Http,
            _ => Fault::TooLarge { size_bytes, max_bytes },
        });
    }
    if needs_login && size_bytes > SMALL_LOGIN_BYTES {
        let _memory = logins.acquire(size_bytes).await;
        return Ok(read_exactly(input, size_bytes, None).await?);
    }
    if size_bytes <= SMALL_FRAME_BYTES || needs_login {
        return Ok(read_exactly(input, size_bytes, None).await?);
    }
    let key = input.read_i16().await?;
    let max_bytes = pool.request_budget.message_bytes_max();
    if size_bytes > max_bytes && key != mq_kafka_wire::produce::KEY {
        return Err(Fault::TooLarge { size_bytes, max_bytes });
    }

    let mut permit = pool.request_budget.acquire_for_many(connection, size_bytes).await;
    let time_max = ARRIVAL_TIME_MAX + Duration::from_secs(size_bytes as u64 / ARRIVAL_BYTES_PER_SECOND_MIN);
    let pooled = if key == mq_kafka_wire::produce::KEY { buffers.take(size_bytes) } else { None };
    let key = key.to_be_bytes();
    let frame = timeout(time_max, read_exactly(&mut key.chain(input), size_bytes, pooled))
        .await
        .map_err(|_| Fault::Slow)??;
    permit.arrived();
    Ok(RequestFrame { permit: Some(permit), ..frame })
}

async fn read_exactly(
    input: &mut (impl AsyncRead + Unpin),
    size_bytes: usize,
    mut pooled: Option<Buffer>,
) -> io::Result<RequestFrame> {
    let mut plain = Vec::new();
    let frame = pooled.as_mut().map_or(&mut plain, Buffer::bytes_mut);
    frame.reserve_exact(size_bytes);
    while let missing_bytes @ 1.. = size_bytes - frame.len() {
        if input.read_buf(&mut (&mut *frame).limit(missing_bytes)).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
    }

    let (bytes, buffer) = match pooled {
        Some(pooled) => (pooled.freeze(), RequestBuffer::Pooled),
        None => (plain.into(), RequestBuffer::Plain { size_bytes }),
    };
    Ok(RequestFrame { bytes, permit: None, buffer })
}

/// Writes the replies as they become ready, until the queue ends. Replies that are ready together share one write.
pub(crate) async fn write_replies(
    output: impl AsyncWrite + Unpin,
    queue: &mut Receiver<PendingReply>,
) -> Result<(), Fault> {
    let mut output = BufWriter::new(output);
    loop {
        let mut next = pin!(async { Some(queue.recv().await?.await) });
        let next = match poll_immediate(&mut next).await {
            Some(next) => next,
            // The reply is polled during the flush: it may hold a place in a queue in which other clients wait.
            None => {
                let (flushed, next) = tokio::join!(in_time(output.flush()), next);
                flushed?;
                next
            }
        };
        match next {
            Some(Ok(Some(mut reply))) => in_time(output.write_all_buf(&mut reply.frame)).await?,
            Some(Ok(None)) => {}
            Some(Err(fault)) => return in_time(output.flush()).await.and(Err(fault)),
            None => return in_time(output.flush()).await,
        }
    }
}

async fn in_time(writing: impl Future<Output = io::Result<()>>) -> Result<(), Fault> {
    Ok(timeout(WRITE_TIME_MAX, writing).await.or(Err(Fault::NotReading))??)
}
