//! Counts the *waiting* memory: what producers have sent and the broker has not stored yet, and their blocked connections.
//!
//! Only storing frees this memory, and the alarm forbids storing. A blocked connection is not read either, so it does not even
//! notice that its client has gone. An alarm that lasted as long as this memory would therefore never end, and `gauge`
//! leaves the memory out when it decides whether the alarm may end.
//!
//! An estimate that is too low can prolong the alarm. One that is too high lets other memory grow into the headroom, so sizes
//! that a client has only announced do not count, and neither do the send buffers of sockets.

use super::{Footprint, MemoryPool};
use futures::FutureExt;
use parking_lot::Mutex;
use std::os::fd::AsFd;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use tokio::io::Interest;
use tokio::net::TcpStream;
use tokio::net::tcp::OwnedReadHalf;
use tokio::task::coop::unconstrained;

/// The memory that an unread connection holds outside the pool: its tasks, its read buffer, and a small message.
const BLOCKED_CONNECTION_BYTES: usize = 48 << 10;

/// The socket of a client that may produce.
pub trait ClientSocket: Send + Sync {
    /// See [`unread_bytes`].
    fn unread_bytes(&self) -> Option<usize>;
}

impl ClientSocket for OwnedReadHalf {
    fn unread_bytes(&self) -> Option<usize> {
        unread_bytes(self.as_ref())
    }
}

/// The kernel's memory for the input that waits in this socket. `None`: neither input nor the end of the stream waits.
pub fn unread_bytes(socket: &TcpStream) -> Option<usize> {
    unconstrained(socket.ready(Interest::READABLE)).now_or_never()?.ok()?;
    Some(mq_platform::platform().receive_buffer_bytes(socket.as_fd()))
}

/// The waiting memory that is in no budget.
#[derive(Default)]
pub(super) struct Waiting {
    counted_bytes: AtomicUsize,
    /// Closed sockets are removed whenever the list would have to grow.
    sockets: Mutex<Vec<Weak<dyn ClientSocket>>>,
}

/// Memory that counts as waiting until it is released, or this is dropped.
pub struct WaitingMemory {
    waiting: Arc<Waiting>,
    size_bytes: usize,
}

impl WaitingMemory {
    /// Counts this many more bytes.
    pub fn grow(&mut self, more_bytes: usize) {
        self.size_bytes += more_bytes;
        self.waiting.counted_bytes.fetch_add(more_bytes, Ordering::Relaxed);
    }

    /// Stops counting this many of the bytes.
    pub fn release(&mut self, freed_bytes: usize) {
        self.size_bytes =
            self.size_bytes.checked_sub(freed_bytes).expect("no more is freed than was counted");
        self.waiting.counted_bytes.fetch_sub(freed_bytes, Ordering::Relaxed);
    }
}

impl Drop for WaitingMemory {
    fn drop(&mut self) {
        self.release(self.size_bytes);
    }
}

impl MemoryPool {
    /// Counts memory that only storing records frees, and that no permit of a request budget covers.
    pub fn count_waiting(&self, size_bytes: usize) -> WaitingMemory {
        let mut counted = WaitingMemory { waiting: Arc::clone(&self.waiting), size_bytes: 0 };
        counted.grow(size_bytes);
        counted
    }

    /// Counts a connection and its receive buffer as waiting whenever its socket has unread input.
    pub fn watch_socket(&self, socket: &Arc<impl ClientSocket + 'static>) {
        let mut sockets = self.waiting.sockets.lock();
        if sockets.len() == sockets.capacity() {
            sockets.retain(|socket| socket.strong_count() > 0);
            // Without room to spare, a list that is nearly full of open sockets would be searched for each new one.
            let open_count = sockets.len();
            sockets.reserve(open_count);
        }

        let socket = Arc::downgrade(socket);
        sockets.push(socket);
    }

    /// The waiting memory. This looks at every socket, so it is called only while memory is short.
    pub(super) fn measure_waiting(&self) -> Footprint {
        let counted_bytes = self.waiting.counted_bytes.load(Ordering::Relaxed);
        let mut heap_bytes = counted_bytes + self.input_bytes(counted_bytes > 0);
        let mut socket_bytes = 0;

        let sockets = self.waiting.sockets.lock().clone();
        for unread_bytes in sockets.iter().filter_map(|socket| socket.upgrade()?.unread_bytes()) {
            heap_bytes += BLOCKED_CONNECTION_BYTES;
            socket_bytes += unread_bytes;
        }
        Footprint { heap_bytes: heap_bytes as u64, socket_bytes: socket_bytes as u64 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::net::TcpListener;

    #[tokio::test]
    async fn a_connection_waits_only_while_its_socket_has_something_unread() {
        let memory = MemoryPool::default();
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port is free");
        let client =
            TcpStream::connect(listener.local_addr().expect("it is bound")).await.expect("it listens");
        let (input, _output) = listener.accept().await.expect("a client has connected").0.into_split();
        let input = Arc::new(input);
        memory.watch_socket(&input);
        input.try_read(&mut [0]).expect_err("a new connection counts as readable until it has been read");
        assert_eq!(memory.measure_waiting().heap_bytes, 0);

        drop(client);
        input.readable().await.expect("the end of the stream arrives");
        assert_eq!(memory.measure_waiting().heap_bytes, BLOCKED_CONNECTION_BYTES as u64);

        drop(input);
        assert_eq!(memory.measure_waiting().heap_bytes, 0);
    }
}
