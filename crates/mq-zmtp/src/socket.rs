//! The two halves of a connection, and why it ends.

use crate::frames::{BadFrame, COMMAND_BYTES_MAX, Decoder, Traffic, put_command};
use bytes::BytesMut;
use mq_broker::Broker;
use mq_broker::api::{Error, SizeLimit, invalid};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};

/// How much of a PING its PONG repeats, after two bytes for a timeout.
const PING_CONTEXT_BYTES_MAX: usize = 16;
const COMMAND_READ_BYTES: usize = 1 << 10;

/// Why a connection ends. ZeroMQ's sockets connect again by themselves, and tell their programs nothing.
pub(crate) enum End {
    /// The peer has closed the connection, or the broker stops.
    Closed,
    /// The peer has broken the protocol, or a limit.
    Refused(Error),
    /// The broker has returned this error, and counted it.
    Failed(Error),
}

pub(crate) fn refused(problem: impl std::fmt::Display) -> End {
    End::Refused(invalid("message", problem))
}

impl From<std::io::Error> for End {
    fn from(_: std::io::Error) -> End {
        End::Closed
    }
}

impl From<Error> for End {
    fn from(error: Error) -> End {
        End::Failed(error)
    }
}

impl From<BadFrame> for End {
    fn from(bad: BadFrame) -> End {
        End::Refused(error_of(bad))
    }
}

pub(crate) fn error_of(bad: BadFrame) -> Error {
    match bad {
        BadFrame::TooLarge(max) => {
            Error::BatchTooLarge { limit: SizeLimit::Batch, size_bytes: None, max_bytes: max as u64 }
        }
        other => invalid("message", other),
    }
}

pub(crate) struct Input<S = OwnedReadHalf> {
    pub(crate) socket: S,
    pub(crate) buffer: BytesMut,
    pub(crate) decoder: Decoder,
}

pub(crate) struct Output {
    pub(crate) socket: OwnedWriteHalf,
    pub(crate) buffer: BytesMut,
    broker: Broker,
}

impl Drop for Output {
    fn drop(&mut self) {
        mq_port::reset_if_stuck(&self.broker, self.socket.as_ref());
    }
}

pub(crate) fn split(broker: &Broker, socket: TcpStream) -> (Input, Output) {
    let (read, write) = socket.into_split();
    (
        Input { socket: read, buffer: BytesMut::new(), decoder: Decoder::default() },
        Output { socket: write, buffer: BytesMut::new(), broker: broker.clone() },
    )
}

impl Input {
    /// The next command or small message. Nothing is lost if the future is dropped.
    pub(crate) async fn next(&mut self) -> Result<Traffic, End> {
        loop {
            if let Some(traffic) = self.decoder.decode(&mut self.buffer, COMMAND_BYTES_MAX)? {
                return Ok(traffic);
            }
            self.buffer.reserve(COMMAND_READ_BYTES);
            if self.socket.read_buf(&mut self.buffer).await? == 0 {
                return Err(End::Closed);
            }
        }
    }
}

impl Output {
    /// Sends the buffer, and frees it. Nothing is lost if the future is dropped.
    pub(crate) async fn flush(&mut self) -> Result<(), End> {
        self.socket.write_all_buf(&mut self.buffer).await?;
        self.buffer = BytesMut::new();
        Ok(())
    }

    /// Queues the answer to a PING, unless other bytes wait: any traffic shows that mq is alive.
    pub(crate) fn pong(&mut self, ping: &[u8]) {
        let context = ping.get(2..).unwrap_or_default();
        if self.buffer.is_empty() {
            put_command(&mut self.buffer, b"PONG", &context[..context.len().min(PING_CONTEXT_BYTES_MAX)]);
        }
    }
}
