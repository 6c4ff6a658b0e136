//! The beginning and the end of a client's connection, as HTTP's library does not handle them.

use crate::address_list::AddressLists;
use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::time::{Sleep, sleep};
use tokio_util::sync::CancellationToken;

/// How long a client may take to close its side of a connection after the broker has closed its own.
const LINGER_MAX: Duration = Duration::from_millis(500);
/// How much is read at once of what a client sends in vain.
const DISCARDED_BYTES: usize = 16 << 10;

/// A socket that notices when its client has sent the preface of HTTP/2. If neither that nor a request of HTTP/1 comes in
/// time, the connection is closed.
pub(crate) struct HandshakeStream<S> {
    stream: S,
    handshake_done: CancellationToken,
    /// Called once, when the connection turns out to be one of HTTP/2.
    on_preface: fn(&S),
    address_lists: AddressLists,
    /// Ends the wait for the client to close its side. `None`: this side is still open.
    linger: Option<Pin<Box<Sleep>>>,
}

impl<S> HandshakeStream<S> {
    pub(crate) fn new(
        stream: S,
        handshake_done: CancellationToken,
        on_preface: fn(&S),
    ) -> HandshakeStream<S> {
        HandshakeStream {
            stream,
            handshake_done,
            on_preface,
            address_lists: AddressLists::START,
            linger: None,
        }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for HandshakeStream<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        ready!(Pin::new(&mut self.stream).poll_read(context, buffer))?;
        let had_preface = self.address_lists.has_seen_preface();
        self.address_lists.shorten(&mut buffer.filled_mut()[before..]);
        if !had_preface && self.address_lists.has_seen_preface() {
            self.handshake_done.cancel();
            (self.on_preface)(&self.stream);
        }
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncWrite for HandshakeStream<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    /// Discards what the client still sends. Closing a socket with unread data resets the connection, and the client
    /// could miss its last responses.
    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let HandshakeStream { stream, linger, .. } = self.get_mut();
        if linger.is_none() {
            ready!(Pin::new(&mut *stream).poll_shutdown(context))?;
        }
        let linger = linger.get_or_insert_with(|| Box::pin(sleep(LINGER_MAX)));
        let mut discarded = [0; DISCARDED_BYTES];
        while linger.as_mut().poll(context).is_pending() {
            let mut buffer = ReadBuf::new(&mut discarded);
            ready!(Pin::new(&mut *stream).poll_read(context, &mut buffer))?;
            if buffer.filled().is_empty() {
                break;
            }
        }
        Poll::Ready(Ok(()))
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(context, bytes)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }
}

#[cfg(test)]
mod tests;
