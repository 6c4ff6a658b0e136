//! A client's stream for a reader and a writer. Unlike the halves of `tokio::io::split`, it keeps the socket accessible.

use crate::closing::reset_if_stuck;
use futures::FutureExt;
use mq_broker::Broker;
use mq_broker::memory::{self, ClientSocket};
use mq_broker::tls::{self, Stream};
use parking_lot::Mutex;
use std::io;
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll};
use tokio::io::{AsyncRead, AsyncWrite, Interest, ReadBuf};
use tokio::net::TcpStream;
use tokio::task::coop::unconstrained;

/// A handle of a stream, which is closed with its last handle. One task may read at a time, and one may write.
#[derive(Clone)]
pub struct SharedStream(Arc<Shared>);

/// Observes a stream without keeping it open.
#[derive(Debug)]
pub(crate) struct StreamWatch(Weak<Shared>);

struct Shared {
    stream: Mutex<Stream>,
    broker: Broker,
}

impl Drop for Shared {
    fn drop(&mut self) {
        reset_if_stuck(&self.broker, tls::socket_of(self.stream.get_mut()));
    }
}

impl ClientSocket for Shared {
    fn unread_bytes(&self) -> Option<usize> {
        memory::unread_bytes(tls::socket_of(&self.stream.lock()))
    }
}

impl SharedStream {
    /// The first handle of the stream of one of this broker's clients.
    pub fn new(broker: &Broker, stream: Stream) -> SharedStream {
        let shared = Arc::new(Shared { stream: Mutex::new(stream), broker: broker.clone() });
        broker.memory().watch_socket(&shared);
        SharedStream(shared)
    }

    pub(crate) fn with_socket<T>(&self, work: impl FnOnce(&TcpStream) -> T) -> T {
        work(tls::socket_of(&self.0.stream.lock()))
    }

    pub(crate) fn watch(&self) -> StreamWatch {
        StreamWatch(Arc::downgrade(&self.0))
    }
}

impl StreamWatch {
    /// Whether the client has closed or reset the connection, even if some of its bytes are still unread.
    pub(crate) fn is_closed(&self) -> bool {
        let Some(shared) = self.0.upgrade() else { return true };
        let stream = shared.stream.lock();
        let readiness = unconstrained(tls::socket_of(&stream).ready(Interest::READABLE)).now_or_never();
        matches!(readiness, Some(Ok(ready)) if ready.is_read_closed())
    }
}

impl AsyncRead for SharedStream {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.0.stream.lock()).poll_read(context, buffer)
    }
}

impl AsyncWrite for SharedStream {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut *self.0.stream.lock()).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut *self.0.stream.lock()).poll_write_vectored(context, bytes)
    }

    fn is_write_vectored(&self) -> bool {
        self.0.stream.lock().is_write_vectored()
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.0.stream.lock()).poll_flush(context)
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.0.stream.lock()).poll_shutdown(context)
    }
}
