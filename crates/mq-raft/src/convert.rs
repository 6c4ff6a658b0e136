//! Conversion of entries and messages to the `raft` crate's types and back. Payload bytes are shared, not copied.
//!
//! The `raft` crate's entries have no fields for kind, offset and time. These are in the entry's `context`:
//!
//! ```text
//!   kind u8 | appended_at_ms i64 LE | data: the batch's 21 prefix bytes, which hold its base offset
//!                                   | else: base_offset u64 LE
//! ```
//!
//! Entries that the `raft` crate makes itself (a new leader's no-op, leaving a joint configuration) have an empty
//! context. Their offset and time are those of the log's end before them.

use bytes::{Bytes, BytesMut};
use mq_types::batch::PREFIX_BYTES;
use mq_types::message::MessageKind;
use mq_types::persist::{InstallSnapshot, Membership, TrimPoint};
use mq_types::{Batch, Body, Entry, EntryKind, EntryMeta, Index, Message, Offset, QuorumId, ReplicaId, Term};
use raft::eraftpb::{self, EntryType, MessageType};

/// The size of the part of the context that every kind has.
const HEAD_BYTES: usize = 1 + 8;
/// The bit of the kind that carries [`Batch::is_detached`]. Without it, a cache would copy the batch again.
const DETACHED: u8 = 1 << 7;

/// The end of a log: where the next entry must continue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct LogEnd {
    /// The offset that the next record will have.
    pub(crate) next_offset: Offset,
    /// When the last entry was appended, in ms since the Unix epoch; 0 if unknown.
    pub(crate) last_appended_at_ms: i64,
}

impl LogEnd {
    /// The end of a log whose last entry is this one.
    pub(crate) fn after(meta: &EntryMeta) -> LogEnd {
        LogEnd { next_offset: meta.end_offset(), last_appended_at_ms: meta.appended_at_ms }
    }

    /// The end of an empty log that begins here.
    pub(crate) fn before(start: &TrimPoint) -> LogEnd {
        LogEnd { next_offset: start.base_offset, last_appended_at_ms: start.prev_appended_at_ms }
    }
}

/// Converts an entry to the `raft` crate's type.
pub(crate) fn entry_to_raft(entry: &Entry) -> eraftpb::Entry {
    let data = match &entry.body {
        Body::Data(batch) => batch.rest().clone(),
        Body::NoOp => Bytes::new(),
        Body::Membership(bytes) | Body::Control(bytes) | Body::Command(bytes) => bytes.clone(),
    };
    eraftpb::Entry {
        entry_type: entry_type(entry.body.kind()),
        term: entry.term.0,
        index: entry.index.0,
        data,
        context: context(entry),
        ..Default::default()
    }
}

/// The `raft` crate's entry type for this kind.
pub(crate) fn entry_type(kind: EntryKind) -> EntryType {
    match kind {
        EntryKind::Membership => EntryType::EntryConfChangeV2,
        EntryKind::Data | EntryKind::NoOp | EntryKind::Control | EntryKind::Command => EntryType::EntryNormal,
    }
}

fn context(entry: &Entry) -> Bytes {
    let mut context = BytesMut::with_capacity(HEAD_BYTES + PREFIX_BYTES);
    let flag = if matches!(&entry.body, Body::Data(batch) if batch.is_detached()) { DETACHED } else { 0 };
    context.extend_from_slice(&[entry.body.kind() as u8 | flag]);
    context.extend_from_slice(&entry.appended_at_ms.to_le_bytes());
    match &entry.body {
        Body::Data(batch) => {
            assert_eq!(
                batch.base_offset(),
                entry.base_offset,
                "the batch of entry {} has another base offset",
                entry.index
            );
            context.extend_from_slice(batch.prefix());
        }
        _ => context.extend_from_slice(&entry.base_offset.0.to_le_bytes()),
    }
    context.freeze()
}

/// Converts an entry back. `None` if the `raft` crate made the entry: see [`entry_made_by_raft`].
pub(crate) fn entry_from_raft(entry: &eraftpb::Entry) -> Option<Entry> {
    if entry.context.is_empty() {
        return None;
    }
    assert!(entry.context.len() > HEAD_BYTES, "entry {} has an unknown context", entry.index);
    let kind = EntryKind::from_u8(entry.context[0] & !DETACHED).expect("`entry_to_raft` wrote the context");
    let (head, rest) = entry.context.split_at(HEAD_BYTES);
    let appended_at_ms = i64::from_le_bytes(head[1..].try_into().expect("8 bytes"));
    let data = entry.data.clone();
    let (base_offset, body) = if kind == EntryKind::Data {
        let prefix = rest.try_into().expect("`entry_to_raft` wrote the context");
        let batch = Batch::from_parts(prefix, data).expect("`entry_to_raft` took a valid batch apart");
        let batch = if head[0] & DETACHED != 0 { batch.assume_detached() } else { batch };
        (batch.base_offset(), Body::Data(batch))
    } else {
        let base_offset = Offset(u64::from_le_bytes(rest.try_into().expect("8 bytes")));
        let body = match kind {
            EntryKind::Membership => Body::Membership(data),
            EntryKind::Control => Body::Control(data),
            EntryKind::Command => Body::Command(data),
            EntryKind::NoOp | EntryKind::Data => Body::NoOp,
        };
        (base_offset, body)
    };
    Some(Entry { index: Index(entry.index), term: Term(entry.term), base_offset, appended_at_ms, body })
}

/// Completes an entry that the `raft` crate made. The entry has no records and takes the time of the entry before it.
pub(crate) fn entry_made_by_raft(entry: &eraftpb::Entry, log_end: LogEnd) -> Entry {
    assert!(
        entry.context.is_empty() && entry.data.is_empty(),
        "entry {} was not made by the `raft` crate",
        entry.index
    );
    let body = match entry.get_entry_type() {
        EntryType::EntryNormal => Body::NoOp,
        EntryType::EntryConfChange | EntryType::EntryConfChangeV2 => Body::Membership(Bytes::new()),
    };
    Entry {
        index: Index(entry.index),
        term: Term(entry.term),
        base_offset: log_end.next_offset,
        appended_at_ms: log_end.last_appended_at_ms,
        body,
    }
}

/// Converts members to the `raft` crate's type.
pub(crate) fn membership_to_raft(membership: &Membership) -> eraftpb::ConfState {
    let numbers = |ids: &[ReplicaId]| ids.iter().map(|id| id.0).collect();
    eraftpb::ConfState {
        voters: numbers(&membership.voters),
        learners: numbers(&membership.learners),
        voters_outgoing: numbers(&membership.voters_outgoing),
        learners_next: numbers(&membership.learners_next),
        auto_leave: membership.auto_leave,
        ..Default::default()
    }
}

/// Converts members back, as of the membership entry at `conf_index`. The ids are sorted, because the `raft` crate
/// returns them in any order and replicas compare their members.
pub(crate) fn membership_from_raft(conf_state: &eraftpb::ConfState, conf_index: Index) -> Membership {
    let replicas = |numbers: &[u64]| {
        let mut replicas: Vec<ReplicaId> = numbers.iter().copied().map(ReplicaId).collect();
        replicas.sort_unstable();
        replicas
    };
    Membership {
        conf_index,
        voters: replicas(&conf_state.voters),
        learners: replicas(&conf_state.learners),
        voters_outgoing: replicas(&conf_state.voters_outgoing),
        learners_next: replicas(&conf_state.learners_next),
        auto_leave: conf_state.auto_leave,
    }
}

/// Converts an install snapshot to the `raft` crate's type: index, term and members, without the image.
pub(crate) fn snapshot_to_raft(snapshot: &InstallSnapshot) -> eraftpb::Snapshot {
    let metadata = eraftpb::SnapshotMetadata {
        conf_state: Some(membership_to_raft(&snapshot.membership)).into(),
        index: snapshot.start.prev_index.0,
        term: snapshot.start.prev_term.0,
        ..Default::default()
    };
    eraftpb::Snapshot { metadata: Some(metadata).into(), ..Default::default() }
}

/// Converts a node id of the `raft` crate, where 0 means none.
pub(crate) fn replica(number: u64) -> Option<ReplicaId> {
    (number != raft::INVALID_ID).then_some(ReplicaId(number))
}

fn message_type(kind: MessageKind) -> MessageType {
    match kind {
        MessageKind::Append => MessageType::MsgAppend,
        MessageKind::AppendResponse => MessageType::MsgAppendResponse,
        MessageKind::Heartbeat => MessageType::MsgHeartbeat,
        MessageKind::HeartbeatResponse => MessageType::MsgHeartbeatResponse,
        MessageKind::PreVote => MessageType::MsgRequestPreVote,
        MessageKind::PreVoteResponse => MessageType::MsgRequestPreVoteResponse,
        MessageKind::Vote => MessageType::MsgRequestVote,
        MessageKind::VoteResponse => MessageType::MsgRequestVoteResponse,
        MessageKind::TimeoutNow => MessageType::MsgTimeoutNow,
        MessageKind::ReadIndex => MessageType::MsgReadIndex,
        MessageKind::ReadIndexResponse => MessageType::MsgReadIndexResp,
        MessageKind::Snapshot => MessageType::MsgSnapshot,
    }
}

fn message_kind(kind: MessageType) -> MessageKind {
    match kind {
        MessageType::MsgAppend => MessageKind::Append,
        MessageType::MsgAppendResponse => MessageKind::AppendResponse,
        MessageType::MsgHeartbeat => MessageKind::Heartbeat,
        MessageType::MsgHeartbeatResponse => MessageKind::HeartbeatResponse,
        MessageType::MsgRequestPreVote => MessageKind::PreVote,
        MessageType::MsgRequestPreVoteResponse => MessageKind::PreVoteResponse,
        MessageType::MsgRequestVote => MessageKind::Vote,
        MessageType::MsgRequestVoteResponse => MessageKind::VoteResponse,
        MessageType::MsgTimeoutNow => MessageKind::TimeoutNow,
        MessageType::MsgReadIndex => MessageKind::ReadIndex,
        MessageType::MsgReadIndexResp => MessageKind::ReadIndexResponse,
        MessageType::MsgSnapshot => MessageKind::Snapshot,
        local => panic!("{local:?} never leaves a member: proposals are not forwarded"),
    }
}

/// Converts a message to the `raft` crate's type, which carries the context of a read index as an entry.
pub(crate) fn message_to_raft(message: Message) -> eraftpb::Message {
    let mut entries: Vec<eraftpb::Entry> = message.entries.iter().map(entry_to_raft).collect();
    let mut context = message.context;
    if matches!(message.kind, MessageKind::ReadIndex | MessageKind::ReadIndexResponse) {
        entries = vec![eraftpb::Entry { data: std::mem::take(&mut context), ..Default::default() }];
    }
    eraftpb::Message {
        msg_type: message_type(message.kind),
        to: message.to.0,
        from: message.from.0,
        term: message.term.0,
        log_term: message.log_term.0,
        index: message.index.0,
        entries: entries.into(),
        commit: message.commit.0,
        commit_term: message.commit_term.0,
        reject: message.reject,
        reject_hint: message.reject_hint.0,
        context,
        priority: message.priority,
        snapshot: message.snapshot.as_deref().map(snapshot_to_raft).into(),
        ..Default::default()
    }
}

/// Converts a message back. `complete` looks up an entry that the `raft` crate made; if the log has replaced that
/// entry meanwhile, the message is dropped, as a network might do. `offer` returns the install snapshot to send: the
/// log may have been trimmed since the `raft` crate built the message.
pub(crate) fn message_from_raft(
    quorum: QuorumId,
    mut message: eraftpb::Message,
    complete: impl Fn(&eraftpb::Entry) -> Option<Entry>,
    offer: impl Fn(ReplicaId) -> Option<InstallSnapshot>,
) -> Option<Message> {
    let kind = message_kind(message.get_msg_type());
    let mut context = std::mem::take(&mut message.context);
    let mut entries = Vec::new();
    let mut snapshot = None;
    match kind {
        MessageKind::Snapshot => snapshot = Some(Box::new(offer(ReplicaId(message.to))?)),
        MessageKind::ReadIndex | MessageKind::ReadIndexResponse => {
            context = message.entries.first().map(|entry| entry.data.clone()).unwrap_or_default();
        }
        _ => {
            entries.reserve_exact(message.entries.len());
            for entry in message.entries.iter() {
                entries.push(entry_from_raft(entry).or_else(|| complete(entry))?);
            }
        }
    }
    Some(Message {
        quorum,
        from: ReplicaId(message.from),
        to: ReplicaId(message.to),
        kind,
        term: Term(message.term),
        index: Index(message.index),
        log_term: Term(message.log_term),
        commit: Index(message.commit),
        commit_term: Term(message.commit_term),
        entries,
        reject: message.reject,
        reject_hint: Index(message.reject_hint),
        context,
        priority: message.priority,
        compaction: Default::default(),
        snapshot,
    })
}
