//! Takes the messages for one peer from the shards to the sockets.
//!
//! Each lane has a task that writes. While that has nothing to do, a shard writes a small packet itself: waking the task
//! would take longer than the write, and that twice for every acknowledgement. With TLS the task writes everything.

use super::connection::{FrameWriter, PeerError};
use crate::memory::{MemoryLimit, shares};
use bytes::Bytes;
use mq_engine::PeerMessage;
use mq_peer::{Lane, Outbox, OutboxLimits, Packet, wire};
use mq_types::QuorumId;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::convert::Infallible;
use std::sync::Weak;
use std::time::Duration;
use tokio::net::tcp::OwnedWriteHalf;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

const PING_INTERVAL: Duration = Duration::from_millis(250);
/// The most that a shard writes itself. Its own disk waits meanwhile.
const DIRECT_BYTES_MAX: usize = 16 << 10;

/// The outbox for one peer, and who may write to its sockets.
pub(super) struct Sender {
    state: Mutex<State>,
    /// For each lane, notified when its task has something to write.
    filled: [Notify; 2],
}

struct State {
    outbox: Outbox,
    sockets: [Socket; 2],
}

#[derive(Default)]
enum Socket {
    /// The task is writing, or there is no connection.
    #[default]
    Taken,
    /// Everything is written, and the task waits.
    Idle(Weak<OwnedWriteHalf>),
    /// A shard has begun a frame. The task must write this rest before anything else.
    Begun(Bytes),
}

impl Sender {
    /// An outbox cannot wait for the pool, so it has a fixed part of the limit. The bulk lane's is the sum of the
    /// [`mq_engine::CatchUpLimits`].
    pub(super) fn new(memory: MemoryLimit) -> Sender {
        let usual = OutboxLimits::default();
        let outbox = Outbox::new(OutboxLimits {
            control_bytes_max: memory
                .fit(usual.control_bytes_max, shares::PEER_CONTROL_DIVISOR)
                .max(usual.packet_bytes_max),
            bulk_bytes_max: memory
                .fit(usual.bulk_bytes_max, shares::PEER_RECORDS_DIVISOR)
                .max(usual.packet_bytes_max),
            ..usual
        });
        Sender {
            state: Mutex::new(State { outbox, sockets: Default::default() }),
            filled: Default::default(),
        }
    }

    /// Sends or queues messages, without waiting. Returns the quorums whose appends were dropped.
    pub(super) fn push(&self, messages: Vec<PeerMessage>) -> Vec<QuorumId> {
        let State { outbox, sockets } = &mut *self.state.lock();
        let dropped = messages.into_iter().filter_map(|message| outbox.push(message)).collect();
        for (lane, socket) in Lane::ALL.into_iter().zip(sockets) {
            if let Socket::Idle(idle) = socket
                && let Some(idle) = idle.upgrade()
                && outbox.queued_bytes(lane) <= DIRECT_BYTES_MAX
                && let Some(packet) = outbox.pop(lane)
            {
                let frame = Bytes::from(packet.into_frame().encode().concat());
                // After an error the task tries too, and ends the connection.
                let written_bytes = idle.try_write(&frame).unwrap_or(0);
                if written_bytes < frame.len() {
                    *socket = Socket::Begun(frame.slice(written_bytes..));
                }
            }
            if outbox.queued_bytes(lane) > 0 || matches!(socket, Socket::Begun(_)) {
                self.filled[lane as usize].notify_one();
            }
        }
        dropped
    }

    /// Writes a lane to a new connection until that fails. `ping` is asked first, and then at regular intervals.
    pub(super) async fn run(
        &self,
        lane: Lane,
        writer: &mut FrameWriter,
        mut ping: impl FnMut() -> Option<wire::Ping>,
    ) -> Result<Infallible, PeerError> {
        let mut ping_at = Instant::now();
        loop {
            let mut due = None;
            if Instant::now() >= ping_at {
                (due, ping_at) = (ping(), Instant::now() + PING_INTERVAL);
            }
            match self.take(lane, due, writer) {
                Some(parts) => writer.write(&parts).await?,
                None => _ = timeout_at(ping_at, self.filled[lane as usize].notified()).await,
            }
        }
    }

    /// What the task writes next. `None`: nothing, and the shards may use the socket.
    fn take(&self, lane: Lane, ping: Option<wire::Ping>, writer: &FrameWriter) -> Option<Vec<Bytes>> {
        let mut state = self.state.lock();
        let messages = state.outbox.pop(lane).unwrap_or_default().messages;
        let socket = &mut state.sockets[lane as usize];
        let mut parts = match std::mem::take(socket) {
            Socket::Begun(rest) => vec![rest],
            _ if messages.is_empty() && ping.is_none() => {
                *socket = Socket::Idle(writer.socket());
                return None;
            }
            _ => Vec::new(),
        };
        drop(state);
        parts.extend(Packet { messages, ping }.into_frame().encode());
        Some(parts)
    }

    /// See [`Outbox::connection_lost`].
    pub(super) fn connection_lost(&self) -> BTreeSet<QuorumId> {
        let mut state = self.state.lock();
        state.sockets = Default::default();
        state.outbox.connection_lost()
    }

    /// The bytes that wait in each lane, and how many messages were dropped.
    pub(super) fn counts(&self) -> ([usize; 2], u64) {
        let outbox = &self.state.lock().outbox;
        (Lane::ALL.map(|lane| outbox.queued_bytes(lane)), outbox.dropped_count())
    }
}

#[cfg(test)]
mod tests;
