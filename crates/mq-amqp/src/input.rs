//! What has been read from a client's socket, and is not handled yet.

use crate::refusal::Ending;
use bytes::{Buf, BytesMut};
use mq_amqp_wire::{FRAME_OVERHEAD_BYTES, Frame, Method, PROTOCOL_HEADER, Payload};
use mq_broker::memory::{Budget, Permit};
use std::io;
use tokio::io::{AsyncRead, AsyncReadExt};

/// The room for a read. Most connections are quiet, and keep the small one.
const QUIET_READ_BYTES: usize = 4 << 10;
const BUSY_READ_BYTES: usize = 128 << 10;
/// Every connection may have a buffer of this size without a permit.
const UNCOUNTED_BYTES_MAX: usize = 16 << 10;
/// The largest frame before the size is agreed. Tokens make the largest ones.
pub const FIRST_FRAME_BYTES_MAX: u32 = 32 << 10;

/// The bytes from one client.
pub(crate) struct Input<R> {
    socket: R,
    buffer: BytesMut,
    /// For the next read. Grows while reads fill it, so that a short burst does not take the largest buffer.
    room_bytes: usize,
    /// Covers the buffer beyond [`UNCOUNTED_BYTES_MAX`].
    memory: Permit,
    /// The pool had no memory, so the buffer is just large enough for the incomplete frame, and is dropped with that frame.
    /// Waiting instead could deadlock, because the frame's message may hold a permit.
    is_for_one_frame: bool,
    pub(crate) frame_bytes_max: u32,
}

impl<R: AsyncRead + Unpin> Input<R> {
    pub(crate) fn new(socket: R, read_ahead: &Budget) -> Input<R> {
        Input {
            socket,
            buffer: BytesMut::new(),
            room_bytes: QUIET_READ_BYTES,
            memory: read_ahead.empty_permit(),
            is_for_one_frame: false,
            frame_bytes_max: FIRST_FRAME_BYTES_MAX,
        }
    }

    /// Reads once. Cancel-safe.
    pub(crate) async fn fill(&mut self) -> io::Result<()> {
        let needed_bytes = if self.is_for_one_frame { 1 } else { self.room_bytes };
        // Not `reserve`, which doubles the buffer beyond what one frame and one read need.
        if !self.buffer.try_reclaim(needed_bytes) {
            self.replace_buffer();
        }
        if self.socket.read_buf(&mut self.buffer).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        let is_filled = self.buffer.len() == self.buffer.capacity();
        let room_bytes = if is_filled { 4 * self.room_bytes } else { self.room_bytes / 2 };
        self.room_bytes = room_bytes.clamp(QUIET_READ_BYTES, BUSY_READ_BYTES);
        Ok(())
    }

    fn replace_buffer(&mut self) {
        // With room to spare, or a frame that arrives byte by byte would be copied for each.
        let mut size_bytes = self.buffer.len() + self.room_bytes + QUIET_READ_BYTES;
        let counted_bytes = size_bytes.saturating_sub(UNCOUNTED_BYTES_MAX);
        self.memory.shrink(counted_bytes);

        self.is_for_one_frame = !self.memory.try_grow(counted_bytes - self.memory.size_bytes());
        if self.is_for_one_frame {
            self.memory.shrink(0);
            size_bytes = self.next_frame_bytes().max(self.buffer.len()) + QUIET_READ_BYTES;
        }

        let mut replacement = BytesMut::with_capacity(size_bytes);
        replacement.extend_from_slice(&self.buffer);
        self.buffer = replacement;
    }

    /// The size of the frame at the front of the buffer, as far as it is known and allowed.
    fn next_frame_bytes(&self) -> usize {
        // The length follows the frame's type and channel.
        let payload_bytes = self.buffer.get(3..7).map_or(0, |mut length| length.get_u32());
        payload_bytes.min(self.frame_bytes_max) as usize + FRAME_OVERHEAD_BYTES
    }

    /// Gives back the memory of a burst that is over.
    pub(crate) fn shrink(&mut self) {
        if self.buffer.is_empty() {
            self.buffer = BytesMut::new();
            self.room_bytes = QUIET_READ_BYTES;
            self.memory.shrink(0);
        }
    }

    /// The next frame, if all of it has been read.
    pub(crate) fn take(&mut self) -> Result<Option<Frame>, Ending> {
        let frame = Frame::take(&mut self.buffer, self.frame_bytes_max)?;
        if frame.is_some() && self.is_for_one_frame {
            self.buffer = BytesMut::from(&self.buffer[..]);
            self.is_for_one_frame = false;
        }
        Ok(frame)
    }

    /// The first bytes of the connection.
    pub(crate) async fn protocol_header(&mut self) -> io::Result<[u8; 8]> {
        while self.buffer.len() < PROTOCOL_HEADER.len() {
            self.fill().await?;
        }
        Ok(self.buffer.get_u64().to_be_bytes())
    }

    /// Waits for the next frame that is no heartbeat.
    pub(crate) async fn next(&mut self) -> Result<Frame, Ending> {
        loop {
            match self.take()? {
                Some(Frame { payload: Payload::Heartbeat, .. }) => {}
                Some(frame) => return Ok(frame),
                None => self.fill().await?,
            }
        }
    }

    /// Discards frames until the client agrees to close the connection, or has closed it.
    pub(crate) async fn until_close_ok(&mut self) {
        loop {
            match self.next().await.map(|frame| frame.payload) {
                Ok(Payload::Method(Method::ConnectionCloseOk | Method::ConnectionClose { .. })) | Err(_) => {
                    return;
                }
                Ok(_) => {}
            }
        }
    }

    /// Discards bytes until the client closes its side.
    pub(crate) async fn until_closed(&mut self) {
        let _ = tokio::io::copy(&mut self.socket, &mut tokio::io::sink()).await;
    }
}
