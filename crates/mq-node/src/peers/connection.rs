//! A TCP connection between two brokers, which carries frames.

use bytes::{BufMut, Bytes};
use mq_peer::{DecodeError, Evidence, Frame, HANDSHAKE_BYTES_MAX, HEADER_BYTES, Header, Transcript, wire};
use mq_tls::{Stream, Trust};
use socket2::{SockRef, TcpKeepalive};
use std::io::{self, IoSlice};
use std::os::fd::AsFd;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader, ReadHalf, WriteHalf};
use tokio::net::tcp::{OwnedReadHalf, OwnedWriteHalf};
use tokio_util::either::Either;

/// The kernel ends a connection whose data is not acknowledged for this long. Pings do not notice when only a bulk or a
/// forward connection is cut, as by a firewall that has forgotten it.
const UNACKNOWLEDGED_MAX: Duration = Duration::from_secs(20);
/// After how long the kernel probes an idle connection.
const KEEPALIVE: Duration = Duration::from_secs(5);
/// The most that is allocated for a frame on the word of its header. Beyond that the buffer grows with what arrives.
const ALLOCATED_AHEAD_BYTES_MAX: usize = 4 << 20;

/// Why a connection to a peer could not be made, or has ended.
#[derive(Debug, thiserror::Error)]
pub(crate) enum PeerError {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error("the connection was closed")]
    Closed,
    #[error("no answer for {} s", .0.as_secs())]
    Silent(Duration),
    #[error("small packets get through but large ones do not, which suggests a wrong MTU")]
    LargePacketsLost,
    #[error("what arrived is damaged or not from a broker: {0}")]
    Decode(#[from] DecodeError),
    #[error("the other side speaks gRPC or HTTP; clients use grpc.listen, and brokers peer.listen")]
    Http,
    #[error("the other side speaks TLS, and this broker has no tls.dir")]
    UnexpectedTls,
    #[error("TLS has failed: {0}; all brokers need a tls.dir, with certificates of the same CA")]
    Tls(io::Error),
    /// The other side has not shown that it is the broker that it claims to be.
    #[error("{0}")]
    NotCertified(String),
    #[error("{0}, so a new handshake is needed")]
    TrustEnded(&'static str),
    /// This broker refuses the other one.
    #[error(transparent)]
    NotAdmitted(#[from] mq_peer::Refusal),
    /// The other broker refuses this one.
    #[error("{}", .0.message.escape_debug())]
    Refused(wire::Refusal),
    #[error("an unexpected broker is at that address, with id {0}")]
    Unexpected(mq_types::BrokerId),
}

impl PeerError {
    /// Whether this broker has turned the other side away, as opposed to a connection that has merely ended.
    pub(super) fn is_refusal(&self) -> bool {
        use PeerError::{Decode, Http, NotAdmitted, NotCertified, Tls, UnexpectedTls};
        matches!(self, Decode(_) | Http | UnexpectedTls | Tls(_) | NotCertified(_) | NotAdmitted(_))
    }
}

/// Both halves of a connection.
pub(crate) struct Connection {
    pub(crate) reader: FrameReader,
    pub(crate) writer: FrameWriter,
}

/// The receiving half. If a read is cancelled, nothing more can be read.
pub(crate) struct FrameReader {
    stream: BufReader<Either<OwnedReadHalf, ReadHalf<Stream>>>,
    /// Checked at each frame. An idle link ends too: its control connection carries pings, and takes the others along.
    pub(super) trust: Option<Trust>,
    /// What the other side has proved in the handshake.
    pub(super) evidence: Evidence,
}

/// The sending half. If a write is cancelled, nothing more can be written.
pub(crate) enum FrameWriter {
    Plain(Arc<OwnedWriteHalf>),
    Tls(WriteHalf<Stream>),
}

impl Connection {
    pub(crate) fn new(stream: Stream) -> io::Result<Connection> {
        let socket = SockRef::from(mq_tls::socket_of(&stream));
        socket.set_tcp_nodelay(true)?;
        socket.set_tcp_keepalive(&TcpKeepalive::new().with_time(KEEPALIVE).with_interval(KEEPALIVE))?;
        mq_platform::platform().set_unacknowledged_timeout(socket.as_fd(), UNACKNOWLEDGED_MAX)?;
        let (reader, writer) = if let Either::Left(plain) = stream {
            let (reader, writer) = plain.into_split();
            (Either::Left(reader), FrameWriter::Plain(Arc::new(writer)))
        } else {
            let (reader, writer) = tokio::io::split(stream);
            (Either::Right(reader), FrameWriter::Tls(writer))
        };
        let reader = FrameReader { stream: BufReader::new(reader), trust: None, evidence: Evidence::None };
        Ok(Connection { reader, writer })
    }
}

impl FrameReader {
    /// Reads the next frame, which may have `bytes_max` after its header.
    pub(crate) async fn read<Head: prost::Message + Default>(
        &mut self,
        bytes_max: usize,
    ) -> Result<Frame<Head>, PeerError> {
        let (header, body) = self.read_body(bytes_max).await?;
        Ok(Frame::decode(header, body)?)
    }

    /// Reads a frame of the handshake, and adds it to the transcript.
    pub(super) async fn read_handshake<Head: prost::Message + Default>(
        &mut self,
        transcript: &mut Transcript,
    ) -> Result<Head, PeerError> {
        let (header, body) = self.read_body(HANDSHAKE_BYTES_MAX).await?;
        transcript.add(&body);
        Ok(Frame::decode(header, body)?.head)
    }

    async fn read_body(&mut self, bytes_max: usize) -> Result<(Header, Bytes), PeerError> {
        let mut header = [0; HEADER_BYTES];
        self.stream.read_exact(&mut header).await.map_err(read_error)?;
        let header = Header::decode(&header, bytes_max).map_err(|error| match header {
            _ if is_http(&header) => PeerError::Http,
            _ if mq_tls::begins_like_tls(&header) => PeerError::UnexpectedTls,
            _ => error.into(),
        })?;
        let mut body = Vec::with_capacity(header.body_bytes().min(ALLOCATED_AHEAD_BYTES_MAX));
        while let missing_bytes @ 1.. = header.body_bytes() - body.len() {
            if self.stream.read_buf(&mut (&mut body).limit(missing_bytes)).await.map_err(read_error)? == 0 {
                return Err(PeerError::Closed);
            }
        }
        self.trust.as_ref().map_or(Ok(()), Trust::check).map_err(PeerError::TrustEnded)?;
        Ok((header, body.into()))
    }

    /// Waits for the end of a connection on which the peer has nothing to send.
    pub(crate) async fn closed(&mut self) -> PeerError {
        self.stream.fill_buf().await.map_or_else(read_error, |_| PeerError::Closed)
    }
}

impl FrameWriter {
    /// Sends the parts of one or more frames ([`Frame::encode`]).
    pub(crate) async fn write(&mut self, parts: &[Bytes]) -> Result<(), PeerError> {
        let mut slices: Vec<IoSlice<'_>> = parts.iter().map(|part| IoSlice::new(part)).collect();
        let mut rest = &mut slices[..];
        while !rest.is_empty() {
            let written_bytes = match self {
                FrameWriter::Plain(socket) => {
                    socket.writable().await.and_then(|()| socket.try_write_vectored(rest))
                }
                FrameWriter::Tls(stream) => stream.write_vectored(rest).await,
            };
            match written_bytes {
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {}
                written_bytes => IoSlice::advance_slices(&mut rest, written_bytes?),
            }
        }
        if let FrameWriter::Tls(stream) = self {
            stream.flush().await?;
        }
        tokio::task::consume_budget().await; // a busy lane must not keep its task from the pings
        Ok(())
    }

    /// The socket, for others to write whole frames to while this writer does not. With TLS there is none.
    pub(super) fn socket(&self) -> Weak<OwnedWriteHalf> {
        match self {
            FrameWriter::Plain(socket) => Arc::downgrade(socket),
            FrameWriter::Tls(_) => Weak::new(),
        }
    }
}

fn read_error(error: io::Error) -> PeerError {
    match error.kind() {
        io::ErrorKind::UnexpectedEof => PeerError::Closed,
        io::ErrorKind::InvalidData => PeerError::Tls(error),
        _ => error.into(),
    }
}

/// Fails if `work` takes longer than a peer may be silent.
pub(super) async fn in_time<T>(
    silence_max: Duration,
    work: impl Future<Output = Result<T, PeerError>>,
) -> Result<T, PeerError> {
    tokio::time::timeout(silence_max, work).await.unwrap_or(Err(PeerError::Silent(silence_max)))
}

/// Whether a client or a server of HTTP would begin like this. Ports are easily mixed up.
fn is_http(bytes: &[u8]) -> bool {
    let is_http2_settings = matches!(bytes, [0, 0, _, 4, 0, 0, 0, 0, 0, ..]);
    is_http2_settings || [b"PRI ", b"GET ", b"POST", b"HTTP"].iter().any(|start| bytes.starts_with(*start))
}
