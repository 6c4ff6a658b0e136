//! Loads a partition that is being restored. A request takes effect only at the offset that it names, so a restore can go
//! on after any interruption, and a late request does nothing. The entries that fence a primary and promote a standby are
//! built here too.

use super::LocalLog;
use crate::partition::Control;
use crate::partition::acks::ProposalKind;
use crate::replica::EntryBuilder;
use crate::turn::Turn;
use mq_model::api::{Error, RETRY_SOON_MS};
use mq_model::archive::{Change, ListChange, Load, Position, Reply, Request, Seal};
use mq_queues::{QueuePatch, QueueState};
use mq_types::batch::{Batch, ProducerIdentity};
use mq_types::{Body, Offset, planted};

/// What has become of a request.
pub(crate) enum Built {
    /// Entries were added, and the reply waits for the last one.
    Proposed(ProposalKind),
    /// Nothing was added.
    Answered(Reply),
}

/// `None`: the log ends elsewhere.
fn push_batches(load: Load, builder: &mut EntryBuilder) -> Result<Option<ProposalKind>, Error> {
    let (mut batches, mut end) = (Vec::new(), builder.next_offset());
    for timed in load.batches {
        let batch =
            Batch::decode(timed.batch).map_err(|error| Error::CorruptBatch { problem: error.to_string() })?;
        if std::mem::replace(&mut end, batch.end_offset()) != batch.base_offset() {
            return Ok(None);
        }
        batches.push((timed.appended_at_ms, batch));
    }
    let kind = (!batches.is_empty()).then_some(ProposalKind::Loaded(end));
    for (appended_at_ms, batch) in batches {
        builder.push_at(appended_at_ms, Body::Data(batch));
    }
    Ok(kind)
}

/// `None`: the log ends elsewhere.
fn push_seal(mut seal: Seal, log: &LocalLog<'_>, builder: &mut EntryBuilder) -> Option<ProposalKind> {
    if builder.next_offset().0 != seal.end_offset {
        return None;
    }
    let offset = Offset(seal.log_start.min(seal.end_offset));
    // With an entry in flight, the leader does not know the state to which the seal will be applied.
    let knows_state = log.queues.is_complete() && log.queues.index().next() == builder.next_index();
    if seal.step > 0 && knows_state {
        shorten(&mut seal, log.queues, offset, builder.last_appended_at_ms());
    }
    push_log_start(offset, builder);
    push_change(Change::Seal(seal), builder);
    Some(ProposalKind::ListChanged)
}

/// Leaves out the queue state that the partition will still have after its trim to `log_start`, if that saves bytes.
fn shorten(seal: &mut Seal, queues: &QueueState, log_start: Offset, at_ms: i64) {
    let mut trimmed = queues.clone();
    trimmed.trim(log_start, at_ms, &mut Default::default());
    let QueuePatch { removed, added } = trimmed.patch_to(&seal.queues);
    if removed.len() + added.len() < seal.queues.len() {
        seal.queues = added.into();
        seal.removed_runs = Some(removed);
    }
}

fn push_log_start(offset: Offset, builder: &mut EntryBuilder) {
    builder.push_at(builder.last_appended_at_ms(), Body::Control(Control::SetLogStart { offset }.encode()));
}

fn push_change(change: Change, builder: &mut EntryBuilder) {
    let control = Control::Objects(ListChange { change: Some(change) });
    builder.push_at(builder.last_appended_at_ms(), Body::Control(control.encode()));
}

/// Padding keeps the offsets of missing records from being used again, and makes all late loads fail. These entries are
/// small, so the reserve of a full disk takes them.
fn push_promotion(
    end: Offset,
    log: &LocalLog<'_>,
    builder: &mut EntryBuilder,
) -> Result<ProposalKind, Error> {
    if log.high_watermark < builder.next_offset() {
        return Err(Error::NoLeader { retry_after_ms: RETRY_SOON_MS }); // the batches in flight may open transactions
    }
    for batch in Batch::paddings(builder.next_offset()..end) {
        builder.push_at(builder.last_appended_at_ms(), Body::Data(batch));
    }
    let open = log.transactions.open().keys().map(|&id| ProducerIdentity { id, epoch: 0, base_sequence: 0 });
    for producer in open.filter(|producer| producer.is_adopted()) {
        let is_commit = planted!("standby_commits_open_transactions");
        builder.push(Body::Data(Batch::marker(producer, is_commit, builder.appended_at_ms())));
    }
    push_change(Change::Promote(()), builder);
    Ok(ProposalKind::Promoted)
}

fn position(log: &LocalLog<'_>, next_offset: Offset, lacks_room: bool) -> Position {
    Position {
        next_offset: next_offset.0,
        high_watermark: log.high_watermark.0,
        awaits_markers: log.high_watermark < next_offset || !log.transactions.open().is_empty(),
        has_lost_state: !log.queues.is_complete(),
        lacks_room,
        log_start: log.log_start.0,
    }
}

/// Whether a request is for [`build_load`].
pub(crate) fn is_load(request: &Request) -> bool {
    use Request::{Fence, Load, Position, Promote, Seal, Trim};
    matches!(request, Load(_) | Seal(_) | Trim(_) | Position(()) | Promote(_) | Fence(_))
}

/// Whether this broker's metadata allows the request.
pub(crate) fn may_load(request: &Request, log: &LocalLog<'_>, turn: &Turn) -> bool {
    match request {
        Request::Fence(revision) => turn.image.revision.0 >= *revision,
        // A standby's copy may have gone to the trash with open transactions, which only its promotion ends.
        Request::Promote(0) => log.topic.is_some_and(|topic| topic.in_trash),
        _ => log.topic.is_some_and(|topic| topic.is_closed),
    }
}

/// Adds the entries of one request.
pub(crate) fn build_load(
    request: Request,
    log: &LocalLog<'_>,
    builder: &mut EntryBuilder,
    turn: &Turn,
) -> Result<Built, Error> {
    let lacks_room = turn.admission.disk_full || !builder.has_majority_with_room();
    let kind = match request {
        Request::Load(_) if lacks_room => return Err(Error::DiskFull),
        Request::Position(()) => {
            return Ok(Built::Answered(Reply::Position(position(log, builder.next_offset(), lacks_room))));
        }
        Request::Load(load) => push_batches(load, builder)?,
        Request::Seal(mut seal) => {
            let unreadable = Error::Internal { what: "the idempotency keys in a backup cannot be read" };
            seal.keys = log.keys.news_in(&seal.keys).ok_or(unreadable)?.into();
            seal.ticks.retain(|tick| log.ticks.get(&tick.schedule) != Some(tick));
            push_seal(seal, log, builder)
        }
        Request::Trim(offset) => {
            push_log_start(Offset(offset).min(log.high_watermark), builder);
            Some(ProposalKind::ListChanged)
        }
        Request::Promote(end) => Some(push_promotion(Offset(end), log, builder)?),
        Request::Fence(revision) => {
            push_change(Change::Fence(revision), builder);
            Some(ProposalKind::ListChanged)
        }
        _ => return Err(Error::MISROUTED),
    };
    Ok(kind.map_or(Built::Answered(Reply::NextOffset(builder.next_offset().0)), Built::Proposed))
}
