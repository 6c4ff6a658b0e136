//! Describes events and effects: as text for a trace, and as numbers for the transcript's hash.

use crate::event_queue::{BrokerIndex, Event};
use mq_engine::{Effect, PeerMessage};
use mq_types::Message;
use mq_types::persist::ReplicaWrite;
use std::fmt::Write;

/// The numbers that identify an effect in the transcript.
pub(crate) fn effect_numbers(broker: BrokerIndex, effect: &Effect) -> [u64; 6] {
    let broker = broker as u64;
    match effect {
        Effect::Persist { number, write } => {
            let last = write.entries.last().map_or(0, |entry| entry.index.0);
            let term = write.vote.map_or(0, |vote| vote.term.0);
            [broker, write.quorum.0, number.0, last, write.commit.0, term]
        }
        Effect::Send { message: PeerMessage::Raft(message), .. } => message_numbers(broker, message),
        Effect::Send { message: PeerMessage::Command(_), .. } => [broker, 0, 0, 0, 0, 7],
        Effect::Send {
            message: PeerMessage::Joined { replica, .. } | PeerMessage::IdTaken { replica },
            ..
        } => [broker, replica.0, 0, 0, 0, 10],
        Effect::Send { message: PeerMessage::EntryRequest(request), .. } => {
            [broker, request.quorum.0, request.to.0, request.first_index.0, request.end_index.0, 15]
        }
        Effect::Send { message: PeerMessage::EntryReply(reply), .. } => {
            let count = reply.entries.as_ref().map_or(0, Vec::len);
            [broker, reply.quorum.0, reply.to.0, reply.first_index.0, count as u64, 16]
        }
        Effect::Send { message: PeerMessage::State(message), .. } => {
            [broker, message.quorum.0, message.to.0, 0, 0, 20]
        }
        Effect::Send { message: PeerMessage::Pulse(pulse), .. } => {
            [broker, pulse.shard.0.into(), 0, 0, 0, 21]
        }
        Effect::Verify { quorum, .. } => [broker, quorum.0, 0, 0, 0, 17],
        Effect::Heal(order) => [broker, order.quorum.0, order.segment.0, 0, 0, 18],
        Effect::Supply { quorum, entries, .. } => {
            [broker, quorum.0, entries.as_ref().map_or(0, Vec::len) as u64, 0, 0, 19]
        }
        Effect::ReadLog { quorum, read, from, until, .. } => [broker, quorum.0, read.0, from.0, until.0, 3],
        Effect::Publish { quorum, view } => {
            [broker, quorum.0, view.term.0, view.log_start.0, view.high_watermark.0, 4]
        }
        Effect::Reply { id, outcome } => [broker, id.0, u64::from(outcome.is_ok()), 0, 0, 5],
        Effect::Image(image) => [broker, image.revision.0, image.topics.len() as u64, 0, 0, 6],
        Effect::ReplicaDeleted { quorum } => [broker, quorum.0, 0, 0, 0, 8],
        Effect::Compact(order) => [broker, order.quorum.0, order.through.0, order.tombstones_below.0, 0, 12],
        Effect::HurryCompaction { quorum, .. } => [broker, quorum.0, 0, 0, 0, 33],
        Effect::Scan(scan) => {
            [broker, scan.quorum.0, scan.queue, scan.locations.start.0, scan.locations.end.0, 13]
        }
        Effect::Borrow(borrowing) => {
            [broker, borrowing.request.id.quorum, borrowing.request.wanted_count, 0, 0, 34]
        }
        Effect::Queues { quorum, summaries } => [broker, quorum.0, summaries.len() as u64, 0, 0, 14],
        Effect::AskGroups { quorum, settled_until } => [broker, quorum.0, settled_until.0, 0, 0, 32],
        Effect::Upload(order) => [broker, order.quorum.0, 0, 0, 0, 30],
        Effect::Inspect(order) => [broker, order.quorum.0, order.objects.len() as u64, 0, 0, 31],
        Effect::Event(_) => [broker, 0, 0, 0, 0, 9],
        Effect::NoteClock(note) => [broker, note.expected_ms as u64, note.shown_ms as u64, 0, 0, 11],
    }
}

fn message_numbers(broker: u64, message: &Message) -> [u64; 6] {
    let Message { quorum, to, kind, term, index, commit, .. } = message;
    [broker << 32 | *kind as u64, quorum.0, to.0, term.0, index.0, commit.0]
}

/// An effect as text.
pub(crate) fn effect_text(broker: BrokerIndex, effect: &Effect) -> String {
    let broker = broker + 1;
    match effect {
        Effect::Persist { number, write } => {
            format!("b{broker}   persist #{} {}", number.0, write_text(write))
        }
        Effect::Send { message, .. } => format!("b{broker}   send {}", message_text(message)),
        Effect::Publish { quorum, view } => format!(
            "b{broker}   publish q{quorum} term {} leader {:?} serving {} [{}, {}) {:?}",
            view.term,
            view.leader.map(|leader| leader.broker().0),
            view.serving,
            view.log_start,
            view.high_watermark,
            view.health
        ),
        Effect::Image(image) => format!("b{broker}   image of revision {}", image.revision),
        Effect::Event(event) => format!("b{broker}   event {event:?}"),
        other => format!("b{broker}   {other:?}"),
    }
}

/// A message as text.
pub(crate) fn message_text(message: &PeerMessage) -> String {
    let PeerMessage::Raft(message) = message else { return format!("{message:?}") };
    let Message { quorum, from, to, kind, term, index, log_term, commit, entries, reject, .. } = message;
    let (from, to) = (from.broker(), to.broker());
    let mut text =
        format!("q{quorum} b{from}>b{to} {kind:?} term {term} at {index}/{log_term} commit {commit}");
    if let (Some(first), Some(last)) = (entries.first(), entries.last()) {
        let _ = write!(text, " entries {}..={} of term {}", first.index, last.index, last.term);
    }
    if *reject {
        let _ = write!(text, " REJECT, hint {}", message.reject_hint);
    }
    text
}

/// A write as text.
pub(crate) fn write_text(write: &ReplicaWrite) -> String {
    let ReplicaWrite { quorum, commit, .. } = write;
    let mut text = format!("q{quorum} commit {commit}");
    let mut add = |name: &str, what: Option<String>| {
        if let Some(what) = what {
            let _ = write!(text, " {name} {what}");
        }
    };
    add("create", write.create.as_ref().map(|create| format!("{:?}", create.start)));
    add(
        "vote",
        write.vote.map(|vote| format!("{:?} in {}", vote.voted_for.map(|r| r.broker().0), vote.term)),
    );
    add("install", write.install.as_ref().map(|(start, _)| format!("{start:?}")));
    if let (Some(first), Some(last)) = (write.entries.first(), write.entries.last()) {
        add("entries", Some(format!("{}..={} of term {}", first.index, last.index, last.term)));
    }
    add("membership", write.membership.as_ref().map(|membership| format!("{membership:?}")));
    add("accept", write.accept.then(String::new));
    add("health", write.health.map(|health| format!("{health:?}")));
    add("snapshot", write.snapshot.as_ref().map(|snapshot| snapshot.index.to_string()));
    add("roll", write.roll.then(String::new));
    add("swap", write.swap.as_ref().map(|swap| format!("{:?}", swap.replaced)));
    add("compaction", write.compaction.map(|state| format!("{:?}", state.clean)));
    add("trim", write.trim.map(|trim| format!("{trim:?}")));
    add("evict", write.evict.map(|end| end.to_string()));
    add("delete", write.delete.then(String::new));
    text
}

/// The numbers that identify an event in the transcript.
pub(crate) fn event_numbers(event: &Event) -> [u64; 4] {
    match event {
        Event::ProcessStart { broker, incarnation } => [1, *broker as u64, *incarnation, 0],
        Event::Tick { broker, incarnation } => [2, *broker as u64, *incarnation, 0],
        Event::Turn { broker, shard, .. } => [3, *broker as u64, *shard as u64, 0],
        Event::ResumeTurn { broker, shard, .. } => [21, *broker as u64, *shard as u64, 0],
        Event::RoundDone { broker, shard, .. } => [4, *broker as u64, *shard as u64, 0],
        Event::PeerLogRead { broker, log_read, .. } => [5, *broker as u64, log_read.from.0, log_read.until.0],
        Event::DeleteFiles { broker, .. } => [6, *broker as u64, 0, 0],
        Event::PeerFrame { broker, frame, .. } => {
            [7, *broker as u64, frame.from as u64, frame.bytes.len() as u64]
        }
        Event::ClientRequest { broker, call, .. } => [9, *broker as u64, call.0, 0],
        Event::ClientLogRead { broker, .. } => [10, *broker as u64, 0, 0],
        Event::ClientResponse { call, .. } => [11, call.0, 0, 0],
        Event::ClientTimeout { call } => [12, call.0, 0, 0],
        Event::ProducerTurn { number } => [13, *number as u64, 0, 0],
        Event::ConsumerTurn { number } => [14, *number as u64, 0, 0],
        Event::GroupsTurn => [40, 0, 0, 0],
        Event::TransactionsTurn => [41, 0, 0, 0],
        Event::JobsTurn => [42, 0, 0, 0],
        Event::PublishersTurn => [49, 0, 0, 0],
        Event::DecisionsTurn => [50, 0, 0, 0],
        Event::Scan { broker, scan, .. } => [43, *broker as u64, scan.queue, scan.locations.start.0],
        Event::HealingStep { broker, .. } => [44, *broker as u64, 0, 0],
        Event::ArchiveTurn => [51, 0, 0, 0],
        Event::StoreCall { broker, .. } => [52, *broker as u64, 0, 0],
        Event::LeaderCall { broker, .. } => [53, *broker as u64, 0, 0],
        Event::Wake { broker, .. } => [54, *broker as u64, 0, 0],
        Event::Look => [55, 0, 0, 0],
        Event::SchedulesTurn => [56, 0, 0, 0],
        Event::NamedJobsTurn => [57, 0, 0, 0],
        Event::AdminTurn => [15, 0, 0, 0],
        Event::Unreachable { broker, to, .. } => [20, *broker as u64, *to as u64, 0],
        Event::PeerDown { broker, peer } => [30, *broker as u64, *peer as u64, 0],
        Event::FaultBegins { kind } => [16, *kind as u64, 0, 0],
        Event::FaultEnds { fault } => [17, fault.0, 0, 0],
    }
}

/// An event as text.
pub(crate) fn event_text(event: &Event) -> String {
    match event {
        Event::PeerFrame { broker, frame, .. } => format!("b{} frame from b{}", broker + 1, frame.from + 1),
        Event::Turn { broker, shard, .. } => format!("b{} turn of shard {shard}", broker + 1),
        Event::ResumeTurn { broker, shard, .. } => {
            format!("b{} goes on with the turn of shard {shard}", broker + 1)
        }
        Event::Tick { broker, .. } => format!("b{} tick", broker + 1),
        Event::RoundDone { broker, shard, .. } => format!("b{} round of shard {shard} done", broker + 1),
        other => {
            let mut text = format!("{other:?}");
            text.truncate(text.char_indices().nth(300).map_or(text.len(), |(end, _)| end));
            text
        }
    }
}
