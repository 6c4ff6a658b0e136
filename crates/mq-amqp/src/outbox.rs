//! What waits to be sent to a client. Putting something in never waits; all that has gathered goes out in one write.
//!
//! Messages come with their share of the response budget. All else is small, and the dispatcher stops reading when too
//! much of it waits.

use bytes::BytesMut;
use mq_amqp_wire::{Method, write_heartbeat, write_method};
use mq_port::{ResponsePermit, StatePermit};
use parking_lot::Mutex;
use std::io;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tokio::io::{AsyncWrite, AsyncWriteExt};
use tokio::sync::{Notify, OwnedSemaphorePermit};
use tokio::time::timeout;

/// How much of answers and confirms may wait for a client that does not read. As much again may be in a write.
const UNBUDGETED_BYTES_MAX: usize = 128 << 10;

/// What messages in the outbox hold until they are written.
pub(crate) struct Permits {
    pub(crate) _memory: ResponsePermit,
    /// When dropped, lets the consumer read its next records.
    pub(crate) _turn: Option<OwnedSemaphorePermit>,
}

/// The frames for one client.
#[derive(Default)]
pub(crate) struct Outbox {
    waiting: Mutex<Waiting>,
    filled: Notify,
    emptied: Notify,
    /// How many sets of messages are not in the socket yet.
    unwritten_count: AtomicUsize,
    written: Notify,
}

#[derive(Default)]
struct Waiting {
    bytes: BytesMut,
    permits: Vec<Permits>,
    /// The memory of the messages whose confirms have come while the outbox was full.
    confirmed: Option<StatePermit>,
    unbudgeted_bytes: usize,
    /// `None`: no heartbeats are sent.
    silence_max: Option<Duration>,
    is_finished: bool,
}

impl Waiting {
    fn append_unbudgeted(&mut self, write: impl FnOnce(&mut BytesMut)) {
        let before = self.bytes.len();
        write(&mut self.bytes);
        self.unbudgeted_bytes += self.bytes.len() - before;
    }
}

impl Outbox {
    pub(crate) fn send(&self, channel: u16, method: &Method) {
        self.send_bytes(|out| write_method(out, channel, method));
    }

    pub(crate) fn send_bytes(&self, write: impl FnOnce(&mut BytesMut)) {
        self.change(|waiting| waiting.append_unbudgeted(write));
    }

    /// Sends a confirm. Those of all open messages come although the dispatcher has stopped reading, so in a full outbox
    /// a confirm keeps the memory of its message.
    pub(crate) fn send_confirm(&self, channel: u16, confirm: &Method, memory: Option<StatePermit>) {
        self.change(|waiting| {
            waiting.append_unbudgeted(|out| write_method(out, channel, confirm));
            if let Some(memory) = memory.filter(|_| waiting.unbudgeted_bytes > UNBUDGETED_BYTES_MAX) {
                match &mut waiting.confirmed {
                    Some(confirmed) => confirmed.merge(memory),
                    None => waiting.confirmed = Some(memory),
                }
            }
        });
    }

    pub(crate) fn send_messages(&self, permits: Permits, write: impl FnOnce(&mut BytesMut)) {
        self.change(|waiting| {
            write(&mut waiting.bytes);
            waiting.permits.push(permits);
            self.unwritten_count.fetch_add(1, Ordering::SeqCst);
        });
    }

    /// From now on, a heartbeat is sent after this much silence.
    pub(crate) fn set_heartbeat(&self, silence: Option<Duration>) {
        self.change(|waiting| waiting.silence_max = silence);
    }

    /// The writer closes its side of the socket after what is waiting now.
    pub(crate) fn finish(&self) {
        self.change(|waiting| waiting.is_finished = true);
    }

    /// Drops what is waiting, so that others get its memory.
    pub(crate) fn discard(&self) {
        *self.waiting.lock() = Waiting::default();
    }

    pub(crate) fn is_full(&self) -> bool {
        self.waiting.lock().unbudgeted_bytes > UNBUDGETED_BYTES_MAX
    }

    pub(crate) async fn until_not_full(&self) {
        while self.is_full() {
            self.emptied.notified().await;
        }
    }

    /// Waits until the socket has taken all messages. After [`Outbox::discard`], that is never.
    pub(crate) async fn until_messages_are_written(&self) {
        loop {
            let written = self.written.notified();
            if self.unwritten_count.load(Ordering::SeqCst) == 0 {
                return;
            }
            written.await;
        }
    }

    /// Writes until the outbox is finished.
    pub(crate) async fn write_to(&self, mut socket: impl AsyncWrite + Unpin) -> io::Result<()> {
        loop {
            let Waiting { bytes, permits, confirmed, silence_max, is_finished, .. } = self.take();
            if !bytes.is_empty() {
                self.emptied.notify_one();
                socket.write_all(&bytes).await?;
                socket.flush().await?;
            }
            let written_count = permits.len();
            drop((bytes, permits, confirmed));
            if written_count > 0 {
                self.unwritten_count.fetch_sub(written_count, Ordering::SeqCst);
                self.written.notify_waiters();
            }
            if is_finished {
                return socket.shutdown().await;
            }
            match silence_max {
                None => self.filled.notified().await,
                Some(silence) => {
                    if timeout(silence, self.filled.notified()).await.is_err() {
                        self.send_bytes(write_heartbeat);
                    }
                }
            }
        }
    }

    fn take(&self) -> Waiting {
        let mut waiting = self.waiting.lock();
        let empty = Waiting { silence_max: waiting.silence_max, ..Waiting::default() };
        std::mem::replace(&mut waiting, empty)
    }

    fn change(&self, change: impl FnOnce(&mut Waiting)) {
        change(&mut self.waiting.lock());
        self.filled.notify_one();
    }
}
