//! Packets: messages of the engines on their way from one broker to another, and how they become a frame.

mod healing;
mod state;

use crate::wire::{self, RaftKind, message::Kind};
use crate::{DecodeError, Frame};
use mq_controller::Command;
use mq_engine::{PeerMessage, Pulse};
use mq_model::pressure::Pressure;
use mq_types::compaction::CompactionBounds;
use mq_types::message::MessageKind;
use mq_types::persist::{InstallSnapshot, Membership, TrimPoint};
use mq_types::{
    Batch, Body, BrokerId, DirectoryId, Entry, EntryKind, Index, Message, Offset, QuorumId, ReplicaId,
    ShardId, Term,
};

const KINDS: [(MessageKind, RaftKind); 12] = [
    (MessageKind::Append, RaftKind::Append),
    (MessageKind::AppendResponse, RaftKind::AppendResponse),
    (MessageKind::Heartbeat, RaftKind::Heartbeat),
    (MessageKind::HeartbeatResponse, RaftKind::HeartbeatResponse),
    (MessageKind::PreVote, RaftKind::PreVote),
    (MessageKind::PreVoteResponse, RaftKind::PreVoteResponse),
    (MessageKind::Vote, RaftKind::Vote),
    (MessageKind::VoteResponse, RaftKind::VoteResponse),
    (MessageKind::TimeoutNow, RaftKind::TimeoutNow),
    (MessageKind::ReadIndex, RaftKind::ReadIndex),
    (MessageKind::ReadIndexResponse, RaftKind::ReadIndexResponse),
    (MessageKind::Snapshot, RaftKind::Snapshot),
];

/// The content of one frame on a control or a bulk connection.
#[derive(Clone, Debug, Default)]
pub struct Packet {
    /// The messages, in the order in which they were sent.
    pub messages: Vec<PeerMessage>,
    /// A sign of life, which the receiver answers.
    pub ping: Option<wire::Ping>,
}

impl Packet {
    /// The frame that carries this packet.
    pub fn into_frame(self) -> Frame<wire::Packet> {
        let mut batches = Vec::new();
        let messages = self.messages.into_iter().map(|message| match message {
            PeerMessage::Raft(message) => Kind::Raft(encode_raft(message, &mut batches)),
            PeerMessage::Command(command) => Kind::Command(command.encode().into()),
            #[cfg(mq_next_level)]
            PeerMessage::Greeting(broker) => Kind::Greeting(broker.0),
            PeerMessage::Joined { replica, seed } => Kind::Joined(wire::Joined { replica: replica.0, seed }),
            PeerMessage::IdTaken { replica } => Kind::IdTaken(replica.0),
            PeerMessage::Pulse(pulse) => Kind::Pulse(encode_pulse(pulse)),
            PeerMessage::State(message) => Kind::State(state::encode(message)),
            PeerMessage::EntryRequest(request) => Kind::EntryRequest(healing::encode_request(request)),
            PeerMessage::EntryReply(reply) => Kind::EntryReply(healing::encode_reply(reply, &mut batches)),
        });
        let messages = messages.map(|kind| wire::Message { kind: Some(kind) }).collect();
        Frame { head: wire::Packet { messages, ping: self.ping }, batches }
    }

    /// Reads a frame that the broker `to` has received from `from`, whom the handshake has identified.
    ///
    /// # Errors
    /// A message is malformed, is meant for another broker, or is not the sender's to send.
    pub fn from_frame(
        frame: Frame<wire::Packet>,
        from: (BrokerId, DirectoryId),
        to: BrokerId,
    ) -> Result<Packet, DecodeError> {
        let mut batches = frame.batches.into_iter();
        let mut messages = Vec::with_capacity(frame.head.messages.len());
        for message in frame.head.messages {
            let message = match message.kind.ok_or(DecodeError::Invalid("the kind of a message"))? {
                Kind::Raft(message) => PeerMessage::Raft(decode_raft(message, &mut batches)?),
                Kind::Command(bytes) => PeerMessage::Command(
                    Command::decode(&bytes).map_err(|_| DecodeError::Invalid("a command"))?,
                ),
                #[cfg(mq_next_level)]
                Kind::Greeting(broker) => PeerMessage::Greeting(BrokerId(broker)),
                #[cfg(not(mq_next_level))]
                Kind::Greeting(_) => return Err(DecodeError::Invalid("the kind of a message")),
                Kind::EntryRequest(request) => PeerMessage::EntryRequest(healing::decode_request(request)),
                Kind::EntryReply(reply) => {
                    PeerMessage::EntryReply(healing::decode_reply(reply, &mut batches)?)
                }
                Kind::Pulse(pulse) => PeerMessage::Pulse(decode_pulse(pulse)?),
                Kind::State(message) => PeerMessage::State(state::decode(message)?),
                Kind::IdTaken(replica) => PeerMessage::IdTaken { replica: ReplicaId(replica) },
                Kind::Joined(wire::Joined { replica, seed }) => {
                    PeerMessage::Joined { replica: ReplicaId(replica), seed }
                }
            };
            if !is_between(&message, from, to) {
                return Err(DecodeError::Invalid("the sender or the receiver of a message"));
            }
            messages.push(message);
        }
        match batches.next() {
            Some(_) => Err(DecodeError::Invalid("the entry of a batch")),
            None => Ok(Packet { messages, ping: frame.head.ping }),
        }
    }
}

/// Whether a message names no other sender or receiver than these. A broker that could speak for another one could vote
/// twice.
fn is_between(message: &PeerMessage, from: (BrokerId, DirectoryId), to: BrokerId) -> bool {
    match message {
        PeerMessage::Raft(message) => (message.from.broker(), message.to.broker()) == (from.0, to),
        PeerMessage::Pulse(pulse) => pulse.broker == from.0,
        PeerMessage::State(message) => (message.from.broker(), message.to.broker()) == (from.0, to),
        PeerMessage::EntryRequest(request) => (request.from.broker(), request.to.broker()) == (from.0, to),
        PeerMessage::EntryReply(reply) => (reply.from.broker(), reply.to.broker()) == (from.0, to),
        #[cfg(mq_next_level)]
        PeerMessage::Greeting(broker) => *broker == from.0,
        PeerMessage::Joined { replica, .. } | PeerMessage::IdTaken { replica } => replica.broker() == to,
        PeerMessage::Command(command) => match command {
            Command::JoinBroker { broker, info, .. } | Command::RegisterBroker { broker, info } => {
                (*broker, info.directory) == from
            }
            Command::AcceptReplica { replica, directory, .. } => (replica.broker(), *directory) == from,
            Command::ReplicaHealthChanged { replica, .. }
            | Command::ReplicaHealed { replica, .. }
            | Command::ReplicaDeleted { replica, .. } => replica.broker() == from.0,
            _ => true,
        },
    }
}

fn encode_pulse(Pulse { broker, shard, shards, seed, is_fit, pressure }: Pulse) -> wire::Pulse {
    let pressure = pressure.bits();
    wire::Pulse { broker: broker.0, shard: shard.0.into(), shards: shards.into(), seed, is_fit, pressure }
}

fn decode_pulse(
    wire::Pulse { broker, shard, shards, seed, is_fit, pressure }: wire::Pulse,
) -> Result<Pulse, DecodeError> {
    match (u16::try_from(shard), u16::try_from(shards)) {
        (Ok(shard), Ok(shards)) if shard < shards => {
            let pressure = Pressure::from_bits(pressure);
            Ok(Pulse { broker: BrokerId(broker), shard: ShardId(shard), shards, seed, is_fit, pressure })
        }
        _ => Err(DecodeError::Invalid("the shard of a pulse")),
    }
}

fn encode_raft(message: Message, batches: &mut Vec<Batch>) -> wire::Raft {
    let (_, kind) = KINDS.into_iter().find(|(ours, _)| *ours == message.kind).expect("every kind is listed");
    wire::Raft {
        quorum: message.quorum.0,
        from: message.from.0,
        to: message.to.0,
        kind: kind.into(),
        term: message.term.0,
        index: message.index.0,
        log_term: message.log_term.0,
        commit: message.commit.0,
        commit_term: message.commit_term.0,
        entries: message.entries.into_iter().map(|entry| encode_entry(entry, batches)).collect(),
        reject: message.reject,
        reject_hint: message.reject_hint.0,
        context: message.context.into(),
        priority: message.priority,
        replicated: message.compaction.replicated.0,
        expired_below: message.compaction.expired_below.0,
        snapshot: message.snapshot.map(|snapshot| Box::new(encode_snapshot(*snapshot))),
    }
}

fn decode_raft(
    message: wire::Raft,
    batches: &mut impl Iterator<Item = Batch>,
) -> Result<Message, DecodeError> {
    let kind = KINDS.into_iter().find(|(_, sent)| i32::from(*sent) == message.kind);
    let entries = message.entries.into_iter().map(|entry| decode_entry(entry, batches));
    Ok(Message {
        quorum: QuorumId(message.quorum),
        from: ReplicaId(message.from),
        to: ReplicaId(message.to),
        kind: kind.ok_or(DecodeError::Invalid("the kind of a Raft message"))?.0,
        term: Term(message.term),
        index: Index(message.index),
        log_term: Term(message.log_term),
        commit: Index(message.commit),
        commit_term: Term(message.commit_term),
        entries: entries.collect::<Result<_, _>>()?,
        reject: message.reject,
        reject_hint: Index(message.reject_hint),
        context: message.context.into(),
        priority: message.priority,
        compaction: CompactionBounds {
            replicated: Index(message.replicated),
            expired_below: Offset(message.expired_below),
        },
        snapshot: message.snapshot.map(|snapshot| Box::new(decode_snapshot(*snapshot))),
    })
}

fn encode_entry(entry: Entry, batches: &mut Vec<Batch>) -> wire::Entry {
    let Entry { index, term, base_offset, appended_at_ms, body } = entry;
    let kind = body.kind() as u32;
    let payload = match body {
        Body::Data(batch) => {
            batches.push(batch);
            Vec::new()
        }
        Body::NoOp => Vec::new(),
        Body::Membership(bytes) | Body::Control(bytes) | Body::Command(bytes) => bytes.into(),
    };
    wire::Entry { index: index.0, term: term.0, base_offset: base_offset.0, appended_at_ms, kind, payload }
}

fn decode_entry(entry: wire::Entry, batches: &mut impl Iterator<Item = Batch>) -> Result<Entry, DecodeError> {
    let wire::Entry { index, term, base_offset, appended_at_ms, kind, payload } = entry;
    let kind = u8::try_from(kind).ok().and_then(EntryKind::from_u8);
    let body = match kind.ok_or(DecodeError::Invalid("the kind of an entry"))? {
        EntryKind::Data => Body::Data(batches.next().ok_or(DecodeError::Invalid("the batch of an entry"))?),
        EntryKind::NoOp => Body::NoOp,
        EntryKind::Membership => Body::Membership(payload.into()),
        EntryKind::Control => Body::Control(payload.into()),
        EntryKind::Command => Body::Command(payload.into()),
    };
    Ok(Entry {
        index: Index(index),
        term: Term(term),
        base_offset: Offset(base_offset),
        appended_at_ms,
        body,
    })
}

fn encode_snapshot(InstallSnapshot { start, membership, image }: InstallSnapshot) -> wire::InstallSnapshot {
    let ids = |replicas: Vec<ReplicaId>| replicas.into_iter().map(|replica| replica.0).collect();
    wire::InstallSnapshot {
        prev_index: start.prev_index.0,
        prev_term: start.prev_term.0,
        prev_appended_at_ms: start.prev_appended_at_ms,
        base_offset: start.base_offset.0,
        log_start: start.log_start.0,
        conf_index: membership.conf_index.0,
        voters: ids(membership.voters),
        learners: ids(membership.learners),
        voters_outgoing: ids(membership.voters_outgoing),
        learners_next: ids(membership.learners_next),
        auto_leave: membership.auto_leave,
        image: image.map(Into::into),
    }
}

fn decode_snapshot(snapshot: wire::InstallSnapshot) -> InstallSnapshot {
    let ids = |numbers: Vec<u64>| numbers.into_iter().map(ReplicaId).collect();
    InstallSnapshot {
        start: TrimPoint {
            prev_index: Index(snapshot.prev_index),
            prev_term: Term(snapshot.prev_term),
            prev_appended_at_ms: snapshot.prev_appended_at_ms,
            base_offset: Offset(snapshot.base_offset),
            log_start: Offset(snapshot.log_start),
        },
        membership: Membership {
            conf_index: Index(snapshot.conf_index),
            voters: ids(snapshot.voters),
            learners: ids(snapshot.learners),
            voters_outgoing: ids(snapshot.voters_outgoing),
            learners_next: ids(snapshot.learners_next),
            auto_leave: snapshot.auto_leave,
        },
        image: snapshot.image.map(Into::into),
    }
}
