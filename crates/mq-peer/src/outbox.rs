//! The outbox: messages that wait to be sent to one peer.
//!
//! Adding a message never waits, so a slow peer cannot hold up a shard. What does not fit is dropped, and Raft repeats
//! it. Appends have a lane of their own: otherwise heartbeats would wait behind them, and followers would campaign.

use crate::Packet;
use mq_engine::{PeerMessage, StateContent, StateMessage};
use mq_types::message::MessageKind;
use mq_types::{Entry, QuorumId};
use std::collections::{BTreeSet, VecDeque};

/// One of the two connections that carry messages to a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lane {
    /// Votes, heartbeats, responses and commands.
    Control,
    /// Appends, install snapshots, and entries or a state for a damaged replica.
    Bulk,
}

impl Lane {
    /// Both lanes.
    pub const ALL: [Lane; 2] = [Lane::Control, Lane::Bulk];

    /// The lane of a message. Appends without entries are bulk too: one that overtook the others would be rejected.
    pub fn of(message: &PeerMessage) -> Lane {
        match message {
            PeerMessage::Raft(raft) if matches!(raft.kind, MessageKind::Append | MessageKind::Snapshot) => {
                Lane::Bulk
            }
            PeerMessage::EntryReply(reply) if reply.entries.is_ok() => Lane::Bulk,
            PeerMessage::State(StateMessage { content: StateContent::Offer(_), .. }) => Lane::Bulk,
            _ => Lane::Control,
        }
    }
}

/// The limits of an outbox, counted by [`size_bytes`]. Each may be exceeded by one message, so that a message of any
/// size can be sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct OutboxLimits {
    /// What may wait in the control lane. Default 8 MiB.
    pub control_bytes_max: usize,
    /// What may wait in the bulk lane. Default 64 MiB.
    pub bulk_bytes_max: usize,
    /// What goes into one packet. Default 512 KiB.
    pub packet_bytes_max: usize,
}

impl Default for OutboxLimits {
    fn default() -> OutboxLimits {
        OutboxLimits { control_bytes_max: 8 << 20, bulk_bytes_max: 64 << 20, packet_bytes_max: 512 << 10 }
    }
}

/// The messages that wait for one peer.
#[derive(Debug, Default)]
pub struct Outbox {
    limits: OutboxLimits,
    queues: [Queue; 2],
    /// The quorums that have used the bulk lane since the connection was last lost.
    appending: BTreeSet<QuorumId>,
    dropped_count: u64,
}

#[derive(Debug, Default)]
struct Queue {
    messages: VecDeque<PeerMessage>,
    size_bytes: usize,
}

impl Outbox {
    /// An empty outbox.
    pub fn new(limits: OutboxLimits) -> Outbox {
        Outbox { limits, ..Outbox::default() }
    }

    /// Adds a message, or drops it if its lane is full. Returns the quorum if an append or a snapshot was dropped.
    #[must_use = "the quorum's engine needs `Input::Unreachable`"]
    pub fn push(&mut self, message: PeerMessage) -> Option<QuorumId> {
        let lane = Lane::of(&message);
        let (bytes_max, appending) = match lane {
            Lane::Control => (self.limits.control_bytes_max, None),
            Lane::Bulk => (self.limits.bulk_bytes_max, Some(message.quorum())),
        };
        let queue = &mut self.queues[lane as usize];
        if queue.size_bytes >= bytes_max {
            self.dropped_count += 1;
            return appending;
        }
        self.appending.extend(appending);
        queue.size_bytes += size_bytes(&message);
        queue.messages.push_back(message);
        None
    }

    /// Takes the oldest messages of a lane; `None`: it is empty.
    pub fn pop(&mut self, lane: Lane) -> Option<Packet> {
        let queue = &mut self.queues[lane as usize];
        let (mut messages, mut taken_bytes) = (Vec::new(), 0);
        while taken_bytes < self.limits.packet_bytes_max
            && let Some(message) = queue.messages.pop_front()
        {
            taken_bytes += size_bytes(&message);
            messages.push(message);
        }
        queue.size_bytes -= taken_bytes;
        (!messages.is_empty()).then_some(Packet { messages, ping: None })
    }

    /// The connection has ended, or could not be made. Drops all that waits, and returns the quorums whose appends may
    /// not have arrived.
    #[must_use = "the quorums' engines need `Input::Unreachable`"]
    pub fn connection_lost(&mut self) -> BTreeSet<QuorumId> {
        self.queues = Default::default();
        std::mem::take(&mut self.appending)
    }

    /// What waits in a lane, in bytes.
    pub fn queued_bytes(&self, lane: Lane) -> usize {
        self.queues[lane as usize].size_bytes
    }

    /// How many messages were dropped because their lane was full.
    pub fn dropped_count(&self) -> u64 {
        self.dropped_count
    }
}

/// About how much memory a message takes.
pub fn size_bytes(message: &PeerMessage) -> usize {
    let of_entries = |entries: &[Entry]| -> usize {
        entries.iter().map(|entry| size_of::<Entry>() + entry.body.len_bytes()).sum()
    };
    let payload_bytes = match message {
        PeerMessage::Raft(raft) => {
            let image = raft.snapshot.as_ref().and_then(|snapshot| snapshot.image.as_ref());
            of_entries(&raft.entries) + image.map_or(0, bytes::Bytes::len)
        }
        PeerMessage::EntryReply(reply) => reply.entries.as_deref().map_or(0, of_entries),
        PeerMessage::State(StateMessage { content: StateContent::Offer(offer), .. }) => offer.data.len(),
        _ => 0,
    };
    size_of::<PeerMessage>() + payload_bytes
}
